//! Serves fetches from the bucket without letting them wait for it.
//!
//! ```text
//! fetch ─→ all in the cache? ─yes→ records
//!               └─no→ a read in the background ─→ its result waits here ─→ the fetch is woken, and takes it
//! ```
//!
//! So a fetch parks for the bucket as it parks for new records, and its local partitions are answered meanwhile. The
//! result is a copy, so a reader makes progress even if the cache evicts its chunk at once.
//!
//! In a crowd each reader has one read at a time, so the queue serves the readers in turn, however many partitions they
//! have. A *reader* is the task that asks, and each connection has one.

use super::log::{READ_BYTES_MAX, ReadLimits, TieredBatches, TieredLog};
use super::queue::{Position, ReadQueue};
use crate::bucket::probe;
use crate::error::TierError;
use crate::objects::segment::BLOCK_BYTES;
use crate::transfers::{Transfers, Urgency};
use futures::FutureExt;
use highwater_budget::{Lease, Pool};
use highwater_ids::*;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, threads};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task;

/// The most reads that run or wait. A fetch beyond them begins its read when it comes again.
const READS_MAX: usize = 4_096;
/// A read gives up this long after it got its memory, so that its client hears of a bucket that hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a result waits for its fetch. Afterwards its chunk may still be in the cache.
const RESULT_KEPT: Duration = Duration::from_secs(1);
/// So many reads are a crowd, for a cache of whole chunks and for a smaller one.
const CROWD_READS: usize = 512;
const SMALL_CROWD_READS: usize = 16;
/// If no fetch has asked for a queued read for this long, its fetch is woken. If none asks for as long again, the read
/// leaves the queue, because its result would only take the room of others.
const INTEREST_INTERVAL: Duration = Duration::from_millis(1_500);
/// A failure is reported after this pause, because clients fetch again at once.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
/// How long a failure counts as recent.
const FAILURE_REMEMBERED: Duration = Duration::from_secs(5);
/// A read copies up to one block beyond the bytes that were asked for.
const EXTRA_BYTES: usize = BLOCK_BYTES as usize;

enum Read {
    Running {
        asked_at: Instant,
    },
    /// Dropping the sender frees the result's memory.
    Done {
        result: Result<TieredBatches, TierError>,
        reader: Option<task::Id>,
        _taken: oneshot::Sender<()>,
    },
}

pub struct TierFetches {
    reads: Mutex<HashMap<Position, Read>>,
    /// The number of reads that each reader has begun.
    readers: Mutex<HashMap<Option<task::Id>, usize>>,
    queue: ReadQueue,
    failure_log: LogLimit,
    failed_at: Mutex<Option<Instant>>,
}

impl TierFetches {
    pub fn new(transfers: &Transfers) -> Arc<TierFetches> {
        Arc::new(TierFetches {
            reads: Mutex::default(),
            readers: Mutex::default(),
            queue: ReadQueue::new(result_bytes(&transfers.pool), READ_TIMEOUT),
            failure_log: LogLimit::default(),
            failed_at: Mutex::default(),
        })
    }

