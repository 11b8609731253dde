//! Reads and writes the state of share partitions at their group's coordinator.
//!
//! The partitions of one group share a request, which becomes one append there.

use super::error::ShareError;
use super::stored::StoredState;
use bytes::Bytes;
use futures::future::join_all;
use highwater_client::batcher::{Batcher, Question};
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_client::messages::text;
use highwater_ids::*;
use highwater_metadata::share_state::patch::Patch;
use highwater_metadata::share_state::{RunState, SEQUENCE_TAG, STATE_TAG, StoredRun};
use highwater_proto::metadata::{RedriveJob, ShareExtras, ShareState};
use kafka_protocol::ResponseError as Code;
use kafka_protocol::messages::read_share_group_state_request::{self as read, ReadStateData};
use kafka_protocol::messages::read_share_group_state_response::PartitionResult;
use kafka_protocol::messages::write_share_group_state_request::{self as write, WriteStateData};
use kafka_protocol::messages::{ReadShareGroupStateRequest, WriteShareGroupStateRequest};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A share partition, and the leader that asks for it.
#[derive(Clone, Debug)]
pub(crate) struct StateKey {
    pub group: Arc<str>,
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
}

pub(crate) struct StateWrite {
    pub key: StateKey,
    /// As the last read returned it.
    pub state_epoch: i32,
    /// Rises with each attempt, so that the coordinator can refuse a late copy.
    pub sequence: u64,
    /// The last write that the coordinator has confirmed. Changes build on it.
    pub base_sequence: u64,
    pub state: StoredState,
}

#[derive(Clone, Debug)]
pub(crate) struct StateRead {
    pub state_epoch: i32,
    pub state: StoredState,
    pub job: Option<RedriveJob>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum StateError {
    #[error("the coordinator cannot be reached")]
    Unreachable,
    #[error("the coordinator responded with {0:?}")]
    Refused(Code),
    #[error("the coordinator's response is malformed")]
    Malformed,
    /// Another attempt cannot succeed.
    #[error(transparent)]
    Fenced(ShareError),
}

pub(crate) struct StateClient {
    peers: Arc<Peers>,
    reads: Batcher<StateKey>,
    writes: Batcher<StateWrite>,
}

impl StateClient {
    pub(crate) fn new(peers: Arc<Peers>) -> StateClient {
        StateClient { reads: Batcher::new(peers.clone()), writes: Batcher::new(peers.clone()), peers }
    }

    /// Returns a new state epoch and the state. The read fences all earlier leaders and writes.
    pub(crate) async fn read(&self, key: StateKey, is_retry: bool) -> Result<StateRead, StateError> {
        self.ask(&self.reads, &key.group.clone(), is_retry, key).await
    }

    /// Returns the partition's last redrive, and the holders of locks that have left the group.
    pub(crate) async fn write(&self, write: StateWrite, is_retry: bool) -> Result<ShareState, StateError> {
        self.ask(&self.writes, &write.key.group.clone(), is_retry, write).await
    }

    async fn ask<T, Q: Question<Answer = Result<T, StateError>>>(
        &self,
        batcher: &Batcher<Q>,
        group: &str,
        is_retry: bool,
        question: Q,
    ) -> Result<T, StateError> {
        let coordinator = self.peers.image().group_coordinator(group).ok_or(StateError::Unreachable)?;
        batcher.ask(coordinator, is_retry, question).await.unwrap_or(Err(StateError::Unreachable))
    }
}

impl Question for StateKey {
    type Answer = Result<StateRead, StateError>;

    fn bytes(&self) -> usize {
        // The response is the larger message. This keeps the partitions of one request near a hundred.
        2048
    }

    async fn send(peers: &Peers, broker: BrokerId, keys: Vec<StateKey>) -> Result<Vec<Self::Answer>, PeerError> {
        let mut requests: BTreeMap<Arc<str>, ReadShareGroupStateRequest> = BTreeMap::new();
        for StateKey { group, partition, leader_epoch } in &keys {
            let row =
                read::PartitionData::default().with_partition(partition.partition).with_leader_epoch(leader_epoch.0);
            let topic = ReadStateData::default().with_topic_id(partition.topic.0).with_partitions(vec![row]);
            let new = || ReadShareGroupStateRequest::default().with_group_id(text(group));
            requests.entry(group.clone()).or_insert_with(new).topics.push(topic);
        }
        let calls: Vec<_> = requests.values().map(|request| peers.call(broker, 0..=0, request)).collect();
        let responses = join_all(calls).await;
        let mut answers = BTreeMap::new();
        for (group, response) in requests.keys().zip(responses) {
            for topic in response?.results {
                for row in &topic.partitions {
                    answers.insert((group, TopicPartition::new(TopicId(topic.topic_id), row.partition)), decode(row));
                }
            }
        }
        let answer = |key: &StateKey| answers.get(&(&key.group, key.partition)).cloned();
        Ok(keys.iter().map(|key| answer(key).unwrap_or(Err(StateError::Unreachable))).collect())
    }
}

impl Question for StateWrite {
    type Answer = Result<ShareState, StateError>;

