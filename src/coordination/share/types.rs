//! The plain data of share partitions.

use highwater_ids::*;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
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
    /// The rest of a batch may take their number up to this.
    pub unfinished_with_batch_max: i64,
    pub allows_renew: bool,
    pub read_committed: bool,
    pub has_dead_letter_topic: bool,
    /// The wait before the first retry; zero if records come again at once.
    pub backoff: Duration,
    pub backoff_max: Duration,
    pub is_ordered: bool,
    /// A partition hands out no new records while this many wait for a retry or for their key.
    pub deferred_max: i64,
}

impl Rules {
    /// Whether records may have to wait, so that they are delivered out of the order of their offsets.
    pub fn defers(&self) -> bool {
        self.is_ordered || !self.backoff.is_zero()
    }

    pub(crate) fn longest_backoff(&self) -> Duration {
        self.backoff_max.max(self.backoff)
    }
}

/// Stands for a record's key. Two keys with one hash only wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash(pub u64);

impl KeyHash {
    pub(crate) fn of(key: &[u8]) -> KeyHash {
        KeyHash(BuildHasherDefault::<DefaultHasher>::default().hash_one(key))
    }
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
    /// Records that began a back-off.
    pub deferred: u64,
    /// Dead records that a redrive made available again.
    pub revived: u64,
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
        self.deferred += more.deferred;
        self.revived += more.revived;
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
    /// Records that wait for a retry.
    pub deferred: u64,
    /// Records that wait for an earlier record of their key.
    pub blocked: u64,
    pub next_retry_in: Option<Duration>,
    /// The partition takes no new records, because too many are deferred or blocked, or for `key_problem`.
    pub is_stalled: bool,
    /// Why an ordered group does not know the keys of its unfinished records.
    pub key_problem: Option<String>,
    pub holdup: Holdup,
    /// This count and the next two begin when this broker loads the partition.
    pub accepted: u64,
    pub redelivered: u64,
    pub dead: u64,
    pub waiting_fetches: u64,
    pub dead_letter_error: Option<String>,
    pub redrive_problem: Option<String>,
}

/// The records that have been deferred or blocked for longest. It is up to a second old.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holdup {
    /// The timestamps of the records with the lowest offsets.
    pub oldest_deferred_ms: Option<i64>,
    pub oldest_blocked_ms: Option<i64>,
    pub blocker: Option<Blocker>,
}

/// The record whose key blocks the most others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blocker {
    pub offset: Offset,
    /// "waiting", "locked", "deferred" or "dead".
    pub state: &'static str,
    pub delivery_count: i16,
    pub blocked: u64,
    /// The time that its lock has left, if no member can acknowledge the record.
    pub orphaned_for: Option<Duration>,
}
