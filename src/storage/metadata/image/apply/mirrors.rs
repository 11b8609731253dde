//! Commands about links and their topics: creating, pausing, stopping and deleting them. `cutover.rs` has the commands
//! that move the writes from one cluster to the other.

use super::Change;
use crate::command::{Answer, MetadataError, NewPartitions, NewTopic};
use crate::event::Event;
use crate::image::mirrors::*;
use crate::mirror_change::{MirrorChange, TopicOrigin};
use highwater_ids::*;
use imbl::Vector;
use std::sync::Arc;

const LINKS_MAX: usize = 64;

pub(super) fn refused<T>(reason: String) -> Result<T, MetadataError> {
    Err(MetadataError::MirrorRefused(reason))
}

impl Change<'_> {
    pub(super) fn change_mirrors(&mut self, changes: &[MirrorChange]) -> Answer {
        Answer::Mirrors(changes.iter().map(|change| self.change_mirror(change)).collect())
    }

    fn change_mirror(&mut self, change: &MirrorChange) -> Result<(), MetadataError> {
        match change {
            MirrorChange::CreateLink { name, settings, source_cluster_id, created_ms } => self.create_link(Link {
                name: name.clone(),
                settings: settings.clone(),
                source_cluster_id: source_cluster_id.clone(),
                paused: false,
                removed_topics: Default::default(),
                copied_acls: Default::default(),
                created_ms: *created_ms,
            }),
            MirrorChange::AlterLink { name, settings } => self.edit_link(name, |link| link.settings = settings.clone()),
            MirrorChange::NoteCopiedAcls { link, added, removed } => self.edit_link(link, |link| {
                for acl in removed {
                    link.copied_acls.remove(acl);
                }
                link.copied_acls.extend(added.iter().cloned());
            }),
            MirrorChange::Delete { link, topics, deletes_copies } => self.leave_link(link, topics, *deletes_copies),
            MirrorChange::Pause { link, topics } => {
                let can_pause = |state: &MirrorState| {
                    matches!(state, MirrorState::Mirroring | MirrorState::Promoting | MirrorState::Paused)
                };
                for id in self.select(link, topics, "paused", can_pause)? {
                    self.set_state(id, MirrorState::Paused);
                }
                self.edit_link(link, |link| link.paused |= topics.is_empty())
            }
            MirrorChange::Resume { link, topics } => self.resume(link, topics),
            MirrorChange::Stop { link, topics, reason } => {
                for id in self.select(link, topics, "stopped", is_before_cutover)? {
                    self.set_state(id, MirrorState::Stopped(*reason));
                }
                Ok(())
            }
            MirrorChange::BeginPromotion { link, topics } => self.begin_promotion(link, topics),
            MirrorChange::CancelPromotion { link, topics } => self.cancel_promotion(link, topics),
            MirrorChange::Promote { link, topics } => self.promote(link, topics),
            MirrorChange::BeginFailover { link, topics } => self.begin_failover(link, topics),
            MirrorChange::Reverse { link, topic, cuts_tail } => self.reverse(link, topic, *cuts_tail),
            MirrorChange::Report { partition, leader_epoch, attempt, report } => {
                self.note_report(*partition, *leader_epoch, *attempt, *report)
            }
            MirrorChange::MoveProducerIds { base, retires_earlier } => self.move_producer_ids(*base, *retires_earlier),
            MirrorChange::Rejoin { partition, attempt, common_end } => self.rejoin(*partition, *attempt, *common_end),
            MirrorChange::NoteSourceId { topic, source_topic_id } => {
                if self.image.mirrors.topics.get(topic).is_some_and(|mirror| mirror.may_gain_source_id()) {
                    self.edit_topic(*topic, |mirror| mirror.source_topic_id = *source_topic_id);
                }
                Ok(())
            }
        }
    }

    fn create_link(&mut self, new: Link) -> Result<(), MetadataError> {
        if let Some(old) = self.image.mirrors.links.get(&new.name) {
            let is_repeated = old.created_ms == new.created_ms && old.settings == new.settings;
            return if is_repeated { Ok(()) } else { Err(MetadataError::LinkExists(new.name)) };
        }
        if new.source_cluster_id == self.image.cluster_id.to_string() {
            return refused("the source is this cluster itself; give the address of another cluster".into());
        }
        if self.image.mirrors.links.len() >= LINKS_MAX {
            return refused(format!("a cluster has {LINKS_MAX} links at most; delete one first"));
        }
        self.note_mirror_event(&new.name, String::new(), "created");
        self.image.mirrors.revision += 1;
        self.image.mirrors.links.insert(new.name.clone(), Arc::new(new));
        Ok(())
    }

    fn resume(&mut self, link: &str, topics: &[TopicId]) -> Result<(), MetadataError> {
        let selected = self.select(link, topics, "resumed", is_before_cutover)?;
        for id in &selected {
            let mut partitions = self.image.mirrors.topics.get(id).into_iter().flat_map(|topic| &topic.partitions);
            if partitions.any(|partition| matches!(partition.fault, Some(Fault::Overtaken { .. }))) {
                self.image
                    .require_unprotected(&self.name_of(*id), "its link cannot delete the records before a gap")?;
            }
        }
        for id in selected {
            self.set_state(id, MirrorState::Mirroring);
            self.edit_topic(id, |topic| {
                for partition in topic.partitions.iter_mut() {
                    let Some(fault) = partition.fault.take() else { continue };
                    partition.attempt = partition.attempt.wrapping_add(1);
                    if let Fault::Overtaken { end, .. } | Fault::OldFormat { at: end } = fault {
                        partition.may_skip_from = Some(end);
                    }
                }
            });
        }
        self.edit_link(link, |link| link.paused &= !topics.is_empty())
    }

    fn leave_link(&mut self, link: &str, topics: &[TopicId], deletes_copies: bool) -> Result<(), MetadataError> {
        let leaving = self.select(link, topics, "removed", |_| true)?;
        if let Some(copy) = leaving.iter().find(|id| !deletes_copies && self.image.mirrors.is_read_only(**id)) {
            return refused(format!(
                "topic '{}' is still a mirror; promote it, fail over, or have it deleted with the link",
                self.name_of(*copy)
            ));
        }
        for copy in leaving.iter().filter(|id| self.image.mirrors.is_read_only(**id)) {
            self.image.require_unprotected(&self.name_of(*copy), "it cannot be deleted")?;
        }
        for id in leaving {
            let name = self.name_of(id);
            self.edit_link(link, |link| link.removed_topics.extend([name]))?;
            if self.image.mirrors.is_read_only(id) {
                self.delete_topic(id)?;
            } else {
                self.edit_topic(id, |topic| topic.link = None);
            }
        }
        if topics.is_empty() {
            self.image.mirrors.revision += 1;
            self.image.mirrors.links.remove(link);
            self.note_mirror_event(link, String::new(), "deleted");
        }
        Ok(())
    }

    fn move_producer_ids(&mut self, base: i64, retires_earlier: bool) -> Result<(), MetadataError> {
        if !(PRODUCER_ID_BASE_MIN..PRODUCER_ID_BASE_MAX).contains(&base) {
            return Err(MetadataError::Invalid(format!("{base} is no base for producer ids")));
        }
        let (next, mirrors) = (self.image.next_producer_id, &mut self.image.mirrors);
        if mirrors.producer_id_base == base {
            return Ok(());
        }
        if retires_earlier && mirrors.producer_id_base == 0 {
            mirrors.retired_producer_ids_end = next;
        }
        mirrors.producer_id_base = base;
        mirrors.revision += 1;
        self.image.next_producer_id = base;
        Ok(())
    }

    pub(super) fn create_mirror_topics(
        &mut self,
        link: &str,
        topics: &[(NewTopic, TopicOrigin)],
        at_ms: i64,
    ) -> Answer {
        Answer::Topics(topics.iter().map(|(new, origin)| self.create_mirror_topic(link, new, *origin, at_ms)).collect())
    }

    fn create_mirror_topic(
        &mut self,
        link: &str,
        new: &NewTopic,
        origin: TopicOrigin,
        at_ms: i64,
    ) -> Result<TopicId, MetadataError> {
        let found = self.link(link)?;
        if found.paused || found.removed_topics.contains(&new.name) {
            return refused(format!("link '{link}' is paused, or topic '{}' was taken out of it", new.name));
        }
        let epoch_floor = floor_above(origin.source_epoch)?;
        self.create_topic(new, epoch_floor)?;
        let partitions = new.assignments.iter().map(|_| MirrorPartition::default()).collect();
        self.insert_mirror_topic(link, new.id, origin, epoch_floor, partitions, at_ms);
        Ok(new.id)
    }

    pub(super) fn insert_mirror_topic(
        &mut self,
        link: &str,
        id: TopicId,
        origin: TopicOrigin,
        epoch_floor: LeaderEpoch,
        partitions: Vector<MirrorPartition>,
        since_ms: i64,
    ) {
        self.image.mirrors.revision += 1;
        let topic = MirrorTopic {
            link: Some(link.to_string()),
            source_topic_id: origin.source_topic_id,
            state: MirrorState::Mirroring,
            epoch_floor,
            needs_new_copy: false,
            since_ms,
            revision: self.image.mirrors.revision,
            partitions,
        };
        self.note_mirror_event(link, self.name_of(id), topic.state.name());
        self.image.mirrors.topics.insert(id, Arc::new(topic));
    }

    pub(super) fn grow_mirror_topics(&mut self, topics: &[NewPartitions]) -> Answer {
        let mut grow = |more: &NewPartitions| match self.image.mirrors.topics.get(&more.topic) {
            Some(topic) if is_before_cutover(&topic.state) => self.grow_topic(more),
            _ => refused(format!("topic '{}' is not being mirrored", self.name_of(more.topic))),
        };
        Answer::Topics(topics.iter().map(&mut grow).collect())
    }

    /// Gives a topic that is or was a mirror the entries for its new partitions.
    pub(super) fn add_mirror_partitions(&mut self, id: TopicId, count: usize) {
        self.edit_topic(id, |topic| {
            let new = MirrorPartition { is_writable: topic.is_promoted(), ..MirrorPartition::default() };
            topic.partitions.extend(std::iter::repeat_n(new, count));
        });
    }

    /// Forgets a deleted topic. Its link copies it again, unless it had begun to take writes here.
    pub(super) fn forget_mirror_topic(&mut self, id: TopicId, name: &str) {
        let Some(topic) = self.image.mirrors.topics.remove(&id) else { return };
        self.image.mirrors.revision += 1;
        let link = topic.link.as_ref().and_then(|link| self.image.mirrors.links.get_mut(link));
        if let Some(link) = link.filter(|_| !is_before_cutover(&topic.state)) {
            Arc::make_mut(link).removed_topics.insert(name.to_string());
        }
    }

    pub(super) fn link(&self, name: &str) -> Result<&Arc<Link>, MetadataError> {
        self.image.mirrors.links.get(name).ok_or_else(|| MetadataError::UnknownLink(name.to_string()))
    }

    pub(super) fn name_of(&self, id: TopicId) -> String {
        self.image.topic(id).map_or_else(|| id.to_string(), |topic| topic.name.clone())
    }

    /// Returns the named topics of a link, each of which must be in a state that `admits`. Without names it returns
    /// all that are.
    pub(super) fn select(
        &self,
        link: &str,
        topics: &[TopicId],
        verb: &str,
        admits: impl Fn(&MirrorState) -> bool,
    ) -> Result<Vec<TopicId>, MetadataError> {
        self.link(link)?;
        if topics.is_empty() {
            let admitted = self.image.mirrors.topics_of(link).filter(|(_, topic)| admits(&topic.state));
            return Ok(admitted.map(|(id, _)| id).collect());
        }
        for id in topics {
            let name = self.name_of(*id);
            match self.image.mirrors.topics.get(id).filter(|topic| topic.link.as_deref() == Some(link)) {
                None => return refused(format!("topic '{name}' does not belong to link '{link}'")),
                Some(topic) if !admits(&topic.state) => {
                    return refused(format!("topic '{name}' is {}, so it cannot be {verb}", topic.state.name()));
                }
                Some(_) => {}
            }
        }
        let mut selected = topics.to_vec();
        selected.sort_unstable();
        selected.dedup();
        Ok(selected)
    }

    /// Changes a topic's state. Seals last only within a cut-over.
    pub(super) fn set_state(&mut self, id: TopicId, state: MirrorState) {
        let Some(old) = self.image.mirrors.topics.get(&id).filter(|topic| topic.state != state) else { return };
        let link = old.link.clone().unwrap_or_default();
        self.note_mirror_event(&link, self.name_of(id), state.name());
        self.edit_topic(id, |topic| {
            if topic.state == MirrorState::Promoting && is_before_cutover(&state) {
                topic.partitions.iter_mut().for_each(MirrorPartition::unseal);
            }
            topic.state = state;
        });
    }

    pub(super) fn edit_topic(&mut self, id: TopicId, edit: impl FnOnce(&mut MirrorTopic)) {
        let mirrors = &mut self.image.mirrors;
        let Some(topic) = mirrors.topics.get_mut(&id).map(Arc::make_mut) else { return };
        mirrors.revision += 1;
        topic.revision = mirrors.revision;
        edit(topic);
    }

    pub(super) fn edit_link(&mut self, name: &str, edit: impl FnOnce(&mut Link)) -> Result<(), MetadataError> {
        let link =
            self.image.mirrors.links.get_mut(name).ok_or_else(|| MetadataError::UnknownLink(name.to_string()))?;
        edit(Arc::make_mut(link));
        self.image.mirrors.revision += 1;
        Ok(())
    }

    fn note_mirror_event(&mut self, link: &str, topic: String, state: &str) {
        self.events.push(Event::MirrorChanged { link: link.to_string(), topic, state: state.to_string() });
    }
}

/// Whether the topic can still go back to mirroring.
pub(super) fn is_before_cutover(state: &MirrorState) -> bool {
    !matches!(state, MirrorState::FailingOver | MirrorState::Promoted { .. })
}

pub(super) fn floor_above(source_epoch: LeaderEpoch) -> Result<LeaderEpoch, MetadataError> {
    match epoch_floor_above(source_epoch) {
        Some(floor) => Ok(floor),
        None => refused(format!("the source's leader epoch {source_epoch} leaves too few epochs for a mirror")),
    }
}
