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
use std::ops::Range;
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
    /// The first value of the present producer.
    first_value: Cell<u64>,
    /// The acknowledged values of each producer whose sequence a leader has refused.
    refused: RefCell<Vec<Range<u64>>>,
    /// The acknowledged values that recoveries have lost.
    lost: RefCell<BTreeSet<u64>>,
}

/// The last contact that a recovery names. It is a time of the controller's clock.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    pub at_ms: i64,
    /// The most by which the clock of a voter has drifted ahead.
    pub lead_ms: i64,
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
        let (producer, sent, acked, first_value, refused, lost) = Default::default();
        Ledger { client, topic, partition, producer, sent, acked, first_value, refused, lost }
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
            let leader = self.client.leader(self.topic, self.partition).await;
            let outcome = match leader {
                Ok(_) => producer.attempt(std::slice::from_ref(&batch)).await[0],
                Err(failure) => Err(failure),
            };
            match outcome {
                Ok(offset) => {
                    self.acked.borrow_mut().extend((offset >= 0).then_some(Ack {
                        value,
                        offset,
                        at_ms: clock::wall_ms(),
                    }));
                    self.producer.replace(Some((producer, None)));
                    self.client.pause(0, 150).await;
                }
                // The leader lacks the producer's earlier records, so the producer starts again.
                Err(Failure::Refused(ResponseError::OutOfOrderSequenceNumber | ResponseError::UnknownProducerId)) => {
                    let values = self.first_value.replace(value + 1)..value;
                    let node = leader.ok().and_then(|leader| self.client.cluster.node(leader.broker));
                    // The side that was called lost does not know of the records that the survivors have taken.
                    match node.is_some_and(|node| node.has_retired.get().is_some()) {
                        true => report::excuse("sequence refused by a node that was called lost"),
                        false => self.refused.borrow_mut().push(values),
                    }
                }
                Err(failure) => {
                    self.producer.replace(Some((producer, Some((value, batch)))));
                    self.client.retry_after(failure, "Produce").await;
                }
            }
        }
    }

    /// Checks that the partition has all that `verdict` promises, and forgets the records that it excuses.
    pub async fn judge(&self, verdict: &PartitionVerdict, contact: Contact) {
        let is_promised = |ack: &Ack, lead_ms: i64| match verdict.verdict() {
            RecordsVerdict::Complete => true,
            RecordsVerdict::CompleteUntilLastContact => ack.at_ms + lead_ms < contact.at_ms,
            _ => ack.offset < verdict.missing_from(),
        };
        let log = if verdict.leader.is_some() { self.read(verdict.end).await } else { BTreeMap::new() };
        let (kept, lost): (Vec<Ack>, Vec<Ack>) =
            self.acked.take().into_iter().partition(|ack| log.get(&ack.offset) == Some(&ack.value));
        if let Some(ack) = lost.iter().find(|ack| is_promised(ack, contact.lead_ms)) {
            fail("false verdict", format_args!("{} lacks {ack:?}, despite {verdict:?} and {contact:?}", self.topic));
        }
        if lost.iter().any(|ack| is_promised(ack, 0)) {
            report::excuse("last contact on a clock that was ahead");
        }
        self.lost.borrow_mut().extend(lost.iter().map(|ack| ack.value));
        report::count(&format!("verdicts {:?}", verdict.verdict()), 1);
        report::count("acknowledged records lost as announced", lost.len());
        self.acked.replace(kept);
    }

    /// Checks that no record has got lost since the last verdict, and that only a loss has ended a producer.
    pub async fn check_all(&self) {
        let log = self.read(self.acked_end()).await;
        if let Some(ack) = self.acked.borrow().iter().find(|ack| log.get(&ack.offset) != Some(&ack.value)) {
            fail("lost", format_args!("{}-{} lacks {ack:?} after the recovery", self.topic, self.partition));
        }
        for values in self.refused.take() {
            if self.lost.borrow().range(values.clone()).next().is_none() {
                let name = &self.client.name;
                fail("fatal error", format_args!("{name} lost its sequence, but none of its values {values:?}"));
            }
            report::excuse("sequence refused after its records were lost");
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
