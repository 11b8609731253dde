//! Checks that nodes start and stop, and that clients get on after a healing.

use crate::cluster::Cluster;
use crate::cluster::node::Node;
use crate::machine::{self, seam, trace};
use crate::plan::fault::Kind;
use crate::report;
use crate::run::{Needs, Run, within};
use highwater_proto::admin::Partition;
use std::collections::BTreeSet;
use std::time::Duration;

const START_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

pub async fn ready(cluster: &Cluster) {
    within(START_MAX, "not all nodes were ready", async || {
        if cluster.nodes().iter().all(|node| node.is_ready()) { Ok(()) } else { Err(states(cluster)) }
    })
    .await;
}

/// Waits until each sign of progress has moved, within its own deadline. The node `broken` still has its fault.
pub async fn progress(run: &Run, broken: Option<i32>) {
    let (since, timeouts) = (machine::now(), transaction_timeouts());
    let mut excused = BTreeSet::new();
    loop {
        let waited = machine::now() - since;
        let mut missing = run.all_progress();
        missing.retain(|progress| progress.last_made.get() <= since && !excused.contains(&progress.name));
        if let Some(late) = missing.iter().find(|progress| waited > progress.deadline) {
            let weak = weak_partitions(&run.cluster, broken).await;
            let has_timeouts = transaction_timeouts() > timeouts;
            let Some(limit) = broken.and_then(|id| known_limit(run, &late.needs, id, &weak, has_timeouts)) else {
                let when =
                    broken.map_or("after all faults were healed".into(), |id| format!("while node {id} stays broken"));
                let states = Vec::from_iter(run.clusters().map(|cluster| states(cluster))).join("; ");
                report::fail(
                    "no progress",
                    format_args!("{}: none within {:?} {when}; {states}", late.name, late.deadline),
                );
            };
            report::excuse(limit);
            excused.insert(late.name.clone());
        }
        if missing.is_empty() {
            return;
        }
        drop(missing);
        machine::sleep(LOOK_INTERVAL).await;
    }
}

/// Names the limit of docs/reference/reliability.md that stalls a client with these needs while a node stays broken.
fn known_limit(
    run: &Run,
    needs: &Needs,
    broken: i32,
    weak: &[(String, Partition)],
    has_timeouts: bool,
) -> Option<&'static str> {
    // A leader that cannot open its log on a full disk leaves the ISR and the ELR, as if it had lost the log.
    let waits_for_broken = |(topic, at): &(String, Partition)| {
        let is_needed = !matches!(needs, Needs::Partition(name, number) if (name, *number) != (topic, at.partition));
        is_needed && at.isr.iter().chain(&at.elr).all(|id| *id == broken)
    };
    if seam::reached().contains_key("log not opened") && weak.iter().any(waits_for_broken) {
        return Some("waits for the only trusted replica");
    }
    // A slow follower may stay in the ISR, and then delays each write of a transaction.
    let is_slow = run.plan.lasting.as_ref().is_some_and(|fault| fault.kind == Kind::SlowDisk);
    (is_slow && has_timeouts && *needs == Needs::Transactions).then_some("transactions too slow for a slow disk")
}

fn transaction_timeouts() -> Option<u64> {
    seam::reached().get("transaction timed out").copied()
}

/// Returns the partitions with replicas out of sync, each with its topic, and adds them to the story.
async fn weak_partitions(cluster: &Cluster, broken: Option<i32>) -> Vec<(String, Partition)> {
    let Some(node) = cluster.brokers().into_iter().find(|node| node.is_ready() && Some(node.id) != broken) else {
        return Vec::new();
    };
    let mut weak = Vec::new();
    for topic in node.topics(CALL_TIMEOUT).await.unwrap_or_default() {
        for at in topic.partitions.into_iter().filter(|at| at.isr.len() < at.replicas.len()) {
            let Partition { partition, leader, replicas, isr, elr, .. } = &at;
            let name = &topic.name;
            trace::tell(format_args!(
                "{name}-{partition}: leader {leader:?} of {replicas:?}, ISR {isr:?}, ELR {elr:?}"
            ));
            weak.push((name.clone(), at));
        }
    }
    weak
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
