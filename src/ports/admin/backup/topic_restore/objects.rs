//! Copies the objects of a checkpoint's topic into the directory of a new topic id. The two topics then share nothing,
//! so either can be deleted. Each object keeps its name, so a repeated copy skips those that are there.

use crate::context::errors;
use crate::context::progress::{Progress, refused};
use futures::{FutureExt, StreamExt, stream};
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::tiers::{ObjectId, TierSummary};
use highwater_platform::store::Store;
use highwater_proto::admin::RestoreResponse;
use highwater_tier::bucket::Bucket;
use highwater_tier::checkpoint::contents::SavedTopic;
use highwater_tier::error::TierError;
use highwater_tier::manifest::{Manifest, SegmentRef};
use highwater_tier::name::{self, ObjectKind};
use highwater_tier::objects::{Objects, STATE_BYTES_MAX};
use highwater_tier::scan::transfer_memory;
use highwater_tier::segment::Trailer;
use std::collections::BTreeSet;
use tonic::Status;

/// Objects that are copied at a time. Each is held in memory.
const OBJECTS_AT_ONCE: usize = 4;

#[derive(Clone)]
struct PartitionCopy {
    store: Store,
    from: TopicPartition,
    to: TopicPartition,
    allows_damage: bool,
}

/// One object, with its row if it is a listed segment.
type Object = (ObjectId, ObjectKind, Option<SegmentRef>);

/// Returns the topic with its new id and the entries of the copy, and the segments that failed their checksums.
pub(crate) async fn run(
    bucket: &Bucket,
    source: &SavedTopic,
    target: TopicId,
    allows_damage: bool,
    progress: &Progress<RestoreResponse>,
) -> Result<(SavedTopic, u64), Status> {
    let mut topic = SavedTopic { id: target, ..source.clone() };
    let total: u64 = source.partitions.iter().filter_map(|one| one.tiered?.stored).map(|stored| stored.segments).sum();
    let (mut done, mut damaged) = (0, 0);
    for (number, partition) in (0..).zip(&mut topic.partitions) {
        let Some(entry) = &mut partition.tiered else { continue };
        let Some(stored) = &mut entry.stored else { continue };
        let (from, to) = (TopicPartition::new(source.id, number), TopicPartition::new(target, number));
        let copy = PartitionCopy { store: bucket.store().clone(), from, to, allows_damage };
        let (manifest, objects) = copy.list(*stored, entry.start).await.map_err(failure)?;
        let mut work = Vec::new();
        for object in objects {
            let copy = copy.clone();
            work.push(async move { copy.store.run(copy.clone().transfer(object)).await }.boxed());
        }
        let mut results = stream::iter(work).buffer_unordered(OBJECTS_AT_ONCE);
        while let Some(result) = results.next().await {
            let is_whole = result.ok_or_else(errors::stopping)?.map_err(failure)?;
            (done, damaged) = (done + 1, damaged + u64::from(!is_whole));
            progress.step("objects copied", done, done.max(total as usize)).await;
        }
        if let Some(manifest) = manifest {
            stored.state = manifest.state;
            let bytes = Manifest { partition: to, ..manifest }.encode();
            Objects::new(&copy.store, to)
                .put(stored.manifest, ObjectKind::Manifest, vec![bytes])
                .await
                .map_err(failure)?;
        }
    }
    Ok((topic, damaged))
}

