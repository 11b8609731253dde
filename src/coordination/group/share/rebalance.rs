//! Gives a share group its next epoch and assignment.

use super::assignor::{self, SubscribedTopic};
use super::group::Group;
use crate::effect::Effect;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::TopicId;
use highwater_metadata::group_change::RebalanceReason;
use highwater_metadata::raft::types::digest;
use std::collections::BTreeMap;

impl Group {
    /// Begins the next epoch. Members whose partitions stay keep their epochs, so that the write leaves them out.
    pub(super) fn assign(&mut self) {
        self.core.epoch = self.core.epoch.saturating_add(1);
        let topics = self.subscribed_topics();
        self.assigned_topics = self.named(&topics);
        self.topics_hash = digest(&self.assigned_topics);
        let present: Vec<_> = self.members.values().map(|member| &member.stored.assigned).collect();
        let next = assignor::assign(&topics, &present);
        for ((id, member), assigned) in self.members.iter_mut().zip(next) {
            if !std::mem::take(&mut member.needs_epoch) && assigned == member.stored.assigned {
                continue;
            }
            if member.confirmed_epoch == 0 {
                member.confirmed_epoch = self.core.epoch;
            }
            let stored = &mut member.stored;
            (stored.previous_epoch, stored.member_epoch, stored.assigned) =
                (member.confirmed_epoch, self.core.epoch, assigned);
            self.core.draft.mark_changed(id);
        }
        self.count_assignments();
    }

    /// Gives new members the present epoch while their assignment is postponed.
    pub(super) fn admit_without_assignment(&mut self) {
        for member in self.members.values_mut().filter(|member| member.confirmed_epoch == 0) {
            member.confirmed_epoch = self.core.epoch;
            (member.stored.previous_epoch, member.stored.member_epoch) = (self.core.epoch, self.core.epoch);
        }
    }

    /// Returns the subscribed topics that exist, as far as the node has memory for their partitions. Subscribers are
    /// numbered in the order of their ids.
    fn subscribed_topics(&self) -> BTreeMap<TopicId, SubscribedTopic> {
        let mut topics = BTreeMap::<TopicId, SubscribedTopic>::new();
        for (index, member) in self.members.values().enumerate() {
            for topic in member.stored.subscribed_topics.iter().filter_map(|name| self.core.image.topic_by_name(name)) {
                let entry = topics.entry(topic.id).or_default();
                entry.partitions = topic.partitions.len();
                entry.subscribers.push(index);
            }
        }
        if !self.core.may_grow {
            topics.retain(|id, topic| {
                topic.partitions = topic.partitions.min(self.admitted_partitions(*id));
                topic.partitions > 0
            });
        }
        topics
    }

    fn named(&self, topics: &BTreeMap<TopicId, SubscribedTopic>) -> BTreeMap<TopicId, (String, usize)> {
        let name = |id: &TopicId| Some(self.core.image.topic(*id)?.name.clone());
        topics.iter().filter_map(|(id, topic)| Some((*id, (name(id)?, topic.partitions)))).collect()
    }

    /// Assigns again if subscribed topics were created or deleted, or got more partitions.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        let (present, before) = (self.named(&self.subscribed_topics()), &self.assigned_topics);
        if self.core.causes.is_none() && !self.members.is_empty() && digest(&present) != self.topics_hash {
            let changed = present.iter().chain(before).find(|(id, _)| present.get(*id) != before.get(*id));
            let name = changed.map(|(_, (name, _))| name.clone()).unwrap_or_default();
            self.core.add_cause(RebalanceReason::PartitionsChanged(name));
        }
        self.assigned_topics = present;
        self.process_changes(now);
        self.core.take_effects()
    }
}
