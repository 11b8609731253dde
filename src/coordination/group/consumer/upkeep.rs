//! Handles events that are not requests: deadlines, changed topics, and the end of the group on this coordinator.

use super::group::Group;
use super::member::Member;
use super::regex::Pattern;
use super::target;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::timers::{Millis, to_millis};
use highwater_ids::TopicId;
use highwater_metadata::group_change::{MemberState, RebalanceReason};
use imbl::ordmap::DiffItem;
use std::collections::BTreeMap;

impl Group {
    /// Returns the session timeout and the heartbeat interval, in milliseconds. The group's own configs override those
    /// of the brokers.
    pub(super) fn session_and_heartbeat_ms(&self) -> (Millis, i32) {
        let (session, interval) = self.rules.consumer.sessions.in_force(self.image.configs.own_of_group(&self.name));
        (to_millis(session), interval)
    }

    pub(super) fn refresh_session(&mut self, id: &str, now: Millis) {
        let (session, _) = self.session_and_heartbeat_ms();
        let Some(member) = self.members.get_mut(id) else { return };
        let own = member.stored.classic.as_ref().map(|classic| classic.session_timeout_ms);
        let session = own.map_or(session, to_millis);
        member.session_deadline = now + session;
        self.note_deadline(now + session);
    }

    pub(super) fn note_deadline(&mut self, deadline: Millis) {
        self.earliest_deadline = Some(self.earliest_deadline.map_or(deadline, |earliest| earliest.min(deadline)));
    }

