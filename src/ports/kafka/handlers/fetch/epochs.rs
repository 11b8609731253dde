//! OffsetForLeaderEpoch: where an epoch ends in the leader's log (KIP-101, KIP-320).

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{self, Code};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::MirrorState;
use highwater_metadata::levels::Feature;
use highwater_replica::error::PartitionError;
use highwater_wire::forks;
use highwater_wire::mirror_origin::MirrorOrigin;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<OffsetForLeaderEpochRequest>,
) -> OffsetForLeaderEpochResponse {
    // The request changes nothing, so its replica id does not count.
    let image = context.services.quorum.image();
    let topics = request.topics.into_iter().map(|topic| {
        let known = image.topic_by_name(&topic.topic);
        let partitions = topic.partitions.iter().map(|asked| {
            let Some(known) = known.filter(|known| exists(asked.partition, known.partitions.len())) else {
                return failed(asked, Code::UnknownTopicOrPartition);
            };
            if MirrorOrigin::is_asked(asked) {
                return origin(&image, TopicPartition::new(known.id, asked.partition));
            }
            let Some(partition) = context.services.local_partitions.get(TopicPartition::new(known.id, asked.partition))
            else {
                return failed(asked, Code::NotLeaderOrFollower);
            };
            let (current, epoch) = (LeaderEpoch(asked.current_leader_epoch), LeaderEpoch(asked.leader_epoch));
            let mut response = found(asked, &partition.end_of_epoch(current, epoch));
            if forks::are_asked(asked) {
                // Below the level, the fork of an unclean election is never closed.
                let told = image.forks(partition.id).into_iter();
                let told = told.filter(|fork| fork.offset.is_some() || image.allows(Feature::Forks));
                forks::add_to(&mut response, told.map(|fork| (fork.epoch, fork.offset)));
            }
            response
        });
        OffsetForLeaderTopicResult::default().with_partitions(partitions.collect()).with_topic(topic.topic.clone())
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

/// Tells a former source how much of its partition this cluster has copied. Any broker can.
fn origin(image: &Image, id: TopicPartition) -> EpochEndOffset {
    let mut response = EpochEndOffset::default().with_partition(id.partition);
    if let Some((topic, partition)) = image.mirrors.topics.get(&id.topic).zip(image.mirrors.partition(id)) {
        let mirrored_end = partition.is_writable.then(|| partition.seal.map_or(Offset::ZERO, |seal| seal.end));
        let intact_end = image.mirrored_records(id).map(|records| (records.epoch, records.end));
        let is_failed_over =
            matches!(topic.state, MirrorState::FailingOver | MirrorState::Promoted { by_failover: true });
        let earlier = image.earlier_mirrored_records(id).iter().map(|it| (it.source, it.epoch, it.end)).collect();
        MirrorOrigin { source_topic_id: topic.source_topic_id, mirrored_end, intact_end, is_failed_over, earlier }
            .add_to(&mut response);
    }
    response
}

fn exists(partition: i32, count: usize) -> bool {
    usize::try_from(partition).is_ok_and(|partition| partition < count)
}

fn failed(asked: &OffsetForLeaderPartition, code: Code) -> EpochEndOffset {
    EpochEndOffset::default().with_partition(asked.partition).with_error_code(code.code())
}

fn found(
    asked: &OffsetForLeaderPartition,
    outcome: &Result<Option<(LeaderEpoch, Offset)>, PartitionError>,
) -> EpochEndOffset {
    match outcome {
        Ok(Some((epoch, end))) => {
            EpochEndOffset::default().with_partition(asked.partition).with_leader_epoch(epoch.0).with_end_offset(end.0)
        }
        Ok(None) => EpochEndOffset::default().with_partition(asked.partition),
        Err(error) => failed(asked, errors::partition(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use crate::names::topic_name;
    use highwater_wire::apis::OFFSET_FOR_LEADER_EPOCH;

    #[test]
    fn every_version_encodes_found_unknown_and_failed() {
        let asked = OffsetForLeaderPartition::default().with_partition(3);
        let rows = vec![
            found(&asked, &Ok(Some((LeaderEpoch(4), Offset(100))))),
            found(&asked, &Ok(None)),
            found(&asked, &Err(PartitionError::UnknownEpoch)),
        ];
        assert_eq!((rows[0].leader_epoch, rows[0].end_offset), (4, 100));
        assert_eq!((rows[1].leader_epoch, rows[1].end_offset, rows[1].error_code), (-1, -1, 0));
        assert_eq!(rows[2].error_code, 75);
        let topic = OffsetForLeaderTopicResult::default().with_topic(topic_name("t")).with_partitions(rows);
        let response = OffsetForLeaderEpochResponse::default().with_topics(vec![topic]);
        for version in 2..=4 {
            testing::encodes(OFFSET_FOR_LEADER_EPOCH, version, &response);
        }
    }
}
