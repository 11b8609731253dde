//! One group on its coordinator, and its state in Raft.

use super::show;
use crate::consumer::requests::Heartbeat;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::machine::Machine;
use crate::settings::{Rules, Settings};
use crate::timers::Millis;
use highwater_ids::TopicId;
use highwater_metadata::group_change::{GroupMember, GroupWrite, TopicPartitions};
use highwater_metadata::image::{Image, groups};
use highwater_wire::embedded;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const NAME: &str = "g";

/// Invariants, checked after each line: no two members have been told that they own the same partition, and every
/// assignment that a member was told is committed in Raft.
pub(crate) struct World {
    pub rules: Rules,
    pub image: Arc<Image>,
    pub machine: Machine,
    pub now: Millis,
    /// The group as Raft holds it.
    pub stored: Option<groups::Group>,
    pub revision: u64,
    /// Writes stay under way until the script says `lands`, `fails` or the like.
    pub holds: bool,
    pub writing: Option<(Attempt, GroupWrite)>,
    pub tickets: u64,
    pub asking: BTreeMap<Ticket, String>,
    /// The partitions that each member was told it has, until it says that it has fewer.
    pub told: BTreeMap<String, TopicPartitions>,
    /// Each member's first heartbeat, for the fields that later ones do not repeat.
    pub known: BTreeMap<String, Heartbeat>,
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
            stored: None,
            revision: 0,
            holds: false,
            writing: None,
            tickets: 0,
            asking: BTreeMap::new(),
            told: BTreeMap::new(),
            known: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    pub(crate) fn ticket(&mut self, who: &str) -> Ticket {
        self.tickets += 1;
        self.asking.insert(Ticket(self.tickets), who.to_string());
        Ticket(self.tickets)
    }

    /// Plays one event, and everything that follows from it.
    pub(crate) fn event<T>(&mut self, act: impl FnOnce(&mut Machine, Millis) -> (T, Vec<Effect>)) -> T {
        let image = self.image.clone();
        self.machine.use_image(|| image);
        let (value, effects) = act(&mut self.machine, self.now);
        self.perform(effects);
        let effects = self.machine.downgrade(self.now);
        self.perform(effects);
        while !self.holds && self.writing.is_some() {
            self.land();
        }
        value
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            let output = match effect {
                Effect::Commit { attempt, write } => {
                    let shown = show::write(&self.image, &write);
                    self.writing = Some((attempt, write));
                    shown
                }
                Effect::HeartbeatAnswered(ticket, answer) => {
                    let who = self.asking.remove(&ticket).expect("the ticket of a request that waits for its answer");
                    match &answer {
                        Ok(answer) if answer.epoch < 0 => self.owns(&who, None),
                        // The member abandons its partitions.
                        Err(GroupError::FencedMemberEpoch | GroupError::UnknownMember) => self.owns(&who, None),
                        Ok(answer) if answer.assignment.is_some() => self.owns(&who, answer.assignment.clone()),
                        _ => {}
                    }
                    show::heartbeat_answer(&self.image, &who, &answer)
                }
                Effect::Joined(ticket, answer) => {
                    let who = self.asking.remove(&ticket).expect("the ticket of a request that waits for its answer");
                    if answer == Err(GroupError::UnknownMember) {
                        self.owns(&who, None);
                    }
                    show::joined(&who, &answer)
                }
                Effect::Synced(ticket, answer) => {
                    let who = self.asking.remove(&ticket).expect("the ticket of a request that waits for its answer");
                    if let Ok(synced) = &answer {
                        let named = embedded::read_assignment(&synced.assignment).expect("a consumer's assignment");
                        let ids = named.into_iter().map(|(name, list)| (self.image.topic_ids[&name], list));
                        let ids = ids.collect();
                        self.owns(&who, Some(ids));
                    }
                    show::synced(&who, &answer)
                }
                Effect::StreamsAnswered(..) => panic!("no script has members of a streams group"),
                Effect::LongEmpty => "empty for long".to_string(),
            };
            self.outputs.push(output);
        }
    }

    /// Commits the write that is under way.
    pub(crate) fn land(&mut self) {
        let (attempt, write) = self.writing.take().expect("a write is under way");
        self.store(&write);
        let effects = self.machine.committed(attempt, Ok(()), self.now);
        self.perform(effects);
    }

    /// Reports the outcome of the write as unknown. With `lands`, the write was committed all the same.
    pub(crate) fn fail(&mut self, lands: bool) {
        let (attempt, write) = self.writing.take().expect("a write is under way");
        if lands {
            self.store(&write);
        }
        let effects = self.machine.committed(attempt, Err(GroupError::NotAvailable), self.now);
        self.perform(effects);
    }

    /// Commits only these members of the write, as if the coordinator had died between two commands.
    pub(crate) fn tear(&mut self, members: &[&str]) {
        let (_, write) = self.writing.take().expect("a write is under way");
        let put = write.put.iter().filter(|(id, _)| members.contains(&id.as_str())).cloned().collect();
        let removed = write.removed.iter().filter(|id| members.contains(&id.as_str())).cloned().collect();
        let part = GroupWrite { header: write.header.torn(), put, removed, rebalance: None, blobs: write.blobs };
        self.store(&part);
    }

    fn store(&mut self, write: &GroupWrite) {
        self.revision += 1;
        let before = self.stored.clone().unwrap_or_else(|| groups::Group::new(write.header.clone()));
        self.stored = Some(before.after(write, self.revision).expect("the write follows the stored state"));
    }

    /// Moves the group to another broker, which restores it from Raft.
    pub(crate) fn move_coordinator(&mut self) {
        let effects = self.machine.end(GroupError::NotCoordinator);
        self.perform(effects);
        self.writing = None;
        self.machine = match &self.stored {
            Some(stored) => Machine::restore(NAME, self.rules, stored, &self.image, self.now),
            None => Machine::new(self.rules, self.now),
        };
        self.event(|machine, now| ((), machine.topics_changed(now)));
    }

    pub(crate) fn change_image(&mut self, change: impl FnOnce(&mut Image)) {
        change(Arc::make_mut(&mut self.image));
        self.event(|machine, now| ((), machine.topics_changed(now)));
    }

    /// Notes the partitions that a member has from now on; `None` if the member is gone.
    pub(crate) fn owns(&mut self, who: &str, owned: Option<TopicPartitions>) {
        match owned {
            None => self.told.remove(who),
            Some(owned) => self.told.insert(who.to_string(), owned),
        };
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if let Machine::Consumer(group) = &self.machine
            && !group.is_counted()
        {
            return Err("the running byte counts differ from a fresh count".into());
        }
        let mut owners: BTreeMap<(TopicId, i32), &str> = BTreeMap::new();
        for (who, topics) in &self.told {
            for (topic, partition) in topics.iter().flat_map(|(t, list)| list.iter().map(move |p| (*t, *p))) {
                if let Some(other) = owners.insert((topic, partition), who) {
                    return Err(format!("{who} and {other} both own {topic}-{partition}"));
                }
                let Some(stored) = self.stored.as_ref().and_then(|group| group.members.get(who)) else { continue };
                let GroupMember::Consumer(stored) = stored.as_ref() else { continue };
                let has = |list: &TopicPartitions| list.get(&topic).is_some_and(|list| list.contains(&partition));
                let is_committed = has(&stored.assigned) || has(&stored.pending_revocation);
                if !is_committed {
                    return Err(format!("{who} was told of {topic}-{partition}, which is not committed"));
                }
            }
        }
        Ok(())
    }
}
