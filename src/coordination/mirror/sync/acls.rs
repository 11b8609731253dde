//! Copies the ACLs that clients of the mirrored topics and groups need, and removes those that the source revokes.

pub use super::acl_changes::{MovedClients, exists, is_reversed};
pub use super::ban_marks::write_ban;

use super::acl_changes::{AclChanges, covers};
use super::ban_marks::{self, MarkedBan};
use super::context::SyncContext;
use super::error::SyncError;
use super::foreign_denials::ForeignDenial;
use super::selection::Selection;
use crate::source::client::{Source, Target};
use bytes::Bytes;
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_metadata::intent::Intent;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_security::acl::validation::validate;
use highwater_wire::codec::{REVOKED_ACLS_TAG, SUBJECT_ACLS_TAG};
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use std::collections::{BTreeMap, BTreeSet};

/// Keeps one command below its size limit, even with long names.
const ACLS_PER_CHANGE: usize = 50;
/// Kafka's number for "any" in a filter.
const ANY: i8 = 1;

#[derive(Clone, Debug, Default)]
pub struct SourceAcls {
    /// The bans of promotions are not among them.
    pub acls: BTreeSet<Acl>,
    /// Those bans, by topic.
    pub bans: BTreeMap<String, MarkedBan>,
    /// The number of ACLs that this cluster cannot express.
    pub unsupported: usize,
    /// Those of them that are denials for a `Group:` principal.
    pub(crate) group_denials: Vec<Acl>,
    /// The claim from which the source reads a login's groups. Empty if it has none; `None` if it does not tell.
    pub(crate) groups_claim: Option<String>,
    /// Permissions that are not in `acls`, each with a denial that limits it and that this cluster cannot enforce.
    withheld: BTreeMap<Acl, String>,
    /// The broker has listed the ACLs of subjects. Kafka has none, and release 0.5 hides them.
    has_subjects: bool,
}

impl SourceAcls {
    /// `takes_group_denials` tells whether a denial for a group limits the same clients here as at the source.
    fn of(resources: &[DescribeAclsResource], takes_group_denials: bool) -> SourceAcls {
        let is_enforced = |kind: &str| kind == Principal::USER || (kind == Principal::GROUP && takes_group_denials);
        let (mut found, mut denials) = (SourceAcls::default(), Vec::new());
        for resource in resources {
            for entry in &resource.acls {
                let is_denial = Permission::from_code(entry.permission_type) != Some(Permission::Allow);
                match decode(resource, entry) {
                    Some(acl) if !is_denial || is_enforced(&acl.entry.principal.kind) => drop(found.acls.insert(acl)),
                    other => {
                        found.group_denials.extend(other.filter(|acl| acl.entry.principal.kind == Principal::GROUP));
                        found.unsupported += 1;
                        denials.extend(is_denial.then(|| ForeignDenial::of(resource, entry)));
                    }
                }
            }
        }
        found.bans = ban_marks::take_marked(&mut found.acls);
        for denial in denials {
            let limited = found.acls.extract_if(.., |acl| denial.limits(acl));
            found.withheld.extend(limited.map(|acl| (acl, denial.text.clone())));
        }
        found
    }

    /// Returns the permissions that only this cluster has. The source may have revoked them before the link began.
    /// Each comes with whether the clients of other topics depend on it.
    pub fn only_here(&self, scope: &AclScope<'_>, image: &Image, link: &Link) -> Vec<(Acl, bool)> {
        let staying = MovedClients::beside(image, link);
        let mut found = Vec::new();
        for (pattern, entries) in &image.access.acls {
            for entry in entries.iter().filter(|entry| entry.permission == Permission::Allow) {
                let acl = Acl { pattern: pattern.clone(), entry: entry.clone() };
                let is_known =
                    self.acls.contains(&acl) || self.withheld.contains_key(&acl) || link.copied_acls.contains(&acl);
                if !is_known && scope.has(&acl) && self.would_list(&acl) {
                    let is_needed = staying.depend_on(&acl);
                    found.push((acl, is_needed));
                }
            }
        }
        found
    }

    fn would_list(&self, acl: &Acl) -> bool {
        self.has_subjects || acl.pattern.resource_type != ResourceType::Subject
    }

