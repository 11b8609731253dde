//! The records of `__consumer_offsets`, in Kafka's own binary formats, so that Kafka's tools read them.
//!
//! A key holds its version (2 bytes; 0 and 1 are offset commits), group, topic and partition. A value holds its version
//! (2 bytes), and then fields that depend on that.
//!
//! Keys are written in version 1. Values are written in version 3, or in version 1 if the client gave an expiry time;
//! versions 0 to 4 are read. A record without a value is a tombstone. Strings have a 2-byte length, and integers are
//! big-endian.
//!
//! From feature level 6 on, a header of the record holds the topic's id (16 bytes) and an epoch (4). The value stays as
//! it is, because programs such as Burrow read it.

use super::requests::{Committed, Stamp};
use crate::error::OffsetRecordError;
use bytes::Bytes;
use highwater_ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use highwater_records::batch::{BatchAt, BatchHeader, batches};
use highwater_records::builder::BatchBuilder;
use highwater_records::control::{self, Outcome};
use highwater_records::error::RecordError;
use highwater_records::record::{Record, Records};
use highwater_records::validate::ValidBatches;
use std::sync::Arc;
use uuid::Uuid;

/// A commit record is a few hundred bytes, so a batch that a broker wrote is never near this size.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The group and partition that a record's offset belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetKey {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
}

/// One record to append: a committed offset, or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetRecord {
    pub key: OffsetKey,
    pub value: Option<Committed>,
}

/// Like [`OffsetKey`], but borrowed from the bytes that were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRead<'a> {
    pub(crate) group: &'a str,
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
}

/// One record that was read.
pub(crate) enum Entry<'a> {
    /// A commit or a tombstone. It has a `producer` if it is part of a transaction.
    Offset {
        at: Offset,
        key: KeyRead<'a>,
        value: Option<Committed>,
        producer: Option<ProducerId>,
    },
    Marker(TransactionEnd),
    /// A record with another kind of key, such as a share state.
    Other {
        at: Offset,
        key: &'a [u8],
        value: Option<&'a [u8]>,
    },
}

/// A marker in the log. It decides the producer's offsets below `at`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionEnd {
    pub at: Offset,
    /// `None` stands for all producers.
    pub producer: Option<ProducerId>,
    pub outcome: Outcome,
}

impl TransactionEnd {
    /// Stands in for the markers among lost records that end at `at`. It aborts all open transactions, because their
    /// consumers could otherwise wait for ever for stable offsets.
    pub(crate) fn lost(at: Offset) -> TransactionEnd {
        TransactionEnd { at, producer: None, outcome: Outcome::Abort }
    }
}

const KEY_VERSION: i16 = 1;
const STAMP_HEADER: &str = "stamp";
const STAMP_BYTES: usize = 20;
const VALUE_VERSION: i16 = 3;
/// The only version with an expiry time. It has no leader epoch.
const VALUE_VERSION_EXPIRING: i16 = 1;

impl OffsetKey {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(2 + 2 + self.group.len() + 2 + self.topic.len() + 4);
        bytes.extend(KEY_VERSION.to_be_bytes());
        put_text(&mut bytes, &self.group);
        put_text(&mut bytes, &self.topic);
        bytes.extend(self.partition.to_be_bytes());
        bytes
    }
}

/// Decodes a key. Returns `None` for other kinds of records, because Kafka keeps group metadata in the same topic.
pub fn decode_key(bytes: &[u8]) -> Result<Option<KeyRead<'_>>, OffsetRecordError> {
    let mut reader = Reader::new(bytes);
    if reader.int16()? > KEY_VERSION {
        return Ok(None);
    }
    Ok(Some(KeyRead { group: reader.text()?, topic: reader.text()?, partition: reader.int32()? }))
}

