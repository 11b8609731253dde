//! The verdict in a rolling restart, without a quorum, and on causes that the metadata does not show.

use super::{Alerts, DEADLINE, wait_for_verdict, wait_until_leading};
use crate::support::load::Load;
use crate::support::metrics::scrape;
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::views::{NO_VERDICT, Views, console_part};
use crate::support::{Cluster, HIGHWATER, have, leaders, wait_for};
use powercut::Fault;
use std::time::Duration;

#[test]
fn load_and_a_rolling_restart_raise_nothing_critical() {
    let cluster = Cluster::start("rolling-health", 3, &[]);
    cluster.create_topic("t", 6, 3, &[]);
    let load = Load::start_slow(&cluster.bootstrap(), "t", 6, Duration::from_millis(20));
    load.wait_acked_in(6, DEADLINE);
    wait_for_verdict(&cluster, "healthy", "");
    let (alerts, admins) = (Alerts::of(&cluster), [1, 2, 3].map(|node| cluster.admin(node)));
    std::thread::scope(|scope| {
        let rolling = scope.spawn(|| {
            for node in 1..=3 {
                cluster.stop(node);
                alerts.wait_for("HighwaterNodeDown", false);
                cluster.start_node(node);
                leaders::wait_in_sync(&cluster, "t");
            }
        });
        for admin in admins.iter().cycle().take_while(|_| !rolling.is_finished()) {
            let views = Views::read(HIGHWATER, admin);
            // The doctor is given only this node, and rightly complains while that is down.
            let from = usize::from(views.problems.starts_with("No node can examine"));
            assert!(!views.verdicts[from..].contains(&"critical".to_string()), "{admin}: {views:?}");
        }
    });
    wait_for_verdict(&cluster, "healthy", "");
    assert_eq!(scrape(&cluster, 1).unwrap()["highwater_recent_crashes"], 0.0);
}

