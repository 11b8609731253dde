//! OffsetCommit and OffsetFetch: translates the shapes of the versions, and checks which topics exist.

use super::deposed::{leadership_of, unless_deposed};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::repeated::{each_partition_once, first_of_each};
use highwater_group::error::GroupError;
use highwater_group::offsets::requests::{Committed, FallbackOffsets, FetchedOffsets, OffsetCommit, OffsetWrite};
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_platform::clock;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// From this version on, requests name topics by id.
pub(crate) const BY_ID: i16 = 10;
/// From this version on, an OffsetFetch may name several groups.
pub(crate) const BY_GROUP: i16 = 8;
/// From this version on, members of the consumer protocol commit offsets (KIP-848).
const WITH_EPOCHS: i16 = 9;
/// The memory of a fetched offset with the longest metadata that is allowed by default.
const FETCHED_OFFSET_BYTES_MAX: usize = 8 << 10;

pub(crate) async fn commit(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<OffsetCommitRequest>,
) -> OffsetCommitResponse {
    let image = context.services.quorum.image();
    let groups = &context.services.groups;
    let now_ms = clock::wall_ms();
    let expire_ms = expiry(context.version, request.retention_time_ms, now_ms);
    let mut commit = OffsetCommit {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
        generation: request.generation_id_or_member_epoch,
        knows_epochs: context.version >= WITH_EPOCHS,
        offsets: Vec::new(),
    };
    let mut answered = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let name = topic_name(&image, context.version, &topic.name, topic.topic_id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in topic.partitions {
            let metadata = wanted.committed_metadata.map(|text| text.to_string()).unwrap_or_default();
            let checked = name.clone().and_then(|name| {
                check_offset(context, &image, &name, wanted.partition_index, &metadata).map(|()| name)
            });
            partitions.push((wanted.partition_index, checked.as_ref().err().cloned()));
            if let Ok(topic) = checked {
                let committed = Committed {
                    offset: wanted.committed_offset,
                    leader_epoch: wanted.committed_leader_epoch,
                    metadata: metadata.into(),
                    commit_ms: now_ms,
                    expire_ms,
                    ..Committed::default()
                };
                commit.offsets.push(OffsetWrite { topic, partition: wanted.partition_index, committed });
            }
        }
        answered.push(CommittedTopic { name: topic.name, id: topic.topic_id, partitions });
    }
    let group = commit.group.clone();
    // A commit without a valid offset must not create its group.
    let outcome = match commit.offsets.is_empty() {
        true => Ok(()),
        false => unless_deposed(context, &group, groups.commit_offsets(commit)).await,
    };
    commit_response(context.version, answered, &outcome)
}

/// Returns when a committed offset expires. Versions 2 to 4 may say how long it is kept from now on; −1 leaves that
/// to the broker (KIP-211).
fn expiry(version: i16, retention_ms: i64, now_ms: i64) -> Option<i64> {
    ((2..=4).contains(&version) && retention_ms != -1).then(|| now_ms.saturating_add(retention_ms.max(0)))
}

struct CommittedTopic {
    name: TopicName,
    id: Uuid,
    /// Partitions, each with the error that was found before the commit was tried.
    partitions: Vec<(i32, Option<GroupError>)>,
}

fn topic_name(image: &Image, version: i16, name: &TopicName, id: Uuid) -> Result<String, GroupError> {
    if version < BY_ID {
        return Ok(name.to_string());
    }
    image.topic(TopicId(id)).map(|topic| topic.name.clone()).ok_or(GroupError::UnknownTopicId)
}

/// Checks that an offset's partition exists, and that its metadata is not too large.
pub(super) fn check_offset(
    context: &RequestContext,
    image: &Image,
    topic: &str,
    partition: i32,
    metadata: &str,
) -> Result<(), GroupError> {
    let count = image.topic_by_name(topic).map_or(0, |topic| topic.partitions.len());
    match usize::try_from(partition).is_ok_and(|partition| partition < count) {
        false => Err(GroupError::UnknownTopicOrPartition),
        true if context.services.groups.is_offset_metadata_too_large(metadata) => {
            Err(GroupError::OffsetMetadataTooLarge)
        }
        true => Ok(()),
    }
}

