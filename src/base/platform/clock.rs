//! The two clocks. Stored times come from the wall clock, in milliseconds since 1970. Durations are measured with the
//! monotonic clock.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970-01-01 UTC; Kafka's timestamps.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX))
}

/// A point on the monotonic clock.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub fn now() -> Instant {
    Instant::now()
}

/// Makes the timed waits of threads that start from now on end on time. By default Linux lets them last 50 µs longer.
/// This has an effect only on the main thread.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub fn request_exact_waits() {
    let _ = std::fs::write("/proc/self/timerslack_ns", "1000");
}
