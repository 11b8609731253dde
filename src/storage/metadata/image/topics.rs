//! Topics and their partitions in the image.

use super::persistent;
use highwater_ids::*;
use imbl::Vector;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    pub id: TopicId,
    pub name: String,
    /// Indexed by partition number.
    #[serde(deserialize_with = "persistent::vector")]
    pub partitions: Vector<Partition>,
}

/// The state of one partition.
///
/// Invariants:
/// - `isr` ⊆ `replicas`; `leader` ∈ `isr`; `elr` ∩ `isr` = ∅; `elr` ⊆ `replicas`; all in the order of `replicas`.
/// - Every change bumps `partition_epoch`.
/// - While there is a leader, all of the ISR is alive.
/// - Without a leader, the ISR holds the replicas that were in sync last, none of which can lead now. It is empty if
///   the last of them lost its data; the partition then stays offline until an operator chooses a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// In preference order: the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966).
    pub elr: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The newest leader epoch that began with an unclean election, or after the only copy lost its page cache. A
    /// follower whose last epoch is older may truncate below its high watermark. Later clean elections keep the value,
    /// for followers that were away meanwhile.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The move under way (KIP-455). `replicas` then holds the move's target in its order, followed by the replicas
    /// that are to leave.
    pub reassignment: Option<Box<Reassignment>>,
}

/// A move from one replica set to another.
///
/// Invariants: `original`, `adding` and `removing` ⊆ `replicas`, each broker once. `adding` holds the target's replicas
/// that were none when the move began, `removing` the replicas that the target lacks. So no broker is in both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// The replicas from before the move. A cancellation restores them.
    pub original: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
}

impl Partition {
    /// The replicas after the move: the present ones without those that are to leave.
    pub fn target(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|b| !self.removing().contains(b)).collect()
    }

    /// The replicas that a move adds. They count as moving until the move is complete, in sync or not.
    pub fn adding(&self) -> &[BrokerId] {
        self.reassignment.as_ref().map_or(&[], |r| &r.adding)
    }

    pub fn removing(&self) -> &[BrokerId] {
        self.reassignment.as_ref().map_or(&[], |r| &r.removing)
    }

    /// Whether a replica is out of sync. Replicas that a move is adding do not count.
    pub fn is_under_replicated(&self) -> bool {
        self.replicas.iter().any(|b| !self.isr.contains(b) && !self.adding().contains(b))
    }

    /// The replicas from before the move, or the present ones if nothing moves.
    pub fn original(&self) -> &[BrokerId] {
        self.reassignment.as_ref().map_or(&self.replicas, |r| &r.original)
    }

    /// The number of replicas that bounds the minimum ISR.
    pub fn counted_replicas(&self) -> usize {
        counted_replicas(&self.replicas, self.reassignment.as_deref())
    }
}

/// Returns how many replicas of a move's target must be in sync before the move completes: as many as of the original
/// replicas, or all of the target's, and at least the minimum ISR.
pub fn in_sync_to_complete(target_replicas: usize, originals_in_sync: usize, min_isr: usize) -> usize {
    target_replicas.min(originals_in_sync).max(min_isr)
}

/// During a move a partition is on more brokers than it ever asked for, and the new copies are empty. So the target's
/// size counts, and if the move adds copies, no more than there were before.
pub(crate) fn counted_replicas(replicas: &[BrokerId], reassignment: Option<&Reassignment>) -> usize {
    reassignment.map_or(replicas.len(), |r| (replicas.len() - r.removing.len()).min(r.original.len()))
}
