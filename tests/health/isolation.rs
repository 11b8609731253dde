//! Brokers without a quorum: clients leave one that was replaced, and can still read from the last one.

use super::DEADLINE;
use crate::support::metrics::{get, sum};
use crate::support::{Cluster, HIGHWATER, have, run, shell, wait_for};
use std::net::TcpStream;

fn cut_off(from: &str) {
    if have("unshare", &["-nm", "iptables", "-L"]) && have("python3", &["-c", "import confluent_kafka"]) {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/cut_off.py");
        // The nodes end with the namespace of their process ids.
        let arguments = ["-np", "--kill-child", "--mount-proc", "python3", script, HIGHWATER, from];
        run("unshare", &arguments).assert_ok("clients of a broker that is cut off");
    }
}

#[test]
fn clients_leave_a_broker_that_is_cut_off_from_all_nodes() {
    cut_off("all");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn clients_leave_a_broker_that_is_cut_off_from_the_controller() {
    cut_off("controller");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_client_that_comes_to_a_cut_off_broker_later_leaves_it() {
    cut_off("late");
}

/// Pauses or kills nodes 2 and 3. Node 1 has the only replica of the topic "t", with one record.
fn leave_one(fault: &str) -> Cluster {
    // The doctor of a node without a quorum judges only after the first ten seconds.
    let cluster = Cluster::start(&format!("last-after-{fault}"), 3, &["broker.session.timeout.ms=10000"]);
    cluster.create_topic("t", 1, 1, &[]);
    cluster.cli(1, &["topic", "reassign", "t", "--replicas", "1"]).assert_ok("topic reassign");
    shell(r#"echo kept | "$1" produce t --bootstrap "$2""#, &[HIGHWATER, &cluster.bootstrap()]).assert_ok("produce");
    for node in ["2", "3"] {
        cluster.dev(&[fault, node]).assert_ok(fault);
    }
    cluster
}

fn assert_readable(cluster: &Cluster) {
    if have("kcat", &["-V"]) {
        let address = format!("127.0.0.1:{}", cluster.kafka_port(1));
        let read = run("kcat", &["-C", "-b", &address, "-t", "t", "-c", "1"]);
        assert_eq!(read.assert_ok("kcat").stdout(), "kept\n");
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_last_broker_opens_again_while_the_others_are_silent() {
    let cluster = leave_one("pause");
    for is_closed in [true, false] {
        wait_for(&format!("closed: {is_closed}"), DEADLINE, || {
            let is_reported = sum(&cluster, &[1], "highwater_client_listeners_closed")? == 1.0;
            let is_refused = TcpStream::connect(("127.0.0.1", cluster.kafka_port(1))).is_err();
            let is_named = get(&cluster, 1, "/readyz")?.1.contains("client listeners are closed");
            ([is_reported, is_refused, is_named] == [is_closed; 3]).then_some(())
        });
        let report = cluster.cli(1, &["doctor"]).stdout();
        assert!(report.contains("quorum:") && !report.contains("CRITICAL  addresses"), "{report}");
    }
    assert_readable(&cluster);
}

#[test]
fn the_last_broker_stays_open_if_the_other_processes_have_ended() {
    let cluster = leave_one("kill");
    wait_for("node 1 has asked the others several times", DEADLINE, || {
        assert!(TcpStream::connect(("127.0.0.1", cluster.kafka_port(1))).is_ok());
        (sum(&cluster, &[1], "highwater_metadata_stale_seconds")? >= 15.0).then_some(())
    });
    assert_readable(&cluster);
}

/// A silent node slows the examination down, so the probe has only its last verdict.
#[test]
fn the_probe_repeats_no_verdict_from_before_the_loss_of_the_quorum() {
    let cluster = Cluster::start("old-verdict", 3, &[]);
    let page = |path| get(&cluster, 1, path).expect("a page");
    cluster.kill(3);
    wait_for("the cluster is degraded", DEADLINE, || page("/healthz/cluster").1.find("degraded"));
    cluster.dev(&["pause", "2"]).assert_ok("pause");
    wait_for("node 1 has no quorum", DEADLINE, || page("/readyz").1.find("majority"));
    let (head, verdict) = page("/healthz/cluster");
    assert!(head.starts_with("http/1.1 503"), "{verdict}");
}
