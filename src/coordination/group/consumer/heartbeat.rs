//! Handles ConsumerGroupHeartbeat: admits members, takes their subscriptions, and lets them leave.

use super::group::Group;
use super::member::{Member, Report};
use super::reconcile::is_subset;
use super::regex::{Pattern, PatternError};
use super::requests::{Heartbeat, HeartbeatAnswer, JOIN, LEAVE, LEAVE_STATIC};
use super::visibility::Visibility;
use crate::effect::{Effect, Request, Ticket};
use crate::error::GroupError;
use crate::group_core::Parked;
use crate::limits::refuses;
use crate::settings::WAITING_MEMBER_INTERVAL_MS;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::TopicId;
use highwater_metadata::group_change::{ConsumerMember, MemberState, RebalanceReason, TopicPartitions};
use highwater_telemetry::limits;

impl Group {
    /// Handles a heartbeat that has passed [`Heartbeat::check`].
    pub(crate) fn heartbeat(&mut self, ticket: Ticket, beat: Heartbeat, now: Millis) -> Vec<Effect> {
        if let Err(error) = self.take_heartbeat(ticket, beat, now) {
            self.core.effects.push(Effect::HeartbeatAnswered(ticket, Err(error)));
        }
        self.process_changes(now);
        self.core.take_effects()
    }

    /// Handles the heartbeat of the member that converts a classic group to this protocol. On an error the caller drops
    /// this group and keeps the classic one.
    pub(crate) fn first_heartbeat(
        &mut self,
        ticket: Ticket,
        beat: Heartbeat,
        now: Millis,
    ) -> Result<Vec<Effect>, GroupError> {
        self.take_heartbeat(ticket, beat, now)?;
        if !self.is_storable() {
            return Err(GroupError::MemberTooLarge);
        }
        self.process_changes(now);
        Ok(self.core.take_effects())
    }

    fn take_heartbeat(&mut self, ticket: Ticket, beat: Heartbeat, now: Millis) -> Result<(), GroupError> {
        self.core.check_alive()?;
        if matches!(beat.epoch, LEAVE | LEAVE_STATIC) {
            return self.leave(ticket, &beat, now);
        }
        // The cheap checks come first, so that a pattern is compiled only for a member that may join.
        self.check_place(&beat)?;
        self.check_bytes(&beat)?;
        self.check_pattern(&beat)?;
        let names_current_epoch =
            self.members.get(&beat.member).is_some_and(|member| member.stored.member_epoch == beat.epoch);
        let is_new = self.admit(&beat);
        self.store_subscription(&beat, is_new);
        self.update_visibility(&beat, is_new);
        self.refresh_session(&beat.member, now);
        let member = &self.members[&beat.member];
        // A member that may have missed an answer is told its assignment again.
        let has_other = beat.owned.as_ref().is_some_and(|owned| *owned != member.stored.assigned);
        let wants_all = !names_current_epoch || has_other || member.has_unsent_changes || beat.is_full();
        let known = (!wants_all).then(|| member.stored.assigned.clone());
        let has_no_news = member.is_reconciled(self.assignment_epoch) && !self.core.draft.is_changed(&beat.member);
        if has_no_news && self.core.writing.is_some() {
            let answer = self.heartbeat_answer(&beat.member, known.as_ref());
            self.core.effects.push(Effect::HeartbeatAnswered(ticket, Ok(answer)));
        } else {
            let (request, report) = (Request::Heartbeat(ticket), Report { owned: beat.owned, known });
            self.core.park(&beat.member, Parked { request, report, awaits_write: false });
        }
        Ok(())
    }

    /// Builds the answer to a heartbeat. It leaves the assignment out if that is `known`, the one that the member
    /// already has.
    pub(super) fn heartbeat_answer(&self, id: &str, known: Option<&TopicPartitions>) -> HeartbeatAnswer {
        let member = &self.members[id];
        let (_, interval_ms) = self.session_and_heartbeat_ms();
        // A member that waits for others to release partitions sends heartbeats more often, so that the rebalance is
        // short.
        let waits = member.stored.state == MemberState::Unreleased;
        let interval_ms = if waits { interval_ms.min(WAITING_MEMBER_INTERVAL_MS) } else { interval_ms };
        HeartbeatAnswer {
            member: id.to_string(),
            epoch: member.stored.member_epoch,
            interval_ms,
            assignment: (known != Some(&member.stored.assigned)).then(|| member.stored.assigned.clone()),
        }
    }

