//! Writes the objects of a partition's next revision.

use super::compaction::{self, PassRules};
use super::revision::NextRevision;
use super::upload;
use crate::objects::manifest::SegmentRef;
use crate::partition::steps::{BucketStep, BucketWork, StepError};
use crate::transfers::CachedObjects;
use highwater_ids::Offset;
use highwater_metadata::tier_change::TierChange;
use highwater_platform::clock;
use std::ops::Range;

/// Returns the change to commit, or `None` if a closer look shows that nothing is due. `map_bytes_max` is the memory
/// for the keys of a compaction. `suspect` learns of offsets that seem damaged on the disk.
pub async fn write(
    objects: CachedObjects,
    BucketStep { epoch, entry, config, work }: BucketStep,
    map_bytes_max: usize,
    suspect: impl FnOnce(Range<Offset>),
) -> Result<Option<TierChange>, StepError> {
    let (partition, mut start) = (objects.partition, entry.start);
    let stored = match work {
        BucketWork::Upload(upload) => {
            let offsets = upload.offsets.clone();
            upload::write(objects, &entry, config, *upload).await.inspect_err(|error| {
                if matches!(error, StepError::Read(error) if error.suggests_damage()) {
                    suspect(offsets);
                }
            })?
        }
        BucketWork::Expire(expiry) => {
            let mut next = NextRevision::after(objects, &entry).await?;
            let is_expired = |segment: &SegmentRef, bytes: u64| {
                expiry.has_expired(segment.newest_ms, bytes.saturating_sub(segment.bytes))
            };
            let written = match next.remove_oldest(&mut start, is_expired).await {
                Ok(()) => next.finish().await,
                Err(error) => Err(error),
            };
            match written {
                // The log start needs no object, and lets the controller delete the expired segments.
                Err(error) if error.is_bucket_full() && start > entry.start => {
                    return Ok(Some(TierChange { partition, leader_epoch: epoch, start, stored: None }));
                }
                written => written?,
            }
        }
        BucketWork::Compact => {
            let mut next = NextRevision::after(objects, &entry).await?;
            if !compaction::compact(&mut next, &PassRules { config, now_ms: clock::wall_ms(), map_bytes_max }).await? {
                return Ok(None);
            }
            next.finish().await?
        }
    };
    Ok(Some(TierChange { partition, leader_epoch: epoch, start, stored: Some(stored) }))
}
