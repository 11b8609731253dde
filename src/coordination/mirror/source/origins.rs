//! Asks a Highwater source from which topics it has copied its own.

use super::client::{Source, Target};
use super::error::SourceError;
use super::floor_rises::FloorRises;
use super::metadata::SourceMetadata;
use highwater_client::messages::topic_name;
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::EPOCH_DISTANCE;
use highwater_metadata::image::topics::Topic;
use highwater_platform::clock;
use highwater_wire::mirror_origin::MirrorOrigin;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{self, OffsetForLeaderEpochRequest};
use std::collections::{BTreeMap, BTreeSet};

/// A partition is missing if the other cluster gave an error for it.
pub(crate) type Origins = BTreeMap<(String, i32), Option<MirrorOrigin>>;

impl Source {
    /// Asks about the first `partitions_max` partitions of each topic.
    pub(crate) async fn origins(&self, topics: &[&Topic], partitions_max: usize) -> Result<Origins, SourceError> {
        if topics.is_empty() {
            return Ok(Origins::new());
        }
        let mut request = OffsetForLeaderEpochRequest::default().with_replica_id(messages::BrokerId(-1));
        for ours in topics {
            let mut topic = OffsetForLeaderTopic::default().with_topic(topic_name(&ours.name));
            for number in (0..).take(ours.partitions.len().min(partitions_max)) {
                let mut partition = OffsetForLeaderPartition::default().with_partition(number);
                MirrorOrigin::ask(&mut partition);
                topic.partitions.push(partition);
            }
            request.topics.push(topic);
        }
        let mut origins = Origins::new();
        for topic in self.call(Target::Any, 4..=4, &request).await?.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                origins.insert((topic.topic.0.to_string(), partition.partition), MirrorOrigin::of(partition));
            }
        }
        Ok(origins)
    }

    /// Returns those of our topics that the source mirrors at present, directly or around a ring of sites.
    /// A source that cannot tell mirrors none.
    pub(crate) async fn mirrors_of_ours(
        &self,
        image: &Image,
        metadata: &SourceMetadata,
        names: &[String],
    ) -> BTreeSet<TopicId> {
        let mut ours = Vec::new();
        for name in names {
            if metadata.topics.get(name).is_some_and(|theirs| theirs.origin().source_epoch.0 >= EPOCH_DISTANCE) {
                ours.extend(image.topic_by_name(name).map(|topic| &**topic));
            }
        }
        let origins = self.origins(&ours, 1).await.unwrap_or_default();
        let (rising, mut mirrored) = (self.note_floors(image, metadata), BTreeSet::new());
        for ((name, _), origin) in origins {
            let Some(origin) = origin.filter(|origin| origin.mirrored_end.is_none()) else { continue };
            if image.mirrors.is_read_only(origin.source_topic_id) {
                mirrored.insert(origin.source_topic_id);
            }
            mirrored.extend(image.topic_ids.get(&name).copied().filter(|id| rising.contains(id)));
        }
        mirrored
    }

    /// Notes the floors of our mirrors of these topics. Returns the mirrors whose floors rise as in a ring.
    fn note_floors(&self, image: &Image, metadata: &SourceMetadata) -> BTreeSet<TopicId> {
        let (mut rises, mut rising, now) = (self.floor_rises.lock(), BTreeSet::new(), clock::now());
        rises.retain(|id, _| image.mirrors.is_read_only(*id));
        for (name, theirs) in &metadata.topics {
            if theirs.origin().source_epoch.0 >= EPOCH_DISTANCE
                && let Some(id) = image.topic_ids.get(name)
                && let Some(floor) = image.mirrors.topics.get(id).map(|mirror| mirror.epoch_floor)
                && rises.entry(*id).or_insert_with(|| FloorRises::new(floor, now)).note(floor, now)
            {
                rising.insert(*id);
            }
        }
        rising
    }
}
