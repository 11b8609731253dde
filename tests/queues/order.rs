//! Back-off and order by key, with raw requests, and how operators see the records that wait.

use super::*;
use crate::security::fixture::{Connection, produce_request};
use crate::share::member::*;
use crate::share::queue::{Queue, start_cluster};
use highwater::records::batch::batches;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use std::time::Instant;

fn leader(cluster: &Cluster) -> u16 {
    leaders::partitions(cluster, "jobs").expect("the topic")[0].0 as u16
}

/// Kills the leader, and returns a new member at the next one.
fn fail_over(cluster: &Cluster, queue: &mut Queue, id: &str) -> Member {
    let killed = leader(cluster);
    cluster.kill(killed);
    cluster.start_node(killed);
    leaders::wait_in_sync(cluster, "jobs");
    queue.broker = format!("127.0.0.1:{}", cluster.kafka_port(leader(cluster)));
    Member::join(queue, id)
}

#[test]
fn deferred_records_wait_across_a_failover_and_hold_up_no_others() {
    let cluster = start_cluster("backoff", 3, &["auto.leader.rebalance.enable=false"]);
    let mut queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.backoff.ms=600000");
    queue.send(0..6_000);
    let mut member = Member::join(&queue, "first");
    // Three times the limit of locks are deferred, in a state that is stored in patches.
    for _ in 0..6 {
        let first = member.take(1_000)[0].0;
        member.settle(first..first + 1_000, RELEASE);
    }
    queue.send(6_000..6_002);
    assert_eq!(member.take_in_mode(BATCH_OPTIMIZED, 1), [(6_000, 1)], "librdkafka asks like this");
    assert_eq!(member.take(10), [(6_001, 1)]);
    queue.configure("highwater.share.backoff.ms=1000");
    let group = &queue.group.clone();
    wait_for("the leader has the config", DEADLINE, || {
        (1..=3)
            .all(|node| cluster.cli(node, &["group", "config", "list", group]).stdout().contains(" 1000"))
            .then_some(())
    });
    let mut waits = Vec::new();
    for count in 2..4 {
        let released_at = Instant::now();
        member.settle(6_000..6_001, RELEASE);
        assert_eq!(member.take(10), [(6_000, count)]);
        waits.push(released_at.elapsed());
    }
    assert!(waits[0] >= Duration::from_millis(500) && waits[1] >= Duration::from_secs(1), "{waits:?}");
    member.settle(6_000..6_002, ACCEPT);

    let coordinator = leaders::coordinator(&cluster, group);
    cluster.kill(coordinator);
    cluster.start_node(coordinator);
    leaders::wait_in_sync(&cluster, "__consumer_offsets");
    leaders::wait_in_sync(&cluster, "jobs");
    let mut member = fail_over(&cluster, &mut queue, "second");
    queue.send(6_002..6_003);
    assert_eq!(member.take(1_000), [(6_002, 1)]);
    let described =
        wait_described(&cluster, group, "the age is known", |it| it["queue"]["oldest_deferred_ms"].is_i64());
    assert_eq!((&described["queue"]["deferred"], &described["queue"]["waiting"]), (&json!(6_000), &json!(0)));
    wait_for_metric(&cluster, "highwater_share_deferred_records", 6_000.0);

    queue.configure("highwater.share.deferred.max=6000");
    queue.send(6_003..6_004);
    wait_for_finding(&cluster, "takes no new records of jobs-0");
    member.assert_gets_nothing();
    wait_for_console(&cluster, "group?group=jobs:workers", "take no new records");
}

