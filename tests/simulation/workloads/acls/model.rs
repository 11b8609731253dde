//! The versions of the ACLs, and Kafka's rules for their decisions.
//!
//! The operator makes one change at a time, so each broker has the ACLs of some version. That version never falls.

use crate::machine::host::Host;
use crate::report;
use crate::run::Run;
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use uuid::Uuid;

/// All names of the workload begin with this. Other names have no ACLs, so everybody may use them.
pub const PREFIX: &str = "acls-";
/// The operator changes the ACLs of these two names. Only the first one names a topic.
pub const OPEN: &str = "acls-open-topic";
pub const OPEN_MISSING: &str = "acls-open-topic-missing";
/// No client but the operator ever has a permission for these.
pub const SECRET: &str = "acls-secret";
pub const SECRET_MISSING: &str = "acls-secret-missing";
pub const CLUSTER: &str = "kafka-cluster";
pub const TYPES: [ResourceType; 3] = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];

/// A permission that a request needs.
pub type Need = (Operation, ResourceType, &'static str);
/// The least version that each broker is known to have applied.
pub type Floors = BTreeMap<i32, usize>;

pub struct Model {
    pub run: Rc<Run>,
    /// The id of the open topic.
    pub topic_id: Uuid,
    /// The newest version may still be on its way.
    pub versions: RefCell<Vec<BTreeSet<Acl>>>,
    pub floors: RefCell<Floors>,
    /// For each number in a record or an offset: the floors when it was sent, and whether its request was denied.
    pub writes: RefCell<Vec<(Floors, bool)>>,
    /// The open topic's leader and the open group's coordinator. Clients without permissions cannot ask for them.
    pub leader: Cell<Option<i32>>,
    pub coordinator: Cell<Option<i32>>,
    /// Whether all brokers have the last version.
    pub is_settled: Cell<bool>,
}

impl Model {
    pub fn floor(&self, broker: i32) -> usize {
        self.floors.borrow().get(&broker).copied().unwrap_or(0)
    }

    pub fn raise_floor(&self, broker: i32, version: usize) {
        let version = version.max(self.floor(broker));
        self.floors.borrow_mut().insert(broker, version);
    }

    pub fn newest(&self) -> usize {
        self.versions.borrow().len() - 1
    }

    /// Returns a number for a record or an offset that is about to be sent.
    pub fn begin_write(&self) -> usize {
        self.writes.borrow_mut().push((self.floors.borrow().clone(), false));
        self.writes.borrow().len() - 1
    }

    /// Fails the run unless some version from `floor` on gives this decision.
    pub fn check(&self, host: Host, needs: &[Need], floor: usize, is_allowed: bool, event: impl Display) {
        let versions = self.versions.borrow();
        if !versions[floor..].iter().any(|acls| needs.iter().all(|need| allows(acls, host, *need)) == is_allowed) {
            let invariant = if is_allowed { "allowed against the ACLs" } else { "denied against the ACLs" };
            let (address, newest) = (host.address(), versions.len() - 1);
            report::fail(
                invariant,
                format_args!("{event}; {address} needs {needs:?} in a version from {floor} to {newest}"),
            );
        }
        report::count(if is_allowed { "allowed requests checked" } else { "denied requests checked" }, 1);
    }

    /// Checks the ACLs that a broker has listed, and notes their version.
    pub fn check_list(&self, broker: i32, floor: usize, listed: &BTreeSet<Acl>) {
        let versions = self.versions.borrow();
        let Some(version) = (floor..versions.len()).find(|version| versions[*version] == *listed) else {
            let difference = Vec::from_iter(listed.symmetric_difference(&versions[floor]));
            report::fail("wrong ACLs", format_args!("broker {broker} differs from version {floor} by {difference:?}"));
        };
        self.raise_floor(broker, version);
    }

    /// Fails the run if this number stems from a denied request.
    pub fn check_written(&self, number: i64, place: &str) {
        if self.writes.borrow().get(number as usize).is_none_or(|(_, is_denied)| *is_denied) {
            report::fail("denied request took effect", format_args!("{place} has the number {number}"));
        }
    }
}

/// Returns an ACL for all principals.
pub fn acl(permission: Permission, host: String, operation: Operation, pattern: ResourcePattern) -> Acl {
    Acl { pattern, entry: AclEntry { principal: Principal::user("*"), host, operation, permission } }
}

pub fn pattern(resource_type: ResourceType, pattern_type: PatternType, name: &str) -> ResourcePattern {
    ResourcePattern { resource_type, pattern_type, name: name.into() }
}

/// Decides for a resource that has ACLs. All clients are anonymous.
fn allows(acls: &BTreeSet<Acl>, host: Host, (operation, resource_type, name): Need) -> bool {
    use Operation::*;
    let applies = |Acl { pattern, entry }: &&Acl| {
        let is_named = match pattern.pattern_type {
            PatternType::Literal => pattern.name == name,
            PatternType::Prefixed => name.starts_with(&pattern.name),
        };
        let is_meant = ["*", "ANONYMOUS"].contains(&&*entry.principal.name)
            && (entry.host == "*" || entry.host == host.address().to_string());
        pattern.resource_type == resource_type && is_named && is_meant
    };
    let has = |permission, operations: &[Operation]| {
        acls.iter()
            .filter(applies)
            .any(|it| it.entry.permission == permission && operations.contains(&it.entry.operation))
    };
    let implying: &[Operation] = match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    !has(Permission::Deny, &[All, operation])
        && (has(Permission::Allow, &[All, operation]) || has(Permission::Allow, implying))
}
