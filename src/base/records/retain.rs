//! Removes records from a batch, for compaction.
//!
//! The batch is made anew from its own bytes: each record that stays keeps its bytes, headers included, and the batch
//! keeps its offsets, its leader epoch and its producer. So a batch may have fewer records than offsets, or none.

use super::batch::{self, BatchHeader, COMPRESSION_BITS, DELETE_HORIZON_BIT, TRANSACTIONAL_BIT, TimestampType};
use super::builder::assemble;
use super::compression::Compression;
use super::encoder::Encoder;
use super::error::RecordError;
use super::scan::{KeyMemory, RecordHead, Sink, Start, copy, scan};
use super::varint;
use bytes::{BufMut, Bytes, BytesMut};
use highwater_ids::Offset;
use std::ops::Range;

/// The usual size of a record's length, attributes and timestamp delta.
const USUAL_START_BYTES: usize = 8;

/// The rest of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retained {
    /// All records stay, and the batch as it is.
    Unchanged,
    /// The batch with the records that stay.
    Changed(Bytes),
    /// No record stays.
    Nothing,
}

/// Removes the records of one whole batch for which `keeps` returns false. Decompresses at most `decompressed_max`
/// bytes, piece by piece, and compresses the rest with the same codec.
///
/// `horizon_ms` is the time after which tombstones may be removed. The batch takes it over if a tombstone or a
/// marker stays, unless the batch has such a time already (KIP-534). A batch whose timestamps are more than 2^63 ms
/// from the horizon cannot express it, and so keeps its tombstones.
pub fn retain(
    batch: &[u8],
    decompressed_max: usize,
    memory: KeyMemory,
    horizon_ms: Option<i64>,
    mut keeps: impl FnMut(&RecordHead<'_>) -> bool,
) -> Result<Retained, RecordError> {
    let mut header = BatchHeader::parse(batch)?;
    let old_ms = header.base_timestamp_ms;
    let rebased =
        |record: &RecordHead<'_>, base_ms: i64| old_ms.checked_add(record.timestamp_delta)?.checked_sub(base_ms);
    let mut horizon_ms = horizon_ms.filter(|_| !header.has_delete_horizon());
    let mut stays = Vec::new();
    let (mut count, mut bytes, mut newest_ms, mut has_tombstone) = (0, 0, i64::MIN, false);
    scan(batch, decompressed_max, memory, |record| {
        let is_kept = keeps(record);
        stays.push(is_kept);
        if is_kept {
            count += 1;
            bytes += record.rest_bytes + USUAL_START_BYTES;
            newest_ms = newest_ms.max(record.timestamp_ms);
            has_tombstone |= record.is_tombstone;
            horizon_ms = horizon_ms.filter(|horizon_ms| rebased(record, *horizon_ms).is_some());
        }
    })?;
    if count == 0 {
        return Ok(Retained::Nothing);
    }
    let horizon_ms = horizon_ms.filter(|_| has_tombstone || header.is_control());
    if let Some(horizon_ms) = horizon_ms {
        header.base_timestamp_ms = horizon_ms;
        header.attributes |= DELETE_HORIZON_BIT;
    } else if count == header.record_count {
        return Ok(Retained::Unchanged);
    }
    header.record_count = count;
    if header.timestamp_type() == TimestampType::CreateTime {
        header.max_timestamp_ms = newest_ms;
    }
    let mut encoder = Encoder::new(header.compression()?, bytes)?;
    let (mut stays, mut start) = (stays.into_iter(), BytesMut::new());
    copy(batch, decompressed_max, memory, &mut encoder, |record, encoder| {
        if stays.next() != Some(true) {
            return Ok(false);
        }
        let delta = horizon_ms.and_then(|horizon_ms| rebased(record, horizon_ms)).unwrap_or(record.timestamp_delta);
        start.clear();
        varint::put_long(&mut start, (1 + varint::size_of_long(delta) + record.rest_bytes) as i64);
        start.put_u8(record.attributes);
        varint::put_long(&mut start, delta);
        encoder.put(&start).map(|()| true)
    })?;
    Ok(Retained::Changed(assemble(header, &encoder.finish()?)?))
}

/// Whether [`retain_ranges`] can find the records of this batch by counting them.
pub fn is_countable(header: &BatchHeader) -> bool {
    header.has_all_records() && header.compression() == Ok(Compression::None)
}

/// Appends to `into` the batch with only the records in the ascending ranges. It reads no more than the length of each
/// other record. Returns false, and appends nothing, if the batch is malformed or not [countable](is_countable).
pub fn retain_ranges(batch: &[u8], kept: impl Iterator<Item = Range<Offset>>, into: &mut Vec<u8>) -> bool {
    let begin = into.len();
    let copy = || {
        let mut header = BatchHeader::parse(batch).ok().filter(is_countable)?;
        let (mut body, mut next) = (header.body_of(batch).ok()?, header.base_offset);
        let (mut count, mut newest_ms) = (0, i64::MIN);
        into.resize(begin + batch::HEADER_BYTES, 0);
        for offset in kept.flat_map(|range| range.start.max(header.base_offset).0..range.end.min(header.end_offset()).0)
        {
            for _ in next.0..offset {
                let length = usize::try_from(varint::take_int(&mut body)?).ok()?;
                body = body.get(length..)?;
            }
            let start = Start::parse(body)?;
            let (found, timestamp_ms) = start.offset_and_time(&header).filter(|(found, _)| found.0 == offset)?;
            into.extend_from_slice(body.split_off(..start.size)?);
            (next, count, newest_ms) = (found + 1, count + 1, newest_ms.max(timestamp_ms));
        }
        header.batch_length = i32::try_from(into.len() - begin - batch::LENGTH_OVERHEAD).ok()?;
        (header.record_count, header.max_timestamp_ms) = (count, newest_ms);
        let rest = &mut into[begin..];
        rest[..batch::HEADER_BYTES].copy_from_slice(&header.encode());
        let crc = batch::compute_crc(rest);
        rest[batch::CRC_AT..batch::ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
        (count > 0).then_some(())
    };
    let is_done = copy().is_some();
    if !is_done {
        into.truncate(begin);
    }
    is_done
}

/// Returns a batch without records in the place of the one with this header. It still tells the offsets, the leader
/// epoch, and the producer's last sequence. It is no part of a transaction any more, so it needs no marker.
pub fn without_records(header: &BatchHeader) -> Bytes {
    let attributes = header.attributes & !(COMPRESSION_BITS | DELETE_HORIZON_BIT | TRANSACTIONAL_BIT);
    // The base timestamp may have been a delete horizon.
    let base_timestamp_ms = header.max_timestamp_ms;
    let empty = BatchHeader { record_count: 0, attributes, base_timestamp_ms, ..*header };
    assemble(empty, &[]).expect("a header alone is not too large")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::APPEND_TIME_BIT;
    use crate::builder::BatchBuilder;
    use crate::record::{Record, Records};
    use crate::validate::ValidBatches;
    use highwater_ids::*;

    const MAX: usize = 1 << 20;
    const HORIZON_MS: i64 = 2_000_000_000_000;

    /// Ten records at offset 100 and after. Those with an even offset have a value, the others are tombstones.
    fn ten(codec: Compression) -> Bytes {
        let mut builder = BatchBuilder::new()
            .base_offset(Offset(100))
            .leader_epoch(LeaderEpoch(7))
            .compression(codec)
            .producer(ProducerId(5), ProducerEpoch(2), 40);
        for i in 0..10 {
            let value = (i % 2 == 0).then_some([i as u8; 90]);
            let headers: &[(&str, Option<&[u8]>)] = &[("h", Some(b"1")), ("h", None), ("h", Some(b"2"))];
            builder.append(5_000 - i, Some(&[i as u8]), value.as_ref().map(|value| &value[..]), headers);
        }
        builder.build().unwrap()
    }

    /// Describes each record completely.
    fn read(batch: &[u8]) -> Vec<String> {
        let records = Records::open(batch, MAX).unwrap();
        let describe = |record: Record<'_>| {
            let headers: Vec<_> = record.headers().collect();
            format!("{} {} {:?} {:?} {headers:?}", record.offset, record.timestamp_ms, record.key, record.value)
        };
        records.iter().map(|record| describe(record.unwrap())).collect()
    }

    fn changed(batch: &[u8], horizon_ms: Option<i64>, keeps: impl Fn(i64) -> bool) -> Bytes {
        match retain(batch, MAX, KeyMemory::Awaited, horizon_ms, |record| keeps(record.offset.0)).unwrap() {
            Retained::Changed(bytes) => bytes,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_records_that_stay_are_the_same_in_every_codec() {
        for codec in Compression::ALL {
            let batch = ten(codec);
            for horizon_ms in [None, Some(HORIZON_MS)] {
                let rest = changed(&batch, horizon_ms, |offset| offset % 3 == 0);
                let before = read(&batch);
                let expected = [2, 5, 8].map(|i| before[i].clone());
                assert_eq!(read(&rest), expected, "{codec}, {horizon_ms:?}");
                // This checks the CRC.
                ValidBatches::from_leader(rest.clone()).unwrap();
                let (old, new) = (BatchHeader::parse(&batch).unwrap(), BatchHeader::parse(&rest).unwrap());
                let same = BatchHeader {
                    batch_length: old.batch_length,
                    crc: old.crc,
                    attributes: new.attributes & !DELETE_HORIZON_BIT,
                    base_timestamp_ms: old.base_timestamp_ms,
                    max_timestamp_ms: old.max_timestamp_ms,
                    record_count: old.record_count,
                    ..new
                };
                assert_eq!(same, old, "offsets, epoch, producer and codec stay");
                assert_eq!((new.record_count, new.max_timestamp_ms), (3, 4_998), "the newest one that stays");
                assert_eq!(new.delete_horizon_ms(), horizon_ms, "a tombstone is among them");
            }
        }
    }

    #[test]
    fn counting_the_records_gives_the_same_batch_as_reading_them() {
        let batch = ten(Compression::None);
        let ranges = || [90..101, 103..105, 109..120].into_iter().map(|range| Offset(range.start)..Offset(range.end));
        let mut sent = vec![7];
        assert!(retain_ranges(&batch, ranges().skip(1), &mut sent));
        assert_eq!(sent[1..], changed(&batch, None, |offset| [103, 104, 109].contains(&offset)));

        let mut malformed = batch.to_vec();
        malformed[batch::HEADER_BYTES] = 1;
        for refused in [&malformed[..], &ten(Compression::Lz4), &changed(&batch, None, |offset| offset != 102)] {
            let mut sent = vec![7];
            assert_eq!((retain_ranges(refused, ranges(), &mut sent), sent), (false, vec![7]));
        }
    }

    #[test]
    fn a_horizon_is_set_once_and_only_for_tombstones() {
        let batch = ten(Compression::None);
        let keep = |horizon_ms, keeps: fn(i64) -> bool, batch: &[u8]| {
            retain(batch, MAX, KeyMemory::Awaited, horizon_ms, |record| keeps(record.offset.0)).unwrap()
        };
        assert_eq!(keep(None, |_| true, &batch), Retained::Unchanged);
        assert_eq!(keep(Some(HORIZON_MS), |_| false, &batch), Retained::Nothing);
        let values = changed(&batch, Some(HORIZON_MS), |offset| offset % 2 == 0);
        assert_eq!(BatchHeader::parse(&values).unwrap().delete_horizon_ms(), None);
        let marked = changed(&batch, Some(HORIZON_MS), |_| true);
        assert_eq!((read(&marked), marked.len() > batch.len()), (read(&batch), true));
        assert_eq!(keep(Some(HORIZON_MS + 1), |_| true, &marked), Retained::Unchanged, "the first time counts");
        let fewer = changed(&marked, Some(HORIZON_MS + 1), |offset| offset > 104);
        assert_eq!(BatchHeader::parse(&fewer).unwrap().delete_horizon_ms(), Some(HORIZON_MS));
        assert_eq!(read(&fewer), read(&batch)[5..]);
    }

    #[test]
    fn the_append_time_of_a_batch_stays() {
        let batch = ValidBatches::from_client(with_offset_zero(&ten(Compression::None))).unwrap();
        let stamped = batch.with_append_time(9_000).unwrap().bytes;
        let rest = changed(&stamped, Some(HORIZON_MS), |offset| offset > 6);
        let header = BatchHeader::parse(&rest).unwrap();
        assert_eq!((header.max_timestamp_ms, header.attributes & APPEND_TIME_BIT), (9_000, APPEND_TIME_BIT));
        assert_eq!(read(&rest), read(&stamped)[7..]);
    }

    fn with_offset_zero(batch: &[u8]) -> Bytes {
        let header = BatchHeader::parse(batch).unwrap();
        Bytes::from([&header.prefix_with(Offset(0), LeaderEpoch(0))[..], &batch[16..]].concat())
    }

    #[test]
    fn a_batch_without_records_still_tells_its_place_and_producer() {
        for codec in Compression::ALL {
            let marked = changed(&ten(codec), Some(HORIZON_MS), |_| true);
            let old = BatchHeader::parse(&marked).unwrap();
            let empty = without_records(&old);
            let new = ValidBatches::from_leader(empty.clone()).unwrap().batches[0].header;
            assert_eq!((new.base_offset, new.end_offset()), (Offset(100), Offset(110)));
            assert_eq!((new.leader_epoch, new.producer_id, new.last_sequence()), (LeaderEpoch(7), ProducerId(5), 49));
            assert_eq!((new.max_timestamp_ms, new.delete_horizon_ms()), (5_000, None));
            assert_eq!(read(&empty), Vec::<String>::new());
            assert_eq!(retain(&empty, MAX, KeyMemory::Awaited, Some(1), |_| true).unwrap(), Retained::Nothing);
        }
    }

    #[test]
    fn large_records_are_compressed_piece_by_piece() {
        let value = vec![7; 9 << 20];
        for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
            let mut builder = BatchBuilder::new().compression(codec);
            builder.append(1, Some(b"gone"), Some(b"v"), &[]);
            builder.append(2, Some(&value[..100_000]), Some(&value), &[]);
            builder.append(3, Some(b"k"), Some(&value), &[]);
            let retained =
                retain(&builder.build().unwrap(), usize::MAX, KeyMemory::Awaited, None, |record| record.offset.0 > 0);
            let Ok(Retained::Changed(rest)) = retained else { panic!("{codec}: {retained:?}") };
            let records = Records::open(&rest, usize::MAX).unwrap();
            let summary =
                |record: Record<'_>| (record.timestamp_ms, record.key.unwrap().len(), record.value == Some(&value));
            let found: Vec<_> = records.iter().map(|record| summary(record.unwrap())).collect();
            assert_eq!(found, [(2, 100_000, true), (3, 1, true)], "{codec}");
        }
    }

    #[test]
    fn a_record_that_cannot_be_read_is_an_error() {
        let batch = ten(Compression::Zstd);
        assert_eq!(retain(&batch, 100, KeyMemory::Awaited, None, |_| true), Err(RecordError::TooLarge(100)));
        let mut cut = ten(Compression::None).to_vec();
        cut[61] = 1;
        assert!(retain(&cut, MAX, KeyMemory::Awaited, None, |_| true).is_err());
    }
}