fn commit_response(
    version: i16,
    topics: Vec<CommittedTopic>,
    outcome: &Result<(), GroupError>,
) -> OffsetCommitResponse {
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(partition, refused)| {
            let error = refused.as_ref().or(outcome.as_ref().err());
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition)
                .with_error_code(error.map_or(0, errors::group))
        });
        let answer = OffsetCommitResponseTopic::default().with_partitions(partitions.collect());
        if version >= BY_ID { answer.with_topic_id(topic.id) } else { answer.with_name(topic.name) }
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// A fetched topic, as the request named it or as the group has it.
struct FetchedTopic {
    name: TopicName,
    id: Uuid,
    partitions: Vec<(i32, Result<Option<Committed>, GroupError>)>,
}

pub(crate) async fn fetch(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<OffsetFetchRequest>,
) -> OffsetFetchResponse {
    let stable = request.require_stable;
    if context.version < BY_GROUP {
        let topics = request
            .topics
            .map(|topics| topics.into_iter().map(|topic| (topic.name, Uuid::nil(), topic.partition_indexes)).collect());
        let checked = check_fetch(context, &request.group_id, NO_MEMBER, &topics, stable).await;
        let _lease = context.services.groups.lease_response(fetched_bytes(context, &request.group_id, &topics)).await;
        let outcome = fetch_group(context, &request.group_id, checked, topics, stable);
        return single_response(context.version, outcome);
    }
    // All waits come first, so that no response is held half built.
    let (mut groups, mut bytes) = (Vec::new(), 0);
    for group in first_of_each(request.groups, |group| group.group_id.clone()) {
        let topics = group.topics.map(|topics| {
            topics.into_iter().map(|topic| (topic.name, topic.topic_id, topic.partition_indexes)).collect()
        });
        let member = (group.member_id.as_deref(), group.member_epoch);
        let checked = check_fetch(context, &group.group_id, member, &topics, stable).await;
        bytes += fetched_bytes(context, &group.group_id, &topics);
        groups.push((group.group_id, checked, topics));
    }
    let _lease = context.services.groups.lease_response(bytes).await;
    let groups = groups.into_iter().map(|(group, checked, topics)| {
        let outcome = fetch_group(context, &group, checked, topics, stable);
        group_response(context.version, group, outcome)
    });
    OffsetFetchResponse::default().with_groups(groups.collect())
}

/// Estimates the memory for one group's part of a response.
fn fetched_bytes(context: &RequestContext, group: &str, asked: &Option<AskedTopics>) -> usize {
    let all = context.services.groups.offsets_bytes(group);
    let Some(asked) = asked else { return all };
    all.min(asked.iter().map(|(.., partitions)| partitions.len() * FETCHED_OFFSET_BYTES_MAX).sum())
}

/// A member and its epoch, which requests carry from version 9 on (KIP-848).
type MemberEpoch<'a> = (Option<&'a str>, i32);
const NO_MEMBER: MemberEpoch<'static> = (None, -1);

type AskedTopics = Vec<(TopicName, Uuid, Vec<i32>)>;
/// If the whole group fails, the error comes with the topics that were asked for: version 1 can report errors only by
/// partition.
type GroupOutcome = Result<Vec<FetchedTopic>, (GroupError, AskedTopics)>;

async fn check_fetch(
    context: &RequestContext,
    group: &str,
    (member, epoch): MemberEpoch<'_>,
    asked: &Option<AskedTopics>,
    stable: bool,
) -> Result<FallbackOffsets, GroupError> {
    let groups = &context.services.groups;
    let leadership = leadership_of(context, group);
    let is_leader = async {
        let Some((partition, epoch)) = leadership else { return false };
        context.services.leadership.leads(partition, epoch).await
    };
    let checked = async {
        groups.wait_for_current_offsets(group, stable, is_leader).await?;
        groups.check_offset_fetch(group, member, epoch)
    };
    unless_deposed(context, group, checked).await?;
    groups.fallback_offsets(group, || asked_partitions(context, asked)).await
}

