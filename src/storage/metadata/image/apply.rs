//! `apply`: a command turns one image into the next, deterministically.

mod access;
mod brokers;
mod bucket;
mod configs;
mod cutover;
mod damage;
mod elections;
mod groups;
mod history;
mod isr;
mod leaders;
#[cfg(test)]
mod mirror_stories;
mod mirrors;
mod moving;
#[cfg(test)]
mod moving_stories;
#[cfg(test)]
mod power_stories;
#[cfg(test)]
mod properties;
mod reassignments;
mod sections;
mod sets;
#[cfg(test)]
mod stories;
mod tiers;
mod topics;
mod transition;
#[cfg(test)]
mod world;

use super::Image;
use crate::command::{Answer, Command, ElectionReason, MetadataError};
use crate::event::Event;
use highwater_ids::*;
use std::sync::Arc;
use transition::{Decision, apply_decision, damaged, lost};

/// The result of applying one command.
pub struct Applied {
    pub answer: Answer,
    pub events: Vec<Event>,
}

impl Image {
    /// Applies the command committed at `index`. Reads nothing but `self` and the command.
    ///
    /// A refused command changes nothing but `index`. A command with several items may be refused in part.
    pub fn apply(&mut self, index: RaftIndex, command: &Command) -> Applied {
        self.index = index;
        let mut change = Change { image: self, index, events: Vec::new() };
        let answer = match command {
            Command::RegisterBroker(registration) => change.register(registration),
            Command::FenceBrokers { brokers, reason } => change.fence(brokers, *reason),
            Command::UnfenceBroker { broker, epoch } => change.unfence(*broker, *epoch),
            Command::BeginShutdown { broker, epoch } => change.begin_shutdown(*broker, *epoch),
            Command::UnregisterBroker { broker } => change.unregister(*broker),
            Command::CreateTopics { topics } => Ok(change.create_topics(topics)),
            Command::DeleteTopics { topics } => Ok(change.delete_topics(topics)),
            Command::CreatePartitions { topics } => Ok(change.create_partitions(topics)),
            Command::AlterIsr { broker, epoch, proposals } => change.alter_isr(*broker, *epoch, proposals),
            Command::ElectLeaders { elections } => Ok(change.elect_leaders(elections)),
            Command::SetConfigs { changes } => Ok(change.set_configs(changes)),
            Command::AllocateProducerIds { broker, epoch, count } => {
                change.allocate_producer_ids(*broker, *epoch, *count)
            }
            Command::ChangeGroups { changes } => Ok(change.change_groups(changes)),
            Command::FinalizeFeature { name, level } => Ok(change.finalize_feature(name, *level)),
            Command::FormCluster { cluster_id } => change.form_cluster(*cluster_id),
            Command::AlterReassignments { changes } => Ok(change.alter_reassignments(changes)),
            Command::SetDraining { broker, draining } => change.set_draining(*broker, *draining),
            Command::ReportDamage { broker, epoch, reports } => change.report_damage(*broker, *epoch, reports, damaged),
            Command::ReportLoss { broker, epoch, reports } => change.report_damage(*broker, *epoch, reports, lost),
            Command::ChangeBucket(bucket_change) => change.change_bucket(bucket_change),
            Command::ChangeAccess { changes } => Ok(change.change_access(changes)),
            Command::ChangeMirrors { changes } => Ok(change.change_mirrors(changes)),
            Command::CreateMirrorTopics { link, topics, at_ms } => {
                Ok(change.create_mirror_topics(link, topics, *at_ms))
            }
            Command::GrowMirrorTopics { topics } => Ok(change.grow_mirror_topics(topics)),
            Command::CommitTier { broker, changes } => Ok(change.commit_tier(*broker, changes)),
            Command::Change(encoded) => change.change(encoded),
        };
        let events = change.events;
        Applied { answer: answer.unwrap_or_else(Answer::Refused), events }
    }
}

/// One command being applied: the image it changes and the events so far.
struct Change<'a> {
    image: &'a mut Image,
    index: RaftIndex,
    events: Vec<Event>,
}

impl Change<'_> {
    /// Checks that the broker is registered under exactly this epoch.
    fn check_epoch(&self, broker: BrokerId, given: BrokerEpoch) -> Result<(), MetadataError> {
        let current = self.image.brokers.get(&broker).ok_or(MetadataError::UnknownBroker(broker))?.epoch;
        if current == given { Ok(()) } else { Err(MetadataError::StaleBrokerEpoch { broker, given, current }) }
    }

    /// Gives a partition the state that `decide` returns, works out its ELR and epochs, and records an event for each
    /// change. If `decide` returns `None`, the partition stays as it is.
    fn change_partition(
        &mut self,
        partition_id: TopicPartition,
        reason: ElectionReason,
        decide: impl FnOnce(&Image, &str, &super::topics::Partition) -> Option<Decision>,
    ) {
        let Some(topic) = self.image.topics.get(&partition_id.topic) else { return };
        let Some(old) = self.image.partition(partition_id) else { return };
        let Some(next) = decide(self.image, &topic.name, old) else { return };
        let min_isr = |replicas| self.image.effective_min_isr(&topic.name, replicas);
        let (chosen, began) = (next.leader, next.replicas.is_some());
        let next = match moving::needs_bucket_check(partition_id, old, &next, self.image) {
            true => next,
            false => moving::complete(old, next, self.image, min_isr),
        };
        let new = apply_decision(old, next, min_isr);
        if new == *old {
            return;
        }
        let (name, old) = (topic.name.clone(), old.clone());
        self.record_move_events(partition_id, &name, &old, &new, began);
        // A move that completes may choose another leader than the command, or begin an epoch under the same leader.
        let stays = new.leader == old.leader && new.replicas != old.replicas;
        let reason = if new.leader != chosen || stays { ElectionReason::Reassigned } else { reason };
        if new.leader_epoch != old.leader_epoch {
            self.events.push(Event::LeaderElected {
                partition: partition_id,
                topic: name.clone(),
                old: old.leader,
                new: new.leader,
                epoch: new.leader_epoch,
                reason,
            });
        }
        if new.isr != old.isr || new.elr != old.elr {
            self.events.push(Event::IsrChanged {
                partition: partition_id,
                topic: name,
                old: old.isr.clone(),
                new: new.isr.clone(),
                elr: new.elr.clone(),
                epoch: new.partition_epoch,
            });
        }
        if new.unclean_epoch != old.unclean_epoch {
            self.image.note_fork(partition_id, new.leader_epoch, None);
            self.image.note_lost_progress(partition_id);
        }
        if new.leader_epoch != old.leader_epoch {
            self.image.settle_doubtful_tails(partition_id, &new);
        }
        let unindexed: Vec<BrokerId> = old.replicas.iter().copied().filter(|b| !new.replicas.contains(b)).collect();
        self.image.unindex_replicas(partition_id, &unindexed);
        if new.replicas.iter().any(|b| !old.replicas.contains(b)) {
            self.image.index_replicas(partition_id, &new.replicas);
        }
        let topic = self.image.topics.get_mut(&partition_id.topic).expect("the topic was found above");
        let number = usize::try_from(partition_id.partition).expect("the partition was found above");
        Arc::make_mut(topic).partitions.set(number, new);
    }

    /// The partitions of a broker, as they are before any of them changes.
    fn partitions_on(&self, broker: BrokerId) -> impl Iterator<Item = TopicPartition> + use<> {
        self.image.replicas_on.get(&broker).cloned().unwrap_or_default().into_iter()
    }
}
