//! Finds the nodes and hosts that a planned fault means at this moment.

use crate::cluster::Cluster;
use crate::cluster::node::Node;
use crate::machine::host::Host;
use crate::machine::{self, trace};
use crate::plan::fault::{Fault, Target};
use crate::report;
use crate::run::Run;
use chaos_checker::chance::Random;
use std::rc::Rc;
use std::time::Duration;

const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Aimed {
    pub fault: Fault,
    pub cluster: Rc<Cluster>,
    /// The nodes among `on`.
    pub nodes: Vec<Rc<Node>>,
    pub on: Vec<Host>,
    pub to: Vec<Host>,
    /// The fault's own chance, which stays the same when other faults leave the plan.
    pub chance: Random,
}

impl Aimed {
    /// `involved` has reached the branch for which the fault has waited. The fault hits its cluster then.
    pub(super) async fn new(run: &Run, mut fault: Fault, involved: Option<Host>) -> Aimed {
        let mut clusters = Vec::from_iter(run.clusters().cloned());
        let is_involved = |node: &Rc<Node>| Some(node.host) == involved;
        let place = clusters.iter().position(|cluster| cluster.nodes().iter().any(is_involved));
        let cluster = clusters.remove(place.unwrap_or(fault.mirror.into()).min(clusters.len() - 1));
        let mut chance = machine::stream(&format!("{} at {}", fault.kind, fault.at_ms));
        // A plan knows only the first nodes. Those that joined later get a share of its faults, except the lasting one.
        let joined =
            Vec::from_iter(cluster.nodes().into_iter().filter(|node| node.id as usize > cluster.shape.nodes.len()));
        if matches!(fault.on[..], [Target::Node(_)]) && fault.for_ms > 0 && !joined.is_empty() && chance.one_in(4) {
            fault.on = vec![Target::Node(chance.choose(&joined).id)];
        }
        let targets = || fault.on.iter().chain(&fault.to);
        let mut controller = chance.choose(&cluster.nodes()).id;
        if targets().any(|target| *target == Target::Controller) {
            controller = cluster.describe().await.and_then(|view| view.controller).unwrap_or(controller);
        }
        let involved = cluster.nodes().into_iter().find(is_involved).map_or(controller, |node| node.id);
        let is_named = |node: &Node, target: &Target| match *target {
            Target::Node(id) => node.id == id,
            Target::Controller => node.id == controller,
            Target::Involved => node.id == involved,
            _ => false,
        };
        let hosts_of = |target: &Target| -> Vec<Host> {
            let mut nodes = cluster.nodes();
            match target {
                Target::Clients => return run.client_hosts(),
                Target::FirstClient => return run.client_hosts()[..1].to_vec(),
                Target::OtherCluster => nodes = clusters.iter().flat_map(|other| other.nodes()).collect(),
                Target::Others => nodes.retain(|node| !targets().any(|target| is_named(node, target))),
                named => nodes.retain(|node| is_named(node, named)),
            }
            nodes.iter().map(|node| node.host).collect()
        };
        let [on, to] = [&fault.on, &fault.to].map(|targets| Vec::from_iter(targets.iter().flat_map(hosts_of)));
        let nodes = cluster.nodes().into_iter().filter(|node| on.contains(&node.host)).collect();
        Aimed { fault, cluster, nodes, on, to, chance }
    }

    /// Tells the story of the fault, and counts it as played.
    pub(super) fn announce(&self, detail: &str) {
        report::count_fault(self.fault.kind);
        trace::tell(format_args!("FAULT {}{detail}", self.name()));
    }

    pub(super) fn name(&self) -> String {
        let names = |hosts: &[Host]| Vec::from_iter(hosts.iter().map(Host::to_string)).join(", ");
        let sides = [(" on ", &self.on), (" to ", &self.to)].into_iter().filter(|(_, hosts)| !hosts.is_empty());
        let sides = String::from_iter(sides.map(|(word, hosts)| format!("{word}{}", names(hosts))));
        let amount = if self.fault.amount == 0 { String::new() } else { format!(" ({})", self.fault.amount) };
        let port = self.fault.port.map_or(String::new(), |port| format!(" at port {port}"));
        format!("{}{amount}{sides}{port}", self.fault.kind)
    }
}

/// Switches a fault on until `end`. It does so again and again, because the end of a like fault switches both off.
pub(super) async fn keep_on(set: impl Fn(bool), end: impl Future<Output = ()>) {
    let mut end = std::pin::pin!(end);
    set(true);
    while tokio::time::timeout(RENEWAL_INTERVAL, &mut end).await.is_err() {
        set(true);
    }
    set(false);
}
