//! Tells which batches of one segment belong to aborted transactions.

use highwater_ids::{Offset, ProducerId};
use highwater_records::batch::BatchHeader;
use std::ops::Range;

/// The offsets of aborted transactions, each up to its marker. Sorted by producer and offset.
#[derive(Default)]
pub(crate) struct AbortedBatches(Vec<(ProducerId, Range<Offset>)>);

impl AbortedBatches {
    pub(crate) fn new(mut transactions: Vec<(ProducerId, Range<Offset>)>) -> AbortedBatches {
        transactions.sort_unstable_by_key(|(producer, offsets)| (*producer, offsets.end));
        AbortedBatches(transactions)
    }

    pub(crate) fn contains(&self, header: &BatchHeader) -> bool {
        let (id, base) = (header.producer_id, header.base_offset);
        let next = self.0.get(self.0.partition_point(|(producer, offsets)| (*producer, offsets.end) <= (id, base)));
        header.is_transactional()
            && next.is_some_and(|(producer, offsets)| *producer == id && offsets.start < header.end_offset())
    }
}
