//! Drops local records once the bucket is seen to have them, and downloads records for a topic that wants them back.

use super::steps::{CopyStep, StepError};
use crate::ids::Offset;
use crate::metadata::image::tiers::TieredPartition;
use crate::platform::{clock, threads};
use crate::replica::partition::Partition;
use crate::tier::remote::CachedObjects;
use crate::tier::verify::{self, Unreadable};
use std::ops::Range;
use std::sync::Arc;

/// One download fills a local segment, but brings at least this much, because each reads the partition's whole list.
const DOWNLOAD_BYTES_MIN: u64 = 64 << 20;

pub async fn run(partition: Arc<Partition>, objects: CachedObjects, step: CopyStep) -> Result<(), StepError> {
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
            partition.note_unconfirmed(is_damaged.then_some(confirmed_end));
            threads::spawn_blocking(move || partition.release(confirmed_end, clock::wall_ms())).await??;
            checked.map_err(kept)
        }
        CopyStep::Download { entry, log_start, bytes } => {
            download(partition, objects, entry, log_start, bytes.max(DOWNLOAD_BYTES_MIN)).await
        }
    }
}

/// Checks that the bucket has the records of a follower, which is about to empty its log.
pub async fn check_held(
    partition: &Partition,
    objects: &CachedObjects,
    entry: &TieredPartition,
) -> Result<(), StepError> {
    for Range { start, end } in partition.held_offsets() {
        let offsets = start.max(entry.start)..end.min(entry.end());
        if !offsets.is_empty() {
            verify::check_offsets(objects, entry, offsets, false).await.map_err(kept)?;
        }
    }
    Ok(())
}

fn kept(Unreadable { offsets, error }: Unreadable) -> StepError {
    StepError::Kept { from: offsets.start, error }
}

/// Puts about `bytes` of the newest records below `log_start` in front of the log.
async fn download(
    partition: Arc<Partition>,
    objects: CachedObjects,
    entry: TieredPartition,
    log_start: Offset,
    bytes: u64,
) -> Result<(), StepError> {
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
        objects.remote.download_limit.take(segment.bytes).await;
        let (trailer, batches) = objects.uncached().whole_segment(&segment).await?;
        let add = move || writer.add(&batches, &Vec::from_iter(trailer.aborted())).map(|()| writer);
        writer = threads::spawn_blocking(add).await??;
    }
    let clean_end = entry.stored.map_or(Offset::ZERO, |stored| stored.compaction.clean_end);
    threads::spawn_blocking(move || {
        let prefix = writer.finish(clean_end)?.ok_or(StepError::Outdated)?;
        partition.prepend(prefix)?.then_some(()).ok_or(StepError::Outdated)
    })
    .await?
}