    /// Returns records if they are in memory. Otherwise the chunk says [`Remaining::InBucket`], and `wake` is called
    /// once the fetch should ask again. Of several fetches at one position, only the first one's `wake` is called.
    pub fn read(
        self: &Arc<Self>,
        log: &TieredLog,
        from: Offset,
        limits: ReadLimits,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Result<Chunk, TierError> {
        if limits.max_bytes == 0 && !limits.at_least_one {
            return Ok(Chunk { rest: Remaining::AboveLimit, ..Chunk::default() });
        }
        let position = (log.objects.partition, from);
        let crowd = if log.objects.transfers.has_whole_chunks() { CROWD_READS } else { SMALL_CROWD_READS };
        let is_crowded = self.reads.lock().len() >= crowd;
        let result = match self.take(position, limits) {
            Some(result) => result,
            None if is_crowded && self.readers.lock().contains_key(&task::try_id()) => Ok(pending()),
            None => match log.with(Urgency::CachedOnly).read(from, limits.max_bytes).now_or_never() {
                Some(Ok(batches)) => Ok(batches.fit(limits)),
                // This fetch has records already, and its client may not come back soon.
                _ if is_crowded && !limits.at_least_one => Ok(pending()),
                Some(Err(_)) | None => {
                    self.begin(log.clone(), position, limits.max_bytes, wake);
                    Ok(pending())
                }
            },
        };
        let chunk = result?;
        log.objects.transfers.counts.read_bytes.add(chunk.bytes.len() as u64);
        Ok(chunk)
    }

    /// Runs a read on the client's threads, and blocks this thread until it ends. This is for the admin API.
    pub fn wait_for<T, F>(
        &self,
        log: TieredLog,
        timeout: Duration,
        read: impl FnOnce(TieredLog) -> F,
    ) -> Result<T, TierError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, TierError>> + Send + 'static,
    {
        let task = log.objects.transfers.bucket.client().spawn(read(log.clone()));
        let result = threads::wait_for(task, timeout).unwrap_or(Err(TierError::TimedOut));
        result.inspect_err(|error| self.note_failure(&log, error))
    }

    pub fn has_failed_lately(&self) -> bool {
        self.failed_at.lock().is_some_and(|at| clock::now().saturating_duration_since(at) < FAILURE_REMEMBERED)
    }

    /// Counts and logs a read or a search that failed.
    pub fn note_failure(&self, log: &TieredLog, error: &TierError) {
        *self.failed_at.lock() = Some(clock::now());
        log.objects.transfers.counts.read_errors.add(1);
        log.objects.transfers.note_damage(error);
        if let Some(suppressed) = self.failure_log.admit() {
            let partition = log.objects.partition;
            logging::warn!(%partition, %error, suppressed, "a read from the bucket failed; its client tries again");
        }
    }

    /// Returns the outcome of a read that was begun. The result stays until its own reader has had room for a batch.
    fn take(&self, position: Position, limits: ReadLimits) -> Option<Result<Chunk, TierError>> {
        let (result, reader) = match self.reads.lock().get_mut(&position)? {
            Read::Running { asked_at } => {
                *asked_at = clock::now();
                return Some(Ok(pending()));
            }
            Read::Done { result, reader, .. } => (result.clone(), *reader),
        };
        let chunk = result.map(|batches| batches.fit(limits));
        let is_used = |chunk: &Chunk| reader == task::try_id() && (limits.at_least_one || !chunk.bytes.is_empty());
        if chunk.as_ref().ok().is_none_or(is_used) {
            self.drop_result(position);
        }
        Some(chunk)
    }

    fn drop_result(&self, position: Position) {
        let mut reads = self.reads.lock();
        if let Some(&Read::Done { reader, .. }) = reads.get(&position) {
            reads.remove(&position);
            self.note_end(reader);
        }
    }

    fn note_end(&self, reader: Option<task::Id>) {
        let mut readers = self.readers.lock();
        if let Some(count @ 2..) = readers.remove(&reader) {
            readers.insert(reader, count - 1);
        }
    }

    fn begin(
        self: &Arc<Self>,
        log: TieredLog,
        position: Position,
        bytes: usize,
        wake: impl Fn() + Send + Sync + 'static,
    ) {
        {
            let mut reads = self.reads.lock();
            if reads.len() >= READS_MAX || reads.contains_key(&position) {
                return;
            }
            reads.insert(position, Read::Running { asked_at: clock::now() });
        }
        let reader = task::try_id();
        *self.readers.lock().entry(reader).or_default() += 1;
        let (fetches, client) = (self.clone(), log.objects.transfers.bucket.client().clone());
        client.spawn(async move {
            let has_begun = AtomicBool::new(false);
            let outcome = tokio::select! {
                biased;
                outcome = fetches.download(&log, position.1, bytes, &has_begun) => outcome,
                () = fetches.until_unwanted(position, &has_begun, &wake) => {
                    fetches.reads.lock().remove(&position);
                    fetches.note_end(reader);
                    return wake();
                }
            };
            let (result, memory) = match outcome {
                Ok((batches, memory)) => (Ok(batches), Some(memory)),
                Err(error) => {
                    fetches.note_failure(&log, &error);
                    tokio::time::sleep(FAILURE_PAUSE).await;
                    (Err(error), None)
                }
            };
            let (sender, taken) = oneshot::channel();
            fetches.reads.lock().insert(position, Read::Done { result, reader, _taken: sender });
            wake();
            if tokio::time::timeout(RESULT_KEPT, taken).await.is_err() {
                fetches.drop_result(position);
            }
            drop(memory);
        });
    }

    /// Reads in turn. Returns the result's memory too, in the queue and in the node's pool.
    async fn download(
        &self,
        log: &TieredLog,
        from: Offset,
        bytes: usize,
        has_begun: &AtomicBool,
    ) -> Result<(TieredBatches, [Lease; 2]), TierError> {
        let transfers = &log.objects.transfers;
        let bytes = bytes.min(READ_BYTES_MAX).min(transfers.piece_bytes as usize);
        let mut needed = bytes + EXTRA_BYTES;
        loop {
            self.queue.memory.fix_limit(result_bytes(&transfers.pool));
            has_begun.store(false, Ordering::Relaxed);
            let read = async move {
                has_begun.store(true, Ordering::Relaxed);
                let counted = transfers.pool.charge(needed);
                Ok((log.read_within(from, bytes, needed).await?, counted))
            };
            let probe = async { Box::pin(probe::read(transfers.bucket.client())).await.is_ok() };
            match self.queue.run((log.objects.partition, from), needed, read, probe).await {
                Err(TierError::NeedsMemory(more)) => needed = more,
                Err(error) => return Err(error),
                Ok(((batches, counted), queued)) => {
                    let mut memory = [counted, queued];
                    memory.iter_mut().for_each(|lease| lease.resize(batches.buffer_bytes));
                    return Ok((batches, memory));
                }
            }
        }
    }

    /// Resolves once the fetch of a queued read is gone. A parked fetch is woken, so that it asks again.
    async fn until_unwanted(&self, position: Position, has_begun: &AtomicBool, wake: &(impl Fn() + Sync)) {
        let (mut was_unwanted, mut since) = (false, clock::now());
        loop {
            tokio::time::sleep(INTEREST_INTERVAL).await;
            let is_unwanted = !has_begun.load(Ordering::Relaxed)
                && matches!(self.reads.lock().get(&position), Some(Read::Running { asked_at }) if *asked_at < since);
            since = clock::now();
            match (std::mem::replace(&mut was_unwanted, is_unwanted), is_unwanted) {
                (true, true) => return,
                (false, true) => wake(),
                (_, false) => {}
            }
        }
    }
}

fn pending() -> Chunk {
    Chunk { rest: Remaining::InBucket, ..Chunk::default() }
}

/// Returns the memory for results: an eighth of a large pool, and up to half of a small one.
fn result_bytes(pool: &Pool) -> usize {
    (pool.limit() / 8).max((pool.limit() / 2).min(4 * READ_BYTES_MAX))
}
