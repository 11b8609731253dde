//! The table of methods: the role that each needs, and the fields of its request that the audit log shows.

use highwater_admin_api::access::{acl_message, sentence};
use highwater_admin_api::role::Role::{self, Admin, Operator, Viewer};
use highwater_config::broker::may_be_secret;
use highwater_metadata::sets::unpack;
use highwater_proto::admin::*;
use prost::Message;
use serde_json::{Value, json};

const PACKAGE: &str = "/highwater.admin.v1.";
/// Probes carry no credentials, so these paths need none. Neither has a client that asks how to log in.
const OPEN_PATHS: [&str; 11] = [
    "/healthz",
    "/healthz/cluster",
    "/healthz/disks",
    "/readyz",
    "/readyz/in-sync",
    "/readyz/bootstrap",
    "/readyz/spare",
    "/readyz/can-stop",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/highwater.admin.v1.Logins/Describe",
];
/// Calls that need the role admin, and that a node forwards after it has checked the first caller.
const FORWARDED_FOR_ADMINS: [&str; 4] =
    ["Audit/List", "Brokers/Stop", "Doctor/ListBundleFiles", "Mirrors/FindCommonEnds"];
/// The most items of a list that an audit line shows.
const ITEMS_MAX: usize = 100;

/// Describes the object of a call, given its encoded request.
type ObjectOf = Option<fn(&[u8]) -> Option<Value>>;

/// The object of a change whose request names none.
const NO_FIELDS: ObjectOf = Some(|_| Some(json!({})));

#[derive(Clone, Copy)]
pub(crate) struct Method {
    pub role: Role,
    pub effect: Effect,
    pub object: ObjectOf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// A read that programs repeat all day. Only its refusals are audited.
    Routine,
    Read,
    Change,
}

impl Method {
    /// Returns the rule for a call of another node, which has only the role operator.
    pub(super) fn for_node(self, path: &str) -> Method {
        let is_forwarded = FORWARDED_FOR_ADMINS.contains(&short_name(path));
        if is_forwarded { Method { role: Operator, ..self } } else { self }
    }
}

/// Tells whether the method of an audit line changes nothing.
pub(crate) fn is_read(short_name: &str) -> bool {
    listed(short_name).is_some_and(|method| method.effect != Effect::Change)
}

/// Returns the rule for a path; `None` if the path is open to all. An unknown path needs the role admin.
pub(crate) fn of(path: &str) -> Option<Method> {
    (!OPEN_PATHS.contains(&path))
        .then(|| listed(path).unwrap_or(Method { role: Admin, effect: Effect::Change, object: None }))
}

/// Tells whether a path needs the permission for records, besides its role.
pub(crate) fn needs_records(path: &str) -> bool {
    short_name(path).starts_with("Records/")
}

/// Returns the name under which the audit log shows a path, such as `Topics/Create`.
pub(crate) fn short_name(path: &str) -> &str {
    path.strip_prefix(PACKAGE).unwrap_or(path)
}

/// Returns the path of a method such as `Topics/Create`.
pub(crate) fn path(short_name: &str) -> String {
    format!("{PACKAGE}{short_name}")
}

/// Shows the named fields of a request. Fields must be named one by one, so a new secret field stays out of the log.
macro_rules! fields {
    ($request:ty: $($field:ident),+) => {
        Some(|bytes| {
            let request = <$request>::decode(bytes).ok()?;
            Some(Value::from_iter([$((stringify!($field), json!(request.$field))),+]))
        })
    };
}

