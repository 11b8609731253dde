//! Reads one partition, and checks each response against the invariants 2, 4 and 7.

use super::client::{Client, Failure, Leader, check};
use crate::report;
use bytes::Bytes;
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one, text, topic_name};
use highwater_records::batch;
use highwater_records::control::{self, Outcome};
use highwater_records::record::Records;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

const FETCH_VERSION: i16 = 13;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const STUCK_FETCHES: u32 = 25;
const DECOMPRESSED_MAX: usize = 16 << 20;
/// The timestamps by which ListOffsets asks for the ends of a log.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

pub struct Reader {
    pub client: Rc<Client>,
    pub topic: String,
    pub partition: i32,
    /// The offset of the next fetch.
    pub position: i64,
    pub is_read_committed: bool,
    pub bytes_max: i32,
    /// With a rack, the reader follows the leader's advice to read from a follower.
    pub rack: Option<String>,
    follower: Option<i32>,
    /// The leader of the last response, and its high watermark.
    seen: Option<(Leader, i64)>,
    /// The position of the last fetch, and the number of fetches that began there.
    standing: (i64, u32),
}

impl Reader {
    pub fn new(client: &Rc<Client>, topic: &str, partition: i32, position: i64) -> Reader {
        let (client, topic, bytes_max) = (client.clone(), topic.to_string(), 1 << 20);
        Reader {
            client,
            topic,
            partition,
            position,
            is_read_committed: false,
            bytes_max,
            rack: None,
            follower: None,
            seen: None,
            standing: (position, 0),
        }
    }

    /// Fetches once, and pauses after a failure. Fails the run if the position is not in the log.
    pub async fn poll(&mut self) -> Vec<Record> {
        match self.attempt().await {
            Ok(records) => return records,
            Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => self.fail("position lost", "OFFSET_OUT_OF_RANGE"),
            Err(failure) => self.client.retry_after(failure, self.request_name("Fetch")).await,
        }
        Vec::new()
    }

    /// Reads until the position has reached `end`.
    pub async fn read_to(&mut self, end: i64) -> Vec<Record> {
        let mut records = Vec::new();
        while self.position < end {
            records.extend(self.poll().await);
        }
        records.retain(|record| record.offset < end);
        records
    }

    /// Asks for the offset of a timestamp, or of [`EARLIEST`] or [`LATEST`], for as long as that takes.
    pub async fn offset_at(&self, timestamp: i64) -> i64 {
        loop {
            match self.attempt_offset_at(timestamp).await {
                Ok(offset) => return offset,
                Err(failure) => self.client.retry_after(failure, self.request_name("ListOffsets")).await,
            }
        }
    }

