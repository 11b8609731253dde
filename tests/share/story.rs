//! Takes each client library through the life of records in a queue.

use super::member::{ACCEPT, Member};
use super::queue::{LONG_LOCKS, Queue, start_cluster};
use super::worker::{self, Worker};
use crate::support::Cluster;
use kafka_protocol::ResponseError::InvalidRecordState;
use std::process::Command;

fn play(name: &'static str, program: Option<Command>, steps: &[fn(&Cluster, &mut Worker)]) {
    let Some(program) = program else { return };
    let cluster = start_cluster(&format!("share-{name}"), 1, &[]);
    let mut worker = Worker::start(&cluster, name, program);
    steps.iter().for_each(|step| step(&cluster, &mut worker));
}

fn each_acknowledgement_has_its_effect(cluster: &Cluster, worker: &mut Worker) {
    let queue = Queue::create(cluster, "jobs");
    queue.configure("share.delivery.count.limit=3");
    queue.send(0..4);
    worker.join(&queue);
    assert_eq!(worker.take(), "0:1 1:1 2:1 3:1");
    worker.acknowledge("accept release reject accept");
    assert_eq!(queue.starts(), [1]);
    for delivery in ["1:2", "1:3"] {
        assert_eq!(worker.take(), delivery);
        worker.acknowledge("release");
    }
    assert_eq!(queue.starts(), [4], "the third delivery was the last");

    queue.configure("share.record.lock.duration.ms=300");
    queue.send(4..5);
    assert_eq!(worker.take(), "4:1");
    queue.configure(LONG_LOCKS);
    let mut other = Member::join(&queue, "other");
    assert_eq!(other.take(10), [(4, 2)], "the lock has timed out");
    assert_eq!(worker.try_acknowledge("accept"), format!("error {}", InvalidRecordState.code()));
    other.settle(4..5, ACCEPT);

    queue.send(5..6);
    assert_eq!(worker.take(), "5:1");
    other.assert_gets_nothing();
    worker.close();
    assert_eq!(other.take(10), [(5, 2)], "a member that closes releases its records");
    assert_eq!(queue.describe().expect("a group").members.len(), 1);
}

fn the_next_poll_accepts_whole_batches(cluster: &Cluster, worker: &mut Worker) {
    let queue = Queue::create(cluster, "implicit");
    queue.send(0..3);
    queue.send(3..5);
    worker.join_with(&queue, "implicit batch_optimized 2");
    assert_eq!(worker.take(), "0:1 1:1 2:1");
    assert_eq!(worker.take(), "3:1 4:1");
    queue.wait_for_start(3);
    worker.close();
}

fn a_record_limit_splits_batches_and_locks_are_renewed(cluster: &Cluster, worker: &mut Worker) {
    let queue = Queue::create(cluster, "limited");
    queue.send(0..5);
    worker.join_with(&queue, "explicit record_limit 2");
    assert_eq!(worker.take(), "0:1 1:1");
    worker.acknowledge("renew");
    let mut other = Member::join(&queue, "other");
    let rest = match other.take(1)[..] {
        [(2, 1)] => "3:1 4:1",
        // franz-go can start its next fetch in the moment before a poll returns.
        [(4, 1)] if worker.name == "franz-go" => "2:1 3:1",
        ref taken => panic!("the other member got {taken:?}"),
    };
    worker.acknowledge("accept");
    assert_eq!(queue.starts(), [2]);
    assert_eq!(worker.take(), rest);
    worker.close();
}

const STEPS: [fn(&Cluster, &mut Worker); 3] = [
    each_acknowledgement_has_its_effect,
    the_next_poll_accepts_whole_batches,
    a_record_limit_splits_batches_and_locks_are_renewed,
];

#[test]
fn java_works_through_a_queue() {
    play("java", worker::java(), &STEPS);
}

#[test]
fn franz_go_works_through_a_queue() {
    play("franz-go", worker::franz_go(), &STEPS);
}

/// librdkafka has neither a record limit nor renewals.
#[test]
fn librdkafka_works_through_a_queue() {
    play("librdkafka", worker::librdkafka(), &STEPS[..2]);
}

mod variants {
    use crate::support::programs;

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn java_4_4_works_through_a_queue() {
        super::play("java-4-4", programs::java_with_client("ShareWorker", "4.4.0"), &super::STEPS);
    }
}
