//! Brokers with a full, refusing or slow disk, and brokers that keep crashing.

use super::{Alerts, DEADLINE, wait_for_verdict, wait_until_leading};
use crate::recovery::json;
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::{get, scrape};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::views::Views;
use crate::support::{Cluster, HIGHWATER, leaders, wait_for};
use powercut::Fault;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(20);

/// A reserve above the disk's size leaves no room for records.
fn set_full(cluster: &Cluster, broker: &str, is_full: bool) {
    let reserve = format!("highwater.disk.reserve.bytes={}", if is_full { 1_i64 << 60 } else { -1 });
    cluster.cli(1, &["broker", "config", "set", broker, &reserve]).assert_ok("broker config set");
}

#[test]
fn a_broker_with_a_full_disk_leads_only_where_no_other_can_until_it_has_room() {
    let cluster = Cluster::start("full-leader", 3, &[]);
    let alerts = Alerts::of(&cluster);
    cluster.create_topic("t", 6, 3, &[]);
    let mut load = Load::start_slow(&cluster.bootstrap(), "t", 6, PAUSE);
    load.wait_acked_in(6, DEADLINE);
    set_full(&cluster, "2", true);
    wait_until_leading(&cluster, 2, 0);
    load.wait_acked_in(6, DEADLINE);
    wait_for_verdict(&cluster, "degraded", "of node 2 is full");
    alerts.wait_for("HighwaterDiskFull", false);

    cluster.create_topic("single", 3, 1, &[]);
    wait_for_verdict(&cluster, "critical", "of node 2 is full");
    assert!(leaders::partitions(&cluster, "single").unwrap().contains(&(2, 1)), "the only replica serves reads");

    set_full(&cluster, "2", false);
    wait_until_leading(&cluster, 2, 2);
    wait_for_verdict(&cluster, "healthy", "");
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 6));
}

#[test]
fn an_idle_cluster_with_all_disks_full_is_critical() {
    let cluster = Cluster::start("all-full", 3, &[]);
    let alerts = Alerts::of(&cluster);
    cluster.create_topic("t", 6, 3, &[]);
    set_full(&cluster, "default", true);
    wait_for_verdict(&cluster, "critical", "of node 3 is full");
    alerts.wait_for("HighwaterCritical", true);
    (1..=3).for_each(|broker| wait_until_leading(&cluster, broker, 2));
    assert!(cluster.cli(1, &["top", "--once"]).stdout().starts_with("critical: 3 of 3 brokers alive"));

    // All replicas are in sync, because nobody writes.
    set_full(&cluster, "1", false);
    set_full(&cluster, "2", false);
    wait_for_verdict(&cluster, "degraded", "of node 3 is full");
    assert!(cluster.cli(1, &["broker", "can-stop", "2"]).stderr().contains("would be below min.insync.replicas"));
    cluster.cli(1, &["broker", "can-stop", "3", "--wait", "1m"]).assert_ok("the full broker can stop");
}

#[test]
fn a_broker_is_not_drained_in_favour_of_one_that_refuses_records() {
    let cluster = Cluster::start("drain-to-full", 3, &[]);
    cluster.create_topic("t", 2, 2, &[]);
    cluster.cli(1, &["topic", "reassign", "t", "--replicas", "1,2"]).assert_ok("topic reassign");
    wait_for("both preferred replicas lead", DEADLINE, || {
        (leaders::partitions(&cluster, "t")? == [(1, 2), (2, 2)]).then_some(())
    });
    set_full(&cluster, "2", true);
    wait_until_leading(&cluster, 1, 2);
    for command in [&["broker", "drain", "1"][..], &["broker", "remove", "1", "--empty-only"]] {
        let refused = cluster.cli(1, command);
        assert!(refused.stderr().contains("repair or remove broker 2 first"), "{command:?}: {}", refused.stdout());
    }
    cluster.cli(1, &["broker", "remove", "2", "--empty-only"]).assert_ok("the advice works");
    cluster.cli(1, &["broker", "drain", "1", "--wait"]).assert_ok("broker drain");
}

