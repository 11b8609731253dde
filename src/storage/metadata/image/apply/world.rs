//! The cluster in which the stories of this directory play, with a verb for each command.
//!
//! A partition reads `leader 1 · isr 1 2 · elr 3 · epochs 4/7` (leader epoch / partition epoch).

use crate::command::*;
use crate::event::Event;
use crate::image::Image;
use crate::image::layout::{decode_image, encode_image};
use highwater_ids::*;
use std::collections::BTreeMap;
use uuid::Uuid;

/// A cluster's image and the next Raft index. Every command leaves the image consistent, and its snapshot brings it
/// back.
pub(crate) struct World {
    pub image: Image,
    next: u64,
    pub processes: u128,
    pub events: Vec<Event>,
}

/// How a broker comes back.
#[derive(Clone, Copy)]
pub(crate) struct Restart {
    pub clean: bool,
    pub boot: u8,
    pub folder: u8,
    pub disk_failed: bool,
}

pub(crate) const AFTER_KILL: Restart = Restart { clean: false, boot: 1, folder: 1, disk_failed: false };
pub(crate) const AFTER_POWER_LOSS: Restart = Restart { boot: 2, ..AFTER_KILL };
pub(crate) const WIPED: Restart = Restart { folder: 2, ..AFTER_KILL };

pub(crate) fn id(n: u128) -> Uuid {
    Uuid::from_u128(n)
}

pub(crate) fn registration(broker: i32, process: u128, how: Restart) -> BrokerRegistration {
    let endpoint = |port| Endpoint { listener: "A".into(), host: format!("b{broker}"), port };
    BrokerRegistration {
        broker: BrokerId(broker),
        directory: DirectoryId(id(broker as u128 * 100 + u128::from(how.folder))),
        incarnation: IncarnationId(id(process)),
        boot_id: format!("boot-{}", how.boot),
        clean_stop: how.clean,
        data_lost: how.disk_failed,
        kafka_endpoints: vec![endpoint(9092)],
        replica_endpoint: endpoint(9095),
        cluster_endpoint: endpoint(9093),
        admin_endpoint: endpoint(9094),
        rack: None,
        version: "0.1.0".into(),
    }
}

impl World {
    pub(crate) fn empty() -> World {
        World { image: Image::default(), next: 1, processes: 0, events: Vec::new() }
    }

    /// Brokers 1 to 3, alive, and a topic `t` of one partition on all of them.
    pub(crate) fn three() -> World {
        Self::three_with(&[])
    }

    pub(crate) fn three_with(configs: &[(&str, &str)]) -> World {
        let mut world = World::empty();
        for broker in 1..=3 {
            world.registers(broker, AFTER_KILL);
            world.unfences(broker);
        }
        world.creates("t", &[1, 2, 3], configs);
        world.expects("leader 1 · isr 1 2 3 · elr - · epochs 0/0");
        world
    }

    pub(crate) fn applies(&mut self, command: &Command) -> Answer {
        let index = RaftIndex(self.next);
        self.next += 1;
        let applied = self.image.apply(index, command);
        self.image.assert_consistent();
        self.events.extend(applied.events);
        applied.answer
    }

    pub(crate) fn registers(&mut self, broker: i32, how: Restart) -> Answer {
        self.processes += 1;
        self.applies(&Command::RegisterBroker(registration(broker, self.processes, how)))
    }

    pub(crate) fn epoch(&self, broker: i32) -> BrokerEpoch {
        self.image.brokers.get(&BrokerId(broker)).map_or(BrokerEpoch(-1), |b| b.epoch)
    }

    pub(crate) fn unfences(&mut self, broker: i32) {
        let command = Command::UnfenceBroker { broker: BrokerId(broker), epoch: self.epoch(broker) };
        assert_eq!(self.applies(&command), Answer::Done);
    }

    pub(crate) fn fences(&mut self, brokers: &[i32]) {
        let brokers = brokers.iter().map(|b| (BrokerId(*b), self.epoch(*b))).collect();
        assert_eq!(self.applies(&Command::FenceBrokers { brokers, reason: FenceReason::SessionExpired }), Answer::Done);
    }

    pub(crate) fn stops(&mut self, broker: i32) {
        let command = Command::BeginShutdown { broker: BrokerId(broker), epoch: self.epoch(broker) };
        assert_eq!(self.applies(&command), Answer::Done);
    }

    pub(crate) fn creates(&mut self, name: &str, replicas: &[i32], configs: &[(&str, &str)]) {
        let topic = NewTopic {
            name: name.into(),
            id: TopicId(id(7)),
            assignments: vec![replicas.iter().copied().map(BrokerId).collect()],
            configs: configs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
        };
        assert_eq!(
            self.applies(&Command::CreateTopics { topics: vec![topic] }),
            Answer::Topics(vec![Ok(TopicId(id(7)))])
        );
    }

