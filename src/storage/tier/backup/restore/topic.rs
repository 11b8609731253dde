//! Decides what the restore of a single topic takes, and copies its objects into the directory of a new topic id. The
//! two topics then share nothing, so either can be deleted. Each object keeps its name, so a repeated copy skips those
//! that are there.

use super::error::RestoreRefusal;
use super::hold::{FoundHold, Hold};
use super::source::{self, Source};
use crate::backup::checkpoint::contents::SavedTopic;
use crate::backup::checkpoint::offsets::{SHARE_START, TopicOffsets};
use crate::backup::checkpoint::supplement::MarkedGroup;
use crate::bucket::handle::Bucket;
use crate::error::TierError;
use crate::objects::manifest::{Manifest, SegmentRef};
use crate::objects::name::{self, ObjectKind};
use crate::objects::scan::transfer_memory;
use crate::objects::segment::Trailer;
use crate::objects::uncached::{Objects, STATE_BYTES_MAX};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::{ObjectId, TierSummary};
use highwater_platform::bucket::BucketClient;
use std::collections::BTreeSet;

#[derive(Clone)]
pub struct PartitionCopy {
    pub client: BucketClient,
    pub from: TopicPartition,
    pub to: TopicPartition,
    pub allows_damage: bool,
}

/// One object, with its row if it is a listed segment.
pub type Object = (ObjectId, ObjectKind, Option<SegmentRef>);

/// Returns the chosen checkpoint, or that of an interrupted command, or else the newest one that has the topic.
pub async fn find_topic(
    bucket: &Bucket,
    name: &str,
    chosen: Option<u64>,
    begun: Option<Hold>,
) -> Result<(Source, SavedTopic), RestoreRefusal> {
    let newest = Source::newest(bucket).await?;
    let topic_in = |source: &Source| source.checkpoint.contents.topics.iter().find(|one| one.name == name).cloned();
    if let Some(begun) = begun.filter(|_| chosen.is_none())
        && let Some(source) = newest.older(bucket, begun.checkpoint).await?
        && let Some(topic) = topic_in(&source).filter(|topic| topic.id == begun.source)
    {
        return Ok((source, topic));
    }
    let kept = newest.listing.iter().rev().map(|kept| kept.number).filter(|number| *number <= newest.number);
    let numbers: Vec<u64> = chosen.map_or_else(|| kept.collect(), |chosen| vec![chosen]);
    for number in numbers {
        let Some(source) = newest.older(bucket, number).await? else {
            if chosen.is_some() {
                return Err(source::not_kept(number));
            }
            break;
        };
        match topic_in(&source) {
            Some(topic) if topic.has_tiered_records() => return Ok((source, topic)),
            Some(_) if chosen.is_some() => {
                return Err(RestoreRefusal::Other(format!("checkpoint {number} has no records of topic {name}")));
            }
            _ => {}
        }
    }
    Err(RestoreRefusal::NotFound(match chosen {
        Some(number) => format!("checkpoint {number} has no topic {name}"),
        None => format!("no kept checkpoint has records of topic {name}"),
    }))
}

/// Returns the hold of an earlier command, if its copies are certain to be there.
pub fn resumable(found: FoundHold, image: &Image) -> Option<Hold> {
    found.hold.filter(|hold| image.topic(hold.target).is_some() || (found.is_reliable && !hold.is_copied))
}

/// Returns the groups that had progress in the topic. An empty group goes with its last topic, so the image may lack it.
pub fn saved_readers(source: &Source, topic: &str) -> BTreeSet<MarkedGroup> {
    let newest = source.checkpoint.supplement.newest_offsets.iter();
    let all = source.checkpoint.contents.offsets.values().flatten().chain(newest);
    let reader = |it: &TopicOffsets| MarkedGroup {
        name: it.group.clone(),
        is_share: it.partitions.iter().any(|one| one.metadata == SHARE_START),
        has_resumed: true,
    };
    all.filter(|it| it.topic == topic).map(reader).collect()
}

impl PartitionCopy {
    /// Returns the manifest of the copy, and the objects that the target still lacks. It needs no segment below the
    /// log start. The manifest may list such segments, although a full bucket has deleted them.
    pub async fn list(&self, stored: TierSummary, start: Offset) -> Result<(Option<Manifest>, Vec<Object>), TierError> {
        let source = Objects::new(&self.client, self.from);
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
    pub async fn transfer(self, (id, kind, segment): Object) -> Result<bool, TierError> {
        let name = name::object_name(self.from, id, kind);
        let size = match segment {
            Some(segment) => Ok(segment.object_bytes()),
            None => self.client.size(&name).await.map(|bytes| bytes.min(STATE_BYTES_MAX)),
        };
        let Some(size) = self.tolerate(size.map_err(|error| TierError::of_object(&name, error)))? else {
            return Ok(true);
        };
        let _memory = transfer_memory(size).await;
        let read = self.client.get(&name, size).await;
        let Some(bytes) = self.tolerate(read.map_err(|error| TierError::of_object(&name, error)))? else {
            return Ok(true);
        };
        let checked = segment.map(|segment| Trailer::split(&segment, &bytes)).transpose();
        let is_whole = self.tolerate(checked.map_err(|reason| TierError::Damaged { name, reason }))?.is_some();
        Objects::new(&self.client, self.to).put(id, kind, vec![bytes]).await?;
        Ok(is_whole)
    }

    async fn names(&self, partition: TopicPartition) -> Result<BTreeSet<(ObjectId, ObjectKind)>, TierError> {
        let listing = self.client.list(&name::directory(partition), None).await?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;

    #[tokio::test]
    async fn a_copy_needs_no_segment_below_the_log_start() {
        let (client, id) = (BucketClient::in_memory(), |revision| ObjectId { revision, random: 0 });
        let [from, to] = [1, 2].map(|number| TopicPartition::new(TopicId(uuid::Uuid::from_u128(number)), 0));
        let segment = |revision, base| {
            let base = Offset(base);
            SegmentRef { id: id(revision), base, end: base + 10, bytes: 1, trailer_bytes: 0, newest_ms: 0 }
        };
        let manifest = Manifest { segments: vec![segment(1, 0), segment(2, 10)], ..Manifest::empty(from, Offset(20)) };
        Objects::new(&client, from).put(id(3), ObjectKind::Manifest, vec![manifest.encode()]).await.unwrap();

        let copy = PartitionCopy { client, from, to, allows_damage: false };
        for (start, needed) in [(9, vec![id(1), id(2)]), (10, vec![id(2)]), (20, vec![])] {
            let (_, objects) = copy.list(manifest.summary(id(3), None), Offset(start)).await.unwrap();
            assert_eq!(Vec::from_iter(objects.iter().map(|object| object.0)), needed, "from {start}");
        }
    }
}
