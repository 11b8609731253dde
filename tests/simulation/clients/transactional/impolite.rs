//! The things that a transactional producer may do, but a polite one does not.

use super::id::Refusal;
use super::producer::TransactionalProducer;
use super::requests::Protocol;
use super::strays::Stray;
use crate::clients::producer::NewRecord;
use crate::clients::slow_proxy::Delay;
use crate::report;

impl TransactionalProducer {
    pub fn has_proxy(&self) -> bool {
        self.proxy.is_some()
    }

    /// Returns those of the partitions that a transaction may use beside the strays of earlier ones, in the same epoch.
    /// Returns none if there are no strays, or if Kafka's classic protocol cannot keep them out.
    pub fn partitions_beside_strays(&self, partitions: impl Iterator<Item = i32>) -> Vec<i32> {
        let strays = self.strays.borrow();
        let is_possible = strays.need_new_epoch() && !strays.can_join_by_themselves();
        partitions.filter(|partition| is_possible && !strays.partitions.contains(partition)).collect()
    }

    /// Begins such a transaction. It must send no offset, and [`Self::shut_out_strays`] must follow it. Returns whether
    /// an EndTxn is among the strays.
    pub fn begin_beside_strays(&self) -> bool {
        let has_end = self.strays.borrow().has_pending_end();
        self.strays.borrow_mut().is_beside_end = has_end;
        self.begin_in_this_epoch();
        has_end
    }

    /// Leaves one request with a batch for each partition to the proxy. The producer must not commit.
    pub async fn abandon(&self, batches: &[(i32, Vec<NewRecord>)], delay: Delay) {
        if self.protocol == Protocol::Classic {
            self.strays.borrow_mut().partitions.extend(batches.iter().map(|(partition, _)| *partition));
        }
        let request = batches.iter().map(|(partition, records)| self.encode(*partition, records)).collect();
        self.writer(batches[0].0).abandon(&[request], delay).await;
    }

    /// Leaves a group's offset to the proxy. The producer must not commit.
    pub async fn abandon_offset(&self, group: &str, partition: i32, offset: i64, delay: Delay) -> Result<(), Refusal> {
        self.add_group(group).await?;
        if self.protocol == Protocol::Classic {
            self.strays.borrow_mut().offsets.push(Stray::default());
        }
        let (of_group, identity) = (self.coordinator_of(group).abandoning(delay), self.identity.get());
        of_group.commit_offset(self.protocol, &self.tenure.id.name, identity, (&self.topic, partition), offset).await;
        Ok(())
    }

    /// Leaves a classic producer's AddPartitionsToTxn to the proxy. A verification waits for its record, and may then
    /// leave the coordinator together with the markers.
    pub async fn abandon_add(&self, partition: i32, delay: Delay) {
        if self.protocol == Protocol::Classic {
            self.strays.borrow_mut().adds.push(Stray::default());
            self.coordinator.abandoning(delay).add_partitions(self.identity.get(), &self.topic, vec![partition]).await;
        }
    }

    /// Asks for the other end of the transaction that has just ended, as an application may do after a timeout.
    pub(super) async fn contradict_now_and_then(&self, has_committed: bool) {
        // A stray may have opened another transaction, which this request would rightly end.
        if !(self.has_proxy() && self.strays.borrow().adds.is_empty() && self.client.chance().one_in(10)) {
            return;
        }
        let reply = self.coordinator.end(self.protocol, self.identity.get(), !has_committed).await;
        self.strays.borrow_mut().ends.extend(reply.strays);
        // A retry may reach a deposed coordinator, which would speak of an earlier transaction.
        if reply.outcome.is_ok() && reply.retries == 0 {
            report::fail("two ends", format_args!("{} has both committed and aborted a transaction", self.client.name));
        }
    }

    /// After an abort, takes the sequence of a partition's last batch again, as librdkafka does if it missed the
    /// response. The broker must refuse the new batch, and must not take it for a retry.
    pub fn reuse_last_sequence(&self, partition: i32) {
        if let Some(sequences) = self.sequences.borrow_mut().get_mut(&partition) {
            sequences.next = sequences.of_last_batch;
            self.strays.borrow_mut().rewound.insert(partition);
        }
    }
}