    /// Returns the id of the member whose place the sender takes. A static member may have had another member id
    /// before.
    fn place(&self, beat: &Heartbeat) -> Option<String> {
        match &beat.instance {
            Some(instance) => self.statics.get(instance).cloned(),
            None => self.members.contains_key(&beat.member).then(|| beat.member.clone()),
        }
    }

    /// Checks that the sender may be a member with the epoch that it names.
    fn check_place(&self, beat: &Heartbeat) -> Result<(), GroupError> {
        match self.place(beat) {
            Some(id) if id == beat.member && beat.epoch == JOIN => Ok(()),
            Some(id) if id == beat.member => check_epoch(&self.members[&id].stored, beat.epoch, beat.owned.as_ref()),
            Some(_) if beat.epoch != JOIN => Err(GroupError::FencedInstance),
            Some(former) => self.check_replacement(&former, &beat.member),
            None if beat.epoch != JOIN => Err(GroupError::UnknownMember),
            // A member id cannot pass to another instance id.
            None if self.members.contains_key(&beat.member) => Err(GroupError::FencedInstance),
            None => self.check_size(),
        }
    }

    /// Finds or adds the member, which has passed [`Group::check_place`]. Returns whether the member is new.
    fn admit(&mut self, beat: &Heartbeat) -> bool {
        match self.place(beat) {
            Some(id) if id != beat.member => self.replace_static(&id, &beat.member),
            Some(id) if beat.epoch == JOIN => self.rejoin(&id),
            Some(_) => {}
            None => {
                self.add(&beat.member, beat.instance.clone());
                return true;
            }
        }
        false
    }

    pub(super) fn add(&mut self, id: &str, instance: Option<String>) {
        let stored = ConsumerMember { instance_id: instance, ..ConsumerMember::default() };
        self.insert(id.to_string(), Member { stored, ..Member::default() });
        self.core.add_cause(RebalanceReason::MemberJoined(id.to_string()));
    }

    /// Checks that the group and the member stay within their limits in bytes.
    fn check_bytes(&self, beat: &Heartbeat) -> Result<(), GroupError> {
        let added_bytes = if beat.topics.is_some() || beat.regex.is_some() { beat.bytes() } else { 0 };
        let replaced_bytes = self.members.get(&beat.member).map_or(0, |member| member.counted.description);
        let all = (self.counted.description + added_bytes).saturating_sub(replaced_bytes);
        if added_bytes == 0 {
            return Ok(());
        }
        self.check_group_bytes(all)?;
        self.check_fits(&beat.member, added_bytes)
    }

