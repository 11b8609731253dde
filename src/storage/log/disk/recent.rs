//! The batches that the leaders of one log folder appended last. Followers and consumers at the end of a log share
//! these bytes, and read no file.
//!
//! They do not use `sendfile`. It reads the bytes after the check that this broker still leads, so a truncation could
//! change them on their way.

use bytes::Bytes;
use highwater_budget::{Lease, Share, pool};
use highwater_ids::Offset;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Memory of all kept batches of one folder and lane.
const BYTES_MAX: usize = 8 << 20;
/// A larger batch is not kept, because it would push out too many others.
pub(crate) const BATCH_BYTES_MAX: usize = BYTES_MAX / 4;
/// Memory that a kept batch takes beside its bytes.
const OVERHEAD_BYTES: usize = 256;
/// The lease changes in steps of this size, because all cores share its counter.
const LEASE_STEP_BYTES: usize = 64 << 10;
/// A new batch pushes out those that are older than this. Readers at the end of the log have had them long ago.
const AGE_MS_MAX: i64 = 250;

/// One segment between two cuts of its log. A truncation or a compaction gives it another version, so batches from
/// before are not found any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentVersion {
    pub segment: u64,
    pub generation: u64,
}

/// A segment, and the offset at which a batch in it ends.
type Key = (SegmentVersion, Offset);

#[derive(Default)]
pub(crate) struct RecentBatches {
    kept: Mutex<Kept>,
}

struct Kept {
    /// The base offset and the bytes of each batch.
    batches: BTreeMap<Key, (Offset, Bytes)>,
    /// The time of each append in milliseconds, oldest first.
    appended: VecDeque<(i64, Key)>,
    bytes: usize,
    lease: Lease,
}

impl Default for Kept {
    fn default() -> Self {
        Kept { batches: BTreeMap::new(), appended: VecDeque::new(), bytes: 0, lease: pool(Share::LogCache).charge(0) }
    }
}

impl Kept {
    /// Drops the oldest batches. They leave half of the node's share to the tails, which save more work.
    fn trim(&mut self, now_ms: i64) {
        let pool = self.lease.pool();
        let bytes_max = (self.lease.bytes() + pool.limit() / 2).saturating_sub(pool.used()).min(BYTES_MAX);
        while let Some((_, key)) =
            self.appended.pop_front_if(|(at_ms, _)| self.bytes > bytes_max || now_ms - *at_ms > AGE_MS_MAX)
        {
            self.bytes -= self.batches.remove(&key).map_or(0, |(_, bytes)| bytes.len() + OVERHEAD_BYTES);
        }
        self.lease.resize(self.bytes.next_multiple_of(LEASE_STEP_BYTES));
    }
}

impl RecentBatches {
    /// Keeps a batch. `bytes` may share its memory only with the batches of the same append, or the bound would not hold.
    pub(crate) fn keep(&self, version: SegmentVersion, offsets: Range<Offset>, bytes: Bytes, now_ms: i64) {
        let kept = &mut *self.kept.lock();
        kept.bytes += bytes.len() + OVERHEAD_BYTES;
        kept.batches.insert((version, offsets.end), (offsets.start, bytes));
        kept.appended.push_back((now_ms, (version, offsets.end)));
        kept.trim(now_ms);
    }

    pub(crate) fn drop_old(&self, now_ms: i64) {
        let kept = &mut *self.kept.lock();
        kept.trim(now_ms);
        kept.appended.shrink_to(4 * kept.appended.len());
    }

    /// Returns the batches that hold `offsets`, as far as they fit into `bytes_max`, and the offset where they end.
    /// Returns `None` if one of them is not kept, or if not even the first one fits.
    pub(crate) fn read(
        &self,
        version: SegmentVersion,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Option<(Bytes, Offset)> {
        let (mut found, mut next, mut total) = (Vec::new(), offsets.start, 0);
        let kept = self.kept.lock();
        let mut batches = kept.batches.range((version, next + 1)..);
        while next < offsets.end {
            let ((of, end), (base, bytes)) = batches.next()?;
            if *of != version || *base > next || *end > offsets.end {
                return None;
            }
            total += bytes.len();
            if total > bytes_max {
                break;
            }
            found.push(bytes.clone());
            next = *end;
        }
        drop(kept);
        Some((if found.len() > 1 { found.concat().into() } else { found.pop()? }, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: SegmentVersion = SegmentVersion { segment: 1, generation: 0 };

    #[test]
    fn only_unbroken_runs_of_whole_batches_are_read() {
        let recent = RecentBatches::default();
        for (base, end, bytes) in [(2, 4, "ab"), (4, 5, "c"), (7, 8, "f")] {
            recent.keep(VERSION, Offset(base)..Offset(end), Bytes::from(bytes), 0);
        }
        let read = |from, to, bytes_max| recent.read(VERSION, Offset(from)..Offset(to), bytes_max);
        assert_eq!(read(3, 5, 9), Some(("abc".into(), Offset(5))));
        assert_eq!(read(2, 5, 2), Some(("ab".into(), Offset(4))));
        assert_eq!([read(1, 5, 9), read(4, 8, 9), read(7, 9, 9)], [None, None, None], "a batch is missing");
        assert_eq!([read(2, 3, 9), read(2, 5, 1)], [None, None], "the first batch passes a limit");
    }

    #[test]
    fn memory_is_bounded_by_size_and_by_age() {
        let recent = RecentBatches::default();
        let keep = |at, now_ms| recent.keep(VERSION, Offset(at)..Offset(at + 1), vec![0; 1 << 20].into(), now_ms);
        (0..20).for_each(|at| keep(at, 0));
        assert_eq!(recent.kept.lock().batches.len(), 7);
        keep(20, AGE_MS_MAX + 1);
        assert_eq!(recent.kept.lock().batches.len(), 1);
    }
}
