//! A share session for one partition. It stays with a broker until that fails or sends it on.

use super::state::REQUEST_TIMEOUT;
use crate::clients::client::{Client, Failure, Leader, check};
use crate::report;
use chaos_checker::history::Value;
use chaos_checker::history::queue::Decision;
use highwater_client::messages::{metadata_of_topics, text};
use highwater_records::batch;
use highwater_records::record::Records;
use highwater_wire::share::{
    ACCEPT, CLOSE_SESSION, OPEN_SESSION, RECORD_LIMIT, REJECT, RELEASE, RENEW, ShareAcknowledgeRequest,
    ShareFetchRequest,
};
use kafka_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const VERSION: i16 = 2;
/// Longer than the 8 s for which a fetch may wait for the group's coordinator.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const WAIT_MS: i32 = 500;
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
    /// How long a fetch waits for records.
    pub wait_ms: i32,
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
    pub async fn new(
        client: &Rc<Client>,
        queue: &'static str,
        member: &str,
        partition: i32,
    ) -> Result<Session, Failure> {
        let leader = client.leader(queue, partition).await?;
        let records_max = *client.chance().choose(&[2, 10]);
        let acquire_mode = client.chance().between(0, 2) as i8;
        let (client, member, next_epoch, wait_ms) = (client.clone(), member.to_string(), OPEN_SESSION, WAIT_MS);
        Ok(Session { client, queue, member, leader, partition, next_epoch, records_max, acquire_mode, wait_ms })
    }

    /// Returns the leader epoch, if the session's broker takes itself for the leader.
    pub async fn leader_epoch(&self) -> Option<i32> {
        let request = metadata_of_topics([self.queue]);
        let response = self.client.call(self.leader.broker, 12, &request, REQUEST_TIMEOUT).await.ok()?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let led = partitions.find(|it| (it.partition_index, it.leader_id.0) == (self.partition, self.leader.broker))?;
        Some(led.leader_epoch)
    }

    /// Sends the acknowledgements, whose offsets ascend, and fetches. An error ends the session, as in all requests.
    pub async fn fetch(&mut self, acks: &[(i64, Decision)]) -> Result<Reply, Failure> {
        self.send_fetch(&codes(acks), self.records_max).await
    }

    /// Opens the session without asking for records.
    pub async fn open(&mut self) -> Result<(), Failure> {
        self.send_fetch(&[], 0).await?.acquired.map(drop)
    }

    /// Sends only acknowledgements.
    pub async fn acknowledge(&mut self, acks: &[(i64, Decision)]) -> Result<Reply, Failure> {
        self.send_apart(&codes(acks)).await
    }

    /// Renews the locks of these ascending offsets.
    pub async fn renew(&mut self, offsets: impl Iterator<Item = i64>) -> Result<Reply, Failure> {
        self.send_apart(&Vec::from_iter(offsets.map(|offset| (offset, RENEW)))).await
    }

    /// Sends the last acknowledgements, and gives up the member's other locks at this broker.
    pub async fn close(&mut self, acks: &[(i64, Decision)]) -> Result<Reply, Failure> {
        self.next_epoch = CLOSE_SESSION;
        self.acknowledge(acks).await
    }

    /// Sends acknowledgements without asking for records, in either kind of request.
    async fn send_apart(&mut self, acks: &[(i64, i8)]) -> Result<Reply, Failure> {
        let is_fetch = self.client.chance().one_in(4);
        if is_fetch { self.send_fetch(acks, 0).await } else { self.send_acknowledge(acks).await }
    }

    async fn send_fetch(&mut self, acks: &[(i64, i8)], records_max: i32) -> Result<Reply, Failure> {
        let batches = self.ranges(acks).into_iter().map(|(first, last, types)| {
            let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
            batch.with_acknowledge_types(types)
        });
        let partition = FetchPartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let (max_wait_ms, min_bytes, max_bytes) = if records_max > 0 { (self.wait_ms, 1, 64 << 10) } else { (0, 0, 0) };
        let request = ShareFetchRequest {
            group_id: Some(text(self.queue)),
            member_id: Some(text(&self.member)),
            share_session_epoch: self.take_epoch(),
            max_wait_ms,
            min_bytes,
            max_bytes,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: self.acquire_mode,
            is_renew_ack: is_renewal(acks),
            topics: vec![FetchTopic::default().with_topic_id(self.leader.topic_id).with_partitions(partitions)],
            ..ShareFetchRequest::default()
        };
        let response = self.client.call(self.leader.broker, VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code)?;
        let Some(data) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
            if !acks.is_empty() {
                report::fail("malformed response", format_args!("{} got no result for {acks:?}", self.member));
            }
            return Ok(Reply { acknowledgement: Ok(()), acquired: Ok(Vec::new()) });
        };
        let values = values_of(&data.records.unwrap_or_default());
        let runs = data.acquired_records.iter();
        let counts = runs.flat_map(|run| (run.first_offset..=run.last_offset).map(|at| (at, run.delivery_count)));
        let acquired = counts.map(|(offset, count)| Acquired { offset, value: values.get(&offset).copied(), count });
        let acquired = Vec::from_iter(acquired);
        if acquired.len() > records_max as usize && (self.acquire_mode == RECORD_LIMIT || records_max == 0) {
            let evidence = format!("{} asked for {records_max} at most, and got {}", self.member, acquired.len());
            report::fail("too many records", evidence);
        }
        Ok(Reply {
            acknowledgement: check(data.acknowledge_error_code),
            acquired: check(data.error_code).map(|()| acquired),
        })
    }

    async fn send_acknowledge(&mut self, acks: &[(i64, i8)]) -> Result<Reply, Failure> {
        let batches = self.ranges(acks).into_iter().map(|(first, last, types)| {
            let batch = share_acknowledge_request::AcknowledgementBatch::default().with_first_offset(first);
            batch.with_last_offset(last).with_acknowledge_types(types)
        });
        let partition = AcknowledgePartition::default().with_partition_index(self.partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let request = ShareAcknowledgeRequest {
            group_id: Some(text(self.queue)),
            member_id: Some(text(&self.member)),
            share_session_epoch: self.take_epoch(),
            is_renew_ack: is_renewal(acks),
            topics: vec![AcknowledgeTopic::default().with_topic_id(self.leader.topic_id).with_partitions(partitions)],
        };
        let response = self.client.call(self.leader.broker, VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code)?;
        Ok(Reply { acknowledgement: check(response.responses[0].partitions[0].error_code), acquired: Ok(Vec::new()) })
    }

    /// Returns the first offset, the last offset and the types of each range, in any of the protocol's three forms.
    fn ranges(&self, acks: &[(i64, i8)]) -> Vec<(i64, i64, Vec<i8>)> {
        let (joins_equal, joins_all) = *self.client.chance().choose(&[(false, false), (true, false), (true, true)]);
        let ranges = acks.chunk_by(|one, next| joins_equal && next.0 == one.0 + 1 && (joins_all || next.1 == one.1));
        let range = |acks: &[(i64, i8)]| {
            let types = acks.iter().map(|(_, code)| *code).take(if joins_all { acks.len() } else { 1 });
            (acks[0].0, acks[acks.len() - 1].0, types.collect())
        };
        ranges.map(range).collect()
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

fn codes(acks: &[(i64, Decision)]) -> Vec<(i64, i8)> {
    let code = |decision| match decision {
        Decision::Accept => ACCEPT,
        Decision::Release => RELEASE,
        Decision::Reject => REJECT,
    };
    acks.iter().map(|(offset, decision)| (*offset, code(*decision))).collect()
}

fn is_renewal(acks: &[(i64, i8)]) -> bool {
    acks.iter().any(|(_, code)| *code == RENEW)
}
