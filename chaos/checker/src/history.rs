//! The operations of the clients and their results, which the checker judges. Times are milliseconds since the run
//! began.
//!
//! A value names one record, by its producer and by its number among that producer's records. The payload is derived
//! from the value, so that every reader notices if it was damaged on its way.

use crate::chance::mix;
use std::collections::BTreeMap;

mod append;
pub mod queue;
pub mod table;
mod text;
pub mod transactions;

/// Index into [`History::places`]: one partition of one topic.
pub type Place = u16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u64);

const SEQUENCE_BITS: u32 = 40;
/// The least and greatest length of a payload, which holds the value and padding.
const PAYLOAD_BYTES: (u64, u64) = (16, PAYLOAD_BYTES_MAX);
pub const PAYLOAD_BYTES_MAX: u64 = 400;

impl Value {
    pub fn new(producer: u16, sequence: u64) -> Value {
        Value((u64::from(producer) << SEQUENCE_BITS) | sequence)
    }

    pub fn producer(self) -> u16 {
        u16::try_from(self.0 >> SEQUENCE_BITS).unwrap_or(u16::MAX)
    }

    pub fn sequence(self) -> u64 {
        self.0 & ((1 << SEQUENCE_BITS) - 1)
    }

    pub fn payload(self) -> Vec<u8> {
        let length = PAYLOAD_BYTES.0 + mix(self.0) % (PAYLOAD_BYTES.1 - PAYLOAD_BYTES.0);
        let length = usize::try_from(length).expect("a few hundred");
        let mut bytes = self.0.to_be_bytes().to_vec();
        let mut word = self.0;
        while bytes.len() < length {
            word = mix(word.wrapping_add(1));
            bytes.extend(word.to_be_bytes());
        }
        bytes.truncate(length);
        bytes
    }

    /// Returns the value of a payload, or `None` if these are not exactly the bytes that were sent.
    pub fn of_payload(bytes: &[u8]) -> Option<Value> {
        let value = Value(u64::from_be_bytes(bytes.get(..8)?.try_into().ok()?));
        (value.payload() == bytes).then_some(value)
    }
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "p{}/{}", self.producer(), self.sequence())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlaceName {
    pub topic: String,
    pub partition: i32,
    /// Whether records are acked without fdatasync. They may be lost if the power of all nodes is cut at once.
    pub page_cache: bool,
}

impl std::fmt::Display for PlaceName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promise {
    pub name: &'static str,
    /// Each value appears once, because the producer is idempotent and patient. (When a message times out, librdkafka
    /// begins with a new producer id. It may then send a value again that it already sent under the old id. Each of
    /// those batches is there once, as the comparison of the logs checks, but their values may not be.)
    pub once: bool,
    /// An acked record stays, because the producer uses acks=all.
    pub kept: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No answer, or an error that does not tell whether the record was appended.
    Unknown,
    /// The record never left the client.
    Failed,
    /// Acked at this offset, which is below zero if the broker told none.
    Acked(i64),
}

/// One record sent. Sequences of a producer grow in the order of its sends.
#[derive(Clone, Copy, Debug)]
pub struct Send {
    pub value: Value,
    pub place: Place,
    pub sent_ms: u32,
    /// When the outcome was known; 0 while it is unknown.
    pub done_ms: u32,
    pub outcome: Outcome,
}

/// One record that was read. `value` is `None` if the payload is not one that was sent.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub place: Place,
    pub offset: i64,
    pub value: Option<Value>,
    pub at_ms: u32,
}

#[derive(Clone, Debug, Default)]
pub struct Reader {
    pub name: String,
    /// In the order of polls.
    pub reads: Vec<Read>,
    /// Errors which say that the reader's position is not in the log: (time, message).
    pub resets: Vec<(u32, String)>,
}

/// A short read that began in the old part of a log.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub place: Place,
    /// The offset that the reader asked for.
    pub from: i64,
    pub is_read_committed: bool,
    pub began_ms: u32,
    pub reads: Vec<Read>,
    /// The error which says that the offset is not in the log.
    pub reset: Option<String>,
}