fn listed(path: &str) -> Option<Method> {
    let routine = Method { role: Viewer, effect: Effect::Routine, object: None };
    let read = |role, object: ObjectOf| Method { role, effect: Effect::Read, object };
    let change = |role, object: ObjectOf| Method { role, effect: Effect::Change, object };
    Some(match short_name(path) {
        // The metrics name topics and groups.
        "/metrics"
        | "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        | "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" => routine,
        // Live views repeat these every second.
        "Traffic/Describe"
        | "Traffic/DescribeNode"
        | "Traffic/ListTopics"
        | "Traffic/ListClients"
        | "Traffic/ListLags"
        | "Traffic/ListElections" => routine,
        "Cluster/Describe" | "Cluster/ListPartitions" | "Quorum/Describe" | "Events/Watch" => read(Viewer, None),
        "Brokers/List" | "Brokers/ListLogFolders" | "Reassignments/List" => read(Viewer, None),
        "Brokers/CanStop" => read(Viewer, None),
        "Logins/DescribeCaller" => routine,
        "Tier/Describe" => read(Viewer, None),
        "Tier/DescribeCopies" => routine,
        "Tier/DescribeNode" => routine,
        "ClientMetrics/ListInstances" => routine,
        "ClientMetrics/ListSubscriptions" => read(Viewer, None),
        "Groups/DescribeQueues" => routine,
        "Hold/Describe" | "Hold/DescribeNode" => read(Viewer, fields!(DescribeHoldRequest: topics)),
        "Balance/Describe" => read(Viewer, None),
        "Upgrade/Describe" | "Recovery/DescribeLast" => read(Viewer, None),
        "Mirrors/Describe" | "Mirrors/DescribeNode" => routine,
        "Topics/List" | "Groups/List" | "Transactions/List" | "Transactions/FindHanging" => read(Viewer, None),
        "Topics/Describe" => read(Viewer, fields!(DescribeTopicRequest: name)),
        "Doctor/FindProblems" | "Doctor/DescribeNode" => routine,
        // The service asks for a higher role where the configs are those of brokers.
        "Configs/List" => read(Viewer, fields!(ListConfigsRequest: topic, group, broker)),
        "Configs/Alter" => change(Operator, Some(configs)),
        "Groups/Describe" => read(Viewer, fields!(DescribeGroupRequest: name)),
        // The text of a search stays out of the audit log, because it may be part of a record.
        "Records/List" => read(Viewer, fields!(ListRecordsRequest: topic)),
        "Schemas/List" | "Schemas/Export" => read(Viewer, None),
        "Schemas/Describe" => read(Viewer, fields!(DescribeSubjectRequest: subject)),
        "Schemas/Find" => read(Viewer, fields!(FindSchemaRequest: subject, id)),
        "Schemas/Check" => read(Viewer, Some(registration)),
        "Schemas/DescribeSettings" => read(Viewer, fields!(DescribeSchemaSettingsRequest: scope)),
        "Transactions/Describe" => read(Viewer, fields!(DescribeTransactionRequest: transactional_id)),

        "Users/List" | "Acls/List" => read(Operator, None),
        "Acls/Explain" => read(Operator, Some(question)),
        "Topics/Create" => change(Operator, fields!(CreateTopicRequest: name, partitions, validate_only)),
        "Topics/Delete" => change(Operator, fields!(DeleteTopicRequest: name)),
        "Topics/Purge" => change(Operator, fields!(PurgeTopicRequest: name, partitions, before_offset)),
        "Losses/Find" => read(Operator, Some(dry_run)),
        // The service asks for the role admin where the objects are users or ACLs.
        "Declared/Describe" | "Declared/Verify" => read(Operator, None),
        "Declared/Apply" => change(Operator, Some(declared_changes)),
        "Declared/AlterSet" => change(Operator, Some(set_change)),
        "Quotas/List" => read(Operator, None),
        "Quotas/Alter" => change(Operator, Some(quotas)),
        "Topics/CreatePartitions" => change(Operator, fields!(CreatePartitionsRequest: topic, count, validate_only)),
        "Topics/ElectLeaders" => change(Operator, fields!(ElectLeadersRequest: topic, unclean)),
        "Records/Send" => change(Operator, fields!(SendRecordRequest: topic, partition)),
        "Schemas/Register" => change(Operator, Some(registration)),
        "Schemas/Delete" => change(Operator, fields!(DeleteSubjectRequest: subject, version, permanent)),
        "Schemas/AlterSettings" => change(Operator, fields!(AlterSchemaSettingsRequest: scope, config, mode, force)),
        "Schemas/SkipIds" => change(Operator, NO_FIELDS),
        "Schemas/Import" => change(Operator, Some(schema_import)),
        "Groups/ResetOffsets" => change(Operator, Some(offset_reset)),
        "Groups/Delete" => change(Operator, fields!(DeleteGroupRequest: name, give_up_dead_letters)),
        "Transactions/Abort" => change(Operator, fields!(AbortTransactionRequest: topic, partition, start_offset)),
        "Brokers/SetDraining" => change(Operator, fields!(SetDrainingRequest: broker, draining)),
        "Brokers/MoveAway" => change(Operator, fields!(MoveAwayRequest: broker)),
        "ClientMetrics/SetSubscription" => {
            change(Operator, fields!(MetricsSubscription: name, metrics, interval_ms, matches))
        }
        "ClientMetrics/DeleteSubscription" => change(Operator, fields!(DeleteMetricsSubscriptionRequest: name)),
        "Balance/Apply" => change(Operator, NO_FIELDS),
        "Balance/SetEnabled" => change(Operator, fields!(SetBalancerEnabledRequest: enabled)),
        "Balance/SetPinned" => change(Operator, fields!(SetTopicPinnedRequest: topic, pinned)),
        "Tier/Sync" | "Tier/Upload" | "Tier/WriteCheckpoint" => change(Operator, NO_FIELDS),
        // A check costs requests to the store.
        "Tier/Verify" => read(Operator, fields!(VerifyTierRequest: topic, deep)),
        "Tier/Repair" => change(Operator, Some(tier_repair)),
        "Tier/RepairPartition" => change(Operator, fields!(RepairPartitionRequest: topic, partition, deep)),
        "Tier/UploadCopy" => change(Operator, fields!(UploadCopyRequest: revision)),
        "Tier/Disable" => change(Operator, fields!(DisableTierRequest: topic)),
        "Tier/RestoreOffsets" => change(Operator, Some(restored_offsets)),
        "Mirrors/FindDifferences" => read(Operator, fields!(FindMirrorDifferencesRequest: name, topic, partition)),
        "Mirrors/VerifyMetadata" => read(Operator, fields!(VerifyMirrorMetadataRequest: name, topics)),
        "Mirrors/Pause" | "Mirrors/Resume" | "Mirrors/Failover" => {
            change(Operator, fields!(ChangeMirrorRequest: name, topics))
        }
        "Mirrors/Promote" => {
            change(Operator, fields!(PromoteMirrorRequest: name, topics, deny_writes, allow_active_groups))
        }
        "Mirrors/Delete" => change(Operator, fields!(DeleteMirrorRequest: name, topics, delete_copies, accept_loss)),
        "Mirrors/CopyOffsets" => change(Operator, fields!(CopyMirrorOffsetsRequest: name)),
        "Moves/DescribeTopicPlan" => read(Operator, fields!(MoveTopicRequest: topic)),
        "Moves/DescribeRemoval" => read(Operator, fields!(RemovalRequest: broker)),
        "Moves/MoveTopic" => {
            change(Operator, fields!(MoveTopicRequest: topic, partition, replication_factor, replicas))
        }
        "Moves/Cancel" => change(Operator, fields!(CancelMovesRequest: topic, broker)),
        "Moves/BeginRemoval" => change(Operator, fields!(RemovalRequest: broker)),
        "Reassignments/Alter" => change(Operator, Some(reassignments)),

        // These decide which nodes and clients are trusted, so an operator could raise its own rights with them.
        "Brokers/Unregister" => change(Admin, fields!(UnregisterBrokerRequest: broker, force)),
        "Hold/Release" => change(Admin, fields!(ReleaseHoldRequest: topics, since_ms, allow_unknown)),
        "Upgrade/Finalize" => change(Admin, NO_FIELDS),
        "Recovery/Recover" => change(Admin, fields!(RecoverRequest: lost, token)),
        "Brokers/Stop" => change(Admin, fields!(StopBrokerRequest: broker)),
        "Moves/StopBroker" | "Moves/FinishRemoval" => change(Admin, fields!(RemovalRequest: broker)),
        "Quorum/Add" => change(Admin, fields!(AddVoterRequest: node, directory_id)),
        "Quorum/Remove" => change(Admin, fields!(RemoveVoterRequest: node, directory_id, force)),
        "Quorum/ReplaceLost" => change(Admin, fields!(ReplaceLostRequest: node, force)),
        "Users/Create" => change(Admin, fields!(CreateUserRequest: name, replace)),
        "Users/Delete" => change(Admin, fields!(DeleteUserRequest: name)),
        "Users/SignOut" => change(Admin, fields!(SignOutRequest: name)),
        "Tier/Restore" => change(
            Admin,
            fields!(RestoreRequest: dry_run, checkpoint, max_replicas, without_secrets, read_only, topic, new_name,
 allow_damage, keep_expired, newest_offsets),
        ),
        "Tier/Claim" => change(Admin, NO_FIELDS),
        "Tier/TakeBucket" => change(Admin, fields!(TakeBucketRequest: dry_run, accept_loss)),
        "Acls/Add" | "Acls/Remove" => change(Admin, Some(acls)),
        // These make the node dial an address with its credentials, and let that cluster grant permissions here.
        "Mirrors/Check" | "Mirrors/Create" => change(Admin, Some(link_creation)),
        "Mirrors/Reverse" => change(Admin, Some(link_reversal)),
        "Mirrors/FindCommonEnds" => read(Admin, Some(link_comparison)),
        // These show what other callers and clients have done.
        "Audit/List" => read(Admin, None),
        "Doctor/ListBundleFiles" => read(Admin, fields!(ListBundleFilesRequest: node)),
        _ => return None,
    })
}

