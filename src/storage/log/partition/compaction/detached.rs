//! The two phases of a pass, for batches that lie in no log: those in the bucket.

use super::aborted::AbortedBatches;
use super::key_map::KeyMap;
use super::pass::note_keys;
use super::survivors::{Fate, Rules, Survivors};
use crate::partition::transactions::types::AbortedTransaction;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_records::batch::{self, BatchHeader};
use std::ops::Range;

/// Notes the newest offset of each key in the dirty part.
pub struct KeyReader {
    newest: KeyMap,
    /// The dirty part. It ends earlier once the map is full.
    dirty: Range<Offset>,
    is_full: bool,
}

/// Removes the records that have a newer one, those of aborted transactions, and expired tombstones.
pub struct BatchFilter {
    survivors: Survivors,
    /// The leader epoch of the last batch that was judged.
    epoch: LeaderEpoch,
}

impl KeyReader {
    pub fn new(map_bytes_max: usize, keys_max: u64, dirty: Range<Offset>) -> KeyReader {
        KeyReader { newest: KeyMap::new(map_bytes_max, keys_max), dirty, is_full: false }
    }

    /// Reads whole batches that were checked, in their order.
    pub fn read(&mut self, batches: &[u8], aborted: &[AbortedTransaction]) {
        let aborted = aborted_batches(aborted);
        for batch in batch::batches(batches).map_while(Result::ok) {
            if !self.is_full
                && !batch.header.is_control()
                && !aborted.contains(&batch.header)
                && let Some(full_at) = note_keys(&mut self.newest, &batch.header, batch.of(batches), self.dirty.start)
            {
                (self.dirty.end, self.is_full) = (full_at, true);
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Tombstones may go only from the part that was clean before, because no replica serves that part from its disk.
    pub fn into_filter(self, now_ms: i64, delete_retention_ms: i64) -> BatchFilter {
        let rules = Rules {
            covered_end: self.dirty.end,
            now_ms,
            delete_retention_ms,
            tombstones_needed_from: self.dirty.start,
            compacted_end: self.dirty.start,
            unverified_end: Offset::ZERO,
        };
        BatchFilter { survivors: Survivors::new(self.newest, rules), epoch: LeaderEpoch::NONE }
    }
}

impl BatchFilter {
    /// Returns the offset below which the pass leaves no two records of one key.
    pub fn covered_end(&self) -> Offset {
        self.survivors.covered_end()
    }

    /// Returns the time from which a later pass can remove the tombstones that this one has left.
    pub fn tombstones_due_ms(&self) -> Option<i64> {
        self.survivors.waiting.map(|waiting| waiting.horizon_ms)
    }

    /// Passes the surviving batches to `keep`, and returns whether any batch has changed. All batches from the log
    /// start on must come, in their order. The first batch of each leader epoch and the batch that ends at `end` stay,
    /// without records if need be.
    pub fn filter(
        &mut self,
        batches: &[u8],
        aborted: &[AbortedTransaction],
        end: Offset,
        mut keep: impl FnMut(&BatchHeader, &[u8]),
    ) -> bool {
        let (aborted, mut is_changed) = (aborted_batches(aborted), false);
        for batch in batch::batches(batches).map_while(Result::ok) {
            let (header, bytes) = (&batch.header, batch.of(batches));
            // After a download, replicas compare their logs by the offsets at which the epochs begin.
            let begins_epoch = std::mem::replace(&mut self.epoch, header.leader_epoch) != header.leader_epoch;
            let fate = self.survivors.judge(header, bytes, &aborted, begins_epoch || header.end_offset() == end);
            is_changed |= fate != Fate::Stays;
            match fate {
                Fate::Stays => keep(header, bytes),
                Fate::Rewritten(rest) => keep(&BatchHeader::parse(&rest).expect("the batch was just built"), &rest),
                Fate::Removed => {}
            }
        }
        is_changed
    }
}

fn aborted_batches(aborted: &[AbortedTransaction]) -> AbortedBatches {
    AbortedBatches::new(aborted.iter().map(|one| (one.producer, one.first_offset..one.marker_offset)).collect())
}
