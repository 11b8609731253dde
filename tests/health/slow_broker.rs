//! A broker that works, but far more slowly than its peers.

use super::{Alerts, DEADLINE, wait_for_verdict, wait_until_leading};
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::{get, sum};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{Cluster, leaders, wait_for};
use powercut::Fault;
use rustix::process::{Pid, Signal, kill_process};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(100);

/// Pauses a node again and again, until this is dropped.
struct Stutter(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Stutter {
    fn of(cluster: &Cluster, node: u16) -> Stutter {
        let (pid, (stop, stopped)) = (Pid::from_raw(cluster.pid(node).unwrap() as i32).unwrap(), mpsc::channel());
        let goes_on = move |ms| stopped.recv_timeout(Duration::from_millis(ms)) == Err(RecvTimeoutError::Timeout);
        let thread = thread::spawn(move || {
            while goes_on(60) {
                kill_process(pid, Signal::STOP).unwrap();
                goes_on(300);
                kill_process(pid, Signal::CONT).unwrap();
            }
        });
        Stutter(Some((stop, thread)))
    }
}

impl Drop for Stutter {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn wait_for_isr_size(cluster: &Cluster, topic: &str, size: usize) {
    wait_for(&format!("each partition of {topic} has {size} replicas in sync"), DEADLINE, || {
        leaders::partitions(cluster, topic)?.iter().all(|(_, in_sync)| *in_sync == size).then_some(())
    });
}

#[test]
fn a_pausing_broker_leaves_the_isrs_that_can_spare_it_and_stands_in_for_one_that_stops() {
    let cluster = Cluster::start("pausing-broker", 3, &[]);
    let alerts = Alerts::of(&cluster);
    cluster.create_topic("t", 6, 3, &[]);
    cluster.create_topic("pairs", 3, 2, &["min.insync.replicas=1"]);
    let mut load = Load::start_slow(&cluster.bootstrap(), "t", 6, PAUSE);
    load.wait_acked_in(6, DEADLINE);

    let stutter = Stutter::of(&cluster, 3);
    wait_for_isr_size(&cluster, "t", 2);
    wait_until_leading(&cluster, 3, 0);
    assert!(leaders::partitions(&cluster, "pairs").unwrap().iter().all(|(_, in_sync)| *in_sync == 2));
    wait_for_verdict(&cluster, "degraded", "Broker 3 is slow");
    alerts.wait_for("HighwaterBrokerSlow", false);
    wait_for("the metric names broker 3", DEADLINE, || {
        (sum(&cluster, &[3], "highwater_slow_follower")? == 1.0).then_some(())
    });
    assert!(get(&cluster, 3, "/readyz").unwrap().0.contains("200"));
    wait_for("can-stop names the slow broker and the remedy", DEADLINE, || {
        let refused = cluster.cli(1, &["broker", "can-stop", "2"]);
        assert!(!refused.ok());
        ["broker 3 is slow", "broker drain 2"].iter().all(|part| refused.stderr().contains(part)).then_some(())
    });

    cluster.stop(2);
    assert!(!cluster.log(2).contains("has not taken this one's place"));
    load.wait_acked_in(6, DEADLINE);
    cluster.start_node(2);
    wait_until_leading(&cluster, 3, 0);

    cluster.cli(1, &["broker", "config", "set", "default", "highwater.slow.follower.enable=false"]).assert_ok("config");
    wait_for_isr_size(&cluster, "t", 3);
    drop(stutter);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 6));
}

#[test]
fn a_broker_whose_syncs_are_slow_leaves_the_isrs_and_returns_when_it_is_well() {
    let mut powered = PowerCutCluster::new("slow-follower", 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 6);
    let mut load = Load::start_slow(&powered.cluster.bootstrap(), "t", 6, PAUSE);
    load.wait_acked_in(6, DEADLINE);
    powered.set_faults(2, &[Fault::SlowSync { below: powered.data(2).join("partitions"), ms: 150 }]);
    wait_for_verdict(&powered.cluster, "degraded", "Broker 2 is slow: it takes");
    wait_for_isr_size(&powered.cluster, "t", 2);
    wait_until_leading(&powered.cluster, 2, 0);

    powered.set_faults(2, &[]);
    wait_for_isr_size(&powered.cluster, "t", 3);
    wait_until_leading(&powered.cluster, 2, 2);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 6));
}
