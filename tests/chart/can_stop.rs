//! `highwater broker can-stop`, and the probes that judge by the in-sync replicas.

use crate::support::metrics::get;
use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use highwater::admin_api::can_stop::decision::{LedPartition, StopDecision};
use highwater::admin_api::can_stop::page;
use highwater::ids::BrokerId;
use highwater::proto::admin::{DescribeQuorumResponse, FindProblemsResponse, QuorumReplica};
use serde_json::Value;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

fn passes(cluster: &Cluster, node: u16, path: &str) -> bool {
    get(cluster, node, path).expect("a page").0.starts_with("http/1.1 200")
}

/// Asks node 1, and checks that the exit code agrees with the JSON.
fn ask(cluster: &Cluster, arguments: &[&str]) -> Value {
    let finished = cluster.cli(1, &[&["broker", "can-stop", "-o", "json"], arguments].concat());
    let verdict: Value = serde_json::from_str(&finished.stdout()).unwrap_or_else(|_| panic!("{}", finished.stderr()));
    assert_eq!(finished.output.status.code(), Some(i32::from(verdict["can_stop"] != true)), "{verdict}");
    verdict
}

fn assert_refused(cluster: &Cluster, arguments: &[&str], reason: &str) {
    let verdict = ask(cluster, arguments);
    assert!(verdict["can_stop"] == false && verdict["reasons"].to_string().contains(reason), "{verdict}");
}

fn assert_allowed(cluster: &Cluster, arguments: &[&str]) {
    let verdict = ask(cluster, &[arguments, &["--wait", "1m"]].concat());
    assert_eq!(verdict["can_stop"], true, "{verdict}");
}

