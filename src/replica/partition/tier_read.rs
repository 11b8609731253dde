//! Reads and searches below the local start. Only the leader serves them, so one broker caches a partition's chunks.

use super::Partition;
use super::state::tier::visible_start;
use super::state::{PartitionState, PendingActions, Role};
use crate::error::PartitionError;
use crate::request::{FoundOffset, OffsetSpec, ReadOutcome, ReadRequest};
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::reader::Chunk;
use highwater_tier::error::TierError;
use highwater_tier::fetches::RemoteFetches;
use highwater_tier::read::{ReadLimits, RemoteLog};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait of a thread for the bucket.
const BLOCKING_WAIT: Duration = Duration::from_secs(10);
/// The longest wait for the time of a group's next record, which is only shown to people.
const LAG_WAIT: Duration = Duration::from_millis(500);

/// The part of a partition that only the bucket has.
pub(super) struct BucketPart {
    log: RemoteLog,
    fetches: Arc<RemoteFetches>,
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

impl Partition {
    /// Plans a consumer's read if the disk must not serve it.
    pub(super) fn plan_bucket_read(
        &self,
        state: &PartitionState,
        request: &ReadRequest,
    ) -> Result<Option<(BucketPart, ReadOutcome)>, PartitionError> {
        let (Some(tier), Some(log)) = (&state.tier, &state.log) else { return Ok(None) };
        let is_unfit = || tier.is_ahead_of(log) || tier.differs_from(log, state.in_sync, state.unclean_epoch);
        if request.offset >= tier.local_start(log) && (matches!(state.role, Role::Leader(_)) || !is_unfit()) {
            return Ok(None);
        }
        state.leading(request.current_leader_epoch)?;
        let start = tier.log_start(log);
        match self.bucket_part(state, log)? {
            Some(part) if request.offset >= start => Ok(Some((part, state.consumer_outcome(log)))),
            _ => Err(PartitionError::OutOfRange { asked: request.offset, start, end: log.log_end() }),
        }
    }

    /// Reads from the bucket. Unless it `may_wait`, a read that needs a download returns no records, and the
    /// partition's watchers are told when it has ended.
    pub(super) fn read_bucket(
        &self,
        BucketPart { log, fetches }: BucketPart,
        request: &ReadRequest,
        outcome: &ReadOutcome,
        may_wait: bool,
    ) -> Result<Chunk, PartitionError> {
        let &ReadRequest { offset, max_bytes, at_least_one, read_committed, .. } = request;
        let upper = if read_committed { outcome.last_stable } else { outcome.high_watermark };
        let limits = ReadLimits { max_bytes, at_least_one, upper, read_committed };
        if may_wait {
            let read = |log: RemoteLog| async move { log.read(offset, max_bytes).await };
            return fetches.wait_for(log, BLOCKING_WAIT, read).map(|batches| batches.fit(limits)).map_err(unreadable);
        }
        let me = self.me.clone();
        let wake = move || {
            if let Some(partition) = me.upgrade() {
                partition.perform(PendingActions { from_bucket: true, ..PendingActions::default() });
            }
        };
        fetches.read(&log, offset, limits, wake).map_err(unreadable)
    }

    /// Returns the rest of a search by time, if the bucket has records below the local start. `local` is the result of
    /// [`Partition::find_local_offset`]. The disk is searched first, so no record can slip from it to the bucket unseen.
    pub fn bucket_search(
        &self,
        spec: OffsetSpec,
        local: Option<FoundOffset>,
    ) -> Result<Option<BucketSearch>, PartitionError> {
        if !matches!(spec, OffsetSpec::AtTime(_) | OffsetSpec::MaxTimestamp) {
            return Ok(None);
        }
        let state = self.state.lock();
        let Some(log) = &state.log else { return Err(PartitionError::NotHosted) };
        Ok(self.bucket_part(&state, log)?.map(|part| BucketSearch { part, spec, local, upper: state.high_watermark }))
    }

    /// Returns about when the first record at or after `offset` was written, if only the bucket has that offset.
    pub(super) fn time_in_bucket(&self, offset: Offset) -> Result<Option<i64>, PartitionError> {
        let part = {
            let state = self.state.lock();
            self.bucket_part(&state, state.leading(LeaderEpoch::NONE)?.0)?
        };
        match part.filter(|part| offset < part.log.offsets.end) {
            None => Ok(None),
            // The caller asks for many partitions, and must not wait for a failing store each time.
            Some(part) if part.fetches.has_failed_lately() => Err(unreadable(TierError::TimedOut)),
            Some(BucketPart { log, fetches }) => {
                fetches.wait_for(log, LAG_WAIT, |log| async move { log.time_at(offset).await }).map_err(unreadable)
            }
        }
    }

    fn bucket_part(&self, state: &PartitionState, log: &PartitionLog) -> Result<Option<BucketPart>, PartitionError> {
        let Some(tier) = &state.tier else { return Ok(None) };
        let offsets = visible_start(&state.tier, log, state.high_watermark)..tier.local_start(log);
        let Some(stored) = tier.readable(log).and_then(|entry| entry.stored).filter(|_| !offsets.is_empty()) else {
            return Ok(None);
        };
        let fetches = self.node.remote_fetches.clone().ok_or_else(|| unreadable(TierError::NoBucket))?;
        let remote = self.node.remote.as_ref().ok_or_else(|| unreadable(TierError::NoBucket))?;
        Ok(Some(BucketPart { log: RemoteLog { objects: remote.of(self.id), stored, offsets }, fetches }))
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
    log: RemoteLog,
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