fn dry_run(bytes: &[u8]) -> Option<Value> {
    use find_losses_request::Change;
    Some(match FindLossesRequest::decode(bytes).ok()?.change? {
        Change::DeleteTopic(request) => json!({ "delete_topic": request.name }),
        Change::PurgeTopic(request) => json!({ "purge_topic": request.name }),
        Change::AlterConfigs(request) => json!({ "alter_configs": configs(&request.encode_to_vec()) }),
    })
}

/// Names each change by the method that would make it alone, with the fields that this method shows.
fn declared_changes(bytes: &[u8]) -> Option<Value> {
    use declared_change::Kind;
    let ApplyDeclaredRequest { changes, set, .. } = Message::decode(bytes).ok()?;
    let show = |change: DeclaredChange| {
        let (method, request) = match change.kind? {
            Kind::CreateTopic(request) => ("Topics/Create", request.encode_to_vec()),
            Kind::GrowTopic(request) => ("Topics/CreatePartitions", request.encode_to_vec()),
            Kind::AlterConfigs(request) => ("Configs/Alter", request.encode_to_vec()),
            Kind::PruneTopic(request) => ("Topics/Delete", request.encode_to_vec()),
            Kind::AddAcl(acl) => ("Acls/Add", ChangeAclsRequest { acls: vec![acl] }.encode_to_vec()),
            Kind::RemoveAcl(acl) => ("Acls/Remove", ChangeAclsRequest { acls: vec![acl] }.encode_to_vec()),
            Kind::AlterQuotas(request) => ("Quotas/Alter", request.encode_to_vec()),
            Kind::SetPassword(request) => ("Users/Create", request.encode_to_vec()),
            Kind::DeleteUser(request) => ("Users/Delete", request.encode_to_vec()),
            Kind::AddSchema(schema) => {
                ("Schemas/Register", RegisterSchemaRequest { schema: Some(schema), normalize: false }.encode_to_vec())
            }
            Kind::AlterSchemaSettings(request) => ("Schemas/AlterSettings", request.encode_to_vec()),
            Kind::DeleteSubject(request) => ("Schemas/Delete", request.encode_to_vec()),
        };
        let mut object = listed(method)?.object?(&request)?;
        // These fields have no effect here, so a caller must not be able to disguise a change with them.
        object.as_object_mut()?.retain(|name, _| name != "validate_only" && name != "permanent");
        Some(json!({ method: object }))
    };
    Some(json!({ "set": set, "changes": Value::from_iter(changes.into_iter().take(ITEMS_MAX).map(show)) }))
}

