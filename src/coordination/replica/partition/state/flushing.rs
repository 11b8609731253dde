//! Decides when a log is flushed and which of its records count as stored. Keeps its flushes apart.
//!
//! Group commit still works: appends during a flush share the next one, which is queued as soon as this one ends.

use super::actions::PendingActions;
use crate::leader::{Ends, LeaderState};
use highwater_config::topic::Durability;
use highwater_ids::{BrokerId, Offset};
use highwater_log::config::WritePath;
use highwater_log::partition::flush::FlushTask;
use highwater_log::partition::log::PartitionLog;
use highwater_platform::clock;
use highwater_records::control::{Outcome, marker_in};
use highwater_records::validate::ValidBatches;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// A follower writes through the page cache for this long after a consumer has read from it.
const CONSUMER_REMEMBERED: Duration = Duration::from_secs(60);

/// Dropped when the flush that it waits for has ended.
pub(crate) type Waiter = mpsc::Sender<()>;

/// The flushes of one log. Invariants:
/// - At most one is under way, see [`highwater_log::disk::flusher::Flushable`].
/// - With synced acks, only records below the log's durable end count for the high watermark.
/// - In page-cache mode too, an abort counts only once it is durable. If a power cut took only the marker, the producer's
///   next transaction would commit the aborted records.
pub(crate) struct Flushing {
    durability: Durability,
    /// The offsets among which the markers of aborts may be unsynced, in page-cache mode.
    aborts: Range<Offset>,
    under_way: bool,
    is_paused: bool,
    /// Another flush was asked for while one was under way.
    again: bool,
    /// Wait for the next flush. Bound: one for each round of this log's fetcher.
    waiting: Vec<Waiter>,
    /// Wait for the flush under way.
    served: Vec<Waiter>,
    /// The followers that have fetched since the first append whose flush is still put off, by their places.
    fetched_by: Option<u64>,
    /// When the next flush was asked for, and the one under way.
    asked_at: [Option<Instant>; 2],
    /// When a consumer last read from this replica as a follower.
    consumed_at: Option<Instant>,
}

impl Flushing {
    pub(super) fn new(durability: Durability) -> Flushing {
        let (waiting, served) = (Vec::new(), Vec::new());
        Flushing {
            durability,
            aborts: Range::default(),
            under_way: false,
            is_paused: false,
            again: false,
            waiting,
            served,
            fetched_by: None,
            asked_at: [None; 2],
            consumed_at: None,
        }
    }

    pub(crate) fn durability(&self) -> Durability {
        self.durability
    }

    /// Returns the previous durability if it differs.
    pub(crate) fn configure(&mut self, durability: Durability) -> Option<Durability> {
        Some(std::mem::replace(&mut self.durability, durability)).filter(|before| *before != durability)
    }

    /// Returns the way to the disk for a leader's append. Records that are acknowledged before their flush must survive
    /// the end of this process. None go past the page cache, because consumers that are a little behind read it.
    ///
    /// Direct writes on leaders would save only a tenth of the CPU time.
    pub(crate) fn write_path_of_leader(&self, acks: i16) -> WritePath {
        if self.durability == Durability::Sync && acks == -1 { WritePath::Deferred } else { WritePath::PageCache }
    }

    /// Returns the way to the disk for a follower's append.
    pub(crate) fn write_path_of_follower(&self) -> WritePath {
        let is_recent = |at: Instant| clock::now().saturating_duration_since(at) < CONSUMER_REMEMBERED;
        match self.durability {
            Durability::PageCache => WritePath::PageCache,
            Durability::Sync if self.consumed_at.is_some_and(is_recent) => WritePath::Deferred,
            Durability::Sync => WritePath::Direct,
        }
    }

    pub(crate) fn note_consumer(&mut self, now: Instant) {
        self.consumed_at = Some(now);
    }

    /// Returns the end of the log, and the end of the part that counts for the high watermark.
    pub(crate) fn ends(&self, log: &PartitionLog) -> Ends {
        let end = log.log_end();
        let counted = match self.durability {
            Durability::Sync => log.durable_end(),
            Durability::PageCache if self.must_sync(log) => log.durable_end().max(self.aborts.start),
            Durability::PageCache => end,
        };
        Ends { log: end, counted: counted.min(end) }
    }

    /// Notes the markers of aborts among batches that are about to be appended.
    pub(crate) fn expect_aborts(&mut self, log: &PartitionLog, records: &ValidBatches) {
        for batch in records.batches.iter().filter(|batch| batch.header.is_control()) {
            if marker_in(&batch.header, batch.of(&records.bytes)).is_some_and(|it| it.outcome == Outcome::Abort) {
                let end = log.log_end();
                let start = if log.durable_end() < self.aborts.end { self.aborts.start.min(end) } else { end };
                // A leader's marker has no offset yet.
                self.aborts = start..batch.header.end_offset().max(end + 1);
            }
        }
    }

    /// Whether the newest records count only after a flush.
    pub(crate) fn must_sync(&self, log: &PartitionLog) -> bool {
        self.durability == Durability::Sync || log.durable_end() < self.aborts.end
    }

    /// Whether records below `end` need a flush before they count.
    pub(crate) fn is_needed_for(&self, log: &PartitionLog, end: Offset) -> bool {
        self.must_sync(log) && log.durable_end() < end
    }

