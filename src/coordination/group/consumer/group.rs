//! The state of one group, and the changes of its list of members.

use super::member::{Member, MemberBytes, Request};
use super::requests::HeartbeatAnswer;
use super::target::PartitionCounts;
use crate::assignment_pace::AssignmentPace;
use crate::assignor::Assignor;
use crate::causes::Causes;
use crate::draft::Draft;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::settings::Rules;
use crate::small_map::SmallMap;
use crate::supporters::Supporters;
use crate::timers::Millis;
use highwater_ids::TopicId;
use highwater_metadata::group_change::*;
use highwater_metadata::image::Image;
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group of the consumer protocol, as its coordinator holds it.
///
/// Invariants: `statics` holds exactly the members with an instance id. `owners` holds, for each partition, the one
/// member that is assigned it or has still to revoke it. `parked_members` holds the members with a parked request.
/// `assignment_epoch` is at most `epoch`, and smaller only while `causes` is set.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) name: String,
    pub(super) rules: Rules,
    /// The metadata image that the current event sees, for topics and configs.
    pub(super) image: Arc<Image>,
    /// Whether the node has memory for more partitions during the current event.
    pub may_grow: bool,
    pub(super) epoch: i32,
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
    pub(super) draft: Draft,
    /// The size of all members in bytes, each counted as it was when it last changed.
    pub(super) counted: MemberBytes,
    /// The protocols that the classic members support.
    pub(super) supporters: Supporters,
    /// The reasons for a new epoch; `None` if none is needed.
    pub(super) causes: Option<Causes>,
    pub(super) pace: AssignmentPace,
    /// The latest rebalance, until a write that holds it is known to be committed.
    pub(super) rebalance: Option<Rebalance>,
    /// The state has changes that no write holds yet.
    pub(super) is_dirty: bool,
    pub(super) writing: Option<Attempt>,
    pub(super) parked_members: BTreeSet<String>,
    /// Members whose departure is not committed yet: the parked request, its answer, and the write that holds the
    /// departure once there is one.
    pub(super) leavers: Vec<(Ticket, HeartbeatAnswer, Option<Attempt>)>,
    /// When to write again after a write failed.
    pub(super) retry_at: Option<Millis>,
    pub(super) empty_check: Option<Millis>,
    /// No member's deadline is earlier than this.
    pub(super) earliest_deadline: Option<Millis>,
    /// The metadata image may hold this group, because a write of it was tried.
    pub(super) is_stored: bool,
    pub(super) end_error: Option<GroupError>,
    pub(super) effects: Vec<Effect>,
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
    pub(crate) fn new(name: &str, rules: Rules, epoch: i32, now: Millis) -> Group {
        Group {
            name: name.to_string(),
            rules,
            image: Arc::default(),
            epoch,
            assignment_epoch: epoch,
            assignor: Assignor::default(),
            partition_counts: PartitionCounts::default(),
            assigned_counts: PartitionCounts::default(),
            may_grow: true,
            members: SmallMap::default(),
            statics: BTreeMap::new(),
            owners: BTreeMap::new(),
            patterns: BTreeMap::new(),
            seen: OrdMap::new(),
            draft: Draft::default(),
            counted: MemberBytes::default(),
            supporters: Supporters::default(),
            causes: None,
            pace: AssignmentPace::default(),
            rebalance: None,
            is_dirty: false,
            writing: None,
            parked_members: BTreeSet::new(),
            leavers: Vec::new(),
            retry_at: None,
            empty_check: Some(now + rules.empty_check_ms),
            earliest_deadline: None,
            is_stored: false,
            end_error: None,
            effects: Vec::new(),
        }
    }

    /// Sets the metadata image that the next event sees. It is called before each event.
    pub(crate) fn set_image(&mut self, image: &Arc<Image>) {
        if self.image.index != image.index {
            self.image = image.clone();
        }
    }

    /// Notes a reason for a new epoch.
    pub(super) fn add_rebalance_cause(&mut self, reason: RebalanceReason) {
        Causes::add(&mut self.causes, reason, None);
    }

    /// Marks a member as changed, so that the next write holds it.
    pub(super) fn mark_changed(&mut self, id: &str) {
        self.draft.mark_changed(id);
        self.is_dirty = true;
        let next = self.draft.next();
        if let Some(member) = self.members.get_mut(id) {
            member.unsaved = Some(next);
        }
        self.count(id);
    }

    /// Brings the group's byte count up to date with the member's present size.
    pub(super) fn count(&mut self, id: &str) {
        let Some(member) = self.members.get_mut(id) else { return };
        let (before, now) = (member.counted, member.count(id, &self.draft));
        member.counted = now;
        self.counted.description = self.counted.description + now.description - before.description;
        self.counted.partition_lists = self.counted.partition_lists + now.partition_lists - before.partition_lists;
    }

    pub(super) fn check_alive(&self) -> Result<(), GroupError> {
        self.end_error.clone().map_or(Ok(()), Err)
    }

    /// Adds a member. The caller has already acquired the member's opaque bytes from the draft.
    pub(super) fn insert(&mut self, id: String, member: Member) {
        if let Some(instance) = &member.stored.instance_id {
            self.statics.insert(instance.clone(), id.clone());
        }
        self.empty_check = None;
        if let Some(classic) = &member.stored.classic {
            self.supporters.add(&classic.protocols);
        }
        self.members.insert(id.clone(), member);
        self.own(&id);
        self.mark_changed(&id);
    }

    /// Removes a member and frees its partitions. Its parked request is refused with `why`.
    pub(super) fn remove_member(&mut self, id: &str, why: &GroupError) -> Option<Member> {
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
            self.draft.release(*blob);
        }
        if let Some(parked) = member.parked.take() {
            self.parked_members.remove(id);
            self.refuse(parked.request, why.clone());
        }
        self.draft.mark_changed(id);
        self.is_dirty = true;
        Some(member)
    }

    pub(super) fn refuse(&mut self, request: Request, why: GroupError) {
        self.effects.push(request.refusal(why));
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns the size of all members in bytes: their descriptions, assignments and targets.
    pub(crate) fn bytes(&self) -> usize {
        self.counted.description + self.counted.partition_lists
    }

    /// Checks that the running counts equal a fresh count over all members.
    #[cfg(test)]
    pub(super) fn is_counted(&self) -> bool {
        let each = self.members.iter().map(|(id, member)| member.count(id, &self.draft));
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
