//! Finding records by their timestamps, for ListOffsets. The time indexes lead to the segment and the batch. Then the
//! batch's records are read one by one.

use super::view::View;
use crate::error::ReadError;
use crate::segment::Segment;
use crate::segment::walk::{LocatedBatch, Walk};
use highwater_ids::*;
use highwater_records::batch::{BatchHeader, TimestampType};
use highwater_records::error::RecordError;
use highwater_records::stream::{self, Memory};
use std::io;

/// Markers and aborted batches that one search passes at most. It then takes the next batch for a waiting one.
const SKIPPED_BATCHES_MAX: usize = 10_000;

/// Returns the first record below `upper` that is at or after `timestamp_ms`.
pub(super) fn first_at_or_after(
    view: &View,
    timestamp_ms: i64,
    upper: Offset,
) -> Result<Option<(Offset, i64)>, ReadError> {
    for segment in view.segments_from(view.log_start) {
        if segment.base >= upper {
            break;
        }
        if segment.newest()?.is_none_or(|(ms, _)| ms < timestamp_ms) {
            continue;
        }
        let from = segment.position_for_time(timestamp_ms, view.log_start)?;
        let content = segment.content()?;
        let mut walk = Walk::for_search(&content, from, segment.size());
        while let Some(step) = walk.step()? {
            if step.header.end_offset() > upper {
                return Ok(None);
            }
            if step.header.max_timestamp_ms < timestamp_ms {
                continue;
            }
            if let Some(found) = first_in_batch(segment, &step, timestamp_ms, view.log_start)? {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

/// Returns about when the first record at or after `from` and below `upper` was written: the time of its batch's first
/// record, or the append time. Markers and aborted records do not count, because no consumer processes them.
pub(super) fn of_first_from(
    view: &View,
    from: Offset,
    upper: Offset,
    is_aborted: impl Fn(&BatchHeader) -> Result<bool, ReadError>,
) -> Result<Option<i64>, ReadError> {
    let mut skipped = 0;
    for segment in view.segments_from(from) {
        let Some(first) = segment.locate(from)? else { continue };
        let content = segment.content()?;
        let mut walk = Walk::for_search(&content, first.position, segment.size());
        while let Some(step) = walk.step()? {
            let header = step.header;
            if from.max(header.base_offset) >= upper {
                return Ok(None);
            }
            if header.is_empty() {
                continue;
            }
            if skipped < SKIPPED_BATCHES_MAX && (header.is_control() || is_aborted(&header)?) {
                skipped += 1;
                continue;
            }
            // A batch that was compacted may have no such record, and its base timestamp may be a delete horizon.
            let time_ms = if !header.has_all_records() || header.has_delete_horizon() {
                first_in_batch(segment, &step, i64::MIN, from)?.map(|(_, time_ms)| time_ms)
            } else if header.timestamp_type() == TimestampType::LogAppendTime {
                Some(header.max_timestamp_ms)
            } else {
                Some(header.base_timestamp_ms)
            };
            if time_ms.is_some() {
                return Ok(time_ms);
            }
        }
    }
    Ok(None)
}

/// Returns the record below `upper` with the largest timestamp.
pub(super) fn newest(view: &View, upper: Offset) -> Result<Option<(Offset, i64)>, ReadError> {
    // The newest batch so far, and its segment.
    let mut best: Option<(&Segment, LocatedBatch)> = None;
    for segment in view.segments_from(view.log_start) {
        if segment.base >= upper {
            break;
        }
        // A segment's largest timestamp is an upper bound for its records below `upper`.
        let best_ms = best.as_ref().map_or(-1, |(_, step)| step.header.max_timestamp_ms);
        if segment.newest()?.is_none_or(|(ms, _)| ms <= best_ms) {
            continue;
        }
        let from = segment.newest_indexed_below(upper)?.map_or(segment.base, |(_, offset)| offset);
        let Some(start) = segment.locate(from.max(view.log_start))? else { continue };
        let content = segment.content()?;
        let mut walk = Walk::for_search(&content, start.position, segment.size());
        while let Some(step) = walk.step()? {
            if step.header.end_offset() > upper {
                break;
            }
            let has_records = step.header.record_count > 0;
            if has_records
                && step.header.max_timestamp_ms > best.as_ref().map_or(-1, |(_, s)| s.header.max_timestamp_ms)
            {
                best = Some((segment, step));
            }
        }
    }
    match best {
        None => Ok(None),
        Some((segment, step)) => first_in_batch(segment, &step, step.header.max_timestamp_ms, view.log_start),
    }
}

/// Returns the first record of a batch that is at or after `timestamp_ms` and at or after `from`.
fn first_in_batch(
    segment: &Segment,
    step: &LocatedBatch,
    timestamp_ms: i64,
    from: Offset,
) -> Result<Option<(Offset, i64)>, ReadError> {
    if step.header.timestamp_type() == TimestampType::LogAppendTime && step.header.has_all_records() {
        let offset = step.header.base_offset.max(from);
        return Ok((offset <= step.header.last_offset()).then_some((offset, step.header.max_timestamp_ms)));
    }
    let length = step.header.size();
    let bytes = segment.content()?.read(length, length, step.position)?;
    if bytes.len() < length {
        return Err(ReadError::Disk(io::ErrorKind::UnexpectedEof.into()));
    }
    first_record(&step.header, &bytes, timestamp_ms, from)
}

/// Returns the first record of `batch` (whole, header included) at or after `timestamp_ms` and at or after `from`.
/// It may wait for memory.
pub fn first_record(
    header: &BatchHeader,
    batch: &[u8],
    timestamp_ms: i64,
    from: Offset,
) -> Result<Option<(Offset, i64)>, ReadError> {
    let scanned = stream::read(batch, Memory::Awaited, |records| {
        while let Some(record) = records.advance()? {
            if record.timestamp_ms >= timestamp_ms && record.offset >= from {
                return Ok(Some((record.offset, record.timestamp_ms)));
            }
        }
        Ok(None)
    });
    match scanned {
        Ok(found) => Ok(found),
        Err(error @ RecordError::BadLength { .. }) => {
            Err(ReadError::Damaged(format!("the batch at offset {}: {error}", header.base_offset)))
        }
        // An older release accepted the batch without reading its records. Its CRC was right then, so the client sent
        // these bytes, and they are no damage.
        Err(_) => Ok(whole_batch(header, timestamp_ms, from)),
    }
}

/// Returns the batch's first record instead of the one looked for, which is at or after it. A consumer that seeks there
/// sees a few older records and misses none.
fn whole_batch(header: &BatchHeader, timestamp_ms: i64, from: Offset) -> Option<(Offset, i64)> {
    let there = header.max_timestamp_ms >= timestamp_ms && header.last_offset() >= from;
    // The base timestamp may be a delete horizon, which lies in the future.
    let first_ms = header.base_timestamp_ms.min(header.max_timestamp_ms);
    there.then(|| (header.base_offset.max(from), first_ms.max(timestamp_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Batch;
    use highwater_records::batch::HEADER_BYTES;
    use highwater_records::builder::BatchBuilder;
    use highwater_records::compression::Compression;
    use proptest::prelude::*;

    #[test]
    fn the_first_record_at_or_after_a_time_compressed_or_not() {
        for codec in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new().base_offset(Offset(100)).compression(codec);
            (0..5).for_each(|i| builder.append(1000 + 10 * i, None, Some(&[0; 500]), &[]));
            let bytes = builder.build().unwrap();
            let header = BatchHeader::parse(&bytes).unwrap();
            let find = |ms, from| first_record(&header, &bytes, ms, Offset(from)).unwrap().map(|(o, t)| (o.0, t));
            assert_eq!(find(0, 0), Some((100, 1000)));
            assert_eq!(find(1011, 0), Some((102, 1020)));
            assert_eq!(find(1040, 0), Some((104, 1040)));
            assert_eq!(find(1041, 0), None);
            assert_eq!(find(1000, 103), Some((103, 1030)));
        }
    }

    #[test]
    fn a_batch_that_cannot_be_decompressed_gives_its_first_record() {
        let mut bytes = Batch::at(100).records(5).timestamps(1000, 10).bytes();
        bytes[22] |= 4;
        let header = BatchHeader::parse(&bytes).unwrap();
        let find = |ms, from| first_record(&header, &bytes, ms, Offset(from)).unwrap();
        assert_eq!(find(1011, 0), Some((Offset(100), 1011)));
        assert_eq!(find(1041, 0), None);
    }

    #[test]
    fn a_batch_with_a_malformed_record_gives_its_first_record() {
        let mut bytes = Batch::at(100).records(5).timestamps(1000, 10).bytes();
        // The first record's length.
        bytes[HEADER_BYTES] = 1;
        let header = BatchHeader::parse(&bytes).unwrap();
        let find = |ms, from| first_record(&header, &bytes, ms, Offset(from)).unwrap();
        assert_eq!(find(1011, 0), Some((Offset(100), 1011)));
        assert_eq!(find(1011, 103), Some((Offset(103), 1011)));
        assert_eq!(find(1041, 0), None);
    }

    proptest! {
        #[test]
        fn garbage_is_an_error_and_no_panic(body in proptest::collection::vec(any::<u8>(), 0..100)) {
            let mut bytes = Batch::at(0).records(3).bytes();
            bytes.truncate(HEADER_BYTES);
            bytes.extend(body);
            let header = BatchHeader::parse(&bytes).unwrap();
            let _ = first_record(&header, &bytes, i64::MAX, Offset(0));
        }
    }
}
