//! Uses `highwater dev` as a person does: starts, kills, pauses and stops nodes, and makes mistakes.

use crate::support::ports::Ports;
use crate::support::{Cluster, HIGHWATER, run, wait_for};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(30);

fn assert_fails_with(finished: &crate::support::Finished, words: &[&str]) {
    let text = finished.stderr() + &finished.stdout();
    assert!(!finished.ok(), "{} should fail", finished.command);
    for word in words {
        assert!(text.contains(word), "the output of {} does not contain '{word}':\n{text}", finished.command);
    }
}

fn is_running(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn a_node_is_killed_paused_and_started_again_with_its_data() {
    let cluster = Cluster::start_for_failover("dev-verbs", 3, &[]);
    for file in ["pid", "log", "highwater.toml", "data"] {
        assert!(cluster.node_dir(2).join(file).exists(), "node-2/{file}");
    }
    cluster.create_topic("kept", 3, 3, &[]);
    let before = cluster.pid(2).expect("a pid");
    cluster.kill(2);
    wait_for("node 2 is gone", DEADLINE, || (!is_running(before)).then_some(()));
    let status = cluster.dev(&["status"]);
    status.assert_ok("status with a node missing");
    assert!(status.stdout().lines().count() >= 4, "the table has a row for each node:\n{}", status.stdout());
    cluster.start_node(2);
    let after = cluster.pid(2).expect("a pid");
    assert!(after != before && is_running(after));
    wait_for("node 2 knows the topic", DEADLINE, || {
        cluster.cli(2, &["topic", "list"]).stdout().contains("kept").then_some(())
    });
    cluster.dev(&["pause", "3"]).assert_ok("pause");
    wait_for("node 3 is paused", DEADLINE, || cluster.dev(&["status"]).stdout().contains("paused").then_some(()));
    cluster.dev(&["resume", "3"]).assert_ok("resume");
    wait_for("node 3 runs", DEADLINE, || (!cluster.dev(&["status"]).stdout().contains("paused")).then_some(()));
    assert_fails_with(&cluster.dev(&["kill", "9"]), &["9"]);
    cluster.dev(&["stop"]).assert_ok("stop");
    assert!(!is_running(after), "stop waits for the nodes");
}

#[test]
fn test_clusters_get_ports_of_their_own() {
    let (one, other) = (Ports::reserve(), Ports::reserve());
    assert!(one.first.abs_diff(other.first) >= 100, "{one:?} {other:?}");
    for port in [one.spare(), other.spare()] {
        assert!((1_024..32_768).contains(&port), "outgoing connections take port {port}");
    }
}

#[test]
fn error_messages_name_the_mistake() {
    let cluster = Cluster::start("dev-mistakes", 1, &[]);
    let (port, folder) = (cluster.port.to_string(), cluster.dir.to_str().expect("utf-8 path").to_string());
    let second = run(HIGHWATER, &["dev", "--nodes", "1", "--port", "1024", "--detach", "--dir", &folder]);
    assert_fails_with(&second, &[&folder]);
    let other = format!("{folder}-other");
    let taken = run(HIGHWATER, &["dev", "--nodes", "1", "--port", &port, "--detach", "--dir", &other]);
    assert_fails_with(&taken, &[&port]);
    let fresh = run(HIGHWATER, &["dev", "--nodes", "1", "--fresh", "--detach", "--dir", &folder]);
    assert_fails_with(&fresh, &[&folder]);
    let unknown = run(HIGHWATER, &["dev", "--nodes", "1", "--detach", "--dir", &other, "--set", "num.partition=3"]);
    assert_fails_with(&unknown, &["num.partitions"]);
    assert_fails_with(&run(HIGHWATER, &["dev", "status", "--dir", "/nowhere/at/all"]), &["/nowhere/at/all"]);
    assert_fails_with(&run(HIGHWATER, &["serve", "--config", "/nowhere.toml"]), &["/nowhere.toml"]);
    let _ = std::fs::remove_dir_all(&other);
    // No group has existed yet, so the offsets topic does not exist either.
    assert_fails_with(&cluster.cli(1, &["group", "describe", "nobody"]), &["there is no consumer group 'nobody'"]);
}

#[test]
fn ctrl_c_stops_every_node_of_a_cluster_in_the_foreground() {
    let cluster = Cluster::start("dev-ports", 1, &[]); // This cluster only reserves free ports, and is stopped at once.
    cluster.dev(&["stop"]).assert_ok("stop");
    let folder = cluster.dir.join("foreground");
    let port = cluster.port.to_string();
    let mut child = Command::new(HIGHWATER)
        .args(["dev", "--nodes", "1", "--port", &port, "--dir", folder.to_str().expect("utf-8 path")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("dev starts");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let ready = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains("bootstrap.servers")));
    assert!(ready.is_some(), "dev printed the address of the cluster");
    let pid: u32 = std::fs::read_to_string(folder.join("node-1/pid")).unwrap().trim().parse().unwrap();
    assert!(is_running(pid));
    run("kill", &["-INT", &child.id().to_string()]).assert_ok("kill -INT");
    std::thread::spawn(move || lines.for_each(drop));
    let status = wait_for("dev ended", DEADLINE, || child.try_wait().expect("waitable"));
    assert!(status.success(), "a clean stop: {status}");
    assert!(!is_running(pid));
}