fn set_change(bytes: &[u8]) -> Option<Value> {
    let AlterSetRequest { name, added, removed, .. } = Message::decode(bytes).ok()?;
    Some(json!({ "set": name, "added": unpack(&added).count(), "removed": unpack(&removed).count() }))
}

fn reassignments(bytes: &[u8]) -> Option<Value> {
    let changes = AlterReassignmentsRequest::decode(bytes).ok()?.changes;
    let show = |change: &ReassignmentChange| format!("{}-{} to {:?}", change.topic, change.partition, change.replicas);
    Some(json!({ "count": changes.len(), "moves": Value::from_iter(changes.iter().take(ITEMS_MAX).map(show)) }))
}

fn registration(bytes: &[u8]) -> Option<Value> {
    Some(json!({ "subject": RegisterSchemaRequest::decode(bytes).ok()?.schema.unwrap_or_default().subject }))
}

fn schema_import(bytes: &[u8]) -> Option<Value> {
    let ImportSchemasRequest { versions, scopes, dry_run, .. } = Message::decode(bytes).ok()?;
    let subjects = std::collections::BTreeSet::from_iter(versions.iter().map(|one| one.subject.as_str()));
    let subjects = Value::from_iter(subjects.into_iter().take(ITEMS_MAX));
    Some(json!({ "versions": versions.len(), "subjects": subjects, "settings": scopes.len(), "dry_run": dry_run }))
}

