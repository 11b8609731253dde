//! Runs real nodes with several log folders: moves, failed, lost and full disks, and deleted topics.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::powered::{PowerCutCluster, Under, wait_for_journal, wait_for_tails};
use crate::support::{metrics, wait_for};
use highwater::client::connection::call_once;
use highwater::platform::disk::File;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeLogDirsRequest, FetchRequest, IncrementalAlterConfigsRequest,
    ListOffsetsRequest, TopicName,
};
use kafka_protocol::protocol::Request;
use powercut::{Fault, Policy};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// Starts nodes with the log folders "a" and "b". They lie in the data folder, where faults reach them.
fn start(name: &str, nodes: u16, under: Under) -> PowerCutCluster {
    let mut powered = PowerCutCluster::new(name, nodes);
    for node in 1..=nodes {
        let path = powered.cluster.node_dir(node).join("highwater.toml");
        let folders = ["a", "b"].map(|name| powered.data(node).join(name));
        let rest = fs::read_to_string(&path).expect("a configuration");
        fs::write(path, format!("log_dirs = {folders:?}\n{rest}")).expect("written");
    }
    powered.start_all(under);
    powered
}

/// Sends a request to node 1. Returns `None` if the node does not answer.
fn call<T: Request>(powered: &PowerCutCluster, version: i16, request: &T) -> Option<T::Response> {
    let address = format!("127.0.0.1:{}", powered.cluster.kafka_port(1));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(call_once(&address, "test", version, request, DEADLINE)).ok()
}

/// Asks node 1 to move a partition of "t". Returns the error code.
fn ask_move(powered: &PowerCutCluster, partition: i32, folder: &str) -> Option<i16> {
    let topic = AlterReplicaLogDirTopic::default().with_name(TopicName("t".into())).with_partitions(vec![partition]);
    let path = powered.data(1).join(folder).display().to_string();
    let folder = AlterReplicaLogDir::default().with_path(path.into()).with_topics(vec![topic]);
    let answer = call(powered, 2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![folder]))?;
    Some(answer.results[0].partitions[0].error_code)
}

/// Returns the partitions of "t" in a folder of node 1 by DescribeLogDirs: its replicas, or its unfinished copies.
fn listed(powered: &PowerCutCluster, folder: &str, is_copy: bool) -> Option<Vec<i32>> {
    let answer = call(powered, 4, &DescribeLogDirsRequest::default().with_topics(None))?;
    let found = answer.results.iter().find(|found| found.log_dir.ends_with(folder))?;
    let rows = found.topics.iter().filter(|topic| topic.name.as_str() == "t").flat_map(|topic| &topic.partitions);
    Some(rows.filter(|row| row.is_future_key == is_copy).map(|row| row.partition_index).collect())
}

fn move_to(powered: &PowerCutCluster, partitions: &[i32], folder: &str) {
    for partition in partitions {
        wait_for("the move is accepted", DEADLINE, || ask_move(powered, *partition, folder).filter(|code| *code == 0));
    }
    wait_for("the replicas have moved", DEADLINE, || {
        listed(powered, folder, false).filter(|found| found == partitions)
    });
}

fn set_config(powered: &PowerCutCluster, name: &'static str, value: i64) {
    const BROKER: i8 = 4;
    let config = AlterableConfig::default().with_name(name.into()).with_value(Some(value.to_string().into()));
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let answer = call(powered, 1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]));
    assert_eq!(answer.expect("an answer").responses[0].error_code, 0);
}

/// Returns the folders of a topic on the disks of node 1, under any name.
fn on_disk(powered: &PowerCutCluster, topic: &str) -> Vec<PathBuf> {
    let entries =
        ["a/partitions", "b/partitions"].map(|path| fs::read_dir(powered.data(1).join(path)).expect("listed"));
    let entries = entries.into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&format!("{topic}-")))
        .map(|entry| entry.path())
        .collect()
}

/// Waits until the command, the health page and the metrics all show this state of node 1's folder "b".
fn wait_state(powered: &PowerCutCluster, state: &str) {
    let cluster = &powered.cluster;
    wait_for(&format!("the folder is {state}"), DEADLINE, || {
        let answer = cluster.cli(1, &["broker", "disks", "-o", "json"]).stdout();
        (serde_json::from_str::<serde_json::Value>(&answer).ok()?["folders"][1]["state"] == state).then_some(())
    });
    let (head, body) = metrics::get(cluster, 1, "/healthz/disks").expect("a page");
    assert!(head.contains("503") && body.contains(&format!("/b is {state}")), "{head} {body}");
    let name = format!("highwater_log_folder_{state}{{folder={:?}}}", powered.data(1).join("b"));
    assert_eq!(metrics::sum(cluster, &[1], &name), Some(1.0));
    wait_ready(powered);
}

