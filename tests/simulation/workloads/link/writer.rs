//! The idempotent producer of one partition, which moves to the cluster that takes writes.

use super::ledger::{Content, Ledger};
use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::report;
use crate::run::Progress;
use bytes::Bytes;
use chaos_checker::history::Value;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const KEYS: u64 = 8;

/// The state that a producer takes along to the other cluster.
pub struct Writer {
    pub ledger: Rc<Ledger>,
    /// The producer's id and epoch, and its next sequence number.
    identity: Cell<Option<((i64, i16), i32)>>,
    /// The batch that is not acknowledged yet. The other cluster must recognise it if the link has copied it.
    pending: RefCell<Option<(Bytes, Vec<Content>)>>,
    values: Cell<u64>,
}

impl Writer {
    pub fn new(ledger: Rc<Ledger>) -> Writer {
        Writer { ledger, identity: Cell::new(None), pending: RefCell::default(), values: Cell::new(0) }
    }

    /// Lets the producer begin again with a new id, as it must once a failover has lost its newest batches.
    pub fn restart(&self) {
        self.identity.take();
        self.pending.take();
    }

    /// Writes for ever.
    pub async fn write(self: Rc<Self>, client: Rc<Client>, progress: Rc<Progress>) {
        let ledger = &self.ledger;
        let mut producer = match self.identity.get() {
            Some((identity, next_sequence)) => {
                let producer = Producer::new(&client, ledger.topic, ledger.partition);
                Producer { identity: Some(identity), next_sequence, ..producer }
            }
            None => Producer::idempotent(&client, ledger.topic, ledger.partition).await,
        };
        let pause_max_ms = *client.chance().choose(&[150, 400, 1_000]);
        loop {
            let (batch, contents) =
                self.pending.borrow_mut().get_or_insert_with(|| self.next_batch(&mut producer)).clone();
            let on_ack = |_, base: i64| {
                for (offset, content) in (base..).zip(&contents).filter(|_| base >= 0) {
                    ledger.note(&client.name, offset, content.clone());
                    ledger.acked_end.set(ledger.acked_end.get().max(offset + 1));
                }
            };
            producer.send_all(&[batch], on_ack).await;
            self.pending.take();
            progress.made();
            report::count("records acknowledged", contents.len());
            client.pause(0, pause_max_ms).await;
        }
    }

    /// Sends one record to a mirror. Fails the run if that acknowledges it.
    pub async fn try_mirror(self: Rc<Self>, client: Rc<Client>) {
        let mut producer = Producer::new(&client, self.ledger.topic, self.ledger.partition);
        let (key, value) = self.next_content(&client);
        let batch = producer.batch(&[(key, value.map(Value::payload))]);
        if let [Ok(offset)] = producer.attempt(&[batch]).await[..] {
            report::fail("mirror took a write", format_args!("{} wrote {}@{offset}", client.name, self.ledger));
        }
    }

    fn next_batch(&self, producer: &mut Producer) -> (Bytes, Vec<Content>) {
        let count = producer.client.chance().between(1, 4);
        let contents = Vec::from_iter((0..count).map(|_| self.next_content(&producer.client)));
        let records = Vec::from_iter(contents.iter().map(|(key, value)| (key.clone(), value.map(Value::payload))));
        let batch = producer.batch(&records);
        self.identity.set(producer.identity.map(|identity| (identity, producer.next_sequence)));
        (batch, contents)
    }

    pub fn next_content(&self, client: &Client) -> Content {
        let (number, mut chance) = (self.values.replace(self.values.get() + 1), client.chance());
        let value = Value::new(self.ledger.partition as u16, number);
        // The keys move on, so that no later record hides a missed tombstone.
        let key = number / 4 + chance.between(0, KEYS);
        match self.ledger.is_compacted() {
            true => (Some(key.to_string().into_bytes()), (!chance.one_in(3)).then_some(value)),
            false => (None, Some(value)),
        }
    }
}
