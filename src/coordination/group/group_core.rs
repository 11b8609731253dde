//! The state that consumer, share and streams groups have in common: the epoch, the write under way, the parked
//! requests and the deadlines. `upkeep` holds the events that change it.

use super::assignment_pace::AssignmentPace;
use super::causes::Causes;
use super::draft::Draft;
use super::effect::{Attempt, Effect, Request};
use super::error::GroupError;
use super::settings::Rules;
use super::small_map::SmallMap;
use super::timers::Millis;
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::{GroupHeader, GroupMember, Rebalance, RebalanceReason};
use highwater_metadata::image::Image;
use std::sync::Arc;

/// `R` is the part of a parked request that the type of group needs for its response.
#[derive(Clone, Debug)]
pub(crate) struct GroupCore<R> {
    pub name: String,
    pub rules: Rules,
    /// The metadata image that the current event sees, for topics and configs.
    pub image: Arc<Image>,
    /// Whether the node has memory for larger assignments during the current event.
    pub may_grow: bool,
    pub epoch: i32,
    /// The reasons for a new epoch; `None` if none is needed.
    pub causes: Option<Causes>,
    pub pace: AssignmentPace,
    /// The end of a streams group's initial delay, during which no epoch begins.
    pub delay_until: Option<Millis>,
    /// The latest rebalance, until a write that holds it is known to be committed.
    pub rebalance: Option<Rebalance>,
    pub draft: Draft,
    /// The state has changes that no write holds yet.
    pub is_dirty: bool,
    /// The metadata image may hold this group, because a write of it was tried.
    pub is_stored: bool,
    pub writing: Option<Attempt>,
    /// When to write again after a write failed.
    pub retry_at: Option<Millis>,
    /// The requests that wait until their member's state is committed, by the id of that member.
    pub parked: SmallMap<String, Parked<R>>,
    pub leavers: Vec<Leaver>,
    /// No member's deadline is earlier than this.
    pub earliest_deadline: Option<Millis>,
    /// When to report that the group has been empty for long; `None` while it has members, and in a share group.
    pub empty_check: Option<Millis>,
    pub end_error: Option<GroupError>,
    pub effects: Vec<Effect>,
}

#[derive(Clone, Debug)]
pub(crate) struct Parked<R> {
    pub request: Request,
    pub report: R,
    /// The outcome of the write under way concerns this request.
    pub awaits_write: bool,
}

/// A member that has left, and waits until its departure is committed.
#[derive(Clone, Debug)]
pub(crate) struct Leaver {
    pub request: Request,
    pub response: Effect,
    /// The first write that holds the departure.
    pub since: Attempt,
}

impl<R> GroupCore<R> {
    pub(crate) fn new(name: &str, rules: Rules, epoch: i32, image: Arc<Image>) -> GroupCore<R> {
        GroupCore {
            name: name.to_string(),
            rules,
            image,
            may_grow: true,
            epoch,
            causes: None,
            pace: AssignmentPace::default(),
            delay_until: None,
            rebalance: None,
            draft: Draft::default(),
            is_dirty: false,
            is_stored: false,
            writing: None,
            retry_at: None,
            parked: SmallMap::default(),
            leavers: Vec::new(),
            earliest_deadline: None,
            empty_check: None,
            end_error: None,
            effects: Vec::new(),
        }
    }

    pub(crate) fn check_alive(&self) -> Result<(), GroupError> {
        self.end_error.clone().map_or(Ok(()), Err)
    }

    /// Tells whether the image has the whole state, and no work is left.
    pub(crate) fn is_idle(&self) -> bool {
        let is_saved = self.is_stored && !self.is_dirty && self.writing.is_none() && self.draft.is_unchanged();
        is_saved && self.causes.is_none() && self.leavers.is_empty()
    }

    pub(crate) fn add_cause(&mut self, reason: RebalanceReason) {
        Causes::add(&mut self.causes, reason, None);
    }

    /// Takes the reasons for a new epoch, unless the initial delay or the assignment interval postpones it.
    pub(crate) fn take_due_causes(
        &mut self,
        protocol: Protocol,
        members: usize,
        is_urgent: impl FnOnce() -> bool,
        now: Millis,
    ) -> Option<Causes> {
        let causes = self.causes.as_ref().filter(|_| self.delay_until.is_none())?;
        let interval_ms = self.rules.assignment_intervals.in_force(protocol, &self.name, &self.image);
        let is_urgent = causes.is_urgent || (interval_ms > 0 && is_urgent());
        self.causes.take_if(|_| self.pace.admits(is_urgent, members, interval_ms, now))
    }

    /// Begins the next epoch. Its entry in the history also counts the reasons of an epoch whose write failed.
    pub(crate) fn begin_epoch(&mut self, causes: &Causes, members: usize) {
        (self.epoch, self.is_dirty) = (self.epoch.saturating_add(1), true);
        let unwritten = self.rebalance.take().map_or(0, |rebalance| rebalance.others.saturating_add(1));
        let rebalance = causes.rebalance(self.epoch, members);
        self.rebalance = Some(Rebalance { others: rebalance.others.saturating_add(unwritten), ..rebalance });
    }

    /// Notes that the member is new, changed or gone, so that the next write holds it.
    pub(crate) fn mark_changed(&mut self, id: &str) {
        self.draft.mark_changed(id);
        self.is_dirty = true;
    }

    /// Starts a commit of the group's state. `member` returns a member's present state, or `None` if it is gone.
    pub(crate) fn write(&mut self, header: GroupHeader, member: impl Fn(&str) -> Option<GroupMember>) {
        let (attempt, write) = self.draft.write(header, self.rebalance.clone(), member);
        (self.is_dirty, self.is_stored) = (false, true);
        (self.retry_at, self.writing) = (None, Some(attempt));
        self.effects.push(Effect::Commit { attempt, write });
    }

    /// Parks a member's request. An older one is refused, because the client gave it up when it sent this one.
    pub(crate) fn park(&mut self, id: &str, parked: Parked<R>) {
        self.refuse_parked(id, &GroupError::NotAvailable);
        self.parked.insert(id.to_string(), parked);
    }

    pub(crate) fn parked_ids(&self) -> Vec<String> {
        self.parked.keys().cloned().collect()
    }

    pub(crate) fn refuse_parked(&mut self, id: &str, why: &GroupError) {
        self.effects.extend(self.parked.remove(id).map(|parked| parked.request.refusal(why.clone())));
    }

    /// Holds the response to a member that has left back until the next write is committed.
    pub(crate) fn add_leaver(&mut self, request: Request, response: Effect) {
        self.leavers.push(Leaver { request, response, since: self.draft.next() });
    }

    /// Returns the responses to all leavers at once, when the group changes its type. Its next write holds them.
    pub(crate) fn dismiss_leavers(&mut self) -> Vec<Effect> {
        self.leavers.drain(..).map(|leaver| leaver.response).collect()
    }

    /// Refuses the parked requests and all later ones with `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        self.parked_ids().iter().for_each(|id| self.refuse_parked(id, &why));
        self.effects.extend(self.leavers.drain(..).map(|leaver| leaver.request.refusal(why.clone())));
        (self.writing, self.end_error) = (None, Some(why));
        self.take_effects()
    }

    pub(crate) fn note_deadline(&mut self, deadline: Millis) {
        self.earliest_deadline = self.earliest_deadline.into_iter().chain([deadline]).min();
    }

    pub(crate) fn note_empty(&mut self, now: Millis) {
        self.empty_check = Some(now + self.rules.empty_check_ms);
    }

    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
