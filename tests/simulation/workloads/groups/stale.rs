//! Sends requests in the name of members that have moved on, to their coordinator of that time or to the present one.
//!
//! Each request is one that a coordinator must refuse, or that must not harm the present members. Their own checks
//! notice such harm.

use super::commits::Fetch;
use super::group::{Group, Snapshot};
use crate::clients::client::Client;
use crate::clients::group_coordinator::{GroupCoordinator, Outcome, coordinator_loads};
use crate::clients::group_member::{Assignment, Identity, JOIN, Protocol, Row, Transactions};
use crate::machine::now_ms;
use crate::report;
use chaos_checker::checker::Kind;
use highwater_client::messages::text;
use highwater_wire::embedded::{self, Named};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use std::rc::Rc;

/// The sender chooses among so many of the newest snapshots.
const SNAPSHOTS: usize = 12;

struct Sender {
    group: Rc<Group>,
    client: Rc<Client>,
    coordinator: GroupCoordinator,
    transactions: Transactions,
}

/// A member that no coordinator may accept.
struct Outdated {
    identity: Identity,
    assignment: Assignment,
    /// Says why.
    reason: String,
    /// A broker that knows of that reason.
    witness: Option<i32>,
    /// Whether the member never had this id with this epoch.
    is_made_up: bool,
}

pub async fn send(group: Rc<Group>) {
    let client = Client::new(&group.run.cluster, format_args!("{}-stale", group.name));
    let (coordinator, transactions) =
        (GroupCoordinator::new(&client, group.name), Transactions::new(&client, client.name.clone()));
    let mut sender = Sender { group: group.clone(), client: client.clone(), coordinator, transactions };
    while group.has_faults() {
        client.pause(20, 400).await;
        group.run.cluster.brokers().iter().for_each(|broker| client.add_address(broker));
        let snapshot = group.snapshots.borrow().rchunks(SNAPSHOTS).next().map(|it| client.chance().choose(it).clone());
        if let Some(snapshot) = snapshot {
            sender.send_one(&snapshot).await;
        }
    }
}

impl Sender {
    async fn send_one(&mut self, snapshot: &Snapshot) {
        let (seat, mut outdated) = (&snapshot.seat, self.outdated(snapshot));
        let broker = *self.client.chance().choose(&[snapshot.grants[0].broker, outdated.witness, None]);
        self.coordinator.broker.set(broker);
        // While the present member is not settled, an instance id may rightly fence it.
        let names_instance = seat.instance.is_some() && seat.has_lease();
        outdated.identity.instance.take_if(|_| !names_instance);
        let (has_ended, first_joins) = (seat.process.get() > snapshot.grants[0].process, seat.first_joins.get());
        let may_join = has_ended && (seat.instance.is_none() || (names_instance && self.group.protocols.len() == 1));
        let step = self.client.chance().between(0, 24);
        let joins = may_join && step == 0;

        seat.strays.update(|count| count + usize::from(names_instance));
        match step {
            _ if joins => self.join(snapshot, &outdated.identity).await,
            1..4 if has_ended => drop(outdated.identity.leave(&self.coordinator).await),
            4..10 => self.commit(&outdated).await,
            10..17 => self.ask_as_member(&outdated).await,
            _ => self.fetch_as_tool().await,
        }
        let is_harmless = !self.coordinator.has_abandoned.get()
            && seat.first_joins.get() == first_joins
            && (!joins || seat.has_lease());
        seat.strays.update(|count| count - usize::from(names_instance && is_harmless));
    }

    /// Returns the member of the snapshot if another has got one of its partitions. Otherwise makes one up.
    fn outdated(&self, snapshot: &Snapshot) -> Outdated {
        let Snapshot { seat, mut identity, assignment, grants } = snapshot.clone();
        let successor = grants.iter().find_map(|grant| self.group.owners.borrow().successor(grant));
        // A late join can bring a static member back in its old epoch.
        let successor = successor.filter(|later| later.epoch > identity.epoch || seat.strays.get() == 0);
        if let Some(later) = successor {
            return Outdated {
                identity,
                assignment,
                reason: later.to_string(),
                witness: later.broker,
                is_made_up: false,
            };
        }
        match self.client.chance().one_in(2) {
            true => identity.epoch += 1_000,
            false => identity.id = text("stranger"),
        }
        let reason = "no such member exists".into();
        Outdated { identity, assignment, reason, witness: grants[0].broker, is_made_up: true }
    }

