//! Lets the barriers that nodes ask for at the same time share one Raft entry.
//!
//! Each entry costs a flush, and barriers go before the commands of clients. On a slow disk, one entry for each broker
//! would leave these commands no turn.

use highwater_ids::RaftIndex;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

#[derive(Default)]
pub(super) struct SharedBarrier {
    /// The number of barriers that have begun.
    begun: AtomicU64,
    /// The number and the index of the newest committed barrier. Callers queue at the lock while one is under way.
    committed: Mutex<Option<(u64, RaftIndex)>>,
}

impl SharedBarrier {
    /// Returns the index of a barrier that began after this call. Runs `commit` unless another caller's barrier did.
    pub(super) async fn pass<E>(&self, commit: impl Future<Output = Result<RaftIndex, E>>) -> Result<RaftIndex, E> {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut committed = self.committed.lock().await;
        if let Some((_, index)) = committed.filter(|(number, _)| *number > earlier) {
            return Ok(index);
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let index = commit.await?;
        *committed = Some((number, index));
        Ok(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;

    #[tokio::test]
    async fn callers_share_only_a_barrier_that_begins_after_their_calls_and_commits() {
        let (barrier, entries) = (SharedBarrier::default(), AtomicU64::new(0));
        let commit = async || {
            tokio::task::yield_now().await;
            let index = entries.fetch_add(1, Ordering::SeqCst) + 1;
            if index == 2 { Err(()) } else { Ok(RaftIndex(index)) }
        };
        let passed = join_all((0..5).map(|_| barrier.pass(commit()))).await;
        assert_eq!(passed, [Ok(1), Err(()), Ok(3), Ok(3), Ok(3)].map(|it| it.map(RaftIndex)));
        assert_eq!(barrier.pass(commit()).await, Ok(RaftIndex(4)));
    }
}