fn tier_repair(bytes: &[u8]) -> Option<Value> {
    let RepairTierRequest { topic, deep, skip } = Message::decode(bytes).ok()?;
    let show = |one: &TierRange| format!("{}-{} {}..{}", one.topic, one.partition, one.start, one.end);
    Some(json!({ "topic": topic, "deep": deep, "skip": Value::from_iter(skip.iter().take(ITEMS_MAX).map(show)) }))
}

fn restored_offsets(bytes: &[u8]) -> Option<Value> {
    let offsets = RestoreOffsetsRequest::decode(bytes).ok()?.offsets;
    let groups = Value::from_iter(offsets.iter().take(ITEMS_MAX).map(|one| one.group.as_str()));
    Some(json!({ "count": offsets.len(), "groups": groups }))
}

fn link_creation(bytes: &[u8]) -> Option<Value> {
    let CreateMirrorRequest { name, settings, replace } = Message::decode(bytes).ok()?;
    Some(json!({ "name": name, "settings": settings.map(link_settings), "replace": replace }))
}

fn link_reversal(bytes: &[u8]) -> Option<Value> {
    let ReverseMirrorRequest { name, mut topics, settings, cut_tail, cut_head } = Message::decode(bytes).ok()?;
    topics.truncate(ITEMS_MAX);
    let settings = settings.map(link_settings);
    Some(json!({ "name": name, "topics": topics, "settings": settings, "cut_tail": cut_tail, "cut_head": cut_head }))
}

fn link_comparison(bytes: &[u8]) -> Option<Value> {
    let FindMirrorCommonEndsRequest { settings, .. } = Message::decode(bytes).ok()?;
    Some(json!({ "settings": settings.map(link_settings) }))
}

/// The credentials are only the name of a file. An address that is a URL with a password is refused, and left out here.
fn link_settings(settings: MirrorSettings) -> Value {
    let MirrorSettings { mut source, topics, exclude_topics, groups, credentials, skip_acls, schemas, .. } = settings;
    source.retain(|address| !address.contains('@'));
    let mut object = json!({
        "source": source, "topics": topics, "exclude_topics": exclude_topics, "groups": groups,
        "credentials": credentials, "skip_acls": skip_acls,
    });
    if let Some(schemas) = schemas.filter(|url| !url.contains('@')) {
        object["schemas"] = schemas.into();
    }
    object
}

fn offset_reset(bytes: &[u8]) -> Option<Value> {
    let ResetOffsetsRequest { name, topics, all_topics, to, execute, give_up_dead_letters, .. } =
        Message::decode(bytes).ok()?;
    let topics = Value::from_iter(topics.into_iter().take(ITEMS_MAX).map(|selection| selection.topic));
    let to = to.map(|to| format!("{to:?}"));
    Some(json!({
        "name": name, "topics": topics, "all_topics": all_topics, "to": to, "execute": execute,
        "give_up_dead_letters": give_up_dead_letters,
    }))
}