fn wait_ready(powered: &PowerCutCluster) {
    wait_for("node 1 is ready", DEADLINE, || {
        metrics::get(&powered.cluster, 1, "/readyz").filter(|(_, body)| body == "ready\n")
    });
}

fn start_load(powered: &PowerCutCluster, partitions: i32) -> Load {
    let load = Load::start_slow(&powered.cluster.bootstrap(), "t", partitions, Duration::from_millis(10));
    load.wait_acked(200, DEADLINE);
    load
}

fn check_records(powered: &PowerCutCluster, mut load: Load, partitions: i32) {
    load.wait_acked(200, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", partitions));
}

#[test]
fn leaders_and_followers_move_under_load_and_a_throttled_move_outlives_a_kill() {
    let mut powered = start("folder-moves", 3, Under::Nothing);
    powered.create_topic("t", 3);
    let load = start_load(&powered, 3);
    assert_eq!((ask_move(&powered, 0, "c"), ask_move(&powered, 9, "a")), (Some(57), Some(3)));
    for folder in ["a", "b", "a"] {
        move_to(&powered, &[0, 1, 2], folder);
        load.wait_acked(200, DEADLINE);
    }
    let wait_folders = |powered: &PowerCutCluster, count| {
        wait_for(&format!("{count} folders of the topic"), DEADLINE, || {
            (on_disk(powered, "t").len() == count).then_some(())
        });
    };
    set_config(&powered, RATE, 1);
    wait_folders(&powered, 3);
    for (folder, count) in [("b", 4), ("a", 3), ("b", 4)] {
        assert_eq!(ask_move(&powered, 0, folder), Some(0), "naming the present folder cancels the move");
        wait_folders(&powered, count);
    }
    powered.kill(1);
    powered.start(1, Under::Nothing);
    wait_ready(&powered);
    assert_eq!(listed(&powered, "b", true), Some(vec![0]), "the move goes on, and is still throttled");
    set_config(&powered, RATE, i64::MAX);
    wait_for("the move ends", DEADLINE, || listed(&powered, "b", false).filter(|found| *found == [0]));
    wait_folders(&powered, 3);
    powered.wait_in_sync("t");
    check_records(&powered, load, 3);
}

#[test]
fn the_only_replica_keeps_its_records_over_power_cuts_while_it_moves() {
    let mut powered = start("folder-power", 1, Under::Shim);
    powered.create_topic("t", 1);
    // Few records, so that most operations on the disk belong to a move.
    let load = Load::start_slow(&powered.cluster.bootstrap(), "t", 1, Duration::from_millis(100));
    load.wait_acked(40, DEADLINE);
    powered.kill(1);
    let rounds = std::env::var("POWERCUT_ROUNDS").map_or(6, |text| text.parse().expect("a number"));
    for round in 0..rounds {
        powered.cut(1, Policy::Random { seed: u64::from(round) });
        powered.start(1, Under::EndingShim(150 + 37 * round % 200));
        wait_for("the power is cut", DEADLINE, || {
            if let Some(found) = listed(&powered, "a", false) {
                ask_move(&powered, 0, if found.is_empty() { "a" } else { "b" });
            }
            (!powered.is_running(1)).then_some(())
        });
        assert_eq!(powered.wait_end(1).code(), None, "the node ended by itself");
    }
    powered.cut(1, Policy::DropAll);
    powered.start(1, Under::Shim);
    check_records(&powered, load, 1);
    assert!(powered.log(1).contains("the replica has moved"), "the power was always cut before a move ended");
}

#[test]
fn a_failed_folder_goes_offline_alone_and_is_filled_again_once_it_is_replaced() {
    let mut powered = start("folder-fails", 3, Under::Shim);
    powered.create_topic("t", 6);
    let load = start_load(&powered, 6);
    move_to(&powered, &[0, 1, 2, 3, 4, 5], "a");
    move_to(&powered, &[0, 1, 2], "b");
    let folder = powered.data(1).join("b");
    let wait_failed_over = |powered: &PowerCutCluster| {
        wait_state(powered, "offline");
        wait_for("node 1 is in sync only on its good disk", DEADLINE, || {
            let mut found = powered.partitions("t").filter(|found| found.len() == 6)?.into_iter().enumerate();
            found.all(|(number, (leader, isr))| leader > 0 && isr.contains(&1) == (number > 2)).then_some(())
        });
        load.wait_acked(200, DEADLINE);
    };
    powered.set_faults(1, &[Fault::Sync { below: folder.clone() }]);
    wait_failed_over(&powered);
    assert_eq!((ask_move(&powered, 3, "b"), ask_move(&powered, 0, "a")), (Some(56), Some(56)));
    powered.create_topic("new", 2);
    wait_for("new replicas lie on the good disk", DEADLINE, || (on_disk(&powered, "new").len() == 2).then_some(()));
    powered.stop(1);
    assert!(powered.data(1).join("clean-stop").exists(), "the good disk needs no recovery");
    fs::remove_dir_all(&folder).expect("removed");
    powered.start(1, Under::Nothing);
    wait_failed_over(&powered);
    powered.stop(1);
    fs::create_dir(&folder).expect("a new disk");
    powered.start(1, Under::Nothing);
    powered.wait_in_sync("t");
    check_records(&powered, load, 6);
}

#[test]
fn reads_that_hang_on_one_disk_hold_up_no_read_of_another() {
    let mut powered = start("hanging-reads", 1, Under::Shim);
    powered.create_topic("t", 2);
    move_to(&powered, &[0, 1], "a");
    move_to(&powered, &[1], "b");
    check_records(&powered, start_load(&powered, 2), 2);
    // A new process has no records in its own memory.
    powered.stop(1);
    powered.start(1, Under::Shim);
    wait_ready(&powered);
    for log in on_disk(&powered, "t") {
        File::open(&log.join("00000000000000000000.log")).and_then(|file| file.drop_cached_pages()).expect("dropped");
    }
    powered.set_faults(1, &[Fault::SlowRead { below: powered.data(1).join("a"), bytes_per_second: 1 }]);

    let fetch = |partition| {
        let partition = FetchPartition::default().with_partition(partition).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(TopicName("t".into())).with_partitions(vec![partition]);
        FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1).with_topics(vec![topic])
    };
    let search = |partition| {
        let partition = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(1);
        let topic = ListOffsetsTopic::default().with_name(TopicName("t".into())).with_partitions(vec![partition]);
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
    };
    // The clients give up, but their reads keep the threads.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (mut clients, patience) = (tokio::task::JoinSet::new(), Duration::from_secs(2));
    for _ in 0..70 {
        let (address, fetch, search) = (format!("127.0.0.1:{}", powered.cluster.kafka_port(1)), fetch(0), search(0));
        let client = async move {
            let (_, searched) = tokio::join!(
                call_once(&address, "test", 12, &fetch, patience),
                call_once(&address, "test", 6, &search, patience)
            );
            searched.is_err()
        };
        clients.spawn_on(client, runtime.handle());
    }
    assert!(!runtime.block_on(clients.join_all()).contains(&false), "the disk hangs");

    let fetched = call(&powered, 12, &fetch(1)).expect("a response to the fetch");
    assert!(fetched.responses[0].partitions[0].records.as_ref().is_some_and(|records| !records.is_empty()));
    let searched = call(&powered, 6, &search(1)).expect("a response to the search");
    assert_eq!(searched.topics[0].partitions[0].offset, 0);
}