    /// Tells the operator about withheld permissions, unless this cluster has them all from another hand.
    pub fn withheld_problem(&self, scope: &AclScope<'_>, image: &Image) -> Option<String> {
        let mut missing = self.withheld.iter().filter(|(acl, _)| scope.has(acl) && !exists(image, acl));
        let (Acl { pattern, entry }, denial) = missing.next()?;
        Some(format!(
            "the source has a Deny that this cluster cannot enforce ({denial}), so the Allow ACLs that it limits are \
             not copied ({} on {}, and {} more)",
            entry.principal,
            pattern.name,
            missing.count()
        ))
    }
}

/// The topics and groups whose ACLs are copied.
pub struct AclScope<'a> {
    pub topics: BTreeSet<&'a str>,
    pub selection: &'a Selection,
}

impl<'a> AclScope<'a> {
    fn of_link(image: &'a Image, link: &str, selection: &'a Selection) -> AclScope<'a> {
        let mirrored = image.mirrors.topics_of(link).filter(|(_, topic)| !topic.is_promoted());
        let topics = mirrored.filter_map(|(id, _)| Some(image.topic(id)?.name.as_str())).collect();
        AclScope { topics, selection }
    }

    /// Permissions on the cluster stay out, except the one that old idempotent producers need.
    pub fn has(&self, acl: &Acl) -> bool {
        let ResourcePattern { resource_type, pattern_type, name } = &acl.pattern;
        let is_prefix = *pattern_type == PatternType::Prefixed;
        let is_wildcard = !is_prefix && name == "*";
        match resource_type {
            _ if self.topics.is_empty() => false,
            ResourceType::Topic => covers(&acl.pattern, &self.topics),
            ResourceType::Group if is_prefix || is_wildcard => self.selection.copies_groups(),
            ResourceType::Group => self.selection.has_group(name),
            ResourceType::TransactionalId => true,
            ResourceType::Cluster => acl.entry.operation == Operation::IdempotentWrite,
            ResourceType::Subject => self.selection.copies_schemas,
            ResourceType::DelegationToken | ResourceType::User | ResourceType::Role => false,
        }
    }
}

/// Returns all ACLs of the source; `None` if it has no authorizer.
pub async fn describe(source: &Source) -> Result<Option<SourceAcls>, SyncError> {
    let everything = request_for_all().with_unknown_tagged_field(SUBJECT_ACLS_TAG, Bytes::new());
    let response = source.call(Target::Any, 1..=3, &everything).await?;
    if response.error_code == ErrorCode::SecurityDisabled.code() {
        return Ok(None);
    }
    SyncError::check(response.error_code, "list its ACLs")?;
    let groups_claim = response.unknown_tagged_fields.get(&SUBJECT_ACLS_TAG);
    let groups_claim = groups_claim.map(|claim| String::from_utf8_lossy(claim).into_owned());
    let has_subjects = groups_claim.is_some();
    // Only Highwater lists subjects. Other brokers may find groups in a directory, also for logins without a token.
    let takes_group_denials = has_subjects && source.has_groups_here();
    Ok(Some(SourceAcls { has_subjects, groups_claim, ..SourceAcls::of(&response.resources, takes_group_denials) }))
}

/// Returns those of [`SourceAcls::only_here`] that the source once had from this cluster. It copies the source's ACLs
/// first, because a resource that is left without any may be open to everyone.
pub async fn copy_and_find_revoked(
    context: &SyncContext,
    source: &Source,
    link: &str,
    selection: &Selection,
) -> Result<Vec<(Acl, bool)>, SyncError> {
    let Some(found) = describe(source).await? else { return Ok(Vec::new()) };
    copy(context, &found, link, selection).await?;
    let cluster_id = Bytes::from(context.quorum.image().cluster_id.to_string());
    let request = request_for_all().with_unknown_tagged_field(REVOKED_ACLS_TAG, cluster_id);
    let response = source.call(Target::Any, 1..=3, &request).await?;
    SyncError::check(response.error_code, "list its ACLs")?;
    // Release 0.5 ignores the tag.
    if !response.unknown_tagged_fields.contains_key(&REVOKED_ACLS_TAG) {
        return Ok(Vec::new());
    }
    let (image, revoked) = (context.quorum.image(), SourceAcls::of(&response.resources, source.has_groups_here()).acls);
    let Some(stored) = image.mirrors.links.get(link).filter(|it| is_reversed(&image, it)) else {
        return Ok(Vec::new());
    };
    let mut only_here = found.only_here(&AclScope::of_link(&image, link, selection), &image, stored);
    only_here.retain(|(acl, _)| revoked.contains(acl));
    Ok(only_here)
}

