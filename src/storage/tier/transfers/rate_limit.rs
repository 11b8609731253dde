//! Limits the bytes a second that all uploads, or all downloads, of a broker move.

use highwater_platform::clock;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

/// The longest sleep, so that a raised rate soon takes effect.
const PAUSE_MAX: Duration = Duration::from_millis(200);

pub struct RateLimit {
    bytes_per_second: AtomicI64,
    /// The bytes that were taken and that the rate has not paid for yet, and when they were counted.
    debt: Mutex<(f64, Instant)>,
    /// Lets transfers go in the order in which they came.
    turn: tokio::sync::Mutex<()>,
}

impl RateLimit {
    pub(crate) fn unlimited() -> RateLimit {
        RateLimit {
            bytes_per_second: AtomicI64::new(i64::MAX),
            debt: Mutex::new((0.0, clock::now())),
            turn: tokio::sync::Mutex::new(()),
        }
    }

    pub fn set(&self, bytes_per_second: i64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Waits until the earlier transfers are paid for, and counts this one.
    pub async fn take(&self, bytes: u64) {
        let _turn = self.turn.lock().await;
        while let Some(pause) = self.try_take(bytes, clock::now()) {
            tokio::time::sleep(pause).await;
        }
    }

    /// Counts a transfer, or returns how long it must wait first.
    fn try_take(&self, bytes: u64, now: Instant) -> Option<Duration> {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        let mut debt = self.debt.lock();
        if rate == i64::MAX {
            *debt = (0.0, now);
            return None;
        }
        let left = debt.0 - now.saturating_duration_since(debt.1).as_secs_f64() * rate as f64;
        if left > 0.0 {
            *debt = (left, now);
            return Some(Duration::from_secs_f64((left / rate as f64).min(PAUSE_MAX.as_secs_f64())));
        }
        *debt = (bytes as f64, now);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_until_the_one_before_it_is_paid_for() {
        let (limit, start) = (RateLimit::unlimited(), clock::now());
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!([limit.try_take(1 << 40, start), limit.try_take(1, start)], [None, None]);
        limit.set(1_000);
        assert_eq!(limit.try_take(2_000, start), None);
        assert_eq!(limit.try_take(1, at(1_000)), Some(PAUSE_MAX));
        assert!(limit.try_take(1, at(1_900)).is_some());
        assert_eq!(limit.try_take(5_000, at(2_001)), None);
        limit.set(i64::MAX);
        assert_eq!(limit.try_take(1, at(2_002)), None, "a lifted limit forgets the debt");
    }
}
