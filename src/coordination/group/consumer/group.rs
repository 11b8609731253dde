//! The state of one group, and the changes of its list of members.

use super::member::{Member, MemberBytes, Report};
use super::target::PartitionCounts;
use crate::assignor::Assignor;
use crate::error::GroupError;
use crate::group_core::GroupCore;
use crate::settings::Rules;
use crate::small_map::SmallMap;
use crate::supporters::Supporters;
use crate::timers::{Millis, to_millis};
use highwater_ids::TopicId;
use highwater_metadata::group_change::*;
use highwater_metadata::image::Image;
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group of the consumer protocol, as its coordinator holds it.
///
/// Invariants: `statics` holds exactly the members with an instance id. `owners` holds, for each partition, the one
/// member that is assigned it or has still to revoke it. Each parked request belongs to a member.
/// `assignment_epoch` is at most the group's epoch, and smaller only while there are reasons for a new one.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub core: GroupCore<Report>,
    /// The epoch that the members' targets were computed for.
    pub(super) assignment_epoch: i32,
    pub(super) assignor: Assignor,
    /// The subscribed topics and their numbers of partitions, as far as the node has memory for them.
    pub(super) partition_counts: PartitionCounts,
    /// The same, without the changes that wait for the next epoch. Empty if this coordinator does not know them.
    pub(super) assigned_counts: PartitionCounts,
    pub(super) members: SmallMap<String, Member>,
    pub(super) statics: BTreeMap<String, String>,
    pub(super) owners: BTreeMap<(TopicId, i32), Owner>,
    /// The topics that match each pattern that members subscribe to.
    pub(super) patterns: BTreeMap<String, BTreeSet<TopicId>>,
    /// All topics at the time when the patterns were last brought up to date. A pattern that was added later may have
    /// seen more.
    pub(super) seen: OrdMap<String, TopicId>,
    /// The size of all members in bytes, each counted as it was when it last changed.
    pub(super) counted: MemberBytes,
    /// The protocols that the classic members support.
    pub(super) supporters: Supporters,
}

/// The member that holds a partition. Its offset commits for the partition are accepted from the epoch `since` on
/// (KIP-1251).
#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub member: Arc<str>,
    /// The member's epoch in which it was assigned the partition.
    pub since: i32,
}

impl Group {
    /// Creates a group without members. Its epochs continue from `epoch`, so that the generations of a group's name
    /// never go back.
    pub(crate) fn new(name: &str, rules: Rules, epoch: i32, image: &Arc<Image>, now: Millis) -> Group {
        let mut core = GroupCore::new(name, rules, epoch, image.clone());
        core.note_empty(now);
        Group {
            core,
            assignment_epoch: epoch,
            assignor: Assignor::default(),
            partition_counts: PartitionCounts::default(),
            assigned_counts: PartitionCounts::default(),
            members: SmallMap::default(),
            statics: BTreeMap::new(),
            owners: BTreeMap::new(),
            patterns: BTreeMap::new(),
            seen: image.topic_ids.clone(),
            counted: MemberBytes::default(),
            supporters: Supporters::default(),
        }
    }

    pub(super) fn header(&self) -> GroupHeader {
        GroupHeader::Consumer {
            epoch: self.core.epoch,
            assignment_epoch: self.assignment_epoch,
            topics_hash: self.core.pace.hash_to_store(self.partition_counts.hash()),
            assignor: self.assignor.name().to_string(),
            is_whole: true,
        }
    }

    /// Returns the session timeout and the heartbeat interval, in milliseconds. The group's own configs override those
    /// of the brokers.
    pub(super) fn session_and_heartbeat_ms(&self) -> (Millis, i32) {
        let (session, interval) =
            self.core.rules.consumer.sessions.in_force(self.core.image.configs.own_of_group(&self.core.name));
        (to_millis(session), interval)
    }

