//! Decides the operations of one client.
//!
//! ```text
//! super user ─→ yes │ a matching denial ─→ no │ a matching grant ─→ yes │ no ACL for the resource ─→ the default │ no
//! ```
//!
//! A decision takes a few searches in sorted maps. It never walks the ACLs of other resources or principals.

use super::hosts::spellings;
use super::recent::RecentDecisions;
use super::resource::{ROLE_NAMES, Resource, WILDCARD};
use super::settings::AclSettings;
use highwater_metadata::access::acl::{AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType};
use highwater_metadata::access::principal::Principal;
use imbl::{OrdMap, OrdSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::{fmt, iter};

pub(super) type Acls = OrdMap<ResourcePattern, OrdSet<AclEntry>>;

/// A pattern with its entries.
type Matching<'a> = (&'a ResourcePattern, &'a OrdSet<AclEntry>);

/// The facts that a client's permissions depend on. Clients with equal keys get equal decisions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PermissionsKey {
    pub revision: u64,
    pub principal: Principal,
    /// The client's groups that some ACL names, sorted. Two logins of one user may differ in them.
    pub groups: Arc<[Arc<str>]>,
    /// `None` while no ACL names a host.
    pub address: Option<IpAddr>,
}

/// The rule that decides an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    Denied(&'a ResourcePattern, &'a AclEntry),
    Granted(&'a ResourcePattern, &'a AclEntry),
    /// No ACL matches the resource, and the node lets everybody use such resources.
    OpenResource,
    NoGrant,
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        matches!(self, Decision::Granted(..) | Decision::OpenResource)
    }
}

/// The permissions of one client, under the ACLs of one moment.
pub struct Permissions {
    pub key: PermissionsKey,
    acls: Acls,
    allows_without_acl: bool,
    /// The lowest possible entry for each pair of user and host that means this client.
    first_entries: Vec<AclEntry>,
    writes_some_topic: OnceLock<bool>,
    recent: Arc<RecentDecisions>,
    /// Tells these permissions from all others in `recent`.
    number: u64,
}

