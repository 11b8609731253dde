//! Groups of all four protocols with a single member. Some members leave, and the others just vanish.

use super::producers;
use super::visitor::{Connection, KeyType, TOPIC, TOPIC_NAME, Visitor, check, unless};
use crate::cluster::layout::Layout;
use crate::workload::wire;
use anyhow::bail;
use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::io::Write;
use std::time::Duration;

const TIMEOUT_MS: i32 = 6_000;
/// A join may have to wait until the member of a failed attempt is expelled.
const REJOIN_WAIT: Duration = Duration::from_secs(20);
const LEAVING_EPOCH: i32 = -1;
const USER_DATA_BYTES: usize = 1 << 10;
const SHARE_FETCHES_MAX: i32 = 5;
const STREAMS_HEARTBEAT: i16 = 88;

pub fn classic(visitor: &mut Visitor) -> anyhow::Result<()> {
    let (group, mut coordinator) = (GroupId(visitor.name.clone()), visitor.coordinator(KeyType::Group)?);
    let (member, generation) = join_classic(&mut coordinator, &group, TOPIC.name, TIMEOUT_MS)?;
    commit(&mut coordinator, visitor, &member, generation)?;
    if visitor.chance.one_in(2) {
        let leave = LeaveGroupRequest::default().with_group_id(group).with_member_id(member);
        coordinator.call(2, &leave, |left| Some(left.error_code))?;
    }
    Ok(())
}

/// Gives a group a member that never expires. The group then keeps its offsets of this topic, however old they are.
pub fn keep_offsets(layout: &Layout, group: &'static str, topic: &'static str) -> anyhow::Result<()> {
    let mut visitor = Visitor { name: group.into(), ..Visitor::new(layout, group, 0) };
    let mut coordinator = visitor.coordinator(KeyType::Group)?;
    coordinator.stream.set_read_timeout(Some(REJOIN_WAIT))?;
    join_classic(&mut coordinator, &GroupId(group.into()), topic, i32::MAX).map(drop)
}

/// Returns the member's id and its generation.
fn join_classic(
    coordinator: &mut Connection,
    group: &GroupId,
    topic: &'static str,
    session_ms: i32,
) -> anyhow::Result<(StrBytes, i32)> {
    let user_data = group.as_str().bytes().cycle().take(USER_DATA_BYTES).collect();
    let subscription =
        ConsumerProtocolSubscription::default().with_topics(vec![topic.into()]).with_user_data(Some(user_data));
    let protocol =
        JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(embedded(&subscription)?);
    let join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(session_ms)
        .with_rebalance_timeout_ms(TIMEOUT_MS)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![protocol]);
    let member =
        coordinator.call(5, &join, |first| Some(unless(ResponseError::MemberIdRequired, first.error_code)))?.member_id;
    let joined = coordinator.call(5, &join.with_member_id(member.clone()), |joined| Some(joined.error_code))?;
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(embedded(&ConsumerProtocolAssignment::default())?);
    let sync = SyncGroupRequest::default()
        .with_group_id(group.clone())
        .with_generation_id(joined.generation_id)
        .with_member_id(member.clone())
        .with_assignments(vec![assignment]);
    coordinator.call(3, &sync, |synced| Some(synced.error_code))?;
    Ok((member, joined.generation_id))
}

pub fn consumer(visitor: &mut Visitor) -> anyhow::Result<()> {
    let mut coordinator = visitor.coordinator(KeyType::Group)?;
    let heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(visitor.name.clone()))
        .with_member_id(visitor.name.clone());
    let join = (heartbeat.clone())
        .with_rebalance_timeout_ms(TIMEOUT_MS)
        .with_subscribed_topic_names(Some(vec![TOPIC_NAME]))
        .with_subscribed_topic_regex(visitor.chance.one_in(4).then(|| format!("{}-.*", visitor.name).into()))
        .with_topic_partitions(Some(Vec::new()));
    let joined = coordinator.call(1, &join, |joined| Some(joined.error_code))?;
    commit(&mut coordinator, visitor, &visitor.name, joined.member_epoch)?;
    if visitor.chance.one_in(2) {
        coordinator.call(1, &heartbeat.with_member_epoch(LEAVING_EPOCH), |left| Some(left.error_code))?;
    }
    Ok(())
}