    fn bytes(&self) -> usize {
        64 + self.key.group.len() + 20 * self.state.patch.runs.len() + self.state.extras.encoded_len()
    }

    async fn send(peers: &Peers, broker: BrokerId, writes: Vec<StateWrite>) -> Result<Vec<Self::Answer>, PeerError> {
        let mut requests: BTreeMap<Arc<str>, WriteShareGroupStateRequest> = BTreeMap::new();
        for write in &writes {
            let new = || WriteShareGroupStateRequest::default().with_group_id(text(&write.key.group));
            requests.entry(write.key.group.clone()).or_insert_with(new).topics.push(encode(write));
        }
        let calls: Vec<_> = requests.values().map(|request| peers.call(broker, 0..=0, request)).collect();
        let responses = join_all(calls).await;
        let mut answers = BTreeMap::new();
        for (group, response) in requests.keys().zip(responses) {
            for topic in response?.results {
                for row in &topic.partitions {
                    let partition = TopicPartition::new(TopicId(topic.topic_id), row.partition);
                    let tagged = check(row.error_code).and_then(|()| tagged_state(&row.unknown_tagged_fields));
                    answers.insert((group, partition), tagged.map(Option::unwrap_or_default));
                }
            }
        }
        let answer = |key: &StateKey| answers.get(&(&key.group, key.partition)).cloned();
        Ok(writes.iter().map(|write| answer(&write.key).unwrap_or(Err(StateError::Unreachable))).collect())
    }
}

fn encode(write: &StateWrite) -> WriteStateData {
    let StoredState { start, patch, extras } = &write.state;
    let batches = patch.runs.iter().map(|run| {
        write::StateBatch::default()
            .with_first_offset(run.first.0)
            .with_last_offset(run.last.0)
            .with_delivery_state(run.state.code())
            .with_delivery_count(run.delivery_count)
    });
    let row = write::PartitionData::default()
        .with_partition(write.key.partition.partition)
        .with_state_epoch(write.state_epoch)
        .with_leader_epoch(write.key.leader_epoch.0)
        .with_start_offset(start.0)
        .with_unknown_tagged_field(SEQUENCE_TAG, Bytes::copy_from_slice(&write.sequence.to_be_bytes()));
    let row = if patch.is_plain() && *extras == ShareExtras::default() {
        row.with_state_batches(batches.collect())
    } else {
        let state = ShareState { extras: Some(extras.clone()), base_sequence: write.base_sequence, ..patch.encode() };
        row.with_unknown_tagged_field(STATE_TAG, state.encode_to_vec().into())
    };
    WriteStateData::default().with_topic_id(write.key.partition.topic.0).with_partitions(vec![row])
}

fn decode(row: &PartitionResult) -> Result<StateRead, StateError> {
    check(row.error_code)?;
    let runs = row.state_batches.iter().map(|batch| StoredRun {
        first: Offset(batch.first_offset),
        last: Offset(batch.last_offset),
        // A state of a later release must not lose its records.
        state: RunState::from_code(batch.delivery_state).unwrap_or(RunState::Available),
        delivery_count: batch.delivery_count,
        time_ms: 0,
    });
    let (patch, ShareState { extras, job, .. }) = match tagged_state(&row.unknown_tagged_fields)? {
        Some(state) => (Patch::decode(&state).ok_or(StateError::Malformed)?, state),
        None => (Patch::whole(runs.collect()), ShareState::default()),
    };
    let state = StoredState { start: Offset(row.start_offset), patch, extras: extras.unwrap_or_default() };
    Ok(StateRead { state_epoch: row.state_epoch, state, job })
}

fn tagged_state(fields: &BTreeMap<i32, Bytes>) -> Result<Option<ShareState>, StateError> {
    fields.get(&STATE_TAG).map(|bytes| ShareState::decode(&bytes[..]).map_err(|_| StateError::Malformed)).transpose()
}

fn check(code: i16) -> Result<(), StateError> {
    match Code::try_from_code(code) {
        None => Ok(()),
        Some(Code::FencedLeaderEpoch) => Err(StateError::Fenced(ShareError::NotLeader)),
        Some(Code::FencedStateEpoch | Code::GroupIdNotFound) => Err(StateError::Fenced(ShareError::Unloaded)),
        Some(Code::UnknownTopicOrPartition) => Err(StateError::Fenced(ShareError::UnknownPartition)),
        Some(code) => Err(StateError::Refused(code)),
    }
}
