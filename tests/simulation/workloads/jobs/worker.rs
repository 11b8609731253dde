//! One worker. It holds its records for a moment, and then accepts, releases or rejects each. While faults come, it
//! sometimes holds them for seconds, renews their locks, takes them to a new session, closes, or dies with them.

use super::ledger::Delivery;
use super::state::Jobs;
use crate::clients::client::{Client, Failure};
use crate::machine::now_ms;
use crate::report;
use crate::run::Phase;
use crate::workloads::queue::membership::Membership;
use crate::workloads::queue::session::{Acquired, Session};
use crate::workloads::queue::{LOCK_DURATION_MS, is_not_held};
use chaos_checker::chance::mix;
use chaos_checker::history::queue::{Ack, AckOutcome, Decision};
use futures::future::{Either, select};
use kafka_protocol::error::ResponseError::InvalidRequest;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

/// A fetch that waits so long outlasts changes of configs, members and leaders.
const LONG_WAIT_MS: i32 = 5_000;
const NEVER_WRITTEN: i64 = 1 << 40;
/// Chances for each record. A poisonous one is always released, also after its revival.
const POISONOUS_ONE_IN: u64 = 40;
const REJECTED_ONE_IN: u64 = 8;
const RELEASED_ONE_IN: u64 = 6;

struct Worker {
    jobs: Rc<Jobs>,
    client: Rc<Client>,
    membership: Membership,
}

#[derive(PartialEq, Eq)]
enum Fate {
    Lives,
    Dies,
    /// The worker has closed its session, and leaves the group.
    Leaves,
}

/// Starts the worker under a new member id whenever it has ended.
pub async fn keep_running(jobs: Rc<Jobs>, number: u64) {
    for process in (0..).take_while(|_| !jobs.is_over.get()) {
        let id = format!("{}-worker-{number}.{process}", jobs.name);
        let [client, of_heartbeats] = ["", "-heartbeats"].map(|end| Client::new(&jobs.cluster, id.clone() + end));
        let worker = Worker { jobs: jobs.clone(), client, membership: Membership::new(of_heartbeats, jobs.name, id) };
        if matches!(select(pin!(worker.work()), pin!(worker.membership.stay())).await, Either::Left((Fate::Leaves, _)))
        {
            worker.membership.leave().await;
        }
    }
}

impl Worker {
    async fn work(&self) -> Fate {
        while !self.jobs.is_over.get() {
            let chosen = self.client.chance().some(&self.membership.partitions.borrow(), 1).pop();
            let Some(partition) = chosen else {
                self.client.pause(50, 100).await;
                continue;
            };
            let outcome = self.work_on(partition).await;
            self.client.disconnect();
            match outcome {
                Ok(Fate::Lives) => {}
                Ok(fate) => return fate,
                Err(failure) => {
                    self.client.forget_leader(self.jobs.name, partition);
                    self.client.retry_after(failure, "ShareFetch or ShareAcknowledge").await;
                }
            }
        }
        Fate::Dies
    }

    /// Fetches and acknowledges, until the worker turns to another partition.
    async fn work_on(&self, partition: i32) -> Result<Fate, Failure> {
        // `held` has the places in the ledger of the records that the worker holds.
        let (mut session, mut held) = (self.new_session(partition).await?, 0..0);
        loop {
            let turns = self.jobs.is_over.get() || !self.stays_with(partition);
            let (acks, asked_ms) = (self.decide(held.clone()), now_ms());
            let reply = match acks.is_empty() {
                true if turns => return Ok(Fate::Lives),
                false if turns || self.client.chance().one_in(2) => session.acknowledge(&acks).await?,
                _ => session.fetch(&acks).await?,
            };
            self.note_outcome(held, reply.acknowledgement);
            held = self.note_deliveries(partition, reply.acquired?, asked_ms);
            if !reply.acknowledgement.is_err_and(is_not_held) {
                reply.acknowledgement?;
            }
            let has_faults = self.jobs.run.phase() == Phase::Faults;
            if !has_faults {
                session.wait_ms = session.wait_ms.min(LONG_WAIT_MS / 10);
            }
            if held.is_empty() || self.jobs.run.is_stopping() {
                continue;
            }
            let event = if has_faults { self.client.chance().between(0, 50) } else { u64::MAX };
            match event {
                0 => {
                    self.client.tell("dies");
                    return Ok(Fate::Dies);
                }
                1 => return Ok(self.close(session, held).await),
                2 | 3 => self.client.pause(1, LOCK_DURATION_MS * 3 / 2).await,
                4 | 5 => self.renew(&mut session, held.clone()).await?,
                6 => session = self.reconnect(partition).await?,
                7 | 8 => self.overreach(&mut session, held.clone()).await?,
                _ => self.client.pause(1, 120).await,
            }
        }
    }