/// The free space does not show an exhausted quota, and no client writes.
#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_canary_finds_a_disk_that_refuses_records_and_only_its_leaders_move() {
    let mut powered = PowerCutCluster::new("quota", 3);
    let (config, disks) =
        (powered.cluster.node_dir(2).join("highwater.toml"), ["a", "b"].map(|name| powered.data(2).join(name)));
    std::fs::write(&config, format!("log_dirs = {disks:?}\n{}", std::fs::read_to_string(&config).unwrap())).unwrap();
    powered.start_all(Under::Shim);
    powered.create_topic("t", 18);
    wait_until_leading(&powered.cluster, 2, 6);
    let leaders = powered.partitions("t").unwrap();
    let led_from = |disk: &std::path::Path| {
        let names = std::fs::read_dir(disk.join("partitions")).unwrap().flatten().map(|entry| entry.file_name());
        let numbers =
            names.filter_map(|name| name.to_str()?.strip_prefix("t-")?.split('.').next()?.parse::<usize>().ok());
        numbers.filter(|number| leaders[*number].0 == 2).count()
    };
    let busier = disks.iter().max_by_key(|disk| led_from(disk)).unwrap();
    powered.set_faults(2, &[Fault::Full { below: busier.clone(), bytes: 0 }]);
    wait_for_verdict(&powered.cluster, "degraded", &format!("A test record fails in {} of node 2", busier.display()));
    wait_until_leading(&powered.cluster, 2, 6 - led_from(busier));
    let moved = powered.cluster.cli(1, &["topic", "reassign", "t", "--replicas", "2", "--dry-run"]);
    assert!(moved.stderr().contains("all its replicas on failing disks"), "{}", moved.stdout());
    // This would be refused in the same way if it kept a copy on broker 2.
    powered.cluster.cli(1, &["topic", "reassign", "t", "--replication-factor", "1", "--dry-run"]).assert_ok("a plan");
    let elected = powered.cluster.cli(1, &["topic", "elect", "t"]);
    assert!(!elected.ok(), "{}", elected.stdout());

    powered.set_faults(2, &[]);
    std::fs::remove_dir_all(disks.iter().find(|disk| *disk != busier).unwrap().join("partitions/.canary")).unwrap();
    wait_until_leading(&powered.cluster, 2, 6);
    wait_for_verdict(&powered.cluster, "healthy", "");
}

#[test]
fn a_broker_with_a_far_slower_disk_hands_its_leaderships_over() {
    let mut powered = PowerCutCluster::new("slow-leader", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 6);
    powered.set_faults(2, &[Fault::SlowSync { below: powered.data(2).join("partitions"), ms: 2_000 }]);
    wait_until_leading(&powered.cluster, 2, 0);
    wait_for_verdict(&powered.cluster, "degraded", "of node 2, far longer than elsewhere");
    powered.set_faults(2, &[]);
    wait_until_leading(&powered.cluster, 2, 2);
}

