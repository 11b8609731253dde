//! Decides when a load runs at its full rate, and when it only trickles.
//!
//! A full load takes all processor time that unoptimised nodes can get, while a test mostly waits for timeouts and
//! restarts. Tests wait for acks just before a fault, so the load runs fully during such a wait and a moment after it.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// The pause after each record of a trickle.
pub const TRICKLE_PAUSE: Duration = Duration::from_millis(100);
/// The time in which the fault after a wait still meets the full load.
const FULL_AFTER_WAIT: Duration = Duration::from_millis(500);
/// A longer backlog would only prolong the end of the test.
const BACKLOG_RECORDS_MAX: i32 = 1_000;

pub struct Pace {
    /// `None` during a wait, and before the first one.
    full_until: Mutex<Option<Instant>>,
    is_steady: bool,
}

impl Pace {
    /// With the variable `FULL_LOAD`, every load is steady.
    pub fn on_demand() -> Pace {
        Pace { full_until: Mutex::new(None), is_steady: std::env::var_os("FULL_LOAD").is_some() }
    }

    /// Returns the pace for a test that needs its logs to grow all the time.
    pub fn steady() -> Pace {
        Pace { full_until: Mutex::new(None), is_steady: true }
    }

    pub fn full_during(&self, wait: impl FnOnce()) {
        *self.full_until.lock() = None;
        wait();
        *self.full_until.lock() = Some(Instant::now() + FULL_AFTER_WAIT);
    }

    pub fn is_full(&self, backlog_records: i32) -> bool {
        let is_wanted = self.is_steady || self.full_until.lock().is_none_or(|until| Instant::now() < until);
        is_wanted && backlog_records < BACKLOG_RECORDS_MAX
    }
}
