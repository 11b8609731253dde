//! Serves fetches from the bucket without letting them wait for it.
//!
//! ```text
//! fetch ─→ all in the cache? ─yes→ records
//!               └─no→ a read in the background ─→ its result waits here ─→ the fetch is woken, and takes it
//! ```
//!
//! So a fetch parks for the bucket as it parks for new records, and its local partitions are answered meanwhile. The
//! result is a copy, so a reader makes progress even if the cache evicts its chunk at once.

use super::error::TierError;
use super::read::{READ_BYTES_MAX, ReadLimits, RemoteBatches, RemoteLog};
use super::read_queue::ReadQueue;
use super::remote::{Remote, Urgency};
use super::segment::BLOCK_BYTES;
use futures::FutureExt;
use highwater_ids::*;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, threads};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The most reads that run or wait. A fetch beyond them begins its read when it comes again.
const READS_MAX: usize = 4_096;
/// A read gives up this long after it got its memory, so that its client hears of a store that hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a result waits for its fetch. Afterwards its chunk may still be in the cache.
const RESULT_KEPT: Duration = Duration::from_secs(1);
/// A failure is reported after this pause, because clients fetch again at once.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
/// How long a failure counts as recent.
const FAILURE_REMEMBERED: Duration = Duration::from_secs(5);
/// A read copies up to one block beyond the bytes that were asked for.
const EXTRA_BYTES: usize = BLOCK_BYTES as usize;

type Position = (TopicPartition, Offset);

enum Read {
    Running,
    /// Dropping the sender frees the result's memory.
    Done {
        result: Result<RemoteBatches, TierError>,
        _taken: oneshot::Sender<()>,
    },
}

pub struct RemoteFetches {
    reads: Mutex<HashMap<Position, Read>>,
    queue: ReadQueue,
    failure_log: LogLimit,
    failed_at: Mutex<Option<Instant>>,
}

impl RemoteFetches {
    pub fn new(remote: &Remote) -> Arc<RemoteFetches> {
        let bytes = usize::try_from(remote.bucket.config().cache_bytes / 8).unwrap_or(usize::MAX);
        Arc::new(RemoteFetches {
            reads: Mutex::default(),
            queue: ReadQueue::new(bytes.max(READ_BYTES_MAX + EXTRA_BYTES), READ_TIMEOUT),
            failure_log: LogLimit::default(),
            failed_at: Mutex::default(),
        })
    }

    /// Returns records if they are in memory. Otherwise the chunk says [`Remaining::InBucket`], and `wake` is called
    /// once the fetch should ask again. Of several fetches at one position, only the first one's `wake` is called.
    pub fn read(
        self: &Arc<Self>,
        log: &RemoteLog,
        from: Offset,
        limits: ReadLimits,
        wake: impl FnOnce() + Send + 'static,
    ) -> Result<Chunk, TierError> {
        if limits.max_bytes == 0 && !limits.at_least_one {
            return Ok(Chunk { rest: Remaining::AboveLimit, ..Chunk::default() });
        }
        let position = (log.objects.partition, from);
        let pending = || Ok(Chunk { rest: Remaining::InBucket, ..Chunk::default() });
        let known = self.take(position);
        let result = match known {
            Some(Read::Running) => return pending(),
            Some(Read::Done { result, .. }) => result,
            None => match log.with(Urgency::CachedOnly).read(from, limits.max_bytes).now_or_never() {
                Some(Ok(batches)) => Ok(batches),
                Some(Err(_)) | None => {
                    self.begin(log.clone(), position, limits.max_bytes, wake);
                    return pending();
                }
            },
        };
        let chunk = result?.fit(limits);
        log.objects.remote.counts.read_bytes.add(chunk.bytes.len() as u64);
        Ok(chunk)
    }

    /// Runs a read on the store's threads, and blocks this thread until it ends. This is for the admin API.
    pub fn wait_for<T, F>(
        &self,
        log: RemoteLog,
        timeout: Duration,
        read: impl FnOnce(RemoteLog) -> F,
    ) -> Result<T, TierError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, TierError>> + Send + 'static,
    {
        let task = log.objects.remote.bucket.store().spawn(read(log.clone()));
        let result = threads::wait_for(task, timeout).unwrap_or(Err(TierError::TimedOut));
        result.inspect_err(|error| self.note_failure(&log, error))
    }

    pub fn has_failed_lately(&self) -> bool {
        self.failed_at.lock().is_some_and(|at| clock::now().saturating_duration_since(at) < FAILURE_REMEMBERED)
    }

    /// Counts and logs a read or a search that failed.
    pub fn note_failure(&self, log: &RemoteLog, error: &TierError) {
        *self.failed_at.lock() = Some(clock::now());
        log.objects.remote.counts.read_errors.add(1);
        log.objects.remote.note_damage(error);
        if let Some(suppressed) = self.failure_log.admit() {
            let partition = log.objects.partition;
            logging::warn!(%partition, %error, suppressed, "a read from the bucket failed; its client tries again");
        }
    }

    /// Removes and returns a finished read. A running one stays.
    fn take(&self, position: Position) -> Option<Read> {
        let mut reads = self.reads.lock();
        if matches!(reads.get(&position)?, Read::Running) { Some(Read::Running) } else { reads.remove(&position) }
    }

    fn begin(self: &Arc<Self>, log: RemoteLog, position: Position, bytes: usize, wake: impl FnOnce() + Send + 'static) {
        {
            let mut reads = self.reads.lock();
            if reads.len() >= READS_MAX || reads.contains_key(&position) {
                return;
            }
            reads.insert(position, Read::Running);
        }
        let (fetches, store) = (self.clone(), log.objects.remote.bucket.store().clone());
        store.spawn(async move {
            let bytes = bytes.min(READ_BYTES_MAX);
            let (result, memory) =
                match fetches.queue.run((bytes + EXTRA_BYTES) as u32, log.read(position.1, bytes)).await {
                    Ok((batches, memory)) => (Ok(batches), Some(memory)),
                    Err(error) => {
                        fetches.note_failure(&log, &error);
                        tokio::time::sleep(FAILURE_PAUSE).await;
                        (Err(error), None)
                    }
                };
            let (sender, taken) = oneshot::channel();
            fetches.reads.lock().insert(position, Read::Done { result, _taken: sender });
            wake();
            if tokio::time::timeout(RESULT_KEPT, taken).await.is_err() {
                fetches.take(position);
            }
            drop(memory);
        });
    }
}
