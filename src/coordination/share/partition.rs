//! One share partition on its leader: a machine behind a lock, the fetches that wait for it, and its lease.
//!
//! Fetches wait in a queue, and each event wakes only the oldest. When that fetch ends and records are left, it wakes
//! the next. So one new record wakes one worker, however many wait.

use super::acknowledgements::Acknowledgement;
use super::error::ShareError;
use super::machine::Machine;
use super::memory::{self, PARTITION_BYTES};
use super::read_ahead::{ReadAhead, WantedRead};
use super::types::{Holdup, Rules, ShareStatistics, ShareTotals};
use highwater_ids::*;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_proto::metadata::RedriveJob;
use highwater_replica::partition::Partition;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// How long a request that the coordinator accepted proves that no other leader has confirmed a record. A new leader
/// waits this long before its first confirmation.
pub(super) const LEASE: Duration = Duration::from_millis(100);

/// The numbers that all share partitions of a broker add to.
#[derive(Default)]
pub(super) struct BrokerUsage {
    pub totals: Mutex<ShareTotals>,
}

pub struct SharePartition {
    pub(super) group: Arc<str>,
    pub(super) source: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    /// The group's tenure at the time of the load. In another one the state may have been reset.
    pub(super) tenure: u64,
    state: Mutex<PartitionState>,
    /// The machine's newest version that the coordinator has, or the reason why this share partition is closed.
    pub(super) stored: watch::Sender<Result<u64, ShareError>>,
    /// The signals for the driver.
    pub(super) changed: Notify,
    pub(super) has_dead_records: Notify,
    pub(super) has_deferred_records: Notify,
    pub(super) has_job: Notify,
    pub(super) wants_keys: Notify,
    pub(super) wants_read: [Notify; 2],
    usage: Arc<BrokerUsage>,
}

pub(super) struct PartitionState {
    pub phase: Phase,
    pub machine: Machine,
    pub rules: Rules,
    pub read_ahead: ReadAhead,
    /// The reads that the driver is to run, or is running: one for new records, and one for redeliveries.
    pub disk_reads: [Option<WantedRead>; 2],
    /// The failure of such a read, until a fetch has reported it.
    pub read_error: Option<ShareError>,
    /// The high watermark, or the last stable offset under `read_committed`.
    pub readable_end: Offset,
    /// Records below this offset may have been delivered before the load.
    pub inherited_end: Offset,
    pub lease: Option<Lease>,
    /// The waiting fetches by their tickets. Bound: one for each connection.
    pub waiters: BTreeMap<u64, Arc<Notify>>,
    pub used_at: Instant,
    pub counts: ShareTotals,
    pub dead_letter_error: Option<String>,
    /// Why the keys of the unfinished records are still unknown.
    pub key_problem: Option<String>,
    /// Unfinished offsets that were deleted from the log, until the driver has logged them.
    pub deleted_unreported: u64,
    pub holdup: Holdup,
    /// The last redrive, as the coordinator has last told it.
    pub job: Option<RedriveJob>,
    memory: highwater_budget::Lease,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Loading,
    Serving,
    Closed(ShareError),
}

/// The last request that the coordinator accepted from this leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub sent_at: Instant,
    pub answered_at: Instant,
}

impl Lease {
    /// Whether a fetch that `began` then may get records now. The first condition is the guarantee. The second keeps a
    /// fetch that waited through a pause of this process from using it.
    pub(crate) fn covers(&self, began: Instant, now: Instant) -> bool {
        began < self.sent_at + LEASE && now < self.answered_at + LEASE
    }
}

/// A change that its client must not be told of before it is stored.
pub struct Confirmation {
    stored: watch::Receiver<Result<u64, ShareError>>,
    version: u64,
}

impl Confirmation {
    pub async fn stored(mut self) -> Result<(), ShareError> {
        if bugs::is(Bug::ConfirmBeforeStore) {
            return Ok(());
        }
        let version = self.version;
        let seen = self.stored.wait_for(|stored| !matches!(stored, Ok(stored) if *stored < version)).await;
        seen.map_or(Err(ShareError::Unloaded), |stored| stored.clone().map(drop))
    }
}

