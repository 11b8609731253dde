//! One worker. It holds its records for a moment, and then accepts, releases or rejects each. While faults come, it
//! sometimes outlasts its locks, or dies with them.

use super::membership::Membership;
use super::session::{Acquired, Session};
use super::state::{GROUP, LOCK_DURATION_MS, Queue};
use crate::clients::client::{Client, Failure};
use crate::machine::{self, now_ms};
use crate::report;
use crate::run::Phase;
use chaos_checker::chance::mix;
use chaos_checker::history::queue::{Ack, AckOutcome, Decision, Delivery};
use futures::future::{Either, select};
use kafka_protocol::error::ResponseError::InvalidRecordState;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Chances for each fetch with records.
const HANGS_ONE_IN: u64 = 60;
const DIES_ONE_IN: u64 = 60;
/// Chances for each record. A poisonous one is always released, until it reaches the limit of deliveries.
const POISONOUS_ONE_IN: u64 = 40;
const REJECTED_ONE_IN: u64 = 15;
const RELEASED_ONE_IN: u64 = 10;
/// A broker's metadata shows a new leader epoch a moment before its partition takes it over.
const EPOCH_SETTLES_MS: u32 = 1_000;

struct Worker {
    queue: Rc<Queue>,
    number: u16,
    client: Rc<Client>,
    membership: Membership,
}

#[derive(PartialEq, Eq)]
enum Fate {
    Lives,
    Dies,
}

/// Starts the worker under a new member id whenever it has ended.
pub async fn keep_running(queue: Rc<Queue>, number: u16) {
    for process in 0.. {
        while !queue.wants_workers() {
            if queue.is_over.get() {
                return;
            }
            machine::sleep(Duration::from_millis(50)).await;
        }
        let id = format!("worker-{number}.{process}");
        let [client, of_heartbeats] = ["", "-heartbeats"].map(|end| Client::new(&queue.run.cluster, id.clone() + end));
        let worker =
            Worker { queue: queue.clone(), number, client, membership: Membership::new(of_heartbeats, GROUP, id) };
        queue.running.set(queue.running.get() + 1);
        if matches!(select(pin!(worker.work()), pin!(worker.membership.stay())).await, Either::Left((Fate::Lives, _))) {
            worker.membership.leave().await;
        }
        queue.running.set(queue.running.get() - 1);
    }
}

/// Whether the lock has expired, or a new leader has forgotten it.
pub fn is_not_held(failure: Failure) -> bool {
    matches!(failure, Failure::Refused(InvalidRecordState))
}

impl Worker {
    async fn work(&self) -> Fate {
        while self.queue.wants_workers() {
            let chosen = self.client.chance().some(&self.membership.partitions.borrow(), 1).pop();
            let Some(partition) = chosen else {
                self.client.pause(50, 100).await;
                continue;
            };
            let outcome = self.work_on(partition).await;
            self.client.disconnect();
            match outcome {
                Ok(Fate::Dies) => return Fate::Dies,
                Ok(Fate::Lives) => {}
                Err(failure) => {
                    self.client.forget_leader(&self.queue.traffic.topic, partition);
                    self.client.retry_after(failure, "ShareFetch or ShareAcknowledge").await;
                }
            }
        }
        Fate::Lives
    }

    /// Fetches and acknowledges in one session, until the worker turns to another partition.
    async fn work_on(&self, partition: i32) -> Result<Fate, Failure> {
        let mut session = Session::new(&self.client, GROUP, &self.membership.id, partition).await?;
        // The leader epoch of the session's broker, and the time since which the worker has known it.
        let mut epoch = session.leader_epoch().await.map(|epoch| (epoch, now_ms()));
        // The places in the history of the records that the worker holds.
        let mut held = 0..0;
        while !held.is_empty() || self.stays_with(partition) {
            let (acks, asked_ms) = (self.decide(held.clone()), now_ms());
            let is_apart = self.client.chance().one_in(2);
            let reply = match acks.is_empty() {
                false if !self.queue.wants_workers() => session.close(&acks).await?,
                false if is_apart => session.acknowledge(&acks).await?,
                _ => session.fetch(&acks).await?,
            };
            let acknowledged = held;
            self.note_outcome(acknowledged.clone(), reply.acknowledgement);
            held = self.note_deliveries(partition, reply.acquired?, asked_ms);
            if !reply.acknowledgement.is_err_and(is_not_held) {
                reply.acknowledgement?;
            }
            if !acknowledged.is_empty() {
                let present = session.leader_epoch().await;
                epoch = epoch.filter(|(known, _)| Some(*known) == present).or(present.map(|it| (it, now_ms())));
                self.note_lasting_locks(acknowledged, epoch);
            }
            if !held.is_empty() && self.process().await == Fate::Dies {
                return Ok(Fate::Dies);
            }
        }
        Ok(Fate::Lives)
    }

