//! Runs reads that may have to wait for the disk, on threads that serve nobody else.
//!
//! Each fetcher has one read under way at a time, and the reads of a disk run in the order in which they were asked
//! for. A consumer that reads a month of records therefore takes no more of the disk than a consumer of one batch.

use super::memory::{TURN, has_slack, shortage};
use highwater_budget::Pool;
use highwater_platform::threads;
use highwater_replica::disk_turns::DiskTurns;
use parking_lot::Mutex;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The most reads that run at once for the consumers of a small node. [`DiskTurns`] gives larger nodes more.
const CONSUMERS_MAX: usize = 4;
/// The most reads for followers. They must not wait behind consumers, because replicas that are behind protect
/// nothing.
const FOLLOWERS_MAX: usize = 4;
/// The most lookups by time. Each of them may read and decompress many batches.
const SEARCHES_MAX: usize = 2;
/// How long a result is kept for the fetcher that asked for it. After that its bytes are still in the page cache.
const RESULT_KEPT: Duration = Duration::from_secs(10);
/// How often, and how many times, a read looks whether there is memory for it.
const SLACK_PAUSE: Duration = Duration::from_millis(10);
const SLACK_LOOKS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    Consumer,
    Follower,
    Search,
}

/// Queues of reads, one for each disk and kind of reader. A client's connection waits for the read that it asked for,
/// so the queues are never longer than the number of connections and fetch sessions.
pub struct DiskReads {
    consumers: DiskTurns,
    followers: DiskTurns,
    searches: DiskTurns,
    result_kept: Duration,
}

impl DiskReads {
    pub(crate) fn new(disks: usize) -> DiskReads {
        let [consumers, followers, searches] =
            [CONSUMERS_MAX, FOLLOWERS_MAX, SEARCHES_MAX].map(|max| DiskTurns::new(max, disks));
        DiskReads { consumers, followers, searches, result_kept: RESULT_KEPT }
    }

    /// Runs `read` on a thread that may block, once it is its turn at this disk.
    pub(crate) fn begin<T: Send + 'static>(
        &self,
        reader: ReaderKind,
        disk_number: usize,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> DiskRead<T> {
        self.begin_within(reader, disk_number, None, read)
    }

    /// Works like [`DiskReads::begin`], for a read that charges its result to `memory`. It uses the pool's slack, because
    /// its fetch has stood in the pool's queue already. A lease from before the turn would be held as long as a slow
    /// disk takes for all earlier reads.
    pub(crate) fn begin_within<T: Send + 'static>(
        &self,
        reader: ReaderKind,
        disk_number: usize,
        memory: Option<Arc<Pool>>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> DiskRead<T> {
        let turns = match reader {
            ReaderKind::Consumer => &self.consumers,
            ReaderKind::Follower => &self.followers,
            ReaderKind::Search => &self.searches,
        };
        let turn = turns.of(disk_number).acquire_owned();
        let (tell, done) = oneshot::channel();
        let outcome = Arc::new(Mutex::new(None));
        let (kept, result_kept) = (outcome.clone(), self.result_kept);
        let task = tokio::spawn(async move {
            // The semaphores are never closed.
            let Ok(turn) = turn.await else { return };
            // The wait has an end, because reads behind this one may hold the memory.
            for _ in (0..SLACK_LOOKS_MAX).take_while(|_| memory.as_deref().is_some_and(|pool| !has_slack(pool))) {
                tokio::time::sleep(SLACK_PAUSE).await;
            }
            if memory.as_deref().is_some_and(|pool| !has_slack(pool)) {
                let _gone = tell.send(());
                return;
            }
            let reading = threads::spawn_blocking(move || {
                let outcome = read();
                // The thread holds the turn, because the fetcher may have given up meanwhile.
                drop(turn);
                outcome
            });
            let Ok(read) = reading.await else { return };
            *kept.lock() = Some(read);
            if tell.send(()).is_ok() {
                match &memory {
                    Some(pool) => drop(tokio::time::timeout(result_kept, shortage(pool, 5 * TURN)).await),
                    None => tokio::time::sleep(result_kept).await,
                }
                let expired = kept.lock().take();
                drop(expired);
            }
        });
        DiskRead { done, outcome, task }
    }
}

/// The reason why a read has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoResult {
    /// Nobody took the result within `RESULT_KEPT`, or there was no memory for it. The fetcher may ask again.
    Expired,
    /// The node is stopping.
    Stopping,
}

