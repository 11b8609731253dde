//! Lets members join a group, and converts the group if their protocol is not the group's.

use super::{Machine, NOT_FOR_CONSUMERS, not_woken};
use crate::classic::requests::Join;
use crate::consumer::requests::{Heartbeat, JOIN};
use crate::effect::{Effect, Ticket};
use crate::error::GroupError;
use crate::phase::Phase;
use crate::streams::requests::Heartbeat as StreamsHeartbeat;
use crate::timers::Millis;
use crate::{classic, consumer, streams};
use highwater_metadata::image::Image;
use std::sync::Arc;

impl Machine {
    /// Handles a heartbeat of the consumer protocol. A member that joins converts a classic group, if that is allowed.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        ticket: Ticket,
        name: &str,
        beat: Heartbeat,
        image: &Arc<Image>,
        now: Millis,
    ) -> Vec<Effect> {
        let mut effects = if beat.epoch == JOIN { self.give_up_streams(now) } else { Vec::new() };
        let former = match self {
            Machine::Classic(group) => group,
            Machine::Consumer(group) => return group.heartbeat(ticket, beat, now),
            Machine::Share(_) => return vec![Effect::HeartbeatAnswered(ticket, Err(NOT_FOR_CONSUMERS))],
            Machine::Streams(group) => return vec![Effect::HeartbeatAnswered(ticket, Err(group.refusal_of_others()))],
            Machine::Dormant(_) => not_woken(),
        };
        match converted_to_consumer(former, ticket, name, beat, image, now) {
            Ok((group, more)) => {
                *self = Machine::Consumer(Box::new(group));
                effects.extend(more);
            }
            Err(error) => effects.push(Effect::HeartbeatAnswered(ticket, Err(error))),
        }
        effects
    }

    /// Handles a heartbeat of a streams group. A member that joins converts an empty classic or consumer group.
    pub(crate) fn streams_heartbeat(
        &mut self,
        ticket: Ticket,
        name: &str,
        beat: StreamsHeartbeat,
        image: &Arc<Image>,
        now: Millis,
    ) -> Vec<Effect> {
        let refused = |error| vec![Effect::StreamsAnswered(ticket, Err(error))];
        let (is_empty, is_dead, type_name) = (self.is_empty(), self.is_dead(), self.type_name());
        // The conversion works on a copy, so that a refused member changes nothing.
        let (rules, (handover, mut effects)) = match self {
            Machine::Streams(group) => return group.heartbeat(ticket, beat, now).unwrap_or_else(refused),
            Machine::Classic(group) if is_empty => (*group.rules(), group.clone().hand_over()),
            Machine::Consumer(group) if is_empty => (group.core.rules, group.clone().hand_over()),
            _ => return refused(if is_dead { GroupError::NotAvailable } else { GroupError::OtherType(type_name) }),
        };
        let mut group = streams::Group::take_over(name, rules, handover, image, now);
        match group.heartbeat(ticket, beat, now) {
            Ok(more) => effects.extend(more),
            Err(error) => return refused(error),
        }
        *self = Machine::Streams(Box::new(group));
        effects
    }

    /// Turns an empty streams group into an empty classic one, which members of either protocol can join.
    fn give_up_streams(&mut self, now: Millis) -> Vec<Effect> {
        let Machine::Streams(group) = self else { return Vec::new() };
        if group.phase() != Phase::Empty {
            return Vec::new();
        }
        let (handover, mut effects) = group.clone().hand_over();
        let (group, told) = classic::Group::take_over(group.core.rules, handover, now);
        effects.extend(told);
        *self = Machine::Classic(Box::new(group));
        effects
    }

    /// Converts a group of the consumer protocol to a classic one when only classic members are left. Called after each
    /// event.
    pub(crate) fn downgrade(&mut self, now: Millis) -> Vec<Effect> {
        match self {
            Machine::Consumer(group) if group.wants_downgrade() => self.become_classic(now),
            _ => Vec::new(),
        }
    }

    fn become_classic(&mut self, now: Millis) -> Vec<Effect> {
        let Machine::Consumer(group) = self else { return Vec::new() };
        let rules = group.core.rules;
        let group = std::mem::replace(&mut **group, consumer::Group::new("", rules, 0, &Arc::default(), now));
        let (handover, mut effects) = group.hand_over();
        let (group, told) = classic::Group::take_over(rules, handover, now);
        effects.extend(told);
        *self = Machine::Classic(Box::new(group));
        effects
    }

    pub(crate) fn join(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Vec<Effect> {
        let mut effects = if join.member.is_empty() { self.give_up_streams(now) } else { Vec::new() };
        match self {
            Machine::Consumer(group) if group.phase() == Phase::Empty => effects = self.become_classic(now),
            // Refuse the classic member: the group would keep members of both protocols for ever (KAFKA-20640).
            Machine::Consumer(group) if group.phase() != Phase::Dead && !group.core.rules.consumer.migrates() => {
                return vec![Effect::Joined(ticket, Err(GroupError::InconsistentProtocol))];
            }
            _ => {}
        }
        effects.extend(match self {
            Machine::Classic(group) => group.join(ticket, join, fresh_id, now),
            Machine::Consumer(group) => group.join(ticket, join, fresh_id, now),
            Machine::Share(_) => vec![Effect::Joined(ticket, Err(GroupError::InconsistentProtocol))],
            Machine::Streams(group) => vec![Effect::Joined(ticket, Err(group.refusal_of_classic_join()))],
            Machine::Dormant(_) => not_woken(),
        });
        effects
    }
}

/// Converts a classic group for a member of the consumer protocol that joins. It works on a copy, so a refused member
/// neither disturbs parked joins nor ends the generation.
fn converted_to_consumer(
    former: &classic::Group,
    ticket: Ticket,
    name: &str,
    beat: Heartbeat,
    image: &Arc<Image>,
    now: Millis,
) -> Result<(consumer::Group, Vec<Effect>), GroupError> {
    former.check_alive()?;
    let rules = *former.rules();
    match beat.epoch {
        JOIN => consumer::may_upgrade(name, former, &rules)?,
        // The member was only late. It joins again under this error, and then converts the group.
        _ if consumer::is_upgradable(former, &rules) => return Err(GroupError::UnknownMember),
        _ => return Err(GroupError::GroupNotFound),
    }
    let (handover, mut effects) = former.clone().hand_over();
    let mut group = consumer::Group::take_over(name, rules, handover, image, now);
    effects.extend(group.first_heartbeat(ticket, beat, now)?);
    Ok((group, effects))
}
