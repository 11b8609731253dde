//! The state that the members of the group share with the workload.

use super::ledger::Ledger;
use crate::run::{Progress, Run};
use crate::workloads::plain::Traffic;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub const GROUP: &str = "groups";
pub const TOPIC: &str = "groups";
pub const SIDE_TOPIC: &str = "groups-side";
/// The session timeout and the rebalance timeout of all members.
pub const SESSION_MS: i32 = 2_500;
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A join waits for the other members, and then for the controller.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after a healing within which the group works again. It may first wait for the sessions of dead members.
pub const PROGRESS_MAX: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    Classic,
    Consumer,
    /// Each process chooses its protocol, so the group migrates in both directions.
    Mixed,
}

pub struct Group {
    pub run: Rc<Run>,
    pub traffic: Rc<Traffic>,
    pub topic_id: Uuid,
    pub protocols: Protocols,
    /// Whether classic members keep their partitions while they join again (KIP-429).
    pub is_cooperative: bool,
    pub has_side_topic: bool,
    /// The longest life of a process while faults come.
    pub life_ms_max: u64,
    pub ledger: RefCell<Ledger>,
    /// Moves for a partition when the group commits a new offset.
    pub progress: Vec<Rc<Progress>>,
    /// Tells the members to leave.
    pub is_over: Cell<bool>,
}

/// A partition of the side topic. Classic members know no topic id.
pub type SidePartition = (Option<Uuid>, i32);

/// One instance of the application. Its process is started again and again.
#[derive(Default)]
pub struct Seat {
    pub number: usize,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The first joins that the seat's processes have given up. One that arrives late fences a static member.
    pub abandoned_joins: Cell<usize>,
    /// Whether a process may hold the instance id, because it has not left the group.
    pub is_instance_held: Cell<bool>,
    /// The partitions of the side topic that the present process has, and whether it has fetched their offsets.
    pub side: RefCell<BTreeMap<SidePartition, bool>>,
}

impl Group {
    pub fn topics(&self) -> &'static [&'static str] {
        if self.has_side_topic { &[TOPIC, SIDE_TOPIC] } else { &[TOPIC] }
    }
}
