//! Tests that all views tell the truth about a cluster's health, and that unfit brokers give up their leaderships.
//! `chaos --short --views` does the former for each of its faults.

mod addresses;
mod handover;
mod isolation;
mod slow_broker;
mod verdict;

use crate::support::prometheus::{Prometheus, tool};
use crate::support::views::{NAMES, Views};
use crate::support::{Cluster, HIGHWATER, leaders, wait_for};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

/// Waits until all views of node 1 have this verdict, and the doctor names this problem.
fn wait_for_verdict(cluster: &Cluster, verdict: &str, problem: &str) {
    wait_for(&format!("{NAMES:?} say {verdict}: {problem}"), DEADLINE, || {
        let views = Views::read(HIGHWATER, &cluster.admin(1));
        println!("{:?} {:?} {}", views.verdicts, views.checks, views.problems);
        (views.agreed() == Some(verdict) && views.problems.contains(problem)).then_some(())
    });
}

/// Waits until the broker leads this many partitions of the topic "t".
fn wait_until_leading(cluster: &Cluster, broker: i32, count: usize) {
    wait_for(&format!("broker {broker} leads {count} partitions"), DEADLINE, || {
        (leaders::partitions(cluster, "t")?.iter().filter(|(leader, _)| *leader == broker).count() == count)
            .then_some(())
    });
}

/// The alerts of a cluster. Without Prometheus, which CI always has, they are not checked.
struct Alerts(Option<Prometheus>);

impl Alerts {
    /// Waits for a scrape of each node, because the rules know a node by its metrics.
    fn of(cluster: &Cluster) -> Alerts {
        Alerts(tool("prometheus").map(|program| Prometheus::start(&program, cluster)).inspect(|prometheus| {
            wait_for("Prometheus has scraped all nodes", DEADLINE, || {
                (prometheus.query("highwater_raft_term")?.len() == usize::from(cluster.nodes)).then_some(())
            });
        }))
    }

    /// Waits until the alert fires, and until critical ones do or do not.
    fn wait_for(&self, alert: &str, with_critical: bool) {
        let Some(prometheus) = &self.0 else { return };
        wait_for(&format!("{alert} fires; critical alerts: {with_critical}"), DEADLINE, || {
            let (all, critical) = (prometheus.firing(".*")?, prometheus.firing("critical")?);
            (all.contains(alert) && critical.is_empty() != with_critical).then_some(())
        });
    }
}
