//! Pure checks and changes of the batches that a source sent.

use bytes::Bytes;
use highwater_ids::*;
use highwater_records::batch::{BatchAt, BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD, PREFIX_BYTES, compute_crc};
use highwater_records::error::RecordError;
use highwater_records::validate::ValidBatches;

/// The most offsets that a batch or a gap may span, so that the index of one segment can hold both.
const SPAN_MAX: i64 = 1 << 30;
/// The widest gap that is bridged by empty batches.
const GAP_MAX: i64 = 1 << 40;

/// Returns the whole batches of a Fetch response, with checked CRCs and rising offsets. `None` if there is none.
pub fn whole_batches(records: Bytes) -> Result<Option<ValidBatches>, RecordError> {
    match ValidBatches::from_leader(records) {
        Ok(batches) => Ok(Some(batches)),
        Err(RecordError::Empty) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the source still has the history that ends with our last batch. `theirs` is its first batch that reaches
/// beyond the start of ours.
pub fn continues(ours: &BatchHeader, theirs: &BatchHeader) -> bool {
    // Only compaction leaves a gap, and it may have removed the whole batch.
    if theirs.base_offset >= ours.end_offset() {
        return true;
    }
    if is_filled_gap(ours, theirs) {
        return true;
    }
    // Compaction keeps these fields of a batch whose records it removes, or whose tombstones it marks.
    let identity = |header: &BatchHeader| {
        (header.base_offset, header.last_offset_delta, header.producer_id, header.producer_epoch, header.base_sequence)
    };
    let is_rewritten = |header: &BatchHeader| !header.has_all_records() || header.has_delete_horizon();
    identity(ours) == identity(theirs) && (ours.crc == theirs.crc || is_rewritten(ours) || is_rewritten(theirs))
}

/// Whether one batch fills a gap of a mirror, in which a less compacted log still has the other.
pub(crate) fn is_filled_gap(one: &BatchHeader, other: &BatchHeader) -> bool {
    [(one, other), (other, one)].iter().any(|(empty, kept)| {
        let covers = empty.base_offset <= kept.base_offset && kept.end_offset() <= empty.end_offset();
        empty.is_empty() && !empty.has_producer() && covers
    })
}

/// Whether compaction has removed records among these batches, or between `end` and them.
pub fn lacks_records(batches: &[BatchAt], mut end: Offset) -> bool {
    batches.iter().any(|BatchAt { header, .. }| {
        std::mem::replace(&mut end, header.end_offset()) != header.base_offset || !header.has_all_records()
    })
}

/// Copies `batches` out of `bytes` for a log that ends at `end` in `last_epoch`, and gives them our leader epoch. The
/// epoch lies outside the CRC, so no other byte changes.
///
/// An empty batch fills a gap at the start of our epoch. The gap would otherwise count as a part of the epoch before,
/// and a follower would keep its own records there.
pub fn stamped(
    bytes: &[u8],
    batches: &[BatchAt],
    (mut end, last_epoch): (Offset, LeaderEpoch),
    epoch: LeaderEpoch,
) -> Result<ValidBatches, RecordError> {
    let mut copy = Vec::with_capacity(batches.iter().map(|batch| batch.size).sum());
    let mut placed = Vec::with_capacity(batches.len());
    let mut add = |header: BatchHeader, batch: &[u8]| {
        let header = BatchHeader { leader_epoch: epoch, ..header };
        placed.push(BatchAt { header, position: copy.len(), size: batch.len() });
        copy.extend_from_slice(&header.prefix_with(header.base_offset, epoch));
        copy.extend_from_slice(&batch[PREFIX_BYTES..]);
    };
    let first = end;
    for batch in batches {
        let base = batch.header.base_offset;
        if base < end || base - first > GAP_MAX || i64::from(batch.header.last_offset_delta) >= SPAN_MAX {
            return Err(RecordError::Malformed(format!("the batch at offset {base} cannot follow offset {end}")));
        }
        if end == first && base > end && last_epoch != epoch {
            let filler = empty_batch(end, (base - end).min(SPAN_MAX) as i32, batch.header.max_timestamp_ms);
            add(filler, &filler.encode());
            end = filler.end_offset();
        }
        while base - end >= SPAN_MAX {
            let bridge = empty_batch(end + (SPAN_MAX - 1), 1, batch.header.max_timestamp_ms);
            add(bridge, &bridge.encode());
            end = bridge.end_offset();
        }
        add(batch.header, batch.of(bytes));
        end = batch.header.end_offset();
    }
    Ok(ValidBatches { bytes: copy.into(), batches: placed })
}

fn empty_batch(offset: Offset, span: i32, timestamp_ms: i64) -> BatchHeader {
    let header = BatchHeader {
        base_offset: offset,
        batch_length: (HEADER_BYTES - LENGTH_OVERHEAD) as i32,
        leader_epoch: LeaderEpoch::NONE,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: span - 1,
        base_timestamp_ms: -1,
        max_timestamp_ms: timestamp_ms,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: -1,
        record_count: 0,
    };
    BatchHeader { crc: compute_crc(&header.encode()), ..header }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::builder::BatchBuilder;
    use proptest::prelude::*;

    fn batch(base: i64, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new().base_offset(Offset(base)).leader_epoch(LeaderEpoch(3));
        for value in values {
            builder.append(1, None, Some(value.as_bytes()), &[]);
        }
        builder.build().unwrap()
    }

    #[test]
    fn only_compaction_may_have_changed_the_last_batch() {
        let header = |base, values: &[&str]| BatchHeader::parse(&batch(base, values)).unwrap();
        let ours = header(10, &["a", "b"]);
        let thinned = BatchHeader { record_count: 1, crc: 7, ..ours };
        let filler = empty_batch(Offset(8), 4, 1);
        for same in [ours, thinned, header(12, &["c"]), filler] {
            assert!(continues(&ours, &same), "{same:?}");
        }
        assert!(continues(&filler, &header(8, &["y"])));
        assert!(!continues(&filler, &header(11, &["y", "z"])));
        let of_other_producer = BatchHeader { producer_id: ProducerId(4), ..thinned };
        for other in [header(10, &["a", "x"]), header(10, &["a"]), header(9, &["z", "a", "b"]), of_other_producer] {
            assert!(!continues(&ours, &other), "{other:?}");
        }
    }

    proptest! {
        #[test]
        fn stamping_changes_only_the_epoch_and_bridges_wide_gaps(gaps in prop::collection::vec(prop_oneof![0..3i64, 0..1i64 << 33], 1..6)) {
            let (mut bytes, mut next) = (Vec::new(), 0);
            for gap in &gaps {
                bytes.extend_from_slice(&batch(next + gap, &["a", "b"]));
                next += gap + 2;
            }
            let theirs = whole_batches(bytes.into()).unwrap().unwrap();
            prop_assert_eq!(lacks_records(&theirs.batches, Offset::ZERO), gaps.iter().any(|gap| *gap > 0));
            let stamp = |last| stamped(&theirs.bytes, &theirs.batches, (Offset::ZERO, LeaderEpoch(last)), LeaderEpoch(100_003)).unwrap();
            let (ours, in_same_epoch) = (stamp(100_002), stamp(100_003));
            prop_assert_eq!(ours.batches[0].header.base_offset, Offset::ZERO, "an epoch begins at the log's end");
            prop_assert_eq!(in_same_epoch.batches[0].header.is_empty(), gaps[0] >= SPAN_MAX);
            let checked = ValidBatches::from_leader(ours.bytes.clone()).unwrap();
            prop_assert!(checked.headers().eq(ours.headers()));
            let expected = theirs.headers().map(|header| BatchHeader { leader_epoch: LeaderEpoch(100_003), ..*header });
            prop_assert!(checked.headers().copied().filter(|header| !header.is_empty()).eq(expected));
            let mut end = Offset::ZERO;
            for header in checked.headers() {
                prop_assert!(header.last_offset() - std::mem::replace(&mut end, header.end_offset()) <= i64::from(i32::MAX));
            }
        }
    }
}