/// A group's offset as a mirror told it.
#[derive(Clone, Copy, Debug)]
pub struct OffsetSighting {
    pub group: &'static str,
    pub place: Place,
    pub offset: i64,
    /// The end of the mirror's longest replica, a moment later.
    pub log_end: i64,
    pub at_ms: u32,
}

/// A member's commit of one place.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// Index into [`History::members`].
    pub member: usize,
    pub place: Place,
    pub offset: i64,
    pub asked_ms: u32,
    /// When it was answered without an error. Without an answer, the commit may count or not.
    pub done_ms: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The ownership has not ended, as far as is known.
    Open,
    /// The member gave the place up, or left the group.
    Revoked,
    /// The member was told that the group went on without it.
    Lost,
}

/// The time for which a member owned one place, as the member itself was told.
#[derive(Clone, Copy, Debug)]
pub struct Ownership {
    /// Index into [`History::members`].
    pub member: usize,
    pub place: Place,
    pub from_ms: u32,
    /// For an open ownership, the time of the member's last poll.
    pub until_ms: u32,
    pub end: End,
    /// The offset of the first record that the member read.
    pub began: Option<i64>,
}

/// A member that did not poll, from the poll before to the end of the poll after.
#[derive(Clone, Copy, Debug)]
pub struct Hang {
    /// Index into [`History::members`].
    pub member: usize,
    /// Whether the member was told to hang. Otherwise a commit that nobody answered held it up.
    pub is_meant: bool,
    pub from_ms: u32,
    pub until_ms: u32,
}

/// The whole history of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub places: Vec<PlaceName>,
    /// The producers' promises, by producer number.
    pub promises: Vec<Promise>,
    pub sends: Vec<Send>,
    /// Readers that assigned all places to themselves while the faults went on. Each reads every place from its
    /// beginning, and never seeks.
    pub readers: Vec<Reader>,
    /// The members of the group.
    pub members: Vec<Reader>,
    pub commits: Vec<Commit>,
    pub ownerships: Vec<Ownership>,
    pub hangs: Vec<Hang>,
    /// The group's committed offsets at the end.
    pub committed: BTreeMap<Place, i64>,
    /// Every record that is in the logs at the end, by offset.
    pub last: Reader,
    /// The high watermarks at the end, as told by the leaders.
    pub high_watermarks: BTreeMap<Place, i64>,
    /// The same for the places of all workloads. `high_watermarks` has only those of the plain workload.
    pub ends: BTreeMap<Place, i64>,
    pub samples: Vec<Sample>,
    pub offset_sightings: Vec<OffsetSighting>,
    pub table: table::TableHistory,
    pub transactions: transactions::TransactionHistory,
    pub queue: queue::QueueHistory,
}

impl History {
    pub fn place(&self, place: Place) -> &PlaceName {
        &self.places[usize::from(place)]
    }

    pub fn promise(&self, value: Value) -> Option<&Promise> {
        self.promises.get(usize::from(value.producer()))
    }

    /// Removes the page-cache topics, after the power of all nodes was cut at once. They may have lost acked records,
    /// and were deleted.
    pub fn forget_page_cache(&mut self) {
        let History { places, sends, readers, members, commits, ownerships, samples, .. } = self;
        let kept = |place: Place| !places[usize::from(place)].page_cache;
        sends.retain(|send| kept(send.place));
        for reader in readers.iter_mut().chain(members) {
            reader.reads.retain(|read| kept(read.place));
            // The client does not tell which place these errors belong to.
            reader.resets.clear();
        }
        commits.retain(|commit| kept(commit.place));
        ownerships.retain(|ownership| kept(ownership.place));
        samples.retain(|sample| kept(sample.place));
        self.committed.retain(|place, _| kept(*place));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_its_values_and_a_flipped_bit_is_noticed() {
        let value = Value::new(3, 12_345);
        assert_eq!((value.producer(), value.sequence(), value.to_string()), (3, 12_345, "p3/12345".into()));
        let mut payload = value.payload();
        assert_eq!(Value::of_payload(&payload), Some(value));
        let end = payload.len() - 1;
        payload[end] ^= 1;
        assert_eq!(Value::of_payload(&payload), None);
        assert_eq!(Value::of_payload(b"short"), None);
    }
}
