//! Reads the records of a stored batch one after the other. Only the current key is held in memory, so compaction can
//! read every batch that a leader has accepted, however far it expands.

use super::batch::{BatchHeader, TimestampType};
use super::compression::Compression;
use super::decoder::Scratch;
use super::error::RecordError;
use super::leased::{Memory, StreamLease, USUAL_RECORD_BYTES};
use super::source::{Decompressed, Source};
use super::varint::{take_int, take_long};
use highwater_ids::{LeaderEpoch, Offset};

const INT_BYTES_MAX: usize = 5;
/// Bytes before a key at most: length, attributes, timestamp delta, offset delta, and the key's length.
pub(super) const START_BYTES_MAX: usize = 3 * INT_BYTES_MAX + 1 + 10;

/// A record without its value and headers.
#[derive(Clone, Copy, Debug)]
pub struct RecordHead<'a> {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The client's time or the batch's append time, by the batch's [`TimestampType`].
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub is_tombstone: bool,
    pub(super) attributes: u8,
    pub(super) timestamp_delta: i64,
    /// Size of all fields behind the timestamp delta.
    pub(super) rest_bytes: usize,
}

/// The way in which the decoder and the current key count against the node's budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMemory {
    /// The thread waits for a lease that grows with the keys. It must hold no other memory for decoding.
    Awaited,
    /// The caller has leased the decoder. An unusually large key is then [`RecordError::TooLarge`].
    Leased,
}

/// Takes bytes piece by piece.
pub(super) trait Sink {
    fn put(&mut self, bytes: &[u8]) -> Result<(), RecordError>;
}

