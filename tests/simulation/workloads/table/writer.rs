//! Sets and deletes keys. Each writer has keys of its own, so the order of a key's writes is known.

use super::shared::{Shared, TOPIC};
use crate::clients::client::Client;
use crate::clients::producer::{NewRecord, Producer};
use crate::clients::transactional::{Protocol, Refusal, TransactionalId, TransactionalProducer};
use crate::machine::now_ms;
use crate::run::{Needs, Progress};
use crate::workloads::plain::PROGRESS_MAX;
use chaos_checker::history::table::{Content, Fate, KeyWrite, Row};
use chaos_checker::history::{Place, Value};
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The keys that are in use at one time, and the writes after which a new key replaces the oldest.
const WINDOW_KEYS: u64 = 6;
const WRITES_PER_KEY: u64 = 8;
const KEYS_PER_WRITER: u64 = 1_000_000;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(4);

struct Writer {
    shared: Rc<Shared>,
    number: u16,
    client: Rc<Client>,
    progress: Rc<Progress>,
    written: Cell<u64>,
    pause_max_ms: u64,
}

/// The records for one partition, and the indexes of their writes in the history.
struct Batch {
    partition: i32,
    records: Vec<NewRecord>,
    writes: Range<usize>,
}

/// Writes until the run stops: in transactions of this protocol, or without any.
pub async fn write(shared: Rc<Shared>, number: u16, protocol: Option<Protocol>) {
    let client = Client::new(&shared.run.cluster, format_args!("table-writer-{number}"));
    let progress = shared.run.progress(format_args!("writes of {}", client.name), Needs::Transactions, PROGRESS_MAX);
    let pause_max_ms = *client.chance().choose(&[150, 400, 1_000]);
    let writer = Writer { shared, number, client, progress, written: Cell::new(0), pause_max_ms };
    match protocol {
        Some(protocol) => writer.write_in_transactions(protocol).await,
        None => writer.write_idempotently().await,
    }
}

impl Writer {
    async fn write_idempotently(&self) {
        let mut producers = Vec::new();
        for partition in 0..self.shared.partitions {
            producers.push(Producer::idempotent(&self.client, TOPIC, partition).await);
        }
        while !self.shared.run.is_stopping() {
            let batch = self.next_batch(Fate::Unknown);
            let base = producers[batch.partition as usize].send(&batch.records).await;
            self.note_ack(&batch, base);
            self.note_fate(&[batch], Fate::Committed);
            self.client.pause(0, self.pause_max_ms).await;
        }
    }

    async fn write_in_transactions(&self, protocol: Protocol) {
        let run = &self.shared.run;
        let id = TransactionalId::new(self.client.name.clone(), TRANSACTION_TIMEOUT, &run.plan);
        let mut producer = TransactionalProducer::start(&run.cluster, &id, protocol, TOPIC).await;
        while !run.is_stopping() {
            if let Err(refusal) = self.transact(&producer).await
                && !producer.recover(&refusal).await
            {
                producer = TransactionalProducer::start(&run.cluster, &id, protocol, TOPIC).await;
            }
            self.client.pause(0, self.pause_max_ms).await;
        }
    }

    async fn transact(&self, producer: &TransactionalProducer) -> Result<(), Refusal> {
        producer.begin().await?;
        let (count, mut batches) = (self.client.chance().between(1, 4), Vec::new());
        for _ in 0..count {
            let batch = self.next_batch(Fate::Aborted);
            producer.add([batch.partition]).await?;
            let records = std::slice::from_ref(&batch.records);
            producer.send(batch.partition, records, |_, base| self.note_ack(&batch, base)).await?;
            batches.push(batch);
            self.client.pause(0, self.pause_max_ms / 2).await;
        }
        if self.client.chance().one_in(4) {
            return producer.end(false).await;
        }
        self.note_fate(&batches, Fate::Unknown);
        producer.end(true).await?;
        self.note_fate(&batches, Fate::Committed);
        Ok(())
    }

    /// Chooses some rows, and adds them to the history.
    ///
    /// The keys in use move on, so that some keys get their last write during each fault. A later write would hide the
    /// fault's damage. A tenth of the writes go to any old key, whose value lies in the compacted part of the log.
    fn next_batch(&self, fate: Fate) -> Batch {
        let (mut chance, writes) = (self.client.chance(), &mut self.shared.history.borrow_mut().table.writes);
        let (partition, first) = (chance.between(0, self.shared.partitions as u64) as i32, writes.len());
        for _ in 0..chance.between(1, 5) {
            let written = self.written.replace(self.written.get() + 1);
            let oldest = written / WRITES_PER_KEY / self.shared.partitions as u64;
            let lowest = if chance.one_in(10) { 0 } else { oldest };
            let key = u64::from(self.number) * KEYS_PER_WRITER + chance.between(lowest, oldest + WINDOW_KEYS);
            let value = Value::new(self.number, written);
            let content = if chance.one_in(3) { Content::Tombstone } else { Content::Value(value) };
            writes.push(KeyWrite { place: partition as Place, row: Row { key, content }, sent_ms: now_ms(), fate });
        }
        let record = |write: &KeyWrite| (Some(write.row.key.to_string().into_bytes()), write.row.payload());
        Batch { partition, records: writes[first..].iter().map(record).collect(), writes: first..writes.len() }
    }

    fn note_ack(&self, batch: &Batch, base: i64) {
        if base >= 0 {
            let places = (base..).map(|offset| (batch.partition as Place, offset));
            self.shared.acknowledged.borrow_mut().extend(places.zip(batch.writes.clone()));
        }
    }

    fn note_fate(&self, batches: &[Batch], fate: Fate) {
        let writes = &mut self.shared.history.borrow_mut().table.writes;
        batches.iter().flat_map(|batch| batch.writes.clone()).for_each(|index| writes[index].fate = fate);
        if fate == Fate::Committed {
            self.progress.made();
        }
    }
}
