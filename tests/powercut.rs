//! Cuts the power of real nodes. Acknowledged records and metadata must survive.

mod journal;
mod log_store;
mod many_logs;
mod slow_flushes;

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::wait_for;
use powercut::Policy;
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

/// Returns all files below a folder with their content, and all folders with `None`.
fn tree(folder: &Path) -> BTreeMap<String, Option<Vec<u8>>> {
    fn visit(folder: &Path, name: &str, found: &mut BTreeMap<String, Option<Vec<u8>>>) {
        for entry in fs::read_dir(folder).expect("a folder") {
            let entry = entry.expect("an entry");
            let name = format!("{name}/{}", entry.file_name().to_string_lossy());
            let is_dir = entry.path().is_dir();
            found.insert(name.clone(), (!is_dir).then(|| fs::read(entry.path()).expect("a file")));
            if is_dir {
                visit(&entry.path(), &name, found);
            }
        }
    }
    let mut found = BTreeMap::new();
    visit(folder, "", &mut found);
    found
}

fn assert_same(before: &BTreeMap<String, Option<Vec<u8>>>, after: &BTreeMap<String, Option<Vec<u8>>>) {
    let names = |tree: &BTreeMap<String, Option<Vec<u8>>>| tree.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(before), names(after));
    for (name, content) in before {
        assert!(*content == after[name], "{name} differs");
    }
}

/// Lets the node do some of everything: it creates, fills and deletes topics. Then kills it.
fn work(powered: &mut PowerCutCluster) {
    powered.create_topic("gone", 1);
    powered.create_topic("t", 2);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 2);
    load.wait_acked(500, DEADLINE);
    powered.cluster.cli(1, &["topic", "delete", "gone"]).assert_ok("topic delete");
    load.wait_acked(500, DEADLINE);
    load.finish();
    powered.kill(1);
}

/// Proves that the power-cut layer sees every call that changes a file. It ignores all syncs here, so a rewind must
/// undo everything that the node did.
#[test]
fn every_change_of_a_run_can_be_undone() {
    let mut powered = PowerCutCluster::new("undone", 1);
    powered.start(1, Under::Nothing);
    powered.create_topic("before", 2);
    powered.stop(1);
    let before = tree(&powered.data(1));
    powered.start(1, Under::ForgettingShim);
    work(&mut powered);
    assert!(tree(&powered.data(1)) != before);
    let rewound = powered.cut(1, Policy::DropAll);
    assert!(rewound.files > 3 && rewound.names > 5, "{rewound:?}");
    assert_same(&before, &tree(&powered.data(1)));
    powered.start(1, Under::Nothing);
    powered.wait_in_sync("before");
}

#[test]
fn a_cut_that_keeps_everything_changes_nothing() {
    let mut powered = PowerCutCluster::new("kept", 1);
    powered.start(1, Under::Shim);
    work(&mut powered);
    let before = tree(&powered.data(1));
    powered.cut(1, Policy::KeepAll);
    assert_same(&before, &tree(&powered.data(1)));
}

#[test]
fn a_power_cut_of_all_nodes_loses_nothing_that_was_acknowledged() {
    let mut powered = PowerCutCluster::new("all", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 3);
    load.wait_acked(300, DEADLINE);
    for policy in [Policy::DropAll, Policy::Random { seed: 1 }, Policy::Random { seed: 2 }] {
        (1..=3).for_each(|node| powered.kill(node));
        let rewound: Vec<_> = (1..=3).map(|node| powered.cut(node, policy)).collect();
        eprintln!("{policy:?}: {rewound:?}");
        assert!(rewound.iter().any(|rewound| rewound.unsynced_calls > 0), "some calls were not synced yet");
        powered.start_all(Under::Shim);
        load.wait_acked(300, DEADLINE);
    }
    load.finish();
    powered.wait_in_sync("t");
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 3));
}

