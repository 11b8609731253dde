//! Kills leaders and coordinators with SIGKILL. No confirmed record comes again, and no other record is lost.

use super::member::*;
use super::queue::{Queue, start_cluster};
use super::worker::Worker;
use crate::security::fixture::DEADLINE;
use crate::support::leaders::{self, wait_in_sync};
use crate::support::load::Load;
use crate::support::{Cluster, wait_for};
use kafka_protocol::messages::ShareFetchRequest;
use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Leaders stay where a failover has put them.
const STEADY_LEADERS: &str = "auto.leader.rebalance.enable=false";

fn address(cluster: &Cluster, node: u16) -> String {
    format!("127.0.0.1:{}", cluster.kafka_port(node))
}

/// Kills a node, and waits until the queue's broker knows the successors.
fn kill(cluster: &Cluster, node: u16, queue: &mut Queue, partition: i32) {
    cluster.kill(node);
    queue.broker = address(cluster, node % 3 + 1);
    wait_for("other nodes lead", DEADLINE, || {
        (![queue.leader(partition), queue.coordinator()].contains(&address(cluster, node))).then_some(())
    });
}

fn restart(cluster: &Cluster, node: u16, topic: &str) {
    cluster.start_node(node);
    wait_in_sync(cluster, topic);
    wait_in_sync(cluster, "__consumer_offsets");
}

#[test]
fn the_state_of_each_record_outlives_the_coordinator_the_leader_and_all_nodes() {
    let cluster = start_cluster("share-state", 3, &[STEADY_LEADERS]);
    cluster.create_topic("jobs", 3, 3, &[]);
    let mut queue = Queue::open(&cluster.bootstrap(), "jobs");
    let partition = (0..3).find(|index| queue.leader(*index) != queue.coordinator()).expect("leaders are spread");
    queue.send_to(partition, 1, 0..10);
    let mut member = Member::join_for(&queue, "worker", partition);
    assert_eq!(member.take(8), deliveries(0..8, 1));
    assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT]), (2, 4, &[ACCEPT, REJECT, RELEASE])]), Ok(()));

    let coordinator = leaders::coordinator(&cluster, &queue.group);
    a_fetch_outlasts_a_slow_write(&cluster, coordinator, &queue.for_group("patient"), partition);
    kill(&cluster, coordinator, &mut queue, partition);
    member.settle(6..7, ACCEPT);
    assert_eq!(member.take_all(3), [(4, 2), (8, 1), (9, 1)], "the leader has kept its locks");
    let heartbeat = queue.join_request("worker").with_member_epoch(member.member_epoch);
    assert_eq!(queue.heartbeat(&heartbeat).err(), None, "the new coordinator knows the member");
    member.settle(9..10, ACCEPT);
    restart(&cluster, coordinator, "jobs");

    let leader = (1..=3).find(|node| address(&cluster, *node) == queue.leader(partition)).expect("a node");
    kill(&cluster, leader, &mut queue, partition);
    let mut member = Member::join_for(&queue, "worker", partition);
    let taken = member.take_all(5);
    assert_eq!(Vec::from_iter(taken.iter().map(|(offset, _)| *offset)), [1, 4, 5, 7, 8]);
    assert!(taken[1].1 >= 2, "the release of offset 4 still counts: {taken:?}");
    assert_eq!(member.acknowledge(&[(1, 1, &[ACCEPT]), (4, 4, &[ACCEPT]), (7, 7, &[REJECT])]), Ok(()));
    restart(&cluster, leader, "jobs");

    // The start now lies inside the batch (KAFKA-19954).
    cluster.kill_and_start_all();
    wait_in_sync(&cluster, "jobs");
    wait_in_sync(&cluster, "__consumer_offsets");
    let mut member = Member::join_for(&queue, "worker", partition);
    assert_eq!(Vec::from_iter(member.take_all(2).iter().map(|(offset, _)| *offset)), [5, 8]);
    member.assert_gets_nothing();
}