/// Encodes version 3 (offset, leader epoch, metadata, commit time), or version 1 (offset, metadata, commit time, expiry
/// time).
fn encode_value(committed: &Committed) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 + 8 + 4 + 2 + committed.metadata.len() + 8);
    let version = if committed.expire_ms.is_some() { VALUE_VERSION_EXPIRING } else { VALUE_VERSION };
    bytes.extend(version.to_be_bytes());
    bytes.extend(committed.offset.to_be_bytes());
    if version == VALUE_VERSION {
        bytes.extend(committed.leader_epoch.to_be_bytes());
    }
    put_text(&mut bytes, &committed.metadata);
    bytes.extend(committed.commit_ms.to_be_bytes());
    bytes.extend(committed.expire_ms.iter().flat_map(|at| at.to_be_bytes()));
    bytes
}

pub fn decode_value(bytes: &[u8]) -> Result<Committed, OffsetRecordError> {
    let mut reader = Reader::new(bytes);
    let version = reader.int16()?;
    if !(0..=4).contains(&version) {
        return Err(OffsetRecordError::Version(version));
    }
    let offset = reader.int64()?;
    let leader_epoch = if version >= 3 { reader.int32()? } else { -1 };
    let metadata = if version >= 4 { reader.compact_text()? } else { reader.text()? };
    // Version 4 ends with tagged fields, which are not needed here.
    let commit_ms = reader.int64()?;
    // −1 is Kafka's default, and means none.
    let expire_ms = if version == VALUE_VERSION_EXPIRING { Some(reader.int64()?).filter(|at| *at >= 0) } else { None };
    let metadata = if metadata.is_empty() { Arc::default() } else { metadata.into() };
    Ok(Committed { offset, leader_epoch, metadata, commit_ms, expire_ms, stamp: Stamp::default() })
}

fn encode_stamp(committed: &Committed) -> Option<[u8; STAMP_BYTES]> {
    let mut bytes = [0; STAMP_BYTES];
    let (topic, epoch) = bytes.split_at_mut(size_of::<Uuid>());
    topic.copy_from_slice(committed.stamp.topic?.0.as_bytes());
    epoch.copy_from_slice(&committed.stamp.epoch.0.to_be_bytes());
    Some(bytes)
}

fn decode_stamp(record: &Record<'_>) -> Option<Stamp> {
    let mut reader = Reader::new(record.headers().find(|(key, _)| *key == STAMP_HEADER)?.1?);
    let topic = TopicId(Uuid::from_bytes(reader.array().ok()?));
    Some(Stamp { topic: Some(topic), epoch: LeaderEpoch(reader.int32().ok()?) })
}

/// Encodes records as batches that are ready to append. Each has at least one record, and about `batch_bytes_max` at
/// most. With a `producer` they are part of its transaction.
pub(crate) fn encode_batches(
    records: &[OffsetRecord],
    producer: Option<(ProducerId, ProducerEpoch)>,
    now_ms: i64,
    batch_bytes_max: usize,
) -> Result<ValidBatches, OffsetRecordError> {
    let encoded = records.iter().map(|OffsetRecord { key, value }| {
        ((key.encode(), value.as_ref().map(encode_value)), value.as_ref().and_then(encode_stamp))
    });
    build_batches(encoded, producer, now_ms, batch_bytes_max)
}

/// Like [`encode_batches`], for records that are encoded already.
pub(crate) fn batches_of(
    records: impl IntoIterator<Item = Pair>,
    producer: Option<(ProducerId, ProducerEpoch)>,
    now_ms: i64,
    batch_bytes_max: usize,
) -> Result<ValidBatches, OffsetRecordError> {
    build_batches(records.into_iter().map(|pair| (pair, None)), producer, now_ms, batch_bytes_max)
}

