//! Handles SyncGroup. The leader's assignment is committed first, and then every member learns its own.

use super::group::{CommitKind, Group, Phase};
use super::requests::{SyncGroup, Synced};
use super::sizes::check_group_bytes;
use crate::effect::{Effect, Ticket};
use crate::error::GroupError;
use crate::limits::refuses;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_metadata::group_change::RebalanceReason;
use highwater_telemetry::limits;
use std::collections::BTreeMap;

impl Group {
    pub(crate) fn sync(&mut self, ticket: Ticket, sync: SyncGroup, now: Millis) -> Vec<Effect> {
        if let Err(error) = self.take_sync(ticket, sync, now) {
            self.effects.push(Effect::Synced(ticket, Err(error)));
        }
        self.take_effects()
    }

    fn take_sync(&mut self, ticket: Ticket, sync: SyncGroup, now: Millis) -> Result<(), GroupError> {
        self.check_alive()?;
        self.check_identity(&sync.member, sync.instance.as_deref())?;
        self.check_generation(sync.generation)?;
        let type_differs = sync.protocol_type.as_ref().is_some_and(|given| *given != self.protocol_type);
        let name_differs = sync.protocol.is_some() && sync.protocol != self.protocol;
        match self.phase {
            Phase::Empty | Phase::Dead => Err(GroupError::UnknownMember),
            Phase::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            _ if type_differs || name_differs => Err(GroupError::InconsistentProtocol),
            Phase::Stable => {
                self.note_synced(&sync.member);
                self.refresh_session(&sync.member, now);
                self.effects.push(Effect::Synced(ticket, Ok(self.synced(&sync.member))));
                Ok(())
            }
            Phase::CompletingRebalance => {
                let is_leader = self.leader.as_deref() == Some(sync.member.as_str());
                let begins = is_leader && self.committing.is_none();
                if begins && let Err(error) = self.check_assignment_bytes(&sync.group, &sync.assignments) {
                    // Remove the leader, because its client gives up on this error. The others would wait for an
                    // assignment until the sync deadline.
                    self.remove_member(&sync.member);
                    self.after_departures(vec![RebalanceReason::MemberTooLarge(sync.member)], None, false, now);
                    return Err(error);
                }
                let member = self.members.get_mut(&sync.member).expect("the member's identity was checked above");
                if let Some(older) = member.syncing.replace(ticket) {
                    self.effects.push(Effect::Synced(older, Err(GroupError::RebalanceInProgress)));
                }
                self.note_synced(&sync.member);
                if begins {
                    self.commit(CommitKind::Assignment(sync.assignments));
                }
                Ok(())
            }
        }
    }

    fn note_synced(&mut self, id: &str) {
        self.unsynced.remove(id);
        if self.unsynced.is_empty() {
            self.sync_deadline = None;
        }
    }

    fn synced(&self, id: &str) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Checks that each member and the group stay within their limits with these assignments.
    fn check_assignment_bytes(&self, name: &str, assignments: &BTreeMap<String, Bytes>) -> Result<(), GroupError> {
        let mut assigned = 0;
        for (id, assignment) in assignments {
            let Some(member) = self.members.get(id) else { continue };
            let bytes = member.bytes(id, &self.draft) + assignment.len();
            if refuses(
                &limits::GROUP_MEMBER_BYTES,
                name,
                "a member's assignment",
                bytes,
                self.rules.limits.member_bytes,
            ) {
                return Err(GroupError::MemberTooLarge);
            }
            assigned += assignment.len();
        }
        check_group_bytes(name, self.bytes + assigned, &self.rules.limits)
    }

    pub(super) fn become_stable(&mut self, assignments: &BTreeMap<String, Bytes>, now: Millis) {
        assert_eq!(
            self.phase,
            Phase::CompletingRebalance,
            "an assignment is committed only while the group completes a rebalance"
        );
        self.phase = Phase::Stable;
        for (id, member) in self.members.iter_mut() {
            member.assignment = assignments.get(id).cloned().unwrap_or_default();
        }
        self.count_assignments();
        self.answer_syncs(Ok, now);
    }

    pub(super) fn answer_syncs(&mut self, outcome: impl Fn(Synced) -> Result<Synced, GroupError>, now: Millis) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let ticket = self.members.get_mut(&id).and_then(|member| member.syncing.take());
            if let Some(ticket) = ticket {
                self.refresh_session(&id, now);
                self.effects.push(Effect::Synced(ticket, outcome(self.synced(&id))));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::classic::requests::Join;
    use crate::settings::Settings;

    fn join(group: &mut Group, ticket: u64, id: &str, member: &str) -> Vec<Effect> {
        let join = Join {
            member: member.into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 60_000,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Bytes::new())],
            ..Join::default()
        };
        group.join(Ticket(ticket), &join, id.into(), 1)
    }

    fn of(member: &str, generation: i32, assigned: usize) -> SyncGroup {
        let assignments = [("b-1".to_string(), Bytes::from(vec![0; assigned]))].into_iter().collect();
        SyncGroup { member: member.into(), generation, assignments, ..SyncGroup::default() }
    }

    #[test]
    fn a_leader_with_a_too_large_assignment_is_removed_and_the_others_join_again() {
        let mut group = Group::new(Settings::for_tests().rules, 0);
        join(&mut group, 1, "a-1", "");
        join(&mut group, 2, "b-1", "");
        join(&mut group, 3, "", "a-1");
        assert_eq!((group.leader.as_deref(), group.generation), (Some("a-1"), 2));
        assert_eq!(group.sync(Ticket(4), of("b-1", 2, 0), 2), []);
        let told = group.sync(Ticket(5), of("a-1", 2, Settings::for_tests().rules.limits.member_bytes), 3);
        let expected = [
            Effect::Synced(Ticket(4), Err(GroupError::RebalanceInProgress)),
            Effect::Synced(Ticket(5), Err(GroupError::MemberTooLarge)),
        ];
        assert_eq!(told, expected);
        assert_eq!(
            group.causes.as_ref().map(|causes| causes.others),
            Some(2),
            "the removal of the leader is a further cause"
        );
        assert!(matches!(join(&mut group, 6, "", "b-1")[..], [Effect::Joined(Ticket(6), Ok(_))]));
        assert_eq!((group.leader.as_deref(), group.generation), (Some("b-1"), 3));
    }
}
