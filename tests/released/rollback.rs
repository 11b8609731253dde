//! Takes a cluster from the last release to this build and back, node by node, while a producer writes.

use super::cluster::{DEADLINE, FixedNodes, Format};
use crate::config_round_trip;
use crate::security::fixture::text;
use crate::share::member::{ACCEPT, Member, deliveries};
use crate::share::queue::Queue;
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Finished, HIGHWATER, have, wait_for};
use crate::transactions::wire::exchange;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::path::Path;
use std::time::Duration;

/// `.ci/released` builds it.
pub const LAST_RELEASE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/highwater-0.5.0");
pub const PARTITIONS: i32 = 6;
const GROUP_RESOURCE: i8 = 32;

#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn an_upgrade_under_load_can_be_undone() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::in_network(85, Path::new(LAST_RELEASE), folder.path(), Format::Four);
    let mut load = start_under_load(&mut nodes);

    // Each release replays the journal of the other.
    for node in 1..=3 {
        nodes.kill(node);
        restart(&mut nodes, &load, node, HIGHWATER);
    }
    let status = nodes.json(&["cluster", "upgrade", "status"]);
    assert!(status["level"] == 5 && status["is_finalized"] == false && status["oldest_release"] == "0.5", "{status}");
    let queue = Queue::open(&nodes.bootstrap(), "jobs");
    queue.send(0..30);
    let mut member = Member::join(&queue, "worker");
    assert_eq!(member.take_all(30), deliveries(0..30, 1));
    member.settle(0..20, ACCEPT);
    set_configs_again(&nodes);
    let schedule = "topic create later --config highwater.schedule.target=jobs --config highwater.schedule.paused=true";
    type_in(&nodes, schedule).assert_ok("topic create");
    nodes.cli_with_input("produce later --delay 1s", "delayed").assert_ok("produce");
    nodes.cli_with_input("schema register count - --format avro", r#""long""#).assert_ok("schema register");
    type_in(&nodes, "tier sync").assert_ok("tier sync");
    force_snapshots(&nodes);

    for node in 1..=3 {
        if node == 2 {
            nodes.kill(node)
        } else {
            nodes.stop(node)
        }
        restart(&mut nodes, &load, node, LAST_RELEASE);
    }
    assert_eq!(queue.starts(), [20]);
    assert!(type_in(&nodes, "schema show count").stdout().contains("long"));
    // The topics have stored an empty target, which must not make them schedule topics.
    assert_eq!(nodes.json(&["topic", "describe", "jobs"])["configs"]["highwater.schedule.target"], "");
    assert_refused(&nodes, "produce jobs --delay 1s", "cannot delay records");
    assert_new_commands_ask_only_before_losses(&nodes);
    type_in(&nodes, "topic config set later highwater.schedule.paused=false").assert_ok("topic config set");
    wait_for("the delayed record arrives", DEADLINE, || {
        type_in(&nodes, "consume jobs --from-beginning --until-end").stdout().ends_with("29\ndelayed\n").then_some(())
    });
    wait_for("the cluster has its bucket", DEADLINE, || type_in(&nodes, "tier sync").ok().then_some(()));
    type_in(&nodes, "cluster restore --topic tiered --as restored --yes").assert_ok("cluster restore");
    assert_eq!(nodes.json(&["topic", "describe", "restored"])["configs"]["highwater.schedule.paused"], "false");

    assert_finalizing_shuts_out(&mut nodes, &load);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&nodes.bootstrap(), "t", PARTITIONS));
}