    pub(crate) fn partition_id() -> TopicPartition {
        TopicPartition::new(TopicId(id(7)), 0)
    }

    /// Lets the leader propose an ISR, with the epochs that the image has now. Returns the answer.
    pub(crate) fn proposes(&mut self, leader: i32, isr: &[i32]) -> Result<PartitionEpoch, MetadataError> {
        let partition = self.image.partition(Self::partition_id()).unwrap();
        let proposal = IsrProposal {
            partition: Self::partition_id(),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.iter().map(|b| (BrokerId(*b), self.epoch(*b))).collect(),
        };
        self.sends(leader, proposal)
    }

    pub(crate) fn sends(&mut self, leader: i32, proposal: IsrProposal) -> Result<PartitionEpoch, MetadataError> {
        let command =
            Command::AlterIsr { broker: BrokerId(leader), epoch: self.epoch(leader), proposals: vec![proposal] };
        match self.applies(&command) {
            Answer::Isr(mut results) => results.pop().unwrap(),
            Answer::Refused(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn elects(&mut self, leader: i32, reason: ElectionReason) -> Result<(), MetadataError> {
        let partition_epoch = self.image.partition(Self::partition_id()).unwrap().partition_epoch;
        let election = Election { partition: Self::partition_id(), partition_epoch, leader: BrokerId(leader), reason };
        match self.applies(&Command::ElectLeaders { elections: vec![election] }) {
            Answer::Elections(mut results) => results.pop().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn sets(&mut self, resource: ConfigResource, name: &str, value: Option<&str>) {
        assert_eq!(self.tries_to_set(resource, name, value), Ok(()));
    }

    pub(crate) fn tries_to_set(
        &mut self,
        resource: ConfigResource,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), MetadataError> {
        let set = BTreeMap::from([(name.to_string(), value.map(str::to_string))]);
        match self.applies(&Command::SetConfigs { changes: vec![ConfigChange { resource, set }] }) {
            Answer::Configs(mut results) => results.pop().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    pub(crate) fn expects(&self, expected: &str) {
        let partition = self.image.partition(Self::partition_id()).unwrap();
        let list = |set: &[BrokerId]| {
            let text: Vec<String> = set.iter().map(|b| b.to_string()).collect();
            if text.is_empty() { "-".to_string() } else { text.join(" ") }
        };
        let leader = partition.leader.map_or("-".to_string(), |b| b.to_string());
        let (isr, elr) = (list(&partition.isr), list(&partition.elr));
        let (leader_epoch, epoch) = (partition.leader_epoch, partition.partition_epoch);
        let read = format!("leader {leader} · isr {isr} · elr {elr} · epochs {leader_epoch}/{epoch}");
        let moving = partition.reassignment.as_ref().map_or(String::new(), |r| {
            let (target, adding, removing) = (list(&partition.target()), list(&r.adding), list(&r.removing));
            format!(" · to {target}: adding {adding}, removing {removing}")
        });
        assert_eq!(format!("{read}{moving}"), expected);
        let again = decode_image(&encode_image(&self.image).unwrap()).unwrap();
        assert_eq!(again, self.image, "a snapshot brings back the same image");
        assert_eq!(again.hash(), self.image.hash());
    }

    pub(crate) fn moves(&mut self, replicas: &[i32]) -> Result<(), MetadataError> {
        self.reassigns(Some(replicas.iter().copied().map(BrokerId).collect()))
    }

    pub(crate) fn cancels(&mut self) -> Result<(), MetadataError> {
        self.reassigns(None)
    }

    fn reassigns(&mut self, replicas: Option<Vec<BrokerId>>) -> Result<(), MetadataError> {
        let partition_epoch = self.image.partition(Self::partition_id()).unwrap().partition_epoch;
        let change = ReassignmentChange { partition: Self::partition_id(), partition_epoch, replicas };
        match self.applies(&Command::AlterReassignments { changes: vec![change] }) {
            Answer::Reassignments(mut results) => results.pop().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn drains(&mut self, broker: i32, draining: bool) {
        let command = Command::SetDraining { broker: BrokerId(broker), draining };
        assert_eq!(self.applies(&command), Answer::Done);
    }

    /// Adds a broker to the first three.
    pub(crate) fn adds_broker(&mut self, broker: i32) {
        self.registers(broker, AFTER_KILL);
        self.unfences(broker);
    }

    pub(crate) fn replicas(&self) -> Vec<i32> {
        self.image.partition(Self::partition_id()).unwrap().replicas.iter().map(|b| b.0).collect()
    }
}
