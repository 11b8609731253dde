//! The state machine of a group of any type: state + event + now → effects.
//!
//! The runtime uses only this type. It hands in events, performs the effects in order, and asks for the next deadline.

use super::classic::requests::{Leaver, SyncGroup};
use super::dormant::DormantGroup;
use super::effect::{Attempt, Effect, Ticket};
use super::error::GroupError;
use super::offsets::committed::Offsets;
use super::phase::Phase;
use super::settings::Rules;
use super::share::group::Group as ShareGroup;
use super::timers::Millis;
use super::upkeep::Upkeep;
use super::{classic, consumer, stored_members, streams};
use highwater_metadata::group_change::GroupHeader;
use highwater_metadata::image::{Image, groups};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Machine {
    Classic(Box<classic::Group>),
    Consumer(Box<consumer::Group>),
    Share(Box<ShareGroup>),
    Streams(Box<streams::Group>),
    /// Takes no events. The runtime wakes the group for each.
    Dormant(DormantGroup),
}

/// A share group keeps its type even when it is empty, because its states would be lost.
const NOT_FOR_CONSUMERS: GroupError = GroupError::OtherType("share");

/// Evaluates the expression for the group, whatever its type. All types have the methods that are called this way.
macro_rules! any_kind {
    ($machine:expr, $group:ident => $call:expr) => {
        any_kind!($machine, $group => $call, _ => not_woken())
    };
    ($machine:expr, $group:ident => $call:expr, $dormant:pat => $otherwise:expr) => {
        match $machine {
            Machine::Classic($group) => $call,
            Machine::Consumer($group) => $call,
            Machine::Share($group) => $call,
            Machine::Streams($group) => $call,
            Machine::Dormant($dormant) => $otherwise,
        }
    };
}

mod joins;
mod memory;
mod offset_checks;

fn not_woken() -> ! {
    unreachable!("a dormant group is woken before each event")
}

impl Machine {
    /// Creates a group without members.
    pub(crate) fn new(rules: Rules, now: Millis) -> Machine {
        Machine::Classic(Box::new(classic::Group::new(rules, now)))
    }

    /// Creates a group that the image does not have. A reset may have written share states before the group was
    /// committed.
    pub(crate) fn of_offsets(name: &str, rules: Rules, offsets: &Offsets, image: &Arc<Image>, now: Millis) -> Machine {
        match offsets.shares.all().is_empty() {
            true => Machine::new(rules, now),
            false => Machine::Share(Box::new(ShareGroup::new(name, rules, image))),
        }
    }

    /// Continues from the committed state: members and generation stay, and sessions start anew.
    pub(crate) fn restore(name: &str, rules: Rules, group: &groups::Group, image: &Arc<Image>, now: Millis) -> Machine {
        let group = &*stored_members::read(group);
        match &group.header {
            GroupHeader::Streams { .. } => {
                Machine::Streams(Box::new(streams::Group::restore(name, rules, group, image, now)))
            }
            GroupHeader::Classic { .. } => {
                let (group, changed) = consumer::finish_torn_downgrade(group, image);
                let mut group = classic::Group::restore(rules, &group, now);
                group.mark_members_changed(&changed);
                Machine::Classic(Box::new(group))
            }
            GroupHeader::Consumer { .. } => {
                Machine::Consumer(Box::new(consumer::Group::restore(name, rules, group, image, now)))
            }
            GroupHeader::Share { .. } => Machine::Share(Box::new(ShareGroup::restore(name, rules, group, image, now))),
        }
    }

    /// Gives the group the metadata image. Its next event reads topics and configs from there.
    pub(crate) fn use_image(&mut self, image: impl FnOnce() -> Arc<Image>) {
        match self {
            Machine::Classic(_) | Machine::Dormant(_) => {}
            Machine::Consumer(group) => group.core.image = image(),
            Machine::Share(group) => group.core.image = image(),
            Machine::Streams(group) => group.core.image = image(),
        }
    }

    /// Tells whether the group needs calls of [`Machine::topics_changed`].
    pub(crate) fn follows_topics(&self) -> bool {
        !matches!(self, Machine::Classic(_) | Machine::Dormant(_))
    }

