//! A share session for one partition. It stays with a broker until that fails or sends it on.

use super::membership::Membership;
use super::state::REQUEST_TIMEOUT;
use crate::clients::client::{Client, Failure, Leader, check};
use chaos_checker::history::Value;
use chaos_checker::history::queue::Decision;
use highwater_client::messages::{metadata_of_topics, text};
use highwater_records::batch;
use highwater_records::record::Records;
use highwater_wire::share::{ACCEPT, OPEN_SESSION, REJECT, RELEASE, ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const VERSION: i16 = 2;
/// Longer than the 8 s for which a fetch may wait for the group's coordinator.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const DECOMPRESSED_MAX: usize = 1 << 20;

pub struct Session {
    client: Rc<Client>,
    /// The name of the group and of its topic.
    queue: &'static str,
    member: String,
    leader: Leader,
    pub partition: i32,
    next_epoch: i32,
    records_max: i32,
    acquire_mode: i8,
}

pub struct Acquired {
    pub offset: i64,
    /// `None` if the response lacks the record, or has it damaged.
    pub value: Option<Value>,
    pub count: i16,
}

pub struct Reply {
    pub acknowledgement: Result<(), Failure>,
    pub acquired: Result<Vec<Acquired>, Failure>,
}

impl Session {
    pub async fn new(client: &Rc<Client>, member: &Membership, partition: i32) -> Result<Session, Failure> {
        let leader = client.leader(member.queue, partition).await?;
        let records_max = *client.chance().choose(&[2, 10]);
        let acquire_mode = client.chance().between(0, 2) as i8;
        let (client, queue, member) = (client.clone(), member.queue, member.id.clone());
        Ok(Session { client, queue, member, leader, partition, next_epoch: OPEN_SESSION, records_max, acquire_mode })
    }

    /// Returns the leader epoch, if the session's broker takes itself for the leader.
    pub async fn leader_epoch(&self) -> Option<i32> {
        let request = metadata_of_topics([self.queue]);
        let response = self.client.call(self.leader.broker, 12, &request, REQUEST_TIMEOUT).await.ok()?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let led = partitions.find(|it| (it.partition_index, it.leader_id.0) == (self.partition, self.leader.broker))?;
        Some(led.leader_epoch)
    }

    /// Sends the acknowledgements, whose offsets ascend, and fetches. An error ends the session.
    pub async fn fetch(&mut self, acks: &[(i64, Decision)]) -> Result<Reply, Failure> {
        let batches = acks.iter().map(|(offset, decision)| {
            let batch = AcknowledgementBatch::default().with_first_offset(*offset).with_last_offset(*offset);
            batch.with_acknowledge_types(vec![code(*decision)])
        });
        let partition = FetchPartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let request = ShareFetchRequest {
            group_id: Some(text(self.queue)),
            member_id: Some(text(&self.member)),
            share_session_epoch: self.take_epoch(),
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 64 << 10,
            max_records: self.records_max,
            batch_size: self.records_max,
            share_acquire_mode: self.acquire_mode,
            topics: vec![FetchTopic::default().with_topic_id(self.leader.topic_id).with_partitions(partitions)],
            ..ShareFetchRequest::default()
        };
        let response = self.client.call(self.leader.broker, VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code)?;
        let Some(data) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
            let acknowledgement = if acks.is_empty() { Ok(()) } else { Err(Failure::NoResponse) };
            return Ok(Reply { acknowledgement, acquired: Ok(Vec::new()) });
        };
        let values = values_of(&data.records.unwrap_or_default());
        let runs = data.acquired_records.iter();
        let counts = runs.flat_map(|run| (run.first_offset..=run.last_offset).map(|at| (at, run.delivery_count)));
        let acquired = counts.map(|(offset, count)| Acquired { offset, value: values.get(&offset).copied(), count });
        Ok(Reply {
            acknowledgement: check(data.acknowledge_error_code),
            acquired: check(data.error_code).map(|()| acquired.collect()),
        })
    }

    /// Sends only acknowledgements. An error ends the session.
    pub async fn acknowledge(&mut self, acks: &[(i64, Decision)]) -> Result<Reply, Failure> {
        let batches = acks.iter().map(|(offset, decision)| {
            let batch = share_acknowledge_request::AcknowledgementBatch::default().with_first_offset(*offset);
            batch.with_last_offset(*offset).with_acknowledge_types(vec![code(*decision)])
        });
        let partition = AcknowledgePartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let request = ShareAcknowledgeRequest {
            group_id: Some(text(self.queue)),
            member_id: Some(text(&self.member)),
            share_session_epoch: self.take_epoch(),
            is_renew_ack: false,
            topics: vec![AcknowledgeTopic::default().with_topic_id(self.leader.topic_id).with_partitions(partitions)],
        };
        let response = self.client.call(self.leader.broker, VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code)?;
        Ok(Reply { acknowledgement: check(response.responses[0].partitions[0].error_code), acquired: Ok(Vec::new()) })
    }

    fn take_epoch(&mut self) -> i32 {
        self.next_epoch += 1;
        self.next_epoch - 1
    }
}

/// Returns the values of the intact batches, by their offsets.
fn values_of(bytes: &[u8]) -> BTreeMap<i64, Value> {
    let mut values = BTreeMap::new();
    for found in batch::batches(bytes).map_while(Result::ok) {
        let bytes = found.of(bytes);
        let opened =
            Records::open(bytes, DECOMPRESSED_MAX).ok().filter(|_| batch::compute_crc(bytes) == found.header.crc);
        for record in opened.iter().flat_map(|opened| opened.iter().map_while(Result::ok)) {
            values.extend(record.value.and_then(Value::of_payload).map(|value| (record.offset.0, value)));
        }
    }
    values
}

fn code(decision: Decision) -> i8 {
    match decision {
        Decision::Accept => ACCEPT,
        Decision::Release => RELEASE,
        Decision::Reject => REJECT,
    }
}