    pub(super) fn check_group_bytes(&self, bytes: usize) -> Result<(), GroupError> {
        let is_full = refuses(
            &limits::GROUP_BYTES,
            &self.core.name,
            "more subscriptions",
            bytes,
            self.core.rules.limits.group_bytes,
        );
        if is_full { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    pub(super) fn check_size(&self) -> Result<(), GroupError> {
        let (wanted, max) = (self.members.len() + 1, self.core.rules.consumer.size_max);
        let is_full = refuses(&limits::CONSUMER_GROUP_SIZE, &self.core.name, "another member", wanted, max);
        if is_full { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    /// Puts a member that joins again back to epoch 0, without partitions. Either it was fenced, or the answer to its
    /// first heartbeat got lost.
    fn rejoin(&mut self, id: &str) {
        self.release(id);
        let Some(member) = self.members.get_mut(id) else { return };
        member.stored.member_epoch = JOIN;
        member.stored.previous_epoch = JOIN;
        self.mark_changed(id);
    }

    fn check_replacement(&self, former: &str, id: &str) -> Result<(), GroupError> {
        let place = &self.members[former];
        if place.stored.member_epoch != LEAVE_STATIC && !place.is_classic() {
            return Err(GroupError::UnreleasedInstance);
        }
        if self.members.contains_key(id) { Err(GroupError::FencedInstance) } else { Ok(()) }
    }

    /// Gives a static member's place to its new member id, and fences the former id. The member may have changed its
    /// protocol. There is no rebalance if its subscription is the same as before.
    pub(super) fn replace_static(&mut self, former: &str, id: &str) {
        let mut member = self.take_member(former, &GroupError::FencedInstance).expect("`statics` holds only members");
        member.stored.member_epoch = JOIN;
        member.stored.previous_epoch = JOIN;
        member.stored.classic = None;
        self.insert(id.to_string(), member);
    }

    /// Resolves the member's pattern if the group does not know it yet. An invalid pattern is refused before the member
    /// changes.
    fn check_pattern(&mut self, beat: &Heartbeat) -> Result<(), GroupError> {
        let Some(text) = beat.regex.as_ref().filter(|text| !text.is_empty()) else { return Ok(()) };
        if self.patterns.contains_key(text) {
            return Ok(());
        }
        let max = self.core.rules.limits;
        if self.patterns.len() >= max.patterns {
            self.drop_unused_patterns();
        }
        if refuses(&limits::GROUP_PATTERNS, &self.core.name, "another pattern", self.patterns.len() + 1, max.patterns) {
            return Err(GroupError::InvalidRegex);
        }
        let pattern = Pattern::within(text, max.pattern_bytes).map_err(|error| {
            if error == PatternError::TooLarge {
                limits::GROUP_PATTERN_BYTES
                    .note_refusal(format_args!("group '{:.255}': refused a large pattern", self.core.name));
            }
            GroupError::InvalidRegex
        })?;
        let topics = pattern.resolve(&self.core.image);
        self.patterns.insert(text.clone(), topics);
        Ok(())
    }

    pub(super) fn drop_unused_patterns(&mut self) {
        let used: std::collections::BTreeSet<&String> =
            self.members.values().filter_map(|member| member.stored.subscribed_regex.as_ref()).collect();
        self.patterns.retain(|text, _| used.contains(text));
    }

    /// Stores the subscription and the settings that the member sent.
    fn store_subscription(&mut self, beat: &Heartbeat, is_new: bool) {
        let Some(member) = self.members.get_mut(&beat.member) else { return };
        let before = member.stored.clone();
        let stored = &mut member.stored;
        stored.client_id.clone_from(&beat.client_id);
        stored.client_host.clone_from(&beat.client_host);
        // A member that joins sends all its fields. Clear the optional ones, so that no value from before it joined
        // remains.
        if beat.epoch == JOIN {
            stored.rack_id = None;
            stored.subscribed_topics.clear();
            stored.subscribed_regex = None;
            stored.assignor = None;
        }
        if let Some(rack) = &beat.rack {
            stored.rack_id = Some(rack.clone());
        }
        if let Some(timeout) = beat.rebalance_timeout_ms {
            stored.rebalance_timeout_ms = timeout;
        }
        if let Some(topics) = &beat.topics {
            stored.subscribed_topics.clone_from(topics);
            stored.subscribed_topics.sort_unstable();
            stored.subscribed_topics.dedup();
        }
        if let Some(regex) = &beat.regex {
            stored.subscribed_regex = Some(regex.clone()).filter(|regex| !regex.is_empty());
        }
        if let Some(assignor) = &beat.assignor {
            stored.assignor = Some(assignor.clone());
        }
        let former = stored.classic.take();
        if let Some(former) = &former {
            self.supporters.remove(&former.protocols);
        }
        self.note_changes(&beat.member, &before, is_new);
        for (_, blob) in former.iter().flat_map(|classic| &classic.protocols) {
            self.core.draft.release(*blob);
        }
    }

    /// Takes over the sender's permissions. Asks for a new epoch if its pattern matches other topics with them.
    fn update_visibility(&mut self, beat: &Heartbeat, is_new: bool) {
        let Some(member) = self.members.get_mut(&beat.member) else { return };
        let now = beat.permissions.clone().map_or(Visibility::All, Visibility::Permitted);
        let before = std::mem::replace(&mut member.visibility, now);
        if is_new || before.key() == member.visibility.key() {
            return;
        }
        let matching = member.stored.subscribed_regex.as_ref().and_then(|text| self.patterns.get(text));
        let differs = |topic: &TopicId| {
            before.includes(&self.core.image, *topic) != member.visibility.includes(&self.core.image, *topic)
        };
        if matching.into_iter().flatten().any(differs) {
            self.core.add_cause(RebalanceReason::SubscriptionChanged(beat.member.clone()));
        }
    }

    /// Marks the member as changed if it differs from `before`. Asks for a new epoch if its subscription or rack
    /// changed, or if the group now prefers another assignor.
    pub(super) fn note_changes(&mut self, id: &str, before: &ConsumerMember, is_new: bool) {
        let now = &self.members[id].stored;
        if now == before {
            return;
        }
        let is_subscription_new = now.subscribed_topics != before.subscribed_topics
            || now.subscribed_regex != before.subscribed_regex
            || now.rack_id != before.rack_id;
        let is_assignor_new = now.assignor != before.assignor;
        self.mark_changed(id);
        if is_new {
            return;
        }
        if is_subscription_new {
            self.core.add_cause(RebalanceReason::SubscriptionChanged(id.to_string()));
        } else if is_assignor_new {
            let preferred = super::target::preferred_assignor(self.members.values().map(|member| &member.stored));
            if preferred != self.assignor {
                self.core.add_cause(RebalanceReason::AssignorChanged(preferred.name().to_string()));
            }
        }
    }

    /// Returns the id of the member that is to leave. Operators name static members by their instance id alone.
    pub(super) fn leaver_id(&self, member: &str, instance: Option<&str>) -> Result<String, GroupError> {
        let Some(instance) = instance else { return Ok(member.to_string()) };
        match self.statics.get(instance) {
            None => Err(GroupError::UnknownMember),
            Some(id) if !member.is_empty() && id != member => Err(GroupError::FencedInstance),
            Some(id) => Ok(id.clone()),
        }
    }

    fn leave(&mut self, ticket: Ticket, beat: &Heartbeat, now: Millis) -> Result<(), GroupError> {
        let id = self.leaver_id(&beat.member, beat.instance.as_deref())?;
        let Some(member) = self.members.get_mut(&id) else { return Err(GroupError::UnknownMember) };
        if beat.epoch == LEAVE_STATIC {
            // The static member keeps its place and its assignment until its session ends. The partitions that it was
            // revoking are free at once.
            member.stored.member_epoch = LEAVE_STATIC;
            member.stored.state = MemberState::Stable;
            member.rebalance_deadline = None;
            let given_up = std::mem::take(&mut member.stored.pending_revocation);
            for partition in given_up.iter().flat_map(|(t, list)| list.iter().map(move |p| (*t, *p))) {
                self.owners.remove(&partition);
            }
            self.core.refuse_parked(&id, &GroupError::NotAvailable);
            self.refresh_session(&id, now);
            self.mark_changed(&id);
        } else {
            self.remove_member(&id, RebalanceReason::MemberLeft(id.clone()), now);
        }
        let answer =
            HeartbeatAnswer { member: beat.member.clone(), epoch: beat.epoch, interval_ms: 0, assignment: None };
        self.core.add_leaver(Request::Heartbeat(ticket), Effect::HeartbeatAnswered(ticket, Ok(answer)));
        Ok(())
    }
}

/// Checks the epoch of a heartbeat. The previous epoch is accepted too, because the answer with the new one may have
/// got lost. In that case the member must report the partitions that it owns, and all of them must be assigned to it.
fn check_epoch(stored: &ConsumerMember, epoch: i32, owned: Option<&TopicPartitions>) -> Result<(), GroupError> {
    let is_replay = epoch < stored.member_epoch
        && epoch == stored.previous_epoch
        && owned.is_some_and(|owned| is_subset(owned, &stored.assigned));
    if epoch == stored.member_epoch || is_replay { Ok(()) } else { Err(GroupError::FencedMemberEpoch) }
}