impl SharePartition {
    pub(super) fn new(
        group: Arc<str>,
        source: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        tenure: u64,
        rules: Rules,
        usage: Arc<BrokerUsage>,
        memory: highwater_budget::Lease,
    ) -> SharePartition {
        let state = PartitionState {
            phase: Phase::Loading,
            machine: Machine::default(),
            rules,
            read_ahead: ReadAhead::default(),
            disk_reads: [None; 2],
            read_error: None,
            readable_end: Offset::ZERO,
            inherited_end: Offset::ZERO,
            lease: None,
            waiters: BTreeMap::new(),
            used_at: clock::now(),
            counts: ShareTotals::default(),
            dead_letter_error: None,
            key_problem: None,
            deleted_unreported: 0,
            holdup: Holdup::default(),
            job: None,
            memory,
        };
        SharePartition {
            group,
            source,
            leader_epoch,
            tenure,
            state: Mutex::new(state),
            stored: watch::Sender::new(Ok(0)),
            changed: Notify::new(),
            has_dead_records: Notify::new(),
            has_deferred_records: Notify::new(),
            has_job: Notify::new(),
            wants_keys: Notify::new(),
            wants_read: Default::default(),
            usage,
        }
    }

    /// Applies a member's acknowledgements at once. Even a repetition that changes nothing must wait for its
    /// confirmation, because the first attempt may not be stored yet.
    pub fn acknowledge(
        &self,
        member: &Arc<str>,
        acknowledgements: &[Acknowledgement],
        rules: &Rules,
    ) -> Result<Confirmation, ShareError> {
        self.update(|state| {
            match &state.phase {
                Phase::Loading => return Err(ShareError::NotLoaded),
                Phase::Closed(reason) => return Err(reason.clone()),
                Phase::Serving => state.configure(rules),
            }
            state.used_at = clock::now();
            state.machine.acknowledge(member, acknowledgements, rules, state.used_at).map_err(|error| match error {
                ShareError::NeverAcquired(offset) if offset < state.inherited_end => ShareError::NotHeld(offset),
                error => error,
            })?;
            state.wake_one();
            Ok(self.confirmation(state))
        })
    }

    /// Releases the records of a member that has closed its session, or is cut off. Returns `None` if none changed.
    pub(super) fn release_all(&self, member: &str, is_cut_off: bool) -> Option<Confirmation> {
        self.update(|state| {
            let before = state.machine.version();
            match is_cut_off {
                true => state.machine.abandon(Some(member), &state.rules, clock::now()),
                false => state.machine.release_all(member, &state.rules, clock::now()),
            }
            (state.machine.version() > before).then(|| {
                state.wake_one();
                self.confirmation(state)
            })
        })
    }

    pub(super) fn has_locks_of(&self, member: &str) -> bool {
        self.state.lock().machine.runs().held().any(|run| run.is_held_by(member))
    }

    pub(super) fn has_stranded(&self, member: &Arc<str>) -> bool {
        self.state.lock().machine.has_stranded(member)
    }

    /// Has the state written, because the response tells of a new or cancelled redrive.
    pub fn ask_for_news(&self) {
        self.update(|state| state.machine.raise_version());
    }

    pub(super) fn confirmation(&self, state: &PartitionState) -> Confirmation {
        Confirmation { stored: self.stored.subscribe(), version: state.machine.version() }
    }

    /// Gives up all locks and refuses further requests, but lets the driver store that. Returns `None`, and closes the
    /// share partition at once, if it was not serving.
    pub(super) fn retire(&self) -> Option<Confirmation> {
        let last_write = self.update(|state| {
            (state.phase == Phase::Serving).then(|| {
                state.machine.abandon(None, &state.rules, clock::now());
                state.machine.touch_locks();
                state.phase = Phase::Closed(ShareError::Unloaded);
                self.confirmation(state)
            })
        });
        if last_write.is_none() {
            self.close(&ShareError::Unloaded);
        }
        last_write
    }