/// Passes each record of one whole batch to `visit`. Decompresses at most `decompressed_max` bytes.
pub fn scan(
    batch: &[u8],
    decompressed_max: usize,
    memory: KeyMemory,
    mut visit: impl FnMut(&RecordHead<'_>),
) -> Result<(), RecordError> {
    copy(batch, decompressed_max, memory, &mut Nowhere, |record, _| {
        visit(record);
        Ok(false)
    })
}

struct Nowhere;

impl Sink for Nowhere {
    fn put(&mut self, _: &[u8]) -> Result<(), RecordError> {
        Ok(())
    }
}

/// Like [`scan`]. Where `begin` returns true, the record's fields behind its timestamp delta go to `sink`.
pub(super) fn copy<S: Sink>(
    batch: &[u8],
    decompressed_max: usize,
    memory: KeyMemory,
    sink: &mut S,
    mut begin: impl FnMut(&RecordHead<'_>, &mut S) -> Result<bool, RecordError>,
) -> Result<(), RecordError> {
    let header = BatchHeader::parse(batch)?;
    let mut body = header.body_of(batch)?;
    let is_compressed = header.compression()? != Compression::None;
    let mut lease = (is_compressed && memory == KeyMemory::Awaited).then(|| StreamLease::new(batch, Memory::Awaited));
    let mut walk = |source: &mut dyn Source| {
        let mut next = header.base_offset;
        for index in 0..header.record_count {
            let malformed =
                || RecordError::Malformed(format!("record {index} of {} is malformed", header.record_count));
            let start = Start::parse(source.peek(START_BYTES_MAX)?).ok_or_else(malformed)?;
            if is_compressed && start.key_end() > USUAL_RECORD_BYTES {
                lease.as_mut().ok_or(RecordError::TooLarge(USUAL_RECORD_BYTES))?.grow(start.key_end());
            }
            let bytes = source.peek(start.key_end() + INT_BYTES_MAX)?;
            // Offsets rise, even where compaction removed records.
            let record = start.head(bytes, &header).filter(|record| record.offset >= next).ok_or_else(malformed)?;
            next = record.offset + 1;
            let copied_bytes = if begin(&record, sink)? { record.rest_bytes } else { 0 };
            if !source.skip(start.size - copied_bytes)? || !pass_on(source, copied_bytes, sink)? {
                return Err(malformed());
            }
        }
        if source.peek(1)?.is_empty() {
            return Ok(());
        }
        Err(RecordError::Malformed("bytes are left over after the last record".to_string()))
    };
    match header.compression()? {
        Compression::None => walk(&mut body),
        codec => Scratch::with(|scratch| {
            let (decoder, window) = scratch.decode(codec, body, decompressed_max)?;
            walk(&mut Decompressed { decoder, window })
        }),
    }
}

/// Moves `count` bytes from `source` to `sink`. Returns false if there are fewer.
fn pass_on(source: &mut dyn Source, mut count: usize, sink: &mut impl Sink) -> Result<bool, RecordError> {
    while count > 0 {
        let bytes = source.peek(1)?;
        let taken = bytes.len().min(count);
        sink.put(&bytes[..taken])?;
        if taken == 0 || !source.skip(taken)? {
            return Ok(false);
        }
        count -= taken;
    }
    Ok(true)
}

/// The fields before a record's key. Positions count from the first byte of the record's length.
pub(super) struct Start {
    pub size: usize,
    attributes: u8,
    timestamp_delta: i64,
    rest_at: usize,
    offset_delta: i32,
    key_at: usize,
    key_bytes: Option<usize>,
}

impl Start {
    pub(super) fn parse(bytes: &[u8]) -> Option<Start> {
        let mut at = bytes;
        let length = usize::try_from(take_int(&mut at)?).ok()?;
        let size = bytes.len() - at.len() + length;
        let (&attributes, mut at) = at.split_first()?;
        let timestamp_delta = take_long(&mut at)?;
        let rest_at = bytes.len() - at.len();
        let offset_delta = take_int(&mut at)?;
        let key_bytes = match take_int(&mut at)? {
            -1 => None,
            length => Some(usize::try_from(length).ok()?),
        };
        let key_at = bytes.len() - at.len();
        let start = Start { size, attributes, timestamp_delta, rest_at, offset_delta, key_at, key_bytes };
        (start.key_end() < size).then_some(start)
    }

    pub(super) fn offset_and_time(&self, header: &BatchHeader) -> Option<(Offset, i64)> {
        let timestamp_ms = match header.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp_ms,
            TimestampType::CreateTime => header.base_timestamp_ms.checked_add(self.timestamp_delta)?,
        };
        let is_in_batch = (0..=header.last_offset_delta).contains(&self.offset_delta);
        is_in_batch.then(|| (header.base_offset + i64::from(self.offset_delta), timestamp_ms))
    }

    fn key_end(&self) -> usize {
        self.key_at + self.key_bytes.unwrap_or(0)
    }

    /// Reads the key, and the value's length.
    fn head<'a>(&self, bytes: &'a [u8], header: &BatchHeader) -> Option<RecordHead<'a>> {
        let (before, mut after) = bytes[..bytes.len().min(self.size)].split_at_checked(self.key_end())?;
        let value_length = take_int(&mut after).filter(|length| *length >= -1)?;
        let (offset, timestamp_ms) = self.offset_and_time(header)?;
        Some(RecordHead {
            offset,
            leader_epoch: header.leader_epoch,
            timestamp_ms,
            key: self.key_bytes.map(|_| &before[self.key_at..]),
            is_tombstone: value_length == -1,
            attributes: self.attributes,
            timestamp_delta: self.timestamp_delta,
            rest_bytes: self.size - self.rest_at,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use highwater_budget::{Share, pool};

    #[test]
    fn a_large_key_is_leased_before_it_is_read_or_else_refused() {
        const KEY_BYTES: usize = 100 << 20;
        let mut builder = BatchBuilder::new().compression(Compression::Zstd);
        builder.append(0, Some(&vec![0; KEY_BYTES]), None, &[]);
        let (batch, mut seen) = (builder.build().unwrap(), Vec::new());
        let mut visit = |record: &RecordHead<'_>| {
            seen.push((record.key.map(<[u8]>::len), pool(Share::Decoding).used() > KEY_BYTES));
        };
        assert_eq!(scan(&batch, usize::MAX, KeyMemory::Awaited, &mut visit), Ok(()));
        assert_eq!(scan(&batch, usize::MAX, KeyMemory::Leased, &mut visit), Err(RecordError::TooLarge(64 << 10)));
        assert_eq!(seen, [(Some(KEY_BYTES), true)]);
    }
}
