//! Empty nodes meet a cluster that exists: before a recovery, after one, and beside a former single node.

use crate::recovery::{json, type_in, wait_for_voters};
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::get;
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, LONG_SESSION_MS, send_signal, wait_for};
use std::fs;
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

/// Starts a node that lists the nodes from 1 to `voters` as controllers. Later settings win.
fn serve(cluster: &Cluster, node: u16, voters: u16, settings: &[&str]) -> Process {
    let address = |node, port| format!("127.0.0.1:{}", cluster.kafka_port(node) + port);
    let controllers = Vec::from_iter((1..=voters).map(|node| format!("{node}@{}", address(node, 1))));
    let (directory, mut command) = (cluster.node_dir(node), Command::new(HIGHWATER));
    let mut all = vec![
        format!("node_id={node}"),
        format!("data_dir={}", directory.join("data").display()),
        format!("controllers={}", controllers.join(",")),
        format!("broker.session.timeout.ms={LONG_SESSION_MS}"),
        "highwater.balance.enable=false".to_string(),
    ];
    let listeners = ["listeners.plaintext", "cluster_listener", "admin_listener", "replica_listener"];
    all.extend((0..).zip(listeners).map(|(port, name)| format!("{name}.bind={}", address(node, port))));
    all.extend(settings.iter().map(ToString::to_string));
    command.arg("serve").args(all.iter().flat_map(|setting| ["--set", setting]));
    fs::create_dir_all(&directory).unwrap();
    Process::start(&format!("node {node}"), command, directory.join("log"))
}

fn wait_for_state(cluster: &Cluster, node: u16, words: &str) {
    wait_for(&format!("node {node} says {words:?}"), DEADLINE, || get(cluster, node, "/readyz")?.1.find(words));
}

fn start_ready<const N: usize>(cluster: &Cluster, nodes: [u16; N], voters: u16, settings: &[&str]) -> [Process; N] {
    let running = nodes.map(|node| serve(cluster, node, voters, settings));
    nodes.into_iter().for_each(|node| wait_for_state(cluster, node, "ready\n"));
    running
}

fn wipe(cluster: &Cluster, nodes: &[u16]) {
    nodes.iter().for_each(|node| fs::remove_dir_all(cluster.node_dir(*node)).unwrap());
}

fn write_records(cluster: &Cluster, replicas: i32) -> Load {
    cluster.create_topic("t", 1, replicas, &[]);
    let mut load = Load::start_slow(&cluster.bootstrap(), "t", 1, Duration::from_millis(100));
    load.wait_acked(20, DEADLINE);
    load.finish();
    load
}

fn recover(cluster: &Cluster, node: u16, lost: &str) {
    let plan = json(cluster, node, &format!("cluster recover --lost {lost}"));
    json(cluster, node, &format!("cluster recover --lost {lost} --execute {}", plan["token"].as_str().unwrap()));
}

/// Returns the setting that names the cluster of node 1.
fn naming(cluster: &Cluster) -> String {
    format!("existing_cluster={}", json(cluster, 1, "cluster status")["cluster_id"].as_str().unwrap())
}

fn assert_refuses_to_run(mut node: Process, words: &str) {
    wait_for(&format!("the node says {words:?}"), DEADLINE, || node.log().find(words));
    assert_eq!(node.wait().code(), Some(2));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_second_cluster_stops_when_it_hears_the_survivors_and_the_recovery_goes_on() {
    let cluster = Cluster::reserve("second-cluster", 5);
    let first = start_ready(&cluster, [1, 2, 3, 4, 5], 3, &[]);
    let load = write_records(&cluster, 5);
    first.iter().for_each(|node| drop(send_signal("-STOP", node.pid())));
    drop(first);
    wipe(&cluster, &[1, 2, 3]);
    let second = start_ready(&cluster, [1, 2, 3], 3, &[]);
    write_records(&cluster, 3);

    let _survivors = [4, 5].map(|node| serve(&cluster, node, 3, &[]));
    second.into_iter().for_each(|node| assert_refuses_to_run(node, "is in a second cluster"));
    [4, 5].into_iter().for_each(|node| wait_for_state(&cluster, node, "registering"));
    recover(&cluster, 4, "1,2,3");
    wipe(&cluster, &[1, 2, 3]);
    let _refilled = start_ready(&cluster, [1, 2, 3], 3, &["existing_cluster=any"]);
    wait_for_voters(&cluster, 4, &[1, 2, 3]);
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 1));
}

#[test]
fn a_cluster_that_a_stray_node_has_stopped_goes_on_with_its_records_once_it_is_named() {
    let cluster = Cluster::reserve("stray-node", 1);
    let dead = start_ready(&cluster, [1, 2], 1, &[]);
    let dead_name = naming(&cluster);
    drop(dead);
    wipe(&cluster, &[1]);
    // The stray node does not know node 3.
    let wanted = start_ready(&cluster, [1, 3], 1, &[]);
    let (name, load) = (naming(&cluster), write_records(&cluster, 2));

    let stray = serve(&cluster, 2, 1, &[]);
    wanted.into_iter().for_each(|node| assert_refuses_to_run(node, "is in a second cluster"));
    drop(stray);
    assert_refuses_to_run(serve(&cluster, 1, 1, &["existing_cluster=any"]), &name.replace('=', " to "));
    assert_refuses_to_run(serve(&cluster, 1, 1, &[&dead_name]), "but existing_cluster names");
    assert_refuses_to_run(serve(&cluster, 1, 1, &["existing_cluster=yes"]), "give the cluster's id");

    let _stray = serve(&cluster, 2, 1, &[]);
    let _wanted = start_ready(&cluster, [1, 3], 1, &[&name]);
    wait_for("the stray node has called", DEADLINE, || cluster.log(1).find("belongs to another cluster"));
    cluster.create_topic("later", 1, 2, &[]);
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 1));
}

