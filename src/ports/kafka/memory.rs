//! The pools of memory that connections draw on, and the sizes that follow from the node's limit.

use highwater_budget::{Lease, Pool, Share, node, pool};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of a request, and of unwritten responses, that the lease of their connection covers.
pub(crate) const COVERED_BYTES: usize = 4 << 10;
/// How long records stay in memory for a client that does not take them, while others wait for that memory.
pub(crate) const TURN: Duration = Duration::from_millis(100);
/// A client that sends or fetches at most this many bytes of records does not queue behind those with more.
pub(crate) const LITTLE_BYTES_MAX: usize = 32 << 10;
/// How often a fetch without records looks whether other requests wait for its memory.
pub(crate) const PARKED_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most bytes of records in one response, even if the client asks for more.
const FETCH_BYTES_MAX: usize = 55 << 20;
/// Fetches do not shrink below this, unless their pool holds only a few of that size.
const FETCH_BYTES_FLOOR: usize = 1 << 20;
/// A node builds one listing of each kind at a time for so much memory of its handlers.
const LISTING_BYTES: usize = 64 << 20;

#[derive(Clone)]
pub(crate) struct Pools {
    /// Produce requests.
    pub requests: Arc<Pool>,
    /// All other requests, which may be parked for long, and responses without records.
    pub handlers: Arc<Pool>,
    /// The records in responses.
    pub responses: Arc<Pool>,
    /// Counts the large batches that wait for their replicas. It stands for no memory, but for a few rounds of replication.
    pub unreplicated: Arc<Pool>,
    /// Other brokers never wait for memory. They are few, and producers wait for them.
    pub is_of_brokers: bool,
    /// One permit for each large read that may be ready to run.
    read_turns: Arc<Semaphore>,
    /// By API key, so that a listing that waits for a slow disk holds up no other kind.
    listing_turns: Arc<Mutex<BTreeMap<i16, Arc<Semaphore>>>>,
}

impl Pools {
    pub(crate) fn of_node(is_of_brokers: bool) -> Pools {
        let [requests, handlers, responses] = [Share::Requests, Share::Handlers, Share::Responses]
            .map(|share| pool(if is_of_brokers { Share::Replication } else { share }).clone());
        let threads = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        Pools {
            requests,
            handlers,
            responses,
            unreplicated: Pool::new(Share::Replication, pool(Share::Replication).capacity() / 2),
            is_of_brokers,
            read_turns: Arc::new(Semaphore::new(2 * threads)),
            listing_turns: Arc::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn with_limit(bytes: usize) -> Pools {
        let [requests, handlers, responses] =
            [Share::Requests, Share::Handlers, Share::Responses].map(|share| Pool::new(share, bytes));
        Pools {
            requests,
            handlers,
            responses,
            unreplicated: Pool::new(Share::Replication, bytes),
            is_of_brokers: false,
            read_turns: Arc::new(Semaphore::new(2)),
            listing_turns: Arc::default(),
        }
    }

    /// Returns how many bytes of records one more fetch may hold. The number shrinks as unwritten responses grow.
    pub(crate) fn fetch_allowance(&self) -> usize {
        let floor = FETCH_BYTES_FLOOR.min(self.responses.limit() / 16);
        (self.responses.available() / if self.is_of_brokers { 3 } else { 8 }).clamp(floor, FETCH_BYTES_MAX)
    }

    /// Waits for a turn to build a response whose size follows the cluster's state, and not the request.
    pub(crate) async fn listing_turn(&self, api_key: i16) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new(self.handlers.capacity().div_ceil(LISTING_BYTES)));
        let turns = self.listing_turns.lock().entry(api_key).or_insert_with(new).clone();
        let turn = turns.acquire_owned().await.ok();
        self.handlers.let_drain().await;
        turn
    }

    /// Leases memory for records. A caller that `has_priority` passes the queue while the pool has slack.
    ///
    /// The caller must read at once and then resize the lease, because a first batch may be larger.
    pub(crate) async fn lease_records(&self, bytes: usize, has_priority: bool) -> Lease {
        if self.is_of_brokers || has_priority && has_slack(&self.responses) {
            return self.responses.charge(bytes);
        }
        // The scheduler runs tasks in order. Behind hundreds of large reads, each step of replication would take seconds.
        let _turn = self.read_turns.acquire().await;
        tokio::task::yield_now().await;
        self.responses.lease(bytes).await
    }
}

/// Tells whether small or urgent work may pass the pool's queue. The queue fills a pool only up to its limit.
pub(crate) fn has_slack(pool: &Pool) -> bool {
    pool.used() < pool.limit() + pool.limit() / 4
}

/// Tells whether a lease that is held without need now keeps somebody waiting.
pub(crate) fn is_short(pool: &Pool) -> bool {
    pool.waiting() > 0 || pool.used() > pool.limit()
}

/// Resolves once the pool is short. It is looked at after each `interval`.
pub(crate) async fn shortage(pool: &Pool, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        if is_short(pool) {
            return;
        }
    }
}

/// Returns how many bytes TLS, and the kernel, may keep for a client that does not read.
pub(crate) fn unsent_bytes_max() -> usize {
    (node::limit().bytes >> 15).clamp(16 << 10, 256 << 10)
}

/// Returns the most entries of a table that only saves work, and that is emptied when it is full.
pub(crate) fn memo_entries_max() -> usize {
    (node::limit().bytes >> 15).min(100_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    #[tokio::test]
    async fn a_task_waits_behind_only_a_few_of_many_large_reads() {
        let (pools, reads) = (Pools::with_limit(1 << 30), Arc::new(AtomicUsize::new(0)));
        let read = |(pools, reads): (Pools, Arc<AtomicUsize>)| async move {
            let _lease = pools.lease_records(1 << 20, false).await;
            reads.fetch_add(1, Relaxed);
        };
        let crowd: Vec<_> = (0..500).map(|_| tokio::spawn(read((pools.clone(), reads.clone())))).collect();
        let counted = reads.clone();
        assert!(tokio::spawn(async move { counted.load(Relaxed) }).await.unwrap() < 10);
        futures::future::join_all(crowd).await;
        assert_eq!(reads.load(Relaxed), 500);
    }
}
