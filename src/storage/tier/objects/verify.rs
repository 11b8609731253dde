//! Looks whether the bucket has the objects of a partition. No check uses the cache, which outlives a lost object.

use super::manifest::SegmentRef;
use super::name::{self, ObjectKind};
use super::scan::{SegmentScan, transfer_memory};
use super::segment::{CHUNK_BYTES, check_batches};
use super::uncached::Objects;
use crate::bucket::handle::Bucket;
use crate::error::{FormatError, TierError};
use crate::transfers::CachedObjects;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_platform::bucket::BucketClient;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Segments or partitions that are checked at a time.
pub(crate) const CHECKS_AT_ONCE: usize = 16;
const DEEP_CHECKS_AT_ONCE: usize = 2;

/// Offsets that cannot be read, and the reason.
#[derive(Clone, Debug)]
pub struct Unreadable {
    pub offsets: Range<Offset>,
    pub error: TierError,
}

/// The offsets of one partition whose objects the bucket lacks.
pub type AbsentOffsets = (TopicPartition, Vec<Range<Offset>>);

/// The objects that one manifest leads to.
#[derive(Default)]
pub struct Inventory {
    pub objects: BTreeSet<(ObjectId, ObjectKind)>,
    /// The segments that end above the log start, the oldest first.
    pub segments: Vec<SegmentRef>,
    /// The offsets of the manifest, or of its pages, if these are missing or damaged.
    pub unlisted: Vec<Unreadable>,
}

/// Reads a manifest and its pages. A damaged page does not hide the others. Fails only if the bucket does.
pub async fn inventory(objects: &Objects, entry: &TieredPartition) -> Result<Inventory, TierError> {
    inventory_of(objects, entry, entry.start..entry.covered_end()).await
}

/// As [`inventory`], without the pages outside of `offsets`.
async fn inventory_of(
    objects: &Objects,
    entry: &TieredPartition,
    offsets: Range<Offset>,
) -> Result<Inventory, TierError> {
    let mut found = Inventory::default();
    let Some(id) = entry.manifest() else { return Ok(found) };
    found.objects.insert((id, ObjectKind::Manifest));
    let manifest = match objects.manifest(id).await {
        Ok(manifest) => manifest,
        Err(error) => return Ok(Inventory { unlisted: vec![Unreadable::of(offsets, error)?], ..found }),
    };
    found.objects.extend(manifest.direct_objects());
    for page in &manifest.pages {
        if page.end <= offsets.start || page.base >= offsets.end {
            continue;
        }
        match objects.page(page).await {
            Ok(page) => found.segments.extend(page.segments),
            Err(error) => found.unlisted.push(Unreadable::of(page.base.max(offsets.start)..page.end, error)?),
        }
    }
    found.segments.extend(manifest.segments);
    found.objects.extend(found.segments.iter().map(|segment| (segment.id, ObjectKind::Segment)));
    found.segments.retain(|segment| segment.end > offsets.start && segment.base < offsets.end);
    Ok(found)
}

/// Returns the entry whose manifest leads to the records of `entry` now. In a drill that may be the newest manifest,
/// because the bucket's owner deletes older ones. It is `entry` if the owner has deleted some of the records too.
pub async fn readable_entry(
    bucket: &Bucket,
    id: TopicPartition,
    entry: TieredPartition,
) -> Result<TieredPartition, TierError> {
    let Some(stored) = entry.stored.filter(|_| bucket.is_read_only()) else { return Ok(entry) };
    let objects = Objects::new(bucket.client(), id);
    if inventory(&objects, &entry).await?.unlisted.is_empty() {
        return Ok(entry);
    }
    let Some(manifest) = objects.newest_manifest_after(stored.manifest).await? else { return Ok(entry) };
    let later = TieredPartition { stored: Some(TierSummary { manifest, ..stored }), ..entry };
    let has_all = inventory(&objects, &later).await?.segments.first().is_some_and(|first| first.base <= entry.start);
    Ok(if has_all { later } else { entry })
}

/// Checks segments, and yields the results in their order.
pub fn check_segments(
    objects: &Objects,
    segments: Vec<SegmentRef>,
    deep: bool,
) -> BoxStream<'static, (SegmentRef, Result<(), TierError>)> {
    let objects = objects.clone();
    let check = move |segment: SegmentRef| {
        let objects = objects.clone();
        // A check has a task of its own. Otherwise it would keep its memory while nobody polls the stream.
        let client = objects.client.clone();
        let check = async move { check_segment(&objects, &segment, deep).await };
        async move { (segment, client.run(check).await.unwrap_or(Err(TierError::TimedOut))) }
    };
    stream::iter(segments).map(check).buffered(if deep { DEEP_CHECKS_AT_ONCE } else { CHECKS_AT_ONCE }).boxed()
}

/// Checks that the segment has its trailer in the listed place. With `deep` it downloads the segment, and checks every
/// chunk and every batch.
pub async fn check_segment(objects: &Objects, segment: &SegmentRef, deep: bool) -> Result<(), TierError> {
    if !deep {
        return objects.trailer(segment).await.map(drop);
    }
    let _memory = transfer_memory(SegmentScan::memory_bytes(segment)).await;
    let mut scan = SegmentScan::open(objects.clone(), *segment).await?;
    let damaged = |reason| objects.damaged(segment.id, ObjectKind::Segment, reason);
    // The first batch of a partition may begin below its segment, because the log may have started inside that batch.
    let mut next = Offset::ZERO;
    while let Some(batches) = scan.next_batches().await? {
        check_batches(&batches, &mut next, |_, _| {}).map_err(damaged)?;
    }
    match next <= segment.end {
        true => Ok(()),
        false => Err(damaged(FormatError(format!("its batches end at offset {next}, not at {}", segment.end)))),
    }
}