fn build_batches(
    records: impl Iterator<Item = StampedPair>,
    producer: Option<(ProducerId, ProducerEpoch)>,
    now_ms: i64,
    batch_bytes_max: usize,
) -> Result<ValidBatches, OffsetRecordError> {
    let mut all = Vec::new();
    let mut pairs = Vec::new();
    let mut size = 0;
    for (pair, stamp) in records {
        let pair_bytes =
            pair.0.len() + pair.1.as_ref().map_or(0, Vec::len) + stamp.map_or(0, |_| STAMP_HEADER.len() + STAMP_BYTES);
        if size + pair_bytes > batch_bytes_max && !pairs.is_empty() {
            all.extend_from_slice(&build_batch(&pairs, producer, now_ms)?);
            pairs.clear();
            size = 0;
        }
        size += pair_bytes;
        pairs.push((pair, stamp));
    }
    if !pairs.is_empty() {
        all.extend_from_slice(&build_batch(&pairs, producer, now_ms)?);
    }
    Ok(ValidBatches::from_broker(Bytes::from(all))?)
}

/// Visits the records of one chunk that was read, and returns the offset after its last batch. Unreadable records
/// and batches are reported to `skipped` and skipped, as they would be on every node.
pub(crate) fn visit_chunk(
    chunk: &[u8],
    mut skipped: impl FnMut(Offset, OffsetRecordError),
    mut visit: impl FnMut(Entry<'_>),
) -> Result<Option<Offset>, OffsetRecordError> {
    let mut next = None;
    for at in batches(chunk) {
        let BatchAt { header, position, size } = at?;
        next = Some(header.end_offset());
        if header.is_control() {
            if let Some(end) = marker_in(&header, &chunk[position..position + size]) {
                visit(Entry::Marker(end));
            }
            continue;
        }
        let producer = header.is_transactional().then_some(header.producer_id);
        // Do not fail here: the same error would end every attempt to load the partition, on every node.
        let opened = Records::open(&chunk[position..position + size], DECOMPRESSED_BYTES_MAX);
        let records: Vec<_> = match opened.as_ref().map_err(RecordError::clone).and_then(|all| all.iter().collect()) {
            Ok(records) => records,
            Err(error) => {
                skipped(header.base_offset, error.into());
                continue;
            }
        };
        for record in records {
            match decode_pair(record.key, record.value) {
                Ok(Some((key, value))) => {
                    let value =
                        value.map(|value| Committed { stamp: decode_stamp(&record).unwrap_or_default(), ..value });
                    visit(Entry::Offset { at: record.offset, key, value, producer })
                }
                Ok(None) => {
                    visit(Entry::Other { at: record.offset, key: record.key.unwrap_or_default(), value: record.value })
                }
                Err(error) => skipped(record.offset, error),
            }
        }
    }
    Ok(next)
}

/// Like [`visit_chunk`], for the markers alone. It reads only the headers of other batches.
pub(crate) fn visit_markers(
    chunk: &[u8],
    mut visit: impl FnMut(TransactionEnd),
) -> Result<Option<Offset>, OffsetRecordError> {
    let mut next = None;
    for batch in batches(chunk) {
        let batch = batch?;
        next = Some(batch.header.end_offset());
        if batch.header.is_control()
            && let Some(end) = marker_in(&batch.header, batch.of(chunk))
        {
            visit(end);
        }
    }
    Ok(next)
}

/// Returns the marker in a control batch, if it has one.
fn marker_in(header: &BatchHeader, batch: &[u8]) -> Option<TransactionEnd> {
    let marker = control::decode_batch(batch, DECOMPRESSED_BYTES_MAX).ok()??;
    Some(TransactionEnd { at: header.base_offset, producer: Some(header.producer_id), outcome: marker.outcome })
}

type PairRead<'a> = (KeyRead<'a>, Option<Committed>);

fn decode_pair<'a>(key: Option<&'a [u8]>, value: Option<&[u8]>) -> Result<Option<PairRead<'a>>, OffsetRecordError> {
    let Some(key) = key else { return Ok(None) };
    let Some(key) = decode_key(key)? else { return Ok(None) };
    Ok(Some((key, value.map(decode_value).transpose()?)))
}

