//! Reads of consumers and followers. A read is planned under the lock, and its records are read without it.
//!
//! ```text
//! request ─→ consumer, follower: the plan ─→ reader: memory, the disk or the bucket ─→ still the leader? ─→ outcome
//! ```

use self::reader::{EmptyBatches, LoadedChunk, PartitionReader};
use super::Partition;
use crate::error::PartitionError;
use crate::request::{FollowerState, ReadOutcome, ReadRequest};
use crate::throttle;
use highwater_log::partition::reader::Remaining;
use highwater_platform::clock;
use highwater_platform::disk::Reach;
use std::time::Instant;

mod consumer;
mod follower;
pub mod reader;

/// The outcome of a read, and the reader of its records. There is no reader if no record may be read.
type Planned = (ReadOutcome, Option<PartitionReader>);

/// The rest of a fetch whose records only the disk has.
pub struct ColdRead(PartitionReader);

impl ColdRead {
    /// Waits for the disk. The result goes to the next [`Partition::fetch`] at the same offset, which checks it.
    pub fn load(&self, partition: &Partition, request: &ReadRequest) -> LoadedChunk {
        self.0.load(partition, request)
    }
}

impl Partition {
    /// Returns the number of the log directory that holds this replica. It changes when the log moves.
    pub fn disk_number(&self) -> usize {
        self.flusher_number.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Reads records and waits for the disk. A follower's read also records its progress, which may move the high
    /// watermark.
    pub fn read(&self, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.read_within(Reach::Disk, request)
    }

    /// Like [`Partition::read`]. Within [`Reach::PageCache`] the chunk ends before the first record that only the disk
    /// has.
    pub(crate) fn read_within(&self, reach: Reach, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.plan_and_read(request, reach, EmptyBatches::Kept, None).map(|(outcome, _)| outcome)
    }

    /// Reads for a Fetch request, and never waits. A consumer gets no empty batches while records follow. If records
    /// are left on the disk, also returns the read that loads them.
    pub fn fetch(
        &self,
        request: &ReadRequest,
        loaded: Option<LoadedChunk>,
    ) -> Result<(ReadOutcome, Option<ColdRead>), PartitionError> {
        self.fetch_with(request, EmptyBatches::Skipped, loaded)
    }

    /// As [`Partition::fetch`]. A replica that copies the head of the log needs the empty batches too.
    pub fn fetch_with(
        &self,
        request: &ReadRequest,
        empty_batches: EmptyBatches,
        loaded: Option<LoadedChunk>,
    ) -> Result<(ReadOutcome, Option<ColdRead>), PartitionError> {
        let (outcome, reader) = self.plan_and_read(request, Reach::PageCache, empty_batches, loaded)?;
        let reader = reader.filter(|_| outcome.chunk.rest == Remaining::OnDisk);
        Ok((outcome, reader.map(ColdRead)))
    }

    fn plan_and_read(
        &self,
        request: &ReadRequest,
        reach: Reach,
        empty_batches: EmptyBatches,
        mut loaded: Option<LoadedChunk>,
    ) -> Result<Planned, PartitionError> {
        loop {
            self.check_not_truncating()?;
            let (mut outcome, reader) = match &request.follower {
                Some(follower) => self.plan_follower_read(request, follower)?,
                None => self.plan_consumer_read(request, empty_batches)?,
            };
            if request.follower.is_some_and(|follower| follower.refused) {
                self.suspect(request.offset);
            }
            let Some(reader) = reader else { return Ok((outcome, None)) };

            let adopted = loaded.take().and_then(|loaded| reader.adopt(loaded, request));
            let is_throttled = self.is_throttled(request);
            // The throttle has let a loaded chunk pass before it was read.
            outcome.held_until = (is_throttled && adopted.is_none()).then(|| self.held_until()).flatten();
            if outcome.held_until.is_some() {
                return Ok((outcome, None));
            }

            outcome.chunk = match adopted.unwrap_or_else(|| reader.read(self, request, reach)) {
                // Local retention has removed the records since the plan, and the bucket has them.
                Err(PartitionError::OutOfRange { .. }) if self.is_tiered() => continue,
                read => read?,
            };
            #[cfg(test)]
            if let Some(after_read) = self.after_read.lock().take() {
                after_read();
            }

            if request.follower.is_some() {
                // The bytes were read without the lock. A leader that was deposed meanwhile may have read its
                // successor's records.
                self.state.lock().leading(request.current_leader_epoch)?;
            }
            if is_throttled {
                self.node.send_limit.lock().take(outcome.chunk.bytes.len());
            }
            return Ok((outcome, Some(reader)));
        }
    }

    fn is_throttled(&self, request: &ReadRequest) -> bool {
        let me = self.node.broker;
        let bound =
            |follower: FollowerState| throttle::is_throttled(&self.node.image.load(), self.id, follower.broker, me);
        request.follower.is_some_and(bound)
    }

    /// Returns when throttled replicas may be sent more; `None` means now.
    fn held_until(&self) -> Option<Instant> {
        let own = self.node.config.leader_throttled_rate;
        let rate = throttle::leader_rate(&self.node.image.load(), self.node.broker, own);
        self.node.send_limit.lock().wait(rate, clock::now())
    }
}

#[cfg(test)]
mod tests;
