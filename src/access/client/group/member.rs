//! The requests of a group's member that reads one topic. It gives up all its partitions before it joins again.

use super::assignors;
use super::coordinator::Coordinator;
use crate::errors::code_name;
use crate::messages::{metadata_of_topics, text, topic_name};
use crate::metadata::Metadata;
use anyhow::{Context, bail};
use highwater_platform::random;
use highwater_wire::embedded::{self, CONSUMER};
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const JOIN_VERSION: i16 = 5;
const SYNC_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 3;
const LEAVE_VERSION: i16 = 2;
const COMMIT_VERSION: i16 = 7;
/// The last version in which a commit can name its own retention time.
const LASTING_COMMIT_VERSION: i16 = 4;
const CENTURY_MS: i64 = 36_500 * 86_400_000;
const FETCH_OFFSETS_VERSION: i16 = 7;
const METADATA_VERSION: i16 = 9;
const SESSION_TIMEOUT_MS: i32 = 45_000;
/// A member that is alone keeps others out for this long after it is killed.
const SOLE_SESSION_TIMEOUT_MS: i32 = 10_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A rebalance waits for the slowest member, to which Kafka's clients give five minutes.
const JOIN_TIMEOUT: Duration = Duration::from_secs(305);

/// The next offset to read, by partition.
pub type Positions = BTreeMap<usize, i64>;

pub struct Member {
    coordinator: Coordinator,
    group: GroupId,
    topic: TopicName,
    /// Empty until the coordinator gives one.
    id: StrBytes,
    generation: i32,
    /// If this member leads the group: the subscribed topics, and the numbers of partitions that it has divided.
    divided: Option<(BTreeSet<String>, BTreeMap<String, usize>)>,
}

impl Member {
    pub fn new(metadata: &Metadata, group: &str) -> Member {
        Member {
            coordinator: Coordinator::new(metadata.clone(), text(group)),
            group: GroupId(text(group)),
            topic: topic_name(&metadata.topic),
            id: StrBytes::default(),
            generation: -1,
            divided: None,
        }
    }

