//! Knows all producers of one transactional id, and so whether a broker may refuse one of them.

use crate::machine::{self, seam};
use crate::plan::Plan;
use crate::plan::fault::Kind;
use crate::report;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const MILLION: f64 = 1e6;

pub struct TransactionalId {
    pub name: String,
    pub timeout: Duration,
    /// The true time in which the fastest clock of the run shows `timeout`.
    timeout_min: Duration,
    /// The most by which the wall clocks of two nodes may differ.
    skew_max: Duration,
    /// The number of the producers that have asked for the id.
    asked: Cell<u32>,
    /// The number of the newest producer that got it.
    granted: Cell<u32>,
    /// The InitProducerId requests of new producers that got no response. Each may arrive late and fence one producer.
    stray_inits: Cell<u32>,
}

/// A broker's final word on a transaction.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The error, the request, and the age of the transaction.
    pub text: String,
    pub(super) may_be_timeout: bool,
    /// Whether an earlier attempt of the request may have taken effect.
    pub is_after_retry: bool,
}

/// The earliest moment at which a coordinator can have opened a transaction.
#[derive(Clone, Copy)]
pub(super) struct Beginning {
    pub at: Duration,
    /// How often coordinators had loaded their ids by then.
    loads: u64,
}

impl Beginning {
    pub fn now() -> Beginning {
        Beginning { at: machine::now(), loads: seam::reached().get("transactional ids loaded").copied().unwrap_or(0) }
    }
}

impl TransactionalId {
    pub fn new(name: String, timeout: Duration, plan: &Plan) -> Rc<TransactionalId> {
        let of = |kind| plan.faults.iter().chain(&plan.lasting).filter(move |fault| fault.kind == kind);
        let fastest_ppm = of(Kind::ClockDrift).map(|drift| drift.amount).fold(0, i64::max);
        let jumped_ms: u64 = of(Kind::ClockJump).map(|jump| jump.amount.unsigned_abs()).sum();
        let drifted_ms: u64 =
            of(Kind::ClockDrift).map(|drift| drift.amount.unsigned_abs() * drift.for_ms / 1_000_000 + 1).sum();
        Rc::new(TransactionalId {
            name,
            timeout,
            timeout_min: timeout.div_f64(1.0 + fastest_ppm as f64 / MILLION),
            skew_max: Duration::from_millis(jumped_ms + drifted_ms),
            asked: Cell::new(0),
            granted: Cell::new(0),
            stray_inits: Cell::new(0),
        })
    }

    /// Returns the number of a new producer.
    pub(super) fn note_asked(&self) -> u32 {
        self.asked.set(self.asked.get() + 1);
        self.asked.get()
    }

    pub(super) fn note_granted(&self, number: u32, unanswered: u32) {
        self.granted.set(number);
        self.stray_inits.set(self.stray_inits.get() + unanswered);
    }

    pub(super) fn has_successor(&self, number: u32) -> bool {
        self.granted.get() > number
    }

    pub(super) fn may_be_fenced(&self, number: u32) -> bool {
        self.asked.get() > number || self.stray_inits.get() > 0
    }

    /// Whether a coordinator may have aborted a transaction for its age. Only the wall clock tells a new coordinator
    /// how long the transaction was open before, so a skew counts only after a load.
    pub(super) fn may_have_timed_out(&self, beginning: Beginning) -> bool {
        let now = Beginning::now();
        let skew = if now.loads > beginning.loads { self.skew_max } else { Duration::ZERO };
        now.at - beginning.at + skew >= self.timeout_min
    }

    /// Whether another InitProducerId can have fenced this producer. Uses up a stray one if there is no other.
    pub(super) fn explain_fence(&self, number: u32) -> bool {
        if self.asked.get() > number {
            return true;
        }
        let Some(left) = self.stray_inits.get().checked_sub(1) else { return false };
        self.stray_inits.set(left);
        report::count("producers fenced by a late InitProducerId", 1);
        true
    }
}
