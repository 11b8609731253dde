//! Counts the bytes of one share, and decides who may take more.

use super::share::Share;
use highwater_platform::{clock, threads};
use highwater_text::amounts;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The shortest time between two log lines about the refusals of one pool.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A thread then goes on beyond the limit, because the holders of the memory may be waiting for a thread.
const BLOCKING_WAIT_MAX: Duration = Duration::from_secs(30);
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(1);
const DRAIN_PAUSE: Duration = Duration::from_millis(10);

/// The memory of one share. Its limit changes while the node runs.
///
/// Invariant: `used` is the sum of all live leases.
pub struct Pool {
    share: Share,
    used: AtomicUsize,
    limit: AtomicUsize,
    capacity: AtomicUsize,
    is_fixed: AtomicBool,
    /// Callers of `lease` stand in this queue. The first one waits for `freed`.
    queue: tokio::sync::Mutex<()>,
    waiting: AtomicUsize,
    freed: Notify,
    /// Each returns false once its cache is gone.
    trimmers: Mutex<Vec<Box<dyn Fn() -> bool + Send>>>,
    waits: AtomicU64,
    refusals: Mutex<Refusals>,
}

#[derive(Default)]
struct Refusals {
    count: u64,
    last_at: Option<Instant>,
    logged_at: Option<Instant>,
}

/// A share has no room for something new. A later try may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the node's memory for {} is used up ({}); try again later, or give the node more memory",
    .share.content(),
    amounts::bytes(*.limit)
)]
pub struct Shortage {
    pub share: Share,
    pub limit: usize,
}

impl Pool {
    /// Makes a pool outside of the node's budget, as tests need it. [`crate::pool()`] returns the node's own.
    pub fn new(share: Share, limit: usize) -> Arc<Pool> {
        Arc::new(Pool {
            share,
            used: AtomicUsize::new(0),
            limit: AtomicUsize::new(limit),
            capacity: AtomicUsize::new(limit),
            is_fixed: AtomicBool::new(false),
            queue: tokio::sync::Mutex::new(()),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            trimmers: Mutex::default(),
            waits: AtomicU64::new(0),
            refusals: Mutex::default(),
        })
    }

    /// Takes `bytes` if they are free and nobody waits for them.
    pub fn try_lease(self: &Arc<Self>, bytes: usize) -> Option<Lease> {
        (bytes == 0 || self.waiting() == 0 && self.take(bytes, false)).then(|| Lease { pool: self.clone(), bytes })
    }

    /// Takes `bytes` for new state, or counts and logs a refusal.
    pub fn admit(self: &Arc<Self>, bytes: usize) -> Result<Lease, Shortage> {
        self.try_lease(bytes).ok_or_else(|| self.refuse())
    }

