//! One planned fault.

use crate::branches;
use crate::cluster::node::Port;
use anyhow::ensure;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fmt;

pub const ANY_BRANCH: &str = "any";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The time since the workloads began.
    pub at_ms: u64,
    /// The time until the fault is healed, or its nodes are started again.
    pub for_ms: u64,
    pub kind: Kind,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<Target>,
    /// The other side of a link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<Target>,
    /// Each kind says what this means.
    #[serde(default)]
    pub amount: i64,
    /// The end of the name of the file in which a bit flips, such as ".timeindex".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The only port whose connections a cut, a delay or a stall hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// A one-way cut hits only the connections that the other side dials. Only written plans have this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inbound: bool,
    /// The branch for which the fault waits from `at_ms` on. [`ANY_BRANCH`] prefers those that were seldom reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
    /// The time from that branch to the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// Whether the fault hits the second cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub mirror: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// SIGKILL, after `amount` more changes of the node's disks, or just after its next rename.
    Kill,
    /// As `kill`, but unsynced changes are lost or torn, and the peers hear nothing.
    PowerCut,
    /// A kill, and another one after `amount` changes of the next start.
    KillInStart,
    /// A kill, and a power cut after `amount` changes of the next start.
    PowerCutInStart,
    /// SIGTERM.
    Term,
    /// SIGSTOP.
    Pause,
    /// SIGSTOP for `amount` milliseconds, again and again, with 30 ms of running in between.
    Stutter,
    /// No segment gets through in either direction.
    Cut,
    CutOneWay,
    /// Each segment takes `amount` milliseconds longer.
    Delay,
    DelayOneWay,
    /// A proxy holds the requests on the open connections until the healing. Their senders get a reset after `amount`
    /// milliseconds, and go on with new connections.
    Stall,
    /// The open connections are reset.
    Reset,
    /// The wall clock jumps by `amount` milliseconds, and back at the end.
    ClockJump,
    /// Both clocks run faster or slower by `amount` parts in a million.
    ClockDrift,
    /// Other clients use up some shares of the node's memory.
    Shortage,
    /// Each sync of one disk takes `amount` milliseconds longer.
    SlowDisk,
    /// Another program leaves `amount` bytes of one disk.
    FullDisk,
    /// One disk fails its writes (`amount` 1), its syncs (2), or both (3).
    FailingDisk,
    /// One bit of a journal or of a partition's file flips, or one in many files of a directory. Mostly the node is restarted after that.
    /// With `amount` 1, a batch in the newest segment of a log loses its header instead, so that no start can save it.
    Flip,
    /// The node is killed, and one or all of its disks are replaced.
    Wipe,
    /// The store does not respond.
    BucketDown,
    /// Each request takes effect up to `amount` milliseconds late.
    BucketSlow,
    /// The store refuses writes.
    BucketFull,
    /// Each request takes effect, but half of the responses are lost.
    BucketLosesResponses,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    rename_all = "kebab-case",
    expecting = "a target is a node's id, or one of \"controller\", \"involved\", \"others\", \"other-cluster\", \"clients\" and \"first-client\""
)]
pub enum Target {
    /// The node that is the controller at that moment.
    Controller,
    /// The node that has reached the branch for which the fault has waited.
    Involved,
    /// The cluster's nodes that the fault is not `on`.
    Others,
    /// The nodes of the other cluster.
    OtherCluster,
    Clients,
    /// One of the two hosts of the clients.
    FirstClient,
    #[serde(untagged)]
    Node(i32),
}

impl Fault {
    /// Returns a fault of the first cluster that comes at its time.
    pub(super) fn new(kind: Kind, at_ms: u64, for_ms: u64, on: Vec<Target>) -> Fault {
        let (to, amount, file, port, inbound, when, after_ms, mirror) = Default::default();
        Fault { at_ms, for_ms, kind, on, to, amount, file, port, inbound, when, after_ms, mirror }
    }

    pub(super) fn check(&self) -> anyhow::Result<()> {
        let (kind, amount_max) = (self.kind, if self.kind == Kind::ClockDrift { 900_000 } else { 1_000_000_000 });
        ensure!(self.amount.unsigned_abs() <= amount_max, "the amount is {amount_max} at most");
        ensure!(self.at_ms.max(self.for_ms) <= 3_600_000, "at_ms and for_ms are 3600000 at most");
        ensure!(kind.is_of_bucket() == self.on.is_empty(), "each fault but those of the bucket has `on`, such as [1]");
        ensure!(kind.is_of_link() != self.to.is_empty(), "only a fault of links has `to`, and it needs one");
        let is_node = |target: &Target| matches!(target, Target::Node(_) | Target::Controller | Target::Involved);
        let hits_clients = self.on.iter().any(|target| matches!(target, Target::Clients | Target::FirstClient));
        ensure!(kind.is_of_link() || !hits_clients, "clients have faults only on their links");
        let is_on_one_node = matches!(&self.on[..], [target] if is_node(target));
        ensure!(is_on_one_node || !kind.takes_data(), "a fault that takes data is `on` one node");
        ensure!(self.file.is_none() || kind == Kind::Flip, "only a flip has a `file`");
        ensure!(
            self.port.is_none() || (kind.is_of_link() && kind != Kind::Reset),
            "only a cut, a delay or a stall has a `port`"
        );
        ensure!(!self.inbound || kind == Kind::CutOneWay, "only a one-way cut is `inbound`");
        let is_open = |port: &u16| Port::ALL.iter().any(|open| *open as u16 == *port);
        ensure!(self.port.iter().all(is_open), "`port` is one of {:?}", Port::ALL.map(|port| port as u16));
        let is_known = |name: &String| name == ANY_BRANCH || branches::names().any(|known| known == name);
        ensure!(self.when.iter().all(is_known), "`when` is \"any\" or a name in branches.rs");
        let needs_branch = self.after_ms.is_some() || self.on.iter().chain(&self.to).any(|it| *it == Target::Involved);
        ensure!(
            self.when.is_some() || !needs_branch,
            "only a fault with `when` has `after_ms` or an \"involved\" node"
        );
        match kind {
            Kind::Flip => ensure!(
                self.amount == 0 || (self.amount == 1 && self.file.is_none()),
                "the amount is 0, or 1 without a `file`"
            ),
            Kind::FailingDisk => ensure!((1..=3).contains(&self.amount), "the amount is 1, 2 or 3"),
            Kind::ClockJump | Kind::ClockDrift => ensure!(self.amount != 0, "the fault needs an amount"),
            Kind::Stutter | Kind::Delay | Kind::DelayOneWay | Kind::SlowDisk | Kind::BucketSlow => {
                ensure!(self.amount > 0, "the fault needs an amount above 0");
            }
            _ => ensure!(self.amount >= 0, "the amount is negative"),
        }
        Ok(())
    }

    /// Returns the workload without which the fault has nothing to hit.
    pub(super) fn needed_workload(&self) -> Option<&'static str> {
        let needs_mirror = self.mirror || self.on == [Target::OtherCluster] || self.to == [Target::OtherCluster];
        if self.kind.is_of_bucket() { Some("tier") } else { needs_mirror.then_some("link") }
    }
}

impl Kind {
    pub fn is_of_bucket(self) -> bool {
        self >= Kind::BucketDown
    }

    pub fn is_of_link(self) -> bool {
        (Kind::Cut..=Kind::Reset).contains(&self)
    }

    pub fn takes_data(self) -> bool {
        matches!(self, Kind::FailingDisk | Kind::Flip | Kind::Wipe)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("each kind has a name").get_name())
    }
}
