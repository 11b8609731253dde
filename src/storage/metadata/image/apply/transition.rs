//! The next state of one partition: pure decisions over its present state and the brokers in the image (replication.md,
//! rules 7, 8, 9, 11, 12, 17).
//!
//! A [`Decision`] names the next ISR and leader. [`apply_decision`] derives the ELR and the epochs from them.

use crate::image::Image;
use crate::image::topics::{Partition, Reassignment, counted_replicas};
use highwater_ids::*;
use highwater_platform::simulated;

/// The next state of a partition, as decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub isr: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    /// Replicas that lost their data. They may not stay eligible.
    pub lost: Vec<BrokerId>,
    /// The leader was chosen outside ISR and ELR, so other replicas may hold records that its log does not have.
    pub unclean: bool,
    /// The only copy lost its unsynced records. As after an unclean election, other replicas may hold records that its
    /// log does not have.
    pub unsynced_lost: bool,
    /// A new replica set. `isr` and `leader` are members of it.
    pub replicas: Option<ReplicaSet>,
    /// Begins a new leader epoch even if the leader stays, so that its knowledge of its followers no longer counts.
    pub begins_epoch: bool,
    /// The leader has read the records in the bucket that only leaving replicas have, so a move may complete.
    pub is_bucket_checked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaSet {
    pub replicas: Vec<BrokerId>,
    pub reassignment: Option<Box<Reassignment>>,
}

impl Decision {
    pub(crate) fn new(isr: Vec<BrokerId>, leader: Option<BrokerId>) -> Decision {
        Decision {
            isr,
            leader,
            lost: Vec::new(),
            unclean: false,
            unsynced_lost: false,
            replicas: None,
            begins_epoch: false,
            is_bucket_checked: false,
        }
    }
}

/// Returns the partition after a decision. `min_isr` gives the effective minimum ISR for a replica count.
///
/// Rule 8: an ISR that reaches the minimum empties the ELR. Below the minimum, replicas that were in sync or eligible
/// stay eligible, unless they lost their data.
///
/// A changed leader, even to none, begins a new leader epoch. So does a replica that leaves the set: it may be added
/// again later with an empty log, and a delayed fetch of its old log must not count then.
pub(crate) fn apply_decision(old: &Partition, next: Decision, min_isr: impl Fn(usize) -> usize) -> Partition {
    let ReplicaSet { replicas, reassignment } = next.replicas.unwrap_or_else(|| replica_set_of(old));
    let min_isr = min_isr(counted_replicas(&replicas, reassignment.as_deref()));
    let in_order = |keep: &dyn Fn(BrokerId) -> bool| replicas.iter().copied().filter(|b| keep(*b)).collect();
    let isr: Vec<BrokerId> = in_order(&|b| next.isr.contains(&b));
    assert_eq!(isr.len(), next.isr.len(), "an ISR holds replicas only, each once");
    assert!(next.leader.is_none_or(|leader| isr.contains(&leader)), "a leader is in its ISR");
    let elr: Vec<BrokerId> = if isr.len() >= min_isr || next.unclean {
        Vec::new()
    } else {
        in_order(&|b| (old.elr.contains(&b) || old.isr.contains(&b)) && !isr.contains(&b) && !next.lost.contains(&b))
    };
    let someone_left = old.replicas.iter().any(|b| !replicas.contains(b));
    let begins_epoch = next.begins_epoch && next.leader.is_some();
    let new_epoch = next.leader != old.leader || next.unclean || someone_left || begins_epoch;
    let leader_epoch = if new_epoch { old.leader_epoch.next() } else { old.leader_epoch };
    // Nobody appends in an epoch without a leader, so all records are of older epochs than this one.
    assert!(!next.unsynced_lost || next.leader.is_none(), "a replica that lost its unsynced records does not lead yet");
    let unclean_epoch = if next.unclean || next.unsynced_lost { Some(leader_epoch) } else { old.unclean_epoch };
    let changed = unclean_epoch != old.unclean_epoch
        || new_epoch
        || isr != old.isr
        || elr != old.elr
        || replicas != old.replicas
        || reassignment != old.reassignment;
    Partition {
        replicas,
        isr,
        elr,
        leader: next.leader,
        leader_epoch,
        partition_epoch: if changed { old.partition_epoch.next() } else { old.partition_epoch },
        unclean_epoch,
        reassignment,
    }
}

