//! The history of the compacted topics: the writes to each key, and the copies of the logs that were found at the end.

use super::{Place, Value};

/// A record's key. Each key has one writer, so the order of its writes is known.
pub type Key = u64;

/// Tells whether a write must be visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The write was acked, or its transaction was committed.
    Committed,
    /// Nobody asked to commit the write's transaction, or its producer was fenced before that.
    Aborted,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Value(Value),
    Tombstone,
    /// Bytes that no producer sent.
    Corrupt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Key,
    pub content: Content,
}

impl Row {
    pub fn of_bytes(key: Option<&[u8]>, payload: Option<&[u8]>) -> Row {
        let Some(key) = key.and_then(|key| str::from_utf8(key).ok()?.parse().ok()) else {
            return Row { key: Key::MAX, content: Content::Corrupt };
        };
        let content = match payload {
            Some(payload) => Value::of_payload(payload).map_or(Content::Corrupt, Content::Value),
            None => Content::Tombstone,
        };
        Row { key, content }
    }

    pub fn payload(&self) -> Option<Vec<u8>> {
        match self.content {
            Content::Value(value) => Some(value.payload()),
            Content::Tombstone | Content::Corrupt => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct KeyWrite {
    pub place: Place,
    pub row: Row,
    pub sent_ms: u32,
    pub fate: Fate,
}

/// The committed records of one partition, as a replica's disk or a consumer has them.
#[derive(Clone, Debug)]
pub struct TableCopy {
    /// The node or the consumer.
    pub holder: String,
    pub place: Place,
    /// The rows with their offsets, in order.
    pub rows: Vec<(i64, Row)>,
    /// Whether a consumer read for longer than `delete.retention.ms`, and so may have missed tombstones.
    pub may_miss_deletions: bool,
}

#[derive(Clone, Debug, Default)]
pub struct TableHistory {
    /// The writes outside of transactions, in the order of their sends.
    pub writes: Vec<KeyWrite>,
    pub copies: Vec<TableCopy>,
}

impl std::fmt::Display for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Content::Value(value) => value.fmt(f),
            Content::Tombstone => f.write_str("tombstone"),
            Content::Corrupt => f.write_str("corrupt"),
        }
    }
}