    async fn new_session(&self, partition: i32) -> Result<Session, Failure> {
        let mut session = Session::new(&self.client, self.jobs.name, &self.membership.id, partition).await?;
        if self.jobs.run.phase() == Phase::Faults && self.client.chance().one_in(2) {
            session.wait_ms = LONG_WAIT_MS;
        }
        self.jobs.ledger.borrow_mut().note_abandoned(&self.membership.id, |other| other == partition);
        Ok(session)
    }

    /// Acknowledges only some of the records. The member ends even without a response, because a late request to close
    /// would end the locks of its next session.
    async fn close(&self, mut session: Session, held: Range<usize>) -> Fate {
        self.client.tell("closes");
        let done = held.start..held.start + self.client.chance().between(0, held.len() as u64 + 1) as usize;
        self.jobs.ledger.borrow_mut().note_abandoned(&self.membership.id, |_| true);
        let outcome = session.close(&self.decide(done.clone())).await.and_then(|reply| reply.acknowledgement);
        self.note_outcome(done, outcome);
        if let Some(failure) = outcome.err().filter(|failure| !is_not_held(*failure)) {
            self.client.retry_after(failure, "the closing of a share session").await;
        }
        Fate::Leaves
    }

    /// Works for longer than a lock lasts, and renews the locks meanwhile.
    async fn renew(&self, session: &mut Session, held: Range<usize>) -> Result<(), Failure> {
        for _ in 0..2 {
            self.client.pause(LOCK_DURATION_MS / 4, LOCK_DURATION_MS * 3 / 4).await;
            let sent_ms = now_ms();
            let outcome = session.renew(self.offsets(held.clone()).into_iter()).await?.acknowledgement;
            let (mut ledger, brokers) = (self.jobs.ledger.borrow_mut(), self.jobs.brokers());
            match outcome {
                Ok(()) => held.clone().for_each(|place| ledger.note_renewal(place, sent_ms, &brokers)),
                Err(failure) if is_not_held(failure) => {
                    ledger.check_refusal(&ledger.deliveries[held.clone()], &brokers)
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Loses the connection, and returns a new session in which the acknowledgements will come late.
    async fn reconnect(&self, partition: i32) -> Result<Session, Failure> {
        self.client.disconnect();
        self.client.pause(1, LOCK_DURATION_MS).await;
        self.client.forget_leader(self.jobs.name, partition);
        let mut session = self.new_session(partition).await?;
        session.open().await.map(|()| session)
    }

    /// Accepts the records together with an offset that does not exist. The ledger hears nothing, because none counts.
    async fn overreach(&self, session: &mut Session, held: Range<usize>) -> Result<(), Failure> {
        let offsets = self.offsets(held).into_iter().chain([NEVER_WRITTEN]);
        let acks = Vec::from_iter(offsets.map(|offset| (offset, Decision::Accept)));
        match session.acknowledge(&acks).await?.acknowledgement {
            Ok(()) => report::fail("foreign acknowledgement", format_args!("{} has sent {acks:?}", self.client.name)),
            Err(failure) if is_not_held(failure) || failure == Failure::Refused(InvalidRequest) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    fn offsets(&self, held: Range<usize>) -> Vec<i64> {
        self.jobs.ledger.borrow().deliveries[held].iter().map(|delivery| delivery.position.1).collect()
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
            let (renewed_ms, ack, abandoned_ms) = (asked_ms, None, None);
            let new = Delivery { member, position, value, count, asked_ms, received_ms, renewed_ms, ack, abandoned_ms };
            ledger.add(new, &self.jobs.brokers());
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
        let mut ledger = self.jobs.ledger.borrow_mut();
        for delivery in &mut ledger.deliveries[acknowledged.clone()] {
            delivery.ack = delivery.ack.map(|ack| Ack { outcome, ..ack });
            if result.is_ok() {
                self.jobs.progress[delivery.position.0 as usize].made();
            }
        }
        if outcome == AckOutcome::Refused {
            ledger.check_refusal(&ledger.deliveries[acknowledged], &self.jobs.brokers());
        }
    }
}