pub(crate) fn replica_set_of(partition: &Partition) -> ReplicaSet {
    ReplicaSet { replicas: partition.replicas.clone(), reassignment: partition.reassignment.clone() }
}

/// Returns the first broker of `from` that may lead. A draining one is chosen only where no other may.
pub(crate) fn elect(from: impl Iterator<Item = BrokerId> + Clone, image: &Image) -> Option<BrokerId> {
    let mut active = from.filter(|b| image.is_active(*b));
    active.clone().find(|b| !image.is_draining(*b)).or_else(|| active.next())
}

/// Decides after brokers were fenced. `lost` names those of them that came back without their data.
///
/// - In-sync replicas that are alive remain. If the leader is not among them, the first in replica order leads.
/// - If none of them can lead, a live eligible replica leads alone.
/// - Otherwise the replicas that were in sync last stay in the ISR without a leader, because each holds all acked
///   records.
///
/// If the last members of the ISR are fenced in one step, all of them stay in it, because nothing was acked after the
/// first of them left. Only lost data empties an ISR.
pub(crate) fn on_fenced(old: &Partition, lost: &[BrokerId], image: &Image) -> Decision {
    let kept = |b: &BrokerId| !lost.contains(b);
    let remaining: Vec<BrokerId> = old.isr.iter().copied().filter(kept).filter(|b| image.is_alive(*b)).collect();
    let first =
        |of: &[BrokerId]| elect(old.replicas.iter().copied().filter(|b| of.contains(b) && !lost.contains(b)), image);
    let staying = old.leader.filter(|leader| remaining.contains(leader));
    let mut next = if let Some(leader) = staying.or_else(|| first(&remaining)) {
        Decision::new(remaining, Some(leader))
    } else if let Some(leader) = first(&old.elr) {
        simulated::reached("election from the ELR");
        Decision::new(vec![leader], Some(leader))
    } else if remaining.is_empty() {
        Decision::new(old.isr.iter().copied().filter(kept).collect(), None)
    } else {
        // These replicas are alive but shutting down. They hold the data but may not lead, so they stay in the ISR and
        // can lead when they are back.
        Decision::new(remaining, None)
    };
    next.lost = lost.to_vec();
    next
}

/// Decides after `broker` was unfenced. If nobody leads and the broker is in the ISR, it leads, and the ISR keeps its
/// live members. If the broker is in the ELR, it leads alone. The other replicas go to the ELR.
pub(crate) fn elect_returned(old: &Partition, broker: BrokerId, image: &Image) -> Option<Decision> {
    if old.leader.is_some() {
        return None;
    }
    if old.isr.contains(&broker) {
        let isr = old.isr.iter().copied().filter(|b| image.is_alive(*b)).collect();
        return Some(Decision::new(isr, Some(broker)));
    }
    old.elr.contains(&broker).then(|| {
        simulated::reached("election from the ELR");
        Decision::new(vec![broker], Some(broker))
    })
}

/// Decides after `broker` began to shut down. It hands its leadership to another in-sync replica, and leaves the ISR if
/// the others are enough without it. If no other replica is in sync, it leads until it is fenced.
pub(crate) fn hand_over(old: &Partition, broker: BrokerId, min_isr: usize, image: &Image) -> Option<Decision> {
    if !old.isr.contains(&broker) {
        return None;
    }
    let others: Vec<BrokerId> = old.isr.iter().copied().filter(|b| *b != broker).collect();
    let leader = if old.leader == Some(broker) {
        let next_leader = elect(old.replicas.iter().copied().filter(|b| others.contains(b)), image);
        Some(next_leader.unwrap_or(broker))
    } else {
        old.leader
    };
    let leaves = leader.is_some_and(|leader| leader != broker) && others.len() >= min_isr;
    Some(Decision::new(if leaves { others } else { old.isr.clone() }, leader))
}