    /// Starts every session anew. The coordinator itself was asleep or is new, so it cannot tell whether its members
    /// were silent.
    pub(crate) fn restart_sessions(&mut self, now: Millis) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.refresh_session(&id, now);
            let Some(member) = self.members.get_mut(&id) else { continue };
            if member.stored.state == MemberState::Unrevoked && !member.is_classic() {
                member.rebalance_deadline = Some(now);
            }
            self.restart_rebalance_deadline(&id, now);
        }
    }

    /// Gives the member its whole rebalance timeout again, if it has a rebalance deadline.
    pub(super) fn restart_rebalance_deadline(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = now + member.rebalance_timeout();
        if let Some(until) = &mut member.rebalance_deadline {
            *until = deadline;
            self.note_deadline(deadline);
        }
    }

    /// Handles the deadlines that have passed: removes members whose time is over, repeats a failed write, and reports
    /// a group that has been empty for long.
    pub(crate) fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.end_error.is_some() {
            return Vec::new();
        }
        if self.earliest_deadline.is_some_and(|earliest_deadline| earliest_deadline <= now) {
            self.expire(now);
        }
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
        self.pace.tick(now);
        if self.retry_at.is_none() {
            self.process_changes(now);
        }
        if self.empty_check.is_some_and(|at| at <= now) && self.members.is_empty() {
            self.empty_check = Some(now + self.rules.empty_check_ms);
            self.effects.push(Effect::LongEmpty);
        }
        self.take_effects()
    }

    fn expire(&mut self, now: Millis) {
        let mut gone = Vec::new();
        for (id, member) in self.members.iter() {
            if member.parked.is_none() && member.session_deadline <= now {
                gone.push((id.clone(), RebalanceReason::MemberTimedOut(id.clone())));
            } else if member.unmet_rebalance_deadline().is_some_and(|deadline| deadline <= now) {
                gone.push((id.clone(), RebalanceReason::MemberTooSlow(id.clone())));
            }
        }
        for (id, reason) in gone {
            self.remove_member(&id, &GroupError::UnknownMember);
            self.add_rebalance_cause(reason);
        }
        let sessions = self.members.values().filter(|m| m.parked.is_none()).map(|m| m.session_deadline);
        let others = self.members.values().filter_map(Member::unmet_rebalance_deadline);
        self.earliest_deadline = sessions.chain(others).min();
    }

    /// Returns when [`Group::tick`] has something to do if no other event comes before. The time may be too early, but
    /// never too late.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.end_error.is_some() {
            return None;
        }
        let own = [self.earliest_deadline, self.retry_at, self.empty_check, self.pace.due_at];
        own.into_iter().flatten().min()
    }

    /// Starts a rebalance if subscribed topics were created or deleted, or got more partitions.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        if self.end_error.is_some() {
            return Vec::new();
        }
        let gone = if self.may_grow { self.update_patterns() } else { BTreeMap::new() };
        if self.members.is_empty() {
            return Vec::new();
        }
        let partition_counts =
            target::partition_counts(&self.members, &self.patterns, &self.image).within(self.counts_max());
        if let Some(topic) = partition_counts.difference(&self.partition_counts) {
            let name = self.image.topic(topic).map(|topic| topic.name.clone()).or_else(|| gone.get(&topic).cloned());
            self.partition_counts = partition_counts;
            self.add_rebalance_cause(RebalanceReason::PartitionsChanged(name.unwrap_or_else(|| topic.to_string())));
        }
        // Continue even if no topic changed, because a restored group may already need a new epoch.
        self.process_changes(now);
        self.take_effects()
    }

    /// Updates the topics of each pattern with those created and deleted since the last call. Returns the names of the
    /// deleted topics.
    fn update_patterns(&mut self) -> BTreeMap<TopicId, String> {
        // An empty group keeps no patterns. The next member's pattern is resolved when it joins.
        self.drop_unused_patterns();
        let seen = std::mem::replace(&mut self.seen, self.image.topic_ids.clone());
        let (mut came, mut gone) = (Vec::new(), BTreeMap::new());
        for change in seen.diff(&self.seen) {
            let (old, new) = match change {
                DiffItem::Add(name, id) => (None, Some((name, id))),
                DiffItem::Update { old, new } => (Some(old), Some(new)),
                DiffItem::Remove(name, id) => (Some((name, id)), None),
            };
            gone.extend(old.map(|(name, id)| (*id, name.clone())));
            came.extend(new);
        }
        for (text, topics) in &mut self.patterns {
            topics.retain(|topic| !gone.contains_key(topic));
            // Patterns are compiled again each time. Compiled ones are large, and clients could make the broker keep
            // many of them.
            if !came.is_empty()
                && let Ok(pattern) = Pattern::recompile(text)
            {
                topics.extend(pattern.among(came.iter().copied()));
            }
        }
        gone
    }

    /// Ends the group on this coordinator, because the coordinator moved or the group is deleted. Parked requests and
    /// all later ones are refused with `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        for member in self.members.values_mut() {
            if let Some(parked) = member.parked.take() {
                self.effects.push(parked.request.refusal(why.clone()));
            }
        }
        self.parked_members.clear();
        let leavers = std::mem::take(&mut self.leavers);
        self.effects
            .extend(leavers.into_iter().map(|(ticket, ..)| Effect::HeartbeatAnswered(ticket, Err(why.clone()))));
        self.writing = None;
        self.end_error = Some(why);
        self.take_effects()
    }

    /// Brings an empty group back after its deletion failed.
    pub(crate) fn revive_empty(&mut self, now: Millis) {
        assert!(self.members.is_empty(), "only empty groups are deleted");
        self.end_error = None;
        self.empty_check = Some(now + self.rules.empty_check_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;
    use highwater_ids::RaftIndex;
    use highwater_metadata::command::ConfigResource;
    use highwater_metadata::image::Image;
    use std::sync::Arc;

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
            let mut group = Group::new("g", Settings::for_tests().rules, 0, 0);
            group.set_image(&Arc::new(image));
            group.session_and_heartbeat_ms()
        };
        assert_eq!(times("9000", "8000"), (9_000, 8_000));
        assert_eq!(
            times("9000", "9000"),
            (9_000, 3_000),
            "a stored interval that is too long becomes a third of the session"
        );
    }
}
