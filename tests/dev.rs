//! Uses `highwater dev` as a person does: starts, kills, pauses and stops nodes, and makes mistakes.

use crate::support::ports::Ports;
use crate::support::{Cluster, HIGHWATER, run, send_signal, wait_for};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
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
    send_signal("-INT", child.id()).assert_ok("kill -INT");
    std::thread::spawn(move || lines.for_each(drop));
    let status = wait_for("dev ended", DEADLINE, || child.try_wait().expect("waitable"));
    assert!(status.success(), "a clean stop: {status}");
    assert!(!is_running(pid));
}

/// A `highwater dev` for a test, with a temporary directory of its own. Dropping it kills the processes.
struct ForTest {
    dev: Child,
    parent: Child,
    described: Value,
}

impl ForTest {
    fn start(place: &Path, nodes: &str) -> ForTest {
        let parent = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat starts");
        let mut dev = Command::new(HIGHWATER)
            .args(["dev", "--nodes", nodes, "--port", "0", "--temporary", "--output", "json"])
            .args(["--parent", &parent.id().to_string()])
            .env("TMPDIR", place)
            .stdout(Stdio::piped())
            .spawn()
            .expect("dev starts");
        let mut line = String::new();
        BufReader::new(dev.stdout.take().expect("piped")).read_line(&mut line).expect("a line");
        ForTest { dev, parent, described: serde_json::from_str(&line).expect("the first line is JSON") }
    }

    fn text(&self, key: &str) -> &str {
        self.described[key].as_str().expect("a text")
    }

    fn pids(&self) -> Vec<u32> {
        let pid = |node: &Value| serde_json::from_value(node["pid"].clone()).expect("a pid");
        self.described["nodes"].as_array().expect("a list").iter().map(pid).collect()
    }

    fn act(&self, verb: &str, node: &str) -> Value {
        let finished = run(HIGHWATER, &["dev", verb, node, "--dir", self.text("dir"), "-o", "json"]);
        serde_json::from_str(&finished.assert_ok(verb).stdout()).expect("JSON")
    }
}