#[test]
fn empty_nodes_form_no_cluster_if_one_of_them_is_told_that_it_exists() {
    let cluster = Cluster::reserve("existing", 2);
    let _nodes = [serve(&cluster, 1, 2, &[]), serve(&cluster, 2, 2, &["existing_cluster=any"])];
    (1..=2).for_each(|node| wait_for_state(&cluster, node, "node 2 has `existing_cluster` set"));
}

#[test]
fn the_controllers_that_join_a_former_single_node_get_votes() {
    let cluster = Cluster::reserve("former-single", 3);
    drop(start_ready(&cluster, [1], 1, &[]));
    let _nodes = start_ready(&cluster, [1, 2, 3], 3, &[]);
    wait_for_voters(&cluster, 1, &[1, 2, 3]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_controller_without_a_majority_admits_no_node() {
    let cluster = Cluster::reserve("no-admission", 3);
    let mut nodes = start_ready(&cluster, [1, 2, 3], 3, &[]);
    let controller = u16::try_from(json(&cluster, 1, "quorum describe")["leader"].as_u64().unwrap()).unwrap();
    let lost = Vec::from_iter((1..=3).filter(|node| *node != controller));
    lost.iter().for_each(|node| nodes[usize::from(*node) - 1].kill());
    wait_for_state(&cluster, controller, "no majority");
    let _joining = serve(&cluster, 4, 3, &[]);
    wait_for("node 4 has a response", DEADLINE, || {
        let log = cluster.log(4);
        assert!(!log.contains(": in the cluster"), "node 4 was admitted");
        log.find("the cluster has no controller")
    });
    recover(&cluster, controller, &format!("{},{}", lost[0], lost[1]));
    wait_for_state(&cluster, 4, "ready\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_quorum_outlives_the_first_node_that_returns_after_a_recovery() {
    let cluster = Cluster::reserve("first-back", 3);
    let [_survivor, lost @ ..] = start_ready(&cluster, [1, 2, 3], 3, &[]);
    drop(lost);
    wipe(&cluster, &[2, 3]);
    recover(&cluster, 1, "2,3");
    let returned = start_ready(&cluster, [2], 3, &[]);
    // The controller looks at the votes once a second, and these records take longer.
    cluster.create_topic("t", 1, 2, &[]);
    Load::start_slow(&cluster.bootstrap(), "t", 1, Duration::from_millis(100)).wait_acked(600, DEADLINE);
    drop(returned);
    type_in(&cluster, 1, "topic create later --replication-factor 1").assert_ok("a change without node 2");
    let _both = start_ready(&cluster, [2, 3], 3, &[]);
    wait_for_voters(&cluster, 1, &[1, 2, 3]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_removal_of_a_broker_with_a_lost_partition_gives_advice_that_completes_it() {
    let cluster = Cluster::reserve("remove-lost", 2);
    let [_survivor, lost] = start_ready(&cluster, [1, 2], 2, &[]);
    cluster.create_topic("single", 2, 1, &[]);
    drop(lost);
    recover(&cluster, 1, "2");
    let mut command = Command::new(HIGHWATER);
    command.args(["broker", "remove", "2", "--admin", &cluster.admin(1)]);
    let mut removal = Process::start("broker remove", command, cluster.dir.join("removal"));
    let advice = "no replica is known to have all records. `highwater topic elect single --unclean`";
    wait_for("the command says what to do", DEADLINE, || removal.log().find(advice));
    assert!(type_in(&cluster, 1, "topic reassign single --status").stderr().contains(advice));
    wait_for("the election", DEADLINE, || {
        type_in(&cluster, 1, "topic elect single --unclean --yes").ok().then_some(())
    });
    assert!(removal.wait().success());
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_replacement_that_was_removed_while_it_was_silent_still_gets_the_vote() {
    let (cluster, role) = (Cluster::reserve("silent-replacement", 4), "roles=controller");
    let voters = start_ready(&cluster, [1, 2, 3], 3, &[role]);
    let [replacement] = start_ready(&cluster, [4], 3, &[role, "node_id=3"]);
    let wait_for_members = |count: usize| {
        wait_for(&format!("the quorum has {count} members"), DEADLINE, || {
            let shown = type_in(&cluster, 1, "quorum describe -o json").stdout();
            let quorum: serde_json::Value = serde_json::from_str(&shown).ok()?;
            (quorum["members"].as_array()?.len() == count).then_some(shown)
        })
    };
    wait_for_members(4);
    send_signal("-STOP", replacement.pid()).assert_ok("pause");
    drop(voters);
    let [_one, _two, old] = start_ready(&cluster, [1, 2, 3], 3, &[role]);
    wait_for_members(3);
    send_signal("-CONT", replacement.pid()).assert_ok("resume");
    wait_for_members(4);
    drop(old);
    assert!(wait_for_members(3).contains(&format!("127.0.0.1:{}", cluster.kafka_port(4) + 1)));
}
