//! The metadata store and the cluster port keep within the node's memory and descriptors.

use crate::security::fixture::text;
use crate::support::{Cluster, have, run, wait_for};
use crate::transactions::wire::{connect, receive, send};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::net::TcpStream;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);
const SMALL_NODE: &str = "highwater.memory.max.bytes=134217728";
const GROUP_RESOURCE: i8 = 32;

/// Adds about 100 kB to the metadata log. The image does not grow after the first time.
fn change_configs(stream: &mut TcpStream, round: u32) {
    let config = AlterableConfig::default().with_name(text("share.record.lock.duration.ms"));
    let resource = AlterConfigsResource::default().with_resource_type(GROUP_RESOURCE);
    let resource = resource.with_configs(vec![config.with_value(Some(text(&(26_000 + round).to_string())))]);
    let resources = (0..400).map(|number| resource.clone().with_resource_name(text(&format!("{number:0200}"))));
    send(stream, 1, &IncrementalAlterConfigsRequest::default().with_resources(resources.collect()));
    let response = receive::<IncrementalAlterConfigsRequest>(stream, 1).expect("the node lives");
    assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0]);
}

#[test]
fn a_node_without_free_descriptors_outlasts_its_snapshots() {
    if !have("prlimit", &["--version"]) {
        return;
    }
    let cluster = Cluster::start("no-descriptors", 1, &[SMALL_NODE]);
    let pid = cluster.pid(1).expect("a process").to_string();
    let limit = |files: u32| {
        run("prlimit", &["--pid", &pid, &format!("--nofile={files}:")]).assert_ok("prlimit");
    };
    let mut stream = connect(&cluster.bootstrap());
    change_configs(&mut stream, 0);
    limit(3);
    let mut rounds = 1..;
    wait_for("a snapshot lacks a descriptor", DEADLINE, || {
        change_configs(&mut stream, rounds.next()?);
        cluster.log(1).contains("cannot write a snapshot").then_some(())
    });
    let snapshot = || std::fs::read(cluster.node_dir(1).join("data/metadata/snapshot")).expect("the first needs none");
    let first = snapshot();
    limit(1_024);
    wait_for("the next snapshot", DEADLINE, || (snapshot() != first).then_some(()));
    cluster.create_topic("after", 1, 1, &[]);
}

#[test]
#[cfg(target_os = "linux")]
fn leaked_connections_to_the_cluster_port_displace_only_each_other() {
    let cluster = Cluster::start("leaked-to-cluster-port", 1, &[]);
    let open =
        || std::fs::read_dir(format!("/proc/{}/fd", cluster.pid(1).expect("a process"))).expect("a list").count();
    let (before, port) = (open(), format!("127.0.0.1:{}", cluster.kafka_port(1) + 1));
    let leak = |_| {
        let stream = connect(&port);
        stream.peek(&mut [0]).expect("the node accepts, and sends its settings");
        stream
    };
    let _leaked = Vec::from_iter((0..300).map(leak));
    wait_for("most of them are closed", DEADLINE, || (open() < before + 100).then_some(()));
    assert!(!cluster.log(1).split_once("unfenced").expect("a session").1.contains("no session"));
    cluster.create_topic("after", 1, 1, &[]);
}

#[test]
fn a_topic_that_would_not_fit_is_refused_with_advice() {
    let cluster = Cluster::start("too-many-replicas", 1, &[SMALL_NODE]);
    let refused = cluster.cli(1, &["topic", "create", "wide", "--partitions", "5000"]);
    assert!(!refused.ok() && refused.stderr().contains("give the broker more memory"), "{}", refused.stderr());
    cluster.create_topic("wide", 5, 1, &[]);
}