/// Returns the segments that hold `offsets`, the oldest first.
pub async fn segments_of(
    objects: &Objects,
    entry: &TieredPartition,
    offsets: Range<Offset>,
) -> Result<Vec<SegmentRef>, TierError> {
    let mut found = inventory_of(objects, entry, offsets).await?;
    found.unlisted.pop().map_or(Ok(found.segments), |unlisted| Err(unlisted.error))
}

/// Checks that the bucket has `offsets` right now. With `deep` it also downloads them, and compares their checksums.
/// The error begins at the first offset that was not seen.
pub async fn check_offsets(
    cached: &CachedObjects,
    entry: &TieredPartition,
    offsets: Range<Offset>,
    deep: bool,
) -> Result<(), Unreadable> {
    let objects = cached.uncached();
    let listed = segments_of(&objects, entry, offsets.clone()).await;
    for segment in listed.map_err(|error| Unreadable { offsets: offsets.clone(), error })? {
        let part = segment.base.max(offsets.start)..segment.end.min(offsets.end);
        let checked = match deep {
            true => check_part(cached, &segment, part.clone()).await,
            false => check_segment(&objects, &segment, false).await,
        };
        checked.map_err(|error| Unreadable { offsets: part, error })?;
    }
    Ok(())
}

/// Downloads the chunks of a segment that hold `offsets`, one at a time.
async fn check_part(cached: &CachedObjects, segment: &SegmentRef, offsets: Range<Offset>) -> Result<(), TierError> {
    let (objects, limit) = (cached.uncached(), &cached.transfers.download_limit);
    if segment.bytes <= CHUNK_BYTES {
        limit.take(segment.bytes).await;
        let _memory = transfer_memory(segment.object_bytes()).await;
        return objects.whole_segment(segment).await.map(drop);
    }
    let trailer = objects.trailer(segment).await?;
    let from = trailer.position_of(trailer.block_of(offsets.start));
    let to = trailer.position_of(trailer.block_of(offsets.end + -1) + 1);
    for number in from / CHUNK_BYTES..to.div_ceil(CHUNK_BYTES) {
        limit.take(CHUNK_BYTES).await;
        let _memory = transfer_memory(CHUNK_BYTES).await;
        objects.chunk(segment, &trailer, number).await?;
    }
    Ok(())
}

/// Yields the offsets of each partition with records whose objects the bucket lacks. It compares names and sizes with a
/// listing, so it needs no request for each segment.
pub fn absent_records(client: &BucketClient, image: &Image) -> BoxStream<'static, Result<AbsentOffsets, TierError>> {
    let entries = image.tiers.partitions.iter().filter(|(_, entry)| entry.has_records());
    let (entries, client): (Vec<_>, _) = (entries.map(|(id, entry)| (*id, *entry)).collect(), client.clone());
    let look = move |(id, entry): (TopicPartition, TieredPartition)| absent_in(client.clone(), id, entry);
    stream::iter(entries).map(look).buffered(CHECKS_AT_ONCE).boxed()
}

async fn absent_in(
    client: BucketClient,
    id: TopicPartition,
    entry: TieredPartition,
) -> Result<AbsentOffsets, TierError> {
    let absent = absent_from(&client, id, &entry, entry.start).await?;
    Ok((id, joined(absent.into_iter().map(|absent| absent.offsets))))
}

/// Returns the offsets from `from` on whose objects a listing lacks, or has with another size.
pub async fn absent_from(
    client: &BucketClient,
    id: TopicPartition,
    entry: &TieredPartition,
    from: Offset,
) -> Result<Vec<Unreadable>, TierError> {
    let Inventory { segments, unlisted: mut absent, .. } =
        inventory_of(&Objects::new(client, id), entry, from..entry.covered_end()).await?;
    let Some(revision) = segments.iter().map(|segment| segment.id.revision).min() else { return Ok(absent) };
    let directory = name::directory(id);
    let listing = client.list(&directory, Some(&format!("{directory}/{revision:020}"))).await?;
    let sizes: BTreeMap<_, _> = listing.iter().filter_map(|one| Some((name::parse(&one.name)?, one.bytes))).collect();
    for segment in segments {
        if sizes.get(&(segment.id, ObjectKind::Segment)) != Some(&segment.object_bytes()) {
            let error = TierError::Missing(name::object_name(id, segment.id, ObjectKind::Segment));
            absent.push(Unreadable { offsets: segment.base.max(from)..segment.end, error });
        }
    }
    Ok(absent)
}

/// Sorts ranges, and joins those that adjoin.
pub fn joined(ranges: impl IntoIterator<Item = Range<Offset>>) -> Vec<Range<Offset>> {
    let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let adjoins = next.start <= last.end;
        if adjoins {
            last.end = last.end.max(next.end);
        }
        adjoins
    });
    ranges
}

impl Unreadable {
    /// Returns the error itself unless it names a missing or damaged object.
    pub fn of(offsets: Range<Offset>, error: TierError) -> Result<Unreadable, TierError> {
        if error.damaged_object().is_some() { Ok(Unreadable { offsets, error }) } else { Err(error) }
    }
}
