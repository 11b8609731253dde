//! Reads the cluster's traffic through `highwater top`, as a snapshot and in a terminal, while nodes die.

use crate::support::leaders::wait_in_sync;
use crate::support::load::Load;
use crate::support::{Cluster, HIGHWATER, have, python, wait_for};
use serde_json::Value;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(90);

/// Waits for a snapshot of `node` to which all live nodes have contributed, and in which `find` finds something.
fn top<T>(cluster: &Cluster, node: u16, options: &[&str], what: &str, find: impl Fn(&Value) -> Option<T>) -> T {
    wait_for(what, DEADLINE, || {
        let printed = cluster.cli(node, &[&["top", "-o", "json"], options].concat()).stdout();
        let snapshot: Value = serde_json::from_str(&printed).ok()?;
        snapshot["silent_nodes"].as_array()?.is_empty().then(|| find(&snapshot))?
    })
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Each sample of the history covers one second.
fn records_in_history(snapshot: &Value) -> f64 {
    items(&snapshot["history"]).map(|sample| number(&sample["rates"]["records_in"])).sum()
}

#[test]
fn traffic_and_elections_are_shown_by_any_node_and_outlive_a_killed_one() {
    let cluster = Cluster::start("top", 3, &["highwater.group.lag.interval.ms=500"]);
    cluster.create_topic("orders", 6, 3, &[]);
    cluster.create_topic("idle", 1, 3, &[]);
    let reset = ["group", "reset-offsets", "stuck", "--topic", "orders", "--to-earliest", "--execute"];
    wait_for("a group with offsets", DEADLINE, || cluster.cli(1, &reset).ok().then_some(()));
    let mut load = Load::start_slow(&cluster.bootstrap(), "orders", 6, Duration::from_millis(50));
    top(&cluster, 3, &[], "rates, latency and a growing lag", |snapshot| {
        let (topic, client, group) = (&snapshot["topics"][0], &snapshot["clients"][0], &snapshot["groups"][0]);
        let rates = [topic, client, &snapshot["now"]].map(|one| number(&one["rates"]["bytes_in"]));
        let is_named = topic["topic"]["name"] == "orders" && client["topics"][0] == "orders";
        let is_timed = number(&snapshot["now"]["produce_p99_ms"]) > 0.0;
        (rates.iter().all(|rate| *rate > 0.0) && is_named && is_timed && number(&group["growth"]) > 0.0).then_some(())
    });
    let sent = load.finish() as f64;
    // A batch that the producer had to send again may count twice.
    let counted = top(&cluster, 3, &["--topic", "orders"], "all records in sizes, lag and history", |snapshot| {
        let totals = [&snapshot["topics"][0]["records"], &snapshot["groups"][0]["group"]["lag"]["records"]];
        let is_idle = number(&snapshot["now"]["rates"]["records_in"]) == 0.0;
        let counted = records_in_history(snapshot);
        (totals.map(number) == [sent; 2] && counted >= sent && is_idle).then_some(counted)
    });
    top(&cluster, 3, &["--topic", "idle"], "nobody uses the other topic", |snapshot| {
        (items(&snapshot["clients"]).count() + items(&snapshot["groups"]).count() == 0).then_some(())
    });
    wait_for("sizes in the list of topics", DEADLINE, || {
        let listed: Value = serde_json::from_str(&cluster.cli(3, &["topic", "list", "-o", "json"]).stdout()).ok()?;
        let (idle, orders) = (&listed["topics"][0], &listed["topics"][1]);
        let is_sized = number(&orders["records"]) == sent && number(&orders["size_bytes"]) > sent;
        (is_sized && orders["last_write_ms"].is_i64() && idle["size_bytes"] == 0).then_some(())
    });

    // Only node 3 has been asked so far, so the others know its traffic from their own copies alone.
    wait_in_sync(&cluster, "orders");
    let before_kill = Instant::now();
    cluster.kill(3);
    let duration_ms = top(&cluster, 1, &[], "one election with a duration", |snapshot| {
        let of_kill = |election: &&Value| election["failure"] == true && election["controller"] == false;
        let elections: Vec<&Value> = items(&snapshot["elections"]).filter(of_kill).collect();
        let [election] = elections[..] else { return None };
        assert!(election["old_leaders"][0] == 3 && number(&election["partitions"]) >= 2.0, "{election}");
        election["duration_ms"].as_f64()
    });
    assert!(duration_ms > 0.0 && duration_ms < before_kill.elapsed().as_secs_f64() * 1_000.0 + 1_000.0);
    assert_eq!(top(&cluster, 2, &[], "the history", |snapshot| Some(records_in_history(snapshot))), counted);
    let text = cluster.cli(2, &["top"]).assert_ok("top into a pipe").stdout();
    assert!(text.contains(": 2 of 3 brokers alive") && text.contains("stuck") && !text.contains('\x1b'), "{text}");
    assert!(cluster.cli(2, &["top", "--topic", "missing"]).stderr().contains("missing"));

    cluster.start_node(3);
    top(&cluster, 3, &["--limit", "50"], "the restarted node has the past again", |snapshot| {
        let is_timed = |election: &Value| election["controller"] == false && election["duration_ms"].is_number();
        (records_in_history(snapshot) == counted && items(&snapshot["elections"]).any(is_timed)).then_some(())
    });
    if have("python3", &["--version"]) {
        let pid = cluster.pid(1).expect("node 1 runs").to_string();
        python("top_terminal.py", &[HIGHWATER, &cluster.admin(1), &pid]).assert_ok("top in a terminal");
    }
}
