//! The records of one partition that a member holds, and their acknowledgements. Pure.

use crate::consumer::ReceivedRecord;
use highwater_wire::share::GAP;
use kafka_protocol::messages::share_acknowledge_request::AcknowledgementBatch;
use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

pub struct Acquired {
    pub partition: usize,
    pub records: Vec<ReceivedRecord>,
    /// Ascending. After compaction they can have offsets without a record.
    ranges: Vec<AcquiredRecords>,
}

impl Acquired {
    /// Keeps the records within `ranges`. The other records of the same batches belong to other members.
    pub(crate) fn new(
        partition: usize,
        mut records: Vec<ReceivedRecord>,
        mut ranges: Vec<AcquiredRecords>,
    ) -> Acquired {
        ranges.sort_by_key(|range| range.first_offset);
        records.retain_mut(|record| {
            let range = ranges.get(ranges.partition_point(|range| range.last_offset < record.offset));
            let range = range.filter(|range| range.first_offset <= record.offset);
            record.delivery_count = range.map(|range| range.delivery_count);
            range.is_some()
        });
        Acquired { partition, records, ranges }
    }

    /// Acknowledges the first `count` records with the type `kind`, and the gaps around them as gaps.
    pub(crate) fn acknowledgements(&self, count: usize, kind: i8) -> Vec<AcknowledgementBatch> {
        let last = self.records.get(count).map_or(i64::MAX, |record| record.offset - 1);
        let mut offsets = self.records.iter().take(count).map(|record| record.offset).peekable();
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        let mut add = |first: i64, last: i64, kind: i8| match batches.last_mut() {
            _ if first > last => {}
            Some(batch) if batch.last_offset + 1 == first && batch.acknowledge_types == [kind] => {
                batch.last_offset = last
            }
            _ => batches.push(
                AcknowledgementBatch::default()
                    .with_first_offset(first)
                    .with_last_offset(last)
                    .with_acknowledge_types(vec![kind]),
            ),
        };
        for range in &self.ranges {
            let mut next = range.first_offset;
            while let Some(offset) = offsets.next_if(|offset| *offset <= range.last_offset) {
                add(next, offset - 1, GAP);
                add(offset, offset, kind);
                next = offset + 1;
            }
            add(next, range.last_offset.min(last), GAP);
        }
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_wire::share::ACCEPT;

    #[test]
    fn only_acquired_records_are_kept_and_gaps_are_named() {
        let records = [1, 2, 3, 5, 7, 8, 9].map(|offset| ReceivedRecord { offset, ..ReceivedRecord::default() });
        let ranges = [(8, 10, 2), (2, 5, 1)].map(|(first, last, count)| {
            AcquiredRecords::default().with_first_offset(first).with_last_offset(last).with_delivery_count(count)
        });
        let acquired = Acquired::new(0, records.into(), ranges.into());
        let held: Vec<_> =
            acquired.records.iter().map(|record| (record.offset, record.delivery_count.unwrap())).collect();
        assert_eq!(held, [(2, 1), (3, 1), (5, 1), (8, 2), (9, 2)]);
        let sent = |count| -> Vec<_> {
            let batches = acquired.acknowledgements(count, ACCEPT);
            batches.iter().map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types[0])).collect()
        };
        assert_eq!(sent(0), []);
        assert_eq!(sent(2), [(2, 3, ACCEPT), (4, 4, GAP)]);
        assert_eq!(sent(5), [(2, 3, ACCEPT), (4, 4, GAP), (5, 5, ACCEPT), (8, 9, ACCEPT), (10, 10, GAP)]);
    }
}
