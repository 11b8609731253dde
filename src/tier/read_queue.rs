//! The queue in which reads from the bucket wait for the memory of their results.

use super::error::TierError;
use highwater_budget::{Lease, Pool, Share};
use highwater_platform::store::StoreErrorKind;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The store hangs once so many reads in a row have timed out. A single one may have met a bad object.
const TIMEOUTS_OF_A_HANG: u32 = 2;

pub(crate) struct ReadQueue {
    /// The part of the node's pool that results may take.
    pub memory: Arc<Pool>,
    /// A read gives up this long after it got its memory. The wait for other readers is no fault of the store.
    timeout: Duration,
    store_hangs: Notify,
    outcomes: Mutex<Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    successes: u64,
    /// The reads that began after the last success, and timed out.
    timeouts: u32,
}

impl ReadQueue {
    pub(crate) fn new(bytes: usize, timeout: Duration) -> ReadQueue {
        let memory = Pool::new(Share::TierCache, bytes);
        ReadQueue { memory, timeout, store_hangs: Notify::new(), outcomes: Mutex::default() }
    }

    /// Runs `read` once `bytes` are free. They stay taken until the lease is dropped.
    ///
    /// If the store hangs, the waiting reads fail at once. Otherwise they would time out one after the other, and the
    /// last client would hear of it only after minutes.
    pub(crate) async fn run<T>(
        &self,
        bytes: usize,
        read: impl Future<Output = Result<T, TierError>>,
    ) -> Result<(T, Lease), TierError> {
        let memory = tokio::select! {
            biased;
            () = self.store_hangs.notified() => return Err(TierError::TimedOut),
            memory = self.memory.lease(bytes) => memory,
        };
        let successes = self.outcomes.lock().successes;
        let result = tokio::time::timeout(self.timeout, read).await.unwrap_or(Err(TierError::TimedOut));
        let mut outcomes = self.outcomes.lock();
        match &result {
            Ok(_) => *outcomes = Outcomes { successes: outcomes.successes + 1, timeouts: 0 },
            // If other reads succeeded meanwhile, the store works. This one may have waited for the limit of downloads.
            Err(error) if is_timeout(error) && outcomes.successes == successes => {
                outcomes.timeouts = outcomes.timeouts.saturating_add(1);
                if outcomes.timeouts >= TIMEOUTS_OF_A_HANG {
                    self.store_hangs.notify_waiters();
                }
            }
            Err(_) => {}
        }
        Ok((result?, memory))
    }
}

fn is_timeout(error: &TierError) -> bool {
    match error {
        TierError::Store(error) => error.kind == StoreErrorKind::Timeout,
        other => matches!(other, TierError::TimedOut),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use std::pin::pin;
    use tokio::task::yield_now;

    const TIMEOUT: Duration = Duration::from_millis(10);

    /// A read that is not ready at its first poll.
    async fn soon(result: Result<(), TierError>) -> Result<(), TierError> {
        yield_now().await;
        result
    }

    #[tokio::test]
    async fn the_wait_for_memory_does_not_count_towards_the_timeout() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let first = queue.run(10, soon(Ok(()))).await.unwrap();
        let mut second = pin!(queue.run(1, soon(Ok(()))));
        assert!(tokio::time::timeout(3 * TIMEOUT, &mut second).await.is_err(), "the memory is taken");
        drop(first);
        assert!(second.await.is_ok());
    }

    /// Runs a read that succeeds, and gives its memory back.
    async fn succeeds(queue: &ReadQueue, bytes: usize) -> bool {
        queue.run(bytes, soon(Ok(()))).await.is_ok()
    }

    async fn hangs(queue: &ReadQueue, bytes: usize) {
        assert!(matches!(queue.run::<()>(bytes, pending()).await, Err(TierError::TimedOut)));
    }

    #[tokio::test]
    async fn waiting_reads_hear_of_a_hanging_store_with_the_second() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let ((), (), is_served) = futures::join!(hangs(&queue, 10), hangs(&queue, 10), succeeds(&queue, 10));
        assert!(!is_served);
        assert!(succeeds(&queue, 10).await, "a later read tries the store again");
    }

    #[tokio::test]
    async fn one_hanging_object_fails_no_other_read() {
        let queue = ReadQueue::new(10, TIMEOUT);
        for round in 0..3 {
            let ((), is_served) = futures::join!(hangs(&queue, 10), succeeds(&queue, 10));
            assert!(is_served, "round {round}");
        }
    }

    #[tokio::test]
    async fn reads_that_time_out_beside_a_success_fail_no_other_read() {
        let queue = ReadQueue::new(10, Duration::MAX);
        let slow = async || {
            let read = async {
                while queue.outcomes.lock().successes == 0 {
                    yield_now().await;
                }
                Err::<(), _>(TierError::TimedOut)
            };
            assert!(queue.run(3, read).await.is_err());
        };
        let ((), (), beside, waiting) = futures::join!(slow(), slow(), succeeds(&queue, 3), succeeds(&queue, 10));
        assert!(beside && waiting);
    }

    #[tokio::test]
    async fn a_missing_object_fails_no_other_read() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let missing = soon(Err(TierError::Missing("segment".into())));
        let outcomes = futures::join!(queue.run(10, missing), queue.run(10, soon(Ok(()))));
        assert!(matches!(outcomes, (Err(TierError::Missing(_)), Ok(_))), "{outcomes:?}");
    }
}
