//! Decides which ACLs a link adds and removes here.
//!
//! The link's `copied_acls` hold two kinds of entries. An ACL itself stands there if the link added it, and the link
//! may remove it. Its *receipt* stands there once the link has seen the ACL in force here. An ACL that has a
//! receipt and is missing was revoked here, and is not added again.
//!
//! A former source has the originals of its new source's ACLs. So a reversed link also removes an ACL that has only a
//! receipt, unless the clients of other topics depend on it. Other links cannot tell whether such an ACL is this
//! cluster's own or was left by a deleted link. They keep its receipt and report it until it is removed here.
//!
//! After a promotion, a team that has moved may delete its ACLs at the source, but still needs them here. So the link
//! stops removing those.

use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorState, MirrorTopic, RECEIPT_PREFIX};
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::Bound;

#[derive(Debug, Default)]
pub(crate) struct AclChanges {
    /// Denials come first, so that no client has more permissions than at the source in between.
    pub added: Vec<Acl>,
    /// Denials come last.
    pub removed: Vec<Acl>,
    pub new_receipts: Vec<Acl>,
    pub old_receipts: Vec<Acl>,
    /// New denials of the source that would lock out clients that have moved here.
    pub lockouts: Vec<Acl>,
    /// The source has removed these, but they were here before the link.
    pub leftovers: Vec<Acl>,
}

/// The topics, principals and groups that have left the source. Their team may now clean up there.
pub struct MovedClients<'a> {
    topics: BTreeSet<&'a str>,
    /// Principals that may read or write one of these topics.
    principals: BTreeSet<&'a Principal>,
    groups: BTreeSet<&'a str>,
}

impl AclChanges {
    /// `is_in_scope` selects the ACLs that the link copies.
    pub(crate) fn of(
        image: &Image,
        link: &Link,
        source: &BTreeSet<Acl>,
        is_in_scope: impl Fn(&Acl) -> bool,
    ) -> AclChanges {
        let (moved, mut changes) = (MovedClients::of(image, link), AclChanges::default());
        for acl in source.iter().filter(|acl| is_in_scope(acl) && !link.copied_acls.contains(&receipt(acl))) {
            if !exists(image, acl) {
                if moved.is_locked_out_by(acl) {
                    changes.lockouts.push(acl.clone());
                    continue;
                }
                changes.added.push(acl.clone());
            }
            changes.new_receipts.push(receipt(acl));
        }
        let (staying, is_reversed) = (LazyCell::new(|| MovedClients::beside(image, link)), is_reversed(image, link));
        for entry in link.copied_acls.iter().filter(|entry| is_in_scope(entry)) {
            match entry.entry.host.strip_prefix(RECEIPT_PREFIX) {
                Some(host) if !source.contains(&with_host(entry, host.into())) => {
                    let acl = with_host(entry, host.into());
                    let is_left = !link.copied_acls.contains(&acl) && exists(image, &acl) && !staying.depend_on(&acl);
                    if is_left && !is_reversed {
                        changes.leftovers.push(acl);
                    } else {
                        changes.old_receipts.push(entry.clone());
                        changes.removed.extend(is_left.then_some(acl));
                    }
                }
                None if !source.contains(entry) && !moved.depend_on(entry) => changes.removed.push(entry.clone()),
                _ => {}
            }
        }
        changes.added.sort_by_key(|acl| acl.entry.permission != Permission::Deny);
        changes.removed.sort_by_key(|acl| acl.entry.permission == Permission::Deny);
        changes
    }
}

