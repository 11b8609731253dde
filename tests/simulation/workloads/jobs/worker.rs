//! One worker. It holds its records for a moment, and then accepts, releases or rejects each. While faults come, it
//! sometimes holds them for seconds, or dies with them.

use super::ledger::Delivery;
use super::state::{JOBS, Jobs};
use crate::clients::client::{Client, Failure};
use crate::machine::now_ms;
use crate::report;
use crate::run::Phase;
use crate::workloads::queue::membership::Membership;
use crate::workloads::queue::session::{Acquired, Session};
use crate::workloads::queue::{LOCK_DURATION_MS, is_not_held};
use chaos_checker::chance::mix;
use chaos_checker::history::queue::{Ack, AckOutcome, Decision};
use futures::future::select;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

/// Chances for each fetch with records.
const HANGS_ONE_IN: u64 = 25;
const DIES_ONE_IN: u64 = 50;
/// Chances for each record. A poisonous one is always released, also after its revival.
const POISONOUS_ONE_IN: u64 = 40;
const REJECTED_ONE_IN: u64 = 8;
const RELEASED_ONE_IN: u64 = 6;

struct Worker {
    jobs: Rc<Jobs>,
    client: Rc<Client>,
    membership: Membership,
}

/// Starts the worker under a new member id whenever it has died.
pub async fn keep_running(jobs: Rc<Jobs>, number: u64) {
    for process in (0..).take_while(|_| !jobs.is_over.get()) {
        let id = format!("jobs-worker-{number}.{process}");
        let [client, of_heartbeats] = ["", "-heartbeats"].map(|end| Client::new(&jobs.run.cluster, id.clone() + end));
        let worker = Worker { jobs: jobs.clone(), client, membership: Membership::new(of_heartbeats, JOBS, id) };
        select(pin!(worker.work()), pin!(worker.membership.stay())).await;
    }
}

impl Worker {
    async fn work(&self) {
        while !self.jobs.is_over.get() {
            let chosen = self.client.chance().some(&self.membership.partitions.borrow(), 1).pop();
            let Some(partition) = chosen else {
                self.client.pause(50, 100).await;
                continue;
            };
            let lives = self.work_on(partition).await;
            self.client.disconnect();
            match lives {
                Ok(true) => {}
                Ok(false) => return self.client.tell("dies"),
                Err(failure) => {
                    self.client.forget_leader(JOBS, partition);
                    self.client.retry_after(failure, "ShareFetch or ShareAcknowledge").await;
                }
            }
        }
    }

    /// Fetches and acknowledges in one session, until the worker turns to another partition. Returns whether it lives.
    async fn work_on(&self, partition: i32) -> Result<bool, Failure> {
        let mut session = Session::new(&self.client, &self.membership, partition).await?;
        self.jobs.ledger.borrow_mut().note_new_session(&self.membership.id, partition, now_ms());
        // The places in the ledger of the records that the worker holds.
        let mut held = 0..0;
        loop {
            let turns = self.jobs.is_over.get() || !self.stays_with(partition);
            let (acks, asked_ms) = (self.decide(held.clone()), now_ms());
            let reply = match acks.is_empty() {
                true if turns => return Ok(true),
                false if turns || self.client.chance().one_in(2) => session.acknowledge(&acks).await?,
                _ => session.fetch(&acks).await?,
            };
            self.note_outcome(held, reply.acknowledgement);
            held = self.note_deliveries(partition, reply.acquired?, asked_ms);
            if !reply.acknowledgement.is_err_and(is_not_held) {
                reply.acknowledgement?;
            }
            if held.is_empty() || self.jobs.run.is_stopping() {
                continue;
            }
            let has_faults = self.jobs.run.phase() == Phase::Faults;
            if has_faults && self.client.chance().one_in(DIES_ONE_IN) {
                return Ok(false);
            }
            let hangs = has_faults && self.client.chance().one_in(HANGS_ONE_IN);
            self.client.pause(1, if hangs { LOCK_DURATION_MS * 3 / 2 } else { 120 }).await;
        }
    }

    fn stays_with(&self, partition: i32) -> bool {
        let assigned = self.membership.partitions.borrow();
        assigned.contains(&partition) && !(assigned.len() > 1 && self.client.chance().one_in(5))
    }

    fn note_deliveries(&self, partition: i32, acquired: Vec<Acquired>, asked_ms: u32) -> Range<usize> {
        let mut ledger = self.jobs.ledger.borrow_mut();
        let first = ledger.deliveries.len();
        for Acquired { offset, value, count } in acquired {
            let (member, position, received_ms) = (self.membership.id.clone(), (partition, offset), now_ms());
            let Some(value) = value else {
                report::fail("corrupt", format_args!("{member} has acquired {position:?} without an intact record"))
            };
            ledger.add(Delivery {
                member,
                position,
                value,
                count,
                asked_ms,
                received_ms,
                ack: None,
                abandoned_ms: None,
            });
        }
        first..ledger.deliveries.len()
    }

    /// Notes the acknowledgements before they are sent, and returns them.
    fn decide(&self, held: Range<usize>) -> Vec<(i64, Decision)> {
        let mut chance = self.client.chance();
        let decide = |delivery: &mut Delivery| {
            let is_poisonous = mix(!delivery.value.0).is_multiple_of(POISONOUS_ONE_IN);
            let decision = match () {
                () if is_poisonous || chance.one_in(RELEASED_ONE_IN) => Decision::Release,
                () if chance.one_in(REJECTED_ONE_IN) => Decision::Reject,
                () => Decision::Accept,
            };
            delivery.ack = Some(Ack { decision, sent_ms: now_ms(), outcome: AckOutcome::Unknown });
            (delivery.position.1, decision)
        };
        self.jobs.ledger.borrow_mut().deliveries[held].iter_mut().map(decide).collect()
    }

    fn note_outcome(&self, acknowledged: Range<usize>, result: Result<(), Failure>) {
        let outcome = match result {
            Ok(()) => AckOutcome::Confirmed(now_ms()),
            Err(failure) if is_not_held(failure) => AckOutcome::Refused,
            Err(_) => AckOutcome::Unknown,
        };
        for delivery in &mut self.jobs.ledger.borrow_mut().deliveries[acknowledged] {
            delivery.ack = delivery.ack.map(|ack| Ack { outcome, ..ack });
            if result.is_ok() {
                self.jobs.progress[delivery.position.0 as usize].made();
            }
        }
    }
}
