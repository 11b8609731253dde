//! Turns a survivor's image into the first one of a new history (docs/internals/recovery.md).
//!
//! The lost nodes may have given out numbers that no survivor has seen. Each number therefore jumps beyond their reach.

use super::groups::Group;
use super::mirrors::{MirrorPartition, Mirrors};
use super::root::Image;
use super::topics::{Partition, Topic};
use crate::command::Command;
use crate::group_change::GroupHeader;
use crate::levels::{LEVEL_FEATURE, Level};
use crate::purges::is_repartition;
use crate::schemas::state::id_after_loss;
use highwater_ids::*;
use highwater_proto::metadata::Recovery;
use highwater_proto::metadata::recovered_partition::Verdict;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The jump of leader epochs, partition epochs, group epochs and the Raft term.
pub(crate) const EPOCH_JUMP: i32 = 10_000;
/// The jump of the Raft index, and so of broker epochs.
const INDEX_JUMP: u64 = 1 << 32;
/// The recoveries that keep the ends of their partitions.
const DETAILED_MAX: usize = 4;

impl Image {
    /// Begins the history of `recovery`, whose topics name the leaders. `voters` are the node ids that voted before.
    ///
    /// All brokers are fenced, and each partition waits for its chosen replica. A cluster without a stored level gets the oldest.
    ///
    /// The purges of `-repartition` topics are forgotten, so Kafka Streams processes those records again. That does not
    /// cover a tiered partition, whose start is part of its entry.
    pub fn recover(&mut self, mut recovery: Recovery, voters: &BTreeSet<BrokerId>) {
        let index = RaftIndex(self.index.0.saturating_add(INDEX_JUMP));
        let Level(level) = self.level();
        self.apply(index, &Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level });
        recovery.index = index.0;
        self.brokers = std::mem::take(&mut self.brokers)
            .into_iter()
            .map(|(id, broker)| (id, super::brokers::Broker { fenced: true, ..broker }))
            .collect();
        self.recover_partitions(&mut recovery);
        self.hold_everything(recovery.at_ms);
        self.groups.groups =
            self.groups.groups.iter().map(|(name, group)| (name.clone(), Arc::new(emptied(group)))).collect();
        self.next_producer_id = recovery.producer_id_base;
        self.mirrors.producer_id_base = recovery.producer_id_base;
        let schemas = Arc::make_mut(&mut self.schemas);
        schemas.next_id_min = id_after_loss(schemas.id_above_all(), recovery.at_ms);