    /// Handles topics that were created, deleted or given more partitions.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        match self {
            Machine::Classic(_) | Machine::Dormant(_) => Vec::new(),
            Machine::Consumer(group) => group.topics_changed(now),
            Machine::Share(group) => group.topics_changed(now),
            Machine::Streams(group) => group.topics_changed(now),
        }
    }

    pub(crate) fn sync(&mut self, ticket: Ticket, sync: SyncGroup, now: Millis) -> Vec<Effect> {
        match self {
            Machine::Classic(group) => group.sync(ticket, sync, now),
            Machine::Consumer(group) => group.sync(ticket, &sync, now),
            Machine::Share(_) | Machine::Streams(_) | Machine::Dormant(_) => {
                vec![Effect::Synced(ticket, Err(GroupError::UnknownMember))]
            }
        }
    }

    /// Handles a heartbeat of the classic protocol, which is answered at once.
    pub(crate) fn heartbeat(
        &mut self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
        now: Millis,
    ) -> Result<(), GroupError> {
        match self {
            Machine::Classic(group) => group.heartbeat(member, instance, generation, now),
            Machine::Consumer(group) => group.classic_heartbeat(member, instance, generation, now),
            Machine::Share(_) | Machine::Streams(_) | Machine::Dormant(_) => Err(GroupError::UnknownMember),
        }
    }

    /// Removes the members that a LeaveGroup request names. Returns one result for each, in the order given.
    pub(crate) fn leave(&mut self, members: &[Leaver], now: Millis) -> (Vec<Result<(), GroupError>>, Vec<Effect>) {
        match self {
            Machine::Classic(group) => group.leave(members, now),
            Machine::Consumer(group) => {
                let (outcomes, effects): (Vec<_>, Vec<_>) =
                    members.iter().map(|leaver| group.classic_leave(leaver, now)).unzip();
                (outcomes, effects.into_iter().flatten().collect())
            }
            Machine::Share(_) | Machine::Streams(_) | Machine::Dormant(_) => {
                (vec![Err(GroupError::UnknownMember); members.len()], Vec::new())
            }
        }
    }

    /// Describes the group for DescribeGroups, which covers classic groups only.
    pub(crate) fn describe(&self) -> Option<classic::Description> {
        match self {
            Machine::Classic(group) => Some(group.describe()),
            _ => None,
        }
    }

    pub(crate) fn describe_consumer(&self) -> Option<consumer::Description> {
        match self {
            Machine::Consumer(group) if group.phase() != Phase::Dead => Some(group.describe()),
            _ => None,
        }
    }

    pub(crate) fn describe_streams(&self) -> Option<streams::Description> {
        match self {
            Machine::Streams(group) if !self.is_dead() => Some(group.describe()),
            _ => None,
        }
    }

    /// Handles the outcome of a commit.
    pub(crate) fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        any_kind!(self, group => group.committed(attempt, outcome, now))
    }

    /// Handles the deadlines that have passed.
    pub(crate) fn tick(&mut self, now: Millis) -> Vec<Effect> {
        any_kind!(self, group => group.tick(now))
    }

    /// Returns the time of the next [`Machine::tick`], if no other event comes first. It may be too early, never too
    /// late.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        any_kind!(self, group => group.next_deadline(), _ => None)
    }

    /// Starts all sessions anew after the coordinator itself did not run, because it cannot know which members were
    /// silent.
    pub(crate) fn restart_sessions(&mut self, now: Millis) {
        any_kind!(self, group => group.restart_sessions(now))
    }

    /// Ends the group, because the coordinator moved or the group is deleted. Parked and later requests fail with
    /// `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        any_kind!(self, group => group.end(why))
    }

    /// Restores the group as an empty one after its deletion failed.
    pub(crate) fn revive_empty(&mut self, now: Millis) {
        any_kind!(self, group => group.revive_empty(now))
    }

    /// Tells whether the group is alive without members; only such a group may be deleted.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Machine::Classic(group) => group.phase() == classic::Phase::Empty,
            Machine::Consumer(group) => group.phase() == Phase::Empty,
            Machine::Share(group) => group.phase() == Phase::Empty,
            Machine::Streams(group) => group.phase() == Phase::Empty,
            Machine::Dormant(_) => true,
        }
    }

    /// Tells whether the group has never had a member. If it has no offsets either, it may become a group of any type.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_empty() && self.protocol_type().is_empty()
    }

    /// Tells whether the group was deleted or has moved to another broker.
    pub(crate) fn is_dead(&self) -> bool {
        match self {
            Machine::Classic(group) => group.phase() == classic::Phase::Dead,
            Machine::Consumer(group) => group.phase() == Phase::Dead,
            Machine::Share(group) => group.phase() == Phase::Dead,
            Machine::Streams(group) => group.phase() == Phase::Dead,
            Machine::Dormant(_) => false,
        }
    }

    /// Returns the group's state by Kafka's name.
    pub(crate) fn state_name(&self) -> &'static str {
        any_kind!(self, group => group.phase().name(), _ => classic::Phase::Empty.name())
    }

    /// Returns the state as a metric label.
    pub(crate) fn state_label(&self) -> &'static str {
        any_kind!(self, group => group.phase().label(), _ => classic::Phase::Empty.label())
    }

    /// Returns the bytes that the members take, without their assignments, and those of member ids that were given out.
    pub(crate) fn bytes(&self) -> usize {
        any_kind!(self, group => group.bytes(), dormant => dormant.bytes())
    }

    /// Reports how near the group is to its limits, for metrics. Visits every member.
    pub(crate) fn note_usage(&self) {
        any_kind!(self, group => group.note_usage(), _ => ())
    }

    /// Returns the group's type by Kafka's name.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Machine::Classic(_) => "classic",
            Machine::Consumer(_) => "consumer",
            Machine::Share(_) => "share",
            Machine::Streams(_) => "streams",
            Machine::Dormant(dormant) => dormant.header.type_name(),
        }
    }

    pub(crate) fn is_share(&self) -> bool {
        self.type_name() == "share"
    }

    pub(crate) fn protocol_type(&self) -> &str {
        match self {
            Machine::Classic(group) => group.protocol_type(),
            Machine::Consumer(_) => "consumer",
            Machine::Share(_) => "share",
            Machine::Streams(_) => "streams",
            Machine::Dormant(dormant) => dormant.header.protocol_type(),
        }
    }

    pub(crate) fn member_count(&self) -> usize {
        any_kind!(self, group => group.member_count(), _ => 0)
    }
}