/// Runs this build's commands against older nodes that have a share group and a scheduled record.
fn assert_new_commands_ask_only_before_losses(nodes: &FixedNodes) {
    let run = |line: &str| {
        let mut command = std::process::Command::new(HIGHWATER);
        let output = command.args(line.split(' ')).env("HIGHWATER_ADMIN", nodes.admin()).output().expect("it starts");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    type_in(nodes, "topic create spare --config retention.ms=60000").assert_ok("topic create");
    wait_for("the purge needs no consent", DEADLINE, || run("topic purge spare").0.then_some(()));
    for line in [
        "topic config unset spare retention.ms",
        "topic config set spare remote.storage.enable=false",
        "topic delete spare",
    ] {
        let (is_done, told) = run(line);
        assert!(is_done, "{line}: {told}");
    }
    let (is_done, told) = run("topic delete later");
    assert!(!is_done && told.contains("scheduled records"), "{told}");
}

/// Upgrades all nodes and finalizes. The older release must then refuse a node's directory.
fn assert_finalizing_shuts_out(nodes: &mut FixedNodes, load: &Load) {
    for node in 1..=3 {
        nodes.stop(node);
        restart(nodes, load, node, HIGHWATER);
    }
    assert!(type_in(nodes, "cluster upgrade finalize").assert_ok("finalize").stdout().contains("feature level 6"));
    nodes.stop(2);
    nodes.binary = LAST_RELEASE.into();
    nodes.start(2);
    wait_for("the release refuses the directory, and says why", DEADLINE, || {
        nodes.log(2).contains("this node needs Highwater 0.6 or later").then_some(())
    });
    nodes.kill(2);
    restart(nodes, load, 2, HIGHWATER);
}

/// Starts a new cluster with some topics, and a producer that writes to the topic `t`.
pub fn start_under_load(nodes: &mut FixedNodes) -> Load {
    (1..=3).for_each(|node| nodes.start(node));
    nodes.wait_whole();
    type_in(nodes, &format!("topic create t --partitions {PARTITIONS}")).assert_ok("topic create");
    type_in(nodes, "topic create jobs --partitions 1").assert_ok("topic create");
    let tiered = "topic create tiered --partitions 1 --config remote.storage.enable=true";
    wait_for("the cluster has its bucket", DEADLINE, || type_in(nodes, tiered).ok().then_some(()));
    Queue::open(&nodes.bootstrap(), "tiered").send(0..5);
    type_in(nodes, "tier sync").assert_ok("tier sync");
    type_in(nodes, "balance off").assert_ok("balance off");
    Load::start_slow(&nodes.bootstrap(), "t", PARTITIONS, Duration::from_millis(20))
}

/// The last release keeps its lease for five seconds if the candidate is its own leader.
#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn a_restarted_controller_needs_few_campaigns_for_the_vote_of_the_last_release() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::in_network(87, Path::new(LAST_RELEASE), folder.path(), Format::One);
    nodes.start_all();
    nodes.binary = HIGHWATER.into();
    for node in 2..=3 {
        nodes.stop(node);
        nodes.start(node);
        wait_ready(&nodes, node);
    }
    nodes.binary = LAST_RELEASE.into();
    let leader = wait_for("this build leads", DEADLINE, || {
        nodes.stop(1);
        nodes.start(1);
        wait_ready(&nodes, 1);
        let status = nodes.json(&["cluster", "status"]);
        (2..=3).find(|node| status["controller_id"] == *node)
    });

    nodes.binary = HIGHWATER.into();
    nodes.kill(5 - leader);
    nodes.kill(leader);
    let before = nodes.log(leader).len();
    nodes.start(leader);
    let log = wait_for("the restarted node serves", DEADLINE, || {
        Some(nodes.log(leader).split_off(before)).filter(|log| log.contains("health: ready"))
    });
    assert!(log.matches("this node campaigns").count() < 4, "{log}");
}

fn restart(nodes: &mut FixedNodes, load: &Load, node: u16, binary: &str) {
    nodes.binary = binary.into();
    nodes.start(node);
    load.wait_acked(200, DEADLINE);
    wait_ready(nodes, node);
}

fn set_configs_again(nodes: &FixedNodes) {
    for (kind, name) in [("topic", "jobs"), ("topic", "tiered"), ("group", "jobs:workers"), ("broker", "1")] {
        config_round_trip::by_commands(&|arguments| nodes.cli(arguments), kind, name);
    }
}

pub fn type_in(nodes: &FixedNodes, command: &str) -> Finished {
    nodes.cli(&Vec::from_iter(command.split(' ')))
}

#[track_caller]
fn assert_refused(nodes: &FixedNodes, command: &str, words: &str) {
    let refused = type_in(nodes, command);
    assert!(!refused.ok() && refused.stderr().contains(words), "{command}: {}", refused.stderr());
}

pub fn wait_ready(nodes: &FixedNodes, node: u16) {
    wait_for(&format!("node {node} is ready with {}", nodes.binary()), DEADLINE, || {
        let log = nodes.log(node);
        (log.rfind("health: ready") > log.rfind("opening the metadata log")).then_some(())
    });
    nodes.wait_whole();
}

/// Changes configs, and waits until each node has written its first snapshot of the metadata.
///
/// A controller of an older release decodes up to 1 MiB of its log at each try to reach a node. Its build is not
/// optimised, so many small changes would cost it its leadership on a busy machine.
fn force_snapshots(nodes: &FixedNodes) {
    let has_snapshot = |node| nodes.dir.join(format!("node-{node}/data/metadata/snapshot")).exists();
    assert!(!(1..=3).any(has_snapshot));
    // A calm log gets a snapshot after 256 KiB, which are ten of these requests.
    for value in 26_000..26_010 {
        let config = AlterableConfig::default().with_name(text("share.record.lock.duration.ms"));
        let resource = AlterConfigsResource::default().with_resource_type(GROUP_RESOURCE);
        let resource = resource.with_configs(vec![config.with_value(Some(text(&value.to_string())))]);
        let resources = (0..100).map(|number| resource.clone().with_resource_name(text(&format!("{number:0250}"))));
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        wait_for("the configs change", DEADLINE, || {
            exchange(&nodes.kafka(1), 1, &request).filter(|response| response.responses[0].error_code == 0)
        });
    }
    wait_for("each node has a snapshot", DEADLINE, || (1..=3).all(has_snapshot).then_some(()));
}
