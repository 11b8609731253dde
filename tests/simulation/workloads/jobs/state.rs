//! The state that the clients share with the workload.

use super::ledger::Ledger;
use crate::cluster::Cluster;
use crate::cluster::clocks;
use crate::machine::host::Host;
use crate::run::{Progress, Run};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// The name of the group and of its topic.
pub const JOBS: &str = "jobs";
/// Has one partition.
pub const DEAD_LETTERS: &str = "dlq.jobs";

pub struct Jobs {
    pub run: Rc<Run>,
    pub cluster: Rc<Cluster>,
    /// The name of the group and of its topic.
    pub name: &'static str,
    pub ledger: RefCell<Ledger>,
    /// Moves for a partition when an acknowledgement is confirmed.
    pub progress: Vec<Rc<Progress>>,
    pub is_over: Cell<bool>,
}

impl Jobs {
    /// Returns the hosts whose clocks may time a lock or a back-off.
    pub fn brokers(&self) -> Vec<Host> {
        clocks::of_brokers(&self.cluster)
    }
}
