//! The writer of one partition, with the records that were acknowledged to it, and their check against a verdict.

use crate::clients::client::{Client, Failure};
use crate::clients::producer::Producer;
use crate::clients::reader::{LATEST, Reader};
use crate::report::{self, fail};
use crate::run::within;
use bytes::Bytes;
use highwater_platform::clock;
use highwater_proto::admin::{PartitionVerdict, RecordsVerdict};
use kafka_protocol::error::ResponseError;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The time after a recovery within which a partition can be read.
const READING_MAX: Duration = Duration::from_secs(30);

pub struct Ledger {
    client: Rc<Client>,
    pub topic: &'static str,
    pub partition: i32,
    /// One idempotent producer goes on through all recoveries, with the batch that it still has to repeat.
    producer: RefCell<Option<(Producer, Option<SentBatch>)>>,
    sent: Cell<u64>,
    acked: RefCell<Vec<Ack>>,
}

/// A value, and the batch that holds it.
type SentBatch = (u64, Bytes);

#[derive(Clone, Copy, Debug)]
struct Ack {
    value: u64,
    offset: i64,
    at_ms: i64,
}

impl Ledger {
    pub fn new(client: Rc<Client>, topic: &'static str, partition: i32) -> Ledger {
        Ledger { client, topic, partition, producer: RefCell::default(), sent: Cell::new(0), acked: RefCell::default() }
    }

    pub fn acked_end(&self) -> i64 {
        self.acked.borrow().last().map_or(0, |ack| ack.offset + 1)
    }

    /// Writes until `is_done` says so. That gets the number of acknowledgements in this call.
    pub async fn write(&self, is_done: impl Fn(usize) -> bool) {
        let before = self.acked.borrow().len();
        while !is_done(self.acked.borrow().len() - before) {
            let new = async { (Producer::idempotent(&self.client, self.topic, self.partition).await, None) };
            let (mut producer, waiting) = match self.producer.take() {
                Some(known) => known,
                None => match tokio::time::timeout(Duration::from_secs(3), new).await {
                    Ok(new) => new,
                    Err(_) => continue,
                },
            };
            let (value, batch) = waiting.unwrap_or_else(|| {
                let value = self.sent.replace(self.sent.get() + 1);
                (value, producer.batch(&[(None, Some(value.to_string().into_bytes()))]))
            });
            match producer.attempt(std::slice::from_ref(&batch)).await[0] {
                Ok(offset) => {
                    self.acked.borrow_mut().extend((offset >= 0).then_some(Ack {
                        value,
                        offset,
                        at_ms: clock::wall_ms(),
                    }));
                    self.producer.replace(Some((producer, None)));
                    self.client.pause(0, 150).await;
                }
                // The producer's earlier records are lost, so it starts again.
                Err(Failure::Refused(ResponseError::OutOfOrderSequenceNumber | ResponseError::UnknownProducerId)) => {
                    report::count("producers that lost their sequence", 1);
                }
                Err(failure) => {
                    self.producer.replace(Some((producer, Some((value, batch)))));
                    self.client.retry_after(failure, "Produce").await;
                }
            }
        }
    }

    /// Checks that the partition has all that `verdict` promises, and forgets the records that it excuses.
    pub async fn judge(&self, verdict: &PartitionVerdict, last_contact_ms: i64) {
        let is_promised = |ack: &Ack| match verdict.verdict() {
            RecordsVerdict::Complete => true,
            RecordsVerdict::CompleteUntilLastContact => ack.at_ms < last_contact_ms,
            _ => ack.offset < verdict.missing_from(),
        };
        let log = if verdict.leader.is_some() { self.read(verdict.end).await } else { BTreeMap::new() };
        let (kept, lost): (Vec<Ack>, Vec<Ack>) =
            self.acked.take().into_iter().partition(|ack| log.get(&ack.offset) == Some(&ack.value));
        if let Some(ack) = lost.iter().find(|ack| is_promised(ack)) {
            let (topic, contact) = (self.topic, last_contact_ms);
            fail(
                "false verdict",
                format_args!("{topic} lacks {ack:?}, despite {verdict:?} and a last contact at {contact}"),
            );
        }
        report::count(&format!("verdicts {:?}", verdict.verdict()), 1);
        report::count("acknowledged records lost as announced", lost.len());
        self.acked.replace(kept);
    }

    /// Checks that no record has got lost since the last verdict.
    pub async fn check_all(&self) {
        let log = self.read(self.acked_end()).await;
        if let Some(ack) = self.acked.borrow().iter().find(|ack| log.get(&ack.offset) != Some(&ack.value)) {
            fail("lost", format_args!("{}-{} lacks {ack:?} after the recovery", self.topic, self.partition));
        }
        report::count("records acknowledged", self.acked.borrow().len());
    }

    /// Returns the values by their offsets, once the high watermark has reached `end_min`.
    async fn read(&self, end_min: i64) -> BTreeMap<i64, u64> {
        let (mut reader, mut records) = (Reader::new(&self.client, self.topic, self.partition, 0), Vec::new());
        let name = format!("{}-{}", self.topic, self.partition);
        within(READING_MAX, format_args!("{name} could not be read up to offset {end_min}"), async || {
            let end = reader.attempt_offset_at(LATEST).await.map_err(|failure| failure.to_string())?;
            while reader.position < end {
                records.extend(reader.attempt().await.map_err(|failure| failure.to_string())?);
            }
            if end >= end_min { Ok(()) } else { Err(format!("its high watermark is {end}")) }
        })
        .await;
        let value = |bytes: Option<Vec<u8>>| String::from_utf8(bytes?).ok()?.parse().ok();
        let log =
            BTreeMap::from_iter(records.into_iter().filter_map(|record| Some((record.offset, value(record.value)?))));
        if BTreeSet::from_iter(log.values()).len() < log.len() {
            fail("duplicate", format_args!("{name} has a value of an idempotent producer twice"));
        }
        log
    }
}
