//! Reads and searches below the local start. Only the leader serves them, so one broker caches a partition's chunks.

use super::state::PartitionState;
use crate::context::ReplicaContext;
use crate::error::PartitionError;
use crate::request::{FoundOffset, OffsetSpec, ReadRequest};
use highwater_ids::*;
use highwater_log::partition::reader::Chunk;
use highwater_tier::error::TierError;
use highwater_tier::partition::visible_start;
use highwater_tier::read::fetches::TierFetches;
use highwater_tier::read::log::{ReadLimits, TieredLog};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait of a thread for the bucket.
const BLOCKING_WAIT: Duration = Duration::from_secs(10);
/// The longest wait for the time of a group's next record, which is only shown to people.
const LAG_WAIT: Duration = Duration::from_millis(500);

/// The part of a partition that only the bucket has.
pub(super) struct BucketPart {
    log: TieredLog,
    fetches: Arc<TierFetches>,
}

/// A search by time that goes on in the bucket.
pub struct BucketSearch {
    part: BucketPart,
    spec: OffsetSpec,
    /// The result from the disk.
    local: Option<FoundOffset>,
    /// The bucket's records at or above this offset may not be shown yet.
    upper: Offset,
}

impl BucketPart {
    /// Returns `None` unless the bucket has records below the local start.
    pub(crate) fn of(
        state: &PartitionState,
        node: &ReplicaContext,
        id: TopicPartition,
    ) -> Result<Option<Self>, PartitionError> {
        let (log, Some(tier)) = (state.hosted_log()?, &state.tier) else { return Ok(None) };
        let offsets = visible_start(&state.tier, log, state.watermarks.high())..tier.local_start(log);
        let Some(stored) = tier.readable(log).and_then(|entry| entry.stored).filter(|_| !offsets.is_empty()) else {
            return Ok(None);
        };
        let fetches = node.tier_fetches.clone().ok_or_else(|| unreadable(TierError::NoBucket))?;
        let transfers = node.transfers.as_ref().ok_or_else(|| unreadable(TierError::NoBucket))?;
        Ok(Some(BucketPart { log: TieredLog { objects: transfers.of(id), stored, offsets }, fetches }))
    }

    /// Reads from the bucket. With `wake`, a read that needs a download returns no records, and calls it at the end of
    /// the download. Without it the thread waits.
    pub(crate) fn read(
        &self,
        request: &ReadRequest,
        upper: Offset,
        wake: Option<impl Fn() + Send + Sync + 'static>,
    ) -> Result<Chunk, PartitionError> {
        let &ReadRequest { offset, max_bytes, at_least_one, read_committed, .. } = request;
        let limits = ReadLimits { max_bytes, at_least_one, upper, read_committed };
        if let Some(wake) = wake {
            return self.fetches.read(&self.log, offset, limits, wake).map_err(unreadable);
        }
        let read = |log: TieredLog| async move { log.read(offset, max_bytes).await };
        let batches = self.fetches.wait_for(self.log.clone(), BLOCKING_WAIT, read).map_err(unreadable)?;
        Ok(batches.fit(limits))
    }

    /// Returns about when the first record at or after `offset` was written, if only the bucket has that offset.
    pub(crate) fn time_at(self, offset: Offset) -> Result<Option<i64>, PartitionError> {
        if offset >= self.log.offsets.end {
            return Ok(None);
        }
        // The caller asks for many partitions, and must not wait for a failing bucket each time.
        if self.fetches.has_failed_lately() {
            return Err(unreadable(TierError::TimedOut));
        }
        self.fetches.wait_for(self.log, LAG_WAIT, |log| async move { log.time_at(offset).await }).map_err(unreadable)
    }

    pub(crate) fn search(self, spec: OffsetSpec, local: Option<FoundOffset>, upper: Offset) -> BucketSearch {
        BucketSearch { part: self, spec, local, upper }
    }
}

impl BucketSearch {
    pub async fn run(self, timeout: Duration) -> Result<Option<FoundOffset>, PartitionError> {
        let BucketSearch { part: BucketPart { log, fetches }, spec, local, upper } = self;
        let found = tokio::time::timeout(timeout, search(log.clone(), spec, local, upper)).await;
        let found = found.unwrap_or(Err(TierError::TimedOut));
        found.inspect_err(|error| fetches.note_failure(&log, error)).map_err(unreadable)
    }

    pub(super) fn run_blocking(self) -> Result<Option<FoundOffset>, PartitionError> {
        let BucketSearch { part: BucketPart { log, fetches }, spec, local, upper } = self;
        fetches.wait_for(log, BLOCKING_WAIT, |log| search(log, spec, local, upper)).map_err(unreadable)
    }
}

async fn search(
    log: TieredLog,
    spec: OffsetSpec,
    local: Option<FoundOffset>,
    upper: Offset,
) -> Result<Option<FoundOffset>, TierError> {
    let found = match spec {
        OffsetSpec::AtTime(timestamp_ms) => log.first_at_or_after(timestamp_ms).await?,
        _ => log.newest(local.map_or(0, |local| local.timestamp_ms)).await?,
    };
    let found = found.filter(|found| found.offset < upper);
    Ok(found
        .map(|found| FoundOffset { offset: found.offset, timestamp_ms: found.timestamp_ms, epoch: found.epoch })
        .or(local))
}

/// Clients try again after this error. They must not get OFFSET_OUT_OF_RANGE, which would make them skip records.
fn unreadable(error: TierError) -> PartitionError {
    PartitionError::Storage(error.to_string())
}
