//! Stores the recovery point of a partition's log. Appends and flushes go on meanwhile.

use super::Partition;
use super::flush::sync_all;
use super::memory::LOCK_WAIT_MAX;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::recovery_point::owner::PendingRecoveryPoint;
use highwater_log::partition::recovery_point::state::RecoveryBacklog;
use highwater_platform::{simulated, threads};
use std::io;
use std::sync::Arc;
use std::time::Instant;

impl Partition {
    pub(crate) fn recovery_backlog(&self, now: Instant) -> Option<RecoveryBacklog> {
        let mut state = self.state.try_lock_for(LOCK_WAIT_MAX)?;
        let log = state.log.as_mut().filter(|log| !log.is_offline() && log.damage().is_none())?;
        Some(log.recovery_backlog(now))
    }

    /// Moves the recovery point to the log's present end. If anything comes between, the old point stays.
    pub(crate) async fn store_recovery_point(self: Arc<Self>) {
        let me = self.clone();
        let begun = threads::spawn_blocking(move || me.recovery_point_step(PartitionLog::begin_recovery_point)).await;
        let Ok(Some(Some(point))) = begun else { return };
        sync_all(&self.node.flusher, vec![self.clone()]).await;
        let _stored_or_not = threads::spawn_blocking(move || self.finish_recovery_point(&point)).await;
    }

    fn finish_recovery_point(&self, point: &PendingRecoveryPoint) -> Option<()> {
        self.with_log(|log| log.confirms(point)).filter(|is_confirmed| *is_confirmed)?;
        simulated::let_others_run();
        point.write().ok()?;
        simulated::let_others_run();
        self.recovery_point_step(|log| log.publish_recovery_point(point))?;
        point.sync_name().ok()
    }

    /// The log deals with the error of a step itself.
    fn recovery_point_step<T>(&self, step: impl FnOnce(&mut PartitionLog) -> io::Result<T>) -> Option<T> {
        step(self.state.lock().log.as_mut()?).ok()
    }
}