/// Followers write large flushes past the page cache, and each such write repeats the last block of the one before.
#[test]
fn torn_direct_writes_lose_nothing_on_nodes_with_several_lanes() {
    let mut powered = PowerCutCluster::new("direct", 3);
    powered.environment.push(("HIGHWATER_KAFKA_HIGHWATER_DATA_THREADS", "16"));
    powered.start_all(Under::Shim);
    powered.create_topic("t", 12);
    let mut load = Load::start_with_large_records(&powered.cluster.bootstrap(), "t", 12);
    load.wait_acked(60, DEADLINE);
    for seed in 1..=2 {
        (1..=3).for_each(|node| powered.kill(node));
        (1..=3).for_each(|node| _ = powered.cut(node, Policy::Random { seed }));
        powered.start_all(Under::Shim);
        load.wait_acked(60, DEADLINE);
    }
    load.finish();
    powered.wait_in_sync("t");
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 12));
}

/// Returns the recovery point that partition 0 of a topic has stored.
fn recovery_point(data: &Path, topic: &str) -> Option<i64> {
    let folders = fs::read_dir(data.join("partitions")).expect("a folder").map(|entry| entry.expect("an entry").path());
    let name = format!("{topic}-0.");
    let of = |folder: &PathBuf| folder.file_name().is_some_and(|own| own.to_string_lossy().starts_with(&name));
    let text = fs::read_to_string(folders.into_iter().find(of)?.join("checkpoint")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("recovery_point ")?.parse().ok())
}

#[test]
fn a_power_cut_does_not_take_the_recovery_point_back() {
    let mut powered = PowerCutCluster::new("checkpoint", 1);
    powered.start(1, Under::Shim);
    powered.create_topic("before", 1);
    powered.cluster.create_topic("t", 1, 1, &["segment.bytes=16384"]);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 1);
    let data = powered.data(1);
    for more in 1..4 {
        let is_enough = |known: &i64| *known >= more * 500;
        let known = wait_for("segments are durable", DEADLINE, || recovery_point(&data, "t").filter(is_enough));
        // A renamed checkpoint file is visible before its folder is synced. The next checkpoint is written only after
        // that sync, so wait for it.
        wait_for("a later recovery point", DEADLINE, || recovery_point(&data, "t").filter(|next| *next > known));
        powered.kill(1);
        powered.cut(1, Policy::DropAll);
        let kept = recovery_point(&data, "t");
        assert!(kept >= Some(known), "a recovery point of {known} was lost: {kept:?}");
        powered.start(1, Under::Shim);
    }
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
}

#[test]
fn leaders_that_lose_their_power_under_load_lose_nothing() {
    let mut powered = PowerCutCluster::new("one", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 3);
    for round in 0..3 {
        load.wait_acked(200, DEADLINE);
        let leader = wait_for("a leader", DEADLINE, || Some(powered.partitions("t")?.first()?.0).filter(|id| *id > 0));
        let victim = u16::try_from(leader).expect("an id");
        powered.kill(victim);
        powered.cut(victim, Policy::Random { seed: round });
        load.wait_acked(200, DEADLINE);
        powered.start(victim, Under::Shim);
        powered.wait_in_sync("t");
    }
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 3));
}

/// Waits until the power-cut layer has killed the node. Fails if the node ends in any other way.
fn wait_cut(powered: &mut PowerCutCluster) {
    let signal = powered.wait_end(1).signal();
    assert_eq!(signal, Some(Signal::KILL.as_raw()), "the node ended by itself: {}", powered.log(1));
}

/// Starts the node. Returns true once it is ready, or false if its power was cut before.
fn comes_up(powered: &mut PowerCutCluster, under: Under) -> bool {
    let ready = |powered: &PowerCutCluster| powered.log(1).matches("telemetry::health: ready").count();
    let before = ready(powered);
    powered.start(1, under);
    let ended = wait_for("the node is ready, or its power is cut", DEADLINE, || {
        let ended = !powered.is_running(1);
        (ended || ready(powered) > before).then_some(ended)
    });
    if ended {
        wait_cut(powered);
    }
    !ended
}

fn policy(cut: u32) -> Policy {
    let cut = cut + number("POWERCUT_SEED", 0);
    match cut % 4 {
        0 => Policy::DropAll,
        1 => Policy::KeepAll,
        _ => Policy::Random { seed: u64::from(cut) },
    }
}

fn number(variable: &str, default: u32) -> u32 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// The tests cut the power at every n-th moment of a start. This is n.
fn stride() -> usize {
    number("POWERCUT_STRIDE", 7) as usize
}

