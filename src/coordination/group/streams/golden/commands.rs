//! Runs the lines of a script.
//!
//! ```text
//! topic a 4 │ delete topic a │ group sets streams.num.standby.replicas 1 │ at most 2 members
//! topology 0:a,b=>r 1:r*3+c   (0 joins a with b, and writes r; 1 reads r of 3 partitions, and has the changelog c)
//! m1 joins p1 [7001]          (the process, and the port of its endpoint)
//! m1 goes on                  (runs the tasks that it was told and reports them; joins again if it was fenced)
//! m1 beats [3]                (reports nothing; in its own epoch or in this one)
//! m1 misses │ m1 leaves │ m1 dies │ m1 asks for a shutdown │ m1 claims 0_9 │ m1 commits a:0 at 3
//! after 1000 │ hold │ lands │ lands all │ write fails │ write is lost │ tears with m1 m2 │ coordinator moves
//! settles                     (all members go on until the group is stable)
//! describe │ a consumer joins │ a consumer leaves │ memory full │ memory free
//! ```
//!
//! The names of repartition topics begin with `r`.

use super::show;
use super::world::{Client, NAME, World};
use crate::consumer::requests::{Heartbeat as ConsumerHeartbeat, JOIN, LEAVE};
use crate::consumer::testing::topic;
use crate::error::GroupError;
use crate::machine::Machine;
use crate::phase::Phase;
use crate::streams::requests::{Heartbeat, NamedTasks};
use highwater_ids::RaftIndex;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::group_change::GroupWrite;
use highwater_metadata::image::Image;
use highwater_metadata::streams_group::{Endpoint, InternalTopic, Subtopology, Topology};
use std::sync::Arc;

const REBALANCE_TIMEOUT_MS: i32 = 20_000;

impl World {
    pub(crate) fn act(&mut self, words: &[&str]) -> Vec<String> {
        match words {
            ["topic", name, count] => self.change_image(|image| {
                topic(image, name, count.parse().unwrap());
            }),
            ["delete", "topic", name] => self.change_image(|image| {
                let id = image.topic_ids.remove(*name).expect("the topic is there");
                image.topics.remove(&id);
            }),
            ["group", "sets", name, value] => self.change_image(|image| {
                let own = image.configs.overrides.entry(ConfigResource::Group(NAME.into())).or_default();
                own.insert(name.to_string(), value.to_string());
            }),
            ["at", "most", count, "members"] => {
                self.rules.streams.group_size_max = count.parse().unwrap();
                self.machine = Machine::new(self.rules, self.now);
            }
            ["topology", all @ ..] => {
                self.topology = Topology { epoch: 0, subtopologies: all.iter().copied().map(subtopology).collect() };
            }
            ["after", ms] => {
                let end = self.now + ms.parse::<u64>().unwrap();
                while let Some(deadline) = self.machine.next_deadline().filter(|deadline| *deadline <= end) {
                    self.now = self.now.max(deadline);
                    self.event(Machine::tick);
                }
                self.now = end;
            }
            ["memory", state] => {
                *self.machine.may_grow().unwrap() = *state == "free";
                self.event(Machine::topics_changed);
            }
            ["hold"] => self.holds = true,
            ["lands"] => self.finish_write(true, Ok(())),
            ["lands", "all"] => {
                self.holds = false;
                self.finish_write(true, Ok(()));
            }
            ["write", "fails"] => self.finish_write(false, Err(GroupError::NotAvailable)),
            ["write", "is", "lost"] => self.finish_write(true, Err(GroupError::NotAvailable)),
            ["tears", "with", members @ ..] => {
                if let Some((_, mut write)) = self.writing.take() {
                    write.put.retain(|(id, _)| members.contains(&id.as_str()));
                    self.store(&GroupWrite { header: write.header.torn(), rebalance: None, ..write });
                }
                self.move_coordinator();
            }
            ["coordinator", "moves"] => self.move_coordinator(),
            ["settles"] => self.settle(),
            ["describe"] => self.describe(),
            ["a", "consumer", event] => self.consumer_heartbeat(if *event == "joins" { JOIN } else { LEAVE }),
            [who, "joins", process, port @ ..] => self.join(who, process, port.first().copied()),
            [who, "commits", partition, "at", epoch] => self.commit(who, partition, epoch.parse().unwrap()),
            [who, event @ ..] => self.member_event(who, event),
            [] => {}
        }
        std::mem::take(&mut self.outputs)
    }

    fn change_image(&mut self, change: impl FnOnce(&mut Image)) {
        let image = Arc::make_mut(&mut self.image);
        change(image);
        image.index = RaftIndex(image.index.0 + 1);
        self.event(Machine::topics_changed);
    }

    fn join(&mut self, who: &str, process: &str, port: Option<&str>) {
        let join = Heartbeat {
            member: who.to_string(),
            rebalance_timeout_ms: Some(REBALANCE_TIMEOUT_MS),
            topology: Some(self.topology.clone()),
            owned: Some(NamedTasks::default()),
            process: Some(process.to_string()),
            endpoint: port.map(|port| Endpoint { host: "h".into(), port: port.parse().unwrap() }),
            ..Heartbeat::default()
        };
        self.clients.insert(who.to_string(), Client { join: join.clone(), ..Client::default() });
        self.send(join);
    }

