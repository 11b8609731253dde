//! The state that the members of the group share with the workload.

use super::commits::{Commits, SideCommits};
use super::owners::{Grant, Owners};
use crate::clients::group_member::{Assignment, Identity, Protocol};
use crate::machine::now_ms;
use crate::run::{Phase, Progress, Run};
use crate::workloads::plain::Traffic;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub const SIDE_TOPIC: &str = "groups-side";
/// The time after a healing within which the group works again. It may first wait for the sessions of dead members.
pub const PROGRESS_MAX: Duration = Duration::from_secs(40);

pub struct Group {
    pub run: Rc<Run>,
    /// The name of the group and of its main topic.
    pub name: &'static str,
    pub traffic: Rc<Traffic>,
    pub topic_id: Uuid,
    /// Each process chooses one of these. With two of them the group migrates in both directions.
    pub protocols: &'static [Protocol],
    /// Whether classic members keep their partitions while they join again (KIP-429).
    pub is_cooperative: bool,
    pub has_side_topic: bool,
    /// Whether members also commit in transactions. Stable offsets then never come from a deposed coordinator.
    pub has_transactions: bool,
    /// The longest life of a process while faults come.
    pub life_ms_max: u64,
    pub owners: RefCell<Owners>,
    pub commits: RefCell<Commits>,
    pub side_commits: RefCell<SideCommits>,
    pub snapshots: RefCell<Vec<Snapshot>>,
    /// Moves for a partition when the group commits a new offset.
    pub progress: Vec<Rc<Progress>>,
    /// Tells the members to leave.
    pub is_over: Cell<bool>,
}

/// One consumer of the application, or one of its stream threads. Its process is started again and again.
#[derive(Default)]
pub struct Seat {
    pub number: usize,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The Streams instance that has this thread. Its threads share a state directory.
    pub streams_instance: Option<usize>,
    /// The number of the present process.
    pub process: Cell<usize>,
    pub assignment: RefCell<Assignment>,
    /// Whether the present process keeps partitions that it was told to give up.
    pub is_revoking: Cell<bool>,
    /// The coordinator must keep the present member until this time.
    pub lease_ms: Cell<u32>,
    /// The requests by which the seat's processes have tried to enter the group.
    pub first_joins: Cell<usize>,
    /// The requests with the instance id that may arrive late, and then take the place of a static member.
    pub strays: Cell<usize>,
    /// How many of the seat's processes were fenced.
    pub fenced: Cell<usize>,
    /// Whether a process may hold the instance id, because it has not left the group.
    pub is_instance_held: Cell<bool>,
}

/// A member as it was when it had just got an assignment.
#[derive(Clone)]
pub struct Snapshot {
    pub seat: Rc<Seat>,
    pub identity: Identity,
    pub assignment: Assignment,
    /// One for each of its partitions, with the epoch and the broker of that assignment.
    pub grants: Vec<Grant>,
}

impl Group {
    pub fn has_faults(&self) -> bool {
        self.run.phase() == Phase::Faults
    }
}

impl Seat {
    pub fn has_lease(&self) -> bool {
        now_ms() < self.lease_ms.get()
    }
}