/// An encoded key and value.
pub(crate) type Pair = (Vec<u8>, Option<Vec<u8>>);
type StampedPair = (Pair, Option<[u8; STAMP_BYTES]>);

fn build_batch(
    pairs: &[StampedPair],
    producer: Option<(ProducerId, ProducerEpoch)>,
    now_ms: i64,
) -> Result<Bytes, RecordError> {
    let mut batch = match producer {
        // The coordinator writes for the producer, so the batch has no sequence.
        Some((id, epoch)) => BatchBuilder::new().producer(id, epoch, -1).transactional(),
        None => BatchBuilder::new(),
    };
    for ((key, value), stamp) in pairs {
        let header = stamp.as_ref().map(|stamp| (STAMP_HEADER, Some(&stamp[..])));
        batch.append(now_ms, Some(key), value.as_deref(), header.as_slice());
    }
    batch.build()
}

pub(super) fn put_text(bytes: &mut Vec<u8>, text: &str) {
    // Group ids and topic names had 2-byte lengths in the request, and metadata is bounded by configuration.
    let cut = text.floor_char_boundary(usize::from(i16::MAX.unsigned_abs()));
    bytes.extend(i16::try_from(cut).unwrap_or(i16::MAX).to_be_bytes());
    bytes.extend_from_slice(&text.as_bytes()[..cut]);
}