#[test]
fn a_new_node_that_loses_its_power_while_it_starts_starts_again() {
    let mut powered = PowerCutCluster::new("first", 1);
    for moment in (1..).step_by(stride()) {
        let is_up = comes_up(&mut powered, Under::EndingShim(moment));
        if is_up {
            powered.kill(1);
        }
        powered.cut(1, policy(moment));
        assert!(comes_up(&mut powered, Under::Shim), "the node starts, because its power is not cut");
        powered.kill(1);
        if is_up {
            eprintln!("a first start has {moment} moments");
            assert!(moment > 20, "a start has more moments than this");
            break;
        }
        powered.forget(1);
        fs::remove_dir_all(powered.data(1)).expect("wiped");
    }
}

/// The number of moments to test. The default is more than a start has.
fn moments() -> u32 {
    number("POWERCUT_MOMENTS", 130)
}

#[test]
fn a_node_that_loses_its_power_while_it_starts_has_everything_when_it_starts_again() {
    let mut powered = PowerCutCluster::new("again", 1);
    powered.start(1, Under::Shim);
    powered.create_topic("before", 1);
    powered.cluster.create_topic("t", 2, 1, &["segment.bytes=16384"]);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 2);
    load.wait_acked(1_000, DEADLINE);
    powered.kill(1);
    powered.cut(1, Policy::Random { seed: 0 });
    // The load continues, so the node always reaches the wanted moment.
    for moment in (1..moments()).step_by(stride()) {
        powered.start(1, Under::EndingShim(moment));
        wait_cut(&mut powered);
        powered.cut(1, policy(moment));
    }
    assert!(comes_up(&mut powered, Under::Shim), "the node starts, because its power is not cut");
    load.wait_acked(100, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 2));
}

/// Compaction runs all the time here, so the power is cut at many moments of it: while new segments are written, while
/// they take the place of the old ones, and after that. `POWERCUT_STRIDE=1` leaves out no moment.
#[test]
fn a_compacted_log_keeps_the_latest_value_of_each_key_over_power_cuts() {
    const KEYS: u64 = 40;
    let mut powered = PowerCutCluster::new("compacted", 1);
    powered.environment = vec![("HIGHWATER_KAFKA_LOG_CLEANER_BACKOFF_MS", "10")];
    powered.start(1, Under::Shim);
    powered.create_topic("before", 1);
    let configs = ["cleanup.policy=compact", "segment.bytes=4096", "min.cleanable.dirty.ratio=0.01"];
    powered.cluster.create_topic("t", 1, 1, &configs);
    let mut load = Load::start_with_keys(&powered.cluster.bootstrap(), "t", KEYS);
    load.wait_acked(2_000, DEADLINE);
    powered.kill(1);
    for (round, moment) in (0..).zip((300..648).step_by(number("POWERCUT_STRIDE", 29).max(1) as usize)) {
        powered.cut(1, policy(round));
        // A start has fewer moments than that, so the node is at work.
        powered.start(1, Under::EndingShim(moment));
        wait_cut(&mut powered);
    }
    powered.cut(1, Policy::DropAll);
    powered.start(1, Under::Shim);
    load.wait_acked(2_000, DEADLINE);
    let sent = load.finish();
    let number = |text: &[u8]| String::from_utf8_lossy(text).parse::<u64>().expect("a number");
    let expected: BTreeMap<u64, u64> = (sent - KEYS..sent).map(|value| (value % KEYS, value)).collect();
    // The producer's backlog arrives faster than it is compacted.
    wait_for("compaction has removed half of the records", DEADLINE, || {
        let records = read_all(&powered.cluster.bootstrap(), "t", 1);
        let latest: BTreeMap<u64, u64> =
            records.iter().map(|(_, _, key, value)| (number(key.as_ref().expect("a key")), number(value))).collect();
        assert_eq!(latest, expected);
        let offsets: BTreeSet<i64> = records.iter().map(|(_, offset, ..)| *offset).collect();
        assert_eq!(offsets.len(), records.len(), "each offset is read once");
        (records.len() < usize::try_from(sent).expect("small") / 2).then_some(())
    });
}
