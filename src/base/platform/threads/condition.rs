//! The one way in which a thread waits for another.

use crate::simulated::if_simulated;
use parking_lot::{Condvar, MutexGuard};
use std::time::Duration;

/// A condition on the state behind a lock, which a worker or a job makes true.
#[derive(Default)]
pub struct Condition {
    #[allow(clippy::disallowed_types, reason = "only this module may use it")]
    real: Condvar,
    #[cfg(debug_assertions)]
    simulated: tokio::sync::Notify,
}

impl Condition {
    /// Gives up the lock and waits, for as long as `must_wait` returns true.
    pub fn wait_while<T>(&self, state: &mut MutexGuard<'_, T>, must_wait: impl FnMut(&mut T) -> bool) {
        if_simulated!(|_| self.simulate_wait(state, must_wait, None));
        self.real.wait_while(state, must_wait);
    }

    /// As [`wait_while`](Self::wait_while), but for `pause` at most.
    pub(super) fn wait_while_for<T>(
        &self,
        state: &mut MutexGuard<'_, T>,
        must_wait: impl FnMut(&mut T) -> bool,
        pause: Duration,
    ) {
        if_simulated!(|_| self.simulate_wait(state, must_wait, Some(crate::clock::now() + pause)));
        self.real.wait_while_for(state, must_wait, pause);
    }

    /// Lets at least one waiter look at the state again.
    pub(super) fn notify_one(&self) {
        if_simulated!(|_| self.simulated.notify_one());
        self.real.notify_one();
    }

    /// Lets all waiters look at the state again.
    pub fn notify_all(&self) {
        if_simulated!(|_| self.simulated.notify_waiters());
        self.real.notify_all();
    }

    #[cfg(debug_assertions)]
    fn simulate_wait<T>(
        &self,
        state: &mut MutexGuard<'_, T>,
        mut must_wait: impl FnMut(&mut T) -> bool,
        deadline: Option<std::time::Instant>,
    ) {
        while must_wait(state) && deadline.is_none_or(|deadline| crate::clock::now() < deadline) {
            let notified = self.simulated.notified();
            MutexGuard::unlocked(state, || crate::simulated::seam::block_on(notified, deadline));
        }
    }
}
