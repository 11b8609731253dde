//! Describes a group for ConsumerGroupDescribe, ListGroups and operators.

use super::group::Group;
use crate::phase::Phase;
use highwater_metadata::group_change::TopicPartitions;
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub phase: Phase,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<MemberDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub id: String,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub epoch: i32,
    pub topics: Vec<String>,
    pub regex: Option<String>,
    pub assigned: TopicPartitions,
    /// The partitions that the member must give up, and still has.
    pub revoking: TopicPartitions,
    pub target: TopicPartitions,
    /// The member still speaks the classic protocol, because its application is being migrated.
    pub is_classic: bool,
}

impl Group {
    pub(crate) fn phase(&self) -> Phase {
        if self.core.end_error.is_some() {
            Phase::Dead
        } else if self.members.is_empty() {
            Phase::Empty
        } else if self.core.causes.is_some() {
            Phase::Assigning
        } else if self.members.values().all(|member| member.is_reconciled(self.assignment_epoch)) {
            Phase::Stable
        } else {
            Phase::Reconciling
        }
    }

    pub(crate) fn describe(&self) -> Description {
        let members = self.members.iter().map(|(id, member)| {
            let stored = &member.stored;
            MemberDescription {
                id: id.clone(),
                instance: stored.instance_id.clone(),
                rack: stored.rack_id.clone(),
                client_id: stored.client_id.clone(),
                client_host: stored.client_host.clone(),
                epoch: stored.member_epoch,
                topics: stored.subscribed_topics.clone(),
                regex: stored.subscribed_regex.clone(),
                assigned: stored.assigned.clone(),
                revoking: stored.pending_revocation.clone(),
                target: stored.target.clone(),
                is_classic: member.is_classic(),
            }
        });
        Description {
            phase: self.phase(),
            epoch: self.core.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor: self.assignor.name(),
            members: members.collect(),
        }
    }

    /// Returns the topics that the members subscribe to; `None` if one of them has a pattern.
    pub(crate) fn named_topics(&self) -> Option<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for member in self.members.values() {
            if member.stored.subscribed_regex.as_ref().is_some_and(|pattern| !pattern.is_empty()) {
                return None;
            }
            all.extend(member.stored.subscribed_topics.iter().cloned());
        }
        Some(all)
    }

    /// Tells whether any member subscribes to the topic, by name or by pattern.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        let id = self.core.image.topic_ids.get(topic);
        let matches =
            |text: &String| id.is_some_and(|id| self.patterns.get(text).is_some_and(|topics| topics.contains(id)));
        self.members.values().any(|member| {
            let stored = &member.stored;
            stored.subscribed_topics.iter().any(|name| name == topic)
                || stored.subscribed_regex.as_ref().is_some_and(matches)
        })
    }
}
