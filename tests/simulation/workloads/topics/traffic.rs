//! Writes to and reads from a topic that comes and goes. Each request names the topic's id, so the ledger knows which
//! topic of that name has each record.

use super::ledger::{Ledger, LogId};
use crate::clients::client::{Client, Failure, Leader, check};
use crate::clients::producer::Producer;
use crate::clients::reader::{EARLIEST, LATEST, Reader, Record};
use crate::report;
use crate::run::{Needs, Progress, Run};
use bytes::Bytes;
use chaos_checker::history::Value;
use futures::future::join_all;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::time::Duration;

pub const PARTITIONS_MAX: i32 = 3;
const PRODUCE_BY_ID: i16 = 13;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// After a healing, the operator may first have to create the topic again.
const PROGRESS_MAX: Duration = Duration::from_secs(60);

pub struct Traffic {
    run: Rc<Run>,
    topic: &'static str,
    pub ledger: RefCell<Ledger>,
}

impl Traffic {
    pub fn new(run: &Rc<Run>, topic: &'static str) -> Rc<Traffic> {
        Rc::new(Traffic { run: run.clone(), topic, ledger: RefCell::default() })
    }

    /// Starts a writer and a reader of each partition. The future resolves when the run stops.
    pub fn start(self: &Rc<Self>, partitions: i32) -> impl Future<Output = Vec<()>> + use<> {
        join_all(Vec::from_iter([("writer", true), ("reader", false)].into_iter().map(|(role, writes)| {
            let (own, client) = (self.clone(), Client::new(&self.run.cluster, format_args!("{}-{role}", self.topic)));
            let progress = self.run.progress(&client.name, Needs::Several, PROGRESS_MAX);
            self.run.spawn_client(writes.into(), async move {
                match writes {
                    true => join_all((0..partitions).map(|at| own.write(&client, at, &progress))).await,
                    false => join_all((0..partitions).map(|at| own.read(&client, at, &progress))).await,
                };
            })
        })))
    }

    /// Reads a whole log, and checks that it has all known records from its start on. Returns that start.
    pub async fn read_back(&self, id: LogId) -> i64 {
        let client = Client::new(&self.run.cluster, format_args!("{}-checker-{}", self.topic, id.1));
        let mut reader = Reader::new(&client, self.topic, id.1, 0);
        let end = reader.offset_at(LATEST).await;
        let (mut start, mut records) = (0, Vec::new());
        while reader.position < end {
            match reader.attempt().await {
                Ok(more) => records.extend(more),
                Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => {
                    (start, records) = (reader.offset_at(EARLIEST).await, Vec::new());
                    reader.position = start;
                }
                Err(failure) => client.retry_after(failure, "Fetch").await,
            }
        }
        records.iter().for_each(|record| self.note(id, record));
        let mut ledger = self.ledger.borrow_mut();
        let log = ledger.log(id);
        if !records.iter().map(|record| record.offset).eq(start..end.max(log.end())) {
            let evidence = format!("{} records from {start} to {end}; clients saw {}", records.len(), log.end());
            report::fail("lost write", format_args!("{id:?} has {evidence}"));
        }
        if let Some(purged) = log.purged.filter(|purged| purged.start > start) {
            report::fail("purged records returned", format_args!("{id:?} begins at {start} after {purged:?}"));
        }
        let kept = Vec::from_iter(log.records.range(start..));
        if let Some(pair) = kept.windows(2).find(|pair| pair[0].1 >= pair[1].1) {
            report::fail("duplicate", format_args!("{id:?} has these offsets and values: {pair:?}"));
        }
        start
    }

    /// Writes with one idempotent producer for each topic id. Each repeats its batch until that is acknowledged.
    async fn write(&self, client: &Rc<Client>, partition: i32, progress: &Progress) {
        let mut producers = BTreeMap::new();
        while !self.run.is_stopping() {
            client.pause(0, 300).await;
            let Some(leader) = self.leader(client, partition).await else { continue };
            let id = (leader.topic_id, partition);
            let (producer, unsent) = match producers.entry(id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert((Producer::idempotent(client, self.topic, partition).await, None)),
            };
            let (value, batch) = unsent.get_or_insert_with(|| {
                let value = self.ledger.borrow().next_value();
                let batch = producer.batch(&[(None, Some(value.payload()))]);
                self.ledger.borrow_mut().note_send(id, batch.len());
                (value, batch)
            });
            match produce(client, leader, partition, batch).await {
                Ok(offset) => {
                    self.ledger.borrow_mut().note_record(id, offset, Some(*value));
                    report::count("records acknowledged", 1);
                    progress.made();
                    *unsent = None;
                }
                Err(failure) => {
                    client.forget_leader(self.topic, partition);
                    client.retry_after(failure, format_args!("Produce of {value} to {id:?}")).await;
                }
            }
        }
    }

    /// Follows a partition, and often asks for the last record that was purged.
    async fn read(&self, client: &Rc<Client>, partition: i32, progress: &Progress) {
        let mut readers = BTreeMap::new();
        while !self.run.is_stopping() {
            client.pause(0, 300).await;
            let Some(leader) = self.leader(client, partition).await else { continue };
            let id = (leader.topic_id, partition);
            let reader = readers.entry(id).or_insert_with(|| Reader::new(client, self.topic, partition, 0));
            // A deposed leader may not have heard of a purge.
            let purged = self.ledger.borrow_mut().log(id).purged.filter(|purged| purged.epoch <= leader.epoch);
            if let Some(purged) = purged.filter(|purged| purged.start > 0 && client.chance().one_in(3)) {
                reader.position = purged.start - 1;
            }
            match reader.attempt().await {
                Ok(records) => {
                    if let Some((first, purged)) = records.first().zip(purged)
                        && first.offset < purged.start
                    {
                        let evidence = format!("{id:?}@{} from {leader:?} after {purged:?}", first.offset);
                        report::fail("purged records returned", evidence);
                    }
                    records.iter().for_each(|record| self.note(id, record));
                    records.iter().for_each(|_| progress.made());
                }
                Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => {
                    reader.position = reader.attempt_offset_at(EARLIEST).await.unwrap_or(0);
                }
                Err(failure) => client.retry_after(failure, format_args!("Fetch of {id:?}")).await,
            }
        }
    }

    async fn leader(&self, client: &Client, partition: i32) -> Option<Leader> {
        match client.leader(self.topic, partition).await {
            Ok(leader) => return Some(leader),
            Err(failure) => client.retry_after(failure, "Metadata").await,
        }
        client.pause(0, 300).await;
        None
    }

    fn note(&self, id: LogId, record: &Record) {
        self.ledger.borrow_mut().note_record(id, record.offset, record.value.as_deref().and_then(Value::of_payload));
        report::count("records read", 1);
    }
}

async fn produce(client: &Client, leader: Leader, partition: i32, batch: &Bytes) -> Result<i64, Failure> {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.clone()));
    let topic = TopicProduceData::default().with_topic_id(leader.topic_id).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_transactional_id(None)
        .with_acks(-1)
        .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32 / 2)
        .with_topic_data(vec![topic]);
    let response = client.call(leader.broker, PRODUCE_BY_ID, &request, REQUEST_TIMEOUT).await?;
    let written = &response.responses[0].partition_responses[0];
    check(written.error_code).map(|()| written.base_offset)
}