fn configs(bytes: &[u8]) -> Option<Value> {
    let AlterConfigsRequest { topic, group, broker, set, mut unset, validate_only } = Message::decode(bytes).ok()?;
    let shown = |(name, value): (String, String)| {
        let is_topic_config =
            topic.is_some() && highwater_config::topic::definitions().iter().any(|known| known.name == name);
        format!("{name}={}", if !is_topic_config && may_be_secret(&name) { "…" } else { &value })
    };
    let mut set: Vec<String> = set.into_iter().take(ITEMS_MAX).map(shown).collect();
    set.sort();
    unset.truncate(ITEMS_MAX);
    let mut object =
        json!({ "topic": topic, "broker": broker, "set": set, "unset": unset, "validate_only": validate_only });
    if let Some(group) = group {
        object["group"] = group.into();
    }
    Some(object)
}

fn quotas(bytes: &[u8]) -> Option<Value> {
    let AlterQuotasRequest { entity, set, mut remove } = Message::decode(bytes).ok()?;
    let QuotaEntity { user, client_id, ip } = entity.unwrap_or_default();
    let mut set: Vec<String> = set.iter().take(ITEMS_MAX).map(|(name, value)| format!("{name}={value}")).collect();
    set.sort();
    remove.truncate(ITEMS_MAX);
    Some(json!({ "user": user, "client_id": client_id, "ip": ip, "set": set, "remove": remove }))
}

fn acls(bytes: &[u8]) -> Option<Value> {
    let acls = ChangeAclsRequest::decode(bytes).ok()?.acls;
    let valid = acls.iter().take(ITEMS_MAX).flat_map(acl_message::decode);
    Some(json!({ "acls": Value::from_iter(valid.map(|acl| sentence::write(&acl))) }))
}

fn question(bytes: &[u8]) -> Option<Value> {
    let question = acl_message::decode(&ExplainRequest::decode(bytes).ok()?.question?).ok()?;
    Some(json!({ "question": sentence::write(&question) }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};

    /// `GOLDEN=write cargo test -p highwater-admin manual` writes the manual's table of roles.
    #[test]
    fn every_grpc_method_is_listed_with_the_role_that_the_manual_gives_it() {
        let mut by_role: BTreeMap<Role, BTreeSet<String>> = BTreeMap::new();
        let files = prost_types::FileDescriptorSet::decode(highwater_proto::DESCRIPTORS).unwrap().file;
        let files = files.iter().filter(|file| file.package() == "highwater.admin.v1");
        for service in files.flat_map(|file| &file.service) {
            for method in &service.method {
                let name = format!("{}/{}", service.name(), method.name());
                if of(&path(&name)).is_none() {
                    continue;
                }
                let rule = listed(&format!("{PACKAGE}{name}")).unwrap_or_else(|| panic!("{name} has no role"));
                let footnote = if needs_records(&name) { "¹" } else { "" };
                by_role.entry(rule.role).or_default().insert(format!("`{name}`{footnote}"));
                assert!(!method.client_streaming(), "the gate passes on only the first message of {name}");
                let reads = ["List", "Describe", "Find", "Verify", "Watch", "CanStop"];
                let is_read = ["Schemas/Check", "Schemas/Export", "Acls/Explain"].contains(&name.as_str());
                if !is_read && !reads.iter().any(|verb| method.name().starts_with(verb)) {
                    let grants_trust = ["Users", "Acls", "Quorum"].contains(&service.name());
                    assert!(rule.role >= if grants_trust { Admin } else { Operator }, "{name}");
                    assert!(rule.effect == Effect::Change && rule.object.is_some(), "{name} is not fully audited");
                }
            }
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/operate/security/admin.md");
        for (role, others) in [(Viewer, ", `/metrics`, reflection"), (Operator, ""), (Admin, ", and every other path")]
        {
            let (manual, start) = (std::fs::read_to_string(path).unwrap(), format!("| {role} |"));
            let row = manual.lines().find(|line| line.starts_with(&start)).unwrap();
            let wanted = format!("{start} {}{others} |", Vec::from_iter(by_role.remove(&role).unwrap()).join(", "));
            match std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
                true => std::fs::write(path, manual.replacen(row, &wanted, 1)).unwrap(),
                false => assert_eq!(row, wanted, "GOLDEN=write writes the manual's table"),
            }
        }
    }

    #[test]
    fn an_unknown_path_needs_admin() {
        for path in ["/", "/highwater.admin.v1.Topics/New", "/healthz/../metrics", "/grpc.health.v1.Health/List"] {
            assert_eq!(of(path).map(|method| method.role), Some(Admin), "{path}");
        }
    }
}
