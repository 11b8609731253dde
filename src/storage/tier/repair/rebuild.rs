//! Finds the segments of a lost manifest or page again, by their trailers.
//!
//! The listing also has the objects of failed uploads, and those that compaction has replaced. Of the segments that end
//! at one offset, the one with the highest revision counts.

use crate::error::TierError;
use crate::objects::frame;
use crate::objects::manifest::SegmentRef;
use crate::objects::name::{self, ObjectKind};
use crate::objects::scan::transfer_memory;
use crate::objects::segment::{NewSegment, Trailer};
use crate::objects::uncached::Objects;
use crate::objects::verify::{self, CHECKS_AT_ONCE};
use crate::transfers::CachedObjects;
use crate::write::revision::NextRevision;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_metadata::levels::Feature;
use highwater_platform::bucket::{BucketClient, ObjectInfo};
use highwater_records::batch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The first guess at the size of a trailer.
const TAIL_BYTES_FIRST: u64 = 32 << 10;
/// A trailer of this size lists ten million aborted transactions.
const TAIL_BYTES_MAX: u64 = 256 << 20;

/// Tells a partition's objects from those that hold other records at its offsets.
pub struct OwnHistory {
    pub image: Arc<Image>,
    /// The revisions in which a former owner of the bucket went on, or lost nodes, or an earlier tiering.
    pub abandoned: Vec<Range<u64>>,
}

impl OwnHistory {
    pub(crate) fn has_revision(&self, id: ObjectId) -> bool {
        !self.abandoned.iter().any(|range| range.contains(&id.revision))
    }

    /// Whether no fork has taken records of this segment. A leader may have written it just before an unclean election.
    pub(crate) async fn has_records_of(
        &self,
        objects: &CachedObjects,
        segment: &SegmentRef,
    ) -> Result<bool, TierError> {
        let (partition, objects) = (objects.partition, objects.uncached());
        let is_same = |epoch, offset| self.image.continuity(Position { partition, epoch, offset }) == Continuity::Same;
        if !self.image.allows(Feature::Forks) || segment.bytes == 0 || is_same(LeaderEpoch(0), segment.end) {
            return Ok(true);
        }
        let reading = async {
            let from = objects.trailer(segment).await?.blocks.last().map_or(0, |block| block.position);
            let _memory = transfer_memory(segment.bytes - from).await;
            let block = objects.range(segment, from..segment.bytes).await?;
            Ok::<_, TierError>(batch::batches(&block).map_while(Result::ok).last().map(|last| last.header))
        };
        match reading.await {
            Err(error) if error.damaged_object().is_some() => Ok(false),
            last => Ok(last?.is_some_and(|last| is_same(last.leader_epoch, last.end_offset()))),
        }
    }
}

/// Returns segments that fill `gaps` exactly. Offsets without an object get [`SegmentRef::absent`]. `listed` are the
/// segments outside of the gaps.
pub async fn fill(
    next: &NextRevision,
    entry: &TieredPartition,
    gaps: &[Range<Offset>],
    listed: &[SegmentRef],
    history: &OwnHistory,
) -> Result<Vec<SegmentRef>, TierError> {
    let Some(stored) = entry.stored else { return Ok(Vec::new()) };
    let client = next.objects.transfers.bucket.client();
    let listed: BTreeSet<ObjectId> = listed.iter().map(|segment| segment.id).collect();
    let (mut unknown, mut manifests) = (Vec::new(), Vec::new());
    for object in client.list(&name::directory(next.objects.partition), None).await? {
        match name::parse(&object.name).filter(|(id, _)| id.revision <= stored.manifest.revision) {
            Some((id, _)) if !history.has_revision(id) => {}
            Some((id, ObjectKind::Segment)) if !listed.contains(&id) => unknown.push((id, object)),
            Some((id, ObjectKind::Manifest)) => manifests.push(id),
            _ => {}
        }
    }
    // The listing is in the order of the revisions.
    let (mut by_end, described) =
        (BTreeMap::new(), describe_all(client.clone(), unknown).try_collect::<Vec<_>>().await?);
    for segment in described.into_iter().flatten() {
        if history.has_records_of(&next.objects, &segment).await? {
            by_end.insert(segment.end, segment);
        }
    }
    let mut found = Vec::new();
    for gap in gaps {
        found.extend(chain(&by_end, gap, entry.start, stored.newest_ms, || next.new_id()));
    }
    let doubtful = left_out_by(&next.objects.uncached(), entry, stored, &manifests, &found).await?;
    for segment in &mut found {
        if doubtful.contains(&segment.id) {
            *segment = copy(next, segment).await?;
        }
    }
    Ok(found)
}