impl Permissions {
    pub(super) fn new(
        settings: &AclSettings,
        acls: Acls,
        key: PermissionsKey,
        (recent, number): (Arc<RecentDecisions>, u64),
    ) -> Permissions {
        let hosts = key.address.into_iter().flat_map(spellings).chain([WILDCARD.to_string()]);
        let first_entries = hosts.flat_map(|host| {
            [key.principal.clone(), Principal::user(WILDCARD)].map(|principal| first_entry(principal, host.clone()))
        });
        let (first_entries, allows_without_acl) = (first_entries.collect(), settings.allows_without_acl);
        Permissions { key, acls, allows_without_acl, first_entries, writes_some_topic: OnceLock::new(), recent, number }
    }

    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let decide = || self.decision(operation, resource).is_allowed();
        if self.key.groups.is_empty() {
            return decide();
        }
        let (resource_type, name) = resource.type_and_name();
        self.recent.get_or((self.number, operation, resource_type), name, decide)
    }

    pub fn decision(&self, operation: Operation, resource: Resource<'_>) -> Decision<'_> {
        match self.decide(operation, self.matching(resource)) {
            Decision::OpenResource if matches!(resource, Resource::Role(_)) => Decision::NoGrant,
            decision => decision,
        }
    }

    /// Decides whether the client has a role. A grant includes the lower roles, and a denial the higher ones.
    pub fn role_decision(&self, role: &str) -> Decision<'_> {
        let mut has_reached = false;
        for name in ROLE_NAMES {
            has_reached |= name == role;
            match self.decision(Operation::All, Resource::Role(name)) {
                denied @ Decision::Denied(..) => return denied,
                granted @ Decision::Granted(..) if has_reached => return granted,
                _ => {}
            }
        }
        Decision::NoGrant
    }

    /// Whether the client may write to a topic of any name, which entitles it to a producer id (KIP-679). Only the
    /// first call searches the patterns.
    pub fn writes_some_topic(&self) -> bool {
        let is_writable = |own @ (pattern, _): Matching<'_>| {
            let wider = self.wider(ResourceType::Topic, &pattern.name);
            pattern.resource_type == ResourceType::Topic
                && self.decide(Operation::Write, iter::once(own)).is_allowed()
                && self.decide(Operation::Write, iter::once(own).chain(wider)).is_allowed()
        };
        // No ACL has the empty name, so it stands for the topics that have no ACLs of their own.
        let search = || self.allows(Operation::Write, Resource::Topic("")) || self.acls.iter().any(is_writable);
        *self.writes_some_topic.get_or_init(search)
    }

    /// Whether this user in particular, or one of its groups, is denied the records of some topic. It visits every pattern.
    pub fn is_denied_some_topic(&self) -> bool {
        let everyone = Principal::user(WILDCARD);
        let denies_records = |(pattern, entry): (&ResourcePattern, &AclEntry)| {
            (pattern.resource_type, entry.permission) == (ResourceType::Topic, Permission::Deny)
                && entry.principal != everyone
                && is_about(entry, Operation::Read)
        };
        self.own_acls().any(denies_records)
    }

    /// Whether an ACL for all topics grants their records. No ACL has the empty name.
    pub fn is_granted_all_topics(&self) -> bool {
        matches!(self.decision(Operation::Read, Resource::Topic("")), Decision::Granted(..))
    }

    /// Returns all ACLs that apply to this client. It visits every pattern.
    pub fn own_acls(&self) -> impl Iterator<Item = (&ResourcePattern, &AclEntry)> {
        self.acls.iter().flat_map(|(pattern, entries)| self.own_entries(entries).map(move |entry| (pattern, entry)))
    }

    /// Returns the ACLs of all clients that allow or deny this operation.
    pub fn acls_about(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> impl Iterator<Item = (&ResourcePattern, &AclEntry)> {
        let all = self.matching(resource).flat_map(|(pattern, entries)| entries.iter().map(move |one| (pattern, one)));
        all.filter(move |(_, entry)| is_about(entry, operation))
    }

    /// Decides by the entries of all patterns that match a resource.
    fn decide<'a>(&'a self, operation: Operation, matching: impl Iterator<Item = Matching<'a>>) -> Decision<'a> {
        let mut outcome = if self.allows_without_acl { Decision::OpenResource } else { Decision::NoGrant };
        for (pattern, entries) in matching {
            if outcome == Decision::OpenResource {
                outcome = Decision::NoGrant;
            }
            for entry in self.own_entries(entries).filter(|entry| is_about(entry, operation)) {
                match (entry.permission, outcome) {
                    (Permission::Deny, _) => return Decision::Denied(pattern, entry),
                    (Permission::Allow, Decision::NoGrant) => outcome = Decision::Granted(pattern, entry),
                    (Permission::Allow, _) => {}
                }
            }
        }
        outcome
    }

    fn own_entries<'a>(&'a self, entries: &'a OrdSet<AclEntry>) -> impl Iterator<Item = &'a AclEntry> {
        let of_user = self.first_entries.iter().flat_map(|first| {
            let own = entries.range::<_, AclEntry>(first..);
            own.take_while(|entry| entry.principal == first.principal && entry.host == first.host)
        });
        let is_own_host = |entry: &&AclEntry| self.first_entries.iter().any(|first| first.host == entry.host);
        of_user.chain(self.group_entries(entries).filter(is_own_host))
    }

    /// Returns the entries of the client's groups. Both lists are sorted, and each skips ahead in the other. So the
    /// work follows the shorter list.
    fn group_entries<'a>(&'a self, entries: &'a OrdSet<AclEntry>) -> impl Iterator<Item = &'a AclEntry> {
        let mut groups = &self.key.groups[..];
        let next_shared = move || {
            loop {
                let first = first_entry(Principal::group(&**groups.first()?), String::new());
                let mut rest = entries.range::<_, AclEntry>(&first..).peekable();
                let found = rest.peek().copied().map(|entry| &entry.principal);
                let found = found.filter(|found| found.kind == Principal::GROUP)?;
                groups = &groups[groups.partition_point(|group| **group < *found.name)..];
                if **groups.first()? == *found.name {
                    groups = &groups[1..];
                    return Some(rest.take_while(move |entry| entry.principal == *found));
                }
            }
        };
        iter::from_fn(next_shared).flatten()
    }

    fn matching(&self, resource: Resource<'_>) -> impl Iterator<Item = Matching<'_>> + use<'_> {
        let (resource_type, name) = resource.type_and_name();
        self.literal(resource_type, name).into_iter().chain(self.wider(resource_type, name))
    }

    fn literal(&self, resource_type: ResourceType, name: &str) -> Option<Matching<'_>> {
        let pattern = ResourcePattern { resource_type, pattern_type: PatternType::Literal, name: name.to_string() };
        self.acls.get_key_value(&pattern)
    }

    /// Returns the entries of `*`, and of each prefixed pattern that `name` begins with.
    fn wider(&self, resource_type: ResourceType, name: &str) -> impl Iterator<Item = Matching<'_>> + use<'_> {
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
                    return Some((found, entries));
                }
            }
            None
        });
        self.literal(resource_type, WILDCARD).into_iter().chain(prefixes)
    }
}

/// Returns the lowest possible entry with this principal and host.
fn first_entry(principal: Principal, host: String) -> AclEntry {
    AclEntry { principal, host, operation: Operation::All, permission: Permission::Deny }
}

/// Whether an entry decides an operation. A grant includes some other operations, and a denial includes none.
fn is_about(entry: &AclEntry, wanted: Operation) -> bool {
    use Operation::*;
    let is_implied = matches!(
        (entry.operation, wanted),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    entry.operation == wanted || entry.operation == All || (is_implied && entry.permission == Permission::Allow)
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