#[test]
fn a_key_has_one_lock_through_retries_cut_connections_and_failovers() {
    let cluster = start_cluster("order", 3, &["auto.leader.rebalance.enable=false"]);
    let mut queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    let padding = "x".repeat(5_000);
    run(&cluster, &format!("for key in a a a a b b; do echo $key:{padding}; done | highwater produce jobs -k :"));
    let mut first = Member::join(&queue, "first");
    assert_eq!(first.take_all(2), [(0, 1), (4, 1)]);
    first.assert_gets_nothing();
    let group = &queue.group.clone();
    let described = wait_described(&cluster, group, "a key blocks", |it| it["queue"]["blocker"]["key"] == "a");
    assert_eq!((&described["queue"]["blocked"], &described["queue"]["blocker"]["blocked"]), (&json!(4), &json!(3)));
    assert!(run(&cluster, &format!("highwater group describe {group}")).contains("the key 'a' blocks 3"));
    wait_for_console(&cluster, "group?group=jobs:workers", "blocks the most records: 3");
    first.settle(0..1, RELEASE);
    assert_eq!(first.take(10), [(0, 2)]);
    first.settle(0..1, ACCEPT);
    let response = wait_for("the next record of the key", DEADLINE, || {
        Some(first.fetch(&first.fetch_request(10, &[]), BATCH_OPTIMIZED, false)).filter(|it| !acquired(it).is_empty())
    });
    let sent = response.responses[0].partitions[0].records.clone().expect("records");
    let counts: Vec<i32> = batches(&sent).map(|batch| batch.unwrap().header.record_count).collect();
    assert!(acquired(&response) == [(1, 1)] && counts[0] <= 2, "the batch is cut: {counts:?}");

    // The lock of key b has ten minutes left, and that of key a three seconds. Renewed locks outlast their member.
    assert_eq!(first.acknowledge_version_2(&[(4, 4, &[RENEW])], true), Ok(()));
    queue.configure("share.record.lock.duration.ms=3000");
    let renewed_at = wait_for("the leader has the config", DEADLINE, || {
        let response = first.fetch(&first.fetch_request(0, &[]), RECORD_LIMIT, false);
        (response.acquisition_lock_timeout_ms == 3_000).then(Instant::now)
    });
    assert_eq!(first.acknowledge_version_2(&[(1, 1, &[RENEW])], true), Ok(()));
    queue.configure("share.record.lock.duration.ms=600000");
    first.leave();
    let mut second = fail_over(&cluster, &mut queue, "second");
    // The delivery counts only if its lock has expired before the failover.
    assert!(matches!(second.take(10)[..], [(1, 1 | 2)]));
    assert!(renewed_at.elapsed() >= Duration::from_secs(3));
    second.assert_gets_nothing();

    queue.configure("highwater.share.order=none");
    assert_eq!(second.take_all(3), [(2, 1), (3, 1), (5, 1)]);
}

