//! Reads the records of a planned read without the partition's lock, wherever they are: in memory, on the disk or in
//! the bucket.

use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition::state::actions::PendingActions;
use crate::partition::tier_read::BucketPart;
use crate::request::ReadRequest;
use highwater_ids::*;
use highwater_log::error::ReadError;
use highwater_log::partition::reader::{Chunk, LogReader, Remaining};
use highwater_log::partition::transactions::reader::AbortedReader;
use highwater_platform::disk::Reach;

pub(super) struct PartitionReader {
    pub source: Source,
    /// No batch may reach beyond this offset.
    pub upper: Offset,
    /// The leader epoch in which the read was planned.
    pub epoch: LeaderEpoch,
}

pub(super) enum Source {
    ConsumerLog {
        log: LogReader,
        /// Set for a read_committed consumer.
        aborted: Option<AbortedReader>,
        empty_batches: EmptyBatches,
    },
    FollowerLog {
        log: LogReader,
        /// The read may span segments up to this size, so that the follower's own do not grow beyond the topic's.
        joined_bytes_max: Option<usize>,
    },
    /// A consumer reads below the local start.
    Bucket(BucketPart),
}

/// Whether a consumer's read returns the batches that compaction has emptied.
#[derive(Clone, Copy)]
pub enum EmptyBatches {
    /// For readers that check that no batch is missing.
    Kept,
    Skipped,
}

/// The result of a read that waited for the disk. The partition may have changed since its plan.
#[derive(Debug)]
pub struct LoadedChunk {
    read: Result<Chunk, PartitionError>,
    upper: Offset,
    epoch: LeaderEpoch,
}

impl LoadedChunk {
    pub fn size_bytes(&self) -> usize {
        self.read.as_ref().map_or(0, |chunk| chunk.bytes.len())
    }
}

impl PartitionReader {
    /// Within [`Reach::PageCache`] this never waits. The chunk then says whether the disk or the bucket has more, and
    /// the end of a download wakes the partition's watchers.
    pub(super) fn read(
        &self,
        partition: &Partition,
        request: &ReadRequest,
        reach: Reach,
    ) -> Result<Chunk, PartitionError> {
        let (&ReadRequest { offset, max_bytes, at_least_one, .. }, upper) = (request, self.upper);
        let read = match &self.source {
            Source::Bucket(bucket) => {
                return bucket.read(request, upper, (reach == Reach::PageCache).then(|| waker(partition)));
            }
            _ if max_bytes == 0 && !at_least_one => Ok(Chunk::default()),
            Source::ConsumerLog { log, aborted, empty_batches } => {
                let read = match empty_batches {
                    EmptyBatches::Kept => log.read_within(reach, offset, max_bytes, upper, at_least_one),
                    EmptyBatches::Skipped => log.read_for_consumer(reach, offset, max_bytes, upper, at_least_one),
                };
                match aborted {
                    Some(aborted) => read.and_then(|chunk| aborted.add_to(chunk, reach)),
                    None => read,
                }
            }
            Source::FollowerLog { log, joined_bytes_max } => {
                log.read_within(reach, offset, max_bytes, upper, at_least_one).map(|first| match joined_bytes_max {
                    Some(joined) => log.join_next_segments(reach, first, max_bytes.min(*joined), upper),
                    None => first,
                })
            }
        };
        if read.as_ref().is_err_and(ReadError::suggests_damage) {
            partition.suspect(offset);
        }
        read.map_err(unreadable)
    }

    pub(super) fn load(&self, partition: &Partition, request: &ReadRequest) -> LoadedChunk {
        LoadedChunk { read: self.read(partition, request, Reach::Disk), upper: self.upper, epoch: self.epoch }
    }

    /// Takes the result of an earlier plan in place of a read. Returns `None` if the log may hold other records by now.
    pub(super) fn adopt(&self, loaded: LoadedChunk, request: &ReadRequest) -> Option<Result<Chunk, PartitionError>> {
        let is_gone = matches!(loaded.read, Err(PartitionError::OutOfRange { .. }));
        if is_gone || loaded.epoch != self.epoch || loaded.upper > self.upper {
            return None;
        }
        Some(loaded.read.map(|chunk| {
            if chunk.bytes.len() > request.max_bytes && !request.at_least_one {
                // Other partitions have filled the response meanwhile.
                return Chunk { rest: Remaining::AboveLimit, ..Chunk::default() };
            }
            // An empty chunk at the old end must not make the partition look idle.
            let has_grown = chunk.bytes.is_empty() && chunk.rest == Remaining::Nothing && loaded.upper < self.upper;
            Chunk { rest: if has_grown { Remaining::AboveLimit } else { chunk.rest }, ..chunk }
        }))
    }
}

/// Returns a function that wakes the fetches which wait for the bucket.
fn waker(partition: &Partition) -> impl Fn() + Send + Sync + 'static {
    let partition = partition.me.clone();
    move || {
        if let Some(partition) = partition.upgrade() {
            partition.perform(PendingActions { from_bucket: true, ..PendingActions::default() });
        }
    }
}

pub(crate) fn unreadable(error: ReadError) -> PartitionError {
    match error {
        ReadError::OutOfRange { asked, start, end } => PartitionError::OutOfRange { asked, start, end },
        ReadError::Disk(_) | ReadError::Damaged(_) => PartitionError::Storage(error.to_string()),
    }
}
