//! Holds the lines that wait for the disk, and decides which lines are omitted.

use super::entry::{Class, time_now};
use highwater_budget::{Share, pool};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Lines other than changes are omitted once this many bytes wait.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// Changes have more room, because one request may change 10,000 ACLs.
const QUEUED_CHANGES_BYTES_MAX: usize = 32 << 20;
/// The lines that a caller gets in one period, in each class but `Change`.
const BUDGET_LINES: usize = 100;
/// A call that is polled gets another line after this many periods.
const POLL_PERIODS: u8 = 6;
/// The most polled calls that are remembered. Further ones get a line each, within their budget.
const POLLS_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Queue {
    pub lines: String,
    /// The fingerprints of this period's lines, by class and caller. Unauthenticated callers share one budget.
    accepted: BTreeMap<(Class, String), Vec<Option<u64>>>,
    omitted: BTreeMap<Class, u64>,
    /// The polled calls that have a line, and the periods since this set was emptied.
    polls: BTreeSet<String>,
    poll_periods: u8,
}

impl Queue {
    /// Charges a line to its budget, or counts it as omitted. A period has one line for each fingerprint.
    pub(crate) fn admit(&mut self, class: Class, caller: &str, fingerprint: Option<u64>) -> bool {
        let is_admitted = match class {
            Class::Change => {
                self.lines.len() < pool(Share::Admin).capacity().clamp(2 * QUEUED_BYTES_MAX, QUEUED_CHANGES_BYTES_MAX)
            }
            _ => self.lines.len() < QUEUED_BYTES_MAX && self.charge(class, caller, fingerprint),
        };
        if !is_admitted {
            *self.omitted.entry(class).or_default() += 1;
        }
        is_admitted
    }

    /// Like [`Queue::admit`], for a call that clients poll. A repeat of `call` needs no line, and is not counted.
    pub(crate) fn admit_poll(&mut self, class: Class, caller: &str, call: String) -> bool {
        let is_admitted = !self.polls.contains(&call) && self.admit(class, caller, None);
        if is_admitted && self.polls.len() < POLLS_MAX {
            self.polls.insert(call);
        }
        is_admitted
    }

    fn charge(&mut self, class: Class, caller: &str, fingerprint: Option<u64>) -> bool {
        let caller = if class == Class::Unauthenticated { "" } else { caller };
        let accepted = self.accepted.entry((class, caller.to_string())).or_default();
        if accepted.len() >= BUDGET_LINES || (fingerprint.is_some() && accepted.contains(&fingerprint)) {
            return false;
        }
        accepted.push(fingerprint);
        true
    }

    pub(crate) fn push(&mut self, line: &str) {
        self.lines.extend([line, "\n"]);
    }

    /// Renews the budgets, and queues a line that counts the omitted ones.
    pub(crate) fn end_period(&mut self) {
        self.accepted.clear();
        self.poll_periods = (self.poll_periods + 1) % POLL_PERIODS;
        if self.poll_periods == 0 {
            self.polls.clear();
        }
        let omitted = std::mem::take(&mut self.omitted);
        if !omitted.is_empty() {
            self.push(&format!("{{\"time\":\"{}\",\"omitted\":{}}}", time_now(), json!(omitted)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(queue: &mut Queue, class: Class, caller: &str, tries: usize) -> usize {
        (0..tries).filter(|_| queue.admit(class, caller, None)).count()
    }

    #[test]
    fn a_flood_of_refusals_is_counted_and_leaves_room_for_changes() {
        let mut queue = Queue::default();
        assert_eq!(admitted(&mut queue, Class::Unauthenticated, "a", 149), 100);
        assert_eq!(admitted(&mut queue, Class::Unauthenticated, "b", 1), 0);
        assert_eq!(admitted(&mut queue, Class::Change, "a", 150), 150);
        queue.end_period();
        assert!(queue.lines.ends_with("\"omitted\":{\"unauthenticated\":50}}\n"));
        assert_eq!(admitted(&mut queue, Class::Unauthenticated, "a", 1), 1);
    }

    #[test]
    fn one_caller_cannot_use_up_the_budget_of_another() {
        let mut queue = Queue::default();
        assert_eq!(["a", "b"].map(|caller| admitted(&mut queue, Class::Denied, caller, 150)), [100, 100]);
    }

    #[test]
    fn a_repeated_denial_takes_one_line_of_the_budget() {
        let mut queue = Queue::default();
        assert_eq!((0..150).filter(|_| queue.admit(Class::Denied, "a", Some(1))).count(), 1);
        assert!(queue.admit(Class::Denied, "a", Some(2)));
        queue.end_period();
        assert!(queue.admit(Class::Denied, "a", Some(1)));
    }

    #[test]
    fn the_queue_is_bounded_while_the_disk_hangs() {
        let mut queue = Queue::default();
        queue.push(&"x".repeat(QUEUED_BYTES_MAX));
        assert_eq!([Class::Denied, Class::Change].map(|class| queue.admit(class, "a", None)), [false, true]);
        queue.push(&"x".repeat(QUEUED_CHANGES_BYTES_MAX - QUEUED_BYTES_MAX));
        assert!(!queue.admit(Class::Change, "a", None));
    }
}