        let recoveries = Arc::make_mut(&mut self.recoveries);
        let earlier_stand_in = recoveries.stand_in;
        let voters = voters.iter().map(|voter| voter.0).filter(|voter| Some(*voter) != earlier_stand_in);
        let mut awaited: BTreeSet<i32> = voters.chain(recoveries.awaited_voters.drain(..)).collect();
        recoveries.stand_in = (!awaited.remove(&recovery.source)).then_some(recovery.source);
        recoveries.awaited_voters = awaited.into_iter().collect();
        recoveries.all.push(recovery);
        recoveries.all.iter_mut().rev().skip(DETAILED_MAX).for_each(|old| old.topics.clear());
    }

    /// Adds a partition, and its topic if need be, that only a checkpoint in the bucket knows.
    pub fn add_unseen_partition(&mut self, (id, name): (TopicId, &str), replicas: Vec<BrokerId>, epoch: LeaderEpoch) {
        let empty = || Arc::new(Topic { id, name: name.to_string(), partitions: Default::default() });
        let partitions = &mut Arc::make_mut(self.topics.entry(id).or_insert_with(empty)).partitions;
        let number = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        partitions.push_back(leaderless(replicas.clone(), None, epoch, PartitionEpoch(epoch.0)));
        self.topic_ids.insert(name.to_string(), id);
        if let Some(promoted) = self.mirrors.topics.get_mut(&id) {
            Arc::make_mut(promoted).partitions.push_back(MirrorPartition { is_writable: true, ..Default::default() });
        }
        self.index_replicas(TopicPartition::new(id, number), &replicas);
    }

    /// Takes over the links and mirrors of a newer checkpoint, whose topics and partitions the image has adopted.
    ///
    /// A survivor that has missed a reversal's cut may still have the tail. Its mirror then stops, and asks for consent
    /// again. A cut at once would leave the log below its recovered end.
    pub fn adopt_mirrors(&mut self, saved: &Mirrors) {
        let revision = self.mirrors.revision.max(saved.revision).saturating_add(1);
        let known =
            std::mem::replace(&mut self.mirrors, Mirrors { revision, topics: Default::default(), ..saved.clone() });
        for (topic, mut mirror) in saved.topics.clone() {
            if self.topic(topic).is_none_or(|it| it.partitions.len() != mirror.partitions.len()) {
                continue;
            }
            for (number, partition) in (0..).zip(Arc::make_mut(&mut mirror).partitions.iter_mut()) {
                let id = TopicPartition::new(topic, number);
                let is_missed = known.partition(id).and_then(|it| it.reversal) != partition.reversal;
                let Some(cut) = partition.reversal.as_mut().filter(|it| is_missed && it.cuts_tail) else { continue };
                cut.cuts_tail = false;
                self.note_fork(id, cut.epoch, Some(cut.common_end));
                if let Some(seal) = &mut partition.seal {
                    seal.end = seal.end.min(cut.common_end);
                }
            }
            self.mirrors.topics.insert(topic, mirror);
        }
    }

    /// Takes over the forks of a newer checkpoint, as far as the image has adopted their partitions and epochs.
    pub fn adopt_forks(&mut self, saved: &[(TopicPartition, LeaderEpoch, Offset)]) {
        for &(id, epoch, offset) in saved {
            if self.partition(id).is_some_and(|partition| epoch <= partition.leader_epoch) {
                self.note_fork(id, epoch, Some(offset));
            }
        }
    }

    /// Lowers the fork of the coming recovery to the high watermark of the chosen log, which ends in `last_epoch`.
    pub fn doubt_recovered_tail(&mut self, id: TopicPartition, last_epoch: LeaderEpoch, high_watermark: Offset) {
        if let Some(epoch) = self.partition(id).map(|state| state.leader_epoch.0.saturating_add(EPOCH_JUMP)) {
            self.note_doubtful_tail(id, LeaderEpoch(epoch), (last_epoch, high_watermark));
        }
    }

    /// Marks a group whose progress may be missing, and adds it if only a checkpoint knows it. Needs level 6.
    pub fn mark_lost_group(&mut self, name: &str, is_share: bool) {
        let header = match is_share {
            true => GroupHeader::Share { epoch: 0, tenure: 0, topics_hash: 0, is_whole: true },
            false => GroupHeader::Classic {
                protocol_type: "consumer".into(),
                protocol: None,
                generation: 0,
                leader: None,
                is_whole: true,
            },
        };
        self.groups.groups.entry(name.to_string()).or_insert_with(|| Arc::new(Group::new(header)));
        self.history.lost_progress.insert(name.to_string(), 0);
    }

    fn recover_partitions(&mut self, recovery: &mut Recovery) {
        let lost: Vec<BrokerId> = recovery.lost.iter().map(|node| BrokerId(node.id)).collect();
        self.replicas_on.clear();
        for (id, old) in self.topics.clone() {
            let mut judged =
                recovery.topics.get_mut(&id.to_string()).into_iter().flat_map(|topic| &mut topic.partitions);
            let mut topic = Topic { partitions: Default::default(), ..Topic::clone(&old) };
            for (number, old) in (0..).zip(&old.partitions) {
                let leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(EPOCH_JUMP));
                let (partition, judged) = (TopicPartition::new(id, number), judged.next());
                self.note_fork(partition, leader_epoch, judged.as_deref().map(|judged| Offset(judged.end)));
                // A group may have made its first commit in a partition after the last contact.
                if judged.as_deref().is_none_or(|judged| judged.verdict() != Verdict::Complete) {
                    self.note_lost_progress(partition);
                }
                // A job's purge counts records as done, but the surviving logs may lack their results.
                if is_repartition(&topic.name) {
                    self.purges.0.remove(&partition);
                }
                let chosen = judged.and_then(|judged| {
                    judged.leader_epoch = leader_epoch.0;
                    judged.leader.map(BrokerId)
                });
                let replicas = without_move(old, chosen, &lost);
                self.index_replicas(partition, &replicas);
                let partition_epoch = PartitionEpoch(old.partition_epoch.0.saturating_add(EPOCH_JUMP));
                topic.partitions.push_back(leaderless(replicas, chosen, leader_epoch, partition_epoch));
            }
            self.topics.insert(id, Arc::new(topic));
        }
    }
}

