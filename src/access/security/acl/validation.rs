//! Checks an ACL before it is stored.

use super::hosts::spellings;
use super::resource::{CLUSTER_NAME, ROLE_NAMES, WILDCARD};
use highwater_metadata::access::acl::{Acl, Operation, PatternType, ResourceType};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    #[error("the resource's name is empty; use * for all resources of a type")]
    EmptyName,
    #[error("the name of the cluster resource must be {CLUSTER_NAME}")]
    ClusterName,
    #[error("* is no wildcard in a prefix; use the literal name * for all resources of a type")]
    WildcardPrefix,
    #[error("the principal must have a type and a name, such as User:alice")]
    Principal,
    #[error("the host must be one IP address or *; a host name or a range would match no client")]
    Host,
    #[error("write the host as {0}")]
    HostSpelling(String),
    #[error("an ACL for a role names viewer, operator or admin, and has the operation all")]
    Role,
}

/// Refuses malformed ACLs. Unlike Kafka it also refuses hosts that no client can have, because a denial for such a host
/// would protect nothing.
pub fn validate(Acl { pattern, entry }: &Acl) -> Result<(), InvalidAcl> {
    if pattern.name.is_empty() {
        return Err(InvalidAcl::EmptyName);
    }
    if pattern.resource_type == ResourceType::Cluster && pattern.name != CLUSTER_NAME {
        return Err(InvalidAcl::ClusterName);
    }
    if pattern.pattern_type == PatternType::Prefixed && pattern.name == WILDCARD {
        return Err(InvalidAcl::WildcardPrefix);
    }
    let names_one_role = pattern.pattern_type == PatternType::Literal && ROLE_NAMES.contains(&pattern.name.as_str());
    if pattern.resource_type == ResourceType::Role && !(names_one_role && entry.operation == Operation::All) {
        return Err(InvalidAcl::Role);
    }
    if entry.principal.kind.is_empty() || entry.principal.kind.contains(':') || entry.principal.name.is_empty() {
        return Err(InvalidAcl::Principal);
    }
    if entry.host == WILDCARD {
        return Ok(());
    }
    let [usual, other] = spellings(entry.host.parse().map_err(|_| InvalidAcl::Host)?);
    if entry.host == usual || entry.host == other { Ok(()) } else { Err(InvalidAcl::HostSpelling(usual)) }
}
