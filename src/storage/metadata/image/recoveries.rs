//! Looks up what the recoveries from a lost majority have left in the image.

use super::mirrors::PRODUCER_ID_BASE_MIN;
use super::root::Image;
use crate::history::Fork;
use crate::lineage::Lineage;
use highwater_ids::*;
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_proto::metadata::{RecoveredPartition, Recovery};
use std::sync::Arc;

impl Image {
    pub fn last_recovery(&self) -> Option<&Recovery> {
        self.recoveries.all.last()
    }

    pub fn lineage(&self) -> Lineage {
        let recovery = self.last_recovery().and_then(|recovery| recovery.id.parse().ok()).map(RecoveryId);
        Lineage { cluster: self.cluster_id, recovery }
    }

    /// Tells whether the broker has not registered since the last recovery.
    pub fn is_registered_before_recovery(&self, broker: BrokerId) -> bool {
        let epoch = self.brokers.get(&broker).and_then(|broker| u64::try_from(broker.epoch.0).ok());
        epoch.zip(self.last_recovery()).is_some_and(|(epoch, recovery)| epoch < recovery.index)
    }

    /// Tells whether the id was handed out before the last recovery. The lost nodes may have raised its epoch.
    pub fn is_from_before_recovery(&self, producer: ProducerId) -> bool {
        let base = self.last_recovery().map(|recovery| recovery.producer_id_base);
        base.is_some_and(|base| !(base..base.saturating_add(PRODUCER_ID_BASE_MIN)).contains(&producer.0))
    }

    /// Returns the end of `broker`'s log at the last recovery, if that log has been the partition's history since.
    pub fn recovered_end_on(&self, broker: BrokerId, id: TopicPartition) -> Option<Offset> {
        let (recovered, partition) = (recovered(self.last_recovery()?, id)?, self.partition(id)?);
        let is_history = recovered.leader == Some(broker.0)
            && partition.isr.contains(&broker)
            && partition.unclean_epoch == Some(LeaderEpoch(recovered.leader_epoch));
        is_history.then_some(Offset(recovered.end))
    }

    /// Returns the epoch of a position in `partition` that was stored without one, at offset `at` of the partition `log`.
    /// That happened below level 6, so the only forks before it are the recoveries whose logs lacked this record.
    pub fn assumed_epoch(&self, partition: TopicPartition, (log, at): (TopicPartition, Offset)) -> LeaderEpoch {
        let has_record = |recovery: &Recovery| recovered(recovery, log).is_some_and(|log| at.0 < log.end);
        let earlier = self.recoveries.all.iter().take_while(|recovery| !has_record(recovery));
        let epochs = earlier.filter_map(|recovery| recovered(recovery, partition)).map(|it| it.leader_epoch);
        epochs.max().map_or(LeaderEpoch::NONE, LeaderEpoch)
    }

    /// Returns the epoch of the partition's last fork, unless that was a recovery which found its records complete.
    pub fn last_loss(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        let complete = self.last_recovery().and_then(|recovery| recovered(recovery, id)).filter(|it| is_complete(it));
        let last = self.partition(id)?.unclean_epoch.max(self.history.of(id).last().map(|fork| fork.epoch));
        last.filter(|epoch| complete.is_none_or(|it| it.leader_epoch != epoch.0))
    }

    pub(super) fn forks_of_recoveries(&self, id: TopicPartition) -> impl Iterator<Item = Fork> + '_ {
        let judged = self.recoveries.all.iter().filter_map(move |recovery| recovered(recovery, id));
        judged.map(|it| Fork { epoch: LeaderEpoch(it.leader_epoch), offset: Some(Offset(it.end)) })
    }

    pub(super) fn end_wait_for_voter(&mut self, node: BrokerId) {
        if self.recoveries.awaited_voters.contains(&node.0) || self.recoveries.stand_in == Some(node.0) {
            let recoveries = Arc::make_mut(&mut self.recoveries);
            recoveries.awaited_voters.retain(|awaited| *awaited != node.0);
            recoveries.stand_in.take_if(|stand_in| *stand_in == node.0);
        }
    }
}

/// Whether the partition has all records that were acknowledged while the surviving metadata was current.
fn is_complete(partition: &RecoveredPartition) -> bool {
    matches!(partition.verdict(), Verdict::Complete | Verdict::CompleteUntilLastContact)
}

fn recovered(recovery: &Recovery, id: TopicPartition) -> Option<&RecoveredPartition> {
    recovery.topics.get(&id.topic.to_string())?.partitions.get(usize::try_from(id.partition).ok()?)
}
