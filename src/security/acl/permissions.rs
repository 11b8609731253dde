//! Decides the operations of one client.
//!
//! ```text
//! super user ─→ yes │ a matching denial ─→ no │ a matching grant ─→ yes │ no ACL for the resource ─→ the default │ no
//! ```
//!
//! A decision takes a few searches in sorted maps. It never walks the ACLs of other resources, principals or hosts.

use super::hosts::spellings;
use super::resource::{Resource, WILDCARD};
use super::settings::AclSettings;
use highwater_metadata::access::acl::{AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType};
use highwater_metadata::access::principal::Principal;
use imbl::{OrdMap, OrdSet};
use std::net::IpAddr;
use std::sync::OnceLock;
use std::{fmt, iter};

pub(super) type Acls = OrdMap<ResourcePattern, OrdSet<AclEntry>>;

/// The facts that a client's permissions depend on. Clients with equal keys get equal decisions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PermissionsKey {
    pub revision: u64,
    pub principal: Principal,
    /// `None` while no ACL names a host.
    pub address: Option<IpAddr>,
}

/// The permissions of one client, under the ACLs of one moment.
pub struct Permissions {
    pub key: PermissionsKey,
    acls: Acls,
    allows_without_acl: bool,
    /// The lowest possible entry for each pair of principal and host that means this client.
    first_entries: Vec<AclEntry>,
    writes_some_topic: OnceLock<bool>,
}

impl Permissions {
    pub(super) fn new(settings: &AclSettings, acls: Acls, key: PermissionsKey) -> Permissions {
        let hosts = key.address.into_iter().flat_map(spellings).chain([WILDCARD.to_string()]);
        let first_entries = hosts.flat_map(|host| {
            [key.principal.clone(), Principal::user(WILDCARD)].map(|principal| AclEntry {
                principal,
                host: host.clone(),
                operation: Operation::All,
                permission: Permission::Deny,
            })
        });
        let (first_entries, allows_without_acl) = (first_entries.collect(), settings.allows_without_acl);
        Permissions { key, acls, allows_without_acl, first_entries, writes_some_topic: OnceLock::new() }
    }

    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let (resource_type, name) = resource.type_and_name();
        self.decide(operation, self.literal(resource_type, name).into_iter().chain(self.wider(resource_type, name)))
    }

    /// Whether the client may write to a topic of any name, which entitles it to a producer id (KIP-679). Only the
    /// first call searches the patterns.
    pub fn writes_some_topic(&self) -> bool {
        let is_writable = |(pattern, entries): (&ResourcePattern, &OrdSet<AclEntry>)| {
            pattern.resource_type == ResourceType::Topic
                && self.decide(Operation::Write, iter::once(entries))
                && self
                    .decide(Operation::Write, iter::once(entries).chain(self.wider(ResourceType::Topic, &pattern.name)))
        };
        // No ACL has the empty name, so it stands for the topics that have no ACLs of their own.
        let search = || self.allows(Operation::Write, Resource::Topic("")) || self.acls.iter().any(is_writable);
        *self.writes_some_topic.get_or_init(search)
    }

    /// Decides by the entries of all patterns that match a resource.
    fn decide<'a>(&self, operation: Operation, matching: impl Iterator<Item = &'a OrdSet<AclEntry>>) -> bool {
        let (mut has_acl, mut is_granted) = (false, false);
        for entries in matching {
            has_acl = true;
            for first in &self.first_entries {
                let own = entries.range::<_, AclEntry>(first..);
                for entry in own.take_while(|entry| entry.principal == first.principal && entry.host == first.host) {
                    let is_named = entry.operation == operation || entry.operation == Operation::All;
                    match entry.permission {
                        Permission::Deny if is_named => return false,
                        Permission::Deny => {}
                        Permission::Allow => is_granted |= is_named || implies(entry.operation, operation),
                    }
                }
            }
        }
        if has_acl { is_granted } else { self.allows_without_acl }
    }

    fn literal(&self, resource_type: ResourceType, name: &str) -> Option<&OrdSet<AclEntry>> {
        self.acls.get(&ResourcePattern { resource_type, pattern_type: PatternType::Literal, name: name.to_string() })
    }

    /// Returns the entries of `*`, and of each prefixed pattern that `name` begins with.
    fn wider(&self, resource_type: ResourceType, name: &str) -> impl Iterator<Item = &OrdSet<AclEntry>> {
        let mut longest =
            ResourcePattern { resource_type, pattern_type: PatternType::Prefixed, name: name.to_string() };
        let prefixes = iter::from_fn(move || {
            while !longest.name.is_empty() {
                let (found, entries) = self.acls.range::<_, ResourcePattern>(..=&longest).next_back()?;
                if (found.resource_type, found.pattern_type) != (resource_type, PatternType::Prefixed) {
                    break;
                }
                // A longer prefix than the shared part would have been sorted between these two.
                let shared = longest.name.chars().zip(found.name.chars()).take_while(|(ours, theirs)| ours == theirs);
                let shared_bytes = shared.map(|(letter, _)| letter.len_utf8()).sum();
                longest.name.truncate(shared_bytes);
                if shared_bytes == found.name.len() {
                    longest.name.pop();
                    return Some(entries);
                }
            }
            None
        });
        self.literal(resource_type, WILDCARD).into_iter().chain(prefixes)
    }
}

/// Whether a grant of one operation includes another. A denial includes no other operation.
fn implies(granted: Operation, wanted: Operation) -> bool {
    use Operation::*;
    matches!((granted, wanted), (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs))
}

impl PartialEq for Permissions {
    fn eq(&self, other: &Permissions) -> bool {
        self.key == other.key
    }
}

impl Eq for Permissions {}

impl fmt::Debug for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key.fmt(f)
    }
}