    /// Joins with the id of a dead process. A second process of a static member must wait for the first.
    async fn join(&self, snapshot: &Snapshot, identity: &Identity) {
        if identity.protocol == Protocol::Classic {
            return drop(identity.join(&self.coordinator, &snapshot.assignment).await);
        }
        let (seat, first_joins) = (&snapshot.seat, snapshot.seat.first_joins.get());
        let id = if identity.instance.is_some() {
            text(&format!("twin-{}", now_ms()))
        } else {
            snapshot.identity.id.clone()
        };
        let joiner = Identity { id, epoch: JOIN, ..identity.clone() };
        let outcome = joiner.heartbeat(&self.coordinator, Some(&Assignment::default()), true).await;
        if succeeds(outcome) && joiner.instance.is_some() && seat.has_lease() && seat.first_joins.get() == first_joins {
            report::fail(Kind::TwoOwners.name(), format_args!("{joiner:?} took the instance id of a living member"));
        }
    }

    async fn commit(&mut self, outdated: &Outdated) {
        let row = |partition: &i32| Row { metadata: "stale".into(), ..Row::new(self.group.name, *partition, 0) };
        let (rows, identity) = (Vec::from_iter(outdated.assignment.partitions.iter().map(row)), &outdated.identity);
        let outcome = if self.group.has_transactions && self.client.chance().one_in(3) {
            if !self.transactions.begin(self.group.name).await {
                return self.coordinator.has_abandoned.set(false);
            }
            self.transactions.commit(identity, &self.coordinator, &rows).await
        } else {
            identity.commit(&self.coordinator, identity.commit_version(&self.coordinator), &rows, None).await
        };
        if succeeds(outcome) {
            report::fail(
                Kind::ZombieCommit.name(),
                format_args!("{identity:?} committed, although {}", outdated.reason),
            );
        }
    }

    /// Sends a request that a coordinator answers from its memory.
    async fn ask_as_member(&self, outdated: &Outdated) {
        let (Outdated { identity, assignment, reason, .. }, coordinator) = (outdated, &self.coordinator);
        let (loads, variant) = (coordinator_loads(), self.client.chance().between(0, 3));
        // Anybody may fetch the offsets of a classic group, and so may the previous epoch during a write.
        let may_not_fetch = outdated.is_made_up && self.group.protocols.len() == 1;
        let (request, is_accepted) = match (identity.protocol, variant) {
            (Protocol::Classic, 0) => ("SyncGroup", succeeds(identity.sync(coordinator, self.all_to(identity)).await)),
            (Protocol::Classic, _) => ("Heartbeat", succeeds(identity.classic_heartbeat(coordinator).await)),
            (_, 0) if may_not_fetch => ("OffsetFetch", succeeds(identity.fetch(coordinator, 9, None, false).await)),
            (_, 1) => ("a heartbeat", succeeds(identity.heartbeat(coordinator, None, false).await)),
            _ => ("a full heartbeat", succeeds(identity.heartbeat(coordinator, Some(assignment), true).await)),
        };
        if !is_accepted {
            return;
        }
        let is_witness = coordinator.broker.get() == outdated.witness;
        let is_loaded = is_witness && succeeds(Identity::nobody().fetch(coordinator, 9, Some(&[]), false).await);
        if is_loaded && loads == coordinator_loads() {
            report::fail(
                "stale request accepted",
                format_args!("{request} of {identity:?} succeeded, although {reason}"),
            );
        }
        // A deposed coordinator cannot know better, and one that is loading confirms all heartbeats as Kafka does.
        report::excuse("stale heartbeat at a deposed or loading coordinator");
    }

    /// Returns the assignment of a leader that takes all partitions for itself.
    fn all_to(&self, leader: &Identity) -> Vec<SyncGroupRequestAssignment> {
        let all = Named::from([(self.group.name.to_string(), Vec::from_iter(0..self.group.traffic.partitions))]);
        let assignment = SyncGroupRequestAssignment::default().with_member_id(leader.id.clone());
        vec![assignment.with_assignment(embedded::assignment(0, &all))]
    }

    async fn fetch_as_tool(&self) {
        let (group, version, asked_ms) = (&self.group, self.coordinator.version(1, 9), now_ms());
        let is_stable = version >= 7 && !self.client.chance().one_in(4);
        let named = [(group.name, Vec::from_iter(0..group.traffic.partitions))];
        let wanted = (version < 2 || self.client.chance().one_in(2)).then_some(&named[..]);
        let rows = match Identity::nobody().fetch(&self.coordinator, version, wanted, is_stable).await {
            None => return,
            Some((Some(error), _)) => self.coordinator.fail(error, "OffsetFetch"),
            Some((None, rows)) => rows,
        };
        let (broker, is_current) = (self.coordinator.broker.get(), is_stable && group.has_transactions);
        let fetch = Fetch::new(self.client.name.clone(), asked_ms, broker, is_current);
        group.commits.borrow_mut().check_all(&group.traffic, &rows, &fetch, Kind::WentBack);
    }
}

fn succeeds<T>(outcome: Outcome<T>) -> bool {
    report::count("stale requests refused", matches!(outcome, Some((Some(_), _))).into());
    matches!(outcome, Some((None, _)))
}
