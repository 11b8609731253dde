//! The plain data of schedules.

use highwater_ids::{Offset, TopicPartition};
use highwater_records::error::RecordError;
use highwater_replica::error::PartitionError;
use highwater_transfer::lookup::LookupError;
use std::sync::Arc;
use std::time::Duration;

/// A pending record. Records are delivered in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub due_ms: i64,
    pub offset: Offset,
}

impl Entry {
    /// Returns the place before all records that are due at this time.
    pub(crate) fn first_at(due_ms: i64) -> Entry {
        Entry { due_ms, offset: Offset(i64::MIN) }
    }
}

/// The reason why a leader has to load its schedule again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScheduleError {
    #[error("cannot use the schedule's log: {0}")]
    Log(#[from] PartitionError),
    #[error("the schedule's log has a malformed batch: {0}")]
    Batch(#[from] RecordError),
    #[error("the schedule's index at offset {0} is missing or malformed")]
    Index(Offset),
    #[error("records were purged")]
    Purged,
    #[error("this broker does not lead the partition any more")]
    Deposed,
}

impl From<LookupError> for ScheduleError {
    fn from(error: LookupError) -> ScheduleError {
        PartitionError::from(error).into()
    }
}

/// One partition of a schedule topic, as its leader sees it. It is up to a second old.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleStatistics {
    pub partition: TopicPartition,
    pub topic: Arc<str>,
    /// The records that the target does not have yet; `None` while the leader loads them.
    pub scheduled: Option<u64>,
    /// The offsets that `scheduled` does not cover: the newest, and those behind an open transaction.
    pub uncounted: std::ops::Range<Offset>,
    /// How long an open transaction has held back the first of them.
    pub held_for: Duration,
    pub next_due_ms: Option<i64>,
    /// The timestamp of the pending record with the lowest offset.
    pub oldest_ms: Option<i64>,
    /// How long the next record has been due, while this leader had it.
    pub late: Duration,
    pub is_paused: bool,
    /// Why records cannot be delivered.
    pub problem: Option<String>,
}
