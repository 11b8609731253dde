//! The members of one share group as a state machine: state + event + now → effects.
//!
//! Members own nothing exclusively, so nothing is revoked, and a new assignment applies to all at once. The group has
//! one write under way at a time. Changes that arrive meanwhile share the next epoch and the next write. A member is
//! told only what is committed.

use super::requests::{Description, text_bytes};
use crate::assignment_pace::AssignmentPace;
use crate::causes::Causes;
use crate::consumer::Phase;
use crate::consumer::requests::{HeartbeatAnswer, LEAVE};
use crate::draft::Draft;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::settings::{COMMIT_RETRY_MS, Rules};
use crate::timers::{Millis, to_millis};
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::group_change::*;
use highwater_metadata::image::{Image, groups};
use highwater_telemetry::limits;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) name: String,
    pub(super) rules: Rules,
    pub(super) image: Arc<Image>,
    /// Whether the node has memory for more partitions during the current event.
    pub may_grow: bool,
    pub(super) epoch: i32,
    pub(super) tenure: u64,
    pub(super) topics_hash: u64,
    /// The subscribed topics with their names and numbers of partitions, as this coordinator last saw them.
    pub(super) assigned_topics: BTreeMap<TopicId, (String, usize)>,
    pub(super) members: BTreeMap<String, Member>,
    /// The sum of [`member_bytes`].
    pub(super) bytes: usize,
    /// The heap of the last assignment.
    pub(super) assigned_bytes: usize,
    /// The reasons for the next assignment; `None` if none is due.
    pub(super) causes: Option<Causes>,
    pub(super) pace: AssignmentPace,
    /// The last rebalance, until it is committed.
    rebalance: Option<Rebalance>,
    pub(super) draft: Draft,
    /// The image lacks a change that no write under way holds.
    pub(super) is_dirty: bool,
    pub(super) writing: Option<Attempt>,
    retry_at: Option<Millis>,
    /// Members that left, and wait for the write that removes them.
    pub(super) leavers: Vec<(Ticket, String, Attempt)>,
    /// No session ends before this time.
    earliest_deadline: Option<Millis>,
    pub(super) end_error: Option<GroupError>,
    pub(super) effects: Vec<Effect>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub stored: ShareMember,
    /// The newest epoch that the member is known to have received.
    pub confirmed_epoch: i32,
    pub deadline: Millis,
    /// The first write that holds the member's last change; `None` once that is committed.
    pub unsaved: Option<Attempt>,
    /// The member joined or changed its subscription, so it gets the next epoch even if its partitions stay.
    pub needs_epoch: bool,
    /// A heartbeat that waits for `unsaved`, and the epoch whose assignment its sender has, if any.
    pub parked: Option<(Ticket, Option<i32>)>,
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
            name: name.to_string(),
            rules,
            image: image.clone(),
            may_grow: true,
            epoch: 0,
            tenure: 0,
            topics_hash: 0,
            assigned_topics: BTreeMap::new(),
            members: BTreeMap::new(),
            bytes: 0,
            assigned_bytes: 0,
            causes: None,
            pace: AssignmentPace::default(),
            rebalance: None,
            draft: Draft::default(),
            is_dirty: true,
            writing: None,
            retry_at: None,
            leavers: Vec::new(),
            earliest_deadline: None,
            end_error: None,
            effects: Vec::new(),
        }
    }

    /// Continues from the committed state. The caller calls [`Group::topics_changed`] next.
    pub(crate) fn restore(name: &str, rules: Rules, stored: &groups::Group, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, image);
        let GroupHeader::Share { epoch, tenure, topics_hash, is_whole } = stored.header else { return group };
        (group.epoch, group.tenure, group.topics_hash, group.is_dirty) = (epoch, tenure, topics_hash, false);
        group.draft = Draft::restore(stored);
        for (id, member) in &stored.members {
            let GroupMember::Share(stored) = &**member else { continue };
            group.bytes += member_bytes(id, stored);
            let member = Member { stored: stored.clone(), confirmed_epoch: stored.previous_epoch, ..Member::default() };
            group.members.insert(id.clone(), member);
        }
        if !is_whole {
            Causes::add(&mut group.causes, RebalanceReason::CoordinatorMoved, None);
        }
        group.count_assignments();
        group.restart_sessions(now);
        group
    }

    pub(crate) fn set_image(&mut self, image: Arc<Image>) {
        self.image = image;
    }

    /// Starts the next write if one is due and none is under way. Returns the effects of the whole event.
    pub(super) fn finish_event(&mut self, now: Millis) -> Vec<Effect> {
        let is_due = self.is_dirty || self.causes.is_some();
        if is_due && self.writing.is_none() && self.retry_at.is_none() && self.end_error.is_none() {
            if let Some(causes) = self.take_due_causes(now) {
                self.assign();
                self.count_assignments();
                self.rebalance = Some(causes.rebalance(self.epoch, self.members.len()));
            } else if self.is_dirty {
                self.admit_without_assignment();
            } else {
                return std::mem::take(&mut self.effects);
            }
            let header = self.header();
            let stored = |id: &str| self.members.get(id).map(|member| GroupMember::Share(member.stored.clone()));
            let (attempt, write) = self.draft.write(header, self.rebalance.clone(), stored);
            (self.is_dirty, self.writing) = (false, Some(attempt));
            self.effects.push(Effect::Commit { attempt, write });
        }
        std::mem::take(&mut self.effects)
    }

    pub(super) fn header(&self) -> GroupHeader {
        let topics_hash = self.pace.hash_to_store(self.topics_hash);
        GroupHeader::Share { epoch: self.epoch, tenure: self.tenure, topics_hash, is_whole: true }
    }

    /// Handles the outcome of a write, and responds to the members that waited for it.
    pub(crate) fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        if self.writing != Some(attempt) {
            return Vec::new();
        }
        self.writing = None;
        if let Err(error) = outcome {
            self.refuse_parked(&error, now);
            (self.is_dirty, self.retry_at) = (true, Some(now + COMMIT_RETRY_MS));
            return self.finish_event(now);
        }
        self.draft.committed(attempt);
        self.rebalance = None;
        let mut ready = Vec::new();
        for (id, member) in &mut self.members {
            if member.unsaved.take_if(|since| *since <= attempt).is_some() && member.parked.is_some() {
                ready.push(id.clone());
            }
        }
        ready.iter().for_each(|id| self.respond(id, now));
        for (ticket, member, _) in self.leavers.extract_if(.., |(_, _, since)| *since <= attempt) {
            let left = HeartbeatAnswer { member, epoch: LEAVE, interval_ms: 0, assignment: None };
            self.effects.push(Effect::HeartbeatAnswered(ticket, Ok(left)));
        }
        self.finish_event(now)
    }

    /// Responds to the member's parked heartbeat, and renews its session.
    pub(super) fn respond(&mut self, id: &str, now: Millis) {
        let (session_ms, interval_ms) = self.session_and_heartbeat_ms();
        let Some(member) = self.members.get_mut(id) else { return };
        let Some((ticket, known_epoch)) = member.parked.take() else { return };
        member.deadline = now + session_ms;
        self.earliest_deadline = self.earliest_deadline.into_iter().chain([member.deadline]).min();
        let epoch = member.stored.member_epoch;
        let assignment = (known_epoch != Some(epoch)).then(|| member.stored.assigned.clone());
        let response = HeartbeatAnswer { member: id.to_string(), epoch, interval_ms, assignment };
        self.effects.push(Effect::HeartbeatAnswered(ticket, Ok(response)));
    }

    fn refuse_parked(&mut self, error: &GroupError, now: Millis) {
        let deadline = now + self.session_and_heartbeat_ms().0;
        let refusal = |ticket| Effect::HeartbeatAnswered(ticket, Err(error.clone()));
        for member in self.members.values_mut() {
            if let Some((ticket, _)) = member.parked.take() {
                member.deadline = deadline;
                self.effects.push(refusal(ticket));
            }
        }
        self.effects.extend(self.leavers.drain(..).map(|(ticket, ..)| refusal(ticket)));
        self.earliest_deadline = self.members.values().map(|member| member.deadline).min();
    }

    fn session_and_heartbeat_ms(&self) -> (Millis, i32) {
        let (session_ms, interval_ms) = self.rules.share.sessions.in_force(self.image.configs.own_of_group(&self.name));
        (to_millis(session_ms), interval_ms)
    }

    pub(super) fn remove_member(&mut self, id: &String, reason: RebalanceReason) {
        let Some(member) = self.members.remove(id) else { return };
        self.effects
            .extend(member.parked.map(|(ticket, _)| Effect::HeartbeatAnswered(ticket, Err(GroupError::UnknownMember))));
        self.bytes -= member_bytes(id, &member.stored);
        self.draft.mark_changed(id);
        self.is_dirty = true;
        Causes::add(&mut self.causes, reason, None);
    }

    /// Removes members whose sessions are over, and repeats a failed write. A parked member's session does not end.
    pub(crate) fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.end_error.is_none() && self.earliest_deadline.is_some_and(|earliest| earliest <= now) {
            let silent = || self.members.iter().filter(|(_, member)| member.parked.is_none());
            let over: Vec<_> =
                silent().filter(|(_, member)| member.deadline <= now).map(|(id, _)| id.clone()).collect();
            let earliest = silent().map(|(_, member)| member.deadline).filter(|deadline| *deadline > now).min();
            self.earliest_deadline = earliest;
            over.iter().for_each(|id| self.remove_member(id, RebalanceReason::MemberTimedOut(id.clone())));
        }
        self.pace.tick(now);
        self.retry_at.take_if(|at| *at <= now);
        self.finish_event(now)
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        [self.earliest_deadline, self.retry_at, self.pace.due_at]
            .into_iter()
            .flatten()
            .min()
            .filter(|_| self.end_error.is_none())
    }

    pub(crate) fn restart_sessions(&mut self, now: Millis) {
        let deadline = now + self.session_and_heartbeat_ms().0;
        self.members.values_mut().for_each(|member| member.deadline = deadline);
        self.earliest_deadline = (!self.members.is_empty()).then_some(deadline);
    }

    /// Ends the group on this coordinator. Parked requests and all later ones are refused with `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        self.refuse_parked(&why, 0);
        self.is_dirty |= self.writing.take().is_some();
        self.end_error = Some(why);
        std::mem::take(&mut self.effects)
    }

    /// Brings an empty group back after its deletion failed.
    pub(crate) fn revive_empty(&mut self, now: Millis) {
        (self.end_error, self.retry_at) = (None, Some(now));
    }

    pub(crate) fn check_alive(&self) -> Result<(), GroupError> {
        self.end_error.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.end_error {
            Some(_) => Phase::Dead,
            None if self.members.is_empty() => Phase::Empty,
            None => Phase::Stable,
        }
    }

    pub(crate) fn describe(&self) -> Description {
        let members = self.members.iter().map(|(id, member)| (id.clone(), member.stored.clone()));
        Description { phase: self.phase(), epoch: self.epoch, members: members.collect() }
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
        limits::GROUP_BYTES.note_usage(self.bytes, self.rules.limits.group_bytes);
        limits::SHARE_GROUP_SIZE.note_usage(self.members.len(), self.rules.share.size_max);
    }
}
