//! Keeps track of *strays*: requests that their producer has given up, and that may still arrive.
//!
//! A classic producer has one epoch for many transactions, so a broker cannot always tell which of them a stray meant.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Holds the time at which the simulated network saw the response. The stray can do nothing from then on.
pub(super) type Stray = Rc<Cell<Option<Duration>>>;

/// The strays of a classic producer's present epoch.
#[derive(Default)]
pub(super) struct Strays {
    /// AddPartitionsToTxn and AddOffsetsToTxn. Each may open a transaction before the producer begins one.
    pub adds: Vec<Stray>,
    /// TxnOffsetCommit. A later transaction that adds the group would take the offset for its own.
    pub offsets: Vec<Stray>,
    /// EndTxn. A new coordinator would let it end a later transaction (KAFKA-17754).
    pub ends: Vec<Stray>,
    /// The partitions of abandoned batches. A later transaction that adds one would take the batch for its own.
    pub partitions: BTreeSet<i32>,
    /// The partitions in which the producer uses the sequence of an aborted batch again.
    pub rewound: BTreeSet<i32>,
    /// Whether the open transaction began while an EndTxn was on its way.
    pub is_beside_end: bool,
}

impl Strays {
    /// Whether only a new epoch makes any next transaction safe.
    pub fn need_new_epoch(&self) -> bool {
        !self.offsets.is_empty() || !self.partitions.is_empty() || self.has_pending_end()
    }

    pub fn has_pending_end(&self) -> bool {
        self.ends.iter().any(|stray| stray.get().is_none())
    }

    /// Whether strays alone can bring a record or an offset into a later transaction.
    pub fn can_join_by_themselves(&self) -> bool {
        !(self.adds.is_empty() || self.offsets.is_empty() && self.partitions.is_empty())
    }

    /// Forgets the strays that have arrived within their own transaction. Call it before that is ended.
    pub fn forget_arrived(&mut self) {
        self.adds.retain(|stray| stray.get().is_none());
        self.offsets.retain(|stray| stray.get().is_none());
    }
}
