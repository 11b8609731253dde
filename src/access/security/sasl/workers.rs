//! Runs costly cryptography off the serving threads, and shares that time among the clients' addresses.

use highwater_platform::threads;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Addresses are hashed into this many lanes, so that strangers cannot grow a table.
const LANES: usize = 1_024;

pub struct Workers {
    threads: Arc<Semaphore>,
    /// A lane admits one job for each thread. A flood from one address therefore waits in its own lane.
    lanes: Vec<Semaphore>,
    hasher: RandomState,
}

impl Workers {
    pub(crate) fn new(threads: usize) -> Workers {
        let lanes = (0..LANES).map(|_| Semaphore::new(threads)).collect();
        Workers { threads: Arc::new(Semaphore::new(threads)), lanes, hasher: RandomState::new() }
    }

    /// Returns `None` if the node stops. The queue is bounded, because each connection waits with one job at most.
    pub async fn run<T: Send + 'static>(&self, client: IpAddr, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _turn = self.lanes[self.lane_of(client)].acquire().await.ok()?;
        let permit = self.threads.clone().acquire_owned().await.ok()?;
        let job = move || {
            let _permit = permit;
            work()
        };
        threads::spawn_blocking(job).await.ok()
    }

    fn lane_of(&self, client: IpAddr) -> usize {
        self.hasher.hash_one(client) as usize % LANES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn another_address_overtakes_a_flood() {
        let (workers, done) = (Workers::new(1), Arc::new(AtomicUsize::new(0)));
        let mut addresses = (1..=255).map(|last: u8| IpAddr::from([127, 0, 0, last]));
        let flood = addresses.next().unwrap();
        let other = addresses.find(|other| workers.lane_of(*other) != workers.lane_of(flood)).unwrap();
        let jobs = [flood; 10].into_iter().chain([other]).map(|client| {
            let done = done.clone();
            workers.run(client, move || done.fetch_add(1, Ordering::Relaxed))
        });
        let busy = workers.threads.acquire().await.unwrap();
        let (places, ()) = futures::future::join(futures::future::join_all(jobs), async { drop(busy) }).await;
        assert_eq!(places[10], Some(1));
    }
}
