//! Loses a majority of real nodes, and recovers with `highwater cluster recover`.

use crate::support::leaders::wait_in_sync;
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::process::Process;
use crate::support::{Cluster, Finished, HIGHWATER, LONG_SESSION_MS, shell, wait_for};
use highwater::text::times::datetime_ms;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, Producer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const PARTITIONS: i32 = 3;
/// The producer's records pile up during an outage, so it sends few.
const LOAD_PAUSE: Duration = Duration::from_millis(100);
/// The time for which an empty controller waits for a call. It is longer than a call can hang.
const WAIT_FOR_CALLS_MS: i64 = 1_400;

pub fn type_in(cluster: &Cluster, node: u16, command: &str) -> Finished {
    cluster.cli(node, &Vec::from_iter(command.split(' ')))
}

pub fn json(cluster: &Cluster, node: u16, command: &str) -> Value {
    serde_json::from_str(&type_in(cluster, node, &format!("{command} -o json")).assert_ok(command).stdout()).unwrap()
}

#[track_caller]
fn assert_refused(cluster: &Cluster, command: &str, words: &str) {
    let refused = type_in(cluster, 1, command);
    assert!(!refused.ok() && refused.stderr().contains(words), "{command}: {}", refused.stderr());
}

pub fn wait_for_voters(cluster: &Cluster, node: u16, expected: &[i64]) {
    wait_for(&format!("exactly the nodes {expected:?} vote"), DEADLINE, || {
        let quorum: Value = serde_json::from_str(&type_in(cluster, node, "quorum describe -o json").stdout()).ok()?;
        let voters = quorum["members"].as_array()?.iter().filter(|member| member["voter"] == true);
        let are_listed = voters.filter_map(|member| member["node"].as_i64()).eq(expected.iter().copied());
        // A change that is half done lists the new voters with a warning, and still needs a majority of the old ones.
        (are_listed && quorum["warning"].is_null()).then_some(())
    });
}

fn client(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("log_level", "0").clone()
}

fn assert_group_reads(cluster: &Cluster, group: &str) {
    let consumer: BaseConsumer = client(cluster)
        .set("group.id", group)
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    consumer.subscribe(&["t"]).unwrap();
    wait_for(&format!("the group '{group}' reads"), DEADLINE, || {
        consumer.poll(Duration::from_millis(100))?.ok().map(drop)
    });
}