    /// Takes part in a rebalance, and returns this member's partitions.
    pub async fn join(&mut self) -> anyhow::Result<Vec<usize>> {
        let subscription = embedded::plain_subscription(&[&self.topic]);
        let protocol =
            |name| JoinGroupRequestProtocol::default().with_name(text(name)).with_metadata(subscription.clone());
        loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_member_id(self.id.clone())
                .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                .with_protocol_type(text(CONSUMER))
                .with_protocols(assignors::NAMES.map(protocol).to_vec());
            let joined = self.coordinator.call(JOIN_VERSION, &request, JOIN_TIMEOUT, |r| r.error_code).await?;
            if ErrorCode::try_from_code(joined.error_code) == Some(ErrorCode::MemberIdRequired) {
                self.id = joined.member_id;
                continue;
            }
            if !self.is_accepted("join", joined.error_code)? {
                continue;
            }
            (self.id, self.generation, self.divided) = (joined.member_id.clone(), joined.generation_id, None);
            let assignments = if joined.leader == self.id { self.divide(&joined).await? } else { Vec::new() };
            let request = SyncGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_member_id(self.id.clone())
                .with_generation_id(self.generation)
                .with_assignments(assignments);
            let synced = self.coordinator.call(SYNC_VERSION, &request, JOIN_TIMEOUT, |r| r.error_code).await?;
            if self.is_accepted("join", synced.error_code)? {
                let assigned = embedded::read_assignment(&synced.assignment);
                let own =
                    assigned.context("the group's leader sent a malformed assignment")?.remove(self.topic.as_str());
                return Ok(own.into_iter().flatten().flat_map(usize::try_from).collect());
            }
        }
    }

    /// Becomes the group's only member. Returns false if the group has another.
    ///
    /// It offers a protocol that nobody else knows, so the coordinator refuses all further members without a rebalance.
    pub async fn join_alone(&mut self) -> anyhow::Result<bool> {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(&format!("alone-{}", random::uuid())))
            .with_metadata(embedded::plain_subscription(&[&self.topic]));
        let mut session_ms = SOLE_SESSION_TIMEOUT_MS;
        loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_member_id(self.id.clone())
                .with_session_timeout_ms(session_ms)
                .with_rebalance_timeout_ms(session_ms)
                .with_protocol_type(text(CONSUMER))
                .with_protocols(vec![protocol.clone()]);
            let joined = self.coordinator.call(JOIN_VERSION, &request, JOIN_TIMEOUT, |r| r.error_code).await?;
            match ErrorCode::try_from_code(joined.error_code) {
                Some(ErrorCode::MemberIdRequired) => self.id = joined.member_id,
                Some(ErrorCode::InvalidSessionTimeout) if session_ms != SESSION_TIMEOUT_MS => {
                    session_ms = SESSION_TIMEOUT_MS;
                }
                Some(ErrorCode::InconsistentGroupProtocol) => {
                    // The other member's join waits for every id that was given out.
                    self.leave().await?;
                    self.id = StrBytes::default();
                    return Ok(false);
                }
                _ if self.is_accepted("join", joined.error_code)? => {
                    (self.id, self.generation) = (joined.member_id, joined.generation_id);
                    let request = SyncGroupRequest::default()
                        .with_group_id(self.group.clone())
                        .with_member_id(self.id.clone())
                        .with_generation_id(self.generation);
                    let synced = self.coordinator.call(SYNC_VERSION, &request, JOIN_TIMEOUT, |r| r.error_code).await?;
                    if self.is_accepted("join", synced.error_code)? {
                        return Ok(true);
                    }
                }
                _ => {}
            }
        }
    }

    /// Returns the same member with a connection of its own, for heartbeats beside other requests.
    pub fn twin(&self, metadata: &Metadata) -> Member {
        Member { id: self.id.clone(), generation: self.generation, ..Member::new(metadata, self.group.as_str()) }
    }

    /// Returns false if the member must join again: the group rebalances, or has partitions that nobody was given.
    pub async fn heartbeat(&mut self) -> anyhow::Result<bool> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        let response = self.coordinator.call(HEARTBEAT_VERSION, &request, CALL_TIMEOUT, |r| r.error_code).await?;
        if !self.is_accepted("stay in", response.error_code)? {
            return Ok(false);
        }
        let Some((topics, divided)) = self.divided.clone() else { return Ok(true) };
        Ok(self.partition_counts(&topics).await? == divided)
    }

    /// Returns the group's offsets of those partitions that have one.
    pub async fn committed(&mut self, partitions: &[usize]) -> anyhow::Result<Positions> {
        let found = self.committed_with_metadata(partitions).await?;
        Ok(found.into_iter().map(|(partition, offset, _)| (partition, offset)).collect())
    }

    pub async fn committed_with_metadata(&mut self, partitions: &[usize]) -> anyhow::Result<Vec<(usize, i64, String)>> {
        let indexes = partitions.iter().flat_map(|partition| i32::try_from(*partition)).collect();
        let topic = OffsetFetchRequestTopic::default().with_name(self.topic.clone()).with_partition_indexes(indexes);
        let request = OffsetFetchRequest::default()
            .with_group_id(self.group.clone())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let code_of = |response: &OffsetFetchResponse| {
            let rows = response.topics.iter().flat_map(|topic| &topic.partitions);
            first_error([response.error_code].into_iter().chain(rows.map(|row| row.error_code)))
        };
        let response = self.coordinator.call(FETCH_OFFSETS_VERSION, &request, CALL_TIMEOUT, code_of).await?;
        if code_of(&response) != 0 {
            bail!("cannot get the offsets of group '{}': {}", self.group.as_str(), code_name(code_of(&response)));
        }
        let rows = response.topics.iter().flat_map(|topic| &topic.partitions).filter(|row| row.committed_offset >= 0);
        let found = rows.filter_map(|row| {
            let metadata = row.metadata.as_deref().unwrap_or_default().to_string();
            Some((usize::try_from(row.partition_index).ok()?, row.committed_offset, metadata))
        });
        Ok(found.collect())
    }

    /// Returns false if the group has moved on without this member, and so refuses the offsets.
    pub async fn commit(&mut self, positions: &Positions) -> anyhow::Result<bool> {
        let code = self.commit_in(COMMIT_VERSION, -1, positions, "").await?;
        self.is_accepted("commit the offsets of", code)
    }

    /// Like [`Member::commit`], but the offsets outlast `offsets.retention.minutes`. It leaves out `metadata` that
    /// is too large for the broker.
    pub async fn commit_lasting(&mut self, positions: &Positions, metadata: &str) -> anyhow::Result<bool> {
        let mut code = self.commit_in(LASTING_COMMIT_VERSION, CENTURY_MS, positions, metadata).await?;
        if code == ErrorCode::OffsetMetadataTooLarge.code() {
            code = self.commit_in(LASTING_COMMIT_VERSION, CENTURY_MS, positions, "").await?;
        }
        self.is_accepted("commit the offsets of", code)
    }

    async fn commit_in(
        &mut self,
        version: i16,
        retention_ms: i64,
        positions: &Positions,
        metadata: &str,
    ) -> anyhow::Result<i16> {
        let row = |(partition, offset): (&usize, &i64)| {
            let row = OffsetCommitRequestPartition::default()
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(text(metadata)));
            Some(row.with_partition_index(i32::try_from(*partition).ok()?))
        };
        let topic = OffsetCommitRequestTopic::default().with_name(self.topic.clone());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_retention_time_ms(retention_ms)
            .with_topics(vec![topic.with_partitions(positions.iter().filter_map(row).collect())]);
        let code_of = |response: &OffsetCommitResponse| {
            first_error(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code))
        };
        let response = self.coordinator.call(version, &request, CALL_TIMEOUT, code_of).await?;
        Ok(code_of(&response))
    }

    /// Hands the partitions to the other members at once, instead of after the session.
    pub async fn leave(&mut self) -> anyhow::Result<()> {
        if !self.id.is_empty() {
            let request =
                LeaveGroupRequest::default().with_group_id(self.group.clone()).with_member_id(self.id.clone());
            self.coordinator.call(LEAVE_VERSION, &request, CALL_TIMEOUT, |r| r.error_code).await?;
        }
        Ok(())
    }

    /// Returns false for the codes after which a member joins again.
    fn is_accepted(&mut self, action: &str, code: i16) -> anyhow::Result<bool> {
        match ErrorCode::try_from_code(code) {
            None => return Ok(true),
            Some(ErrorCode::UnknownMemberId) => self.id = StrBytes::default(),
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {}
            Some(ErrorCode::InconsistentGroupProtocol) => bail!(
                "cannot {action} group '{}': its members must be consumers that offer one of the strategies {}; \
                 for a share group, use --share",
                self.group.as_str(),
                assignors::NAMES.join(", ")
            ),
            _ => bail!("cannot {action} group '{}': {}", self.group.as_str(), code_name(code)),
        }
        Ok(false)
    }

    /// Assigns the partitions of all members' topics, as the group's leader.
    async fn divide(&mut self, joined: &JoinGroupResponse) -> anyhow::Result<Vec<SyncGroupRequestAssignment>> {
        let members = joined.members.iter();
        let members: BTreeMap<_, _> = members
            .map(|member| (member.member_id.to_string(), embedded::subscription(&member.metadata).unwrap_or_default()))
            .collect();
        let topics = members.values().flat_map(|member| member.topics.clone()).collect();
        let counts = self.partition_counts(&topics).await?;
        let assigned = assignors::assign(joined.protocol_name.as_deref().unwrap_or_default(), &members, &counts);
        self.divided = Some((topics, counts));
        let assignments = assigned.iter().map(|(id, partitions)| {
            let assignment = embedded::assignment(0, partitions);
            SyncGroupRequestAssignment::default().with_member_id(text(id)).with_assignment(assignment)
        });
        Ok(assignments.collect())
    }

    async fn partition_counts(&mut self, topics: &BTreeSet<String>) -> anyhow::Result<BTreeMap<String, usize>> {
        let request = metadata_of_topics(topics);
        let response = self.coordinator.call(METADATA_VERSION, &request, CALL_TIMEOUT, |_| 0).await?;
        let counts =
            response.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic.partitions.len())));
        Ok(counts.collect())
    }
}

fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}