/// A read that was asked for. Dropping it before its turn removes it from the queue. Dropping it later lets the read
/// finish, which leaves its bytes in the page cache.
#[derive(Debug)]
pub(crate) struct DiskRead<T> {
    done: oneshot::Receiver<()>,
    outcome: Arc<Mutex<Option<T>>>,
    task: JoinHandle<()>,
}

impl<T> Future for DiskRead<T> {
    type Output = Result<T, NoResult>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T, NoResult>> {
        let done = ready!(Pin::new(&mut self.done).poll(cx));
        Poll::Ready(
            done.map_err(|_| NoResult::Stopping).and_then(|()| self.outcome.lock().take().ok_or(NoResult::Expired)),
        )
    }
}

impl<T> Drop for DiskRead<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::sync::mpsc::{Sender, channel};

    /// A read that lasts until its sender is dropped.
    fn hanging(reads: &DiskReads, reader: ReaderKind) -> (Sender<()>, DiskRead<()>) {
        let (release, released) = channel::<()>();
        (
            release,
            reads.begin(reader, 0, move || {
                let _released = released.recv();
            }),
        )
    }

    async fn soon<T>(read: DiskRead<T>) -> T {
        tokio::time::timeout(Duration::from_secs(10), read).await.expect("in time").expect("read")
    }

    #[tokio::test]
    async fn a_read_without_memory_gives_its_turn_up() {
        let pool = Pool::new(highwater_budget::Share::Responses, 100);
        let _full = pool.charge(200);
        assert_eq!(
            DiskReads::new(1).begin_within(ReaderKind::Consumer, 0, Some(pool), || 1).await,
            Err(NoResult::Expired)
        );
    }

    #[tokio::test]
    async fn reads_that_hang_hold_up_neither_this_thread_nor_other_kinds() {
        let reads = DiskReads::new(1);
        let mut hanging: Vec<_> = (0..CONSUMERS_MAX).map(|_| hanging(&reads, ReaderKind::Consumer)).collect();
        let mut next = reads.begin(ReaderKind::Consumer, 0, || 1);
        assert_eq!(soon(reads.begin(ReaderKind::Follower, 0, || 2)).await, 2);
        assert_eq!(soon(reads.begin(ReaderKind::Search, 0, || 3)).await, 3);
        assert!((&mut next).now_or_never().is_none(), "all turns are taken");
        let (release, first) = hanging.remove(0);
        drop(release);
        soon(first).await;
        assert_eq!(soon(next).await, 1);
    }

    #[tokio::test]
    async fn a_disk_that_hangs_takes_no_turn_of_another_disk() {
        let reads = DiskReads::new(2);
        for reader in [ReaderKind::Consumer, ReaderKind::Follower, ReaderKind::Search] {
            let _hanging: Vec<_> = (0..100).map(|_| hanging(&reads, reader)).collect();
            tokio::task::yield_now().await;
            assert_eq!(soon(reads.begin(reader, 1, || 1)).await, 1);
        }
    }

    #[tokio::test]
    async fn a_dropped_read_leaves_the_queue_and_its_thread_stays_counted() {
        let reads = DiskReads::new(1);
        let hanging: Vec<_> = (0..SEARCHES_MAX).map(|_| hanging(&reads, ReaderKind::Search)).collect();
        let (ran, runs) = channel();
        let abandoned = reads.begin(ReaderKind::Search, 0, move || ran.send(()));
        let next = reads.begin(ReaderKind::Search, 0, || 1);
        tokio::task::yield_now().await;
        drop(abandoned);
        let (releases, given_up): (Vec<_>, Vec<_>) = hanging.into_iter().unzip();
        drop(given_up);
        assert_eq!(reads.searches.of(0).available_permits(), 0, "their threads still hang");
        drop(releases);
        assert_eq!(soon(next).await, 1);
        assert!(runs.recv().is_err(), "the dropped read never ran");
    }
    #[tokio::test]
    async fn a_result_that_nobody_takes_expires() {
        let reads = DiskReads { result_kept: Duration::from_millis(100), ..DiskReads::new(1) };
        let bytes = Arc::new(());
        let read = reads.begin(ReaderKind::Consumer, 0, {
            let bytes = bytes.clone();
            move || bytes
        });
        let gone = async {
            while Arc::strong_count(&bytes) > 1 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), gone).await.expect("in time");
        assert_eq!(read.await, Err(NoResult::Expired));
    }
}
