//! Decides about which open transactions the background check asks, and which hanging ones it aborts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The memory of the background check. `Id` names an open transaction.
pub(crate) struct Suspects<Id> {
    /// `None`: only operators abort.
    abort_after: Option<Duration>,
    open: BTreeSet<Id>,
    hanging_since: BTreeMap<Id, Instant>,
}

pub(crate) struct Findings<Id> {
    /// Transactions that did not hang at the check before.
    pub new: BTreeSet<Id>,
    /// Transactions to abort. None of them is new, so that the log names each before its abort.
    pub due: BTreeSet<Id>,
}

impl<Id: Ord + Copy> Suspects<Id> {
    pub(crate) fn new(abort_after: Option<Duration>) -> Self {
        Suspects { abort_after, open: BTreeSet::new(), hanging_since: BTreeMap::new() }
    }

    /// Takes all open transactions, and returns those that were open at the last check too. Short ones cost no request.
    pub(crate) fn note_open(&mut self, open: BTreeSet<Id>) -> BTreeSet<Id> {
        self.hanging_since.retain(|id, _| open.contains(id));
        let lasting = &open & &self.open;
        self.open = open;
        lasting
    }

    /// Takes all transactions that hang now.
    pub(crate) fn note_hanging(&mut self, mut hanging: BTreeSet<Id>, now: Instant) -> Findings<Id> {
        self.hanging_since.retain(|id, _| hanging.remove(id));
        let is_due = |since: Instant| self.abort_after.is_some_and(|after| now.duration_since(since) >= after);
        let due = self.hanging_since.iter().filter(|(_, since)| is_due(**since)).map(|(id, _)| *id).collect();
        self.hanging_since.extend(hanging.iter().map(|id| (*id, now)));
        Findings { new: hanging, due }
    }

    pub(crate) fn hanging_count(&self) -> usize {
        self.hanging_since.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn only_lasting_transactions_are_asked_about() {
        let mut suspects = Suspects::new(None);
        assert!(suspects.note_open([1, 2].into()).is_empty());
        assert_eq!(suspects.note_open([2, 3].into()), [2].into());
        suspects.note_hanging([2].into(), clock::now());
        assert_eq!(suspects.hanging_count(), 1);
        suspects.note_open([3].into());
        assert_eq!(suspects.hanging_count(), 0, "it has ended, whether coordinators answer or not");
    }

    /// Returns the first check that aborts. There is one a second, and `hangs` has the finding of each.
    fn aborted_at(after_seconds: Option<u64>, hangs: &[bool]) -> Option<usize> {
        let (mut suspects, start) = (Suspects::new(after_seconds.map(Duration::from_secs)), clock::now());
        (0..hangs.len()).find(|check| {
            let hanging = hangs[*check].then_some(1).into_iter().collect();
            !suspects.note_hanging(hanging, start + Duration::from_secs(*check as u64)).due.is_empty()
        })
    }

    #[test]
    fn a_transaction_is_aborted_after_it_hung_without_a_break() {
        assert_eq!(aborted_at(Some(2), &[true, true, false, true, true, true]), Some(5));
        assert_eq!(aborted_at(Some(0), &[true; 3]), Some(1));
        assert_eq!(aborted_at(None, &[true; 9]), None);
    }
}
