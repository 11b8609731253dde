//! Reads a whole partition of an internal topic, for the coordinator that has just become its leader. A coordinator
//! may also follow the records that others append later.
//!
//! Reading costs as much as the log holds. Compaction keeps that near the number of live keys, and may run meanwhile.

use super::error::PartitionError;
use super::partition::Partition;
use super::request::ReadRequest;
use super::watcher::Watcher;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_log::partition::reader::Remaining;
use highwater_log::partition::self_repair::is_blank;
use highwater_platform::disk::Reach;
use highwater_platform::threads;
use highwater_records::batch::batches;
use std::sync::Arc;
use std::time::Duration;

/// Bytes of each read.
const READ_BYTES_MAX: usize = 1 << 20;
/// The longest wait for a change of the partition, before it is read again.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// The state that a coordinator builds from its log.
pub trait Replayed: Send + 'static {
    /// Takes the records from offset `from` on out of whole batches. Returns the offset after the last batch; `None` if
    /// the bytes are not batches.
    fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset>;

    /// Notes that the records up to this offset were deleted, or are damaged on all replicas.
    fn skip_to(&mut self, _end: Offset) {}
}

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error("the batch at offset {0} cannot be read")]
    Unreadable(Offset),
    #[error("compaction may have removed the tombstone or the marker of a record that was read; read again")]
    Overtaken,
    #[error("the broker is stopping")]
    Stopping,
}

/// Gives `state` everything up to the present end of the log. A new leader's high watermark may be below that end, so
/// this waits for it to advance. Fails once this broker no longer leads in `epoch`.
pub async fn replay<S: Replayed>(partition: &Arc<Partition>, epoch: LeaderEpoch, state: S) -> Result<S, ReplayError> {
    let changes = Changes::of(partition);
    let (status, removed_end) = (partition.status(), partition.removed_tombstones_end());
    // A partition that has stopped shows an empty log, which no read would then refuse.
    if !status.is_leader || status.leader_epoch != epoch {
        return Err(PartitionError::NotHosted.into());
    }
    let end = status.log_end;
    let mut replay = Replay { partition: partition.clone(), epoch, next: status.log_start, state };
    loop {
        let turn = partition.replay_turns().acquire().await.map_err(|_| ReplayError::Stopping)?;
        let reading = threads::spawn_blocking(move || replay.read_to(end, removed_end).map(|()| replay));
        replay = reading.await.map_err(|_| ReplayError::Stopping)??;
        drop(turn);
        if replay.next >= end {
            return Ok(replay.state);
        }
        changes.wait().await;
    }
}

/// Waits until the high watermark is above `from`, and gives `state` the next batches.
pub async fn follow<S: Replayed>(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    from: Offset,
    state: S,
) -> Result<S, ReplayError> {
    let changes = Changes::of(partition);
    let mut replay = Replay { partition: partition.clone(), epoch, next: from, state };
    loop {
        if replay.step(Reach::PageCache)? == Step::NeedsDisk {
            let reading = threads::spawn_blocking(move || replay.step(Reach::Disk).map(|_| replay));
            replay = reading.await.map_err(|_| ReplayError::Stopping)??;
        }
        if replay.next > from {
            return Ok(replay.state);
        }
        changes.wait().await;
    }
}

struct Replay<S> {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    next: Offset,
    state: S,
}

/// The result of one read.
#[derive(PartialEq, Eq)]
enum Step {
    Advanced,
    NeedsHighWatermark,
    NeedsDisk,
}

impl<S: Replayed> Replay<S> {
    /// Reads as far as the high watermark allows. Blocks the thread. Compaction had removed tombstones and markers up
    /// to `removed_end` when the replay began.
    fn read_to(&mut self, end: Offset, removed_end: Offset) -> Result<(), ReplayError> {
        while self.next < end {
            let from = self.next;
            if self.step(Reach::Disk)? != Step::Advanced {
                break;
            }
            if self.partition.removed_tombstones_end() > removed_end.max(from) {
                return Err(ReplayError::Overtaken);
            }
        }
        Ok(())
    }

    fn step(&mut self, reach: Reach) -> Result<Step, ReplayError> {
        let request = ReadRequest::at(self.next, READ_BYTES_MAX, self.epoch);
        self.next = match self.partition.read_within(reach, &request).map(|outcome| outcome.chunk) {
            Ok(chunk) if !chunk.bytes.is_empty() => self.take(&chunk.bytes)?,
            Ok(chunk) if chunk.rest == Remaining::OnDisk => return Ok(Step::NeedsDisk),
            Err(PartitionError::OutOfRange { start, .. }) if start > self.next => {
                self.state.skip_to(start);
                start
            }
            Err(PartitionError::Damaged { from, to, alone: true }) if to > self.next => {
                logging::error!(
                    %from, %to, partition = ?self.partition,
                    "a coordinator skips damaged records, because no replica has intact copies"
                );
                self.state.skip_to(to);
                to
            }
            Ok(_) | Err(PartitionError::OffsetNotAvailable | PartitionError::OutOfRange { .. }) => {
                return Ok(Step::NeedsHighWatermark);
            }
            Err(error) => return Err(error.into()),
        };
        Ok(Step::Advanced)
    }

    fn take(&mut self, chunk: &[u8]) -> Result<Offset, ReplayError> {
        let chunk = match batches(chunk).map_while(Result::ok).find(|batch| is_blank(&batch.header)) {
            Some(blank) if blank.position == 0 => {
                self.state.skip_to(blank.header.end_offset());
                return Ok(blank.header.end_offset());
            }
            Some(blank) => &chunk[..blank.position],
            None => chunk,
        };
        let Some(after) = self.state.take(self.next, chunk).filter(|after| *after > self.next) else {
            self.partition.suspect(self.next);
            return Err(ReplayError::Unreadable(self.next));
        };
        Ok(after)
    }
}

/// Watches the high watermark and the leader of a partition until it is dropped.
struct Changes<'a> {
    partition: &'a Partition,
    watcher: Arc<Watcher>,
}

impl Changes<'_> {
    fn of(partition: &Partition) -> Changes<'_> {
        let watcher = Watcher::of_consumer();
        partition.watch(&watcher, 0);
        Changes { partition, watcher }
    }

    /// Waits until the partition changes. The time limit only guards against a change that marks no watcher.
    async fn wait(&self) {
        let _changed_or_not = tokio::time::timeout(WAIT_MAX, self.watcher.marked()).await;
        let _marks = self.watcher.take();
    }
}

impl Drop for Changes<'_> {
    fn drop(&mut self) {
        self.partition.unwatch(&self.watcher);
    }
}
