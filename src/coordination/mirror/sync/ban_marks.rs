//! The two ACLs of `promote --deny-writes`: the *ban*, which denies Write on a topic to `User:*`, and its *mark*.
//!
//! A team may freeze a topic with the very same ACL as the ban. The mark tells them apart. It denies Write to a user
//! that does not exist, whose name holds the id of the promoting cluster. A mark is added before its ban and removed
//! after it, so every node and every link can tell a ban's origin from the source alone.

use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::Image;
use std::collections::{BTreeMap, BTreeSet};

const MARK_PREFIX: &str = "highwater-promotion-";

/// The marks on one topic.
#[derive(Clone, Debug, Default)]
pub struct MarkedBan {
    /// The ids of the clusters whose promotions need the ban.
    pub(crate) clusters: BTreeSet<String>,
    /// The ban itself exists.
    pub(crate) is_in_force: bool,
}

pub fn write_ban(topic: &str) -> Acl {
    denial(topic, "*".into())
}

pub(crate) fn mark(topic: &str, cluster_id: &str) -> Acl {
    denial(topic, format!("{MARK_PREFIX}{cluster_id}"))
}

/// Takes the marks and their bans out of `acls`, and returns them by topic.
pub(crate) fn take_marked(acls: &mut BTreeSet<Acl>) -> BTreeMap<String, MarkedBan> {
    let mut marked = BTreeMap::<String, MarkedBan>::new();
    acls.retain(|acl| {
        let cluster = acl.entry.principal.name.strip_prefix(MARK_PREFIX);
        let Some(cluster) = cluster.filter(|cluster| *acl == mark(&acl.pattern.name, cluster)) else { return true };
        marked.entry(acl.pattern.name.clone()).or_default().clusters.insert(cluster.into());
        false
    });
    marked.iter_mut().for_each(|(topic, ban)| ban.is_in_force = acls.remove(&write_ban(topic)));
    marked
}

/// Returns the marked bans that this cluster has on these topics, and then their marks.
pub fn marked_here(image: &Image, topics: &[String]) -> Vec<Acl> {
    let mut acls = BTreeSet::new();
    for pattern in topics.iter().map(|topic| write_ban(topic).pattern) {
        let entries = image.access.acls.get(&pattern).into_iter().flatten();
        acls.extend(entries.map(|entry| Acl { pattern: pattern.clone(), entry: entry.clone() }));
    }
    let marked = take_marked(&mut acls);
    let marks = marked.iter().flat_map(|(topic, ban)| ban.clusters.iter().map(move |cluster| mark(topic, cluster)));
    marked.keys().map(|topic| write_ban(topic)).chain(marks).collect()
}

fn denial(topic: &str, user: String) -> Acl {
    let (resource_type, pattern_type) = (ResourceType::Topic, PatternType::Literal);
    let (operation, permission) = (Operation::Write, Permission::Deny);
    Acl {
        pattern: ResourcePattern { resource_type, pattern_type, name: topic.into() },
        entry: AclEntry { principal: Principal::user(user), host: "*".into(), operation, permission },
    }
}
