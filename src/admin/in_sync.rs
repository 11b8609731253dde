//! The probe `/readyz/in-sync`, which tells a rolling restart when it may stop the next node.

use crate::ids::BrokerId;
use crate::metadata::image::topics::Partition;
use crate::metadata::quorum::Quorum;
use crate::telemetry::health::HealthState;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct InSyncProbe {
    quorum: Quorum,
    /// Stays set while the node is ready. Under heavy load each node may have a replica that lags, and a Kubernetes
    /// Service would then have no pod left.
    has_caught_up: AtomicBool,
}

impl InSyncProbe {
    pub fn new(quorum: Quorum) -> InSyncProbe {
        InSyncProbe { quorum, has_caught_up: AtomicBool::new(false) }
    }

    /// Passes once the node is ready and has caught up. The error says why the node is not that far.
    pub fn check(&self, health: &HealthState) -> Result<(), String> {
        if !health.is_ready() {
            self.has_caught_up.store(false, Ordering::Relaxed);
            return Err(health.to_string());
        }
        if self.has_caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (me, image) = (self.quorum.me(), self.quorum.image());
        let partitions = image.topics.values().flat_map(|topic| topic.partitions.iter());
        let behind = partitions.filter(|partition| is_behind(partition, me.node)).count();
        if behind > 0 {
            return Err(format!("catching up: {behind} replicas on this node are out of sync"));
        }
        let members = self.quorum.status().members;
        if members.iter().any(|member| member.voter && member.node.node == me.node && member.node != me) {
            return Err("catching up: the vote of this node's lost data directory has not passed on yet".to_string());
        }
        self.has_caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Tells whether the broker has a replica to bring into sync. A replica without a leader cannot catch up, and no
/// acknowledgement depends on a replica that a move is adding.
fn is_behind(partition: &Partition, broker: BrokerId) -> bool {
    partition.leader.is_some()
        && partition.replicas.contains(&broker)
        && !partition.isr.contains(&broker)
        && !partition.adding().contains(&broker)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, PartitionEpoch};
    use crate::metadata::image::topics::Reassignment;

    #[test]
    fn only_replicas_that_can_and_must_catch_up_are_behind() {
        let [leader, follower, added, stranger] = [1, 2, 3, 4].map(BrokerId);
        let reassignment = Reassignment { original: vec![leader, follower], adding: vec![added], removing: Vec::new() };
        let mut partition = Partition {
            replicas: vec![leader, follower, added],
            isr: vec![leader],
            elr: Vec::new(),
            leader: Some(leader),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            unclean_epoch: None,
            reassignment: Some(Box::new(reassignment)),
        };
        let behind = [leader, follower, added, stranger].map(|broker| is_behind(&partition, broker));
        assert_eq!(behind, [false, true, false, false]);
        partition.leader = None;
        assert!(!is_behind(&partition, follower));
    }
}
