//! The queue in which reads from the bucket wait for the memory of their results.

use super::error::TierError;
use highwater_platform::store::StoreErrorKind;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

pub(crate) struct ReadQueue {
    memory: Semaphore,
    /// A read gives up this long after it got its memory. The wait for other readers is no fault of the store.
    timeout: Duration,
    store_hangs: Notify,
}

impl ReadQueue {
    pub(crate) fn new(bytes: usize, timeout: Duration) -> ReadQueue {
        ReadQueue { memory: Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)), timeout, store_hangs: Notify::new() }
    }

    /// Runs `read` once `bytes` are free. They stay taken until the permit is dropped.
    ///
    /// A read that times out takes the waiting ones with it. Otherwise they would time out one after the other, and
    /// the last client would hear of a hanging store only after minutes.
    pub(crate) async fn run<T>(
        &self,
        bytes: u32,
        read: impl Future<Output = Result<T, TierError>>,
    ) -> Result<(T, SemaphorePermit<'_>), TierError> {
        let memory = tokio::select! {
            biased;
            () = self.store_hangs.notified() => return Err(TierError::TimedOut),
            memory = self.memory.acquire_many(bytes) => memory.expect("the semaphore is never closed"),
        };
        let result = tokio::time::timeout(self.timeout, read).await.unwrap_or(Err(TierError::TimedOut));
        if result.as_ref().is_err_and(is_timeout) {
            self.store_hangs.notify_waiters();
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

    #[tokio::test]
    async fn waiting_reads_hear_of_a_hanging_store_with_the_first() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let outcomes = futures::join!(queue.run::<()>(10, pending()), queue.run(10, soon(Ok(()))));
        assert!(matches!(outcomes, (Err(TierError::TimedOut), Err(TierError::TimedOut))), "{outcomes:?}");
        assert!(queue.run(10, soon(Ok(()))).await.is_ok(), "a later read tries the store again");
    }

    #[tokio::test]
    async fn a_missing_object_fails_no_other_read() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let missing = soon(Err(TierError::Missing("segment".into())));
        let outcomes = futures::join!(queue.run(10, missing), queue.run(10, soon(Ok(()))));
        assert!(matches!(outcomes, (Err(TierError::Missing(_)), Ok(_))), "{outcomes:?}");
    }
}
