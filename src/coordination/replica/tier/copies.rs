//! Drops local records once the bucket is seen to have them, and downloads records for a topic that wants them back.
//!
//! A download leaves out the records of aborted transactions.

use crate::partition::Partition;
use highwater_ids::Offset;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_platform::{clock, threads};
use highwater_tier::error::TierError;
use highwater_tier::objects::scan::{SegmentScan, transfer_memory};
use highwater_tier::objects::verify::{self, Unreadable};
use highwater_tier::partition::steps::{CopyStep, StepError};
use highwater_tier::transfers::CachedObjects;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// One download fills a local segment, but brings at least this much, because each reads the partition's whole list.
const DOWNLOAD_BYTES_MIN: u64 = 64 << 20;
/// After this time an empty follower fetches from the leader instead.
const SHORTCUT_WAIT: Duration = Duration::from_secs(5);
/// After this time the listed sizes suffice for a restart. A large log would otherwise not lead for hours.
const CHECKSUMS_WAIT: Duration = Duration::from_secs(10);

pub(crate) async fn run(partition: Arc<Partition>, objects: CachedObjects, step: CopyStep) -> Result<(), StepError> {
    match step {
        CopyStep::Release { entry, offsets, is_deep, unconfirmed_at } => {
            // The records before a known fault are not downloaded again and again.
            if let Some(offset) = unconfirmed_at.filter(|offset| offsets.contains(offset)) {
                verify::check_offsets(&objects, &entry, offset..offset + 1, true).await.map_err(kept)?;
            }
            let checked = verify::check_offsets(&objects, &entry, offsets.clone(), is_deep).await;
            let unreadable = checked.as_ref().err();
            let confirmed_end = unreadable.map_or(offsets.end, |unreadable| unreadable.offsets.start);
            let is_damaged = unreadable.is_some_and(|unreadable| unreadable.error.damaged_object().is_some());
            partition.with_tier(|tier, _| {
                tier.note_unconfirmed(is_damaged.then_some(confirmed_end));
                tier.note_seen_for_fill(confirmed_end);
            });
            threads::spawn_blocking(move || partition.release(confirmed_end, clock::wall_ms())).await??;
            checked.map_err(kept)
        }
        CopyStep::Download { entry, log_start, bytes } => {
            download(partition, objects, entry, log_start, bytes.max(DOWNLOAD_BYTES_MIN)).await
        }
    }
}

/// Checks that the bucket has the records that a replica gives up by beginning at the tiered end: its own, and those
/// that it does not copy from the leader. A reassignment would otherwise remove their last copy with the old replicas.
pub(crate) async fn check_restart(
    partition: &Partition,
    objects: Option<&CachedObjects>,
    entry: &TieredPartition,
) -> Result<(), TierError> {
    let uploaded = |held: Range<Offset>| held.start.max(entry.start)..held.end.min(entry.end());
    let own = verify::joined(partition.held_offsets().into_iter().map(uploaded));
    let Some(objects) = objects else { return if own.is_empty() { Ok(()) } else { Err(TierError::NoBucket) } };
    let mut given_up = own.clone();
    let (skipped_start, is_shortcut) = partition.with_tier(|tier, _| tier.skipped_by_restart()).unwrap_or_default();
    given_up.extend(skipped_start.map(|start| start..entry.end()));
    let from = given_up.iter().map(|range| range.start).min().unwrap_or(entry.end()).max(entry.start);
    if from >= entry.end() {
        return Ok(());
    }
    let listing = async {
        let entry = verify::readable_entry(&objects.transfers.bucket, partition.id, *entry).await?;
        verify::absent_from(objects.transfers.bucket.client(), partition.id, &entry, from).await
    };
    let wait = if is_shortcut { SHORTCUT_WAIT } else { Duration::MAX };
    let listed = tokio::time::timeout(wait, listing).await.unwrap_or(Err(TierError::TimedOut));
    let matters = |Unreadable { offsets, .. }: &Unreadable| {
        given_up.iter().any(|range| range.start < offsets.end && offsets.start < range.end)
    };
    let checked = listed.and_then(|absent| absent.into_iter().find(matters).map_or(Ok(()), |found| Err(found.error)));
    checked.inspect_err(|_| _ = partition.change_tier(|tier| tier.decline_shortcut()))?;
    // A leader that has dropped the records has compared their checksums.
    if skipped_start.is_some() {
        return Ok(());
    }
    let reading = async {
        let entry = verify::readable_entry(&objects.transfers.bucket, partition.id, *entry).await?;
        for offsets in own {
            verify::check_offsets(objects, &entry, offsets, true).await.map_err(|unreadable| unreadable.error)?;
        }
        Ok(())
    };
    tokio::time::timeout(CHECKSUMS_WAIT, reading).await.unwrap_or(Ok(()))
}

/// Downloads and checks the records that a move deletes from their last disk, and notes how far they are whole.
pub(crate) async fn check_for_move(
    partition: &Partition,
    objects: &CachedObjects,
    entry: &TieredPartition,
    offsets: Range<Offset>,
) -> Result<(), StepError> {
    let entry = verify::readable_entry(&objects.transfers.bucket, partition.id, *entry).await?;
    let checked = verify::check_offsets(objects, &entry, offsets.clone(), true).await;
    let end = checked.as_ref().err().map_or(offsets.end, |unreadable| unreadable.offsets.start);
    partition.with_tier(|tier, _| tier.note_seen_for_move(offsets.start..end));
    Ok(checked.map_err(|unreadable| unreadable.error)?)
}

fn kept(Unreadable { offsets, error }: Unreadable) -> StepError {
    StepError::Kept { from: offsets.start, error }
}

/// Puts about `bytes` of the newest records below `log_start` in front of the log. They may be compacted further than
/// the disk's records, which is safe because those hold every tombstone that concerns them.
async fn download(
    partition: Arc<Partition>,
    objects: CachedObjects,
    entry: TieredPartition,
    log_start: Offset,
    bytes: u64,
) -> Result<(), StepError> {
    let entry = verify::readable_entry(&objects.transfers.bucket, partition.id, entry).await?;
    let mut older = verify::segments_of(&objects.uncached(), &entry, entry.start..log_start).await?;
    let (mut segments, mut taken) = (Vec::new(), 0);
    while let Some(segment) = older.pop().filter(|_| taken < bytes) {
        taken += segment.bytes;
        segments.push(segment);
    }
    let start = segments.last().ok_or(StepError::Outdated)?.base.max(entry.start);
    let owner = partition.clone();
    let writer = threads::spawn_blocking(move || owner.begin_prefix(start..log_start)).await??;
    let mut writer = writer.ok_or(StepError::Outdated)?;
    while let Some(segment) = segments.pop() {
        objects.transfers.download_limit.take(segment.bytes).await;
        let _memory = transfer_memory(SegmentScan::memory_bytes(&segment)).await;
        let mut scan = SegmentScan::open(objects.uncached(), segment).await?;
        while let Some(batches) = scan.next_batches().await? {
            let aborted = Vec::from_iter(scan.trailer.aborted());
            writer = threads::spawn_blocking(move || writer.add(&batches, &aborted).map(|()| writer)).await??;
        }
    }
    let clean_end = entry.stored.map_or(Offset::ZERO, |stored| stored.compaction.clean_end);
    threads::spawn_blocking(move || {
        let prefix = writer.finish(clean_end)?.ok_or(StepError::Outdated)?;
        partition.prepend(prefix)?.then_some(()).ok_or(StepError::Outdated)
    })
    .await?
}
