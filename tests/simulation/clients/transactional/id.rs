//! Knows all producers of one transactional id, and so whether a broker may refuse one of them.

use super::strays::Stray;
use crate::clients::client::Failure;
use crate::cluster::Cluster;
use crate::cluster::clocks;
use crate::machine::{self, seam};
use crate::plan::Plan;
use crate::plan::shape::Configs;
use crate::report;
use highwater_metadata::group_partition::partition_for;
use kafka_protocol::error::ResponseError;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// An InitProducerId aborts one producer's transaction, waits for the markers, and may then fence the next producer.
const FENCES_PER_STRAY: u32 = 2;

pub struct TransactionalId {
    pub name: String,
    pub timeout: Duration,
    /// `transactional.id.expiration.ms`, if the plan sets it.
    pub expiration: Option<Duration>,
    state_partition: i32,
    /// The number of the producers that have asked for the id.
    asked: Cell<u32>,
    /// The number of the newest producer that got it.
    granted: Cell<u32>,
    /// The InitProducerId requests of new producers that may arrive late, each with the producers that it has fenced.
    stray_inits: RefCell<Vec<(Stray, u32)>>,
}

/// The time in which one producer has the id. All its times are true times.
pub struct Tenure {
    pub(super) id: Rc<TransactionalId>,
    cluster: Rc<Cluster>,
    /// Counts the producers of the id.
    pub(super) number: u32,
    asked_at: Duration,
    /// The earliest moment at which a coordinator can have opened the producer's transaction.
    pub(super) began_at: Cell<Duration>,
    /// The coordinator has written a record for the producer at this moment or later.
    pub(super) used_at: Cell<Duration>,
}

/// A broker's final word on a transaction.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The error, the request, and the age of the transaction.
    pub text: String,
    /// `None` if only another producer of the id can explain the refusal.
    pub(super) cause: Option<Cause>,
    /// Whether another attempt of the request may have taken effect.
    pub is_after_retry: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Timeout,
    /// Only the wall clock tells a new coordinator how long a transaction was open before.
    TimeoutBySkew,
    Expiry,
    ReusedSequence,
    /// A new coordinator cannot tell that a classic EndTxn meant an earlier transaction.
    LateEnd,
}

impl TransactionalId {
    pub fn new(name: String, timeout: Duration, plan: &Plan) -> Rc<TransactionalId> {
        TransactionalId::with_configs(name, timeout, &plan.shape.configs)
    }

    pub(super) fn with_configs(name: String, timeout: Duration, configs: &Configs) -> Rc<TransactionalId> {
        let number = |config: &str| configs.get(config).and_then(|value| value.parse::<u64>().ok());
        let state_partition = partition_for(&name, number("transaction.state.log.num.partitions").unwrap_or(50) as i32);
        let expiration = number("transactional.id.expiration.ms").map(Duration::from_millis);
        let (asked, granted, stray_inits) = Default::default();
        Rc::new(TransactionalId { name, timeout, expiration, state_partition, asked, granted, stray_inits })
    }

    /// Whether a new coordinator has loaded this id's partition of `__transaction_state` since then.
    pub fn was_loaded_since(&self, since: Duration) -> bool {
        let field = format!(" partition={} ", self.state_partition);
        seam::lines_since("transactional ids loaded", since).iter().any(|(_, line)| line.contains(&field))
    }
}

impl Tenure {
    /// Notes that a new producer is about to ask for the id.
    pub(super) fn begin(id: &Rc<TransactionalId>, cluster: &Rc<Cluster>) -> Tenure {
        id.asked.set(id.asked.get() + 1);
        let (now, number) = (machine::now(), id.asked.get());
        Tenure {
            id: id.clone(),
            cluster: cluster.clone(),
            number,
            asked_at: now,
            began_at: now.into(),
            used_at: now.into(),
        }
    }

    pub(super) fn note_granted(&self, strays: Vec<Stray>) {
        self.id.granted.set(self.number);
        self.id.stray_inits.borrow_mut().extend(strays.into_iter().map(|stray| (stray, 0)));
    }

    pub(super) fn has_successor(&self) -> bool {
        self.id.granted.get() > self.number
    }

    pub(super) fn may_have_expired(&self) -> bool {
        self.id.expiration.is_some_and(|time| clocks::wall_age_max(&self.cluster, self.used_at.get()) >= time)
    }

    /// Returns the cause of an error, unless that is another producer. Fails the run if no producer may get the error.
    pub(super) fn cause_of(&self, error: ResponseError, request: &str) -> Option<Cause> {
        use ResponseError::*;
        match error {
            ProducerFenced | InvalidProducerEpoch | InvalidTxnState | TransactionAbortable => self.cause_of_abort(),
            // The InitProducerId requests of others may have used up the epochs of two producer ids instead.
            InvalidProducerIdMapping => self.may_have_expired().then_some(Cause::Expiry),
            _ => {
                let (name, error) = (&self.id.name, Failure::Refused(error));
                report::fail("fatal error", format_args!("{name}#{} got {error} for {request}", self.number))
            }
        }
    }

    fn cause_of_abort(&self) -> Option<Cause> {
        let (since, timeout) = (self.began_at.get(), self.id.timeout);
        let age = clocks::monotonic_age_max(&self.cluster, since);
        if age >= timeout {
            return Some(Cause::Timeout);
        }
        let is_skewed = self.id.was_loaded_since(since) && age + clocks::skew_max(&self.cluster, since) >= timeout;
        is_skewed.then_some(Cause::TimeoutBySkew)
    }

    /// Whether another InitProducerId can have fenced this producer.
    pub(super) fn explain_fence(&self) -> bool {
        if self.id.asked.get() > self.number {
            return true;
        }
        let mut strays = self.id.stray_inits.borrow_mut();
        strays.retain(|(stray, fences)| stray.get().is_none_or(|at| at >= self.asked_at) && *fences < FENCES_PER_STRAY);
        let Some((_, fences)) = strays.last_mut() else { return false };
        *fences += 1;
        // The request names no producer, so no coordinator can tell it from that of a new one.
        report::excuse("fenced by a late InitProducerId");
        true
    }
}

impl Cause {
    /// Counts a refusal that this cause has explained.
    pub(super) fn count(self) {
        match self {
            Cause::Timeout => report::count("producers that went on after a timeout", 1),
            Cause::Expiry => report::count("producers whose transactional id expired", 1),
            Cause::ReusedSequence => report::count("reused sequences refused", 1),
            Cause::TimeoutBySkew => report::excuse("timed out by a new coordinator's clock"),
            Cause::LateEnd => report::excuse("late EndTxn at a new coordinator"),
        }
    }
}
