//! The state of throttling that a connection shares with its requests.

use highwater_quota::clients::ClientLimits;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct ThrottleState {
    /// Requests set it, and the connection then begins no request for this long.
    pub mute: PendingWait,
    /// A handler sets it, and the wait begins with the handler's answer.
    pub after_answer: PendingWait,
    /// Whether the last fetch made the connection wait for `consumer_byte_rate`.
    pub has_waited_to_fetch: AtomicBool,
    /// Whether the last fetch gave few records. The next one then does not queue for memory behind large ones.
    pub has_fetched_little: AtomicBool,
    cached: Mutex<Option<CachedLimits>>,
}

#[derive(Debug)]
struct CachedLimits {
    revision: u64,
    client_id: String,
    limits: Option<Arc<ClientLimits>>,
}

impl ThrottleState {
    /// Returns the connection's quotas. Calls `look_up` only if the metadata's revision or the client id has changed.
    pub(crate) fn limits(
        &self,
        revision: u64,
        client_id: &str,
        look_up: impl FnOnce() -> Option<ClientLimits>,
    ) -> Option<Arc<ClientLimits>> {
        let mut cached = self.cached.lock();
        cached.take_if(|cached| cached.revision != revision || cached.client_id != client_id);
        let fresh = || CachedLimits { revision, client_id: client_id.into(), limits: look_up().map(Arc::new) };
        cached.get_or_insert_with(fresh).limits.clone()
    }
}

/// A wait that has not begun yet, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct PendingWait(AtomicU32);

impl PendingWait {
    pub(crate) fn raise_to(&self, wait: Duration) {
        self.0.fetch_max(throttle_time_ms(wait).unsigned_abs(), Relaxed);
    }

    pub(crate) fn take(&self) -> Option<Duration> {
        (self.0.load(Relaxed) > 0).then(|| Duration::from_millis(self.0.swap(0, Relaxed).into()))
    }
}

/// Returns a wait as answers carry it. It is rounded up, so that a client which has waited is out of debt.
pub(crate) fn throttle_time_ms(wait: Duration) -> i32 {
    i32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX)
}