#[test]
fn a_node_without_a_quorum_shows_the_others_as_unknown_and_vanished_targets_raise_an_alert() {
    let cluster = Cluster::start("unknown", 3, &[]);
    let alerts = Alerts::of(&cluster);
    cluster.create_topic("t", 3, 3, &[]);
    (2..=3).for_each(|node| drop(cluster.dev(&["pause", &node.to_string()])));
    (2..=3).for_each(|node| cluster.kill(node));
    wait_for("the page Brokers knows no state", DEADLINE, || {
        let html = console_part(&cluster.admin(1), "brokers", "brokers")?;
        (html.contains("broker-3") && !html.contains(">up<")).then_some(())
    });
    wait_for_verdict(&cluster, "critical", "no quorum");
    assert_eq!(cluster.cli(1, &["broker", "list"]).stdout().matches("unknown").count(), 3);
    let report = cluster.cli(1, &["doctor"]).stdout();
    assert!(report.lines().any(|line| line.starts_with("unknown, ") && line.contains("racks")), "{report}");
    assert!(!scrape(&cluster, 1).unwrap().contains_key("highwater_cluster_partitions_offline"));
    alerts.wait_for("HighwaterCritical", true);
    std::fs::write(cluster.dir.join("targets.json"), "[]").unwrap();
    cluster.kill(1);
    alerts.wait_for("HighwaterTargetsMissing", true);
    assert_eq!(
        Views::read(HIGHWATER, &cluster.admin(1)).verdicts,
        ["critical", NO_VERDICT, NO_VERDICT, NO_VERDICT, NO_VERDICT]
    );
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn one_log_that_refuses_records_and_a_full_listener_are_critical() {
    let mut powered = PowerCutCluster::new("one-log", 1);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 1);
    let mut logs = std::fs::read_dir(powered.data(1).join("partitions")).unwrap().flatten();
    let log = logs.find(|entry| entry.file_name().to_string_lossy().starts_with("t-0")).unwrap();
    powered.set_faults(1, &[Fault::Full { below: log.path(), bytes: 0 }]);
    let _load = Load::start_slow(&powered.cluster.bootstrap(), "t", 1, Duration::from_millis(20));
    wait_for_verdict(&powered.cluster, "critical", "Producers keep getting storage");
    powered.set_faults(1, &[]);
    wait_for_verdict(&powered.cluster, "healthy", "");
    powered.cluster.cli(1, &["broker", "config", "set", "1", "max.connections=1"]).assert_ok("broker config set");
    wait_for_verdict(&powered.cluster, "critical", "'plaintext' of broker 1 has reached max.connections");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn partitions_in_one_rack_and_a_broker_that_leads_all_are_found_and_mended_as_advised() {
    let cluster = Cluster::start_in("one-rack", 3, &[], &["a", "b", "a"]);
    cluster.create_topic("t", 30, 2, &[]);
    cluster.cli(1, &["topic", "reassign", "t", "--replicas", "1,3"]).assert_ok("topic reassign");
    wait_for_verdict(&cluster, "degraded", "All replicas lie in one rack for 30 partitions");
    for partition in 0..30 {
        let words =
            ["topic", "reassign", "t", "--no-wait", "--replicas", "2,1,3", "--partition", &partition.to_string()];
        cluster.cli(1, &words).assert_ok("topic reassign");
    }
    wait_until_leading(&cluster, 2, 30);
    wait_for_verdict(&cluster, "degraded", "Broker 2 leads 30 of its 30 partitions");
    cluster.cli(1, &["balance", "apply"]).assert_ok("balance apply");
    wait_for_verdict(&cluster, "healthy", "");
}

#[test]
fn a_disk_without_inodes_is_critical_before_a_segment_rolls() {
    if !have("unshare", &["-rm", "true"]) {
        return;
    }
    let mut powered = PowerCutCluster::new("inodes", 1);
    powered.start_on_mount(1, "tmpfs", "size=512m,nr_inodes=200");
    powered.create_topic("t", 1);
    wait_for_verdict(&powered.cluster, "healthy", "");
    let mut names = (0..).map(|number| powered.own_disk(1).join(format!("filler-{number}")));
    // The node may hold an inode for a moment, so fill again and again.
    wait_for("the canary fails", DEADLINE, || {
        names.find(|name| std::fs::write(name, "").is_err());
        let views = Views::read(HIGHWATER, &powered.cluster.admin(1));
        (views.agreed() == Some("critical") && views.problems.contains("A test record fails")).then_some(())
    });
}

/// Nodes with Kafka's authorizer and no admin tokens bind their admin ports to loopback.
#[test]
fn a_node_whose_admin_port_is_closed_to_the_others_is_examined_all_the_same() {
    let mut powered = PowerCutCluster::new("closed-admin", 2);
    let (config, admin) = (powered.cluster.node_dir(2).join("highwater.toml"), powered.cluster.admin(2));
    let advertised = format!("advertised = \"{admin}\"");
    let text = std::fs::read_to_string(&config).unwrap().replace(&advertised, &advertised.replace(".1:", ".2:"));
    std::fs::write(config, text).unwrap();
    powered.start_all(Under::Nothing);
    wait_for("both brokers take a replica", DEADLINE, || {
        let create = ["topic", "create", "t", "--partitions", "2", "--replication-factor", "2"];
        powered.cluster.cli(1, &create).ok().then_some(())
    });
    wait_for_verdict(&powered.cluster, "healthy", "");
    powered.cluster.cli(2, &["broker", "config", "set", "2", "max.connections.per.ip=1"]).assert_ok("config set");
    let _held = std::net::TcpStream::connect(("127.0.0.1", powered.cluster.kafka_port(2))).unwrap();
    wait_for("the doctor is refused, and the others warn", DEADLINE, || {
        let views = Views::read(HIGHWATER, &powered.cluster.admin(1));
        (views.verdicts[..2] == ["critical", "degraded"] && views.problems.contains("Broker 2 has refused"))
            .then_some(())
    });
}