    fn member_event(&mut self, who: &str, event: &[&str]) {
        // A client has one heartbeat under way at a time.
        if self.waiting.contains(who) {
            return;
        }
        let client = self.clients.get_mut(who).expect("the member has joined once");
        let (epoch, endpoints_epoch) = (client.epoch, client.endpoints_epoch);
        let beat = Heartbeat { member: who.to_string(), epoch, endpoints_epoch, ..Heartbeat::default() };
        let beat = match event {
            ["misses"] => return client.misses = true,
            ["dies"] => return client.abandon_tasks(),
            ["leaves"] => {
                client.abandon_tasks();
                Heartbeat { epoch: LEAVE, ..beat }
            }
            ["goes", "on"] | ["beats"] if epoch == JOIN => client.join.clone(),
            ["goes", "on"] => {
                client.reported = client.told.clone();
                Heartbeat { owned: Some(NamedTasks::of(&client.told, client.join.topology.as_ref().unwrap())), ..beat }
            }
            ["beats"] => beat,
            ["beats", epoch] => Heartbeat { epoch: epoch.parse().unwrap(), ..beat },
            ["asks", "for", "a", "shutdown"] => Heartbeat { requests_shutdown: true, ..beat },
            ["claims", task] => {
                let (subtopology, partition) = task.split_once('_').unwrap();
                let active = vec![(subtopology.to_string(), vec![partition.parse().unwrap()])];
                Heartbeat { owned: Some(NamedTasks { active, standby: Vec::new() }), ..beat }
            }
            _ => panic!("unknown event {event:?}"),
        };
        self.send(beat);
    }

    /// Shows only the result.
    fn settle(&mut self) {
        self.act(&["after", "500"]);
        let members: Vec<String> = self.clients.keys().cloned().collect();
        let mut broken = None;
        for who in members.iter().cycle().take(8 * members.len()) {
            self.member_event(who, &["goes", "on"]);
            broken = broken.or(self.check().err());
        }
        self.outputs.clear();
        self.describe();
        let group = self.machine.describe_streams().expect("a streams group");
        let knows_its_tasks = |id: &String, assigned| self.clients[id].reported == assigned;
        if group.phase != Phase::Stable
            || !group.members.into_iter().all(|(id, one)| knows_its_tasks(&id, one.assigned))
        {
            broken = Some("the group does not settle".to_string());
        }
        self.outputs.extend(broken.map(|broken| format!("BROKEN: {broken}")));
    }

    fn describe(&mut self) {
        let described = self.machine.describe_streams().map(|group| show::description(&group));
        self.outputs.push(described.unwrap_or_else(|| format!("a {} group", self.machine.type_name())));
    }

    fn commit(&mut self, who: &str, partition: &str, epoch: i32) {
        let (topic, partition) = partition.split_once(':').unwrap();
        let partitions = [(topic, partition.parse().unwrap())].into_iter();
        let outcome = self.machine.check_offset_commit(who, None, epoch, true, partitions, self.now);
        self.outputs.push(format!("{outcome:?}"));
    }

    fn consumer_heartbeat(&mut self, epoch: i32) {
        let (ticket, image) = (self.ticket("c"), self.image.clone());
        let beat = ConsumerHeartbeat { member: "c".into(), epoch, ..ConsumerHeartbeat::default() };
        self.event(|machine, now| machine.consumer_heartbeat(ticket, NAME, beat, &image, now));
    }
}

/// Parses `ID:INPUTS[=][>SINKS][+CHANGELOGS]`.
fn subtopology(text: &str) -> Subtopology {
    let names = |list: &str| list.split(',').filter(|name| !name.is_empty()).map(str::to_string).collect::<Vec<_>>();
    let (id, text) = text.split_once(':').unwrap();
    let (text, changelogs) = text.split_once('+').unwrap_or((text, ""));
    let (inputs, sinks) = text.split_once('>').unwrap_or((text, ""));
    let mut parsed = Subtopology {
        id: id.to_string(),
        repartition_sinks: names(sinks).into_iter().collect(),
        changelogs: names(changelogs).into_iter().map(|name| (name, InternalTopic::default())).collect(),
        ..Subtopology::default()
    };
    for input in names(inputs.trim_end_matches('=')) {
        let (name, partitions) = input.split_once('*').unwrap_or((&input, "0"));
        if name.starts_with('r') {
            let topic = InternalTopic { partitions: partitions.parse().unwrap(), ..InternalTopic::default() };
            parsed.repartition_sources.insert(name.to_string(), topic);
        } else {
            parsed.source_topics.insert(name.to_string());
        }
    }
    if inputs.ends_with('=') {
        let joined = parsed.inputs().cloned().collect();
        parsed.copartitioned.insert(joined);
    }
    parsed
}