#[test]
fn a_new_leader_waits_for_a_locked_record_whose_key_it_cannot_read() {
    let cluster = start_cluster("order-gone", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    queue.configure("share.record.lock.duration.ms=6000");
    run(&cluster, "printf 'a:1\\na:2\\n' | highwater produce jobs -k :");
    let (mut first, began) = (Member::join(&queue, "first"), Instant::now());
    assert_eq!(first.take(10), [(0, 1)]);
    run(&cluster, "highwater topic purge jobs --partition 0 --before-offset 1 --yes");
    cluster.kill_and_start_all();
    assert_eq!(Member::join(&queue, "second").take(10), [(1, 1)]);
    assert!(began.elapsed() >= Duration::from_secs(6));
}

#[test]
fn one_fetch_brings_the_records_of_all_partitions_and_a_long_job_keeps_its_connection() {
    let cluster = Cluster::start("wide-fetch", 1, &["offsets.topic.num.partitions=1", "connections.max.idle.ms=2000"]);
    cluster.create_topic("jobs", 40, 1, &[]);
    let queue = Queue::open(&cluster.bootstrap(), "jobs");
    queue.configure("share.record.lock.duration.ms=21600000");
    let _other = Member::join_for(&queue, "other", 0);
    // A stalling machine may cut a fetch short, but not all of them.
    let mut rounds = 0;
    let mut member = wait_for("one fetch has 40 records", DEADLINE, || {
        (0..40).for_each(|partition| queue.send_to(partition, 1, 0..1));
        rounds += 1;
        let mut member = Member::join_for(&queue, "worker", 0);
        let mut request = member.fetch_request(1_000, &[]).with_max_wait_ms(5_000);
        let first = request.topics[0].partitions[0].clone();
        request.topics[0].partitions = (0..40).map(|index| first.clone().with_partition_index(index)).collect();
        let response = member.fetch(&request, BATCH_OPTIMIZED, false);
        assert!(rounds < 20 && response.acquisition_lock_timeout_ms == 21_600_000);
        let with_records = response.responses[0].partitions.iter().filter(|it| !it.acquired_records.is_empty());
        (with_records.count() == 40).then_some(member)
    });
    assert!(Connection::open(&cluster.bootstrap()).is_closed(), "a later idle connection ends");
    member.settle(rounds - 1..rounds, ACCEPT);
}

#[test]
fn a_batch_that_is_too_large_to_open_keeps_its_order_and_can_be_revived() {
    let cluster = start_cluster("order-large", 1, &["group.initial.rebalance.delay.ms=0"]);
    cluster.create_topic("jobs", 1, 1, &["max.message.bytes=2000000"]);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    let queue = Queue::open(&cluster.bootstrap(), "jobs");
    queue.configure("highwater.share.order=key");
    queue.configure("errors.deadletterqueue.topic.name=dlq.jobs");
    let mut batch = BatchBuilder::new().compression(Compression::Zstd);
    for key in [b"a", b"a", b"b"] {
        batch.append(0, Some(key), Some(&vec![0; 22 << 20]), &[]);
    }
    Connection::open(&cluster.bootstrap()).call(9, &produce_request("jobs", batch.build().unwrap()));
    let mut first = Member::join(&queue, "first");
    assert_eq!(first.take_all(2), [(0, 1), (2, 1)]);
    first.settle(0..1, RELEASE);
    first.settle(2..3, REJECT);
    wait_for_letters(&cluster, &queue.group, 1);
    cluster.kill_and_start_all();
    let mut second = Member::join(&queue, "second");
    assert_eq!(second.take(10), [(0, 2)]);
    assert_eq!(json_of(&cluster, "group redrive jobs:workers --revive --execute")["job"]["revived"], 1);
    assert_eq!(second.take(10), [(2, 1)]);
}

#[test]
fn a_lock_without_a_worker_is_shown_and_can_be_shortened() {
    let sessions = ["group.share.session.timeout.ms=6000", "group.share.min.session.timeout.ms=6000"];
    let cluster = start_cluster("order-orphan", 1, &sessions);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    run(&cluster, "printf 'a:1\\na:2\\n' | highwater produce jobs -k :");
    assert_eq!(Member::join(&queue, "first").take(10), [(0, 1)]);
    // No member fetches from the new leaders.
    cluster.kill_and_start_all();
    wait_for_finding(&cluster, "without a worker");
    assert!(run(&cluster, "highwater group describe jobs:workers").contains("no worker can acknowledge it"));
    wait_for_console(&cluster, "group?group=jobs:workers", "No worker can acknowledge it");

    run(&cluster, "highwater topic purge jobs --partition 0 --before-offset 1 --yes");
    cluster.kill_and_start_all();
    wait_for_finding(&cluster, "a locked record was deleted");
    wait_for_metric(&cluster, "highwater_share_stalled_partitions", 1.0);
    wait_for_console(&cluster, "group?group=jobs:workers", "a locked record was deleted");

    queue.configure("share.record.lock.duration.ms=1000");
    wait_for_metric(&cluster, "highwater_share_stalled_partitions", 0.0);
    queue.configure("share.record.lock.duration.ms=600000");
    assert_eq!(Member::join(&queue, "second").take(10), [(1, 1)]);
}

#[test]
fn records_that_were_deferred_before_the_order_was_turned_on_keep_it() {
    let cluster = start_cluster("order-late", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.backoff.ms=600000");
    run(&cluster, "seq -f a:%g 4 | highwater produce jobs -k :");
    let mut member = Member::join(&queue, "first");
    member.take_all(4);
    member.settle(0..4, RELEASE);
    queue.configure("highwater.share.order=key");
    let described = wait_described(&cluster, &queue.group, "a key blocks", |it| it["queue"]["blocker"]["offset"] == 0);
    assert_eq!((&described["queue"]["deferred"], &described["queue"]["blocked"]), (&json!(1), &json!(3)));
}

#[test]
fn a_fetch_that_waits_while_the_order_is_turned_on_keeps_it() {
    let cluster = start_cluster("order-waiting", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    let [mut waits, mut other] = ["waits", "other"].map(|id| Member::join(&queue, id));
    waits.assert_gets_nothing();
    waits.connection.send(1, &waits.fetch_request(10, &[]).with_max_wait_ms(60_000));
    other.assert_gets_nothing();
    queue.configure("highwater.share.order=key");
    let mut batch = BatchBuilder::new();
    (0..2).for_each(|_| batch.append(0, Some(b"a"), None, &[]));
    Connection::open(&cluster.bootstrap()).call(9, &produce_request("jobs", batch.build().unwrap()));
    let taken = acquired(&waits.connection.receive::<kafka_protocol::messages::ShareFetchRequest>(1).unwrap());
    assert_eq!(if taken.is_empty() { other.take(10) } else { taken }, [(0, 1)]);
}

#[test]
fn a_new_leader_gives_locked_records_to_their_workers_and_counts_no_delivery() {
    let cluster = start_cluster("order-resume", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    run(&cluster, "printf 'a:1\\nb:1\\nc:1\\n' | highwater produce jobs -k :");
    let [mut stays, mut closes] = ["stays", "closes"].map(|id| Member::join(&queue, id));
    assert_eq!((stays.take(1), closes.take(1)), (vec![(0, 1)], vec![(1, 1)]));
    cluster.kill_and_start_all();
    let mut other = Member::join(&queue, "other");
    assert_eq!(other.take(10), [(2, 1)]);
    run(&cluster, "echo d:1 | highwater produce jobs -k :");
    let mut stays = Member::join(&queue, "stays");
    assert_eq!((stays.take(1), stays.take(1)), (vec![(0, 1)], vec![(3, 1)]));
    closes.leave();
    assert_eq!(other.take(10), [(1, 1)]);
    assert_eq!(Member::join(&queue, "stays").take_all(2), [(0, 2), (3, 2)], "a new connection costs a delivery");
}

#[test]
fn an_acknowledgement_for_a_former_leader_is_no_invalid_request() {
    let cluster = start_cluster("late-ack", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.send(0..3);
    let mut before = Member::join(&queue, "worker");
    before.take_all(3);
    cluster.kill_and_start_all();
    let mut after = Member::join(&queue, "worker");
    assert_eq!(after.take(1), [(0, 1)]);
    assert_eq!(after.acknowledge(&[(2, 2, &[ACCEPT])]), Err(kafka_protocol::ResponseError::InvalidRecordState));
}

#[test]
fn a_broken_connection_on_the_last_delivery_keeps_the_key_locked() {
    let cluster = start_cluster("order-last", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    queue.configure("share.delivery.count.limit=2");
    run(&cluster, "printf 'a:1\\na:2\\nb:1\\n' | highwater produce jobs -k :");
    for delivery in [(0, 1), (0, 2), (2, 1)] {
        assert_eq!(Member::join(&queue, "worker").take(1), [delivery]);
    }
    let mut other = Member::join(&queue, "other");
    other.assert_gets_nothing();
    queue.configure("share.record.lock.duration.ms=3000");
    assert_eq!(other.take(1), [(1, 1)]);
}

#[test]
fn a_new_coordinator_knows_that_the_holder_of_a_lock_has_left() {
    let cluster = start_cluster("order-left", 1, &[]);
    let queue = Queue::create(&cluster, "jobs");
    queue.configure("highwater.share.order=key");
    run(&cluster, "echo a:1 | highwater produce jobs -k :");
    let mut closes = Member::join(&queue, "closes");
    assert_eq!(closes.take(1), [(0, 1)]);
    let _stays = Member::join(&queue, "stays");
    queue.heartbeat(&queue.join_request("closes").with_member_epoch(-1)).expect("the member leaves");
    cluster.kill_and_start_all();
    assert_eq!(Member::join(&queue, "other").take(1), [(0, 1)]);
}