    /// Whether a leader must queue a flush after an append at `base`. That holds after a retry or a failed append too:
    /// an earlier flush may have failed temporarily, and nothing else would queue another.
    pub(crate) fn is_due_after_append(&self, log: &PartitionLog, base: Offset) -> bool {
        match self.durability {
            Durability::Sync => log.durable_end() < log.log_end(),
            Durability::PageCache => log.has_rolled_at(base) || self.must_sync(log),
        }
    }

    /// Puts off the flush of a leader's append until [`Flushing::is_due_after_fetches`].
    ///
    /// If a follower does not fetch, the next tick flushes.
    pub(crate) fn put_off(&mut self) {
        self.fetched_by.get_or_insert(0);
    }

    /// Notes that a follower is being sent records.
    pub(crate) fn note_fetch(&mut self, leader: &LeaderState, follower: BrokerId) {
        if let Some(fetched_by) = &mut self.fetched_by {
            *fetched_by |= leader.followers().position(|it| it.broker == follower).map_or(0, bit_of);
        }
    }

    /// Returns true once, when all followers that the high watermark waits for have fetched. No ack could have come
    /// sooner, because the last of them only begins its own flush now. The leader's flush then has more records.
    pub(crate) fn is_due_after_fetches(&mut self, leader: &LeaderState) -> bool {
        let have_all_fetched = |fetched_by: &mut u64| {
            let mut others = leader.followers().enumerate();
            others.all(|(place, it)| *fetched_by & bit_of(place) != 0 || !leader.is_in_isr(it.broker))
        };
        let is_due = self.fetched_by.take_if(have_all_fetched).is_some();
        if is_due {
            self.asked_at[0].get_or_insert_with(clock::now);
        }
        is_due
    }

    /// Returns how long the records of the flush under way have waited for the disk.
    pub(crate) fn time_since_asked(&self) -> Duration {
        self.asked_at[1].map_or(Duration::ZERO, |at| clock::now().saturating_duration_since(at))
    }

    /// Has a page-cache topic synced if it exceeds `flush.messages` or `flush.ms`. Returns whether the next tick must
    /// look again.
    pub(crate) fn keep_limits(&self, log: &PartitionLog, now_ms: i64, actions: &mut PendingActions) -> bool {
        let has_limits = self.durability == Durability::PageCache;
        actions.flush |= has_limits && log.exceeds_flush_limits(now_ms);
        has_limits && log.waits_for_flush_ms()
    }

    /// Whether records wait for a flush although none is under way. One may have failed temporarily.
    pub(crate) fn is_stalled(&self, log: &PartitionLog) -> bool {
        !self.under_way && !log.is_offline() && self.is_needed_for(log, log.log_end())
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.under_way
    }

    /// No flush begins during a pause. The caller queues one afterwards.
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub(crate) fn wait(&mut self, waiter: Waiter) {
        self.waiting.push(waiter);
    }

    /// Returns whether a flush is under way, and then asks for another one after it.
    pub(crate) fn repeat_if_under_way(&mut self) -> bool {
        self.again |= self.under_way;
        self.under_way
    }

    /// Begins a flush. If one is under way, another is begun after it. If there is nothing to flush, returns the
    /// waiters, which need not wait.
    #[must_use = "dropped once no lock is held"]
    pub(crate) fn begin(&mut self, log: Option<&mut PartitionLog>) -> (Option<FlushTask>, Vec<Waiter>) {
        if self.repeat_if_under_way() || self.is_paused {
            return (None, Vec::new());
        }
        let task = log.and_then(|log| match self.durability {
            Durability::Sync => log.begin_flush(),
            Durability::PageCache if self.must_sync(log) || log.exceeds_flush_limits(clock::wall_ms()) => {
                log.begin_flush()
            }
            Durability::PageCache => log.begin_flush_of_sealed(),
        });
        if task.is_some() {
            self.note_begun();
        } else {
            self.asked_at[0] = None;
        }
        (task, std::mem::take(&mut self.waiting))
    }

    /// Begins a flush through the journal, if that suffices.
    pub(crate) fn begin_journaled(&mut self, log: &mut PartitionLog) -> Option<FlushTask> {
        if self.durability != Durability::Sync || self.under_way || self.is_paused {
            return None;
        }
        let task = log.begin_journaled_flush()?;
        self.note_begun();
        Some(task)
    }

    fn note_begun(&mut self) {
        (self.under_way, self.served) = (true, std::mem::take(&mut self.waiting));
        self.asked_at = [None, Some(self.asked_at[0].unwrap_or_else(clock::now))];
        self.fetched_by = None;
    }

    /// Ends the flush. Returns whether another was asked for, and the waiters of this one.
    #[must_use = "dropped once no lock is held"]
    pub(crate) fn end(&mut self) -> (bool, Vec<Waiter>) {
        assert!(self.under_way, "only a flush that has begun ends");
        self.under_way = false;
        (std::mem::take(&mut self.again), std::mem::take(&mut self.served))
    }

    /// Returns the waiters of the next flush, which will not come because the flusher has stopped.
    #[must_use = "dropped once no lock is held"]
    pub(crate) fn give_up(&mut self) -> Vec<Waiter> {
        std::mem::take(&mut self.waiting)
    }
}

/// Followers beyond 64 share their bits, which can only bring a flush forward.
fn bit_of(place: usize) -> u64 {
    1 << (place % 64)
}
