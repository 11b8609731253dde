//! One planned fault, and how a seed chooses the faults of a run.

use super::shape::{MIRROR_NODES, Shape};
use crate::branches;
use crate::cluster::node::Port;
use anyhow::ensure;
use chaos_checker::chance::Random;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fmt;

pub const ANY_BRANCH: &str = "any";
/// The moments at which two steps of a protocol lie close together.
const WINDOWS: [&str; 6] = [
    "follower proposed for the ISR",
    "follower proposed for the ISR",
    "leader elected",
    "ISR below its minimum",
    "truncation",
    "vote saved",
];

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
    /// The only port whose connections a cut or a delay hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The branch for which the fault waits from `at_ms` on. [`ANY_BRANCH`] prefers those that were seldom reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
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
    /// No segment gets through in either direction.
    Cut,
    CutOneWay,
    /// Each segment takes `amount` milliseconds longer.
    Delay,
    DelayOneWay,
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
            "only a cut or a delay has a `port`"
        );
        let is_known = |name: &String| name == ANY_BRANCH || branches::names().any(|known| known == name);
        ensure!(self.when.iter().all(is_known), "`when` is \"any\" or a name in branches.rs");
        let needs_branch = self.on.iter().chain(&self.to).any(|target| *target == Target::Involved);
        ensure!(self.when.is_some() || !needs_branch, "only a fault with `when` has an \"involved\" node");
        match kind {
            Kind::Flip => ensure!(
                self.amount == 0 || (self.amount == 1 && self.file.is_none()),
                "the amount is 0, or 1 without a `file`"
            ),
            Kind::FailingDisk => ensure!((1..=3).contains(&self.amount), "the amount is 1, 2 or 3"),
            Kind::ClockJump | Kind::ClockDrift => ensure!(self.amount != 0, "the fault needs an amount"),
            Kind::Delay | Kind::DelayOneWay | Kind::SlowDisk | Kind::BucketSlow => {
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

/// Chooses the faults of `seconds`. They overlap, and many come just after another has begun or ended.
pub(super) fn generate(
    chance: &mut Random,
    kinds: &[Kind],
    shape: &Shape,
    seconds: u64,
    has_mirror: bool,
) -> Vec<Fault> {
    let gap_ms = *chance.choose(&[300, 600, 600, 1_200, 2_500]);
    let waits_one_in = *chance.choose(&[1_000, 4, 2]);
    let (mut faults, mut at_ms) = (Vec::<Fault>::new(), chance.between(1, 1_000));
    while at_ms < seconds * 1_000 && !kinds.is_empty() {
        let longest_ms = *chance.choose(&[50, 500, 500, 2_000, 2_000, 4_000, 10_000]);
        let (kind, for_ms) = (*chance.choose(kinds), chance.between(longest_ms / 10, longest_ms));
        let mirror = has_mirror && !kind.is_of_bucket() && chance.one_in(2);
        let mut fault = Fault {
            at_ms,
            for_ms,
            kind,
            on: Vec::new(),
            to: Vec::new(),
            amount: amount(chance, kind),
            file: None,
            port: None,
            when: chance
                .one_in(waits_one_in)
                .then(|| if chance.one_in(2) { ANY_BRANCH } else { chance.choose(&WINDOWS) }.into()),
            mirror,
        };
        aim(chance, &mut fault, if mirror { MIRROR_NODES } else { shape.nodes.len() }, has_mirror);
        faults.push(fault);
        at_ms += match chance.between(0, 6) {
            0 => chance.between(1, 150),
            1 if for_ms < 2 * gap_ms => for_ms + chance.between(1, 300),
            _ => chance.between(1, 2 * gap_ms),
        };
    }
    faults
}

/// Keeps a few of the faults, and lets each last for up to a minute.
pub(super) fn few_and_long(chance: &mut Random, mut faults: Vec<Fault>) -> Vec<Fault> {
    let every = faults.len().div_ceil(chance.between(1, 6) as usize).max(1);
    faults.iter_mut().for_each(|fault| fault.for_ms = chance.between(15_000, 60_000));
    faults.into_iter().step_by(every).collect()
}

/// Chooses a fault of one node that outlasts all others.
pub(super) fn generate_lasting(chance: &mut Random, kinds: &[Kind], shape: &Shape, seconds: u64) -> Option<Fault> {
    use Kind::*;
    let fitting = [Kill, PowerCut, Pause, Cut, CutOneWay, SlowDisk, FullDisk];
    let kind = chance.some(&Vec::from_iter(fitting.into_iter().filter(|kind| kinds.contains(kind))), 1).pop()?;
    let on = vec![Target::Node(chance.between(0, shape.nodes.len() as u64) as i32 + 1)];
    let to = match kind {
        Cut | CutOneWay => vec![Target::Others, Target::OtherCluster, Target::Clients],
        _ => Vec::new(),
    };
    let amount = if kind == SlowDisk { chance.between(50, 700) as i64 } else { 0 };
    let at_ms = (seconds * 1_000).saturating_sub(chance.between(1, 5_000));
    Some(Fault { at_ms, for_ms: 0, kind, on, to, amount, file: None, port: None, when: None, mirror: false })
}

fn amount(chance: &mut Random, kind: Kind) -> i64 {
    let sign = if chance.one_in(2) { 1 } else { -1 };
    let mut up_to = |limits: &[u64]| {
        let limit = *chance.choose(limits);
        chance.between(limit / 10, limit + 1) as i64
    };
    match kind {
        Kind::Kill | Kind::PowerCut => up_to(&[0, 9, 40]),
        Kind::KillInStart | Kind::PowerCutInStart => up_to(&[9, 40, 200]),
        Kind::Delay | Kind::DelayOneWay => up_to(&[30, 300, 1_500]),
        // Kafka refuses timestamps that are an hour ahead, so several jumps together stay below that.
        Kind::ClockJump => sign * up_to(&[2_000, 60_000, 600_000]),
        Kind::ClockDrift => sign * up_to(&[10_000, 300_000]),
        Kind::SlowDisk => up_to(&[50, 500, 3_000]),
        Kind::FullDisk => up_to(&[0, 50_000, 4_000_000]),
        Kind::FailingDisk => up_to(&[2]) + 1,
        Kind::Flip => up_to(&[1]),
        Kind::BucketSlow => up_to(&[500, 5_000]),
        _ => 0,
    }
}

fn aim(chance: &mut Random, fault: &mut Fault, nodes: usize, has_mirror: bool) {
    use Kind::*;
    let all = Vec::from_iter((1..=nodes as i32).map(Target::Node));
    let takes_data = fault.kind.takes_data();
    fault.on = match chance.between(0, 12) {
        _ if fault.kind.is_of_bucket() => return,
        0..3 => vec![Target::Controller],
        6.. if fault.when.is_some() => vec![Target::Involved],
        3 if !takes_data => chance.some(&all, 2),
        4 if matches!(fault.kind, Kill | PowerCut | Term | Shortage | SlowDisk | FullDisk | Reset) => all.clone(),
        _ => chance.some(&all, 1),
    };
    if fault.kind.is_of_link() {
        fault.to = match chance.between(0, 8) {
            0 | 1 if has_mirror => vec![Target::OtherCluster],
            0 | 2 => chance.some(&all, 1),
            3 => vec![Target::Others, Target::Clients],
            4 => vec![Target::Others, Target::FirstClient],
            5 => vec![Target::Clients],
            _ => vec![Target::Others],
        };
        if fault.kind != Reset && !fault.to.contains(&Target::Clients) && fault.to != [Target::OtherCluster] {
            fault.port = *chance.choose(&[None, None, Some(Port::Cluster as u16), Some(Port::Replica as u16)]);
        }
        if matches!(fault.kind, CutOneWay | DelayOneWay) && chance.one_in(2) {
            std::mem::swap(&mut fault.on, &mut fault.to);
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("each kind has a name").get_name())
    }
}