/// Acquires records, and drops its session without acknowledging them.
pub fn share(visitor: &mut Visitor) -> anyhow::Result<()> {
    let join = share_heartbeat(visitor).with_subscribed_topic_names(Some(vec![TOPIC_NAME]));
    visitor.coordinator(KeyType::Group)?.call(1, &join, |joined| Some(joined.error_code))?;
    let (mut leader, topic) = visitor.leader(TOPIC_NAME)?;
    let partitions = vec![FetchPartition::default().with_partition_index(visitor.partition)];
    let fetch = ShareFetchRequest::default()
        .with_group_id(Some(GroupId(visitor.name.clone())))
        .with_member_id(Some(visitor.name.clone()))
        .with_max_wait_ms(100)
        .with_max_bytes(64 << 10)
        .with_max_records(5)
        .with_topics(vec![FetchTopic::default().with_topic_id(topic.topic_id).with_partitions(partitions)]);
    for epoch in 0..SHARE_FETCHES_MAX {
        let fetched = leader.call(1, &fetch.clone().with_share_session_epoch(epoch), |all| Some(all.error_code))?;
        if fetched.responses.iter().flat_map(|topic| &topic.partitions).any(|one| !one.acquired_records.is_empty()) {
            return Ok(());
        }
        // A new group begins at the end of the log.
        producers::idempotent(visitor)?;
    }
    bail!("{SHARE_FETCHES_MAX} share fetches got no record")
}

/// Deletes a share group, whose offsets do not expire.
pub fn delete(visitor: &mut Visitor) -> anyhow::Result<()> {
    let mut coordinator = visitor.coordinator(KeyType::Group)?;
    // The member may never have joined. If it stays, the deletion fails.
    coordinator.call(1, &share_heartbeat(visitor).with_member_epoch(LEAVING_EPOCH), |_| Some(0))?;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(visitor.name.clone())]);
    coordinator
        .call(2, &request, |all| Some(unless(ResponseError::GroupIdNotFound, all.results.first()?.error_code)))
        .map(drop)
}

/// Joins with a topology that only reads the topic.
pub fn streams(visitor: &mut Visitor) -> anyhow::Result<()> {
    const NONE: u8 = 0;
    const EMPTY: u8 = 1;
    const ONE_ITEM: u8 = 2;
    let compact = |text: &str| [&[text.len() as u8 + 1], text.as_bytes()].concat();
    let (name, mut request) = (compact(&visitor.name), Vec::new());
    let header = RequestHeader::default().with_request_api_key(STREAMS_HEARTBEAT);
    header.with_client_id(Some(visitor.name.clone())).encode(&mut request, 2)?;
    // The group, the member, two epochs, the instance, the rack and the rebalance timeout.
    request.extend([&name[..], &name, &[0; 8], &[NONE; 2], &TIMEOUT_MS.to_be_bytes()].concat());
    // The topology with its epoch, and one subtopology: its id, its sources, five other lists, and the tags of both.
    request.extend(
        [&[1, 0, 0, 0, 0, ONE_ITEM][..], &name, &[ONE_ITEM], &compact(TOPIC.name), &[EMPTY; 5], &[NONE; 2]].concat(),
    );
    // Three lists of tasks, the process, no endpoint, the client's tags, two lists of offsets, the shutdown and tags.
    request.extend([&[EMPTY; 3][..], &name, &[u8::MAX, EMPTY], &[NONE; 4]].concat());
    let mut stream = visitor.coordinator(KeyType::Group)?.stream;
    stream.write_all(&wire::with_length(&request)?)?;
    let mut response = wire::read_frame(&mut stream)?;
    ResponseHeader::decode(&mut response, 1)?;
    let _throttle_ms = response.try_get_i32()?;
    check(STREAMS_HEARTBEAT, response.try_get_i16()?)
}

fn share_heartbeat(visitor: &Visitor) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(visitor.name.clone()))
        .with_member_id(visitor.name.clone())
}

fn commit(coordinator: &mut Connection, visitor: &Visitor, member: &StrBytes, epoch: i32) -> anyhow::Result<()> {
    let partitions =
        (0..TOPIC.partitions).map(|index| OffsetCommitRequestPartition::default().with_partition_index(index));
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(visitor.name.clone()))
        .with_member_id(member.clone())
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![
            OffsetCommitRequestTopic::default().with_name(TOPIC_NAME).with_partitions(partitions.collect()),
        ]);
    coordinator.call(9, &request, |all| Some(all.topics.first()?.partitions.first()?.error_code)).map(drop)
}

/// Encodes a subscription or an assignment, with its version before it.
fn embedded(message: &impl Encodable) -> anyhow::Result<Bytes> {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    message.encode(&mut bytes, 0)?;
    Ok(bytes.into())
}
