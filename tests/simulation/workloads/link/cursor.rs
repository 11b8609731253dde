//! Reads one partition on either cluster, and checks each record against the ledger.

use super::ledger::{Kind, Ledger};
use crate::clients::client::{Client, Failure};
use crate::clients::reader::{EARLIEST, LATEST, Reader, Record};
use crate::report;
use highwater_proto::admin::DescribeTopicResponse;
use kafka_protocol::error::ResponseError;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The newest value of each key. A deleted key has none.
pub type Table = BTreeMap<Vec<u8>, Vec<u8>>;

pub struct Cursor {
    pub reader: Reader,
    pub ledger: Rc<Ledger>,
    /// The topic as it was when the reader began. Like Java's client, the reader ignores older metadata.
    pub topic: DescribeTopicResponse,
}

impl Cursor {
    pub fn new(client: &Rc<Client>, ledger: &Rc<Ledger>, topic: DescribeTopicResponse) -> Cursor {
        let mut reader = Reader::new(client, ledger.topic, ledger.partition, 0);
        reader.is_read_committed = ledger.kind == Kind::Transactional;
        Cursor { reader, ledger: ledger.clone(), topic }
    }

    /// Gives the cursor a copy of its ledger, so that the records which it reads bind no other client.
    pub fn detached(self) -> Cursor {
        Cursor { ledger: Rc::new(Ledger::clone(&self.ledger)), ..self }
    }

    /// Reads for ever. A reader of the mirror notes how far it has got.
    pub async fn follow(mut self, is_of_mirror: bool) {
        loop {
            let count = self.poll().await.len();
            if is_of_mirror && count > 0 {
                self.ledger.mirrored_end.set(self.reader.position);
                report::count("records read on a mirror", count);
            }
            // A fetch ends with its segment, so a reader that always rests falls behind the writers.
            if count == 0 || self.reader.client.chance().one_in(4) {
                self.reader.client.pause(50, 400).await;
            }
        }
    }

    /// Reads until the position has reached `end`.
    pub async fn read_to(&mut self, end: i64) -> Vec<Record> {
        let mut records = Vec::new();
        while self.reader.position < end {
            records.extend(self.poll().await);
        }
        records
    }

    /// Reads the partition from its start. Returns the table of the records below `end`, and the keys of later ones.
    pub async fn table(&mut self, end: i64) -> (Table, Vec<Vec<u8>>) {
        let (mut table, mut later) = (Table::new(), Vec::new());
        self.reader.position = 0;
        let latest = self.reader.offset_at(LATEST).await;
        for Record { offset, key, value, .. } in self.read_to(latest.max(end)).await {
            match (key.unwrap_or_default(), value) {
                (key, _) if offset >= end => later.push(key),
                (key, Some(value)) => drop(table.insert(key, value)),
                (key, None) => drop(table.remove(&key)),
            }
        }
        (table, later)
    }

    async fn poll(&mut self) -> Vec<Record> {
        let (client, from) = (self.reader.client.clone(), self.reader.position);
        match self.attempt().await {
            Ok(records) => {
                self.ledger.note_fetch(&client.name, from..self.reader.position, &records);
                return records;
            }
            Err(failure) => client.retry_after(failure, format_args!("Fetch of {} at {from}", self.ledger)).await,
        }
        Vec::new()
    }

    async fn attempt(&mut self) -> Result<Vec<Record>, Failure> {
        self.check_leader().await?;
        match self.reader.attempt().await {
            Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => {}
            outcome => return outcome,
        }
        self.check_leader().await?;
        let (start, ledger) = (self.reader.attempt_offset_at(EARLIEST).await?, &self.ledger);
        if start > ledger.purged_end.get() && !ledger.is_compacted() {
            let (name, purged) = (&self.reader.client.name, ledger.purged_end.get());
            report::fail("lost", format_args!("{ledger} starts at {start} for {name}; purges reached only {purged}"));
        }
        self.reader.position = self.reader.position.max(start);
        Err(Failure::Refused(ResponseError::OffsetNotAvailable))
    }

    async fn check_leader(&self) -> Result<(), Failure> {
        let (client, Ledger { topic, partition, .. }) = (&self.reader.client, &*self.ledger);
        let leader = client.leader(topic, *partition).await?;
        let known_epoch = self.topic.partitions.get(*partition as usize).map_or(0, |known| known.leader_epoch);
        if leader.epoch >= known_epoch && self.topic.id.parse() == Ok(leader.topic_id) {
            return Ok(());
        }
        client.forget_leader(topic, *partition);
        Err(Failure::Refused(ResponseError::FencedLeaderEpoch))
    }
}

/// Fails the run unless both clusters have the same table below `end`. A reading that is slower than the removal of a
/// tombstone differs too, so only a difference that stays counts.
pub async fn compare_tables(mut source: Cursor, mut mirror: Cursor, end: i64, claim: &str) {
    let mut difference = None;
    for _ in 0..4 {
        let ((theirs, later), (ours, later_here)) = (source.table(end).await, mirror.table(end).await);
        let mut keys = theirs.keys().chain(ours.keys()).filter(|key| !later.contains(key) && !later_here.contains(key));
        difference = keys.find(|key| theirs.get(*key) != ours.get(*key)).cloned();
        if difference.is_none() {
            return report::count("tables compared with a mirror", 1);
        }
        report::excuse("table read during its compaction");
    }
    report::fail("false claim", format_args!("{claim}, but {} differs in the key {difference:?}", source.ledger));
}
