//! Keeps track of the members that hold each task: those that are assigned it, and those that still revoke it.

use highwater_metadata::streams_group::{StreamsMember, Task};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Invariant: at most one member holds a task as active, and at most one member of each process holds it at all.
#[derive(Clone, Debug, Default)]
pub(super) struct Holders(BTreeMap<Task, Vec<Holder>>);

#[derive(Clone, Debug)]
struct Holder {
    member: Arc<str>,
    process: Arc<str>,
    is_active: bool,
}

impl Holders {
    pub(crate) fn add(&mut self, id: &str, member: &StreamsMember) {
        let holder = Holder { member: id.into(), process: member.process_id.as_str().into(), is_active: false };
        for tasks in [&member.assigned, &member.revoking] {
            for task in tasks.all() {
                let holder = Holder { is_active: tasks.active.contains(task), ..holder.clone() };
                self.0.entry(*task).or_default().push(holder);
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &str, member: &StreamsMember) {
        for task in member.assigned.all().chain(member.revoking.all()) {
            let Some(holders) = self.0.get_mut(task) else { continue };
            holders.retain(|holder| *holder.member != *id);
            if holders.is_empty() {
                self.0.remove(task);
            }
        }
    }

    /// Tells whether no other member keeps this one from holding the task in that role.
    pub(crate) fn is_free(&self, task: &Task, as_active: bool, id: &str, process: &str) -> bool {
        let mut others = self.0.get(task).into_iter().flatten().filter(|holder| *holder.member != *id);
        !others.any(|other| (as_active && other.is_active) || *other.process == *process)
    }
}
