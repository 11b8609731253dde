//! Reads ACLs and filters from the fields of requests.

use crate::errors::{Code, ErrorReply};
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_security::acl::filter::{AclFilter, PatternFilter};
use highwater_security::acl::validation::validate;
use highwater_wire::lossy;
use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;

/// Numbers that only filters may have.
const ANY: i8 = 1;
const MATCH: i8 = 2;

pub(crate) fn new_acl(given: &AclCreation) -> Result<Acl, ErrorReply> {
    if lossy::is_ambiguous(&given.principal) {
        return Err(ErrorReply::new(Code::InvalidRequest, "the ACL's principal is not UTF-8; send it in UTF-8"));
    }
    let pattern = ResourcePattern {
        resource_type: resource_type(given.resource_type)?,
        pattern_type: pattern_type(given.resource_pattern_type)?,
        name: given.resource_name.to_string(),
    };
    let entry = AclEntry {
        principal: principal(&given.principal),
        host: given.host.to_string(),
        operation: operation(given.operation)?,
        permission: permission(given.permission_type)?,
    };
    let acl = Acl { pattern, entry };
    validate(&acl).map_err(|error| ErrorReply::new(Code::InvalidRequest, error.to_string()))?;
    Ok(acl)
}

pub(crate) fn delete_filter(given: &DeleteAclsFilter) -> Result<AclFilter, ErrorReply> {
    let named = |number: i8| (number != ANY).then_some(number);
    Ok(AclFilter {
        resource_type: named(given.resource_type_filter).map(resource_type).transpose()?,
        name: given.resource_name_filter.as_deref().map(String::from),
        patterns: match given.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            number => PatternFilter::Only(pattern_type(number)?),
        },
        principal: given.principal_filter.as_deref().map(principal),
        host: given.host_filter.as_deref().map(String::from),
        operation: named(given.operation).map(operation).transpose()?,
        permission: named(given.permission_type).map(permission).transpose()?,
    })
}

/// Returns `None` for a filter with an unknown number. A newer client may send one, and no ACL matches it.
pub(crate) fn describe_filter(given: DescribeAclsRequest) -> Option<AclFilter> {
    let same = DeleteAclsFilter::default()
        .with_resource_type_filter(given.resource_type_filter)
        .with_resource_name_filter(given.resource_name_filter)
        .with_pattern_type_filter(given.pattern_type_filter)
        .with_principal_filter(given.principal_filter)
        .with_host_filter(given.host_filter)
        .with_operation(given.operation)
        .with_permission_type(given.permission_type);
    delete_filter(&same).ok()
}

/// A malformed text gives a principal without a name. No ACL may have it, so as a filter it matches nothing.
fn principal(text: &str) -> Principal {
    Principal::parse(text).unwrap_or_else(|| Principal::user(""))
}

fn resource_type(number: i8) -> Result<ResourceType, ErrorReply> {
    ResourceType::from_code(number).ok_or_else(|| unknown("resource type", number))
}

fn pattern_type(number: i8) -> Result<PatternType, ErrorReply> {
    PatternType::from_code(number).ok_or_else(|| unknown("pattern type", number))
}

fn operation(number: i8) -> Result<Operation, ErrorReply> {
    Operation::from_code(number).ok_or_else(|| unknown("operation", number))
}

fn permission(number: i8) -> Result<Permission, ErrorReply> {
    Permission::from_code(number).ok_or_else(|| unknown("permission type", number))
}

fn unknown(field: &str, number: i8) -> ErrorReply {
    ErrorReply::new(Code::InvalidRequest, format!("an ACL cannot have the {field} {number}"))
}
