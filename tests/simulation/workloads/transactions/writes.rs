//! Writes the records and the offset of a transaction, and notes them in the history.

use super::shared::group_of;
use super::transaction::Transaction;
use crate::clients::producer::NewRecord;
use crate::clients::transactional::Refusal;
use crate::machine::now_ms;
use chaos_checker::history::{Outcome, Place, Send, Value};
use futures::future::try_join_all;

impl Transaction<'_> {
    /// Writes to some partitions in one or two rounds, and may send the offset before or after them.
    pub(super) async fn write(&self, sends_offset: bool) -> Result<(), Refusal> {
        let client = &self.producer.client;
        let (rounds, is_offset_first) = (1 + usize::from(self.one_in(3)), self.one_in(4));
        if sends_offset && is_offset_first {
            self.send_offset().await?;
        }
        for _ in 0..rounds {
            let count = client.chance().between(1, 4) as usize;
            let partitions = client.chance().some(&self.partitions, count);
            self.producer.add(partitions.iter().copied()).await?;
            if self.one_in(3) {
                self.send_together(&partitions).await?;
            } else {
                try_join_all(partitions.into_iter().map(|partition| self.send(partition))).await?;
            }
            if self.one_in(2) {
                client.pause(0, 200).await;
            }
        }
        if sends_offset && !is_offset_first { self.send_offset().await } else { Ok(()) }
    }

    async fn send(&self, partition: i32) -> Result<(), Refusal> {
        let (in_flight, per_batch) = (if self.one_in(4) { 3 } else { 1 }, if self.one_in(4) { 2 } else { 1 });
        let first = self.noted().sends.len();
        let batches = Vec::from_iter((0..in_flight).map(|_| self.new_records(partition, per_batch)));
        self.producer
            .send(partition, &batches, |batch, base| self.note_ack(first + batch * per_batch, per_batch, base))
            .await
    }

    async fn send_together(&self, partitions: &[i32]) -> Result<(), Refusal> {
        let first = self.noted().sends.len();
        let batches = Vec::from_iter(partitions.iter().map(|partition| (*partition, self.new_records(*partition, 1))));
        self.producer.send_together(&batches, |batch, base| self.note_ack(first + batch, 1, base)).await
    }

    /// Makes records, and adds their sends to the history.
    pub(super) fn new_records(&self, partition: i32, count: usize) -> Vec<NewRecord> {
        let new_record = |_| {
            let sent = &self.shared.values_sent;
            let (value, place) = (Value::new(self.input as u16, sent.replace(sent.get() + 1)), partition as Place);
            self.noted().sends.push(Send { value, place, sent_ms: now_ms(), done_ms: 0, outcome: Outcome::Unknown });
            (None, Some(value.payload()))
        };
        (0..count).map(new_record).collect()
    }

    fn note_ack(&self, first_send: usize, count: usize, base: i64) {
        for (send, offset) in self.noted().sends[first_send..][..count].iter_mut().zip(base..) {
            (send.outcome, send.done_ms) = (Outcome::Acked(if base < 0 { base } else { offset }), now_ms());
        }
    }

    async fn send_offset(&self) -> Result<(), Refusal> {
        if self.next_position == self.position {
            return Ok(());
        }
        self.producer.send_offset(&group_of(self.input), self.input, self.next_position).await
    }
}
