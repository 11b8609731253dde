//! Converts between an ACL and its gRPC message.

use super::names::{OPERATIONS, RESOURCE_TYPES};
use highwater_metadata::access::acl::{Acl, AclEntry, PatternType, Permission, ResourcePattern};
use highwater_metadata::access::principal::Principal;
use highwater_proto::admin as proto;

/// The most ACLs that one call adds or removes.
pub const CHANGES_MAX: usize = 100;

pub fn encode(Acl { pattern, entry }: &Acl) -> proto::Acl {
    proto::Acl {
        principal: entry.principal.to_string(),
        host: entry.host.clone(),
        deny: entry.permission == Permission::Deny,
        operation: OPERATIONS.name(entry.operation).into(),
        resource_type: RESOURCE_TYPES.name(pattern.resource_type).into(),
        name: pattern.name.clone(),
        prefixed: pattern.pattern_type == PatternType::Prefixed,
    }
}

pub fn decode(acl: &proto::Acl) -> Result<Acl, String> {
    let pattern = ResourcePattern {
        resource_type: RESOURCE_TYPES.parse(&acl.resource_type)?,
        pattern_type: if acl.prefixed { PatternType::Prefixed } else { PatternType::Literal },
        name: acl.name.clone(),
    };
    let entry = AclEntry {
        principal: principal(&acl.principal)?,
        host: acl.host.clone(),
        operation: OPERATIONS.parse(&acl.operation)?,
        permission: if acl.deny { Permission::Deny } else { Permission::Allow },
    };
    Ok(Acl { pattern, entry })
}

pub fn principal(text: &str) -> Result<Principal, String> {
    Principal::parse(text).ok_or_else(|| format!("'{text:.100}' is not a principal, such as User:alice"))
}