#[test]
fn an_empty_replica_never_leads_in_the_place_of_a_lost_one() {
    let mut powered = start("folder-lost", 1, Under::Nothing);
    powered.create_topic("t", 2);
    let mut load = start_load(&powered, 2);
    load.finish();
    let lost = usize::try_from(listed(&powered, "b", false).expect("an answer")[0]).expect("a partition");
    let (folder, aside) = (powered.data(1).join("b/partitions"), powered.data(1).join("aside"));
    let is_lost = |powered: &PowerCutCluster| {
        powered.partitions("t").is_some_and(|found| found[lost] == (-1, Vec::new()) && found[1 - lost] == (1, vec![1]))
    };
    powered.stop(1);
    fs::rename(&folder, &aside).expect("emptied");
    for _ in 0..2 {
        powered.start(1, Under::Nothing);
        wait_ready(&powered);
        assert!(is_lost(&powered), "{:?}", powered.partitions("t"));
        powered.kill(1);
    }
    // The old disk comes back, and the operator accepts its records.
    fs::remove_dir_all(&folder).and_then(|()| fs::rename(&aside, &folder)).expect("put back");
    powered.start(1, Under::Nothing);
    wait_ready(&powered);
    powered.cluster.cli(1, &["topic", "elect", "t", "--unclean", "--yes"]).assert_ok("an unclean election");
    powered.wait_in_sync("t");
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 2));

    fs::rename(&folder, &aside).expect("emptied while the node is idle");
    wait_state(&powered, "offline");
    wait_for("the partition has no leader", DEADLINE, || is_lost(&powered).then_some(()));
}

