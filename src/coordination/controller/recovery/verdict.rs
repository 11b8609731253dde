//! Chooses the replica whose log becomes a partition's history, and says what is left of the acknowledged records.

use highwater_ids::BrokerId;
use highwater_metadata::image::topics::Partition;
use highwater_proto::cluster::ReplicaEnds;
use highwater_proto::metadata::RecoveredPartition;
use highwater_proto::metadata::recovered_partition::Verdict;

/// The log of a replica on a surviving node.
#[derive(Clone, Copy, Debug)]
pub(super) struct SurvivingReplica {
    pub broker: BrokerId,
    pub ends: ReplicaEnds,
    /// The topic counts records in the page cache, and the machine has lost it.
    pub has_lost_page_cache: bool,
}

impl SurvivingReplica {
    /// Whether the log still has every record that the replica has acknowledged.
    fn is_intact(&self) -> bool {
        !self.has_lost_page_cache && !self.ends.may_have_lost_writes && self.ends.damaged_from.is_none()
    }
}

/// Judges one partition. `replicas` are in the order of preference, and the bucket has the records below `tiered_end`.
///
/// The verdict rests only on intact replicas in the known ISR or ELR.
pub(super) fn judge(
    partition: &Partition,
    min_isr: usize,
    tiered_end: i64,
    replicas: &[SurvivingReplica],
) -> RecoveredPartition {
    let Some(leader) = choose(partition, replicas) else {
        let verdict = Verdict::Lost.into();
        return RecoveredPartition { verdict, end: tiered_end, missing_from: tiered_end, ..Default::default() };
    };
    let intact = || replicas.iter().filter(|replica| replica.is_intact()).map(|replica| replica.broker);
    let is_in_sync = intact().any(|broker| partition.isr.contains(&broker));
    let (verdict, missing_from) = if is_in_sync && partition.replicas.len() - intact().count() < min_isr {
        // The lost replicas were too few to acknowledge a record among themselves.
        (Verdict::Complete, 0)
    } else if is_in_sync || intact().any(|broker| partition.elr.contains(&broker)) {
        // Afterwards the lost nodes may have taken the survivor out of the ISR, and gone on without it.
        (Verdict::CompleteUntilLastContact, 0)
    } else {
        (Verdict::MayBeMissing, certain_end(partition, &leader).max(tiered_end))
    };
    let end = leader.ends.end.max(tiered_end);
    RecoveredPartition { verdict: verdict.into(), leader: Some(leader.broker.0), end, missing_from, leader_epoch: 0 }
}

/// Returns the longest log. A replica outside of the known ISR counts too, because it may have joined one that no
/// survivor has heard of.
///
/// Damaged and overruled logs count only if there is no other.
fn choose(partition: &Partition, replicas: &[SurvivingReplica]) -> Option<SurvivingReplica> {
    let is_sound =
        |replica: &&SurvivingReplica| replica.ends.damaged_from.is_none() && !is_overruled(partition, replica);
    let mut candidates: Vec<_> = replicas.iter().filter(is_sound).collect();
    if candidates.is_empty() {
        candidates = replicas.iter().collect();
    }
    // A log that retention has emptied has no last epoch, but its offsets are taken.
    let committed_end = candidates.iter().map(|replica| replica.ends.high_watermark.min(replica.ends.end)).max()?;
    let complete = candidates.into_iter().filter(|replica| replica.ends.end >= committed_end);
    complete.rev().max_by_key(|replica| (replica.ends.last_epoch, replica.ends.end)).copied()
}

/// Whether an unclean election may have given up records of this log.
fn is_overruled(partition: &Partition, replica: &SurvivingReplica) -> bool {
    let is_counted = partition.isr.contains(&replica.broker) || partition.elr.contains(&replica.broker);
    !is_counted && partition.unclean_epoch.is_some_and(|unclean| replica.ends.last_epoch < unclean.0)
}

/// Returns the offset below which the log has exactly the acknowledged records.
fn certain_end(partition: &Partition, replica: &SurvivingReplica) -> i64 {
    let ends = replica.ends;
    let agreed = if is_overruled(partition, replica) {
        ends.start
    } else if ends.last_epoch >= partition.leader_epoch.0 {
        ends.end
    } else {
        // Above its high watermark the log may hold records that a later leader has replaced.
        ends.high_watermark.clamp(ends.start.min(ends.end), ends.end)
    };
    // A transaction whose marker is missing is aborted, even if it was committed.
    [ends.first_open, ends.damaged_from].into_iter().flatten().fold(agreed, i64::min)
}
