//! Decides which records a consumer may read here, and whether another replica should serve it.

use super::Planned;
use super::reader::{EmptyBatches, PartitionReader, Source};
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition::nearby::readable;
use crate::partition::tier_read::BucketPart;
use crate::request::{ReadOutcome, ReadRequest};
use highwater_ids::*;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;

impl Partition {
    /// Plans a consumer's read, which ends at the high watermark. With read_committed it ends at the last stable offset.
    pub(super) fn plan_consumer_read(
        &self,
        request: &ReadRequest,
        empty_batches: EmptyBatches,
    ) -> Result<Planned, PartitionError> {
        let state = &mut *self.state.lock();
        let epoch = state.role.epoch();
        let elsewhere = state.tiered().filter(|(tier, copy)| !tier.is_on_disk(*copy, request.offset));
        if let Some(start) = elsewhere.map(|(tier, copy)| tier.log_start(copy.log)) {
            let (log, _) = state.leading(request.current_leader_epoch)?;
            let bucket = BucketPart::of(state, &self.node, self.id)?.filter(|_| request.offset >= start);
            let bucket =
                bucket.ok_or(PartitionError::OutOfRange { asked: request.offset, start, end: log.log_end() })?;
            let outcome = state.consumer_outcome(log);
            let upper = if request.read_committed { outcome.last_stable } else { outcome.high_watermark };
            return Ok((outcome, Some(PartitionReader { source: Source::Bucket(bucket), upper, epoch })));
        }
        if request.any_replica && state.role.is_follower() {
            state.flushing.note_consumer(clock::now());
        }
        let log = readable(state, request)?;
        let committed = if bugs::is(Bug::HighWatermarkJumps) { log.log_end() } else { state.watermarks.high() };
        let is_isolated = request.read_committed && !bugs::is(Bug::UnstableReads);
        let visible = if is_isolated { log.last_stable(committed) } else { committed };
        let upper = state.integrity.read_end(log, request.offset, visible)?;
        assert!(upper <= committed, "no consumer sees an offset above the high watermark");
        let reader = (request.offset < upper).then(|| {
            let aborted = request.read_committed.then(|| log.aborted());
            let source = Source::ConsumerLog { log: log.reader().checking(), aborted, empty_batches };
            PartitionReader { source, upper, epoch }
        });
        Ok((state.consumer_outcome(log), reader))
    }

    /// Returns an answer without records that names the replica from which a consumer should read. `None` means that it
    /// should read here. `near` are the live brokers near the consumer.
    pub fn redirect(&self, request: &ReadRequest, near: &[BrokerId]) -> Option<ReadOutcome> {
        if near.is_empty() || near.contains(&self.node.broker) {
            return None;
        }
        self.check_not_truncating().ok()?;
        let guard = self.state.lock();
        // The read itself reports errors.
        let (log, leader) = guard.leading(request.current_leader_epoch).ok()?;
        // A follower may still have records that were compacted in the bucket, but it would send the consumer back.
        if guard.tier.as_ref().is_some_and(|tier| request.offset < tier.obsolete_end()) {
            return None;
        }
        let preferred = leader.nearest(near, request.offset)?;
        Some(ReadOutcome { preferred: Some(preferred), ..guard.consumer_outcome(log) })
    }
}