fn request_for_all() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn decode(resource: &DescribeAclsResource, entry: &AclDescription) -> Option<Acl> {
    let subject = Some(ResourceType::Subject).filter(|subject| *subject as i8 == resource.resource_type);
    let pattern = ResourcePattern {
        resource_type: ResourceType::from_code(resource.resource_type).or(subject)?,
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        name: resource.resource_name.to_string(),
    };
    let entry = AclEntry {
        principal: Principal::parse(&entry.principal)?,
        host: entry.host.to_string(),
        operation: Operation::from_code(entry.operation)?,
        permission: Permission::from_code(entry.permission_type)?,
    };
    Some(Acl { pattern, entry }).filter(|acl| validate(acl).is_ok())
}

/// Makes this cluster's ACLs follow those that were `found` at the source. An ACL is listed in the image before it is
/// added and until it is removed, so a crash in between leaves none behind. Returns problems for the operator.
pub(crate) async fn copy(
    context: &SyncContext,
    found: &SourceAcls,
    link: &str,
    selection: &Selection,
) -> Result<Vec<String>, SyncError> {
    // A node that was away may not know of a promotion, after which the source's ACLs no longer count.
    context.catch_up().await?;
    let image = context.quorum.image();
    let Some(stored) = image.mirrors.links.get(link) else { return Ok(Vec::new()) };
    let scope = AclScope::of_link(&image, link, selection);
    let AclChanges { added, mut removed, new_receipts, old_receipts, lockouts, mut leftovers } =
        AclChanges::of(&image, stored, &found.acls, |acl| scope.has(acl) && found.would_list(acl));
    // The source still has these denials. The permissions that they limit may have to stay for a promoted topic.
    removed.retain(|acl| !found.group_denials.contains(acl));
    leftovers.retain(|acl| !found.group_denials.contains(acl));
    let note = |added: &[Acl], removed: &[Acl]| {
        let (added, removed) = (added.to_vec(), removed.to_vec());
        Intent::ChangeMirrors(vec![MirrorChange::NoteCopiedAcls { link: link.into(), added, removed }])
    };
    for acls in added.chunks(ACLS_PER_CHANGE) {
        context.submit_all(note(acls, &[])).await?;
        let changes = Vec::from_iter(acls.iter().cloned().map(AccessChange::AddAcl));
        context.submit_all(Intent::ChangeAccess(changes)).await?;
    }
    for receipts in new_receipts.chunks(ACLS_PER_CHANGE) {
        context.submit_all(note(receipts, &[])).await?;
    }
    // A receipt goes before its ACL, so that a removal by the link never looks like a revocation here.
    for receipts in old_receipts.chunks(ACLS_PER_CHANGE) {
        context.submit_all(note(&[], receipts)).await?;
    }
    for acls in removed.chunks(ACLS_PER_CHANGE) {
        let changes = Vec::from_iter(acls.iter().cloned().map(AccessChange::RemoveAcl));
        context.submit_all(Intent::ChangeAccess(changes)).await?;
        context.submit_all(note(&[], acls)).await?;
    }
    let lockout = lockouts.first().map(|Acl { pattern, entry }| {
        format!(
            "a new Deny of the source is not copied, because it would lock out clients that have moved here ({} on {}, \
             and {} more); if it should apply here too, use `highwater acl add`",
            entry.principal,
            pattern.name,
            lockouts.len() - 1
        )
    });
    leftovers.retain(|acl| !found.withheld.contains_key(acl));
    let leftover = leftovers.first().map(|Acl { pattern, entry }| {
        format!(
            "the source has removed an ACL that still applies here, because this link did not add it ({} on {}, and \
             {} more); use `highwater acl remove`. If this cluster needs it, add it again once this message is gone",
            entry.principal,
            pattern.name,
            leftovers.len() - 1
        )
    });
    let mut only_here = if is_reversed(&image, stored) { found.only_here(&scope, &image, stored) } else { Vec::new() };
    only_here.retain(|(acl, is_needed)| !is_needed && !removed.contains(acl));
    let revoked = only_here.first().map(|(Acl { pattern, entry }, _)| {
        format!(
            "this cluster allows more than the source, which may have revoked that before the reversal ({} on {}, and \
             {} more); `highwater mirror verify` lists the ACLs. Remove them here, or add them at the source",
            entry.principal,
            pattern.name,
            only_here.len() - 1
        )
    });
    Ok([found.withheld_problem(&scope, &context.quorum.image()), lockout, leftover, revoked]
        .into_iter()
        .flatten()
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::image::mirrors::LinkSettings;

    #[test]
    fn permissions_stay_behind_with_a_denial_that_cannot_be_enforced() {
        use {Operation::*, PatternType::*, Permission::*};
        let acl = |pattern: PatternType,
                   name: &'static str,
                   who: &'static str,
                   host: &'static str,
                   operation: Operation,
                   permission: Permission| {
            let entry = AclDescription::default().with_principal(who.into()).with_host(host.into());
            let entry = entry.with_operation(operation as i8).with_permission_type(permission as i8);
            let resource = DescribeAclsResource::default().with_resource_type(ResourceType::Topic as i8);
            resource.with_pattern_type(pattern as i8).with_resource_name(name.into()).with_acls(vec![entry])
        };
        let is_copied = |denied: &'static str, host, pattern, name, who, operation| {
            let denial = acl(Prefixed, "ord", denied, host, Read, Deny);
            let found = SourceAcls::of(&[acl(pattern, name, who, "*", operation, Allow), denial], false);
            found.acls.iter().any(|acl| acl.entry.permission == Allow)
        };
        let beside_range =
            |pattern, name, who, operation| is_copied("User:eve", "10.0.0.0/8", pattern, name, who, operation);
        assert!(!beside_range(Literal, "orders", "User:eve", Read));
        assert!(!beside_range(Prefixed, "o", "User:*", All));
        assert!(!beside_range(Literal, "*", "User:eve", Read));
        assert!(beside_range(Literal, "orders", "User:ann", Read));
        assert!(beside_range(Literal, "orders", "User:eve", Write));
        assert!(beside_range(Literal, "o", "User:eve", Read));
        assert!(is_copied("User:eve", "10.0.0.1", Literal, "orders", "User:eve", Read), "this denial is copied too");
        assert!(!is_copied("Group:interns", "*", Literal, "orders", "User:ann", Read));

        let found = SourceAcls::of(
            &[
                acl(Literal, "orders", "User:eve", "*", Read, Allow),
                acl(Literal, "*", "User:*", "vpn.example", All, Deny),
            ],
            true,
        );
        let selection = Selection::of(&LinkSettings::default()).unwrap();
        let scope = AclScope { topics: ["orders"].into(), selection: &selection };
        let problem = found.withheld_problem(&scope, &Image::default()).unwrap();
        assert!(problem.contains("User:* from host vpn.example on *") && problem.contains("User:eve on orders"));
    }

    #[test]
    fn only_acls_that_cover_a_mirrored_topic_are_copied() {
        let selection = Selection::of(&LinkSettings::default()).unwrap();
        let scope = AclScope { topics: ["orders"].into(), selection: &selection };
        let has = |resource_type, pattern_type, name: &str| {
            let entry = AclEntry { permission: Permission::Allow, ..write_ban("").entry };
            scope.has(&Acl { pattern: ResourcePattern { resource_type, pattern_type, name: name.into() }, entry })
        };
        let names = ["orders", "ord", "*", "orders-2"];
        assert_eq!(names.map(|name| has(ResourceType::Topic, PatternType::Literal, name)), [true, false, true, false]);
        assert_eq!(names.map(|name| has(ResourceType::Topic, PatternType::Prefixed, name)), [true, true, false, false]);
        assert!(!has(ResourceType::Group, PatternType::Literal, "*"));
        assert!(!has(ResourceType::Cluster, PatternType::Literal, "kafka-cluster"));
        assert!(scope.has(&write_ban("orders")), "a team's own ban is copied");
    }
}
