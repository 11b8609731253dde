//! Finds the objects of one partition that no kept checkpoint needs.
//!
//! Let R be the partition's revision in the oldest kept checkpoint. An object that was written for R or earlier is
//! garbage unless manifest R leads to it, because each later manifest takes its older objects from the one before it.
//! Objects with names that Highwater does not make are left alone.

use crate::error::TierError;
use crate::objects::manifest::Manifest;
use crate::objects::name::{self, ObjectKind};
use crate::objects::uncached::Objects;
use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_platform::bucket::BucketClient;
use std::collections::BTreeSet;

type ObjectSet = BTreeSet<(ObjectId, ObjectKind)>;

/// Selects the objects of uploads that failed, and that no later upload has overtaken.
#[derive(Clone, Copy)]
pub(super) struct Abandoned {
    /// The partition's present revision.
    pub above_revision: u64,
    pub written_before_ms: i64,
}

/// Returns the objects that became garbage between two checkpoints. It reads only the pages that differ, and lists only
/// the objects after `before`, so the cost does not grow with the partition.
pub(super) async fn between(
    client: &BucketClient,
    partition: TopicPartition,
    before: TieredPartition,
    oldest_kept: TieredPartition,
) -> Result<Vec<String>, TierError> {
    let objects = Objects::new(client, partition);
    let (old, new) = (load(&objects, before).await?, load(&objects, oldest_kept).await?);
    let mut candidates = reachable(&objects, old.as_ref(), new.as_ref()).await?;
    let directory = name::directory(partition);
    let after = format!("{directory}/{:020}", before.revision.saturating_add(1));
    let written = client.list(&directory, Some(&after)).await?;
    candidates.extend(written.iter().filter_map(|object| name::parse(&object.name)));
    let needed = reachable(&objects, new.as_ref(), old.as_ref()).await?;
    let garbage = candidates.difference(&needed).filter(|(id, _)| id.revision <= oldest_kept.revision);
    Ok(garbage.map(|(id, kind)| name::object_name(partition, *id, *kind)).collect())
}

/// Returns all garbage, from a listing of the whole partition.
pub(super) async fn all(
    client: &BucketClient,
    partition: TopicPartition,
    oldest_kept: TieredPartition,
    abandoned: Abandoned,
) -> Result<Vec<String>, TierError> {
    let objects = Objects::new(client, partition);
    let needed = reachable(&objects, load(&objects, oldest_kept).await?.as_ref(), None).await?;
    let mut listing = client.list(&name::directory(partition), None).await?;
    listing.retain(|object| {
        name::parse(&object.name).is_some_and(|(id, kind)| match id.revision <= oldest_kept.revision {
            true => !needed.contains(&(id, kind)),
            false => id.revision > abandoned.above_revision && object.modified_ms < abandoned.written_before_ms,
        })
    });
    Ok(listing.into_iter().map(|object| object.name).collect())
}

async fn load(objects: &Objects, entry: TieredPartition) -> Result<Option<(ObjectId, Manifest)>, TierError> {
    let Some(id) = entry.manifest() else { return Ok(None) };
    Ok(Some((id, objects.manifest(id).await?)))
}

/// Returns a manifest and the objects that it leads to, without the segments of the pages that `other` has too.
async fn reachable(
    objects: &Objects,
    manifest: Option<&(ObjectId, Manifest)>,
    other: Option<&(ObjectId, Manifest)>,
) -> Result<ObjectSet, TierError> {
    let Some((id, manifest)) = manifest else { return Ok(ObjectSet::new()) };
    let shared: BTreeSet<ObjectId> = other.iter().flat_map(|(_, other)| &other.pages).map(|page| page.id).collect();
    let mut found: ObjectSet = manifest.direct_objects().chain([(*id, ObjectKind::Manifest)]).collect();
    for page in &manifest.pages {
        if !shared.contains(&page.id) {
            found.extend(objects.page(page).await?.segments.iter().map(|segment| (segment.id, ObjectKind::Segment)));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