fn asked_partitions(context: &RequestContext, asked: &Option<AskedTopics>) -> Vec<TopicPartition> {
    let (image, mut found) = (context.services.quorum.image(), Vec::new());
    for (name, id, numbers) in asked.iter().flatten() {
        let id =
            if context.version < BY_ID { image.topic_by_name(name).map(|topic| topic.id) } else { Some(TopicId(*id)) };
        let partitions = numbers.iter().filter_map(|number| Some(TopicPartition::new(id?, *number)));
        found.extend(partitions.filter(|partition| image.partition(*partition).is_some()));
    }
    found
}

fn fetch_group(
    context: &RequestContext,
    group: &str,
    checked: Result<FallbackOffsets, GroupError>,
    asked: Option<AskedTopics>,
    stable: bool,
) -> GroupOutcome {
    let groups = &context.services.groups;
    let fallbacks = match checked {
        Ok(fallbacks) => fallbacks,
        // librdkafka, and Java before 3.9, do not ask again after COORDINATOR_NOT_AVAILABLE. Kafka avoids it too.
        Err(GroupError::NotAvailable) => return Err((GroupError::NotCoordinator, asked.unwrap_or_default())),
        Err(error) => return Err((error, asked.unwrap_or_default())),
    };
    let image = context.services.quorum.image();
    let Some(mut asked) = asked else {
        let found = groups.fetch_offsets(group, None, stable).map_err(|error| (error, Vec::new()))?;
        return Ok(found_topics(&image, context.version, found));
    };
    each_partition_once(&mut asked, |(name, id, _)| (name.clone(), *id), |(.., partitions)| partitions);
    let names: Vec<Result<String, GroupError>> =
        asked.iter().map(|(name, id, _)| topic_name(&image, context.version, name, *id)).collect();
    let wanted: Vec<(String, Vec<i32>)> = names
        .iter()
        .zip(&asked)
        .filter_map(|(name, (.., partitions))| Some((name.as_ref().ok()?.clone(), partitions.clone())))
        .collect();
    let mut found = match groups.fetch_offsets_or(group, Some(&wanted), stable, &fallbacks) {
        Ok(found) => found.into_iter(),
        Err(error) => return Err((error, asked)),
    };
    let topics = asked.into_iter().zip(names).map(|((name, id, partitions), known)| {
        let partitions = match known {
            Ok(_) => found.next().map(|(_, partitions)| partitions).unwrap_or_default(),
            Err(error) => partitions.into_iter().map(|partition| (partition, Err(error.clone()))).collect(),
        };
        FetchedTopic { name, id, partitions }
    });
    Ok(topics.collect())
}

/// Returns all topics that a group has offsets for. Where topics are named by id, deleted ones are left out.
fn found_topics(image: &Image, version: i16, found: FetchedOffsets) -> Vec<FetchedTopic> {
    found
        .into_iter()
        .filter_map(|(name, partitions)| {
            let id = image.topic_by_name(&name).map(|topic| topic.id.0);
            let id = if version >= BY_ID { id? } else { Uuid::nil() };
            Some(FetchedTopic { name: TopicName(StrBytes::from_string(name)), id, partitions })
        })
        .collect()
}

/// Returns the fields of a partition's row: offset, leader epoch, metadata, error.
fn row(outcome: Result<Option<Committed>, GroupError>) -> (i64, i32, StrBytes, i16) {
    match outcome {
        Ok(Some(committed)) => {
            (committed.offset, committed.leader_epoch, StrBytes::from_string(committed.metadata.to_string()), 0)
        }
        Ok(None) => (-1, -1, StrBytes::default(), 0),
        Err(error) => (-1, -1, StrBytes::default(), errors::group(&error)),
    }
}

fn single_response(version: i16, outcome: GroupOutcome) -> OffsetFetchResponse {
    let mut response = OffsetFetchResponse::default();
    let topics = match outcome {
        Ok(topics) => topics,
        Err((error, _)) if version >= 2 => return response.with_error_code(errors::group(&error)),
        Err((error, asked)) => asked
            .into_iter()
            .map(|(name, id, partitions)| FetchedTopic {
                name,
                id,
                partitions: partitions.into_iter().map(|partition| (partition, Err(error.clone()))).collect(),
            })
            .collect(),
    };
    for topic in topics {
        let partitions = topic.partitions.into_iter().map(|(partition, outcome)| {
            let (offset, leader_epoch, metadata, error) = row(outcome);
            let row = OffsetFetchResponsePartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_metadata(Some(metadata))
                .with_error_code(error);
            if version >= 5 { row.with_committed_leader_epoch(leader_epoch) } else { row }
        });
        let partitions = partitions.collect();
        response.topics.push(OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions));
    }
    response
}

