//! Golden scripts of a share group's members. Each line is an event, and the lines with `->` show the effects.
//!
//! `GOLDEN=write cargo test -p highwater-group share::golden` rewrites the scripts with the present outcomes.
//!
//! | line | event |
//! |---|---|
//! | `topic NAME COUNT` | the topic is created or grows; 0 deletes it |
//! | `beat MEMBER EPOCH [TOPIC…]` | a heartbeat |
//! | `commit`, `fail` | the write under way is committed, or fails |
//! | `tear` | only the header and the first member of the write are committed |
//! | `wait MS` | time passes |
//! | `move` | another coordinator restores the group |
//! | `memory full`, `memory free` | the node's memory for groups is used up, or has room again |
//! | `size COUNT` | sets `group.share.max.size` |

use super::group::Group;
use super::requests::Heartbeat;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::settings::Settings;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::{LeaderEpoch, PartitionEpoch, TopicId};
use highwater_metadata::group_change::{GroupHeader, GroupMember, GroupWrite, TopicPartitions};
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_metadata::image::{Image, groups};
use highwater_platform::disk;
use std::path::Path;
use std::sync::Arc;

struct World {
    group: Group,
    image: Image,
    stored: Option<groups::Group>,
    writing: Option<(Attempt, GroupWrite)>,
    /// The sender of each ticket.
    senders: Vec<String>,
    now: Millis,
}

impl World {
    fn act(&mut self, words: &[&str]) -> Vec<Effect> {
        match *words {
            ["topic", name, count] => {
                self.set_topic(name, count.parse().unwrap());
                self.group.core.image = Arc::new(self.image.clone());
                // No group exists before its first member.
                if self.senders.is_empty() { Vec::new() } else { self.group.topics_changed(self.now) }
            }
            ["beat", member, epoch, ref topics @ ..] => {
                let topics = (!topics.is_empty()).then(|| topics.iter().map(ToString::to_string).collect());
                let epoch = epoch.parse().unwrap();
                let beat = Heartbeat { member: member.into(), epoch, topics, ..Heartbeat::default() };
                self.senders.push(member.into());
                self.group.heartbeat(Ticket(self.senders.len() as u64 - 1), beat, self.now)
            }
            [outcome @ ("commit" | "tear" | "fail")] => {
                let (attempt, mut write) = self.writing.take().expect("a write is under way");
                if outcome == "tear" {
                    write.header = write.header.torn();
                    write.put.truncate(1);
                }
                if outcome != "fail" {
                    let stored = self.stored.take().unwrap_or_else(|| groups::Group::new(write.header.clone()));
                    self.stored = Some(stored.after(&write, attempt.0).unwrap());
                }
                let outcome = if outcome == "commit" { Ok(()) } else { Err(GroupError::NotAvailable) };
                self.group.committed(attempt, outcome, self.now)
            }
            ["wait", ms] => {
                self.now += ms.parse::<Millis>().unwrap();
                let is_due = self.group.next_deadline().is_some_and(|deadline| deadline <= self.now);
                if is_due { self.group.tick(self.now) } else { Vec::new() }
            }
            ["move"] => {
                let mut effects = self.group.end(GroupError::NotCoordinator);
                let (stored, image) = (self.stored.as_ref().unwrap(), Arc::new(self.image.clone()));
                (self.group, self.writing) =
                    (Group::restore("g", self.group.core.rules, stored, &image, self.now), None);
                effects.extend(self.group.topics_changed(self.now));
                effects
            }
            ["memory", state] => {
                self.group.core.may_grow = state == "free";
                self.group.topics_changed(self.now)
            }
            ["size", count] => {
                self.group.core.rules.share.size_max = count.parse().unwrap();
                Vec::new()
            }
            _ => panic!("unknown event {words:?}"),
        }
    }

    fn set_topic(&mut self, name: &str, count: usize) {
        let id = TopicId(uuid::Uuid::from_u128(name.as_bytes()[0].into()));
        if count == 0 {
            self.image.topic_ids.remove(name);
            self.image.topics.remove(&id);
            return;
        }
        let partition = Partition {
            replicas: Vec::new(),
            isr: Vec::new(),
            elr: Vec::new(),
            leader: None,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            unclean_epoch: None,
            reassignment: None,
        };
        let partitions = std::iter::repeat_n(partition, count).collect();
        self.image.topics.insert(id, Arc::new(Topic { id, name: name.into(), partitions }));
        self.image.topic_ids.insert(name.into(), id);
    }

    fn show(&mut self, effect: Effect) -> String {
        match effect {
            Effect::HeartbeatAnswered(Ticket(ticket), Err(error)) => {
                format!("{} {error:?}", self.senders[ticket as usize])
            }
            Effect::HeartbeatAnswered(_, Ok(answer)) => {
                let Some(assigned) = answer.assignment else { return format!("{} at {}", answer.member, answer.epoch) };
                let stored = &*self.stored.as_ref().unwrap().members[&answer.member];
                assert!(matches!(stored, GroupMember::Share(stored) if stored.assigned == assigned), "not committed");
                format!("{} at {} gets {}", answer.member, answer.epoch, self.partitions(&assigned))
            }
            Effect::Commit { attempt, write } => {
                let GroupHeader::Share { epoch, tenure, .. } = write.header else { panic!("{write:?}") };
                let reason = write.rebalance.as_ref().map_or("no rebalance", |rebalance| rebalance.reason.name());
                let mut parts = vec![format!("write epoch {epoch}, tenure {tenure}, {reason}")];
                parts.extend(write.removed.iter().map(|id| format!("without {id}")));
                for (id, member) in &write.put {
                    let GroupMember::Share(member) = member else { panic!("{member:?}") };
                    parts.push(format!("{id} {}", self.partitions(&member.assigned)));
                }
                assert!(self.writing.replace((attempt, write)).is_none(), "two writes are under way");
                parts.join(" · ")
            }
            other => panic!("{other:?}"),
        }
    }

    fn partitions(&self, assigned: &TopicPartitions) -> String {
        let name = |id| self.image.topic(id).map_or("deleted", |topic| topic.name.as_str());
        let topics: Vec<String> =
            assigned.iter().map(|(id, partitions)| format!("{}{partitions:?}", name(*id))).collect();
        if topics.is_empty() { "nothing".into() } else { topics.join(" ") }
    }
}

/// Plays a script, and returns its text with the present outcomes.
fn play(script: &str) -> String {
    let image = Image::default();
    let group = Group::new("g", Settings::for_tests().rules, &Arc::new(image.clone()));
    let mut world = World { group, image, stored: None, writing: None, senders: Vec::new(), now: 0 };
    let mut text = String::new();
    for line in script.lines().filter(|line| !line.trim().starts_with("->")) {
        text += &format!("{line}\n");
        if !line.is_empty() && !line.starts_with('#') {
            for effect in world.act(&line.split_whitespace().collect::<Vec<_>>()) {
                text += &format!("    -> {}\n", world.show(effect));
            }
        }
    }
    text
}

#[test]
fn every_script_plays_as_written() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("share/golden");
    let scripts = disk::list(&directory).unwrap();
    assert!(scripts.len() >= 5, "scripts are missing");
    for path in scripts.into_iter().map(|entry| directory.join(entry.name)) {
        let expected = String::from_utf8(disk::read_file(&path).unwrap().unwrap()).unwrap();
        let found = play(&expected);
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            disk::write_atomic(&path, found.as_bytes()).unwrap();
        } else {
            assert!(found == expected, "{} plays as\n{found}", path.display());
        }
    }
}
