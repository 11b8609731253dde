//! One process of the application, whatever its protocol: its identity, and the partitions that it reads.

use super::group::{Group, SIDE_TOPIC, Seat, Snapshot};
use super::owners::{Claim, Grant};
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::group_member::{Assignment, Identity, SidePartition, Transactions};
use crate::clients::reader::Reader;
use crate::machine::now_ms;
use crate::report;
use crate::workloads::plain::read_of;
use chaos_checker::history::Place;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tokio::task::{JoinHandle, spawn_local};

pub struct Member {
    pub group: Rc<Group>,
    pub seat: Rc<Seat>,
    pub client: Rc<Client>,
    pub coordinator: GroupCoordinator,
    pub transactions: Transactions,
    pub identity: Identity,
    pub held: BTreeMap<Claim, Holding>,
    /// The broker that gave the last assignment.
    pub assigned_by: Option<i32>,
    /// The partitions of the side topic whose offsets the member has fetched.
    pub side_fetched: BTreeSet<SidePartition>,
    /// The broker and the start of the last heartbeat, if that succeeded and changed nothing.
    pub quiet_heartbeat: Option<(Option<i32>, u32)>,
    /// Whether the process has given up a request that can still change its place in the group.
    pub has_strays: bool,
    pub is_hung: Rc<Cell<bool>>,
    /// Whether an error has ended the process that Kafka would have given too.
    pub has_ended: bool,
}

/// A partition or a task that the member owns.
pub struct Holding {
    pub grant: Grant,
    /// The next offset to process, once the member has fetched the group's offset.
    pub position: Rc<Cell<Option<i64>>>,
    reader: Option<JoinHandle<()>>,
}

impl Member {
    pub fn new(group: &Rc<Group>, seat: &Rc<Seat>) -> Member {
        let name = format!("{}-member-{}", group.name, seat.number);
        let client = Client::new(&group.run.cluster, format_args!("{name}.{}", seat.process.get()));
        let protocol = *client.chance().choose(group.protocols);
        let identity = Identity {
            protocol,
            instance: seat.instance.as_deref().map(text),
            topics: [group.name].into_iter().chain(group.has_side_topic.then_some(SIDE_TOPIC)).collect(),
            topic_id: group.topic_id,
            streams_instance: seat.streams_instance,
            ..Identity::default()
        };
        Member {
            group: group.clone(),
            seat: seat.clone(),
            coordinator: GroupCoordinator::new(&client, group.name),
            transactions: Transactions::new(&client, name),
            client,
            identity,
            held: BTreeMap::new(),
            assigned_by: None,
            side_fetched: BTreeSet::new(),
            quiet_heartbeat: None,
            has_strays: false,
            is_hung: Rc::default(),
            has_ended: false,
        }
    }

    pub fn owned(&self) -> Assignment {
        self.seat.assignment.borrow().clone()
    }

    /// Replaces the member's assignment by one from `broker`. It commits nothing for the partitions that it loses.
    pub fn assign(&mut self, assignment: Assignment, broker: Option<i32>) {
        let (seat, process, epoch) = (self.seat.number, self.seat.process.get(), self.identity.epoch);
        let grant = |claim| Grant { seat, process, claim, epoch, broker, at_ms: now_ms() };
        let (claims, mut owners) = (self.claims(&assignment), self.group.owners.borrow_mut());
        if self.seat.assignment.replace(assignment.clone()) != assignment {
            self.client.tell(format_args!("has {assignment:?} in epoch {epoch}"));
        }
        for (_, lost) in self.held.extract_if(.., |claim, _| !claims.contains(claim)) {
            owners.release(lost.grant);
        }
        for claim in claims {
            self.held.entry(claim).or_insert_with(|| {
                owners.grant(grant(claim));
                Holding { grant: grant(claim), position: Rc::default(), reader: None }
            });
        }
        self.side_fetched.retain(|partition| assignment.side.contains(partition));
        self.assigned_by = broker;
        if !assignment.partitions.is_empty() {
            let grants = assignment.partitions.iter().map(|partition| grant(Claim::Partition(*partition))).collect();
            let (seat, identity) = (self.seat.clone(), self.identity.clone());
            self.group.snapshots.borrow_mut().push(Snapshot { seat, identity, assignment, grants });
        }
    }

    fn claims(&self, assignment: &Assignment) -> BTreeSet<Claim> {
        let mut claims = BTreeSet::from_iter(assignment.partitions.iter().copied().map(Claim::Partition));
        for (task, is_active) in &assignment.tasks {
            claims.extend(is_active.then_some(Claim::ActiveTask(*task)));
            claims.extend(self.seat.streams_instance.map(|instance| Claim::StateDirectory(*task, instance)));
        }
        claims
    }

    /// Gives up everything, because the member leaves or is no longer in the group.
    pub fn drop_out(&mut self) {
        self.seat.lease_ms.set(0);
        self.seat.is_revoking.set(false);
        self.assign(Assignment::default(), None);
    }

    /// Drops out after an error. `may_be_in_lease` tells whether a member may get it while its session lasts.
    pub fn meet_expulsion(&mut self, error: ResponseError, request: &str, may_be_in_lease: bool) {
        let event = format!("got {error:?} for {request} in epoch {}", self.identity.epoch);
        if self.seat.has_lease() && !may_be_in_lease {
            let (name, until_ms) = (&self.client.name, self.seat.lease_ms.get());
            report::fail("member expelled", format_args!("{name} {event}, but has a session until {until_ms} ms"));
        }
        self.client.tell(event);
        self.drop_out();
    }

    /// Reads a partition from `offset` on, for as long as the member holds it.
    pub fn start_reading(&mut self, partition: i32, offset: i64) {
        let Some(holding) = self.held.get_mut(&Claim::Partition(partition)) else { return };
        holding.position.set(Some(offset));
        let mut reader = Reader::new(&self.client, self.group.name, partition, offset);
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

    /// Runs the request by which the member enters the group. It counts as a stray first, because the process may die.
    pub async fn first_join<T>(&self, request: impl Future<Output = T>) -> T {
        self.seat.first_joins.update(|count| count + 1);
        self.seat.strays.update(|count| count + 1);
        let outcome = request.await;
        self.seat.strays.update(|count| count - usize::from(!self.coordinator.has_abandoned.get()));
        outcome
    }

    /// Whether a late request can change the member's place in the group.
    pub fn may_be_disturbed(&self) -> bool {
        self.has_strays || (self.seat.instance.is_some() && self.seat.strays.get() > 0)
    }

    /// Fails the run, unless a late request with the member's own instance id explains the error.
    pub fn meet_fatal_error(&mut self, error: ResponseError, request: &str) {
        let Seat { instance, fenced, strays, .. } = &*self.seat;
        if error != ResponseError::FencedInstanceId || instance.is_none() || fenced.get() >= strays.get() {
            self.coordinator.fail(error, request);
        }
        // A coordinator cannot tell a late join from that of a new process. Each explains one fencing.
        report::excuse("static member fenced by a late join");
        fenced.update(|count| count + 1);
        self.client.tell("is fenced, perhaps by a late join of its own instance");
        self.has_ended = true;
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.reader.iter().for_each(JoinHandle::abort);
    }
}
