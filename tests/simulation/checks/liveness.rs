//! Checks that nodes start and stop, and that clients get on after a healing.

use crate::cluster::Cluster;
use crate::cluster::node::Node;
use crate::machine;
use crate::report;
use crate::run::{Run, within};
use std::time::Duration;

const START_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(30);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

pub async fn ready(cluster: &Cluster) {
    within(START_MAX, "not all nodes were ready", async || {
        if cluster.nodes().iter().all(|node| node.is_ready()) { Ok(()) } else { Err(states(cluster)) }
    })
    .await;
}

/// Waits until each sign of progress has moved, within its own deadline.
pub async fn progress(run: &Run, when: &str) {
    let since = machine::now();
    loop {
        let waited = machine::now() - since;
        let mut missing = run.all_progress();
        missing.retain(|progress| progress.last_made.get() <= since);
        if let Some(late) = missing.iter().find(|progress| waited > progress.deadline) {
            let states = Vec::from_iter(run.clusters().map(|cluster| states(cluster))).join("; ");
            report::fail(
                "no progress",
                format_args!("{}: none within {:?} {when}; {states}", late.name, late.deadline),
            );
        }
        if missing.is_empty() {
            return;
        }
        drop(missing);
        machine::sleep(LOOK_INTERVAL).await;
    }
}

/// Sends SIGTERM to all nodes at once. Their supervisors fail the run if one ends with an error.
pub async fn clean_stop(cluster: &Cluster) {
    let nodes = cluster.nodes();
    let _holds = Vec::from_iter(nodes.iter().map(Node::hold_down));
    nodes.iter().filter_map(|node| node.process()).for_each(|process| process.request_stop());
    within(STOP_MAX, "not all nodes stopped", async || {
        if nodes.iter().all(|node| node.process().is_none()) { Ok(()) } else { Err(states(cluster)) }
    })
    .await;
    nodes.iter().for_each(|node| cluster.retire(node));
}

fn states(cluster: &Cluster) -> String {
    Vec::from_iter(cluster.nodes().iter().map(|node| format!("{} is {}", node.host, node.state()))).join("; ")
}
