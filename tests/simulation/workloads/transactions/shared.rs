//! The state that all clients of the workload share.

use crate::clients::transactional::TransactionalId;
use crate::run::Run;
use chaos_checker::history::History;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const TOPIC: &str = "txn";
/// The time after a healing within which each worker commits, and each reader gets records. Beyond the wait of a plain
/// client, the transaction of a dead producer may have to time out first.
pub const PROGRESS_MAX: Duration = Duration::from_secs(45);

pub struct Shared {
    pub run: Rc<Run>,
    pub partitions: i32,
    /// The `transaction.timeout.ms` of all producers.
    pub timeout: Duration,
    pub history: RefCell<History>,
    pub values_sent: Cell<u64>,
    /// The transactions that a late EndTxn may end, by their places in the history, with their ids and beginnings.
    pub exposed: RefCell<BTreeMap<usize, (Rc<TransactionalId>, Duration)>>,
    /// All ids, each with the time at which its last producer started.
    pub ids: RefCell<BTreeMap<String, Duration>>,
}

/// Returns the group of the worker that consumes a partition. The first two workers share one.
pub fn group_of(partition: i32) -> String {
    format!("txn-group-{}", partition / 2)
}
