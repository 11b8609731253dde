//! Moves a partition's log to another folder. The partition keeps its role, and its requests only wait for the switch.

use super::Partition;
use super::state::{PendingActions, Role, ends_of};
use highwater_log::disk::folder_set::FolderSet;
use highwater_log::disk::folder_set::copy::{LogCopy, Pace};
use highwater_log::error::MoveError;
use highwater_log::partition::log::PartitionLog;
use std::sync::atomic::Ordering;

/// The most bytes of records that are copied under the lock.
const SWITCH_BYTES_MAX: u64 = 4 << 20;

impl Partition {
    /// Copies for one round, and switches to the copy if it has caught up. Returns whether the log has moved. Waits for
    /// the disks.
    pub(crate) fn advance_move(
        &self,
        folders: &FolderSet,
        copy: &mut LogCopy,
        pace: Pace<'_>,
    ) -> Result<bool, MoveError> {
        let layout = self.state.lock().log.as_ref().map(PartitionLog::layout).ok_or(MoveError::Cancelled)?;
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
                let switched = folders.switch(log, copy);
                self.flusher_number.store(self.node.flusher.number_for(log), Ordering::Relaxed);
                // The switch has made all records durable.
                let ends = ends_of(log, state.durability);
                if let Role::Leader(leader) = &mut state.role {
                    let effects = leader.on_own_ends(ends);
                    state.apply_effects(effects, &mut actions);
                }
                switched.map(|()| true)
            }
        };
        drop(guard);
        self.perform(actions);
        outcome
    }
}
