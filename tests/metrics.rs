//! Scrapes `/metrics` from real nodes, as Prometheus does, while a node is killed and returns.

mod alerts;
mod traffic;

use crate::support::metrics::{Samples, get, scrape, sum};
use crate::support::{Cluster, wait_for};
use std::collections::BTreeSet;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

#[test]
fn metrics_show_a_killed_node_and_its_return() {
    let cluster = Cluster::start("metrics", 3, &[]);
    cluster.create_topic("t", 6, 3, &[]);
    wait_for("each node hosts all replicas", DEADLINE, || {
        (sum(&cluster, &[1, 2, 3], "highwater_replicas_hosted")? == 18.0).then_some(())
    });
    wait_for("all replicas are in sync", DEADLINE, || {
        let led = sum(&cluster, &[1, 2, 3], "highwater_partitions_led")?;
        let behind = sum(&cluster, &[1, 2, 3], "highwater_partitions_under_replicated")?;
        (led == 6.0 && behind == 0.0).then_some(())
    });
    assert_eq!(sum(&cluster, &[1, 2, 3], "highwater_controller_active"), Some(1.0));
    for node in 1..=3 {
        wait_for("the canary has a first result", DEADLINE, || {
            scrape(&cluster, node)?.keys().any(|name| name.starts_with("highwater_canary_seconds")).then_some(())
        });
    }
    let before = scrape(&cluster, 1).expect("the node answers");
    assert_eq!(before["highwater_cluster_partitions"], 6.0);
    assert_eq!(before["highwater_cluster_brokers{state=\"alive\"}"], 3.0);
    assert_eq!(before["highwater_leader_elections_total{reason=\"created\"}"], 6.0);
    assert_eq!(before["highwater_broker_fencings_total{reason=\"connection_lost\"}"], 0.0);
    assert_eq!(before["highwater_replicas_damaged"], 0.0);
    assert!(before["highwater_process_resident_memory_bytes"] > 1e6);
    assert!(before["highwater_raft_applied_index"] >= 1.0 && before["highwater_raft_term"] >= 1.0);

    cluster.kill(3);
    wait_for("the metrics show the loss", DEADLINE, || {
        let left = [1, 2];
        let behind = sum(&cluster, &left, "highwater_partitions_under_replicated")?;
        (sum(&cluster, &left, "highwater_partitions_led")? == 6.0 && behind == 6.0).then_some(())
    });
    for node in [1, 2] {
        // One node may learn of the fencing a little later than the other.
        let after = wait_for("each remaining node counts the fenced broker", DEADLINE, || {
            let now = scrape(&cluster, node)?;
            (now["highwater_cluster_brokers{state=\"fenced\"}"] == 1.0).then_some(now)
        });
        assert_eq!(after["highwater_cluster_brokers{state=\"alive\"}"], 2.0);
        assert_eq!(after["highwater_cluster_partitions_under_replicated"], 6.0);
        assert_eq!(after["highwater_cluster_partitions_offline"], 0.0);
        let fencings: f64 = after
            .iter()
            .filter(|(name, _)| name.starts_with("highwater_broker_fencings_total"))
            .map(|(_, value)| value)
            .sum();
        assert_eq!(fencings, 1.0);
        assert!(after["highwater_leader_elections_total{reason=\"fenced\"}"] >= 1.0);
        assert_eq!(after["highwater_isr_shrinks_total"], 6.0);
        // Error codes appear when they first occur.
        let names = |samples: &Samples| -> BTreeSet<String> {
            let names = samples.keys().filter_map(|sample| sample.split('{').next());
            names.filter(|name| *name != "highwater_request_errors_total").map(String::from).collect()
        };
        assert_eq!(names(&after), names(&before), "the page always has the same metrics");
    }
    let expands = scrape(&cluster, 1).expect("the node answers")["highwater_isr_expands_total"];

    cluster.start_node(3);
    wait_for("all replicas are in sync again", DEADLINE, || {
        let now = scrape(&cluster, 1)?;
        (now["highwater_cluster_partitions_under_replicated"] == 0.0).then_some(())
    });
    assert_eq!(scrape(&cluster, 1).expect("the node answers")["highwater_isr_expands_total"], expands + 6.0);
    assert!(get(&cluster, 1, "/metric").expect("the node answers").0.starts_with("http/1.1 404"));
}
