//! Reads a whole partition of an internal topic, for the coordinator that has just become its leader.
//!
//! Reading costs as much as the log holds. Compaction keeps that near the number of live keys, and may run meanwhile.

use super::error::PartitionError;
use super::partition::Partition;
use super::request::ReadRequest;
use super::watcher::Watcher;
use crate::ids::{LeaderEpoch, Offset};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Bytes of each read.
const READ_BYTES_MAX: usize = 1 << 20;
/// The longest wait for a change of the partition, before it is read again.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// Limits how many partitions are read at the same time. Reading and decoding occupies a core, and a broker that takes
/// over many partitions needs its cores for its other new work too.
static TURNS: Semaphore = Semaphore::const_new(2);

/// The state that a coordinator builds from its log.
pub trait Replayed: Send + 'static {
    /// Takes the records from offset `from` on out of whole batches. Returns the offset after the last batch; `None` if
    /// the bytes are not batches.
    fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset>;
}

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error("the batch at offset {0} cannot be read")]
    Unreadable(Offset),
    #[error("the broker is stopping")]
    Stopping,
}

/// Gives `state` everything up to the present end of the log. A new leader's high watermark may be below that end, so
/// this waits for it to advance. Fails once this broker no longer leads in `epoch`.
pub async fn replay<S: Replayed>(partition: &Arc<Partition>, epoch: LeaderEpoch, state: S) -> Result<S, ReplayError> {
    let watcher = Watcher::new();
    partition.watch(&watcher, 0);
    let status = partition.status();
    let replay = Replay { partition: partition.clone(), epoch, next: status.log_start, end: status.log_end, state };
    let outcome = replay.run(&watcher).await;
    partition.unwatch(&watcher);
    outcome
}

struct Replay<S> {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    next: Offset,
    end: Offset,
    state: S,
}

impl<S: Replayed> Replay<S> {
    async fn run(mut self, watcher: &Watcher) -> Result<S, ReplayError> {
        loop {
            let turn = TURNS.acquire().await.map_err(|_| ReplayError::Stopping)?;
            let reading = tokio::task::spawn_blocking(move || self.read().map(|()| self));
            self = reading.await.map_err(|_| ReplayError::Stopping)??;
            drop(turn);
            if self.next >= self.end {
                return Ok(self.state);
            }
            let _changed_or_not = tokio::time::timeout(WAIT_MAX, watcher.marked()).await;
            let _marks = watcher.take();
        }
    }

    /// Reads as far as the high watermark allows. Blocks the thread.
    fn read(&mut self) -> Result<(), ReplayError> {
        while self.next < self.end {
            let request = ReadRequest {
                offset: self.next,
                max_bytes: READ_BYTES_MAX,
                at_least_one: true,
                current_leader_epoch: self.epoch,
                read_committed: false,
                any_replica: false,
                follower: None,
            };
            self.next = match self.partition.read(&request) {
                Ok(outcome) if outcome.chunk.bytes.is_empty() => break,
                Ok(outcome) => self.take(&outcome.chunk.bytes)?,
                Err(PartitionError::OutOfRange { start, .. }) if start > self.next => start,
                Err(PartitionError::Damaged { from, to, alone: true }) if to > self.next => {
                    tracing::error!(
                        %from, %to, partition = ?self.partition,
                        "a coordinator skips damaged records, because no replica has intact copies"
                    );
                    to
                }
                // The high watermark is still below `next`.
                Err(PartitionError::OffsetNotAvailable | PartitionError::OutOfRange { .. }) => break,
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }

    fn take(&mut self, chunk: &[u8]) -> Result<Offset, ReplayError> {
        let Some(after) = self.state.take(self.next, chunk).filter(|after| *after > self.next) else {
            self.partition.suspect(self.next);
            return Err(ReplayError::Unreadable(self.next));
        };
        Ok(after)
    }
}