/// The leader must write to the coordinator before it delivers, and no later fetch could use that write.
fn a_fetch_outlasts_a_slow_write(cluster: &Cluster, coordinator: u16, queue: &Queue, partition: i32) {
    let mut member = Member::join_for(queue, "worker", partition);
    assert_eq!(member.take(1), [(0, 1)]);
    cluster.dev(&["pause", &coordinator.to_string()]).assert_ok("dev pause");
    // These pauses are the fault: the first ends the lease, and the second delays the write.
    std::thread::sleep(Duration::from_millis(150));
    member.connection.send(1, &member.fetch_request(1, &[]));
    let sent = Instant::now();
    std::thread::sleep(Duration::from_millis(700));
    cluster.dev(&["resume", &coordinator.to_string()]).assert_ok("dev resume");
    let response = member.connection.receive::<ShareFetchRequest>(1).expect("an answer");
    // Only a machine that stalls for all of the leader's patience leaves the fetch empty.
    assert!(!acquired(&response).is_empty() || sent.elapsed() >= Duration::from_secs(8), "{response:?}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn workers_go_on_while_leaders_and_coordinators_die() {
    let cluster = start_cluster("share-failover", 3, &[STEADY_LEADERS]);
    let mut workers = Worker::start_all(&cluster);
    cluster.create_topic("jobs", 3, 3, &[]);
    let queue = Queue::open(&cluster.bootstrap(), "jobs");
    let mut load = Load::start_slow(&cluster.bootstrap(), "jobs", 3, Duration::from_millis(100));
    let confirmed: Vec<[AtomicUsize; 3]> = workers.iter().map(|_| Default::default()).collect();
    let sent = OnceLock::new();
    let wait_for_progress = || {
        for count in confirmed.iter().flatten() {
            let target = count.load(Relaxed) + 10;
            wait_for("each worker goes on in each partition", DEADLINE, || {
                (count.load(Relaxed) >= target).then_some(())
            });
        }
    };
    std::thread::scope(|scope| {
        for (worker, confirmed) in workers.iter_mut().zip(&confirmed) {
            let (queue, sent) = (queue.for_group(worker.name), &sent);
            scope.spawn(move || work(worker, &queue, confirmed, sent));
        }
        wait_for_progress();
        // Each node leads one partition at first, and one of them coordinates all groups.
        let coordinator = leaders::coordinator(&cluster, "java");
        for node in [coordinator % 3 + 1, coordinator] {
            cluster.kill(node);
            wait_for_progress();
            restart(&cluster, node, "jobs");
        }
        sent.set(load.finish()).expect("set once");
    });
}

/// Works until the group has finished all records that were sent. Every seventh record is released once, so that the
/// stored state has gaps.
fn work(worker: &mut Worker, queue: &Queue, confirmed_counts: &[AtomicUsize; 3], sent: &OnceLock<u64>) {
    queue.configure("share.delivery.count.limit=10");
    worker.join(queue);
    let (mut accepted, mut confirmed, began) = (BTreeSet::new(), BTreeSet::new(), Instant::now());
    while sent.get().is_none_or(|sent| u64::try_from(queue.starts().iter().sum::<i64>()) != Ok(*sent)) {
        assert!(began.elapsed() < 3 * DEADLINE, "{} does not finish its records", worker.name);
        let records = worker.poll();
        if records.is_empty() {
            continue;
        }
        let returned: Vec<_> = records.iter().filter(|(value, _)| confirmed.contains(value)).collect();
        assert!(returned.is_empty(), "{} got confirmed records again: {returned:?}", worker.name);
        let is_released = |(value, count): &(u64, u16)| value % 7 == 0 && *count == 1;
        let types = Vec::from_iter(records.iter().map(|record| if is_released(record) { "release" } else { "accept" }));
        let is_confirmed = worker.try_acknowledge(&types.join(" ")) == "ok";
        for (value, _) in records.into_iter().filter(|record| !is_released(record)) {
            accepted.insert(value);
            if is_confirmed {
                confirmed.insert(value);
                confirmed_counts[usize::try_from(value % 3).expect("a partition")].fetch_add(1, Relaxed);
            }
        }
    }
    let lost: Vec<u64> = (0..*sent.get().expect("the load has ended")).filter(|n| !accepted.contains(n)).collect();
    assert!(lost.is_empty(), "{} never accepted {lost:?}", worker.name);
}