    pub(super) fn refresh_session(&mut self, id: &str, now: Millis) {
        let (session, _) = self.session_and_heartbeat_ms();
        let Some(member) = self.members.get_mut(id) else { return };
        let own = member.stored.classic.as_ref().map(|classic| classic.session_timeout_ms);
        let session = own.map_or(session, to_millis);
        member.session_deadline = now + session;
        self.core.note_deadline(now + session);
    }

    /// Marks a member as changed, so that the next write holds it.
    pub(super) fn mark_changed(&mut self, id: &str) {
        self.core.mark_changed(id);
        self.count(id);
    }

    /// Brings the group's byte count up to date with the member's present size.
    pub(super) fn count(&mut self, id: &str) {
        let Some(member) = self.members.get_mut(id) else { return };
        let (before, now) = (member.counted, member.count(id, &self.core.draft));
        member.counted = now;
        self.counted.description = self.counted.description + now.description - before.description;
        self.counted.partition_lists = self.counted.partition_lists + now.partition_lists - before.partition_lists;
    }

    /// Adds a member. The caller has already acquired the member's opaque bytes from the draft.
    pub(super) fn insert(&mut self, id: String, member: Member) {
        if let Some(instance) = &member.stored.instance_id {
            self.statics.insert(instance.clone(), id.clone());
        }
        self.core.empty_check = None;
        if let Some(classic) = &member.stored.classic {
            self.supporters.add(&classic.protocols);
        }
        self.members.insert(id.clone(), member);
        self.own(&id);
        self.mark_changed(&id);
    }

    /// Takes a member out without a rebalance, and frees its partitions. Its parked request is refused with `why`.
    pub(super) fn take_member(&mut self, id: &str, why: &GroupError) -> Option<Member> {
        self.release(id);
        let mut member = self.members.remove(id)?;
        let counted = std::mem::take(&mut member.counted);
        self.counted.description -= counted.description;
        self.counted.partition_lists -= counted.partition_lists;
        if let Some(classic) = &member.stored.classic {
            self.supporters.remove(&classic.protocols);
        }
        if let Some(instance) = &member.stored.instance_id {
            self.statics.remove(instance);
        }
        for (_, blob) in member.stored.classic.iter().flat_map(|classic| &classic.protocols) {
            self.core.draft.release(*blob);
        }
        self.core.refuse_parked(id, why);
        self.core.mark_changed(id);
        Some(member)
    }

    /// Returns the size of all members in bytes: their descriptions, assignments and targets.
    pub(crate) fn bytes(&self) -> usize {
        self.counted.description + self.counted.partition_lists
    }

    /// Checks that the running counts equal a fresh count over all members.
    #[cfg(test)]
    pub(super) fn is_counted(&self) -> bool {
        let each = self.members.iter().map(|(id, member)| member.count(id, &self.core.draft));
        let sum = each.fold((0, 0), |sum, one| (sum.0 + one.description, sum.1 + one.partition_lists));
        let mut supporters = Supporters::default();
        let classic = self.members.values().filter_map(|member| member.stored.classic.as_ref());
        classic.for_each(|classic| supporters.add(&classic.protocols));
        sum == (self.counted.description, self.counted.partition_lists) && supporters == self.supporters
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;
    use highwater_ids::RaftIndex;
    use highwater_metadata::command::ConfigResource;

    #[test]
    fn the_interval_is_less_than_the_session() {
        let times = |session: &str, interval: &str| {
            let own = [
                (highwater_config::consumer::SESSION_TIMEOUT.name(), session),
                (highwater_config::consumer::HEARTBEAT_INTERVAL.name(), interval),
            ];
            let own = own.into_iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            let mut image = Image { index: RaftIndex(1), ..Image::default() };
            image.configs.overrides.insert(ConfigResource::Group("g".into()), own);
            Group::new("g", Settings::for_tests().rules, 0, &Arc::new(image), 0).session_and_heartbeat_ms()
        };
        assert_eq!(times("9000", "8000"), (9_000, 8_000));
        assert_eq!(
            times("9000", "9000"),
            (9_000, 3_000),
            "a stored interval that is too long becomes a third of the session"
        );
    }
}
