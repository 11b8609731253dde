//! The stored state of a share group in one partition, as the partition's leader and the group's coordinator exchange it.

pub mod patch;
pub mod redrive;
pub mod sent_marks;

use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_proto::metadata::PartitionKey;
use std::ops::Range;
use uuid::Uuid;

/// The start offset of a partition that the group has not begun. Its leader applies `share.auto.offset.reset`.
pub const NO_START: Offset = Offset(-1);
/// The most runs in a state that is written or stored as a whole.
pub const RUNS_MAX: usize = 25_000;
/// The tagged field of a partition in WriteShareGroupState that numbers the writes since the last read. It holds a
/// big-endian `u64`.
pub const SEQUENCE_TAG: i32 = 10_000;
/// The tagged field of a partition that holds a protobuf `ShareState`, in a write and in the responses to reads and
/// writes. In a write, and in the response to a read, it takes the place of Kafka's state batches.
pub const STATE_TAG: i32 = 10_001;

/// Consecutive records with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRun {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub state: RunState,
    pub delivery_count: i16,
    /// For available records, the end of their back-off in milliseconds since 1970. For acquired ones, how long their
    /// lock lasted at the time of the write. Otherwise 0.
    pub time_ms: i64,
}

impl StoredRun {
    pub fn offsets(&self) -> Range<Offset> {
        self.first..Offset(self.last.0.saturating_add(1))
    }

    /// Whether Kafka's messages can express the run.
    pub fn is_plain(&self) -> bool {
        self.time_ms == 0 && self.state != RunState::Acquired
    }

    /// Whether `next` has the same state, and begins where this run ends.
    pub fn is_continued_by(&self, next: &StoredRun) -> bool {
        *next == StoredRun { first: self.offsets().end, last: next.last, ..*self }
    }
}

/// The states that are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    Available,
    /// Only ordered groups store their locks. Others store an acquired record as available.
    Acquired,
    Acknowledged,
    /// The record waits to be written to the dead-letter topic.
    Archiving,
    Archived,
}

impl RunState {
    /// Returns Kafka's number for the state.
    pub fn code(self) -> i8 {
        match self {
            RunState::Available => 0,
            RunState::Acquired => 1,
            RunState::Acknowledged => 2,
            RunState::Archiving => 3,
            RunState::Archived => 4,
        }
    }

    pub fn from_code(code: i8) -> Option<RunState> {
        let all =
            [RunState::Available, RunState::Acquired, RunState::Acknowledged, RunState::Archiving, RunState::Archived];
        all.into_iter().find(|state| state.code() == code)
    }

    pub fn is_finished(self) -> bool {
        matches!(self, RunState::Acknowledged | RunState::Archived)
    }
}

pub fn key_of(partition: TopicPartition) -> PartitionKey {
    PartitionKey { topic_id: partition.topic.0.as_bytes().to_vec(), partition: partition.partition }
}

/// Returns `None` if the key is absent or malformed.
pub fn partition_of(key: &Option<PartitionKey>) -> Option<TopicPartition> {
    let key = key.as_ref()?;
    Some(TopicPartition::new(TopicId(Uuid::from_slice(&key.topic_id).ok()?), key.partition))
}

/// Returns the difference of each number from the one before. Small numbers take few bytes in protobuf.
pub fn to_steps(numbers: impl IntoIterator<Item = i64>) -> Vec<i64> {
    let mut before = 0i64;
    numbers.into_iter().map(|number| number.wrapping_sub(std::mem::replace(&mut before, number))).collect()
}

/// Shortens repetitions. A zero begins three numbers, whose others are a value and its count.
pub fn folded<T: Copy + PartialEq + From<u16>>(numbers: &[T]) -> Vec<T> {
    let mut short = Vec::new();
    for same in numbers.chunk_by(T::eq).flat_map(|same| same.chunks(u16::MAX.into())) {
        if same.len() > 3 || same[0] == T::from(0) {
            short.extend([T::from(0), same[0], T::from(same.len() as u16)]);
        } else {
            short.extend_from_slice(same);
        }
    }
    short
}

/// Reverses [`folded`], for up to 65,535 numbers.
pub fn unfolded<T: Copy + Into<i64>>(short: &[T]) -> Vec<i64> {
    let mut short = short.iter().map(|number| -> i64 { (*number).into() });
    let runs = std::iter::from_fn(|| match short.next()? {
        0 => Some(std::iter::repeat_n(short.next()?, usize::try_from(short.next()?).ok()?)),
        number => Some(std::iter::repeat_n(number, 1)),
    });
    runs.flatten().take(u16::MAX.into()).collect()
}

pub fn from_steps(steps: &[i64]) -> impl Iterator<Item = i64> {
    steps.iter().scan(0i64, |sum, step| {
        *sum = sum.wrapping_add(*step);
        Some(*sum)
    })
}