impl Drop for ForTest {
    fn drop(&mut self) {
        for child in [&mut self.dev, &mut self.parent] {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

#[test]
fn a_cluster_for_a_test_leaves_nothing_behind_when_the_test_is_killed() {
    let place = tempfile::tempdir().expect("a directory");
    let mut cluster = ForTest::start(place.path(), "3");
    assert_eq!(cluster.text("bootstrap").split(',').count(), 3);
    run(HIGHWATER, &["topic", "create", "orders", "--admin", cluster.text("admin")]).assert_ok("topic create");
    let mut pids = cluster.pids();
    assert_eq!(cluster.act("kill", "2"), json!({ "node": 2, "process": "stopped", "pid": pids[1] }));
    // The first group of a cluster needs the offsets topic, which must not wait for the dead node.
    let consume = ["60", HIGHWATER, "consume", "orders", "--group", "first", "--until-end"];
    let addresses = ["--admin", cluster.text("admin"), "--bootstrap", cluster.text("bootstrap")];
    run("timeout", &[&consume[..], &addresses].concat()).assert_ok("the first group");
    let started = cluster.act("start", "2");
    assert_eq!((&started["process"], &started["ready"]), (&json!("running"), &json!(true)));
    pids.push(serde_json::from_value(started["pid"].clone()).expect("a pid"));
    assert_eq!(cluster.act("pause", "3")["process"], "paused");

    cluster.parent.kill().expect("the parent is killed, and stays as a zombie");
    assert!(wait_for("dev ends", DEADLINE, || cluster.dev.try_wait().expect("a child")).success());
    assert!(!pids.iter().any(|pid| Path::new(&format!("/proc/{pid}")).exists()), "not even a zombie is left");
    assert_eq!(std::fs::read_dir(place.path()).expect("a directory").count(), 0);
}

#[test]
fn the_next_temporary_cluster_removes_only_the_directory_of_a_killed_one() {
    let place = tempfile::tempdir().expect("a directory");
    let (mut killed, idle) = (ForTest::start(place.path(), "2"), ForTest::start(place.path(), "1"));
    killed.act("pause", "2");
    idle.act("kill", "1");
    let last_port = idle.described["nodes"][0]["kafka_port"].as_u64().expect("a port") + 9;
    assert!(TcpListener::bind(format!("127.0.0.1:{last_port}")).is_err(), "the ports of a dead node stay reserved");

    killed.dev.kill().and_then(|()| killed.dev.wait()).expect("dev is killed");
    wait_for("its nodes die with it", DEADLINE, || (!killed.pids().into_iter().any(is_running)).then_some(()));
    let saved = format!("{}-saved", killed.text("dir"));
    run("cp", &["-a", killed.text("dir"), &saved]).assert_ok("the directory is still there");
    let _next = ForTest::start(place.path(), "1");
    assert_eq!([&killed, &idle].map(|one| Path::new(one.text("dir")).exists()), [false, true]);
    assert!(Path::new(&saved).exists(), "a copy under another name stays");
}

#[test]
fn a_fresh_cluster_keeps_its_port_and_only_a_new_one_forms_at_once() {
    let cluster = Cluster::start("dev-fresh", 1, &[]);
    let start = |options: &[&str]| {
        cluster.dev(&["stop"]).assert_ok("stop");
        let started = cluster.dev(&[&["--nodes", "1", "--detach", "-o", "json"], options].concat());
        let described: Value = serde_json::from_str(&started.assert_ok("dev").stdout()).expect("JSON");
        assert_eq!(described["bootstrap"], cluster.bootstrap());
        let command = std::fs::read_to_string(format!("/proc/{}/cmdline", described["nodes"][0]["pid"]));
        command.expect("the node runs").contains("--new-cluster")
    };
    assert!(start(&["--fresh"]), "serve gets --new-cluster");
    assert!(!start(&["--port", "0"]), "a wiped node of this cluster must wait for the calls of others");
}

#[test]
fn a_refused_start_removes_nothing() {
    let cluster = Cluster::start("dev-refused,fresh", 1, &[]);
    cluster.dev(&["stop"]).assert_ok("stop");
    std::fs::create_dir_all(cluster.dir.join("security/mine")).expect("a directory");
    assert_fails_with(&cluster.dev(&["--nodes", "1", "--detach", "--fresh", "--secure"]), &["is not empty"]);
    assert_fails_with(&cluster.dev(&["--nodes", "1", "--detach", "--fresh", "--disks", "1"]), &["commas"]);
    assert!(cluster.node_dir(1).join("data").exists());
}

#[test]
fn the_demo_prints_no_text_between_json() {
    let place = tempfile::tempdir().expect("a directory");
    let file = |name| std::fs::File::create(place.path().join(name)).expect("a file");
    let read = |name| std::fs::read_to_string(place.path().join(name)).expect("the output");
    let parent = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat starts");
    let dev = Command::new(HIGHWATER)
        .args(["dev", "--nodes", "1", "--port", "0", "--temporary", "--demo", "--output", "json"])
        .args(["--parent", &parent.id().to_string()])
        .env("TMPDIR", place.path())
        .stdout(file("out"))
        .stderr(file("err"))
        .spawn()
        .expect("dev starts");
    let _running = ForTest { dev, parent, described: Value::Null };
    wait_for("the demo reports", DEADLINE, || (read("out") + &read("err")).contains("/s  out ").then_some(()));
    let described: Value = serde_json::from_str(&read("out")).expect("standard output is JSON alone");
    assert_eq!(described["nodes"][0]["node"], 1);
}

#[test]
fn options_for_tests_are_refused_where_they_cannot_work() {
    assert_fails_with(&run(HIGHWATER, &["dev", "--temporary", "--detach"]), &["--temporary", "--detach"]);
    assert_fails_with(&run(HIGHWATER, &["dev", "--temporary", "--dir", "d"]), &["--temporary", "--dir"]);
    assert_fails_with(&run(HIGHWATER, &["dev", "--parent", "1", "--detach"]), &["--parent", "--detach"]);
    assert_fails_with(&run(HIGHWATER, &["dev", "--temporary", "--parent", "2147483647"]), &["no such process"]);
}
