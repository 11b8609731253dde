//! A rolling upgrade from a release that has neither share groups, streams groups nor client metrics.

use super::member::{ACCEPT, Member, deliveries};
use super::queue::Queue;
use crate::groups::streams_requests;
use crate::security::fixture::{DEADLINE, text};
use crate::support::leaders::wait_in_sync;
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, LONG_SESSION_MS, run, wait_for};
use crate::transactions::wire::exchange;
use kafka_protocol::ResponseError::UnsupportedVersion;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use std::process::Command;
use uuid::Uuid;

const CLIENT_METRICS_RESOURCE: i8 = 16;

/// `RELEASED_BINARY=FILE cargo test --test integration share::upgrade -- --ignored`
#[test]
#[ignore = "needs the binary of a release before 0.4"]
fn new_groups_and_client_metrics_wait_until_the_upgrade_is_finalized() {
    let released = std::env::var("RELEASED_BINARY").expect("RELEASED_BINARY names the binary");
    let cluster = Cluster::reserve("share-upgrade", 3);
    let (port, dir) = (cluster.port.to_string(), cluster.dir.to_str().expect("utf-8 path"));
    let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
    run(&released, &["dev", "--detach", "--port", &port, "--dir", dir, "--set", &session])
        .assert_ok("the release's dev");
    cluster.create_topic("jobs", 1, 3, &[]);
    let broker = format!("127.0.0.1:{port}");
    let early = Queue { broker: broker.clone(), topic: "jobs".into(), topic_id: Uuid::nil(), group: "early".into() };
    let serve = |binary: &str, node: u16| {
        let mut command = Command::new(binary);
        command.args(["serve", "--config"]).arg(cluster.node_dir(node).join("highwater.toml"));
        Process::start("node", command, cluster.node_dir(node).join("log"))
    };
    // The question for a coordinator creates the topic of the groups.
    early.coordinator();
    let mut upgraded = Vec::new();
    for node in 1..=3 {
        early.send(i64::from(node - 1) * 10..i64::from(node) * 10);
        if node > 1 {
            assert_eq!(new_features(&broker), 0);
            let refusal = subscribe_to_client_metrics(&broker).error_message.unwrap_or_default();
            assert!(refusal.contains("upgrade all nodes first"), "{refusal}");
        }
        if node == 3 {
            joins_are_refused(&early, &format!("127.0.0.1:{}", cluster.kafka_port(3)));
        }
        run(&released, &["dev", "kill", &node.to_string(), "--dir", dir]).assert_ok("dev kill");
        upgraded.push(serve(HIGHWATER, node));
        wait_for("the node is ready", DEADLINE, || cluster.cli(node, &["cluster", "ready"]).ok().then_some(()));
        wait_in_sync(&cluster, "jobs");
        wait_in_sync(&cluster, "__consumer_offsets");
    }
    cluster.cli(1, &["cluster", "upgrade", "finalize"]).assert_ok("finalize");
    wait_for("the features are finalized", DEADLINE, || (new_features(&broker) == 2).then_some(()));
    assert_eq!(subscribe_to_client_metrics(&broker).error_code, 0);
    let queue = Queue::open(&broker, "jobs");
    let mut member = Member::join(&queue, "worker");
    assert_eq!(member.take_all(30), deliveries(0..30, 1));
    member.settle(0..20, ACCEPT);

    upgraded[2].terminate();
    assert!(!serve(&released, 3).wait().success(), "the release must not run on data with share groups");
    upgraded.push(serve(HIGHWATER, 3));
    wait_in_sync(&cluster, "jobs");
    assert_eq!(queue.starts(), [20]);
}

/// Checks that an upgraded coordinator takes no member of a share group or a streams group.
fn joins_are_refused(queue: &Queue, old_broker: &str) {
    let mut queues = (0..500).map(|number| Queue { group: format!("early-{number}"), ..queue.clone() });
    let queue = queues.find(|queue| queue.coordinator() != old_broker).expect("an upgraded node coordinates groups");
    assert_eq!(queue.heartbeat(&queue.join_request("worker")).err(), Some(UnsupportedVersion));
    let join = streams_requests::join(&queue.group, "instance");
    assert_eq!(queue.ask_coordinator(0, &join, |response| response.error_code).err(), Some(UnsupportedVersion));
}

/// Counts the finalized features that announce share groups and streams groups.
fn new_features(broker: &str) -> usize {
    let request = ApiVersionsRequest::default().with_client_software_name(text("test"));
    let versions = exchange(broker, 3, &request.with_client_software_version(text("1"))).expect("an answer");
    let names = versions.finalized_features.iter().map(|feature| feature.name.as_str());
    names.filter(|name| ["share.version", "streams.version"].contains(name)).count()
}

fn subscribe_to_client_metrics(broker: &str) -> incremental_alter_configs_response::AlterConfigsResourceResponse {
    let config = AlterableConfig::default().with_name(text("metrics")).with_value(Some(text("*")));
    let resource = AlterConfigsResource::default().with_resource_type(CLIENT_METRICS_RESOURCE);
    let resource = resource.with_resource_name(text("all")).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    exchange(broker, 1, &request).expect("an answer").responses.remove(0)
}