/// Decides after the draining of `broker` began. Another in-sync replica leads, if there is one that may lead and is
/// not draining too. The ISR stays as it is.
pub(crate) fn drain(old: &Partition, broker: BrokerId, image: &Image) -> Option<Decision> {
    if old.leader != Some(broker) {
        return None;
    }
    let in_sync = old.replicas.iter().copied().filter(|b| *b != broker && old.isr.contains(b));
    let next_leader = elect(in_sync, image).filter(|b| !image.is_draining(*b))?;
    Some(Decision::new(old.isr.clone(), Some(next_leader)))
}

/// Decides after `broker` found its copy damaged. It leaves ISR and ELR, and hands its leadership to an in-sync
/// replica, or else to a live eligible one. A new leader epoch begins in any case. Otherwise the leader could take the
/// damaged follower back into the ISR on its old knowledge, before the damage is repaired. Returns `None` if no other
/// replica holds all acked records.
pub(crate) fn damaged(old: &Partition, broker: BrokerId, image: &Image) -> Option<Decision> {
    let others: Vec<BrokerId> = old.isr.iter().copied().filter(|b| *b != broker).collect();
    let first = |of: &[BrokerId]| elect(old.replicas.iter().copied().filter(|b| of.contains(b)), image);
    let eligible: Vec<BrokerId> = old.elr.iter().copied().filter(|b| *b != broker).collect();
    let (isr, leader) = match old.leader {
        Some(leader) if leader != broker => (others, Some(leader)),
        Some(_) => match first(&others) {
            Some(next_leader) => (others, Some(next_leader)),
            None => first(&eligible).map(|next_leader| (vec![next_leader], Some(next_leader)))?,
        },
        // Without a leader, the first of the other replicas that comes back leads.
        None if others.is_empty() && eligible.is_empty() => return None,
        None => (others, None),
    };
    Some(Decision { lost: vec![broker], begins_epoch: true, ..Decision::new(isr, leader) })
}

/// Decides after the leader could not open its log for now. It hands over like a damaged one, but stays eligible. The
/// search begins behind it, so that two such replicas do not keep a third from leading.
pub(crate) fn resigned(old: &Partition, image: &Image) -> Option<Decision> {
    let (before, from_leader) = old.replicas.split_at(old.replicas.iter().position(|b| Some(*b) == old.leader)?);
    let first = |of: &[BrokerId]| {
        from_leader[1..].iter().chain(before).copied().find(|b| of.contains(b) && image.is_active(*b))
    };
    let others = old.isr.iter().copied().filter(|b| Some(*b) != old.leader).collect();
    let in_sync = first(&old.isr).map(|leader| Decision::new(others, Some(leader)));
    in_sync.or_else(|| first(&old.elr).map(|leader| Decision::new(vec![leader], Some(leader))))
}

/// Decides after `broker` lost its copy with a log folder. As [`damaged`], but if no other replica can take over, the
/// partition has no leader (rule 11).
pub(crate) fn lost(old: &Partition, broker: BrokerId, image: &Image) -> Option<Decision> {
    damaged(old, broker, image).or_else(|| Some(on_fenced(old, &[broker], image)))
}

/// Decides on a `leader` that an operator or the controller chose. Returns `None` unless the choice is clean: the
/// replica is in the ISR, or in the ELR of a partition without a leader.
pub(crate) fn choose(old: &Partition, leader: BrokerId, image: &Image) -> Option<Decision> {
    match old.leader {
        Some(_) => old.isr.contains(&leader).then(|| Decision::new(old.isr.clone(), Some(leader))),
        None => elect_returned(old, leader, image),
    }
}
