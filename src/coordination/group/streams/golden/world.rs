//! One group on its coordinator, its state in Raft, and its clients.

use super::show;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::machine::Machine;
use crate::settings::{Rules, Settings};
use crate::streams::requests::{Heartbeat, HeartbeatResponse, NamedTasks};
use crate::timers::Millis;
use highwater_metadata::group_change::{GroupMember, GroupWrite};
use highwater_metadata::image::{Image, groups};
use highwater_metadata::streams_group::{Task, Tasks, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const NAME: &str = "g";

/// A stream thread, as far as the protocol sees it.
#[derive(Default)]
pub(crate) struct Client {
    /// The first heartbeat.
    pub join: Heartbeat,
    pub epoch: i32,
    pub endpoints_epoch: i32,
    /// The tasks of the last response.
    pub told: Tasks,
    /// The tasks of the last report. The client may run these and the told ones.
    pub reported: Tasks,
    /// The next response gets lost.
    pub misses: bool,
}

pub(crate) struct World {
    pub rules: Rules,
    pub image: Arc<Image>,
    pub machine: Machine,
    pub now: Millis,
    /// The topology of the members that join from now on.
    pub topology: Topology,
    /// The group as Raft holds it.
    pub stored: Option<groups::Group>,
    /// Writes stay under way until the script says `lands` or the like.
    pub holds: bool,
    pub writing: Option<(Attempt, GroupWrite)>,
    pub clients: BTreeMap<String, Client>,
    /// The sender of each request, by ticket.
    pub senders: Vec<String>,
    pub waiting: BTreeSet<String>,
    pub outputs: Vec<String>,
}

impl World {
    pub(crate) fn new() -> World {
        let rules = Settings::for_tests().rules;
        World {
            rules,
            image: Arc::default(),
            machine: Machine::new(rules, 0),
            now: 0,
            topology: Topology::default(),
            stored: None,
            holds: false,
            writing: None,
            clients: BTreeMap::new(),
            senders: Vec::new(),
            waiting: BTreeSet::new(),
            outputs: Vec::new(),
        }
    }

    pub(crate) fn ticket(&mut self, who: &str) -> Ticket {
        self.senders.push(who.to_string());
        Ticket(self.senders.len() as u64 - 1)
    }

    pub(crate) fn send(&mut self, beat: Heartbeat) {
        let (ticket, image) = (self.ticket(&beat.member), self.image.clone());
        self.waiting.insert(beat.member.clone());
        match beat.check(&self.rules.limits) {
            Ok(()) => self.event(|machine, now| machine.streams_heartbeat(ticket, NAME, beat, &image, now)),
            Err(error) => self.receive(ticket, &Err(error)),
        }
    }

    /// Plays one event, and everything that follows from it.
    pub(crate) fn event(&mut self, act: impl FnOnce(&mut Machine, Millis) -> Vec<Effect>) {
        self.machine.use_image(|| self.image.clone());
        for effect in act(&mut self.machine, self.now) {
            match effect {
                Effect::Commit { attempt, write } => {
                    self.outputs.push(show::write(&write));
                    self.writing = Some((attempt, write));
                }
                Effect::StreamsAnswered(ticket, outcome) => self.receive(ticket, &outcome),
                Effect::HeartbeatAnswered(_, outcome) => {
                    self.outputs.push(format!("the consumer is told {:?}", outcome.map(|answer| answer.epoch)));
                }
                other => self.outputs.push(format!("{other:?}")),
            }
        }
        if !self.holds {
            self.finish_write(true, Ok(()));
        }
    }

    fn receive(&mut self, ticket: Ticket, outcome: &Result<HeartbeatResponse, GroupError>) {
        let who = &self.senders[usize::try_from(ticket.0).unwrap()];
        self.waiting.remove(who);
        let assignment = outcome.as_ref().ok().and_then(|response| response.assignment.as_ref()).map(indexed);
        self.outputs.push(show::response(who, outcome, assignment.as_ref()));
        let Some(client) = self.clients.get_mut(who) else { return };
        match outcome {
            _ if std::mem::take(&mut client.misses) => {}
            Ok(response) if response.epoch > 0 => {
                (client.epoch, client.endpoints_epoch) = (response.epoch, response.endpoints_epoch);
                client.told = assignment.unwrap_or_else(|| client.told.clone());
            }
            Err(GroupError::FencedMemberEpoch | GroupError::UnknownMember) => client.abandon_tasks(),
            _ => {}
        }
    }

    /// Reports the outcome of the write that is under way, if there is one. With `lands`, Raft has applied it.
    pub(crate) fn finish_write(&mut self, lands: bool, outcome: Result<(), GroupError>) {
        let Some((attempt, write)) = self.writing.take() else { return };
        if lands {
            self.store(&write);
        }
        self.event(|machine, now| machine.committed(attempt, outcome, now));
    }

    pub(crate) fn store(&mut self, write: &GroupWrite) {
        let before = self.stored.take().unwrap_or_else(|| groups::Group::new(write.header.clone()));
        self.stored = Some(before.after(write, before.revision + 1).expect("the write follows the stored state"));
    }

    /// Moves the group to another broker, which restores it from Raft.
    pub(crate) fn move_coordinator(&mut self) {
        self.writing = None;
        self.event(|machine, _| machine.end(GroupError::NotCoordinator));
        self.machine = match &self.stored {
            Some(stored) => Machine::restore(NAME, self.rules, stored, &self.image, self.now),
            None => Machine::new(self.rules, self.now),
        };
        self.event(Machine::topics_changed);
    }

    /// Checks that no task is active twice or held twice in one process, and that Raft holds every told task.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (mut active, mut held) = (BTreeMap::new(), BTreeMap::new());
        for (who, client) in &self.clients {
            for tasks in [&client.told, &client.reported] {
                for task in tasks.all() {
                    let as_active = tasks.active.contains(task).then(|| active.insert(*task, who)).flatten();
                    let in_process = held.insert((*task, &client.join.process), who);
                    if let Some(other) = [as_active, in_process].into_iter().flatten().find(|other| *other != who) {
                        return Err(format!("{who} and {other} both run {task:?}"));
                    }
                }
            }
            let stored = self.stored.as_ref().and_then(|group| group.members.get(who));
            let Some(GroupMember::Streams(stored)) = stored.map(|member| &**member) else { continue };
            let is_committed = |task: &&Task| stored.assigned.contains(task) || stored.revoking.contains(task);
            if let Some(task) = client.told.active.iter().find(|task| !is_committed(task)) {
                return Err(format!("{who} was told of {task:?}, which is not committed"));
            }
        }
        Ok(())
    }
}

impl Client {
    pub(crate) fn abandon_tasks(&mut self) {
        *self = Client { join: self.join.clone(), ..Client::default() };
    }
}

/// The subtopologies of scripts have their indexes as ids.
fn indexed(named: &NamedTasks) -> Tasks {
    let [active, standby] = [&named.active, &named.standby].map(|lists| {
        let each = lists.iter().flat_map(|(id, partitions)| partitions.iter().map(move |partition| (id, *partition)));
        each.map(|(id, partition)| Task { subtopology: id.parse().unwrap(), partition }).collect()
    });
    Tasks { active, standby }
}
