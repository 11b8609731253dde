//! The table of faults and views: while a fault lasts, all views of health must agree with each other and with the
//! clients.

use super::inject::TestedCluster;
use super::kind::Kind;
use super::plan::Fault;
use crate::cluster::layout::{NodeId, Port};
use crate::cluster::network::End;
use crate::cluster::views::{NAMES, NO_VERDICT, Views};

/// Checks that may have findings in any row. The small disk is a tmpfs, and earlier faults were crashes.
const UNRELATED_CHECKS: [&str; 3] = ["file-systems", "open-files", "crashes"];

/// The state of the cluster that a fault must lead to.
enum Expected {
    /// All partitions take writes, and the doctor has no warning.
    Unharmed,
    /// All partitions take writes, and this check has a warning.
    Degraded(&'static str),
    /// All partitions take writes. Chance or the place of the leaders decides whether anything fails.
    Serving,
    /// No partition takes writes. The doctor says so, and no node is left to give a verdict.
    Down,
}

fn expected(kind: Kind) -> Expected {
    match kind {
        Kind::Kill | Kind::Term | Kind::Pause | Kind::Isolate | Kind::Split => Expected::Degraded("nodes"),
        Kind::Truncate | Kind::Flip | Kind::Wipe | Kind::DiskError | Kind::PowerCut => Expected::Degraded("nodes"),
        Kind::DiskFull => Expected::Degraded("disks"),
        Kind::CutLink => Expected::Degraded("links"),
        Kind::StoreDown => Expected::Degraded("tiered-storage"),
        Kind::Ring | Kind::OneWay | Kind::StoreSlow | Kind::StoreErrors | Kind::StoreLostResponses => Expected::Serving,
        Kind::KillAll | Kind::PowerCutAll => Expected::Down,
        Kind::Drain | Kind::Reassign | Kind::Quorum | Kind::HangMember => Expected::Unharmed,
    }
}

pub struct Row {
    kind: Option<Kind>,
    clients: &'static str,
    pub views: Views,
}

impl Row {
    /// Asks the views of `viewed`, and looks which partitions of `used` have acked a record that was sent since
    /// `since_ms`.
    pub fn observe(fault: Option<&Fault>, used: &TestedCluster, viewed: &TestedCluster, since_ms: u32) -> Row {
        let layout = &viewed.nodes.layout;
        let witness = layout.ids().min_by_key(|node| fault.map_or(0, |fault| harm(fault, *node))).unwrap_or(1);
        let views = Views::read(&viewed.cli.binary.to_string_lossy(), &layout.address(witness, Port::Admin));
        let silent =
            |since_ms| used.progress.silent_since(since_ms).into_iter().filter(|place| used.is_used(*place)).count();
        let clients = match silent(since_ms) {
            0 => "write",
            count if count == silent(u32::MAX) => "fail",
            _ => "some fail",
        };
        Row { kind: fault.map(Fault::kind), clients, views }
    }

    pub fn is_as_expected(&self) -> bool {
        let Views { verdicts, checks, problems, .. } = &self.views;
        // The doctor also remembers the rebalances that earlier faults have caused.
        let is_unrelated = |check: &String| {
            UNRELATED_CHECKS.contains(&check.as_str()) || (check == "groups" && problems.contains("has rebalanced"))
        };
        let verdict = if checks.is_empty() { "healthy" } else { "degraded" };
        let serves = self.clients == "write" && self.views.agreed() == Some(verdict);
        match self.kind.map_or(Expected::Unharmed, expected) {
            Expected::Unharmed => serves && checks.iter().all(is_unrelated),
            Expected::Degraded(check) => serves && checks.contains(check),
            Expected::Serving => serves,
            Expected::Down => {
                self.clients == "fail" && verdicts[0] == "critical" && verdicts[1..].iter().all(|one| one == NO_VERDICT)
            }
        }
    }

    pub fn line(&self) -> String {
        let checks = Vec::from_iter(self.views.checks.iter().cloned()).join(" ");
        let verdicts = self.views.verdicts.each_ref().map(String::as_str);
        line(self.kind.map_or("none", Kind::name), self.clients, verdicts, &checks)
    }
}

pub fn heading() -> String {
    line("fault", "clients", NAMES, "findings")
}

fn line(fault: &str, clients: &str, verdicts: [&str; 5], checks: &str) -> String {
    format!("| {fault:<21}{clients:<10}{}{checks}", verdicts.map(|verdict| format!("{verdict:<10}")).concat())
}

/// Tells how much a fault hits a node. An operator would ask the node that it hits least.
fn harm(fault: &Fault, node: NodeId) -> usize {
    match fault {
        Fault::Cut(_, cuts) => cuts.iter().filter(|(from, to)| [*from, *to].contains(&End::Node(node))).count(),
        Fault::Kill(hit)
        | Fault::Term(hit)
        | Fault::Pause(hit)
        | Fault::Truncate(hit)
        | Fault::Flip(hit)
        | Fault::Wipe(hit)
        | Fault::DiskError(hit, _)
        | Fault::PowerCut(hit) => usize::from(*hit == node),
        _ => 0,
    }
}
