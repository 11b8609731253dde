//! Flushes of a partition's log. On a leader the end of a flush may raise the high watermark, and so acknowledge a
//! produce. A follower flushes before its next fetch, because that fetch is the acknowledgement.

use super::Partition;
use super::state::{PendingActions, Role, ends_of};
use highwater_config::topic::Durability;
use highwater_log::disk::flusher::Flushable;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_log::partition::flush::FlushTask;
use highwater_platform::clock;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long the journal's thread waits for one partition. All logs of the disk wait with it.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(2);

/// No method uses `Partition::update`, because the tasks that wait for a flush are released last of all, when no
/// lock is held.
impl Flushable for Partition {
    fn begin_journaled_flush(&self) -> Option<FlushTask> {
        let mut state = self.state.try_lock_for(LOCK_WAIT_MAX)?;
        if state.durability != Durability::Sync || state.flushing.is_under_way() || state.flushing.is_paused() {
            return None;
        }
        let task = state.log.as_mut()?.begin_journaled_flush()?;
        // Cleared under the lock, so that every later append queues another flush.
        self.queued_for_flush.store(false, Ordering::Release);
        // A flush with a task releases no waiter yet.
        drop(state.flushing.begin(true));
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
        if !state.flushing.may_begin() {
            return None;
        }
        let durability = state.durability;
        let task = state.log.as_mut().and_then(|log| match durability {
            Durability::Sync => log.begin_flush(),
            Durability::PageCache if log.exceeds_flush_limits(clock::wall_ms()) => log.begin_flush(),
            Durability::PageCache => log.begin_flush_of_sealed(),
        });
        let through = state.flushing.begin(task.is_some());
        drop(guard);
        drop(through);
        task
    }

    fn end_flush(&self, task: FlushTask, result: io::Result<()>) {
        if let Err(error) = &result {
            logging::error!(
                partition = ?self, %error,
                "a flush failed: the log goes offline, unless only file descriptors were lacking; check the disk"
            );
        }
        let mut actions = PendingActions::default();
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let (again, through) = state.flushing.end();
        if let Some(log) = state.log.as_mut() {
            log.end_flush(&task, &result);
            let ends = ends_of(log, state.durability);
            if state.durability == Durability::Sync {
                state.parked.note_synced(ends.counted);
            }
            if let Role::Leader(leader) = &mut state.role {
                let effects = leader.on_own_ends(ends);
                state.apply_effects(effects, &mut actions);
            }
        }
        actions.flush = again;
        drop(guard);
        // A stop of this partition waits for this signal, and must not wait for the replies.
        self.flush_ended.notify_all();
        self.perform(actions);
        drop(through);
    }
}

/// Hands each log to the flusher, which syncs them in parallel. Returns once the flusher has dealt with everything that
/// the logs hold now. Their durable ends show whether it succeeded.
pub async fn sync_all(flushers: &FlusherSet, partitions: Vec<Arc<Partition>>) {
    // Nothing is sent: the channel closes with the last of its senders.
    let (open, mut closed) = mpsc::channel::<()>(1);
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
    drop(open);
    let _ = closed.recv().await;
}

#[cfg(test)]
mod tests;
