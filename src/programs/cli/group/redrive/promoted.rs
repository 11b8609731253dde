//! Finds the records of letters that another cluster wrote, in the promoted copies of its topics.
//!
//! A record that was not mirrored counts as deleted, even with `--trust-topic`. That holds through at least four
//! switches to the other site and back.

use super::letter::{Letter, SourcePlace};
use super::topics::{TOPIC_DEADLINE, id_of};
use crate::cluster_access::ClusterAccess;
use anyhow::Context;
use highwater_client::any_broker::AnyBroker;
use highwater_client::messages::topic_name;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::image::mirrored_records::MirroredRecords;
use highwater_wire::mirror_origin::MirrorOrigin;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
use std::collections::BTreeMap;

const EPOCHS_VERSION: i16 = 4;
/// The most partitions that are kept. Letters may name any number.
const KEPT_MAX: usize = 10_000;

/// The partition that has taken over from the one that a letter names.
#[derive(Clone, Copy)]
pub(crate) struct Successor {
    pub partition: TopicPartition,
    /// If not, the letter's offset belongs to another record.
    pub has_record: bool,
}

/// The id of a promoted topic, and the records that one of its partitions has copied.
type Copies = (TopicId, Vec<MirroredRecords>);

pub(crate) struct Promoted {
    broker: AnyBroker,
    kept: BTreeMap<(String, i32), Option<Copies>>,
}

impl Promoted {
    pub(crate) fn new(access: &ClusterAccess) -> Promoted {
        let broker = AnyBroker::new(access.bootstrap.clone(), access.settings.clone(), TOPIC_DEADLINE);
        Promoted { broker, kept: BTreeMap::new() }
    }

    /// Returns `None` unless the letter is about the source of a promoted partition, or a record that was copied again.
    pub(crate) async fn successor(&mut self, letter: &Letter<'_>) -> anyhow::Result<Option<Successor>> {
        let SourcePlace { topic, topic_id, partition, offset } = &letter.source;
        let named = topic_id.as_ref().and_then(|id| id.parse().ok()).map(TopicId);
        let Some((named, number)) = named.zip(i32::try_from(*partition).ok()) else { return Ok(None) };
        if self.kept.len() > KEPT_MAX {
            self.kept.clear();
        }
        let key = (topic.clone(), number);
        if !self.kept.contains_key(&key) {
            let found = self.ask(topic, number).await?;
            self.kept.insert(key.clone(), found);
        }
        let epoch = LeaderEpoch(letter.leader_epoch.unwrap_or(i32::MAX));
        Ok(self.kept.get(&key).and_then(Option::as_ref).and_then(|(id, copies)| {
            let has_record = copies.iter().find_map(|records| records.include(named, epoch, Offset(*offset)))?;
            (has_record || named != *id)
                .then_some(Successor { partition: TopicPartition::new(*id, number), has_record })
        }))
    }

    async fn ask(&mut self, name: &str, number: i32) -> anyhow::Result<Option<Copies>> {
        let mut partition = OffsetForLeaderPartition::default().with_partition(number);
        MirrorOrigin::ask(&mut partition);
        let topic = OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let response = self.broker.call(EPOCHS_VERSION, &request).await?;
        let origin = response.topics.iter().flat_map(|topic| &topic.partitions).find_map(MirrorOrigin::of);
        let Some(origin) = origin.filter(|origin| origin.mirrored_end.is_some()) else { return Ok(None) };
        let undecided =
            || format!("{name}-{number} has no leader since an unclean election; try again when it has one");
        let (epoch, end) = origin.intact_end.with_context(undecided)?;
        let copies = [(origin.source_topic_id, epoch, end)].into_iter().chain(origin.earlier);
        let copies = copies.map(|(source, epoch, end)| MirroredRecords { source, epoch, end }).collect();
        Ok(Some((id_of(&mut self.broker, name).await?, copies)))
    }
}