#[test]
fn a_node_can_stop_only_if_partitions_and_quorum_can_spare_it() {
    let cluster = Cluster::start("can-stop", 3, &[]);
    cluster.create_topic("orders", 1, 3, &[]);
    assert_allowed(&cluster, &["2"]);
    assert!(cluster.cli(1, &["broker", "can-stop", "9", "--wait", "1h"]).stderr().contains("there is no node 9"));
    wait_for("the probe passes", DEADLINE, || passes(&cluster, 2, page::PATH).then_some(()));

    cluster.create_topic("strict", 1, 3, &["min.insync.replicas=3"]);
    assert_refused(&cluster, &["2", "--wait", "1s"], "strict-0 would be below");
    let (head, body) = get(&cluster, 2, page::PATH).expect("a page");
    assert!(head.starts_with("http/1.1 503") && body.contains("only with downtime") && !body.contains("strict"));
    assert_eq!(get(&cluster, 2, page::BRIEF_PATH).expect("a page").1, "node 2: only with downtime\n");
    assert_allowed(&cluster, &["2", "--allow-downtime"]);
    cluster.cli(1, &["topic", "delete", "strict"]).assert_ok("topic delete");

    wait_for("the brief probe passes", DEADLINE, || passes(&cluster, 2, page::BRIEF_PATH).then_some(()));

    // The paused node is still in the ISR, and its session lasts.
    cluster.dev(&["pause", "3"]).assert_ok("dev pause");
    assert_eq!(ask(&cluster, &["2", "--allow-downtime"])["can_stop"], false);
    let is_needed = || get(&cluster, 2, page::BRIEF_PATH).filter(|(_, body)| body == "node 2: not now\n");
    wait_for("the brief probe notices the silent voter", DEADLINE, is_needed);
    cluster.kill(3);
    assert_allowed(&cluster, &["3"]);
    assert_refused(&cluster, &["2"], "orders-0 would be below");
    assert_refused(&cluster, &["2"], "would have no majority");

    cluster.kill(2);
    assert_refused(&cluster, &["3"], "unknown");
    assert!(!passes(&cluster, 1, page::PATH));
    cluster.kill(1);
    assert_eq!(ask(&cluster, &["1"])["known"], false);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn nodes_that_fall_behind_fail_the_probe_but_one_stays_for_bootstrapping() {
    // The leaders throttle, because a resumed follower does not until it learns that it has left the ISR.
    let cluster = Cluster::start_for_failover("fall-behind", 3, &["leader.replication.throttled.rate=1"]);
    let wait_for_probe = |path: &str, expected: [bool; 3]| {
        let holds = || ([1, 2, 3].map(|node| passes(&cluster, node, path)) == expected).then_some(());
        wait_for(&format!("{path} gives {expected:?}"), DEADLINE, holds);
    };
    // The node misses records of its topic, and the throttle keeps it from catching up.
    let fall_behind = |node: u16| {
        let (name, other) = (node.to_string(), format!("127.0.0.1:{}", cluster.kafka_port(node % 3 + 1)));
        cluster.dev(&["pause", &name]).assert_ok("dev pause");
        let is_fenced = || cluster.cli(node % 3 + 1, &["broker", "list"]).stdout().contains("fenced").then_some(());
        wait_for("the node is fenced", DEADLINE, is_fenced);
        let fill = r#"seq -f %1000.0f 8000 | "$1" produce "$2" --bootstrap "$3""#;
        shell(fill, &[HIGHWATER, &name, &other]).assert_ok("produce");
        cluster.dev(&["resume", &name]).assert_ok("dev resume");
        wait_for("the node is back", DEADLINE, || is_fenced().is_none().then_some(()));
        wait_for_probe("/readyz", [true; 3]);
    };
    for node in ["1", "2", "3"] {
        cluster.create_topic(node, 1, 3, &["leader.replication.throttled.replicas=*"]);
    }
    wait_for_probe("/readyz/in-sync", [true; 3]);
    fall_behind(1);
    wait_for_probe("/readyz/in-sync", [false, true, true]);
    wait_for_probe("/readyz/bootstrap", [false, true, true]);
    assert_allowed(&cluster, &["1"]);
    assert_refused(&cluster, &["2"], "1-0 would be below");
    fall_behind(2);
    fall_behind(3);
    wait_for_probe("/readyz/in-sync", [false; 3]);
    wait_for_probe("/readyz/bootstrap", [true, false, false]);
}

#[test]
fn the_decision_counts_only_nodes_that_are_live_and_caught_up() {
    // A word for each node from 1 on: `v`oter, in the `i`SR, `s`ilent, `f`enced or stopping, `l`ags, only `c`ontroller,
    // with `u`nknown disks, with a disk that `r`efuses, and with a `g`ood one beside it.
    for (nodes, replicas, min_isr, expected) in [
        ("vi vi vi", 3, 2, "yes"),
        ("vi vi v", 3, 2, "not now"),
        ("vi vi viu", 3, 2, "not now"),
        ("viu vi viu", 3, 2, "not now"),
        ("viu vi vi", 3, 2, "yes"),
        ("vi vi vir", 3, 2, "not now"),
        ("vir vi vir", 3, 2, "yes"),
        ("virg vi vir", 3, 2, "not now"),
        ("virg vi vi", 3, 2, "yes"),
        ("v vi v", 3, 2, "yes"),
        ("vi vi v is", 3, 2, "not now"),
        ("vi vi v if", 3, 2, "not now"),
        ("vi vi vi", 3, 3, "only with downtime"),
        ("vi vi v", 3, 3, "not now, and only with downtime"),
        ("vi v v", 1, 1, "only with downtime"),
        ("vi vi v", 1, 1, "yes"),
        ("vi v v", 2, 1, "not now"),
        ("v", 1, 1, "only with downtime"),
        ("vc vc vc i", 1, 1, "yes"),
        ("vc vc vcs", 1, 1, "not now"),
        ("vc vc vcl", 1, 1, "not now"),
        ("v v vf", 1, 1, "not now"),
        ("vs v v", 1, 1, "yes"),
        ("v v v v vs", 1, 1, "yes"),
        ("i i vc vc vcs", 2, 1, "yes"),
    ] {
        let words = || (1..).zip(nodes.split(' '));
        let members = words().map(|(node, word)| QuorumReplica {
            node,
            voter: word.contains('v'),
            lag: Some(if word.contains('l') { 10_000 } else { 0 }),
            last_fetch_ms: (!word.contains('s')).then_some(0),
            ..QuorumReplica::default()
        });
        let report = DescribeQuorumResponse { members: members.collect(), ..DescribeQuorumResponse::default() };
        let brokers = words().filter(|(_, word)| !word.contains('c')).map(|(node, word)| (node, !word.contains('f')));
        let isr: Vec<_> = words().filter(|(_, word)| word.contains('i')).map(|(node, _)| BrokerId(node)).collect();
        let mut decision = StopDecision::new(&report, &brokers.collect());
        let those = |is_it: fn(&str) -> bool| words().filter(|(_, word)| is_it(word)).map(|(node, _)| node).collect();
        decision.consider_disks(FindProblemsResponse {
            sound_brokers: those(|word| !word.contains(['u', 'r'])),
            refusing_brokers: those(|word| word.contains('r')),
            wholly_refusing_brokers: those(|word| word.contains('r') && !word.contains('g')),
            ..FindProblemsResponse::default()
        });
        decision.add(&LedPartition { topic: "orders", number: 0, isr: &isr, replicas, min_isr });
        let text = page::write(&decision.verdicts());
        assert_eq!(
            text.lines().next(),
            Some(format!("node 1: {expected}").as_str()),
            "{nodes}, {min_isr} of {replicas}"
        );
        assert_eq!(page::read(&text), Some(decision.verdicts()));
    }
    assert_eq!([page::read(""), page::read("unknown: no majority")], [None, None]);
}
