//! How a partition moves to other replicas: pure decisions (replication.md, rule 12, KIP-455).
//!
//! ```text
//! begin ─→ replicas = target, then those to leave ─→ the added ones fetch and join the ISR ─→ complete: the target
//!                                                └─→ cancel: the original replicas
//! ```

use super::transition::{Decision, ReplicaSet, elect, replica_set_of};
use crate::command::MetadataError;
use crate::image::Image;
use crate::image::topics::{Partition, Reassignment, in_sync_to_complete};
use crate::levels::Feature;
use highwater_ids::*;
use std::collections::BTreeSet;

/// Begins a move to `target`, even while an earlier move is under way. Replicas that the earlier move added and that
/// the target lacks leave at once. If they are in sync or eligible, they leave at the end.
pub(crate) fn begin(old: &Partition, target: &[BrokerId], image: &Image) -> Result<Decision, MetadataError> {
    let wrong = |why: String| Err(MetadataError::InvalidAssignment(why));
    if target.is_empty() {
        return wrong("a partition needs at least one replica".into());
    }
    if target.iter().collect::<BTreeSet<_>>().len() != target.len() {
        return wrong("the replicas name a broker twice".into());
    }
    let original = old.original().to_vec();
    if let Some(unknown) = target.iter().find(|b| !image.brokers.contains_key(*b) && !original.contains(b)) {
        return Err(MetadataError::UnknownBroker(*unknown));
    }
    let counts = |b: &BrokerId| original.contains(b) || old.isr.contains(b) || old.elr.contains(b);
    let removing: Vec<BrokerId> = old.replicas.iter().copied().filter(|b| !target.contains(b) && counts(b)).collect();
    let adding: Vec<BrokerId> = target.iter().copied().filter(|b| !original.contains(b)).collect();
    let replicas = target.iter().chain(&removing).copied().collect();
    let reassignment = Some(Box::new(Reassignment { original, adding, removing }));
    Ok(Decision { replicas: Some(ReplicaSet { replicas, reassignment }), ..Decision::new(old.isr.clone(), old.leader) })
}

/// Cancels a move: the replicas from before it are restored at once.
///
/// Refused if none of them is in the ISR, or in the ELR where the ISR is empty. Then only the replicas that the move
/// added hold all acked records, and their folders would be removed.
pub(crate) fn cancel(old: &Partition, image: &Image) -> Result<Decision, MetadataError> {
    let Some(reassignment) = &old.reassignment else { return Err(MetadataError::NoReassignment) };
    let replicas = reassignment.original.clone();
    let isr: Vec<BrokerId> = old.isr.iter().copied().filter(|b| replicas.contains(b)).collect();
    let refused = || {
        Err(MetadataError::InvalidAssignment(
            "none of the original replicas is in sync: going back would lose acknowledged records; wait until one is, or \
             let the move complete"
                .into(),
        ))
    };
    let holders = if old.isr.is_empty() { &old.elr } else { &old.isr };
    if !holders.is_empty() && !holders.iter().any(|b| replicas.contains(b)) {
        return refused();
    }
    let leader = match old.leader {
        Some(leader) if isr.contains(&leader) => Some(leader),
        Some(_) => match elect(replicas.iter().copied().filter(|b| isr.contains(b)), image) {
            Some(next_leader) => Some(next_leader),
            None => return refused(),
        },
        None => None,
    };
    Ok(Decision { replicas: Some(ReplicaSet { replicas, reassignment: None }), ..Decision::new(isr, leader) })
}

/// Whether only the leader's report may complete the move. A new replica of a tiered partition begins at the tiered end,
/// so one that leaves may have the last good copy of older records.
pub(crate) fn needs_bucket_check(id: TopicPartition, old: &Partition, next: &Decision, image: &Image) -> bool {
    let reassignment = next.replicas.as_ref().map_or(&old.reassignment, |set| &set.reassignment);
    !next.is_bucket_checked
        && reassignment.as_ref().is_some_and(|reassignment| !reassignment.removing.is_empty())
        && image.allows(Feature::TierNotes)
        && image.tiers.partitions.get(&id).is_some_and(|entry| entry.has_records())
}

impl Image {
    /// Whether the partition's move waits only for its leader's check of the bucket.
    pub fn awaits_bucket_check(&self, id: TopicPartition) -> bool {
        let is_needed = |old: &Partition| needs_bucket_check(id, old, &Decision::new(Vec::new(), None), self);
        self.partition(id).is_some_and(is_needed) && self.is_move_ready(id)
    }

    /// Whether the partition's move has all replicas in sync that it needs to complete.
    pub fn is_move_ready(&self, id: TopicPartition) -> bool {
        let (Some(topic), Some(old)) = (self.topic(id.topic), self.partition(id)) else { return false };
        let min_isr = |replicas| self.effective_min_isr(&topic.name, replicas);
        complete(old, Decision::new(old.isr.clone(), old.leader), self, min_isr).replicas.is_some()
    }
}

/// Completes the move if `next` allows it, and otherwise returns `next` as it is. A move is complete when:
/// - every added replica is in sync;
/// - the target has as many in-sync replicas as the original set, or all of its own are in sync;
/// - these are at least the minimum ISR, and one of them can lead.
pub(crate) fn complete(old: &Partition, next: Decision, image: &Image, min_isr: impl Fn(usize) -> usize) -> Decision {
    let set = next.replicas.clone().unwrap_or_else(|| replica_set_of(old));
    let (Some(reassignment), Some(leader), false) = (&set.reassignment, next.leader, next.unclean) else { return next };
    let target: Vec<BrokerId> = set.replicas.iter().copied().filter(|b| !reassignment.removing.contains(b)).collect();
    let isr: Vec<BrokerId> = next.isr.iter().copied().filter(|b| target.contains(b)).collect();
    let in_sync_before = next.isr.iter().filter(|b| reassignment.original.contains(b)).count();
    let enough = isr.len() >= in_sync_to_complete(target.len(), in_sync_before, min_isr(target.len()));
    if !enough || !reassignment.adding.iter().all(|b| isr.contains(b)) {
        return next;
    }
    let leader = if isr.contains(&leader) {
        Some(leader)
    } else {
        elect(target.iter().copied().filter(|b| isr.contains(b)), image)
    };
    if leader.is_none() {
        return next;
    }
    Decision { isr, leader, replicas: Some(ReplicaSet { replicas: target, reassignment: None }), ..next }
}