/// Walks from the end of a gap down to its start.
fn chain(
    by_end: &BTreeMap<Offset, SegmentRef>,
    gap: &Range<Offset>,
    log_start: Offset,
    mut newest_ms: i64,
    new_id: impl Fn() -> ObjectId,
) -> Vec<SegmentRef> {
    let (mut found, mut end) = (Vec::new(), gap.end);
    while end > gap.start {
        let mut below = by_end.range(gap.start + 1..=end).rev().map(|(_, segment)| *segment);
        let segment = match below.find(|segment| segment.base.max(log_start) >= gap.start) {
            Some(segment) if segment.end == end => segment,
            // It has the time of the next segment, so that retention does not remove it early.
            other => SegmentRef::absent(new_id(), other.map_or(gap.start, |one| one.end)..end, newest_ms),
        };
        (end, newest_ms) = (segment.base, segment.newest_ms);
        found.push(segment);
    }
    found
}

/// Returns the segments that a manifest of their revision or a later one does not list. The controller may take such a
/// segment for garbage, so the new manifest needs a copy of it.
async fn left_out_by(
    objects: &Objects,
    entry: &TieredPartition,
    stored: TierSummary,
    manifests: &[ObjectId],
    found: &[SegmentRef],
) -> Result<BTreeSet<ObjectId>, TierError> {
    let mut doubtful = BTreeSet::new();
    for &manifest in manifests {
        let other = TieredPartition { stored: Some(TierSummary { manifest, ..stored }), ..*entry };
        let other = verify::inventory(objects, &other).await?;
        for segment in found {
            let is_listed = other.objects.contains(&(segment.id, ObjectKind::Segment));
            let is_unknown = other.unlisted.iter().any(|list| list.offsets.contains(&(segment.end + -1)));
            if segment.id.revision <= manifest.revision && !is_listed && !is_unknown {
                doubtful.insert(segment.id);
            }
        }
    }
    Ok(doubtful)
}

/// Copies a segment to a name of the next revision. Returns an absent row if it is missing or damaged.
pub(crate) async fn copy(next: &NextRevision, segment: &SegmentRef) -> Result<SegmentRef, TierError> {
    let _memory = transfer_memory(segment.object_bytes()).await;
    let (trailer, batches) = match next.objects.uncached().whole_segment(segment).await {
        Err(error) if error.damaged_object().is_some() => {
            return Ok(SegmentRef::absent(next.new_id(), segment.base..segment.end, segment.newest_ms));
        }
        read => read?,
    };
    let listed = SegmentRef { id: next.new_id(), ..*segment };
    let parts = vec![batches, frame::encode(ObjectKind::Segment, &trailer)];
    next.objects.put_segment(NewSegment { listed, parts }).await?;
    Ok(listed)
}

fn describe_all(
    client: BucketClient,
    objects: Vec<(ObjectId, ObjectInfo)>,
) -> BoxStream<'static, Result<Option<SegmentRef>, TierError>> {
    let describe = move |(id, object): (ObjectId, ObjectInfo)| describe(client.clone(), id, object);
    stream::iter(objects).map(describe).buffered(CHECKS_AT_ONCE).boxed()
}

/// Returns the row of a segment, or `None` if the object is gone or has no trailer.
async fn describe(client: BucketClient, id: ObjectId, object: ObjectInfo) -> Result<Option<SegmentRef>, TierError> {
    let mut tail_bytes = TAIL_BYTES_FIRST;
    loop {
        let from = object.bytes.saturating_sub(tail_bytes);
        let _memory = transfer_memory(object.bytes - from).await;
        let read = client.get_range(&object.name, from..object.bytes).await;
        let tail = match read.map_err(|error| TierError::of_object(&object.name, error)) {
            Err(error) if error.damaged_object().is_some() => return Ok(None),
            read => read?,
        };
        if let Some(Trailer { base, end, bytes, blocks, .. }) = Trailer::find(&tail, from) {
            let newest_ms = blocks.iter().map(|block| block.newest_ms).max().filter(|ms| *ms >= 0);
            let (trailer_bytes, newest_ms) = (object.bytes - bytes, newest_ms.unwrap_or(object.modified_ms));
            let segment = SegmentRef { id, base, end, bytes, trailer_bytes, newest_ms };
            return Ok((Offset::ZERO..end).contains(&base).then_some(segment));
        }
        if from == 0 || tail_bytes >= TAIL_BYTES_MAX {
            return Ok(None);
        }
        tail_bytes *= 8;
    }
}