    fn stays_with(&self, partition: i32) -> bool {
        let assigned = self.membership.partitions.borrow();
        let turns = assigned.len() > 1 && self.client.chance().one_in(4);
        self.queue.wants_workers() && assigned.contains(&partition) && !turns
    }

    async fn process(&self) -> Fate {
        // The backlog of a long outage would otherwise take minutes.
        if self.queue.run.is_stopping() {
            return Fate::Lives;
        }
        let has_faults = self.queue.run.phase() == Phase::Faults;
        if has_faults && self.client.chance().one_in(DIES_ONE_IN) {
            self.client.tell("dies");
            return Fate::Dies;
        }
        let hangs = has_faults && self.client.chance().one_in(HANGS_ONE_IN);
        let (low_ms, high_ms) = if hangs { (LOCK_DURATION_MS / 2, LOCK_DURATION_MS * 3 / 2) } else { (1, 120) };
        self.client.pause(low_ms, high_ms).await;
        Fate::Lives
    }

    fn note_deliveries(&self, partition: i32, acquired: Vec<Acquired>, asked_ms: u32) -> Range<usize> {
        let (worker, received_ms) = (self.number, now_ms());
        let deliveries = &mut self.queue.history.borrow_mut().deliveries;
        let first = deliveries.len();
        for Acquired { offset, value, count } in acquired {
            let position = (partition, offset);
            let new = Delivery { worker, position, value, count, asked_ms, received_ms, ack: None, leader_epoch: None };
            if let Some(start) = self.queue.reset_starts.borrow().get(&partition).filter(|start| offset < **start) {
                report::fail("reset not kept", format_args!("{new}, although the start was reset to {start}"));
            }
            deliveries.push(new);
        }
        first..deliveries.len()
    }

    /// Notes the acknowledgements before they are sent, and returns them.
    fn decide(&self, held: Range<usize>) -> Vec<(i64, Decision)> {
        let mut chance = self.client.chance();
        let decide = |delivery: &mut Delivery| {
            let is_poisonous = delivery.value.is_some_and(|value| mix(!value.0).is_multiple_of(POISONOUS_ONE_IN));
            let decision = match () {
                () if is_poisonous || chance.one_in(RELEASED_ONE_IN) => Decision::Release,
                () if chance.one_in(REJECTED_ONE_IN) => Decision::Reject,
                () => Decision::Accept,
            };
            delivery.ack = Some(Ack { decision, sent_ms: now_ms(), outcome: AckOutcome::Unknown });
            (delivery.position.1, decision)
        };
        self.queue.history.borrow_mut().deliveries[held].iter_mut().map(decide).collect()
    }

    fn note_outcome(&self, acknowledged: Range<usize>, result: Result<(), Failure>) {
        let outcome = match result {
            Ok(()) => AckOutcome::Confirmed(now_ms()),
            Err(failure) if is_not_held(failure) => AckOutcome::Refused,
            Err(_) => AckOutcome::Unknown,
        };
        for delivery in &mut self.queue.history.borrow_mut().deliveries[acknowledged] {
            delivery.ack = delivery.ack.map(|ack| Ack { outcome, ..ack });
            if result.is_ok() {
                self.queue.progress[delivery.position.0 as usize].made();
            }
        }
    }

    /// Marks the deliveries through which the session, the membership and the leader epoch have all lasted.
    fn note_lasting_locks(&self, acknowledged: Range<usize>, epoch: Option<(i32, u32)>) {
        for delivery in &mut self.queue.history.borrow_mut().deliveries[acknowledged] {
            let settled = epoch.filter(|(_, since_ms)| since_ms + EPOCH_SETTLES_MS <= delivery.asked_ms);
            let lasted = settled.filter(|_| self.membership.has_lasted_since(delivery.asked_ms));
            delivery.leader_epoch = lasted.map(|(epoch, _)| epoch);
        }
    }
}
