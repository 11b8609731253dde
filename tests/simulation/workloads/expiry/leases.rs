//! The times at which a group surely has a member that subscribes to its topic.

use crate::machine::now_ms;

#[derive(Default)]
pub struct Leases {
    /// The beginning, the end and the number of the member, ordered by the beginning.
    all: Vec<(u32, u32, usize)>,
}

impl Leases {
    pub fn add(&mut self, member: usize, from_ms: u32, until_ms: u32) {
        self.all.extend((from_ms < until_ms).then_some((from_ms, until_ms, member)));
    }

    /// Notes that the member begins to leave.
    pub fn end(&mut self, member: usize) {
        self.all.iter_mut().filter(|lease| lease.2 == member).for_each(|lease| lease.1 = lease.1.min(now_ms()));
    }

    /// Whether the group has had a member all the time from `since_ms` until now.
    pub fn cover(&self, since_ms: u32) -> bool {
        !self.leave_gap(since_ms, |_, _| true)
    }

    /// Whether the group may have been empty at a time since `since_ms` that `is_due`. That gets the last time at which
    /// the group surely had a member, or `since_ms`, and the end of the gap.
    pub fn leave_gap(&self, since_ms: u32, is_due: impl Fn(u32, u32) -> bool) -> bool {
        let mut covered_ms = since_ms;
        for (from_ms, until_ms, _) in self.all.iter().filter(|lease| lease.1 > since_ms) {
            if *from_ms >= covered_ms && is_due(covered_ms, *from_ms) {
                return true;
            }
            covered_ms = covered_ms.max(*until_ms);
        }
        now_ms() >= covered_ms && is_due(covered_ms, now_ms())
    }
}
