//! Commands that move the writes of a topic between two clusters: promotion, failover and reversal.
//!
//! A partition takes writes only after its leader has *sealed* it. The leader then appends nothing more from the
//! source, and every in-sync replica has the records below the seal. So the stored end is the true one.

use super::Change;
use super::mirrors::{floor_above, is_before_cutover, refused};
use crate::command::{ElectionReason, MetadataError};
use crate::event::Event;
use crate::group_partition::has_fixed_partitions;
use crate::image::mirrors::*;
use crate::levels::Feature;
use crate::mirror_change::{LeaderReport, ReversedTopic, TopicOrigin};
use highwater_ids::*;
use std::sync::Arc;

impl Change<'_> {
    pub(super) fn begin_promotion(&mut self, link: &str, topics: &[TopicId]) -> Result<(), MetadataError> {
        let selected = self.select(link, topics, "promoted", is_before_cutover)?;
        selected.iter().try_for_each(|id| self.check_complete(*id))?;
        selected.into_iter().for_each(|id| self.set_state(id, MirrorState::Promoting));
        Ok(())
    }

    pub(super) fn cancel_promotion(&mut self, link: &str, topics: &[TopicId]) -> Result<(), MetadataError> {
        for id in self.select(link, &[], "resumed", |state| *state == MirrorState::Promoting)? {
            if topics.is_empty() || topics.contains(&id) {
                self.set_state(id, MirrorState::Mirroring);
            }
        }
        Ok(())
    }

    fn check_complete(&self, id: TopicId) -> Result<(), MetadataError> {
        let topic = self.image.mirrors.topics.get(&id).ok_or(MetadataError::UnknownTopic)?;
        topic.obstacle(&self.name_of(id)).map_or(Ok(()), refused)
    }

    pub(super) fn promote(&mut self, link: &str, topics: &[(TopicId, u64)]) -> Result<(), MetadataError> {
        let promoted = MirrorState::Promoted { by_failover: false };
        let ids: Vec<TopicId> = topics.iter().map(|(id, _)| *id).collect();
        self.select(link, &ids, "promoted", |state| *state == MirrorState::Promoting || *state == promoted)?;
        let mut due = Vec::new();
        for (id, revision) in topics {
            let Some(topic) = self.image.mirrors.topics.get(id).filter(|topic| !topic.is_promoted()) else { continue };
            self.check_complete(*id)?;
            if topic.revision != *revision || !self.partitions_of(*id).all(|partition| self.has_seal(partition)) {
                return refused(format!("topic '{}' changed during its promotion; promote again", self.name_of(*id)));
            }
            due.push(*id);
        }
        for id in due {
            self.partitions_of(id).for_each(|partition| self.allow_writes(partition));
            self.set_state(id, promoted.clone());
        }
        Ok(())
    }

    pub(super) fn begin_failover(&mut self, link: &str, topics: &[TopicId]) -> Result<(), MetadataError> {
        for id in self.select(link, topics, "failed over", |_| true)? {
            if !self.image.mirrors.topics.get(&id).is_some_and(|topic| is_before_cutover(&topic.state)) {
                continue;
            }
            self.set_state(id, MirrorState::FailingOver);
            for partition in self.partitions_of(id) {
                if self.has_seal(partition) {
                    self.allow_writes(partition);
                } else {
                    self.edit_partition(partition, MirrorPartition::unseal);
                }
            }
            self.finish_failover(id);
        }
        Ok(())
    }

    fn finish_failover(&mut self, id: TopicId) {
        if self
            .image
            .mirrors
            .topics
            .get(&id)
            .is_some_and(|topic| topic.partitions.iter().rev().all(|one| one.is_writable))
        {
            self.set_state(id, MirrorState::Promoted { by_failover: true });
        }
    }

    pub(super) fn note_report(
        &mut self,
        id: TopicPartition,
        given: LeaderEpoch,
        attempt: u32,
        report: LeaderReport,
    ) -> Result<(), MetadataError> {
        let current = self.image.partition(id).ok_or(MetadataError::UnknownPartition)?.leader_epoch;
        if given != current {
            return Err(MetadataError::StaleLeaderEpoch { given, current });
        }
        let topic = self.image.mirrors.topics.get(&id.topic).ok_or(MetadataError::UnknownTopic)?.clone();
        if !self.image.mirrors.partition(id).is_some_and(|now| now.attempt == attempt && !now.is_writable) {
            return refused("the partition has changed since its leader's report".into());
        }
        match (report, &topic.state) {
            (LeaderReport::Sealed(seal), MirrorState::Promoting) => self.edit_partition(id, |it| it.seal = Some(seal)),
            (LeaderReport::Sealed(seal), MirrorState::FailingOver) => {
                self.edit_partition(id, |it| it.seal = Some(seal));
                self.allow_writes(id);
                self.finish_failover(id.topic);
            }
            (LeaderReport::Sealed(_), _) => return refused("the topic's promotion has ended".into()),
            (LeaderReport::Unsealed, _) => self.edit_partition(id, MirrorPartition::unseal),
            (LeaderReport::Fault(fault), _) => self.edit_partition(id, |it| it.fault = Some(fault)),
            (LeaderReport::MissedTombstones, _) => self.edit_topic(id.topic, |topic| topic.needs_new_copy = true),
            (LeaderReport::PassedFork(epoch), _) => self.image.note_passed_fork(id, epoch),
            (LeaderReport::SourceEpoch(source_epoch), _) => {
                let floor = floor_above(source_epoch)?;
                if topic.is_near_floor(source_epoch) {
                    self.edit_topic(id.topic, |topic| topic.epoch_floor = floor);
                    self.partitions_of(id.topic).for_each(|partition| self.begin_epoch(partition, floor, false));
                }
            }
        }
        Ok(())
    }

    pub(super) fn reverse(
        &mut self,
        link: &str,
        reversed: &ReversedTopic,
        cuts_tail: bool,
    ) -> Result<(), MetadataError> {
        self.link(link)?;
        let id = reversed.topic;
        let topic = self.image.topic(id).ok_or(MetadataError::UnknownTopic)?.clone();
        let name = &topic.name;
        if cuts_tail {
            self.image.require_unprotected(name, "its tail cannot be cut off")?;
        }
        if let Some(mirror) = self.image.mirrors.topics.get(&id).filter(|mirror| !mirror.is_promoted()) {
            let is_same =
                mirror.link.as_deref() == Some(link) && mirror.source_topic_id == reversed.origin.source_topic_id;
            if !is_same || !is_before_cutover(&mirror.state) {
                return refused(format!("topic '{name}' is a mirror already"));
            }
            let common_end = |(id, partition): (TopicPartition, &MirrorPartition)| {
                Some((id, partition.reversal.filter(|reversal| !reversal.cuts_tail)?.common_end))
            };
            if cuts_tail {
                let stopped =
                    self.partitions_of(id).zip(&mirror.partitions).filter(|(_, partition)| partition.fault.is_some());
                self.check_untiered(stopped.filter_map(common_end))?;
                self.partitions_of(id).for_each(|partition| self.allow_cut(partition));
            }
            return Ok(());
        }
        // The controller checks this too, but the promotion may still have been on its way then.
        let TopicOrigin { source_topic_id, source_epoch } = reversed.origin;
        if self.image.allows(Feature::MirrorRejoin)
            && self.image.mirrors.was_promoted_after(id, source_topic_id, source_epoch)
        {
            return refused(format!("topic '{name}' was promoted here while this command ran"));
        }
        let ends = &reversed.common_ends;
        if has_fixed_partitions(name) || ends.len() != topic.partitions.len() || ends.iter().any(|end| end.0 < 0) {
            return refused(format!("the partitions of topic '{name}' differ between the two clusters"));
        }
        self.check_untiered(self.partitions_of(id).zip(ends.iter().copied()))?;
        let own = topic.partitions.iter().map(|partition| partition.leader_epoch).max().unwrap_or_default();
        let floor = floor_above(reversed.origin.source_epoch)?.max(own.next());
        let partition = |end: &Offset| MirrorPartition {
            reversal: Some(Reversal { common_end: *end, epoch: floor, cuts_tail }),
            // The other cluster's log may begin above the common end by now.
            may_skip_from: Some(*end),
            ..MirrorPartition::default()
        };
        self.edit_link(link, |link| link.removed_topics.retain(|removed| removed != name))?;
        for partition in self.partitions_of(id) {
            self.image.remember_seal(partition);
            self.image.history.source_losses.remove(&partition);
            // The common ends already count the other cluster's forks.
            self.image.note_passed_fork(partition, source_epoch);
        }
        self.insert_mirror_topic(
            link,
            id,
            reversed.origin,
            floor,
            ends.iter().map(partition).collect(),
            reversed.at_ms,
        );
        self.partitions_of(id).for_each(|partition| self.begin_epoch(partition, floor, cuts_tail));
        for (partition, end) in self.partitions_of(id).zip(ends) {
            if cuts_tail {
                self.cut_bucket(partition);
                self.image.note_fork(partition, floor, Some(*end));
            } else if let Some(entry) = self.image.tiered_tail(partition).filter(|entry| !entry.has_records()) {
                // Only the log start lies beyond the common end. It must be able to fall.
                self.give_up_objects(partition, entry);
            }
        }
        Ok(())
    }

    pub(super) fn rejoin(&mut self, id: TopicPartition, attempt: u32, common_end: Offset) -> Result<(), MetadataError> {
        let epoch = self.image.partition(id).ok_or(MetadataError::UnknownPartition)?.leader_epoch.next();
        let is_mirror = self.image.mirrors.topics.get(&id.topic).is_some_and(|topic| is_before_cutover(&topic.state));
        let is_cut =
            |reversal: Reversal| reversal.cuts_tail && [common_end, Offset::ZERO].contains(&reversal.common_end);
        match self.image.mirrors.partition(id).filter(|_| is_mirror && common_end.0 >= 0) {
            Some(partition) if partition.has_parted() && partition.attempt == attempt => {}
            Some(partition) if partition.fault.is_none() && partition.reversal.is_some_and(is_cut) => return Ok(()),
            _ => return refused(format!("another command has changed {}-{}", self.name_of(id.topic), id.partition)),
        }
        self.image.require_unprotected(&self.name_of(id.topic), "its tail cannot be cut off")?;
        self.check_untiered(std::iter::once((id, common_end)))?;
        if let Some(Fault::Diverged { end }) = self.image.mirrors.partition(id).and_then(|partition| partition.fault) {
            self.image.note_source_loss(id, common_end..end);
        }
        self.edit_partition(id, |partition| {
            partition.unseal();
            partition.reversal = Some(Reversal { common_end, epoch, cuts_tail: true });
            (partition.fault, partition.may_skip_from) = (None, Some(common_end));
        });
        self.begin_epoch(id, epoch, true);
        self.cut_bucket(id);
        self.image.note_fork(id, epoch, Some(common_end));
        Ok(())
    }

    /// Has a partition copied again in full if its tail is in the bucket. Its older objects cannot stay, because the tail
    /// has decided their transactions and compacted their keys. Called in the epoch of the cut, before its fork is noted.
    ///
    /// The fork keeps the true common end, so groups keep their places.
    fn cut_bucket(&mut self, id: TopicPartition) {
        let Some(entry) = self.image.tiered_tail(id).filter(|_| self.image.allows(Feature::MirrorRejoin)) else {
            return;
        };
        let Some(epoch) = self.image.partition(id).map(|partition| partition.leader_epoch) else { return };
        self.image.remember_common_records(id, epoch);
        self.give_up_objects(id, entry);
        self.edit_partition(id, |it| it.reversal = Some(Reversal { common_end: Offset::ZERO, epoch, cuts_tail: true }));
    }

    /// Below level 6, refuses to reverse partitions whose records behind the common end are in the bucket.
    fn check_untiered(
        &self,
        mut common_ends: impl Iterator<Item = (TopicPartition, Offset)>,
    ) -> Result<(), MetadataError> {
        if self.image.allows(Feature::MirrorRejoin) {
            return Ok(());
        }
        let tiered = &self.image.tiers.partitions;
        match common_ends.find(|(id, end)| tiered.get(id).is_some_and(|entry| entry.covered_end() > *end)) {
            Some((id, end)) => refused(format!(
                "{}-{} is tiered beyond offset {end}, where the two clusters part; save the records from there on, \
                 which the other cluster lacks, then delete the topic here, and let a link copy it again",
                self.name_of(id.topic),
                id.partition
            )),
            None => Ok(()),
        }
    }

    /// Adds the operator's consent to a reversal that began without it.
    fn allow_cut(&mut self, id: TopicPartition) {
        let reversal = self.image.mirrors.partition(id).and_then(|partition| partition.reversal);
        let Some(reversal) = reversal.filter(|reversal| !reversal.cuts_tail) else { return };
        let fault = self.image.mirrors.partition(id).and_then(|partition| partition.fault);
        self.edit_partition(id, |partition| {
            partition.reversal = Some(Reversal { cuts_tail: true, ..reversal });
            partition.fault = None;
        });
        self.begin_epoch(id, reversal.epoch, true);
        self.cut_bucket(id);
        // A partition without a tail keeps the records that it has copied since the reversal.
        let stopped = self.image.partition(id).filter(|_| matches!(fault, Some(Fault::UncopiedTail { .. })));
        let epoch = stopped.map_or(reversal.epoch, |partition| partition.leader_epoch);
        self.image.note_fork(id, epoch, Some(reversal.common_end));
    }

    /// Whether the partition has a seal, and no election has lost records since.
    fn has_seal(&self, id: TopicPartition) -> bool {
        let seal = self.image.mirrors.partition(id).and_then(|partition| partition.seal);
        seal.zip(self.image.partition(id)).is_some_and(|(seal, partition)| seal.holds_in(partition))
    }

    fn allow_writes(&mut self, id: TopicPartition) {
        self.edit_partition(id, |partition| (partition.is_writable, partition.fault) = (true, None));
        self.begin_epoch(id, LeaderEpoch::NONE, false);
        // A failover may come before the link has copied all that a cut took. Groups here have read further then.
        let cut = self.image.mirrors.partition(id).filter(|it| it.reversal.is_some_and(|it| it.cuts_tail));
        if let Some(seal) = cut.and_then(|partition| partition.seal)
            && self.image.forks(id).last().is_some_and(|fork| fork.offset > Some(seal.end))
            && let Some(epoch) = self.image.partition(id).map(|partition| partition.leader_epoch)
        {
            self.image.note_fork(id, epoch, Some(seal.end));
        }
    }

    /// Begins a leader epoch of at least `lowest` under the same leader. Replicas take up their new role with it. If
    /// `cuts` is set, they may truncate below their high watermarks.
    fn begin_epoch(&mut self, id: TopicPartition, lowest: LeaderEpoch, cuts: bool) {
        let Some(topic) = self.image.topics.get_mut(&id.topic).map(Arc::make_mut) else { return };
        let Some(partition) = usize::try_from(id.partition).ok().and_then(|at| topic.partitions.get_mut(at)) else {
            return;
        };
        let epoch = partition.leader_epoch.next().max(lowest);
        partition.leader_epoch = epoch;
        partition.partition_epoch = partition.partition_epoch.next().max(PartitionEpoch(epoch.0));
        if cuts {
            partition.unclean_epoch = Some(epoch);
        }
        let (leader, reason) = (partition.leader, ElectionReason::Mirror);
        let topic = topic.name.clone();
        self.events.push(Event::LeaderElected { partition: id, topic, old: leader, new: leader, epoch, reason });
    }

    fn edit_partition(&mut self, id: TopicPartition, edit: impl FnOnce(&mut MirrorPartition)) {
        self.edit_topic(id.topic, |topic| {
            if let Some(partition) = usize::try_from(id.partition).ok().and_then(|at| topic.partitions.get_mut(at)) {
                edit(partition);
            }
        });
    }

    fn partitions_of(&self, id: TopicId) -> impl Iterator<Item = TopicPartition> + use<> {
        let count = self.image.topic(id).map_or(0, |topic| topic.partitions.len());
        (0..).take(count).map(move |number| TopicPartition::new(id, number))
    }
}