fn leaderless(
    replicas: Vec<BrokerId>,
    chosen: Option<BrokerId>,
    epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
) -> Partition {
    Partition {
        replicas,
        isr: Vec::from_iter(chosen),
        elr: Vec::new(),
        leader: None,
        leader_epoch: epoch,
        partition_epoch,
        unclean_epoch: Some(epoch),
        reassignment: None,
    }
}

/// Returns the replicas from before a move. A chosen replica that the move was adding takes the place of a lost one.
fn without_move(partition: &Partition, chosen: Option<BrokerId>, lost: &[BrokerId]) -> Vec<BrokerId> {
    let mut replicas = partition.original().to_vec();
    if let Some(chosen) = chosen.filter(|chosen| !replicas.contains(chosen)) {
        match replicas.iter_mut().rev().find(|replica| lost.contains(replica)) {
            Some(replica) => *replica = chosen,
            None => replicas.push(chosen),
        }
    }
    replicas
}

/// Returns the group without its members, which join again.
fn emptied(group: &Group) -> Group {
    let epoch = group.header.epoch().saturating_add(EPOCH_JUMP);
    let jumped = |number: u64| number.saturating_add(EPOCH_JUMP.unsigned_abs().into());
    let header = match group.header.clone() {
        GroupHeader::Classic { protocol_type, .. } => {
            GroupHeader::Classic { protocol_type, protocol: None, generation: epoch, leader: None, is_whole: true }
        }
        GroupHeader::Consumer { topics_hash, assignor, .. } => {
            GroupHeader::Consumer { epoch, assignment_epoch: epoch, topics_hash, assignor, is_whole: true }
        }
        GroupHeader::Share { tenure, topics_hash, .. } => {
            GroupHeader::Share { epoch, tenure: jumped(tenure), topics_hash, is_whole: true }
        }
        GroupHeader::Streams { topology, targets_hash, .. } => {
            let topology = if group.topology().is_some() { topology } else { Vec::new() };
            GroupHeader::Streams { epoch, topology, targets_hash, shutdown_by: None, is_whole: true }
        }
    };
    let kept = group.blobs.iter().filter(|(id, _)| header.blobs().contains(id));
    let blobs = kept.map(|(id, blob)| (*id, super::groups::Blob { references: 0, ..blob.clone() })).collect();
    Group {
        revision: jumped(group.revision),
        header,
        members: Default::default(),
        blobs,
        history: group.history.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::metadata::StoredPurge;

    #[test]
    fn a_survivor_repeats_the_purges_of_operators_but_not_those_of_jobs() {
        let mut image = Image::default();
        let partitions = [(1, "orders"), (2, "job-repartition")].map(|(number, name)| {
            let id = TopicPartition::new(TopicId(uuid::Uuid::from_u128(number)), 0);
            image.add_unseen_partition((id.topic, name), vec![BrokerId(1)], LeaderEpoch(0));
            image.purges.add(id, &StoredPurge { offset: 10, ..StoredPurge::default() });
            id
        });
        image.recover(Recovery::default(), &BTreeSet::new());
        assert_eq!(partitions.map(|id| image.purges.of(id).len()), [1, 0]);
    }
}
