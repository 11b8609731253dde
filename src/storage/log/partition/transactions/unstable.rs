//! The transactions that hold the last stable offset back.
//!
//! An open transaction does so. An ended one does so until the high watermark has passed its marker, because a new
//! leader may lack that marker.

use highwater_ids::*;
use std::collections::{BTreeSet, VecDeque};

/// Bound on ended transactions. A recovery reaches it, because it knows no high watermark.
const ENDED_MAX: usize = 1_024;

/// A transaction whose marker may not be replicated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub first_offset: Offset,
    pub marker_offset: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unstable {
    /// The first offset and the producer of each open transaction.
    pub open: BTreeSet<(Offset, ProducerId)>,
    /// Both offsets rise. A transaction that lies within another one is left out, because it holds nothing back.
    ended: VecDeque<Ended>,
}

impl Unstable {
    /// Returns the offset below which every transaction has a marker below the high watermark.
    pub(crate) fn last_stable(&self, high_watermark: Offset) -> Offset {
        let ended = self.ended.get(self.count_replicated(high_watermark)).map(|ended| ended.first_offset);
        let open = self.open.first().map(|(first_offset, _)| *first_offset);
        ended.into_iter().chain(open).fold(high_watermark, Offset::min)
    }

    /// Notes a marker. Markers must come in the log's order.
    pub(crate) fn push_ended(&mut self, ended: Ended) {
        self.ended.truncate(self.ended.partition_point(|earlier| earlier.first_offset < ended.first_offset));
        self.ended.push_back(ended);
        if self.ended.len() > ENDED_MAX {
            // The two oldest count as one. That can only delay consumers.
            self.ended[1].first_offset = self.ended[0].first_offset;
            self.ended.pop_front();
        }
    }

    pub(crate) fn forget_replicated(&mut self, high_watermark: Offset) {
        self.ended.drain(..self.count_replicated(high_watermark));
        self.ended.shrink_to(4 * self.ended.len() + 16);
    }

    pub(crate) fn ended(&self) -> impl ExactSizeIterator<Item = &Ended> {
        self.ended.iter()
    }

    fn count_replicated(&self, high_watermark: Offset) -> usize {
        self.ended.partition_point(|ended| ended.marker_offset < high_watermark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_never_shows_an_undecided_transaction() {
        let mut unstable = Unstable::default();
        let count = 2 * ENDED_MAX as i64;
        for n in 0..count {
            unstable.push_ended(Ended { first_offset: Offset(2 * n), marker_offset: Offset(2 * n + 1) });
        }
        assert_eq!(unstable.ended().len(), ENDED_MAX);
        assert!((0..count).all(|n| unstable.last_stable(Offset(2 * n + 1)) <= Offset(2 * n)));
        assert_eq!(unstable.last_stable(Offset(2 * count - 1)), Offset(2 * count - 2));
        assert_eq!(unstable.last_stable(Offset(2 * count)), Offset(2 * count));
    }
}
