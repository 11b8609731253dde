//! Reads all records that a client sends, once. They must be whole, as many as the header counts, and numbered one
//! after the other. If a bad record were stored, it would stop every consumer at its offset for ever.
//!
//! ```text
//! uncompressed batch ───────────────▶ walk: lengths and deltas; keys, values and headers are skipped
//! compressed batch ─▶ Decoder, Window ─┘      └▶ the newest timestamp · the records that the topic refuses
//! ```
//!
//! Nothing is copied or allocated for a record. Only batches of clients are inspected: followers and recovery must take
//! the batches that an older version let in.

use super::batch::{BatchHeader, HEADER_BYTES};
use super::compression::Compression;
use super::decoder::Scratch;
use super::due::DueError;
use super::error::RecordError;
use super::source::{Decompressed, Source};
use super::varint::{take_int, take_long};

/// A topic's demands on each record.
#[derive(Clone, Copy, Debug)]
pub struct RecordRules {
    /// A compacted topic takes no record without a key.
    pub keys_required: bool,
    /// Bounds of a record's own timestamp. A record without one (−1) is taken in any case.
    pub oldest_ms: i64,
    pub newest_ms: i64,
}

/// The result of a pass that found every record whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspected {
    /// The newest timestamp of the records; −1 if none has one.
    pub max_timestamp_ms: i64,
    /// Records that break the topic's rules, [`REJECTED_MAX`] at most.
    pub rejected: Vec<Rejected>,
    pub rejected_count: usize,
}

/// One record that the topic refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The record's place in the batch, from 0.
    pub index: i32,
    pub reason: Rejection,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("a compacted topic takes no record without a key")]
    NoKey,
    #[error("the timestamp {0} is outside of the topic's bounds")]
    Timestamp(i64),
    /// Found for a schedule topic, after this file's checks.
    #[error(transparent)]
    Due(DueError),
    /// Found by the schema registry, after this file's checks.
    #[error("{0}")]
    Schema(Box<str>),
}

/// Number of rejected records that are listed at most; a batch may hold a million.
pub const REJECTED_MAX: usize = 10_000;

const INT_BYTES_MAX: usize = 5;
/// Bytes that the start of a record takes at most: length, attributes, timestamp delta, offset delta, and the key's
/// length.
const START_BYTES_MAX: usize = INT_BYTES_MAX + 1 + 10 + INT_BYTES_MAX + INT_BYTES_MAX;

/// Reads all records of one whole batch, decompressing at most `decompressed_max` bytes.
pub fn inspect(batch: &[u8], rules: &RecordRules, decompressed_max: usize) -> Result<Inspected, RecordError> {
    let header = BatchHeader::parse(batch)?;
    let mut body = batch
        .get(HEADER_BYTES..header.size())
        .ok_or(RecordError::BadLength { length: header.batch_length, available: batch.len() })?;
    match header.compression()? {
        Compression::None => walk(&mut body, &header, rules),
        codec => Scratch::with(|scratch| {
            let (decoder, window) = scratch.decode(codec, body, decompressed_max)?;
            walk(&mut Decompressed { decoder, window }, &header, rules)
        }),
    }
}

