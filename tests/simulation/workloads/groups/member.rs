//! One process of the application, whatever its protocol: its identity, and the partitions that it reads.

use super::group::{GROUP, Group, Seat, SidePartition, TOPIC};
use super::ledger::Grant;
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::reader::Reader;
use crate::machine::now_ms;
use crate::report;
use crate::workloads::plain::read_of;
use chaos_checker::history::Place;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::StrBytes;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tokio::task::{JoinHandle, spawn_local};

pub struct Member {
    pub group: Rc<Group>,
    pub seat: Rc<Seat>,
    process: usize,
    pub client: Rc<Client>,
    pub coordinator: GroupCoordinator,
    pub id: StrBytes,
    /// The generation or the member epoch.
    pub epoch: i32,
    pub held: BTreeMap<i32, Holding>,
    /// The broker and the start of the last heartbeat, if that succeeded and changed nothing.
    pub quiet_heartbeat: Option<(Option<i32>, u32)>,
    pub is_hung: Rc<Cell<bool>>,
    /// Whether an error has ended the process that Kafka would have given too.
    pub has_ended: bool,
}

/// A partition that the member owns.
pub struct Holding {
    pub grant: Grant,
    /// The broker that told the member of it.
    pub assigned_by: Option<i32>,
    /// The next offset to process, once the member has fetched the group's offset.
    pub position: Rc<Cell<Option<i64>>>,
    reader: Option<JoinHandle<()>>,
}

impl Member {
    pub fn new(group: &Rc<Group>, seat: &Rc<Seat>, process: usize) -> Member {
        let client = Client::new(&group.run.cluster, format_args!("member-{}.{process}", seat.number));
        Member {
            group: group.clone(),
            seat: seat.clone(),
            process,
            coordinator: GroupCoordinator::new(&client, GROUP),
            client,
            id: StrBytes::default(),
            epoch: 0,
            held: BTreeMap::new(),
            quiet_heartbeat: None,
            is_hung: Rc::default(),
            has_ended: false,
        }
    }

    pub fn instance(&self) -> Option<StrBytes> {
        self.seat.instance.as_deref().map(text)
    }

    /// Replaces the member's partitions. It commits nothing for those that it loses.
    pub fn assign(&mut self, partitions: &BTreeSet<i32>, side: &BTreeSet<SidePartition>) {
        let mut ledger = self.group.ledger.borrow_mut();
        if !self.held.keys().eq(partitions) || !self.seat.side.borrow().keys().eq(side) {
            let side = Vec::from_iter(side.iter().map(|(_, partition)| partition));
            self.client.tell(format_args!("has {partitions:?} and the side's {side:?} in epoch {}", self.epoch));
        }
        for (_, lost) in self.held.extract_if(.., |partition, _| !partitions.contains(partition)) {
            ledger.release(lost.grant);
        }
        for &partition in partitions {
            self.held.entry(partition).or_insert_with(|| {
                let (seat, process, epoch) = (self.seat.number, self.process, self.epoch);
                let grant = Grant { seat, process, partition, epoch, at_ms: now_ms() };
                ledger.grant(grant);
                Holding { grant, assigned_by: self.coordinator.broker.get(), position: Rc::default(), reader: None }
            });
        }
        let before = self.seat.side.take();
        self.seat.side.replace(side.iter().map(|it| (*it, before.get(it) == Some(&true))).collect());
    }

    pub fn drop_partitions(&mut self) {
        self.assign(&BTreeSet::new(), &BTreeSet::new());
    }

    /// Reads a partition from `offset` on, for as long as the member holds it.
    pub fn start_reading(&mut self, partition: i32, offset: i64) {
        let Some(holding) = self.held.get_mut(&partition) else { return };
        holding.position.set(Some(offset));
        let mut reader = Reader::new(&self.client, TOPIC, partition, offset);
        let (traffic, seat) = (self.group.traffic.clone(), self.seat.number);
        let (position, is_hung) = (holding.position.clone(), self.is_hung.clone());
        holding.reader = Some(spawn_local(async move {
            loop {
                let records = if is_hung.get() { Vec::new() } else { reader.poll().await };
                let reads = records.iter().map(|record| read_of(partition as Place, record));
                traffic.history.borrow_mut().members[seat].reads.extend(reads);
                position.set(Some(reader.position));
                // A fetch ends with its segment, which may hold a single batch.
                reader.client.pause(0, if records.is_empty() { 500 } else { 50 }).await;
            }
        }));
    }

    /// Runs the request by which the member enters the group, and notes it if the member gives it up.
    pub async fn first_join<T>(&self, request: impl Future<Output = T>) -> T {
        let (joins, before) = (&self.seat.abandoned_joins, self.coordinator.abandoned.get());
        joins.set(joins.get() + 1);
        let outcome = request.await;
        joins.set(joins.get() - usize::from(self.coordinator.abandoned.get() == before));
        outcome
    }

    /// Fails the run, unless a late join of the member's own seat can explain the error.
    pub fn meet_fatal_error(&mut self, error: ResponseError, request: &str) {
        if error != ResponseError::FencedInstanceId || self.seat.abandoned_joins.get() == 0 {
            self.coordinator.fail(error, request);
        }
        self.client.tell("is fenced, perhaps by a late join of its own instance");
        report::count("static members fenced after an abandoned join", 1);
        self.has_ended = true;
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.reader.iter().for_each(JoinHandle::abort);
    }
}
