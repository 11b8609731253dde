//! Logs why this node waits, without a line for every attempt.

use highwater_platform::clock;
use std::time::{Duration, Instant};

/// Interval at which an unchanged reason is logged again.
const REPORT_EVERY: Duration = Duration::from_secs(3);

/// Logs the reason for waiting: at once when it changes, and again every few seconds.
#[derive(Default)]
pub(crate) struct WaitLogger {
    last: Option<(String, Instant)>,
}

impl WaitLogger {
    pub(crate) fn log_reason(&mut self, reason: &str) {
        let now = clock::now();
        let due = self
            .last
            .as_ref()
            .is_none_or(|(said, at)| said != reason || now.saturating_duration_since(*at) >= REPORT_EVERY);
        if due {
            logging::info!("{reason}");
            self.last = Some((reason.to_string(), now));
        }
    }
}