/// The reason why the records cannot be read on.
enum Flaw {
    /// A flaw of the current record.
    Record(&'static str),
    Stream(RecordError),
}

impl From<RecordError> for Flaw {
    fn from(error: RecordError) -> Flaw {
        Flaw::Stream(error)
    }
}

fn walk<S: Source>(source: &mut S, header: &BatchHeader, rules: &RecordRules) -> Result<Inspected, RecordError> {
    let mut seen = Inspected { max_timestamp_ms: -1, rejected: Vec::new(), rejected_count: 0 };
    for index in 0..header.record_count {
        let record = take_record(source, index).map_err(|flaw| match flaw {
            Flaw::Record(flaw) => RecordError::Malformed(format!("record {index} of {}: {flaw}", header.record_count)),
            Flaw::Stream(error) => error,
        })?;
        let Some(timestamp_ms) = header.base_timestamp_ms.checked_add(record.timestamp_delta) else {
            return Err(RecordError::Malformed(format!("record {index}: its timestamp is out of range")));
        };
        seen.max_timestamp_ms = seen.max_timestamp_ms.max(timestamp_ms);
        let is_in_bounds = timestamp_ms == -1 || (rules.oldest_ms..=rules.newest_ms).contains(&timestamp_ms);
        if is_in_bounds && (record.has_key || !rules.keys_required) {
            continue;
        }
        let reason =
            if rules.keys_required && !record.has_key { Rejection::NoKey } else { Rejection::Timestamp(timestamp_ms) };
        seen.rejected_count += 1;
        if seen.rejected.len() < REJECTED_MAX {
            seen.rejected.push(Rejected { index, reason });
        }
    }
    if source.peek(1)?.is_empty() {
        return Ok(seen);
    }
    Err(RecordError::Malformed(format!("bytes are left over after record {}, the last one", header.record_count - 1)))
}

struct Start {
    timestamp_delta: i64,
    has_key: bool,
}

const CUT_OFF: &str = "it is cut off";
const TOO_SHORT: &str = "its fields are longer than the record";

#[inline]
fn take_record<S: Source>(source: &mut S, index: i32) -> Result<Start, Flaw> {
    let bytes = source.peek(START_BYTES_MAX)?;
    let available = bytes.len();
    if available == 0 {
        return Err(Flaw::Record("it is missing; the batch holds fewer records than it counts"));
    }
    let mut at = bytes;
    let length = take_int(&mut at).ok_or(Flaw::Record("its length is malformed"))?;
    let mut left = usize::try_from(length).map_err(|_| Flaw::Record("its length is negative"))?;
    let before = at.len();
    let fields = (|| {
        let (_attributes, after) = at.split_first()?;
        at = after;
        Some((take_long(&mut at)?, take_int(&mut at)?, take_int(&mut at)?))
    })();
    let (timestamp_delta, offset_delta, key_length) = fields.ok_or(Flaw::Record(CUT_OFF))?;
    let (used, used_in_record) = (available - at.len(), before - at.len());
    if offset_delta != index {
        return Err(Flaw::Record("its offset delta is not its place in the batch"));
    }
    left = left.checked_sub(used_in_record).ok_or(Flaw::Record(TOO_SHORT))?;
    // Skip the key in one step with the fields before it.
    let key = length_of(key_length)?;
    left = left.checked_sub(key).ok_or(Flaw::Record(TOO_SHORT))?;
    skip(source, used + key)?;

    let value = take_length(source, &mut left)?;
    skip_field(source, &mut left, length_of(value)?)?;
    let headers = take_length(source, &mut left)?;
    if headers != 0 {
        // Each header takes two bytes at least.
        let count = usize::try_from(headers).ok().filter(|count| *count <= left / 2);
        for _ in 0..count.ok_or(Flaw::Record("its header count is wrong"))? {
            let key = usize::try_from(take_length(source, &mut left)?);
            skip_field(source, &mut left, key.map_err(|_| Flaw::Record("a header has no key"))?)?;
            let value = take_length(source, &mut left)?;
            skip_field(source, &mut left, length_of(value)?)?;
        }
    }
    if left == 0 {
        Ok(Start { timestamp_delta, has_key: key_length >= 0 })
    } else {
        Err(Flaw::Record("it is longer than its fields"))
    }
}

/// Returns the bytes that a field of this length takes. −1 stands for null, which takes none.
#[inline]
fn length_of(length: i32) -> Result<usize, Flaw> {
    usize::try_from(length).or(if length == -1 { Ok(0) } else { Err(Flaw::Record("a length in it is negative")) })
}

#[inline]
fn take_length<S: Source>(source: &mut S, left: &mut usize) -> Result<i32, Flaw> {
    let mut bytes = source.peek(INT_BYTES_MAX)?;
    let available = bytes.len();
    let length = take_int(&mut bytes).ok_or(Flaw::Record(CUT_OFF))?;
    let used = available - bytes.len();
    skip_field(source, left, used)?;
    Ok(length)
}

#[inline]
fn skip_field<S: Source>(source: &mut S, left: &mut usize, count: usize) -> Result<(), Flaw> {
    *left = left.checked_sub(count).ok_or(Flaw::Record(TOO_SHORT))?;
    skip(source, count)
}

#[inline]
fn skip<S: Source>(source: &mut S, count: usize) -> Result<(), Flaw> {
    if source.skip(count)? { Ok(()) } else { Err(Flaw::Record(CUT_OFF)) }
}

#[cfg(test)]
#[path = "inspect_tests.rs"]
mod tests;
