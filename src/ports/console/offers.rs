//! Decides which links and buttons a page offers. The gate still decides each call.

use super::values;
use highwater_admin::gate::visitor::Visitor;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_metadata::access::acl::{Operation, PatternType, Permission, ResourceType};
use highwater_security::acl::resource::Resource;
use minijinja::{Error, ErrorKind, Value};

/// Differs between two moments if the visitor's permissions may differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct PermissionsStamp {
    role: Option<Role>,
    reads_records: bool,
    acl_revision: Option<u64>,
}

impl PermissionsStamp {
    pub(crate) fn of(visitor: &Visitor) -> PermissionsStamp {
        let caller = visitor.caller();
        let acl_revision = caller.acls.permissions().map(|permissions| permissions.key.revision);
        PermissionsStamp { role: caller.role, reads_records: caller.reads_records, acl_revision }
    }
}

/// The templates' function `may`. `may("Topics/Delete", {"name": "a"})` asks about one request, given by its fields.
/// `may("Topics/Create")` asks whether the visitor may use the method for any object.
pub(crate) fn may(visitor: &Visitor, method: &str, fields: Option<Value>) -> Result<bool, Error> {
    let Some(fields) = fields else {
        return Ok(match has_some_object(&visitor.caller().acls, method) {
            Some(has_object) => has_object && visitor.check(method, None).is_ok(),
            // An empty request names no object, but still meets the ACLs of the cluster.
            None => visitor.check(method, Some(&[])).is_ok(),
        });
    };
    let request = values::request(method, &fields).map_err(|reason| Error::new(ErrorKind::InvalidOperation, reason))?;
    Ok(visitor.check(method, Some(&request)).is_ok())
}

/// Returns `None` for a method that is not listed here. This may visit all ACLs, so only controls should ask.
fn has_some_object(acls: &CallerAcls, method: &str) -> Option<bool> {
    use ResourceType::{Cluster, Group, Subject, Topic};
    let (operation, types, role): (_, &[_], _) = match method {
        "Records/List" => (Operation::Read, &[Topic], None),
        "Schemas/List" => (Operation::Describe, &[Topic, Subject], Some(Role::Viewer)),
        "Traffic/ListLags" => (Operation::Describe, &[Group], Some(Role::Viewer)),
        "Topics/Create" => (Operation::Create, &[Topic, Cluster], Some(Role::Operator)),
        "Schemas/Register" => (Operation::Write, &[Topic, Subject], Some(Role::Operator)),
        _ => return None,
    };
    let allows = |kind, name: &str| acls.allows(operation, Resource::of(kind, name), role);
    // No ACL has the empty name, so it stands for the objects that have no ACLs of their own.
    let has_object = types.iter().any(|kind| allows(*kind, ""))
        || acls.permissions().into_iter().flat_map(|own| own.own_acls()).any(|(pattern, entry)| {
            // A denial of the prefix as a whole name leaves the longer names.
            let ending = if pattern.pattern_type == PatternType::Prefixed { "\0" } else { "" };
            entry.permission == Permission::Allow
                && types.contains(&pattern.resource_type)
                && (operation == Operation::Describe || [operation, Operation::All].contains(&entry.operation))
                && allows(pattern.resource_type, &format!("{}{ending}", pattern.name))
        });
    Some(has_object)
}
