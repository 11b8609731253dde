//! Reads one partition, without a fetch session.

use super::batches::{self, Stamp};
use super::client::{Client, Failure, Leader, check};
use super::log_questions::Question;
use crate::report;
use highwater_client::messages::{fetch_one, fetch_topic, text};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

pub use super::batches::Record;
pub use super::log_questions::{EARLIEST, LATEST};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const STUCK_FETCHES: u32 = 25;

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
    /// Whether the log never loses a record that was committed. The reader then validates its position with each new
    /// leader (KIP-320), and no replica may call it out of range.
    pub is_log_whole: bool,
    /// The newest leader epoch that the reader has met. No record below the position has a later one.
    newest_epoch: i32,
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
            is_log_whole: false,
            newest_epoch: -1,
            follower: None,
            seen: None,
            standing: (position, 0),
        }
    }

    /// Fetches once, and pauses after a failure. Fails the run if the position is not in the log.
    pub async fn poll(&mut self) -> Vec<Record> {
        self.poll_stamped().await.into_iter().map(|(record, _)| record).collect()
    }

    pub async fn poll_stamped(&mut self) -> Vec<(Record, Stamp)> {
        match self.attempt_stamped().await {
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
        let question = [self.question(leader, timestamp)];
        let found = self.client.list_offsets(leader.broker, self.is_read_committed, &question).await[0];
        found.map(|found| found.offset).inspect_err(|_| self.client.forget_leader(&self.topic, self.partition))
    }

    /// Fetches once, and moves the position behind the batches that came.
    pub async fn attempt(&mut self) -> Result<Vec<Record>, Failure> {
        Ok(self.attempt_stamped().await?.into_iter().map(|(record, _)| record).collect())
    }

    async fn attempt_stamped(&mut self) -> Result<Vec<(Record, Stamp)>, Failure> {
        let leader = self.client.leader(&self.topic, self.partition).await?;
        self.validate(leader).await.inspect_err(|_| self.client.forget_leader(&self.topic, self.partition))?;
        // A follower may be cut off and far behind, so the reader returns to the leader now and then.
        let follower = self.follower.take().filter(|_| !self.client.chance().one_in(10));
        let broker = follower.unwrap_or(leader.broker);
        let fetched = self.fetch(broker, leader).await;
        if let Ok(data) = &fetched
            && follower.is_some()
            && check(data.error_code) == Err(Failure::Refused(ResponseError::OffsetOutOfRange))
        {
            self.excuse_follower(broker, data);
            return Ok(Vec::new());
        }
        let fetched = fetched.and_then(|data| check(data.error_code).map(|()| data));
        self.tell_if_stuck(broker, &fetched);
        let data = fetched.inspect_err(|_| self.client.forget_leader(&self.topic, self.partition))?;

        self.follower = follower.or(Some(data.preferred_read_replica.0).filter(|broker| *broker >= 0));
        if follower.is_none()
            && leader.epoch >= 0
            && let Some((before, higher)) = self.seen.replace((leader, data.high_watermark))
            && (before.topic_id, before.epoch) == (leader.topic_id, leader.epoch)
            && higher > data.high_watermark
        {
            let got = format_args!("{} after {higher} in epoch {}", data.high_watermark, leader.epoch);
            self.fail("high watermark fell", got);
        }
        let (mut position, name) = (self.position, || format!("{}'s {}", self.client.name, self.request_name("Fetch")));
        let records = batches::decode(&data, &mut position, self.is_read_committed, &name);
        self.position = position;
        Ok(records)
    }

    /// Asks a new leader whether its log has the records up to the position.
    async fn validate(&mut self, leader: Leader) -> Result<(), Failure> {
        if self.is_log_whole && (0..leader.epoch).contains(&self.newest_epoch) {
            let question = [self.question(leader, self.newest_epoch.into())];
            let end = self.client.find_epoch_ends(leader.broker, &question).await[0]?;
            if end.offset < self.position {
                self.fail("log truncated", format_args!("{end:?} for {question:?} from broker {}", leader.broker));
            }
            report::count("positions validated", 1);
        }
        self.newest_epoch = self.newest_epoch.max(leader.epoch);
        Ok(())
    }

    /// Each replica deletes the head of its log at its own time, so a follower may lack records that the leader has.
    /// Its refusal must name a log start above the position. The reader then returns to the leader, as in Kafka.
    fn excuse_follower(&self, broker: i32, data: &PartitionData) {
        if self.is_log_whole || data.log_start_offset <= self.position {
            let got =
                format_args!("OFFSET_OUT_OF_RANGE from follower {broker}, which starts at {}", data.log_start_offset);
            self.fail("position lost", got);
        }
        report::excuse("a follower has deleted the records");
    }

    fn question(&self, leader: Leader, wanted: i64) -> Question<'_> {
        Question { topic: &self.topic, partition: self.partition, leader_epoch: leader.epoch, wanted }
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
        let version = self.client.versions.fetch;
        let request = fetch_one(fetch_topic(version, &self.topic, leader.topic_id), partition, self.bytes_max)
            .with_isolation_level(self.is_read_committed.into())
            .with_rack_id(text(self.rack.as_deref().unwrap_or_default()));
        let response = self.client.call(broker, version, &request, REQUEST_TIMEOUT).await?;
        check(response.error_code)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        Ok(data.unwrap_or_else(|| self.fail("malformed response", "no partition")))
    }

    fn request_name(&self, api: &str) -> String {
        format!("{api} of {}-{} at offset {}", self.topic, self.partition, self.position)
    }

    fn fail(&self, invariant: &str, got: impl Display) -> ! {
        report::fail(invariant, format_args!("{} got {got} for {}", self.client.name, self.request_name("Fetch")))
    }
}