    /// Fails all waiting requests, and ends the driver.
    pub(super) fn close(&self, reason: &ShareError) {
        let waiters = self.update(|state| {
            state.phase = Phase::Closed(reason.clone());
            state.read_ahead.clear();
            std::mem::take(&mut state.waiters)
        });
        self.stored.send_modify(|stored| *stored = Err(reason.clone()));
        for waiter in waiters.values() {
            waiter.notify_one();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.stored.borrow().is_err()
    }

    /// Follows the partition's log. Fails once this broker no longer leads in the epoch of the load.
    pub(super) fn follow_log(&self, state: &mut PartitionState) -> Result<(), ShareError> {
        let status = self.source.leader_status().filter(|status| status.leader_epoch == self.leader_epoch);
        let status = status.ok_or(ShareError::NotLeader)?;
        state.readable_end = if state.rules.read_committed { status.last_stable } else { status.high_watermark };
        if state.phase == Phase::Serving {
            if status.log_end < state.machine.end() {
                state.machine.truncate(status.log_end);
                state.read_ahead.clear();
            }
            state.deleted_unreported += state.machine.skip_deleted(status.log_start);
        }
        Ok(())
    }

    /// Returns `None` unless the state is loaded.
    pub(super) fn statistics(&self) -> Option<ShareStatistics> {
        let state = Some(self.state.lock()).filter(|state| state.phase == Phase::Serving)?;
        let (start, unfinished) = (state.machine.start(), state.machine.unfinished());
        let new = (state.readable_end - state.machine.end()).max(0);
        let retrying = state.machine.runs().available_from(start).filter(|run| run.delivery_count > 0);
        let retrying: i64 = retrying.map(|run| run.records()).sum();
        let waiting_redrive = state.machine.extras().redrive.as_ref().filter(|it| !it.problem.is_empty());
        Some(ShareStatistics {
            group: self.group.clone(),
            partition: self.source.id,
            topic: self.source.topic.clone(),
            start_offset: start,
            oldest_unfinished: (unfinished.total() + new > 0).then_some(start),
            waiting: (unfinished.available + new).unsigned_abs(),
            retrying: retrying.unsigned_abs(),
            locked: unfinished.acquired.unsigned_abs(),
            archiving: unfinished.archiving.unsigned_abs(),
            deferred: unfinished.deferred.unsigned_abs(),
            blocked: unfinished.blocked.unsigned_abs(),
            next_retry_in: state.machine.runs().next_due().map(|(at, _)| at.saturating_duration_since(clock::now())),
            is_stalled: state.machine.is_stalled(state.readable_end, &state.rules) || state.key_problem.is_some(),
            key_problem: state.key_problem.clone(),
            holdup: state.holdup,
            accepted: state.counts.accepted,
            redelivered: state.counts.redelivered,
            dead: state.counts.dead,
            waiting_fetches: state.waiters.len() as u64,
            dead_letter_error: state.dead_letter_error.clone(),
            redrive_problem: waiting_redrive.map(|it| it.problem.clone()),
        })
    }

    /// Runs `change` under the lock, and then gives the driver the work that follows from it.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut PartitionState) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.machine.version();
        let result = change(&mut state);
        let (is_changed, counts) = (state.machine.version() != before, state.machine.take_counts());
        let wants_keys = is_changed && state.machine.unread_keys().is_some();
        state.counts += counts;
        // Whole KiB change seldom, which spares the counter that all cores share.
        let bytes = PARTITION_BYTES + state.machine.memory_bytes() / 1_024 * 1_024;
        state.memory.resize(bytes);
        drop(state);
        if is_changed {
            self.changed.notify_one();
        }
        if wants_keys {
            self.wants_keys.notify_one();
        }
        if counts.deferred > 0 {
            self.has_deferred_records.notify_one();
        }
        if counts.dead > 0 {
            self.has_dead_records.notify_one();
        }
        if counts != ShareTotals::default() {
            *self.usage.totals.lock() += counts;
        }
        result
    }
}

impl PartitionState {
    pub(crate) fn configure(&mut self, rules: &Rules) {
        if rules.read_committed != self.rules.read_committed {
            self.read_ahead.clear();
        }
        self.rules = memory::affordable(rules, self.machine.unfinished().waiting(), self.memory.pool());
        self.machine.set_ordered(rules.is_ordered);
    }

    /// Wakes the oldest waiting fetch, if it could acquire a record.
    pub(crate) fn wake_one(&mut self) {
        if self.machine.has_work(self.readable_end, &self.rules)
            && let Some((_, waiter)) = self.waiters.pop_first()
        {
            waiter.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_covers_neither_a_later_fetch_nor_one_that_waited_through_a_pause() {
        let sent_at = clock::now();
        let slow = Lease { sent_at, answered_at: sent_at + 3 * LEASE };
        assert!(slow.covers(sent_at, slow.answered_at), "a slow coordinator must not stop delivery");
        assert!(!slow.covers(sent_at + LEASE, slow.answered_at));
        assert!(!slow.covers(sent_at, slow.answered_at + LEASE));
    }
}
