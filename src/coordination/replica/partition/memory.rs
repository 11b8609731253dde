//! Frees the memory that a partition no longer needs.

use super::Partition;
use std::time::{Duration, Instant};

/// A partition that is locked for longer waits for the next round, so that a hanging disk holds up no others.
pub(super) const LOCK_WAIT_MAX: Duration = Duration::from_millis(20);

impl Partition {
    /// Forgets the producers that have expired, or that were silent for longer than `silence_ms_max`.
    pub(crate) fn expire_producers(&self, now_ms: i64, silence_ms_max: i64) {
        if let Some(log) = self.state.try_lock_for(LOCK_WAIT_MAX).as_mut().and_then(|state| state.log.as_mut()) {
            log.expire_producers(now_ms, silence_ms_max);
        }
    }

    /// May wait for the disk.
    pub(crate) fn tidy(&self, now: Instant, now_ms: i64) {
        let Some(mut guard) = self.state.try_lock_for(LOCK_WAIT_MAX) else { return };
        let state = &mut *guard;
        let (Some(log), high) = (&mut state.log, state.watermarks.high()) else { return };
        log.expire_producers(now_ms, i64::MAX);
        log.tidy(state.tier.as_ref().map_or(high, |tier| tier.droppable_end(high, now_ms)));
        state.refusals.forget_old(|producer| log.knows_producer(producer), now);
    }
}
