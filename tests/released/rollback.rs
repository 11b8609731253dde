//! Takes a cluster from the last release to this build and back, node by node, while a producer writes.

use super::cluster::{DEADLINE, FixedNodes, Format};
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Cluster, HIGHWATER, run, wait_for};
use crate::transactions::wire::exchange;
use kafka_protocol::messages::InitProducerIdRequest;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PARTITIONS: i32 = 6;

/// `RELEASED_BINARY=FILE cargo test --test integration rollback -- --ignored`
#[test]
#[ignore = "needs the binary of the last release"]
fn an_upgrade_and_a_rollback_under_load_lose_nothing() {
    let released = PathBuf::from(std::env::var_os("RELEASED_BINARY").expect("RELEASED_BINARY names the binary"));
    let (present, folder) = (Path::new(HIGHWATER), tempfile::tempdir().expect("a folder"));
    let mut nodes = FixedNodes::new(&released, folder.path(), Format::Two);
    nodes.start_all();
    let create = ["topic", "create", "t", "--partitions", &PARTITIONS.to_string(), "--replication-factor", "3"];
    nodes.cli(&create).assert_ok("topic create");
    let mut load = Load::start_slow(&nodes.bootstrap(), "t", PARTITIONS, Duration::from_millis(10));
    let restart = |nodes: &mut FixedNodes, node, binary: &Path| {
        nodes.binary = binary.into();
        nodes.start(node);
        load.wait_acked(1_000, DEADLINE);
        wait_for("the node is ready", DEADLINE, || {
            let log = log_of(nodes, node);
            (log.rfind("health: ready") > log.rfind("opening the metadata log")).then_some(())
        });
        nodes.wait_whole();
    };
    load.wait_acked(1_000, DEADLINE);
    for node in 1..=3 {
        // This build replays the release's journal.
        nodes.kill(node);
        restart(&mut nodes, node, present);
    }

    nodes.kill(2);
    nodes.binary = released.clone();
    if run(nodes.binary(), &["--version"]).stdout().contains(" 0.2.") {
        nodes.start(2);
        wait_for("the release refuses the data of a killed node, and says how to go on", DEADLINE, || {
            log_of(&nodes, 2).contains("stop it with SIGTERM").then_some(())
        });
    } else {
        // Later releases replay this build's journal.
        restart(&mut nodes, 2, &released);
    }
    nodes.kill(2);
    restart(&mut nodes, 2, present);

    for node in 1..=3 {
        nodes.stop(node);
        restart(&mut nodes, node, &released);
    }
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&nodes.bootstrap(), "t", PARTITIONS));
}

/// Runs like the test above, with a release before 0.4.
#[test]
#[ignore = "needs the binary of a release before 0.4"]
fn a_link_waits_for_the_upgrade_and_moves_the_producer_ids() {
    let released = PathBuf::from(std::env::var_os("RELEASED_BINARY").expect("RELEASED_BINARY names the binary"));
    let (source, folder) = (Cluster::start("link-upgrade", 1, &[]), tempfile::tempdir().expect("a folder"));
    source.create_topic("t", 1, 1, &[]);
    let mut nodes = FixedNodes::new(&released, folder.path(), Format::Two);
    nodes.start_all();
    let first = nodes.bootstrap().split(',').next().expect("an address").to_string();
    let new_producer = || {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        wait_for("a producer id", DEADLINE, || exchange(&first, 4, &request).filter(|it| it.error_code == 0))
            .producer_id
            .0
    };
    let create = ["mirror", "create", "l", "--source", &source.bootstrap(), "--topics", "t"];
    for node in 1..=3 {
        nodes.stop(node);
        nodes.binary = HIGHWATER.into();
        nodes.start(node);
        nodes.wait_whole();
        wait_for("the node is ready", DEADLINE, || {
            let log = log_of(&nodes, node);
            (log.rfind("health: ready") > log.rfind("opening the metadata log")).then_some(())
        });
        assert!(new_producer() < 1 << 40);
        let created = nodes.cli(&create);
        let said = created.stdout() + &created.stderr();
        assert!(if node < 3 { said.contains("upgrade all nodes first") } else { created.ok() }, "{said}");
    }
    assert!(new_producer() >= 1 << 40, "the broker has dropped its block");
}

fn log_of(nodes: &FixedNodes, node: u16) -> String {
    fs::read_to_string(nodes.dir.join(format!("node-{node}/log"))).unwrap_or_default()
}
