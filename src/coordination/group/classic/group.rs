//! The state of one group, and the changes of its list of members.

use super::member::Member;
use super::requests::Join;
use crate::causes::Causes;
use crate::draft::Draft;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::limits::MemberPeaks;
use crate::settings::Rules;
use crate::small_map::SmallMap;
use crate::supporters::Supporters;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_metadata::group_change::RebalanceReason;
use highwater_telemetry::limits;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
    Dead,
}

impl Phase {
    /// Returns Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Empty => "Empty",
            Phase::PreparingRebalance => "PreparingRebalance",
            Phase::CompletingRebalance => "CompletingRebalance",
            Phase::Stable => "Stable",
            Phase::Dead => "Dead",
        }
    }

    /// Returns the state as a label of a metric.
    pub fn label(self) -> &'static str {
        match self {
            Phase::Empty => "empty",
            Phase::PreparingRebalance => "preparing_rebalance",
            Phase::CompletingRebalance => "completing_rebalance",
            Phase::Stable => "stable",
            Phase::Dead => "dead",
        }
    }
}

/// The join barrier. It holds JoinGroup requests until all members have joined the coming generation.
#[derive(Clone, Debug)]
pub(super) struct Barrier {
    pub deadline: Millis,
    /// Set if the group was empty. The barrier then stays closed for the initial delay, even if all known members have
    /// joined. If new members join meanwhile, the delay starts again, until the rebalance timeout is used up.
    pub initial: Option<InitialDelay>,
}

#[derive(Clone, Debug)]
pub(super) struct InitialDelay {
    /// The time by which the delay can still be extended.
    pub left: Millis,
    /// New members have joined since the delay last started.
    pub newcomers: bool,
}

/// A commit whose outcome is awaited.
#[derive(Clone, Debug)]
pub(super) struct Committing {
    pub attempt: Attempt,
    pub kind: CommitKind,
}

#[derive(Clone, Debug)]
pub(super) enum CommitKind {
    /// The leader's assignment. Parked syncs are answered once it is committed.
    Assignment(BTreeMap<String, Bytes>),
    /// New member ids of static members that came back. The map holds, for each new id, the leader that the answer
    /// names.
    Replacements(BTreeMap<String, String>),
    /// The group became empty. No request waits for this commit.
    Emptied,
}

/// A group of the classic protocol, as its coordinator holds it.
///
/// Invariants: `statics` holds exactly the members with an instance id. `leader` is a member whenever there are
/// members. `pending` and `members` share no id. Outside Stable, a parked join means that the member has joined the
/// coming generation. `joining`, `supporters` and `bytes` equal a fresh count over the members. No session or pending
/// id ends before `earliest_deadline`.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) rules: Rules,
    pub(super) phase: Phase,
    pub(super) generation: i32,
    /// The highest epoch of the time when the group used the consumer protocol; 0 if it did not. Classic members were
    /// not told of all these epochs. The next generation must be above this number too.
    pub(super) highest_issued_epoch: i32,
    pub(super) protocol_type: String,
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) members: SmallMap<String, Member>,
    /// The member ids of static members, by instance id.
    pub(super) statics: BTreeMap<String, String>,
    /// Member ids that were given out with MEMBER_ID_REQUIRED and not used yet, with the time when each expires.
    pub(super) pending: BTreeMap<String, Millis>,
    pub(super) barrier: Option<Barrier>,
    /// Members that joined this generation and have not asked for their assignment. They must ask before
    /// `sync_deadline`.
    pub(super) unsynced: BTreeSet<String>,
    pub(super) sync_deadline: Option<Millis>,
    pub(super) committing: Option<Committing>,
    /// Static members that came back while another commit was under way. The map is like that of
    /// [`CommitKind::Replacements`], and the next such commit takes it.
    pub(super) replaced: BTreeMap<String, String>,
    pub(super) causes: Option<Causes>,
    /// A commit of the group was started, so the metadata image may hold it.
    pub(super) is_stored: bool,
    /// When to report that the group has been empty for long.
    pub(super) empty_check: Option<Millis>,
    /// When to commit again that the group is empty, after that commit failed. It is dropped if a member joins before.
    pub(super) retry_emptied_at: Option<Millis>,
    /// The error for all requests once the phase is Dead.
    pub(super) end_error: GroupError,
    /// Collects the changed members for the next commit.
    pub(super) draft: Draft,
    /// The number of members with a parked join.
    pub(super) joining: usize,
    /// The protocols that the members support.
    pub(super) supporters: Supporters,
    /// The size in bytes of all members, without their assignments, and of pending ids.
    pub(super) bytes: usize,
    /// The size of the last assignment. While another one is being committed, the larger of the two.
    pub(super) assigned_bytes: usize,
    pub(super) earliest_deadline: Option<Millis>,
    pub(super) effects: Vec<Effect>,
}