    pub async fn attempt_offset_at(&self, timestamp: i64) -> Result<i64, Failure> {
        let leader = self.client.leader(&self.topic, self.partition).await?;
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.partition)
            .with_current_leader_epoch(leader.epoch)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(topic_name(&self.topic)).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(self.is_read_committed.into())
            .with_topics(vec![topic]);
        let response = self.client.call(leader.broker, 7, &request, REQUEST_TIMEOUT).await;
        let found = response.map(|response| response.topics[0].partitions[0].clone());
        let offset = found.and_then(|found| check(found.error_code).map(|()| found.offset));
        offset.inspect_err(|_| self.client.forget_leader(&self.topic, self.partition))
    }

    /// Fetches once, and moves the position behind the batches that came.
    pub async fn attempt(&mut self) -> Result<Vec<Record>, Failure> {
        let leader = self.client.leader(&self.topic, self.partition).await?;
        // A follower may be cut off and far behind, so the reader returns to the leader now and then.
        let follower = self.follower.take().filter(|_| !self.client.chance().one_in(10));
        let broker = follower.unwrap_or(leader.broker);
        let fetched = self.fetch(broker, leader).await;
        self.tell_if_stuck(broker, &fetched);
        let data = match fetched {
            Ok(data) => data,
            Err(Failure::Refused(ResponseError::OffsetOutOfRange)) if follower.is_some() => return Ok(Vec::new()),
            Err(failure) => {
                self.client.forget_leader(&self.topic, self.partition);
                return Err(failure);
            }
        };
        self.follower = follower.or(Some(data.preferred_read_replica.0).filter(|broker| *broker >= 0));
        let PartitionData { log_start_offset: start, last_stable_offset: stable, high_watermark, .. } = data;
        if !(start <= stable && stable <= high_watermark) {
            self.fail(
                "offsets out of order",
                format_args!("start {start}, stable {stable}, high watermark {high_watermark}"),
            );
        }
        if follower.is_none()
            && let Some((before, higher)) = self.seen.replace((leader, high_watermark))
            && (before.topic_id, before.epoch) == (leader.topic_id, leader.epoch)
            && higher > high_watermark
        {
            self.fail("high watermark fell", format_args!("{high_watermark} after {higher} in epoch {}", leader.epoch));
        }
        Ok(self.decode(&data))
    }

    /// Adds the response to the story now and then while the position does not move.
    fn tell_if_stuck(&mut self, broker: i32, fetched: &Result<PartitionData, Failure>) {
        self.standing = (self.position, if self.standing.0 == self.position { self.standing.1 + 1 } else { 1 });
        if self.standing.1.is_multiple_of(STUCK_FETCHES) {
            let outcome = fetched.as_ref().map_or_else(Failure::to_string, |data| {
                let (stable, high, preferred) =
                    (data.last_stable_offset, data.high_watermark, data.preferred_read_replica.0);
                format!("stable offset {stable}, high watermark {high}, preferred replica {preferred}")
            });
            self.client
                .tell(format_args!("still waits: {} at broker {broker} got {outcome}", self.request_name("Fetch")));
        }
    }

    async fn fetch(&self, broker: i32, leader: Leader) -> Result<PartitionData, Failure> {
        let partition = FetchPartition::default()
            .with_partition(self.partition)
            .with_current_leader_epoch(leader.epoch)
            .with_fetch_offset(self.position);
        let request = fetch_one(fetch_topic(FETCH_VERSION, &self.topic, leader.topic_id), partition, self.bytes_max)
            .with_isolation_level(self.is_read_committed.into())
            .with_rack_id(text(self.rack.as_deref().unwrap_or_default()));
        let (code, data) = fetched_one(self.client.call(broker, FETCH_VERSION, &request, REQUEST_TIMEOUT).await?);
        check(code)?;
        Ok(data.unwrap_or_else(|| self.fail("malformed response", "no partition")))
    }

    fn decode(&mut self, data: &PartitionData) -> Vec<Record> {
        let bytes: &[u8] = data.records.as_ref().map_or(&[], Bytes::as_ref);
        let listed =
            data.aborted_transactions.iter().flatten().map(|aborted| (aborted.first_offset, aborted.producer_id.0));
        let (mut listed, mut aborted, mut records) = (BTreeSet::from_iter(listed), BTreeSet::new(), Vec::new());
        // The last batch may be cut short.
        for found in batch::batches(bytes).map_while(Result::ok) {
            let (header, bytes, producer) = (found.header, found.of(bytes), found.header.producer_id.0);
            let (base, end) = (header.base_offset.0, header.end_offset().0);
            if end > data.high_watermark {
                self.fail(
                    "read above the high watermark",
                    format_args!("a batch up to {end}, above {}", data.high_watermark),
                );
            }
            let opened =
                Records::open(bytes, DECOMPRESSED_MAX).ok().filter(|_| batch::compute_crc(bytes) == header.crc);
            let Some(opened) = opened else { self.fail("corrupt", format_args!("a damaged batch at offset {base}")) };
            while let Some((_, producer)) = listed.first().copied().filter(|(first, _)| *first < end) {
                aborted.insert(producer);
                listed.pop_first();
            }
            if header.is_control() {
                if control::marker_in(&header, bytes).is_some_and(|marker| marker.outcome == Outcome::Abort) {
                    aborted.remove(&producer);
                }
            } else if !(self.is_read_committed && header.is_transactional() && aborted.contains(&producer)) {
                for record in opened.iter() {
                    let Ok(record) = record else {
                        self.fail("corrupt", format_args!("a damaged record at offset {base}"))
                    };
                    let headers = record.headers().map(|(name, value)| (name.into(), value.map(Vec::from))).collect();
                    let (offset, key, value) =
                        (record.offset.0, record.key.map(Vec::from), record.value.map(Vec::from));
                    records.extend((offset >= self.position).then_some(Record { offset, key, value, headers }));
                }
            }
            self.position = self.position.max(end);
        }
        records
    }

    fn request_name(&self, api: &str) -> String {
        format!("{api} of {}-{} at offset {}", self.topic, self.partition, self.position)
    }

    fn fail(&self, invariant: &str, got: impl Display) -> ! {
        report::fail(invariant, format_args!("{} got {got} for {}", self.client.name, self.request_name("Fetch")))
    }
}
