//! The queue in which reads from the bucket wait for the memory of their results.

use crate::error::TierError;
use highwater_budget::{Lease, Pool, Share};
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::bucket::RequestErrorKind;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The most hanging positions that are remembered.
const HANGING_MAX: usize = 256;
/// The probe of the bucket gets this part of a read's time.
const PROBE_PART: u32 = 5;

pub(crate) type Position = (TopicPartition, Offset);

pub(crate) struct ReadQueue {
    /// The part of the node's pool that results may take.
    pub memory: Arc<Pool>,
    /// A read gives up this long after it got its memory. The wait for other readers is no fault of the bucket.
    timeout: Duration,
    bucket_hangs: Notify,
    /// The positions whose last read has timed out although the bucket responded.
    hanging: Mutex<VecDeque<Position>>,
    /// Those positions are read one at a time, so that their retries leave the memory to other readers.
    retry_turn: Semaphore,
}

impl ReadQueue {
    pub(crate) fn new(bytes: usize, timeout: Duration) -> ReadQueue {
        let (memory, retry_turn) = (Pool::new(Share::TierCache, bytes), Semaphore::new(1));
        ReadQueue { memory, timeout, bucket_hangs: Notify::new(), hanging: Mutex::default(), retry_turn }
    }

    /// Runs `read` once `bytes` are free. They stay taken until the lease is dropped.
    ///
    /// After a timeout, `probe` tells whether the bucket still serves another object. If not, the waiting reads fail at
    /// once. Otherwise they would time out one after the other, and the last client would hear of it only after minutes.
    pub(crate) async fn run<T>(
        &self,
        position: Position,
        bytes: usize,
        read: impl Future<Output = Result<T, TierError>>,
        probe: impl Future<Output = bool>,
    ) -> Result<(T, Lease), TierError> {
        let is_retry = self.hanging.lock().contains(&position);
        let waiting = async {
            let turn = if is_retry { self.retry_turn.acquire().await.ok() } else { None };
            (turn, self.memory.lease(bytes).await)
        };
        let (_turn, memory) = tokio::select! {
            biased;
            () = self.bucket_hangs.notified() => return Err(TierError::TimedOut),
            granted = waiting => granted,
        };
        let result = tokio::time::timeout(self.timeout, read).await.unwrap_or(Err(TierError::TimedOut));
        if result.is_ok() && is_retry {
            self.hanging.lock().retain(|known| *known != position);
        } else if result.as_ref().is_err_and(is_timeout) {
            if !tokio::time::timeout(self.timeout / PROBE_PART, probe).await.unwrap_or(false) {
                self.bucket_hangs.notify_waiters();
            } else if !is_retry {
                let mut hanging = self.hanging.lock();
                hanging.truncate(HANGING_MAX - 1);
                hanging.push_front(position);
            }
        }
        Ok((result?, memory))
    }
}

fn is_timeout(error: &TierError) -> bool {
    match error {
        TierError::Request(error) => error.kind == RequestErrorKind::Timeout,
        other => matches!(other, TierError::TimedOut),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;
    use std::future::{pending, ready};
    use std::pin::pin;
    use tokio::task::yield_now;

    const TIMEOUT: Duration = Duration::from_millis(10);

    /// A read that is not ready at its first poll.
    async fn soon(result: Result<(), TierError>) -> Result<(), TierError> {
        yield_now().await;
        result
    }

    fn at(offset: i64) -> Position {
        (TopicPartition::new(TopicId(uuid::Uuid::max()), 0), Offset(offset))
    }

    /// Runs a read that succeeds, and gives its memory back.
    async fn succeeds(queue: &ReadQueue, bytes: usize) -> bool {
        queue.run(at(0), bytes, soon(Ok(())), pending()).await.is_ok()
    }

    async fn hangs(queue: &ReadQueue, offset: i64, bytes: usize, probe: impl Future<Output = bool>) {
        assert!(matches!(queue.run::<()>(at(offset), bytes, pending(), probe).await, Err(TierError::TimedOut)));
    }

    #[tokio::test]
    async fn the_wait_for_memory_does_not_count_towards_the_timeout() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let first = queue.run(at(1), 10, soon(Ok(())), pending()).await.unwrap();
        let mut second = pin!(succeeds(&queue, 1));
        assert!(tokio::time::timeout(3 * TIMEOUT, &mut second).await.is_err(), "the memory is taken");
        drop(first);
        assert!(second.await);
    }

    #[tokio::test]
    async fn waiting_reads_hear_of_a_hanging_bucket() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let ((), is_served) = futures::join!(hangs(&queue, 1, 10, pending()), succeeds(&queue, 10));
        assert!(!is_served);
        assert!(succeeds(&queue, 10).await, "a later read tries the bucket again");
    }

    #[tokio::test]
    async fn hanging_objects_fail_no_other_read() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let object = |offset| hangs(&queue, offset, 10, ready(true));
        for round in 0..3 {
            let ((), (), (), is_served) = futures::join!(object(1), object(2), object(3), succeeds(&queue, 10));
            assert!(is_served, "round {round}");
        }
    }

    #[tokio::test]
    async fn the_retries_of_hanging_objects_leave_memory_for_other_reads() {
        let queue = ReadQueue::new(10, Duration::from_secs(3_600));
        for offset in [1, 2] {
            assert!(queue.run(at(offset), 5, soon(Err(TierError::TimedOut)), ready(true)).await.is_err());
        }
        let mut retries = pin!(futures::future::join_all([1, 2].map(|offset| hangs(&queue, offset, 5, ready(true)))));
        assert!(futures::poll!(&mut retries).is_pending());
        assert!(futures::poll!(pin!(queue.run(at(0), 5, ready(Ok(())), pending()))).is_ready());
    }

    #[tokio::test]
    async fn a_missing_object_fails_no_other_read() {
        let queue = ReadQueue::new(10, TIMEOUT);
        let missing = soon(Err(TierError::Missing("segment".into())));
        let outcomes = futures::join!(queue.run(at(1), 10, missing, pending()), succeeds(&queue, 10));
        assert!(matches!(outcomes, (Err(TierError::Missing(_)), true)), "{outcomes:?}");
    }
}
