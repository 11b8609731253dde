//! One group's offsets in open transactions. They are pending, like any commit, until their transaction's marker.
//!
//! The marker decides only whether an offset counts. Its rank among the commits and tombstones of its partition is
//! that of its own record. Compaction ranks records in the same way, so it never changes the result of a load.

use super::committed::Offsets;
use super::records::OffsetRecord;
use highwater_ids::{Offset, ProducerId};
use highwater_platform::bugs::{self, Bug};
use highwater_records::control::Outcome;
use std::slice;

impl Offsets {
    /// Notes that the producer's open transaction has this record at `at`. All markers below `markers_end` were
    /// applied.
    pub(crate) fn add_undecided(
        &mut self,
        producer: ProducerId,
        at: Offset,
        record: OffsetRecord,
        markers_end: Offset,
    ) {
        self.begin(at, slice::from_ref(&record));
        let records = self.undecided.entry(producer).or_default().entry(record.key.clone()).or_default();
        records.reserve_exact(1);
        records.push((at, record));
        // Records below `markers_end` are of one transaction, so only the newest of them matters. Without this step a
        // transaction that commits again and again would take more and more memory.
        let replaced = records.partition_point(|(at, _)| *at < markers_end).saturating_sub(1);
        let replaced: Vec<_> = records.drain(..replaced).collect();
        for (at, record) in replaced {
            self.cancel(at, &[record]);
        }
    }

    /// Applies the producer's marker at `marker_at`. Returns true if its next transaction has offsets here already.
    pub(crate) fn decide(&mut self, producer: ProducerId, marker_at: Offset, outcome: Outcome) -> bool {
        let Some(mut by_key) = self.undecided.remove(&producer) else { return false };
        by_key.retain(|_, records| {
            let decided = records.partition_point(|(at, _)| *at < marker_at);
            for (at, record) in records.drain(..decided) {
                match outcome {
                    Outcome::Commit => self.finish(at, vec![record]),
                    Outcome::Abort if bugs::is(Bug::AbortedOffsets) => self.finish(at, vec![record]),
                    Outcome::Abort => self.cancel(at, &[record]),
                }
            }
            !records.is_empty()
        });
        let has_more = !by_key.is_empty();
        if has_more {
            self.undecided.insert(producer, by_key);
        }
        has_more
    }

    /// Tells whether an open transaction has offsets of this group.
    pub(crate) fn has_undecided(&self) -> bool {
        !self.undecided.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::records::OffsetKey;
    use crate::offsets::requests::Committed;

    const PRODUCER: ProducerId = ProducerId(1);

    fn add(offsets: &mut Offsets, at: i64, markers_end: i64) {
        let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
        let record = OffsetRecord { key, value: Some(Committed { offset: at, ..Committed::default() }) };
        offsets.add_undecided(PRODUCER, Offset(at), record, Offset(markers_end));
    }

    #[test]
    fn a_marker_that_is_read_late_does_not_decide_the_next_transaction() {
        let mut offsets = Offsets::default();
        add(&mut offsets, 5, 5);
        add(&mut offsets, 7, 6);
        assert!(offsets.decide(PRODUCER, Offset(6), Outcome::Commit));
        assert!(offsets.is_pending("t", 0));
        assert!(!offsets.decide(PRODUCER, Offset(8), Outcome::Abort));
        assert_eq!(offsets.get("t", 0).map(|committed| committed.offset), Some(5));
        assert!(!offsets.is_pending("t", 0) && !offsets.has_undecided());
    }

    #[test]
    fn repeated_commits_in_one_transaction_take_no_more_memory() {
        let mut offsets = Offsets::default();
        (0..1_000).for_each(|at| add(&mut offsets, at, at));
        assert_eq!(offsets.in_flight.len(), 2);
        offsets.decide(PRODUCER, Offset(1_000), Outcome::Commit);
        assert_eq!(offsets.get("t", 0).map(|committed| committed.offset), Some(999));
    }
}