impl PartitionCopy {
    /// Returns the manifest of the copy, and the objects that the target still lacks. It needs no segment below the
    /// log start. The manifest may list such segments, although a full store has deleted them.
    async fn list(&self, stored: TierSummary, start: Offset) -> Result<(Option<Manifest>, Vec<Object>), TierError> {
        let source = Objects::new(&self.store, self.from);
        let mut manifest = self.tolerate(source.manifest(stored.manifest).await)?;
        let (mut objects, mut segments) = (Vec::new(), None);
        if let Some(manifest) = &mut manifest {
            // A producer of the source may still run, and its sequence numbers begin again in the new topic. So the
            // state is kept only if it is needed to end transactions.
            if let Some(id) = manifest.state {
                let state = self.tolerate(source.state(id).await)?;
                manifest.state = state.filter(|state| !state.open.is_empty()).map(|_| id);
            }
            objects.extend(manifest.state.map(|id| (id, ObjectKind::State, None)));
            objects.extend(manifest.pages.iter().map(|page| (page.id, ObjectKind::Page, None)));
            segments = self.tolerate(source.segments(manifest).await)?;
        }
        match segments {
            Some(segments) => {
                let needed = segments.into_iter().filter(|segment| segment.end > start);
                objects.extend(needed.map(|segment| (segment.id, ObjectKind::Segment, Some(segment))));
            }
            // The list is lost, but the records can still be recovered from the segments.
            None => {
                let all = self.names(self.from).await?.into_iter();
                let older =
                    all.filter(|(id, kind)| *kind == ObjectKind::Segment && id.revision <= stored.manifest.revision);
                objects.extend(older.map(|(id, kind)| (id, kind, None)));
            }
        }
        let present = self.names(self.to).await?;
        objects.retain(|(id, kind, _)| !present.contains(&(*id, *kind)));
        Ok((manifest, objects))
    }

    /// Returns false for a segment that is in the bucket but fails its checksums.
    async fn transfer(self, (id, kind, segment): Object) -> Result<bool, TierError> {
        let name = name::object_name(self.from, id, kind);
        let size = match segment {
            Some(segment) => Ok(segment.object_bytes()),
            None => self.store.size(&name).await.map(|bytes| bytes.min(STATE_BYTES_MAX)),
        };
        let Some(size) = self.tolerate(size.map_err(|error| TierError::of_object(&name, error)))? else {
            return Ok(true);
        };
        let _memory = transfer_memory(size).await;
        let read = self.store.get(&name, size).await;
        let Some(bytes) = self.tolerate(read.map_err(|error| TierError::of_object(&name, error)))? else {
            return Ok(true);
        };
        let checked = segment.map(|segment| Trailer::split(&segment, &bytes)).transpose();
        let is_whole = self.tolerate(checked.map_err(|reason| TierError::Damaged { name, reason }))?.is_some();
        Objects::new(&self.store, self.to).put(id, kind, vec![bytes]).await?;
        Ok(is_whole)
    }

    async fn names(&self, partition: TopicPartition) -> Result<BTreeSet<(ObjectId, ObjectKind)>, TierError> {
        let listing = self.store.list(&name::directory(partition), None).await?;
        Ok(listing.iter().filter_map(|object| name::parse(&object.name)).collect())
    }

    /// Turns damage into `None`, if the operator has accepted it.
    fn tolerate<T>(&self, read: Result<T, TierError>) -> Result<Option<T>, TierError> {
        match read {
            Err(error) if self.allows_damage && error.damaged_object().is_some() => Ok(None),
            read => read.map(Some),
        }
    }
}

fn failure(error: TierError) -> Status {
    match error.damaged_object() {
        Some(object) => refused(format!(
            "the object {object} is missing or damaged; try another --checkpoint, or restore the rest with --allow-damage"
        )),
        None => refused(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_copy_needs_no_segment_below_the_log_start() {
        let (store, id) = (Store::in_memory(), |revision| ObjectId { revision, random: 0 });
        let [from, to] = [1, 2].map(|number| TopicPartition::new(TopicId(uuid::Uuid::from_u128(number)), 0));
        let segment = |revision, base| {
            let base = Offset(base);
            SegmentRef { id: id(revision), base, end: base + 10, bytes: 1, trailer_bytes: 0, newest_ms: 0 }
        };
        let manifest = Manifest { segments: vec![segment(1, 0), segment(2, 10)], ..Manifest::empty(from, Offset(20)) };
        Objects::new(&store, from).put(id(3), ObjectKind::Manifest, vec![manifest.encode()]).await.unwrap();

        let copy = PartitionCopy { store, from, to, allows_damage: false };
        for (start, needed) in [(9, vec![id(1), id(2)]), (10, vec![id(2)]), (20, vec![])] {
            let (_, objects) = copy.list(manifest.summary(id(3), None), Offset(start)).await.unwrap();
            assert_eq!(Vec::from_iter(objects.iter().map(|object| object.0)), needed, "from {start}");
        }
    }
}
