//! The plain data of share partitions.

use futures::future::BoxFuture;
use highwater_ids::*;
use highwater_replica::partition::Partition;
use std::ops::{AddAssign, Range};
use std::sync::Arc;
use std::time::Duration;

/// The configs of a group that decide about its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    pub lock_duration: Duration,
    pub delivery_limit: i16,
    /// A partition hands out no new records while this many are unfinished.
    pub unfinished_max: i64,
    pub allows_renew: bool,
    pub read_committed: bool,
    pub has_dead_letter_topic: bool,
}

/// Records that a fetch has locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    /// Includes this delivery.
    pub delivery_count: i16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeathCause {
    Rejected,
    DeliveryLimit,
}

/// Neighbouring records that wait for their dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadRun {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub cause: DeathCause,
}

pub struct DeadRecords {
    pub(crate) group: Arc<str>,
    pub(crate) source: Arc<Partition>,
    /// In ascending order.
    pub(crate) runs: Vec<DeadRun>,
}

/// Writes dead letters (KIP-1191).
pub trait DeadLetterSink: Send + Sync + 'static {
    /// The error is a sentence for the operator, and the caller tries again.
    fn write(&self, records: DeadRecords) -> BoxFuture<'_, Result<LetterOutcome, String>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterOutcome {
    /// All in-sync replicas have the letters.
    Written,
    /// The records need no letters, for this reason.
    GivenUp(&'static str),
}

/// Counts of records, but for `refused_sessions`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareTotals {
    pub acquired: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub expired: u64,
    pub redelivered: u64,
    /// Records that were rejected, or reached the delivery limit.
    pub dead: u64,
    pub dead_letters: u64,
    /// Offsets that retention or a purge deleted while they waited for a delivery.
    pub deleted: u64,
    pub refused_sessions: u64,
}

impl AddAssign for ShareTotals {
    fn add_assign(&mut self, more: ShareTotals) {
        self.acquired += more.acquired;
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.renewed += more.renewed;
        self.expired += more.expired;
        self.redelivered += more.redelivered;
        self.dead += more.dead;
        self.dead_letters += more.dead_letters;
        self.deleted += more.deleted;
        self.refused_sessions += more.refused_sessions;
    }
}

/// One share partition, as its leader sees it.
///
/// The leader learns of a reset only when the group has a member again. So while a group is empty, the offsets and
/// `waiting` may be out of date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStatistics {
    pub group: Arc<str>,
    pub partition: TopicPartition,
    pub topic: Arc<str>,
    pub start_offset: Offset,
    /// `None` if all readable records are finished.
    pub oldest_unfinished: Option<Offset>,
    /// Records that a fetch could acquire.
    pub waiting: u64,
    /// The waiting records that were delivered before.
    pub retrying: u64,
    pub locked: u64,
    /// Records whose dead letters are not written yet.
    pub archiving: u64,
    /// This count and the next two begin when this broker loads the partition.
    pub accepted: u64,
    pub redelivered: u64,
    pub dead: u64,
    pub waiting_fetches: u64,
    pub dead_letter_error: Option<String>,
}