struct Reader<'a> {
    rest: &'a [u8],
    whole: usize,
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Reader { rest: bytes, whole: bytes.len() }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], OffsetRecordError> {
        if count > self.rest.len() {
            return Err(OffsetRecordError::Truncated(self.whole));
        }
        let (taken, rest) = self.rest.split_at(count);
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], OffsetRecordError> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    fn int16(&mut self) -> Result<i16, OffsetRecordError> {
        Ok(i16::from_be_bytes(self.array()?))
    }
    fn int32(&mut self) -> Result<i32, OffsetRecordError> {
        Ok(i32::from_be_bytes(self.array()?))
    }
    fn int64(&mut self) -> Result<i64, OffsetRecordError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    fn text(&mut self) -> Result<&'a str, OffsetRecordError> {
        let length = usize::try_from(self.int16()?).map_err(|_| OffsetRecordError::NegativeLength)?;
        self.utf8(length)
    }

    /// Reads a string with a compact length: an unsigned varint that is one more than the number of bytes.
    fn compact_text(&mut self) -> Result<&'a str, OffsetRecordError> {
        let mut length = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            length |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                let length = length.checked_sub(1).ok_or(OffsetRecordError::NegativeLength)?;
                return self.utf8(length as usize);
            }
        }
        Err(OffsetRecordError::NegativeLength)
    }

    fn utf8(&mut self, length: usize) -> Result<&'a str, OffsetRecordError> {
        std::str::from_utf8(self.take(length)?).map_err(|_| OffsetRecordError::NotText)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> OffsetKey {
        OffsetKey { group: "g1".into(), topic: "orders".into(), partition: 7 }
    }

    fn committed() -> Committed {
        Committed {
            offset: 258,
            leader_epoch: 5,
            metadata: "m".into(),
            commit_ms: 0x0102_0304_0506,
            ..Committed::default()
        }
    }

    #[test]
    fn keys_have_kafkas_format() {
        assert_eq!(key().encode(), b"\x00\x01\x00\x02g1\x00\x06orders\x00\x00\x00\x07");
    }

    #[test]
    fn values_have_kafkas_format_version_3() {
        assert_eq!(
            encode_value(&committed()),
            b"\x00\x03\x00\x00\x00\x00\x00\x00\x01\x02\x00\x00\x00\x05\x00\x01m\x00\x00\x01\x02\x03\x04\x05\x06"
        );
    }

    #[test]
    fn values_of_other_versions_are_read() {
        let without_epoch = Committed { leader_epoch: -1, ..committed() };
        let v1 = b"\x00\x01\x00\x00\x00\x00\x00\x00\x01\x02\x00\x01m\x00\x00\x01\x02\x03\x04\x05\x06\
            \x00\x00\x00\x00\x00\x00\x00\x07";
        let expiring = Committed { expire_ms: Some(7), ..without_epoch.clone() };
        assert_eq!(decode_value(v1), Ok(expiring.clone()));
        assert_eq!(encode_value(&Committed { leader_epoch: 5, ..expiring }), v1, "only version 1 has an expiry time");
        let v2 = b"\x00\x02\x00\x00\x00\x00\x00\x00\x01\x02\x00\x01m\x00\x00\x01\x02\x03\x04\x05\x06";
        assert_eq!(decode_value(v2), Ok(without_epoch));
        let v4 = b"\x00\x04\x00\x00\x00\x00\x00\x00\x01\x02\x00\x00\x00\x05\x02m\x00\x00\x01\x02\x03\x04\x05\x06\x00";
        assert_eq!(decode_value(v4), Ok(committed()));
        assert_eq!(decode_value(b"\x00\x05"), Err(OffsetRecordError::Version(5)));
    }

    #[test]
    fn kafkas_group_metadata_records_are_skipped() {
        assert_eq!(decode_key(b"\x00\x02\x00\x02g1"), Ok(None));
        assert_eq!(decode_pair(None, Some(b"x")), Ok(None));
    }

    #[test]
    fn unreadable_batches_are_skipped() {
        let batch = |base: i64| {
            let mut builder = BatchBuilder::new().base_offset(Offset(base));
            builder.append(1, Some(&key().encode()), Some(&encode_value(&committed())), &[]);
            builder.build().unwrap().to_vec()
        };
        let mut malformed = batch(1);
        *malformed.last_mut().unwrap() = 9;
        // The header says lz4, but the body is not compressed.
        let mut mislabelled = batch(2);
        mislabelled[22] |= 3;
        let chunk = Bytes::from([batch(0), malformed, mislabelled, batch(3)].concat());
        let mut skipped = Vec::new();
        let mut found = Vec::new();
        let visit = |entry: Entry<'_>| {
            if let Entry::Offset { at, .. } = entry {
                found.push(at.0);
            }
        };
        let next = visit_chunk(&chunk, |at, _| skipped.push(at.0), visit).unwrap();
        assert_eq!(found, [0, 3]);
        assert_eq!((skipped, next), (vec![1, 2], Some(Offset(4))));
    }

    #[test]
    fn a_missing_value_is_a_tombstone() {
        let bytes = key().encode();
        let (read, value) = decode_pair(Some(&bytes), None).expect("readable").expect("an offset");
        assert_eq!((read, value), (KeyRead { group: "g1", topic: "orders", partition: 7 }, None));
    }

    proptest! {
            #[test]
            fn keys_and_values_round_trip(
                group in ".{0,40}", topic in "[a-z.]{1,40}", partition: i32,
                offset: i64, leader_epoch: i32, metadata in ".{0,200}", commit_ms: i64,
                expire_ms in proptest::option::of(0..i64::MAX),
            ) {
                let bytes = OffsetKey { group: group.as_str().into(), topic: topic.as_str().into(), partition }.encode();
                prop_assert_eq!(decode_key(&bytes), Ok(Some(KeyRead { group: &group, topic: &topic, partition })));
                let leader_epoch = if expire_ms.is_some() { -1 } else { leader_epoch };
                let (metadata, stamp) = (metadata.into(), Stamp::default());
                let value = Committed { offset, leader_epoch, metadata, commit_ms, expire_ms, stamp };
                prop_assert_eq!(decode_value(&encode_value(&value)), Ok(value));
            }

            #[test]
            fn any_bytes_are_decoded_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
                let _ = decode_key(&bytes);
                let _ = decode_value(&bytes);
                let _ = visit_chunk(&bytes, |_, _| {}, |_| {});
    let _ = visit_markers(&bytes, |_| {});
            }
        }
}
