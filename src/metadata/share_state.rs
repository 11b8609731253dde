//! The stored state of a share group in one partition, as the partition's leader and the group's coordinator exchange it.

use highwater_ids::Offset;

/// The start offset of a partition that the group has not begun. Its leader applies `share.auto.offset.reset`.
pub const NO_START: Offset = Offset(-1);
/// The most runs in the state of one partition.
pub const RUNS_MAX: usize = 25_000;
/// The tagged field of a partition in WriteShareGroupState that numbers the writes since the last read. It holds a
/// big-endian `u64`.
pub const SEQUENCE_TAG: i32 = 10_000;

/// Consecutive records with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRun {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub state: RunState,
    pub delivery_count: i16,
}

/// The states that are stored. An acquired record is stored as available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    Available,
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
            RunState::Acknowledged => 2,
            RunState::Archiving => 3,
            RunState::Archived => 4,
        }
    }

    pub fn from_code(code: i8) -> Option<RunState> {
        let all = [RunState::Available, RunState::Acknowledged, RunState::Archiving, RunState::Archived];
        all.into_iter().find(|state| state.code() == code)
    }

    pub fn is_finished(self) -> bool {
        matches!(self, RunState::Acknowledged | RunState::Archived)
    }
}
