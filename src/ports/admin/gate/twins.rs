//! The table of the ACLs that methods need from a login. They are those of the method's twin on the Kafka port or in the
//! registry. A method that is not listed needs its role.
//!
//! This table checks the names in a request. The services check the names that they find themselves, and filter lists.

use super::check::{Check, Verdict};
use highwater_metadata::access::acl::Operation;
use highwater_proto::admin::*;
use highwater_registry::names::{is_context, qualified};
use highwater_security::acl::resource::Resource;
use prost::Message;
use tonic::Status;

type Rule = fn(&Check<'_>, &[u8]) -> Verdict;

pub(super) enum Twin {
    /// The ACLs are enough without a role.
    Suffices(Rule),
    /// The method needs its role, and a denial still refuses it.
    Limits(Rule),
}

/// Every login may call the method, and its service leaves out the hidden names.
const FILTERED: Twin = Twin::Suffices(|_, _| Ok(()));
/// The service asks `registry::access`, because aliases and references decide too.
const BY_REGISTRY: Twin = Twin::Suffices(|_, _| Ok(()));

impl Twin {
    pub(super) fn check(self, check: &Check<'_>, request: Option<&[u8]>) -> Verdict {
        let rule = match self {
            Twin::Suffices(rule) => rule,
            Twin::Limits(rule) => (check.require_role)().map(|()| rule)?,
        };
        request.map_or(Ok(()), |request| rule(check, request))
    }
}

/// Makes a rule of a closure that takes the decoded request.
macro_rules! rule {
    (|$check:ident, $request:ident: $type:ty| $body:expr) => {
        |$check, bytes| {
            let $request = <$type>::decode(bytes).map_err(|error| Status::invalid_argument(error.to_string()))?;
            $body
        }
    };
}

pub(super) fn of(short_name: &str) -> Option<Twin> {
    sufficient(short_name).or_else(|| limiting(short_name).map(Twin::Limits))
}

fn sufficient(short_name: &str) -> Option<Twin> {
    use Operation::*;
    use Resource::{Group, Topic};
    use find_losses_request::Change;
    Some(Twin::Suffices(match short_name {
        "Logins/DescribeCaller" | "Cluster/Describe" | "Topics/List" | "Groups/List" | "Schemas/List" => {
            return Some(FILTERED);
        }
        "Schemas/Describe" | "Schemas/Find" | "Schemas/Check" => return Some(BY_REGISTRY),

        "Topics/Describe" => rule!(|check, it: DescribeTopicRequest| check.needs(Describe, Topic(&it.name))),
        "Topics/Create" => rule!(|check, it: CreateTopicRequest| check.create_topic(&it)),
        "Topics/Delete" => rule!(|check, it: DeleteTopicRequest| check.delete_topic(&it)),
        "Topics/Purge" => rule!(|check, it: PurgeTopicRequest| check.needs(Delete, Topic(&it.name))),
        "Topics/CreatePartitions" => rule!(|check, it: CreatePartitionsRequest| check.needs(Alter, Topic(&it.topic))),
        "Topics/ElectLeaders" => rule!(|check, it: ElectLeadersRequest| check.elect_leaders(&it)),
        "Configs/List" => rule!(|check, it: ListConfigsRequest| {
            check.configs(DescribeConfigs, it.topic.as_deref(), it.group.as_deref())
        }),
        "Configs/Alter" => rule!(|check, it: AlterConfigsRequest| check.alter_configs(&it)),
        "Losses/Find" => rule!(|check, it: FindLossesRequest| match it.change {
            Some(Change::DeleteTopic(request)) => check.delete_topic(&request),
            Some(Change::PurgeTopic(request)) => check.needs(Delete, Topic(&request.name)),
            Some(Change::AlterConfigs(request)) => check.alter_configs(&request),
            None => (check.require_role)(),
        }),

        "Records/List" => rule!(|check, it: ListRecordsRequest| check.needs_grant(Read, Topic(&it.topic))),
        "Records/Send" => rule!(|check, it: SendRecordRequest| check.needs_grant(Write, Topic(&it.topic))),

        "Groups/Describe" => rule!(|check, it: DescribeGroupRequest| check.needs(Describe, Group(&it.name))),
        "Groups/DescribeQueues" => rule!(|check, it: DescribeQueuesRequest| {
            it.group.iter().try_for_each(|name| check.needs(Describe, Group(name)))?;
            check.needs_topics(Describe, &it.schedules)
        }),
        "Groups/ResetOffsets" => rule!(|check, it: ResetOffsetsRequest| check.reset_offsets(&it)),
        "Groups/Delete" => rule!(|check, it: DeleteGroupRequest| check.needs(Delete, Group(&it.name))),

        "Traffic/ListTopics" => rule!(|check, it: ListTopicTrafficRequest| check.needs_topics(Describe, [&it.name])),
        "Traffic/ListLags" => rule!(|check, it: ListLagsRequest| {
            check.needs_topics(Describe, [&it.topic])?;
            if it.group.is_empty() { Ok(()) } else { check.needs(Describe, Group(&it.group)) }
        }),

        "Schemas/Register" => {
            rule!(|check, it: RegisterSchemaRequest| check.needs_scope(Write, &it.schema.unwrap_or_default().subject))
        }
        "Schemas/Delete" => rule!(|check, it: DeleteSubjectRequest| check.needs_scope(Delete, &it.subject)),
        "Schemas/DescribeSettings" => rule!(|check, it: DescribeSchemaSettingsRequest| {
            if is_context(&qualified("", &it.scope)) { Ok(()) } else { check.needs_scope(Describe, &it.scope) }
        }),
        "Schemas/AlterSettings" => {
            rule!(|check, it: AlterSchemaSettingsRequest| check.alter_schema_settings(&it.scope, it.mode.as_deref()))
        }
        _ => return None,
    }))
}

fn limiting(short_name: &str) -> Option<Rule> {
    use Operation::*;
    use Resource::{Cluster, Group, Topic, TransactionalId};
    Some(match short_name {
        "Declared/Apply" => rule!(|check, it: ApplyDeclaredRequest| check.declared(&it.changes)),
        "Declared/Verify" => rule!(|check, it: VerifyDeclaredRequest| check.declared(&it.changes)),
        "Declared/Describe" => |check, _| check.needs(Describe, Cluster).and(check.needs(DescribeConfigs, Cluster)),
        "Schemas/Import" => rule!(|check, it: ImportSchemasRequest| check.import_schemas(&it)),

        "Transactions/Describe" => {
            rule!(|check, it: DescribeTransactionRequest| check.needs(Describe, TransactionalId(&it.transactional_id)))
        }
        "Transactions/Abort" => rule!(|check, it: AbortTransactionRequest| {
            check.needs(Alter, Cluster).and(check.needs_topics(Write, [&it.topic]))
        }),
        "Traffic/ListClients" => rule!(|check, it: ListClientsRequest| check.needs_topics(Describe, [&it.topic])),

        "Reassignments/List" => rule!(|check, it: ListReassignmentsRequest| {
            check.needs(Describe, Cluster).and(check.needs_topics(Describe, &it.topic))
        }),
        "Reassignments/Alter" => rule!(|check, it: AlterReassignmentsRequest| {
            check.change_replicas(it.changes.iter().map(|change| &change.topic))
        }),
        "Moves/DescribeTopicPlan" => rule!(|check, it: MoveTopicRequest| check.needs(Describe, Topic(&it.topic))),
        "Moves/MoveTopic" => rule!(|check, it: MoveTopicRequest| check.change_replicas([&it.topic])),
        "Moves/Cancel" => rule!(|check, it: CancelMovesRequest| check.change_replicas(&it.topic)),
        "Balance/SetPinned" => rule!(|check, it: SetTopicPinnedRequest| check.needs_topics(AlterConfigs, [&it.topic])),

        "Tier/Describe" | "Tier/DescribeNode" => {
            rule!(|check, it: DescribeTierRequest| check.needs_topics(Describe, [&it.topic]))
        }
        "Tier/DescribeCopies" => rule!(|check, it: DescribeCopiesRequest| check.needs_topics(Describe, [&it.topic])),
        "Tier/Verify" => rule!(|check, it: VerifyTierRequest| {
            check.needs_topics(Describe, it.offsets.iter().map(|range| &range.topic).chain([&it.topic]))
        }),
        // Skipped offsets are given up.
        "Tier/Repair" => rule!(|check, it: RepairTierRequest| {
            check.needs_topics(Alter, [&it.topic])?;
            check.needs_topics(Delete, it.skip.iter().map(|range| &range.topic))
        }),
        "Tier/RepairPartition" => rule!(|check, it: RepairPartitionRequest| {
            check.needs_topics(Alter, [&it.topic])?;
            check.needs_topics(Delete, it.skip.first().map(|_| &it.topic))
        }),
        "Tier/Upload" => {
            rule!(|check, it: UploadRequest| check.needs_topics(Alter, it.targets.iter().map(|target| &target.topic)))
        }
        "Tier/UploadCopy" => {
            rule!(|check, it: UploadCopyRequest| check.needs_topics(Alter, it.offsets.map(|range| range.topic)))
        }
        "Tier/Disable" => rule!(|check, it: DisableTierRequest| check.needs_topics(AlterConfigs, [&it.topic])),
        "Tier/RestoreOffsets" => rule!(|check, it: RestoreOffsetsRequest| {
            it.offsets.iter().try_for_each(|offsets| check.needs(Read, Group(&offsets.group)))?;
            check.needs_topics(Read, it.offsets.iter().map(|offsets| &offsets.topic))
        }),
        "Tier/Restore" => rule!(|check, it: RestoreRequest| match (it.topic.as_str(), it.new_name.as_str()) {
            ("", _) => check.needs(Alter, Cluster),
            (topic, new) if new.is_empty() || new == topic => check.needs_topics(Create, [topic]),
            (topic, new) => check.copy_records(topic, new).and(check.needs_topics(Create, [new])),
        }),
        "Hold/Describe" | "Hold/DescribeNode" => {
            rule!(|check, it: DescribeHoldRequest| check.needs_topics(Describe, &it.topics))
        }
        "Hold/Release" => rule!(|check, it: ReleaseHoldRequest| check.needs_topics(Delete, &it.topics)),

        // The service checks the topics of a change, because a request may mean all topics of its link.
        "Mirrors/Describe" | "Mirrors/DescribeNode" => {
            rule!(|check, it: DescribeMirrorsRequest| check.needs_topics(Describe, &it.topics))
        }
        "Mirrors/FindDifferences" => {
            rule!(|check, it: FindMirrorDifferencesRequest| check.needs_topics(Describe, [&it.topic]))
        }
        "Mirrors/FindCommonEnds" => rule!(|check, it: FindMirrorCommonEndsRequest| {
            check.needs_topics(Describe, it.partitions.iter().map(|end| &end.topic))
        }),

        "Users/List" | "Acls/List" | "Acls/Explain" | "Quorum/Describe" | "Brokers/ListLogFolders" => {
            |check, _| check.needs(Describe, Cluster)
        }
        "Quotas/List" | "ClientMetrics/ListSubscriptions" => |check, _| check.needs(DescribeConfigs, Cluster),
        "Quotas/Alter" | "ClientMetrics/SetSubscription" | "ClientMetrics/DeleteSubscription" | "Schemas/SkipIds" => {
            |check, _| check.needs(AlterConfigs, Cluster)
        }
        // A link copies ACLs, and the other methods have twins that need this permission.
        "Acls/Add"
        | "Acls/Remove"
        | "Users/Create"
        | "Users/Delete"
        | "Users/SignOut"
        | "Mirrors/Check"
        | "Mirrors/Create"
        | "Mirrors/Reverse"
        | "Quorum/Add"
        | "Quorum/Remove"
        | "Quorum/ReplaceLost"
        | "Upgrade/Finalize"
        | "Brokers/Unregister"
        | "Brokers/MoveAway"
        | "Moves/BeginRemoval"
        | "Moves/FinishRemoval"
        | "Balance/Apply"
        | "Balance/SetEnabled" => |check, _| check.needs(Alter, Cluster),
        _ => return None,
    })
}
