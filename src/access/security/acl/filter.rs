//! Selects stored ACLs, to list or remove them.

use super::resource::WILDCARD;
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;

/// A field that is `None` matches every ACL. Others are compared exactly: `User:*`, the host `*` and the operation
/// `All` select only the ACLs that were written so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub name: Option<String>,
    pub patterns: PatternFilter,
    pub principal: Option<Principal>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Literal and prefixed patterns with exactly the filter's name.
    #[default]
    Any,
    /// All patterns that apply to a resource of the filter's name: the name itself, its prefixes, and `*`.
    Match,
    Only(PatternType),
}

impl AclFilter {
    /// Returns the matching ACLs, sorted. It visits every pattern.
    pub fn select(&self, access: &Access) -> Vec<Acl> {
        let mut selected = Vec::new();
        for (pattern, entries) in access.acls.iter().filter(|(pattern, _)| self.matches_pattern(pattern)) {
            let entries = entries.iter().filter(|entry| self.matches_entry(entry));
            selected.extend(entries.map(|entry| Acl { pattern: pattern.clone(), entry: entry.clone() }));
        }
        selected
    }

    fn matches_pattern(&self, pattern: &ResourcePattern) -> bool {
        let matches_name = |name: &String| match (self.patterns, pattern.pattern_type) {
            (PatternFilter::Match, PatternType::Literal) => pattern.name == *name || pattern.name == WILDCARD,
            (PatternFilter::Match, PatternType::Prefixed) => name.starts_with(&pattern.name),
            _ => pattern.name == *name,
        };
        self.resource_type.is_none_or(|wanted| wanted == pattern.resource_type)
            && !matches!(self.patterns, PatternFilter::Only(wanted) if wanted != pattern.pattern_type)
            && self.name.as_ref().is_none_or(matches_name)
    }

    fn matches_entry(&self, entry: &AclEntry) -> bool {
        self.principal.as_ref().is_none_or(|wanted| *wanted == entry.principal)
            && self.host.as_ref().is_none_or(|wanted| *wanted == entry.host)
            && self.operation.is_none_or(|wanted| wanted == entry.operation)
            && self.permission.is_none_or(|wanted| wanted == entry.permission)
    }
}
