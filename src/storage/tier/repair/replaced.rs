//! Finds the segments that a compaction has replaced. They stay in the bucket while a kept checkpoint needs them, and
//! can take the place of a result that is lost.
//!
//! They hold values whose tombstones a later pass may have removed. So all records behind them must come back too, as
//! they were uploaded.

use super::rebuild::{self, OwnHistory};
use crate::error::TierError;
use crate::objects::manifest::{Manifest, SegmentRef};
use crate::objects::name::{self, ObjectKind};
use crate::objects::uncached::Objects;
use crate::write::revision::NextRevision;
use highwater_ids::Offset;
use highwater_metadata::image::tiers::{ObjectId, TierSummary};
use std::collections::{BTreeMap, BTreeSet};

/// Returns `present` as it would be without the pass that wrote `lost`, and the clean end of that list. Returns `None`
/// unless all replaced segments are whole. The controller takes those for garbage, so the list has copies of them.
pub async fn undo_compaction(
    next: &NextRevision,
    stored: TierSummary,
    present: &[SegmentRef],
    lost: &SegmentRef,
    history: &OwnHistory,
) -> Result<Option<(Vec<SegmentRef>, Offset)>, TierError> {
    let objects = next.objects.uncached();
    let listing = objects.client.list(&name::directory(next.objects.partition), None).await?;
    let manifests: Vec<ObjectId> = (listing.iter().filter_map(|object| name::parse(&object.name)))
        .filter(|(id, kind)| *kind == ObjectKind::Manifest && id.revision <= stored.manifest.revision)
        .filter_map(|(id, _)| history.has_revision(id).then_some(id))
        .collect();
    let (earlier, later) = manifests.split_at(manifests.partition_point(|id| id.revision < lost.id.revision));
    let Some(before) = earlier.last() else { return Ok(None) };
    let Some((before, segments)) = load(&objects, *before).await? else { return Ok(None) };
    let mut by_base = BTreeMap::from_iter(segments.into_iter().map(|segment| (segment.base, segment)));
    let Some(kept) = present.iter().rposition(|one| one.base <= lost.base && by_base.contains_key(&one.base)) else {
        return Ok(None);
    };
    for id in later {
        if let Some((manifest, segments)) = load(&objects, *id).await? {
            let uploaded = segments.into_iter().filter(|one| one.base >= before.end.max(manifest.compaction.clean_end));
            by_base.extend(uploaded.map(|segment| (segment.base, segment)));
        }
    }
    let chain = std::iter::successors(by_base.get(&present[kept].base), |last| by_base.get(&last.end));
    let chain: Vec<SegmentRef> = chain.copied().collect();
    if chain.last().is_none_or(|last| last.end != stored.end) || chain.contains(lost) {
        return Ok(None);
    }
    let (listed, mut list) = (BTreeSet::from_iter(present.iter().map(|one| one.id)), present[..kept].to_vec());
    for mut segment in chain {
        if !listed.contains(&segment.id) {
            if !history.has_records_of(&next.objects, &segment).await? {
                return Ok(None);
            }
            segment = rebuild::copy(next, &segment).await?;
            if segment.is_absent() {
                return Ok(None);
            }
        }
        list.push(segment);
    }
    Ok(Some((list, before.compaction.clean_end.min(stored.compaction.clean_end))))
}

/// Returns `None` if the manifest or one of its pages is missing or damaged.
async fn load(objects: &Objects, id: ObjectId) -> Result<Option<(Manifest, Vec<SegmentRef>)>, TierError> {
    let loading = async {
        let manifest = objects.manifest(id).await?;
        objects.segments(&manifest).await.map(|segments| (manifest, segments))
    };
    match loading.await {
        Err(error) if error.damaged_object().is_some() => Ok(None),
        loaded => loaded.map(Some),
    }
}