#[test]
fn the_last_of_three_nodes_brings_the_cluster_back_and_its_clients_go_on() {
    // The plan's verdicts need node 1 in the ISR, even after a stall.
    let cluster =
        Cluster::start("recover", 3, &["group.initial.rebalance.delay.ms=0", "replica.lag.time.max.ms=30000"]);
    cluster.create_topic("t", PARTITIONS, 3, &[]);
    cluster.create_topic("single", 3, 1, &[]);
    // Once transactions are used, a group's offsets are given out only with a proof of the coordinator's leadership.
    let transactional: BaseProducer = client(&cluster).set("transactional.id", "x").create().unwrap();
    transactional.init_transactions(DEADLINE).unwrap();
    let mut load = Load::start_slow(&cluster.bootstrap(), "t", PARTITIONS, LOAD_PAUSE);
    load.wait_acked_in(PARTITIONS, DEADLINE);
    assert_group_reads(&cluster, "before");
    assert_refused(&cluster, "cluster recover --lost 2,3", "a majority of the voters responds");
    assert_refused(&cluster, "cluster recover --last", "knows of no recovery");

    // Node 1 must not be left behind between the two deaths.
    let pids = [2, 3].map(|node| cluster.pid(node).expect("a pid").to_string());
    shell(r#"kill -STOP "$@""#, &[&pids[0], &pids[1]]).assert_ok("kill");
    [2, 3].into_iter().for_each(|node| cluster.kill(node));
    fs::remove_dir_all(cluster.node_dir(2).join("data")).unwrap();
    let advice = || type_in(&cluster, 1, "doctor").stdout().split_whitespace().collect::<Vec<_>>().join(" ");
    wait_for("the doctor names the command", DEADLINE, || {
        advice().contains("cluster recover --lost 2,3").then_some(())
    });
    assert_refused(&cluster, "cluster recover --lost 2", "give --lost 2,3");
    assert_refused(&cluster, "cluster recover --lost 1,2,3", "node 1 responds with its data directory");
    assert_refused(&cluster, "cluster recover --lost 2,3,7", "the cluster has no node 7");
    assert_refused(&cluster, "cluster recover --lost 2,3 --execute 0123", "look at the new plan");

    let shown = type_in(&cluster, 1, "cluster recover --lost 2,3");
    let plan = shown.assert_ok("the plan").stdout().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(plan.contains("t 0-2 complete up to the last contact") && plan.contains("Lost: 2 partitions"), "{plan}");
    let token = shown.stderr().split_whitespace().last().unwrap().to_string();
    let pid = cluster.pid(1);
    let done = json(&cluster, 1, &format!("cluster recover --lost 2,3 --execute {token}"));
    assert!(done["state"] == "done" && cluster.pid(1) == pid, "{done}");
    assert_eq!(json(&cluster, 1, "cluster recover --last"), done);
    assert!(read_all(&cluster.bootstrap(), "t", PARTITIONS).len() >= load.acks.count());
    assert_group_reads(&cluster, "below the minimum ISR");

    let returned = cluster.dev(&["start", "3"]);
    assert!(!returned.ok() && cluster.log(3).contains("this node was called lost"), "{}", returned.stderr());
    let dump =
        shell(r#""$1" log dump "$2"/data/partitions/t-0.*"#, &[HIGHWATER, cluster.node_dir(3).to_str().unwrap()]);
    dump.assert_ok("the logs of a lost node can be read");
    fs::remove_dir_all(cluster.node_dir(3).join("data")).unwrap();
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    wait_in_sync(&cluster, "t");
    wait_for_voters(&cluster, 1, &[1, 2, 3]);
    // The controller gives each replica only a second to report its log.
    wait_for("the lost partitions get leaders", DEADLINE, || {
        type_in(&cluster, 1, "topic elect single --unclean --yes").ok().then_some(())
    });

    // The refilled nodes have everything.
    cluster.kill(1);
    load.wait_acked(200, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", PARTITIONS));
}

/// Starts one of the brokers 1 and 2, or one of the controllers 3 to 5.
fn serve(cluster: &Cluster, node: u16) -> Process {
    let address = |node, port| format!("127.0.0.1:{}", cluster.kafka_port(node) + port);
    let controllers = Vec::from_iter((3..=5).map(|node| format!("{node}@{}", address(node, 1))));
    let (role, directory) = (if node < 3 { "broker" } else { "controller" }, cluster.node_dir(node));
    let mut config = format!("node_id = {node}\nroles = [{role:?}]\ncontrollers = {controllers:?}\n");
    config += &format!("data_dir = {:?}\n", directory.join("data"));
    for (port, name) in (0..).zip(["listeners.plaintext", "cluster_listener", "admin_listener", "replica_listener"]) {
        config += &format!("[{name}]\nbind = {:?}\n", address(node, port));
    }
    config += &format!("[kafka]\n\"broker.session.timeout.ms\" = {LONG_SESSION_MS}\n");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("highwater.toml"), config).unwrap();
    let mut command = Command::new(HIGHWATER);
    command.args(["serve", "--config"]).arg(directory.join("highwater.toml"));
    Process::start(&format!("node {node}"), command, directory.join("log"))
}

/// Takes the brokers' calls to the controllers and never responds, as a machine does that is off. The calls hang until
/// they time out, or the result is dropped.
fn swallow_calls(cluster: &Cluster) -> [Vec<TcpStream>; 3] {
    let listeners = [3, 4, 5].map(|node| TcpListener::bind(("127.0.0.1", cluster.kafka_port(node) + 1)).unwrap());
    listeners.iter().for_each(|listener| listener.set_nonblocking(true).unwrap());
    let mut calls = [const { Vec::new() }; 3];
    wait_for("both brokers call each controller", DEADLINE, || {
        for (listener, calls) in listeners.iter().zip(&mut calls) {
            calls.extend(listener.incoming().map_while(Result::ok));
        }
        calls.iter().all(|calls| calls.len() >= 2).then_some(())
    });
    // A process that another test is just starting holds copies of the listeners.
    for address in listeners.map(|listener| listener.local_addr().unwrap()) {
        wait_for("the port is free", DEADLINE, || TcpStream::connect(address).err());
    }
    calls
}

/// Checks that a controller has formed no cluster before its wait for calls was over. Stalled brokers may call later
/// than that, and the empty cluster then dissolves.
fn assert_waited_for_calls(log: &str) {
    let time_ms = |words: &str| {
        let line = log.lines().find(|line| line.contains(words))?;
        Some(datetime_ms(line.split_whitespace().next().unwrap()).unwrap())
    };
    let began_ms = time_ms("forming or joining the cluster").expect("the start is logged");
    assert!(time_ms("forming a new cluster").is_none_or(|at_ms| at_ms - began_ms >= WAIT_FOR_CALLS_MS), "{log}");
}

#[test]
fn wiped_controllers_wait_for_the_brokers_and_get_their_votes_back() {
    let cluster = Cluster::reserve("recover-dedicated", 2);
    let mut nodes = BTreeMap::from_iter((1..=5).map(|node| (node, serve(&cluster, node))));
    for node in 1..=2 {
        wait_for("the broker is ready", DEADLINE, || type_in(&cluster, node, "cluster ready").ok().then_some(()));
    }
    cluster.create_topic("t", PARTITIONS, 2, &["min.insync.replicas=2"]);
    let cluster_id = json(&cluster, 1, "cluster status")["cluster_id"].clone();
    let mut load = Load::start_slow(&cluster.bootstrap(), "t", PARTITIONS, LOAD_PAUSE);
    load.wait_acked_in(PARTITIONS, DEADLINE);

    nodes.retain(|node, _| *node < 3);
    let _hanging = swallow_calls(&cluster);
    for node in 3..=5 {
        fs::remove_dir_all(cluster.node_dir(node)).unwrap();
        nodes.insert(node, serve(&cluster, node));
    }
    for node in 3..=5 {
        wait_for("the controller waits for its cluster", DEADLINE, || {
            cluster.log(node).contains("cluster recover").then_some(())
        });
        assert_waited_for_calls(&cluster.log(node));
    }
    let plan = json(&cluster, 2, "cluster recover --lost 3,4,5");
    assert_eq!(plan["topics"][0]["partitions"][0]["verdict"], "complete", "{plan}");
    let command = format!("cluster recover --lost 3,4,5 --execute {}", plan["token"].as_str().unwrap());
    assert!(type_in(&cluster, 2, &command).assert_ok("recover").stdout().contains("The cluster was recovered at"));

    wait_for_voters(&cluster, 1, &[3, 4, 5]);
    // A controller can vote before its admin port serves.
    wait_for("the controller is ready", DEADLINE, || type_in(&cluster, 4, "cluster ready").ok().then_some(()));
    assert_eq!(json(&cluster, 4, "cluster status")["cluster_id"], cluster_id);
    load.wait_acked(200, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", PARTITIONS));
}
