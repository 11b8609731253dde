//! The parts of a node on which the chart's rolling updates rely: the wait for DNS caches, and the check of peers.

use crate::support::leaders::{partitions, wait_in_sync};
use crate::support::metrics::get;
use crate::support::{Cluster, HIGHWATER, run, wait_for};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(60);

#[test]
fn a_restarted_broker_stays_hidden_while_caches_may_be_stale_unless_it_is_needed() {
    let cluster = Cluster::start("dns-caches", 3, &["highwater.dns.cache.ms=600000"]);
    cluster.create_topic("orders", 3, 3, &[]);
    wait_in_sync(&cluster, "orders");
    cluster.stop(3);
    std::thread::scope(|scope| {
        // The command returns when the node is ready.
        scope.spawn(|| cluster.start_node(3));
        let readiness = || get(&cluster, 3, "/readyz/bootstrap").map(|(_, body)| body).unwrap_or_default();
        wait_for("the node says why it waits", DEADLINE, || readiness().contains("DNS caches no longer").then_some(()));
        // These commits give an unfenced broker the time to join the ISRs.
        for topic in ["a", "b", "c"] {
            cluster.create_topic(topic, 1, 2, &[]);
        }
        let states = partitions(&cluster, "orders").expect("the partitions");
        assert!(states.iter().all(|(leader, in_sync)| *leader != 3 && *in_sync == 2), "{states:?}");
        assert!(readiness().contains("DNS caches no longer"));
        cluster.kill(2);
    });
    let takes_records = || partitions(&cluster, "orders").filter(|states| states.iter().all(|state| state.1 == 2));
    wait_for("the waiting broker replaces the dead one", DEADLINE, takes_records);
}

#[test]
fn a_stopping_broker_refuses_clients_for_a_while_if_its_address_ends_with_it() {
    let cluster = Cluster::start("last-calls", 1, &["highwater.dns.cache.ms=1"]);
    // The port closes after this moment, so a slow machine can only lengthen the measured time.
    let mut last_open = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.stop(1));
        wait_for("the port closes", DEADLINE, || {
            let now = Instant::now();
            let is_open = TcpStream::connect(("127.0.0.1", cluster.kafka_port(1))).is_ok();
            if is_open {
                last_open = now;
            }
            (!is_open).then_some(())
        });
    });
    assert!(last_open.elapsed() >= Duration::from_secs(3), "the process ended after {:?}", last_open.elapsed());
    assert!(cluster.log(1).contains("stopped cleanly"));
}

#[test]
fn a_check_with_peers_refuses_tls_settings_that_the_running_nodes_do_not_accept() {
    let cluster = Cluster::reserve("check-peers", 1);
    cluster.dev(&["--nodes", "1", "--port", &cluster.port.to_string(), "--secure", "--detach"]).assert_ok("dev");
    let file = cluster.node_dir(1).join("highwater.toml");
    let check = |more: &[&str]| run(HIGHWATER, &[&["config", "check", &file.to_string_lossy()], more].concat());
    assert!(!check(&["--peers"]).assert_ok("the same settings").stdout().contains("unchecked"));
    let without_tls = ["--set", "tls.between_nodes=accept", "--peers"];
    check(&without_tls[..2]).assert_ok("a check without peers");
    let refused = check(&without_tls);
    assert!(!refused.ok() && refused.stdout().contains("could not call the running nodes"), "{}", refused.stdout());
    cluster.kill(1);
    assert!(check(&without_tls).assert_ok("a check of a stopped cluster").stdout().contains("unchecked"));
}
