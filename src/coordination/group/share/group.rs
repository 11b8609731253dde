//! The members of one share group as a state machine: state + event + now → effects.
//!
//! Members own nothing exclusively, so nothing is revoked, and a new assignment applies to all at once.

use super::requests::{Description, text_bytes};
use crate::draft::Draft;
use crate::group_core::GroupCore;
use crate::phase::Phase;
use crate::settings::Rules;
use crate::timers::{Millis, to_millis};
use crate::upkeep::Upkeep;
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::group_change::*;
use highwater_metadata::image::{Image, groups};
use highwater_telemetry::limits;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// A parked heartbeat reports the epoch whose assignment its sender has, if any.
    pub core: GroupCore<Option<i32>>,
    pub(super) tenure: u64,
    pub(super) topics_hash: u64,
    /// The subscribed topics with their names and numbers of partitions, as this coordinator last saw them.
    pub(super) assigned_topics: BTreeMap<TopicId, (String, usize)>,
    pub(super) members: BTreeMap<String, Member>,
    /// The sum of [`member_bytes`].
    pub(super) bytes: usize,
    /// The heap of the last assignment.
    pub(super) assigned_bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub stored: ShareMember,
    /// The newest epoch that the member is known to have received.
    pub confirmed_epoch: i32,
    pub deadline: Millis,
    /// The member joined or changed its subscription, so it gets the next epoch even if its partitions stay.
    pub needs_epoch: bool,
}

/// Estimates the bytes of a member without its assignment.
pub(super) fn member_bytes(id: &String, member: &ShareMember) -> usize {
    let texts = member.rack_id.iter().chain(&member.subscribed_topics);
    text_bytes(texts.chain([id, &member.client_id, &member.client_host]))
}

impl Group {
    /// Creates an empty group. Its next event stores it.
    pub(crate) fn new(name: &str, rules: Rules, image: &Arc<Image>) -> Group {
        Group {
            core: GroupCore { is_dirty: true, ..GroupCore::new(name, rules, 0, image.clone()) },
            tenure: 0,
            topics_hash: 0,
            assigned_topics: BTreeMap::new(),
            members: BTreeMap::new(),
            bytes: 0,
            assigned_bytes: 0,
        }
    }

    /// Continues from the committed state. The caller calls [`Group::topics_changed`] next.
    pub(crate) fn restore(name: &str, rules: Rules, stored: &groups::Group, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, image);
        let GroupHeader::Share { epoch, tenure, topics_hash, is_whole } = stored.header else { return group };
        (group.core.epoch, group.tenure, group.topics_hash) = (epoch, tenure, topics_hash);
        (group.core.is_dirty, group.core.is_stored) = (false, true);
        group.core.draft = Draft::restore(stored);
        for (id, member) in &stored.members {
            let GroupMember::Share(stored) = &**member else { continue };
            group.bytes += member_bytes(id, stored);
            let member = Member { stored: stored.clone(), confirmed_epoch: stored.previous_epoch, ..Member::default() };
            group.members.insert(id.clone(), member);
        }
        if !is_whole {
            group.core.add_cause(RebalanceReason::CoordinatorMoved);
        }
        group.count_assignments();
        group.restart_sessions(now);
        group
    }

    pub(super) fn header(&self) -> GroupHeader {
        let topics_hash = self.core.pace.hash_to_store(self.topics_hash);
        GroupHeader::Share { epoch: self.core.epoch, tenure: self.tenure, topics_hash, is_whole: true }
    }

    pub(super) fn session_and_heartbeat_ms(&self) -> (Millis, i32) {
        let (session_ms, interval_ms) =
            self.core.rules.share.sessions.in_force(self.core.image.configs.own_of_group(&self.core.name));
        (to_millis(session_ms), interval_ms)
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.core.end_error {
            Some(_) => Phase::Dead,
            None if self.members.is_empty() => Phase::Empty,
            None => Phase::Stable,
        }
    }

    pub(crate) fn describe(&self) -> Description {
        let members = self.members.iter().map(|(id, member)| (id.clone(), member.stored.clone()));
        Description { phase: self.phase(), epoch: self.core.epoch, members: members.collect() }
    }

    pub(crate) fn subscribes_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.stored.subscribed_topics.iter().any(|name| name == topic))
    }

    /// Returns the partitions that any member has.
    pub(crate) fn assigned(&self, is_wanted: impl Fn(TopicId) -> bool) -> BTreeSet<TopicPartition> {
        let topics = self.members.values().flat_map(|member| &member.stored.assigned);
        let topics = topics.filter(|(topic, _)| is_wanted(**topic));
        topics.flat_map(|(topic, numbers)| numbers.iter().map(|number| TopicPartition::new(*topic, *number))).collect()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn note_usage(&self) {
        limits::GROUP_BYTES.note_usage(self.bytes, self.core.rules.limits.group_bytes);
        limits::SHARE_GROUP_SIZE.note_usage(self.members.len(), self.core.rules.share.size_max);
    }
}
