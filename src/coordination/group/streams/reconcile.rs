//! Moves a member one step towards its target: it gives up tasks first, and then takes those that are free.
//!
//! A task that only changes its role stays with the member throughout. The client then keeps the task's state open, so
//! a standby takes over at once, even with a store in memory.

use highwater_metadata::streams_group::{StreamsMember, Task, Tasks};

/// Returns the member after its next step, or `None` if it has none to take now. `owned` holds the tasks that the member
/// reports; `None` if it reports nothing. `is_free` tells whether the member may take a task, as active or not.
pub(crate) fn next(
    member: &StreamsMember,
    target_epoch: i32,
    owned: Option<&Tasks>,
    is_free: impl Fn(&Task, bool) -> bool,
) -> Option<StreamsMember> {
    let StreamsMember { assigned, revoking, target, .. } = member;
    let runs_only = |allowed: &Tasks| owned.is_some_and(|owned| owned.is_within(allowed));
    if !revoking.is_empty() && !runs_only(assigned) {
        return None;
    }
    let mut next = member.clone();
    let active = &assigned.active & &target.active;
    let standby = assigned.all().filter(|task| target.contains(task) && !active.contains(task)).copied().collect();
    next.assigned = Tasks { active, standby };
    next.revoking =
        Tasks { active: &assigned.active - &next.assigned.active, standby: &assigned.standby - &next.assigned.standby };
    let epoch = if !next.revoking.is_empty() && !runs_only(&next.assigned) {
        // After a confirmed revocation the epoch rises all the same, so that a lost response can be told from one that
        // arrived.
        member.member_epoch.saturating_add(i32::from(!revoking.is_empty())).min(target_epoch)
    } else {
        next.revoking = Tasks::default();
        for task in target.active.iter().filter(|task| is_free(task, true)) {
            next.assigned.standby.remove(task);
            next.assigned.active.insert(*task);
        }
        next.assigned.standby.extend(target.standby.iter().filter(|task| is_free(task, false)));
        target_epoch
    };
    if epoch != member.member_epoch {
        (next.previous_epoch, next.member_epoch) = (member.member_epoch, epoch);
    }
    // A task that the member gave up and gets back counts as new.
    let since = |task: &Task| member.active_since.get(task).filter(|_| assigned.active.contains(task)).copied();
    let held = next.assigned.active.iter().chain(&next.revoking.active);
    next.active_since = held.map(|task| (*task, since(task).unwrap_or(epoch))).collect();
    (next != *member).then_some(next)
}
