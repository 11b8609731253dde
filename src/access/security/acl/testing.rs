//! Builds ACLs and permissions for tests.

use super::authorizer::Authorizer;
use super::permissions::Permissions;
use super::settings::AclSettings;
use crate::groups::Groups;
use crate::identity::Identity;
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;
use std::sync::Arc;

/// Returns an ACL for topics and all hosts. A name such as `logs*` is a prefix.
pub(crate) fn acl(permission: Permission, user: &str, operation: Operation, topic: &str) -> Acl {
    let (pattern_type, name) = match topic.strip_suffix('*') {
        Some(prefix) if !prefix.is_empty() => (PatternType::Prefixed, prefix),
        _ => (PatternType::Literal, topic),
    };
    Acl {
        pattern: ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() },
        entry: AclEntry { principal: Principal::user(user), host: "*".into(), operation, permission },
    }
}

/// The revision is the number of ACLs.
pub(crate) fn access(acls: &[Acl]) -> Access {
    let mut access = Access { revision: acls.len() as u64, ..Access::default() };
    for acl in acls {
        access.acls.entry(acl.pattern.clone()).or_default().insert(acl.entry.clone());
    }
    access
}

pub(crate) fn permissions(acls: &[Acl], user: &str) -> Arc<Permissions> {
    let authorizer = Authorizer::new(AclSettings::default());
    authorizer.permissions(&access(acls), &login(user, &[]), [127, 0, 0, 1].into()).expect("no super user")
}

pub(crate) fn login(user: &str, groups: &[&str]) -> Identity {
    Identity::member(Principal::user(user), Groups::of(groups.iter().map(ToString::to_string)))
}