#[test]
fn below_its_reserve_a_folder_refuses_records_and_serves_the_rest() {
    let powered = start("folder-full", 1, Under::Nothing);
    powered.create_topic("t", 2);
    powered.create_topic("old", 2);
    let load = start_load(&powered, 2);
    let read = || read_all(&powered.cluster.bootstrap(), "t", 2).len();
    set_config(&powered, "highwater.disk.reserve.bytes", i64::MAX);
    wait_state(&powered, "full");
    let other = format!("highwater_log_folder_full{{folder={:?}}}", powered.data(1).join("a"));
    wait_for("the other folder is full too", DEADLINE, || {
        metrics::sum(&powered.cluster, &[1], &other).filter(|is_full| *is_full == 1.0)
    });
    let held = wait_for("the log stands still", DEADLINE, || Some(read()).filter(|held| *held == load.acks.count()));
    powered.cluster.cli(1, &["topic", "delete", "old"]).assert_ok("a deletion");
    wait_for("the topic's folders are gone", DEADLINE, || on_disk(&powered, "old").is_empty().then_some(()));
    assert_eq!(read(), held, "no record is taken");
    set_config(&powered, "highwater.disk.reserve.bytes", 0);
    check_records(&powered, load, 2);
}

#[test]
fn a_folder_without_room_for_its_journal_keeps_the_node_from_serving_only_that_folder() {
    let mut powered = start("folder-replay", 1, Under::Shim);
    powered.create_topic("t", 2);
    powered.cluster.wait_served("t");
    assert_eq!((ask_move(&powered, 0, "a"), ask_move(&powered, 1, "b")), (Some(0), Some(0)));
    move_to(&powered, &[0], "a");
    move_to(&powered, &[1], "b");
    let mut load = Load::start_for_journal(&powered.cluster.bootstrap(), "t", 2);
    load.wait_acked_in(2, DEADLINE);
    wait_for_journal(&powered.data(1).join("a/partitions"), DEADLINE);
    load.wait_acked(1_000, DEADLINE);
    load.finish();
    // These records are new, so a checkpoint has hardly taken them out of the journal.
    powered.kill(1);
    powered.cut(1, Policy::DropAll);
    powered.forget(1);
    // Take the reserved space away, as a file system does that copies on write. A record ends with one zero.
    let log = on_disk(&powered, "t").into_iter().find(|path| path.to_string_lossy().contains("/a/partitions/t-0."));
    let segment = log.expect("a log").join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap_or_default();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 2));
    fs::write(segment, bytes).expect("written");
    powered.set_faults(1, &[Fault::Full { below: powered.data(1).join("a"), bytes: 0 }]);
    powered.start(1, Under::Shim);
    wait_ready(&powered);
    wait_for("the other folder is served", DEADLINE, || listed(&powered, "b", false).filter(|found| *found == [1]));
    assert!(powered.log(1).contains("no room for the records of the journal"));

    powered.stop(1);
    powered.start(1, Under::Shim);
    wait_ready(&powered);
    powered.set_faults(1, &[]);
    powered.cluster.wait_served("t");
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 2));
}

#[test]
fn deleted_topics_do_not_come_back_after_a_power_cut_or_an_absence() {
    let mut powered = start("folder-deleted", 3, Under::Shim);
    powered.create_topic("seen", 20);
    powered.create_topic("t", 4);
    start_load(&powered, 4).finish();
    // An unfinished copy must go too. The rate holds back only the bytes in a segment's file.
    wait_for_tails(&powered.data(1).join("a"), DEADLINE);
    set_config(&powered, RATE, 1);
    ask_move(&powered, listed(&powered, "a", false).expect("an answer")[0], "b");
    wait_for("a move has begun", DEADLINE, || (on_disk(&powered, "t").len() == 5).then_some(()));
    let old = on_disk(&powered, "t");
    powered.cluster.cli(1, &["topic", "delete", "seen"]).assert_ok("a deletion");
    powered.kill(1);
    powered.cut(1, Policy::Random { seed: 1 });
    wait_for("the topic is deleted and made again", DEADLINE, || {
        let _ = powered.cluster.cli(2, &["topic", "delete", "t"]);
        powered
            .cluster
            .cli(2, &["topic", "create", "t", "--partitions", "4", "--replication-factor", "3"])
            .ok()
            .then_some(())
    });
    powered.environment = vec![
        ("HIGHWATER_KAFKA_HIGHWATER_STRAY_RETENTION_MS", "0"),
        ("HIGHWATER_KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS", "200"),
    ];
    powered.start(1, Under::Shim);
    powered.wait_in_sync("t");
    wait_for("only the folders of the new topic are left", DEADLINE, || {
        let found = on_disk(&powered, "t");
        (on_disk(&powered, "seen").is_empty() && found.len() == 4 && !found.iter().any(|path| old.contains(path)))
            .then_some(())
    });
    assert!(read_all(&powered.cluster.bootstrap(), "t", 4).is_empty());
}
