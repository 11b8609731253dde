//! Flushes of a partition's log. On a leader the end of a flush may raise the high watermark, and so acknowledge a
//! produce. A follower flushes before its next fetch, because that fetch is the acknowledgement.
//!
//! A move to another log directory happens between two flushes. The partition keeps its role, and its requests only
//! wait for the switch.

use super::Partition;
use super::state::actions::PendingActions;
use highwater_config::topic::Durability;
use highwater_ids::Offset;
use highwater_log::disk::flusher::Flushable;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_log::disk::folder_set::FolderSet;
use highwater_log::disk::folder_set::copy::{LogCopy, Pace};
use highwater_log::error::MoveError;
use highwater_log::partition::flush::FlushTask;
use highwater_log::partition::log::PartitionLog;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long the journal's thread waits for one partition. All logs of the disk wait with it.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(2);
/// The most bytes of records that are copied under the lock.
const SWITCH_BYTES_MAX: u64 = 4 << 20;

/// No method uses `Partition::update`, because the tasks that wait for a flush are released last of all, when no
/// lock is held.
impl Flushable for Partition {
    fn plan_flush(&self) -> Option<u64> {
        let Some(mut state) = self.state.try_lock_for(LOCK_WAIT_MAX) else { return Some(u64::MAX) };
        if state.flushing.repeat_if_under_way() {
            self.queued_for_flush.store(false, Ordering::Release);
            return None;
        }
        // A page-cache topic syncs whole segments.
        let synced = state.log.as_ref().filter(|log| state.flushing.must_sync(log));
        Some(synced.map_or(u64::MAX, PartitionLog::unflushed_bytes))
    }

    fn begin_journaled_flush(&self) -> Option<FlushTask> {
        let state = &mut *self.state.try_lock_for(LOCK_WAIT_MAX)?;
        let task = state.flushing.begin_journaled(state.log.as_mut()?)?;
        // Cleared under the lock, so that every later append queues another flush.
        self.queued_for_flush.store(false, Ordering::Release);
        Some(task)
    }

    fn is_busy(&self) -> bool {
        self.state.try_lock_for(LOCK_WAIT_MAX).is_none()
    }

    fn begin_flush(&self) -> Option<FlushTask> {
        // Cleared first, so that an append from here on queues another flush.
        self.queued_for_flush.store(false, Ordering::Release);
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let (task, through) = state.flushing.begin(state.log.as_mut());
        drop(guard);
        drop(through);
        task
    }

    fn end_flush(&self, task: FlushTask, result: io::Result<()>) {
        if let Err(error) = &result {
            logging::error!(
                partition = ?self, %error,
                "a flush failed: the log goes offline, unless it lacked only room or file descriptors; check the disk"
            );
        }
        let mut actions = PendingActions::default();
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let took = state.flushing.time_since_asked();
        let (again, through) = state.flushing.end();
        if let Some(log) = state.log.as_mut() {
            log.end_flush(&task, &result);
            if state.flushing.durability() == Durability::Sync {
                state.watermarks.note_synced(state.flushing.ends(log).counted, took);
            }
        }
        state.on_synced(&mut actions);
        actions.flush = again;
        actions.needs_tick |= result.is_err();
        drop(guard);
        // A stop of this partition waits for this signal, and must not wait for the replies.
        self.flush_ended.notify_all();
        self.perform(actions);
        drop(through);
    }
}

impl Partition {
    /// Whether an append that ends at `end` has no sync left to wait for. Never waits, because serving threads ask: a
    /// busy partition counts as not synced.
    pub fn has_synced(&self, end: Offset) -> bool {
        let Some(state) = self.state.try_lock() else { return false };
        state.log.as_ref().is_none_or(|log| !state.flushing.is_needed_for(log, end))
    }

    /// Copies the log for one round, and switches to the copy if it has caught up. Returns whether the log has moved.
    /// Waits for the disks.
    pub(crate) fn advance_move(
        &self,
        folders: &FolderSet,
        copy: &mut LogCopy,
        pace: Pace<'_>,
    ) -> Result<bool, MoveError> {
        let layout = self.with_log(PartitionLog::layout).ok_or(MoveError::Cancelled)?;
        let has_caught_up = copy.catch_up(&layout, pace)?;
        folders.note_progress(copy);
        if has_caught_up { self.switch_to(folders, copy) } else { Ok(false) }
    }

    /// Does not use [`Partition::update`], because it waits for a flush in between.
    fn switch_to(&self, folders: &FolderSet, copy: &mut LogCopy) -> Result<bool, MoveError> {
        let mut guard = self.state.lock();
        // Without the pause, a busy log would begin its next flush before this thread wakes.
        guard.flushing.set_paused(true);
        self.flush_ended.wait_while(&mut guard, |state| state.flushing.is_under_way());
        guard.flushing.set_paused(false);
        let state = &mut *guard;
        let mut actions = PendingActions { flush: true, ..PendingActions::default() };
        let outcome = match state.log.as_mut() {
            None => Err(MoveError::Cancelled),
            Some(log) if copy.bytes_behind(&log.layout()) > SWITCH_BYTES_MAX => Ok(false),
            Some(log) => {
                let switched = folders.switch(log, copy, state.watermarks.high());
                self.flusher_number.store(self.node.flusher.number_for(log), Ordering::Relaxed);
                // The switch has made all records durable.
                state.on_synced(&mut actions);
                switched.map(|()| true)
            }
        };
        drop(guard);
        self.perform(actions);
        outcome
    }
}

/// Flushes that were asked for together. They end once the flusher has dealt with everything that the logs held then.
/// The logs' durable ends show whether it succeeded.
pub(crate) struct PendingFlushes(mpsc::Receiver<()>);

impl PendingFlushes {
    pub(crate) fn have_ended(&self) -> bool {
        self.0.is_closed()
    }

    pub(crate) async fn ended(&mut self) {
        self.0.recv().await;
    }
}

/// As [`begin_syncs`], and waits for their end.
pub(crate) async fn sync_all(flushers: &FlusherSet, partitions: Vec<Arc<Partition>>) {
    begin_syncs(flushers, partitions).ended().await;
}

/// Hands each log to the flusher, which syncs them in parallel.
pub(crate) fn begin_syncs(flushers: &FlusherSet, partitions: Vec<Arc<Partition>>) -> PendingFlushes {
    // Nothing is sent: the channel closes with the last of its senders.
    let (open, closed) = mpsc::channel::<()>(1);
    let mut by_disk: BTreeMap<usize, Vec<Arc<Partition>>> = BTreeMap::new();
    for partition in partitions {
        partition.state.lock().flushing.wait(open.clone());
        by_disk.entry(partition.flusher_number.load(Ordering::Relaxed)).or_default().push(partition);
    }
    for (number, partitions) in by_disk {
        if !flushers.get(number).enqueue_all(partitions.iter().map(|one| one.clone() as Arc<dyn Flushable>)) {
            partitions.iter().for_each(|partition| partition.no_flush_follows());
        }
    }
    PendingFlushes(closed)
}

#[cfg(test)]
mod tests;
