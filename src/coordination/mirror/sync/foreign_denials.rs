//! Denials of the source that this cluster cannot enforce, such as one for a range of addresses. Copying the permissions
//! that they limit would give clients more than they have at the source, so those stay behind.

use highwater_metadata::access::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use highwater_metadata::access::principal::Principal;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

/// The parts of such a denial that are understood. A part that is `None` may stand for anything, and so may its host.
pub(crate) struct ForeignDenial {
    resource_type: Option<ResourceType>,
    /// A literal name, or with `is_prefix` the beginning of names.
    name: Option<String>,
    is_prefix: bool,
    principal: Option<Principal>,
    operation: Option<Operation>,
    /// The denial in the source's words.
    pub text: String,
}

impl ForeignDenial {
    pub(crate) fn of(resource: &DescribeAclsResource, entry: &AclDescription) -> ForeignDenial {
        let (name, pattern_type) = (resource.resource_name.as_str(), PatternType::from_code(resource.pattern_type));
        let is_prefix = pattern_type == Some(PatternType::Prefixed);
        ForeignDenial {
            resource_type: ResourceType::from_code(resource.resource_type),
            name: (pattern_type.is_some() && name != "*").then(|| name.to_string()),
            is_prefix,
            // Another type, such as a group of users, may contain any user.
            principal: Principal::parse(&entry.principal).filter(|it| it.kind == Principal::USER && it.name != "*"),
            operation: Operation::from_code(entry.operation).filter(|operation| *operation != Operation::All),
            text: format!("{} from host {} on {name}", entry.principal.as_str(), entry.host.as_str()),
        }
    }

    /// Whether the denial may refuse a request that this ACL allows.
    pub(crate) fn limits(&self, Acl { pattern, entry }: &Acl) -> bool {
        let is_prefix = pattern.pattern_type == PatternType::Prefixed;
        let shares_names = self.name.as_ref().is_none_or(|name| {
            [name.as_str(), "*"].contains(&pattern.name.as_str())
                || (self.is_prefix && pattern.name.starts_with(name.as_str()))
                || (is_prefix && name.starts_with(pattern.name.as_str()))
        });
        // Other operations imply these two.
        let is_implied = |operation| matches!(operation, Operation::Describe | Operation::DescribeConfigs);
        entry.permission == Permission::Allow
            && self.resource_type == Some(pattern.resource_type)
            && shares_names
            && self.principal.as_ref().is_none_or(|it| *it == entry.principal || entry.principal.name == "*")
            && self.operation.is_none_or(|it| [it, Operation::All].contains(&entry.operation) || is_implied(it))
    }
}