#[test]
fn a_controller_with_a_far_slower_disk_gives_up_its_role() {
    let mut powered = PowerCutCluster::new("slow-controller", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 1);
    let slow = json(&powered.cluster, 1, "quorum describe")["leader"].as_u64().unwrap() as u16;
    let mut changes = 0_u64..;
    wait_for("the controller asks another voter to lead", DEADLINE, || {
        // The others must be ten times as fast, also on a busy machine. They would take a sudden long sync for silence.
        let number = changes.next().unwrap();
        let ms = (300 + 100 * number).min(900);
        powered.set_faults(slow, &[Fault::SlowSync { below: powered.data(slow).join("metadata"), ms }]);
        let change = format!("retention.ms={}", 1_000_000 + number);
        powered.cluster.cli(1, &["topic", "config", "set", "t", &change]);
        powered.cluster.log(slow).contains("this controller has a far slower disk").then_some(())
    });
    wait_for("another voter leads", DEADLINE, || {
        let is_changed = powered.cluster.cli(slow, &["topic", "config", "set", "t", "retention.ms=-1"]).ok();
        let described = powered.cluster.cli(slow, &["quorum", "describe", "-o", "json"]).stdout();
        let leader = serde_json::from_str::<serde_json::Value>(&described).ok()?["leader"].as_u64()?;
        (is_changed && leader != u64::from(slow)).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_broker_that_keeps_crashing_is_named_and_leads_only_after_it_has_stayed_up() {
    let cluster = Cluster::start("crash-loop", 3, &[]);
    let alerts = Alerts::of(&cluster);
    cluster.create_topic("t", 6, 3, &[]);
    for _ in 0..2 {
        cluster.kill(2);
        cluster.start_node(2);
    }
    cluster.kill(2);
    wait_for_verdict(&cluster, "degraded", "Node 2 has crashed, hung or been cut off 3 times");
    cluster.start_node(2);
    wait_for_verdict(&cluster, "degraded", "Node 2 has crashed 3 times");
    wait_until_leading(&cluster, 2, 2);
    assert!(cluster.log(2).contains("this broker keeps crashing"));
    assert_eq!(scrape(&cluster, 2).unwrap()["highwater_avoids_leading"], 0.0, "it leads before its time");
    alerts.wait_for("HighwaterNodeCrashing", false);
}

/// In page-cache mode the append blocks the only thread that serves clients, and the canary with it.
#[test]
fn a_broker_whose_disk_hangs_under_load_loses_its_leaderships() {
    hang_a_disk_under_load("page-cache", |cluster| {
        wait_for_verdict(cluster, "critical", "Broker 2 runs, but serves no requests");
    });
}

/// Synced appends stay in memory, so the broker goes on serving until one of them must reserve disk blocks.
#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_broker_whose_flushes_hang_under_load_loses_its_leaderships() {
    hang_a_disk_under_load("sync", |cluster| {
        wait_for("all views show trouble", DEADLINE, || {
            Views::read(HIGHWATER, &cluster.admin(1)).agreed().is_some_and(|verdict| verdict != "healthy").then_some(())
        });
    });
}

fn hang_a_disk_under_load(durability: &'static str, check_verdict: impl Fn(&Cluster)) {
    let mut powered = PowerCutCluster::new(&format!("frozen-{durability}"), 3);
    powered.environment.push(("HIGHWATER_KAFKA_HIGHWATER_DURABILITY", durability));
    powered.environment.push(("HIGHWATER_KAFKA_HIGHWATER_DATA_THREADS", "1"));
    powered.start_all(Under::Shim);
    powered.create_topic("t", 6);
    powered.cluster.create_topic("single", 3, 1, &[]);
    let mut load = Load::start_slow(&powered.cluster.bootstrap(), "t", 6, PAUSE);
    load.wait_acked_in(6, DEADLINE);
    powered.set_faults(2, &[Fault::Frozen { below: powered.data(2).join("partitions") }]);
    wait_until_leading(&powered.cluster, 2, 0);
    check_verdict(&powered.cluster);
    powered.set_faults(2, &[]);
    load.wait_acked_in(6, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 6));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_broker_whose_metadata_disk_hangs_loses_its_leaderships() {
    let mut powered = PowerCutCluster::new("frozen-metadata", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let cluster = &powered.cluster;
    let node: u16 = if json(cluster, 1, "quorum describe")["leader"] == 2 { 3 } else { 2 };
    let wait_for_leading = |wanted: bool| {
        wait_for(&format!("broker {node} leads: {wanted}"), DEADLINE, || {
            let leads = json(cluster, 1, "broker list")["brokers"][usize::from(node) - 1]["leaders"] != 0;
            (leads == wanted).then_some(())
        });
    };
    wait_for_leading(true);
    powered.set_faults(node, &[Fault::Frozen { below: powered.data(node).join("metadata") }]);
    set_full(cluster, "1", false);
    wait_for_leading(false);
    powered.set_faults(node, &[]);
    wait_for_leading(true);
}

#[test]
fn a_voter_whose_idle_metadata_disk_hangs_stands_in_for_no_other() {
    let mut powered = PowerCutCluster::new("idle-metadata", 3);
    powered.start_all(Under::Shim);
    let cluster = &powered.cluster;
    wait_for_verdict(cluster, "healthy", "");
    let (node, other) = if json(cluster, 1, "quorum describe")["leader"] == 2 { (3, "2") } else { (2, "3") };
    powered.set_faults(node, &[Fault::SlowSync { below: powered.data(node).join("metadata"), ms: 60_000 }]);
    wait_for("the other voter is needed", DEADLINE, || {
        let refusal = cluster.cli(1, &["broker", "can-stop", other]).stderr();
        refusal.contains("the metadata quorum would have no majority").then_some(())
    });
}

/// An idle disk that hangs counts as slow before its canary fails.
#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_hanging_disk_that_has_lost_its_leaderships_keeps_no_only_copy() {
    let mut powered = PowerCutCluster::new("frozen-idle", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    wait_until_leading(&powered.cluster, 2, 1);
    powered.set_faults(2, &[Fault::Frozen { below: powered.data(2).join("partitions/.canary") }]);
    wait_until_leading(&powered.cluster, 2, 0);
    let moved = powered.cluster.cli(1, &["topic", "reassign", "t", "--replicas", "2", "--dry-run"]);
    powered.set_faults(2, &[]);
    assert!(moved.stderr().contains("all its replicas on failing disks"), "{}{}", moved.stdout(), moved.stderr());
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_hanging_disk_is_not_trusted_when_its_broker_returns_from_a_fence() {
    let mut powered = PowerCutCluster::new("frozen-fenced", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let cluster = &powered.cluster;
    // A slow broker would stay out of the ISRs, and this test needs its replicas in them.
    cluster.cli(1, &["broker", "config", "set", "default", "highwater.slow.follower.enable=false"]).assert_ok("config");
    powered.set_faults(2, &[Fault::Frozen { below: powered.data(2).join("partitions/.canary") }]);
    wait_for_verdict(cluster, "degraded", "A test record fails");
    powered.signal(2, "-STOP");
    // Clients may ask broker 2, which at first still shows the metadata from before its pause.
    let wait_for_state = |state: &str| {
        wait_for(&format!("node 1 sees broker 2 {state}"), DEADLINE, || {
            let list = cluster.cli(1, &["broker", "list"]).stdout();
            list.lines().any(|line| line.split_whitespace().take(2).eq(["2", state])).then_some(())
        });
    };
    let plan = |replicas| cluster.cli(1, &["topic", "reassign", "t", "--replicas", replicas, "--dry-run"]);
    wait_for_state("fenced");
    let (alone, beside_another) = (plan("2"), plan("2,3"));
    // Each of these leaves an examination without facts of broker 2.
    assert!([1, 3].iter().all(|node| get(cluster, *node, "/healthz/cluster").is_some()));
    powered.signal(2, "-CONT");
    wait_for_state("alive");
    powered.wait_in_sync("t");
    let moved = plan("2");
    let stopped = cluster.cli(3, &["broker", "can-stop", "1"]);
    powered.set_faults(2, &[]);
    assert!(alone.stderr().contains("all its replicas on failing disks"), "{}{}", alone.stdout(), alone.stderr());
    assert!(beside_another.stdout().contains("Broker 2 is down"), "{}", beside_another.stdout());
    assert_eq!((moved.ok(), stopped.ok()), (false, false), "{}{}", moved.stdout(), stopped.stdout());
    assert!(moved.stderr().contains("all its replicas on failing disks"), "{}", moved.stderr());
    cluster.cli(1, &["broker", "can-stop", "1", "--wait", "1m"]).assert_ok("the disk works again");
}
