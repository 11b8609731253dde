//! Writes the batches of a transaction.

use super::id::Refusal;
use super::producer::{Sequences, TransactionalProducer};
use super::requests::Protocol;
use crate::clients::client::Failure;
use crate::clients::produce::PartitionBatch;
use crate::clients::producer::{NewRecord, Producer};

impl TransactionalProducer {
    /// Writes batches to an added partition, all in flight at once. `on_ack` gets the index and base offset of each.
    pub async fn send(
        &self,
        partition: i32,
        batches: &[Vec<NewRecord>],
        on_ack: impl FnMut(usize, i64),
    ) -> Result<(), Refusal> {
        let batches = batches.iter().map(|records| self.encode(partition, records));
        self.send_encoded(batches.collect(), false, on_ack).await
    }

    /// Writes one batch to each of several added partitions, in one request.
    pub async fn send_together(
        &self,
        batches: &[(i32, Vec<NewRecord>)],
        on_ack: impl FnMut(usize, i64),
    ) -> Result<(), Refusal> {
        let batches = batches.iter().map(|(partition, records)| self.encode(*partition, records));
        self.send_encoded(batches.collect(), true, on_ack).await
    }

    async fn send_encoded(
        &self,
        batches: Vec<PartitionBatch>,
        is_one_request: bool,
        mut on_ack: impl FnMut(usize, i64),
    ) -> Result<(), Refusal> {
        let (is_zombie, mut pending, mut retries) = (self.has_successor(), Vec::from_iter(0..batches.len()), 0);
        while let Some(&first) = pending.first() {
            let requests = pending.chunks(if is_one_request { pending.len() } else { 1 });
            let requests =
                Vec::from_iter(requests.map(|it| Vec::from_iter(it.iter().map(|index| batches[*index].clone()))));
            let outcomes = self.writer(batches[first].partition).attempt_requests(&requests).await;
            for (index, outcome) in pending.clone().into_iter().zip(outcomes) {
                let partition = batches[index].partition;
                let request = format!("Produce to {}-{partition}", self.topic);
                match outcome {
                    Ok(_) if is_zombie => self.fail_as_zombie("zombie write", &request),
                    Ok(offset) => {
                        on_ack(index, offset);
                        pending.retain(|other| *other != index);
                    }
                    Err(Failure::Refused(error)) if !error.is_retriable() => {
                        return Err(self.refusal(error, &request, Some(partition), retries > 0));
                    }
                    Err(_) if is_one_request => {}
                    Err(_) => break,
                }
            }
            if pending.first().is_some_and(|next| *next == first || !is_one_request) {
                retries += 1;
                self.client.pause(20, 200).await;
            }
        }
        Ok(())
    }

    /// Encodes a partition's next batch, and uses up its sequence numbers.
    pub(super) fn encode(&self, partition: i32, records: &[NewRecord]) -> PartitionBatch {
        let of_last_batch = self.sequences.borrow().get(&partition).map_or(0, |sequences| sequences.next);
        let mut writer = Producer { next_sequence: of_last_batch, ..self.writer(partition) };
        let batch = writer.batch(records);
        self.sequences.borrow_mut().insert(partition, Sequences { of_last_batch, next: writer.next_sequence });
        writer.addressed(batch)
    }

    pub(super) fn writer(&self, partition: i32) -> Producer {
        let version = self.client.versions.produce;
        Producer {
            identity: Some(self.identity.get()),
            transactional_id: Some(self.tenure.id.name.clone()),
            version: if self.protocol == Protocol::Kip890 { version.max(12) } else { version.min(11) },
            proxy: self.proxy.clone(),
            ..Producer::new(&self.client, &self.topic, partition)
        }
    }
}