fn group_response(version: i16, group: GroupId, outcome: GroupOutcome) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(group);
    let topics = match outcome {
        Ok(topics) => topics,
        Err((error, _)) => return response.with_error_code(errors::group(&error)),
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(partition, outcome)| {
            let (offset, leader_epoch, metadata, error) = row(outcome);
            OffsetFetchResponsePartitions::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(leader_epoch)
                .with_metadata(Some(metadata))
                .with_error_code(error)
        });
        let answer = OffsetFetchResponseTopics::default().with_partitions(partitions.collect());
        if version >= BY_ID { answer.with_topic_id(topic.id) } else { answer.with_name(topic.name) }
    });
    response.with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use kafka_protocol::protocol::Encodable;

    fn name() -> TopicName {
        TopicName(StrBytes::from_static_str("t"))
    }

    #[test]
    fn only_versions_2_to_4_say_how_long_an_offset_is_kept() {
        assert_eq!([2, 3, 4].map(|version| expiry(version, 5_000, 1_000)), [Some(6_000); 3]);
        assert_eq!([5, 10].map(|version| expiry(version, 5_000, 1_000)), [None; 2]);
        assert_eq!(expiry(2, -1, 1_000), None, "the broker's retention counts");
        assert_eq!(expiry(2, i64::MIN, 1_000), Some(1_000));
        assert_eq!(expiry(2, i64::MAX, 1_000), Some(i64::MAX));
    }

    #[test]
    fn commit_responses_encode_in_every_version() {
        for version in 2..=10 {
            let topics = || {
                let partitions = vec![(0, None), (1, Some(GroupError::OffsetMetadataTooLarge))];
                vec![CommittedTopic { name: name(), id: Uuid::from_u128(7), partitions }]
            };
            let codes = |outcome: Result<(), GroupError>| {
                let response = commit_response(version, topics(), &outcome);
                response.encode(&mut BytesMut::new(), version).expect("encodes");
                response.topics[0].partitions.iter().map(|p| p.error_code).collect::<Vec<_>>()
            };
            assert_eq!(codes(Ok(())), [0, 12]);
            assert_eq!(codes(Err(GroupError::IllegalGeneration)), [22, 12]);
        }
    }

    fn fetched() -> Vec<FetchedTopic> {
        let committed =
            Committed { offset: 5, leader_epoch: 3, metadata: "m".into(), commit_ms: 1, ..Committed::default() };
        let partitions = vec![(0, Ok(Some(committed))), (1, Ok(None)), (2, Err(GroupError::UnstableOffset))];
        vec![FetchedTopic { name: name(), id: Uuid::from_u128(7), partitions }]
    }

    #[test]
    fn fetch_responses_of_one_group_encode_in_every_version() {
        for version in 1..=7 {
            let response = single_response(version, Ok(fetched()));
            response.encode(&mut BytesMut::new(), version).expect("encodes");
            let offsets: Vec<i64> = response.topics[0].partitions.iter().map(|p| p.committed_offset).collect();
            assert_eq!(offsets, [5, -1, -1]);
            let failed = single_response(version, Err((GroupError::Loading, vec![(name(), Uuid::nil(), vec![4])])));
            failed.encode(&mut BytesMut::new(), version).expect("encodes");
            assert_eq!(failed.error_code, if version >= 2 { 14 } else { 0 });
            assert_eq!(failed.topics.first().map(|t| t.partitions[0].error_code), (version == 1).then_some(14));
        }
    }

    #[test]
    fn fetch_responses_of_several_groups_encode_in_every_version() {
        for version in 8..=10 {
            let group = GroupId(StrBytes::from_static_str("g"));
            let good = group_response(version, group.clone(), Ok(fetched()));
            let bad = group_response(version, group, Err((GroupError::NotCoordinator, Vec::new())));
            assert_eq!((good.topics[0].partitions[0].committed_leader_epoch, bad.error_code), (3, 16));
            let response = OffsetFetchResponse::default().with_groups(vec![good, bad]);
            response.encode(&mut BytesMut::new(), version).expect("encodes");
        }
    }
}