impl Group {
    pub(crate) fn new(rules: Rules, now: Millis) -> Group {
        Group {
            rules,
            phase: Phase::Empty,
            generation: 0,
            highest_issued_epoch: 0,
            protocol_type: String::new(),
            protocol: None,
            leader: None,
            members: SmallMap::default(),
            statics: BTreeMap::new(),
            pending: BTreeMap::new(),
            barrier: None,
            unsynced: BTreeSet::new(),
            sync_deadline: None,
            committing: None,
            replaced: BTreeMap::new(),
            causes: None,
            is_stored: false,
            empty_check: Some(now + rules.empty_check_ms),
            retry_emptied_at: None,
            end_error: GroupError::NotAvailable,
            draft: Draft::default(),
            joining: 0,
            supporters: Supporters::default(),
            bytes: 0,
            assigned_bytes: 0,
            earliest_deadline: None,
            effects: Vec::new(),
        }
    }

    /// Adds a member, and updates the counts. The caller has already acquired the member's protocols from the draft.
    pub(super) fn insert(&mut self, id: String, member: Member) {
        assert!(!self.members.contains_key(&id), "the member is already in the group");
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), id.clone());
        }
        self.supporters.add(&member.protocols);
        self.joining += usize::from(member.joining.is_some());
        self.bytes += member.bytes(&id, &self.draft);
        if let Some(deadline) = member.expires_at() {
            self.note_deadline(deadline);
        }
        self.draft.mark_changed(&id);
        self.members.insert(id, member);
    }

    /// Returns the size in bytes of all members, without their assignments, and of ids that were given out.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reports how near the group is to its limits, for metrics.
    pub(crate) fn note_usage(&self) {
        let mut peaks = MemberPeaks { name_bytes: self.protocol_type.len(), ..MemberPeaks::default() };
        let mut bytes = self.bytes;
        for (id, member) in self.members.iter() {
            let names = member.protocols.iter().map(|(name, _)| name);
            peaks.add(member.bytes(id, &self.draft) + member.assignment.len(), id, names);
            bytes += member.assignment.len();
        }
        peaks.note_usage(&self.rules.limits);
        limits::GROUP_BYTES.note_usage(bytes, self.rules.limits.group_bytes);
        limits::GROUP_SIZE.note_usage(self.members.len() + self.pending.len(), self.rules.group_size_max);
    }

    /// Removes a member, and updates the counts. The caller must answer the member's parked requests.
    pub(super) fn detach_member(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        if let Some(instance) = &member.instance {
            self.statics.remove(instance);
        }
        self.supporters.remove(&member.protocols);
        self.joining -= usize::from(member.joining.is_some());
        self.bytes -= member.bytes(id, &self.draft);
        for (_, blob) in &member.protocols {
            self.draft.release(*blob);
        }
        self.draft.mark_changed(id);
        self.unsynced.remove(id);
        Some(member)
    }

    /// Stores the fields of a join in the member. A member whose join is the same as before does not count as changed.
    pub(super) fn update(&mut self, id: &str, join: &Join) {
        let Some(member) = self.members.get(id) else { return };
        let is_same = member.has_protocols(&join.protocols, &self.draft)
            && member.client_id == join.client_id
            && member.client_host == join.client_host
            && member.session_timeout == join.session_timeout()
            && member.rebalance_timeout == join.rebalance_timeout();
        if !is_same {
            let mut member = self.detach_member(id).expect("the member was found above");
            self.adopt(&mut member, join);
            self.insert(id.to_string(), member);
        }
        let member = self.members.get_mut(id).expect("the member was found above");
        member.skip_assignment_supported = join.skip_assignment_supported;
    }

    /// Copies the fields of a join into a member that is not in `members` now, and whose protocols were released.
    pub(super) fn adopt(&mut self, member: &mut Member, join: &Join) {
        member.client_id.clone_from(&join.client_id);
        member.client_host.clone_from(&join.client_host);
        member.session_timeout = join.session_timeout();
        member.rebalance_timeout = join.rebalance_timeout();
        member.skip_assignment_supported = join.skip_assignment_supported;
        member.protocols =
            join.protocols.iter().map(|(name, metadata)| (name.clone(), self.draft.acquire(metadata))).collect();
    }

    pub(super) fn park_join(&mut self, id: &str, ticket: Ticket) {
        let Some(member) = self.members.get_mut(id) else { return };
        match member.joining.replace(ticket) {
            Some(older) => {
                member.is_new = false;
                self.effects.push(Effect::Joined(older, Err(GroupError::RebalanceInProgress)));
            }
            None => self.joining += 1,
        }
    }

    pub(super) fn take_joining(&mut self, id: &str) -> Option<Ticket> {
        let member = self.members.get_mut(id)?;
        let ticket = member.joining.take()?;
        member.is_new = false;
        self.joining -= 1;
        Some(ticket)
    }

    /// Notes a reason for the coming generation.
    pub(super) fn add_rebalance_cause(&mut self, reason: RebalanceReason, client_reason: Option<&String>) {
        Causes::add(&mut self.causes, reason, client_reason);
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn protocol_type(&self) -> &str {
        &self.protocol_type
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn check_alive(&self) -> Result<(), GroupError> {
        if self.phase == Phase::Dead { Err(self.end_error.clone()) } else { Ok(()) }
    }
}