    /// Takes `bytes` even beyond the limit. This is for state that is committed already, and for an empty lease.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Lease {
        let mut lease = Lease { pool: self.clone(), bytes: 0 };
        lease.resize(bytes);
        lease
    }

    /// Waits in turn until `bytes` are free. A pool that is three quarters free grants any size, so that one large piece
    /// of work can run at a time. The caller must hold no other lease of the pool.
    pub async fn lease(self: &Arc<Self>, bytes: usize) -> Lease {
        let take = || self.take(bytes, true).then(|| Lease { pool: self.clone(), bytes });
        if self.waiting() == 0
            && let Some(lease) = take()
        {
            return lease;
        }
        self.waits.fetch_add(1, Relaxed);
        self.waiting.fetch_add(1, SeqCst);
        let _counted = CountedWaiter(self);
        let _first = self.queue.lock().await;
        loop {
            match take() {
                Some(lease) => return lease,
                None => self.freed.notified().await,
            }
        }
    }

    /// Like [`Pool::lease`], on a thread that may block. The caller bounds the number of such threads.
    pub fn lease_blocking(self: &Arc<Self>, bytes: usize) -> Lease {
        let wait = || {
            let (runtime, pool) = (tokio::runtime::Handle::try_current().ok()?, self.clone());
            threads::wait_for(runtime.spawn(async move { pool.lease(bytes).await }), BLOCKING_WAIT_MAX)
        };
        self.try_lease(bytes).or_else(wait).unwrap_or_else(|| self.charge(bytes))
    }

    /// Waits a while if the pool is above its capacity. This is for work that learns its size only once it is done.
    pub async fn let_drain(&self) {
        let deadline = clock::now() + DRAIN_WAIT_MAX;
        while self.used() > self.capacity() && clock::now() < deadline {
            tokio::time::sleep(DRAIN_PAUSE).await;
        }
    }

    /// Counts and logs a refusal that the caller has decided on.
    pub fn refuse(&self) -> Shortage {
        let (shortage, now) = (Shortage { share: self.share, limit: self.limit() }, clock::now());
        let mut refusals = self.refusals.lock();
        refusals.count += 1;
        refusals.last_at = Some(now);
        if refusals.logged_at.is_none_or(|at| now.saturating_duration_since(at) >= LOG_INTERVAL) {
            refusals.logged_at = Some(now);
            logging::warn!(share = self.share.name(), refusals = refusals.count, "{shortage}");
        }
        shortage
    }

    /// Has `trim` called whenever the pool is found above its limit, while `cache` lives. `trim` must not block.
    pub fn trim_with<T: Send + Sync + 'static>(&self, cache: &Arc<T>, trim: fn(&T)) {
        let cache = Arc::downgrade(cache);
        self.trimmers.lock().push(Box::new(move || cache.upgrade().map(|cache| trim(&cache)).is_some()));
    }

    /// Sets the limit for good, as a config of the share asks for.
    pub fn fix_limit(&self, bytes: usize) {
        self.is_fixed.store(true, SeqCst);
        self.capacity.store(bytes, SeqCst);
        self.limit.store(bytes, SeqCst);
        self.wake();
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns the limit now. It falls while other shares grow.
    pub fn limit(&self) -> usize {
        self.limit.load(SeqCst)
    }

    /// Returns the limit on a node that is otherwise empty. It stays the same while the node runs.
    pub fn capacity(&self) -> usize {
        self.capacity.load(Relaxed)
    }

    pub fn available(&self) -> usize {
        self.limit().saturating_sub(self.used())
    }

    /// Returns how many callers wait for a lease now.
    pub fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }

    /// Returns how often a caller had to wait since the start.
    pub fn waits(&self) -> u64 {
        self.waits.load(Relaxed)
    }

    /// Returns the number of refusals since the start, and the time of the last.
    pub fn refusals(&self) -> (u64, Option<Instant>) {
        let refusals = self.refusals.lock();
        (refusals.count, refusals.last_at)
    }

    /// Follows a new plan, unless the limit is fixed.
    pub(crate) fn follow(&self, capacity: usize, limit: usize) {
        if !self.is_fixed.load(SeqCst) {
            self.capacity.store(capacity, Relaxed);
            self.limit.store(limit, SeqCst);
            self.wake();
        }
        if self.used() > self.limit() {
            self.trimmers.lock().retain(|trim| trim());
        }
    }

    fn take(&self, bytes: usize, may_exceed: bool) -> bool {
        let limit = self.limit();
        let fits = |used: usize| bytes <= limit.saturating_sub(used) || may_exceed && used <= limit / 4;
        self.used.try_update(SeqCst, SeqCst, |used| fits(used).then(|| used + bytes)).is_ok()
    }

    fn wake(&self) {
        if self.waiting() > 0 {
            self.freed.notify_one();
        }
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} of {}", self.share.name(), self.used(), self.limit())
    }
}

/// Lowers the number of waiters, also if the wait is cancelled.
struct CountedWaiter<'a>(&'a Pool);

impl Drop for CountedWaiter<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, SeqCst);
    }
}

/// Bytes that count against a pool until this is dropped. Keep it beside the memory that it stands for.
#[derive(Debug)]
#[must_use]
pub struct Lease {
    pool: Arc<Pool>,
    bytes: usize,
}

impl Lease {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Changes the bytes held to `bytes`, even beyond the pool's limit.
    pub fn resize(&mut self, bytes: usize) {
        // All cores share the counter, so it is left alone if nothing changes.
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.pool.used.fetch_add(bytes - before, SeqCst);
        } else if bytes < before {
            self.pool.used.fetch_sub(before - bytes, SeqCst);
            self.pool.wake();
        }
    }

    /// Moves at most `bytes` of this lease into a lease of their own.
    pub fn split(&mut self, bytes: usize) -> Lease {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Lease { pool: self.pool.clone(), bytes }
    }

    pub fn merge(&mut self, mut other: Lease) {
        assert!(Arc::ptr_eq(&self.pool, &other.pool), "only leases of one pool can be merged");
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests;