impl<'a> MovedClients<'a> {
    pub fn of(image: &'a Image, link: &Link) -> MovedClients<'a> {
        let writable = image.mirrors.topics.iter().filter(|(_, topic)| {
            let is_of_link = topic.link.as_ref().is_none_or(|name| *name == link.name);
            is_of_link && (topic.is_promoted() || topic.state == MirrorState::FailingOver)
        });
        let topics = BTreeSet::from_iter(writable.filter_map(|(id, _)| Some(image.topic(*id)?.name.as_str())));
        MovedClients::of_topics(image, link, topics)
    }

    /// Returns the clients of all topics that the link does not mirror.
    pub(super) fn beside(image: &'a Image, link: &Link) -> MovedClients<'a> {
        let mirrors = image.mirrors.topics_of(&link.name).filter(|(_, topic)| is_mirror(topic));
        let mirrored = BTreeSet::from_iter(mirrors.map(|(id, _)| id));
        let others = image.topics.values().filter(|topic| !mirrored.contains(&topic.id) && !is_internal(&topic.name));
        MovedClients::of_topics(image, link, others.map(|topic| topic.name.as_str()).collect())
    }

    fn of_topics(image: &'a Image, link: &Link, topics: BTreeSet<&'a str>) -> MovedClients<'a> {
        let is_of_topics = |it: &ResourcePattern| it.resource_type == ResourceType::Topic && covers(it, &topics);
        let entries = image.access.acls.iter().filter(|(pattern, _)| is_of_topics(pattern)).flat_map(|(_, all)| all);
        let allowed = entries.filter(|entry| {
            entry.permission == Permission::Allow
                && matches!(entry.operation, Operation::Read | Operation::Write | Operation::All)
        });
        let principals = allowed.map(|entry| &entry.principal).collect();
        let groups = image.groups.groups.iter().filter(|(_, group)| group.has_run_since(link.created_ms));
        MovedClients { principals, groups: groups.map(|(name, _)| name.as_str()).collect(), topics }
    }

    pub fn depend_on(&self, Acl { pattern, entry }: &Acl) -> bool {
        match pattern.resource_type {
            ResourceType::Topic => covers(pattern, &self.topics),
            ResourceType::Group if pattern.name != "*" && covers(pattern, &self.groups) => true,
            _ if entry.principal.name == "*" => !self.topics.is_empty(),
            _ => self.principals.contains(&entry.principal) || self.principals.contains(&Principal::user("*")),
        }
    }

    /// Other denials on topics are always copied, because they also protect the records of the mirror topics.
    fn is_locked_out_by(&self, acl: &Acl) -> bool {
        let protects_records =
            acl.pattern.resource_type == ResourceType::Topic && acl.entry.operation != Operation::Write;
        acl.entry.permission == Permission::Deny && !protects_records && self.depend_on(acl)
    }
}

/// Whether the link mirrors a reversed topic.
pub fn is_reversed(image: &Image, link: &Link) -> bool {
    let mut topics = image.mirrors.topics_of(&link.name);
    topics.any(|(_, topic)| is_mirror(topic) && topic.partitions.iter().any(|it| it.reversal.is_some()))
}

fn is_mirror(topic: &MirrorTopic) -> bool {
    !topic.is_promoted() && topic.state != MirrorState::FailingOver
}

/// Whether the pattern matches one of the names.
pub(crate) fn covers(pattern: &ResourcePattern, names: &BTreeSet<&str>) -> bool {
    let name = pattern.name.as_str();
    let mut from_name = names.range::<str, _>((Bound::Included(name), Bound::Unbounded));
    match pattern.pattern_type {
        PatternType::Prefixed => from_name.next().is_some_and(|next| next.starts_with(name)),
        PatternType::Literal => names.contains(name) || (name == "*" && !names.is_empty()),
    }
}

pub fn exists(image: &Image, acl: &Acl) -> bool {
    image.access.acls.get(&acl.pattern).is_some_and(|entries| entries.contains(&acl.entry))
}

fn receipt(acl: &Acl) -> Acl {
    with_host(acl, format!("{RECEIPT_PREFIX}{}", acl.entry.host))
}

fn with_host(acl: &Acl, host: String) -> Acl {
    Acl { pattern: acl.pattern.clone(), entry: AclEntry { host, ..acl.entry.clone() } }
}
