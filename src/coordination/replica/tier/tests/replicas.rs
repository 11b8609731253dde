//! Replicas that begin at the tiered end: new ones, those that were away, and those of a restored cluster.

use super::world::{World, request};
use crate::error::PartitionError;
use crate::testing::marker;
use highwater_ids::*;
use highwater_metadata::image::bucket::Ownership;
use highwater_platform::bucket::RequestErrorKind;
use highwater_platform::clock;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;

fn idempotent(sequence: i32) -> BatchBuilder {
    BatchBuilder::new().producer(ProducerId(5), ProducerEpoch(0), sequence)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn new_and_returning_replicas_copy_only_the_tail_and_know_the_producers() {
    for is_wiped in [true, false] {
        let mut world = World::new(&[]).await;
        world.produce(0..5).await;
        world.elect(1, &[1, 2], false);
        assert_eq!(world.append(idempotent(0), 5, "5", Some("5")).unwrap(), 5);
        world.produce(6..100).await;
        world.settle().await;
        if is_wiped {
            world.wipe(3);
            world.elect(1, &[1, 2], false);
        }
        world.fetch(3).await;
        world.step_locally(3).await.unwrap();
        world.fetch(3).await;
        let status = world.partition(3).status();
        assert_eq!((status.local_start, status.log_end), (world.entry().end(), Offset(100)));

        world.elect(3, &[1, 2, 3], false);
        world.replicate().await;
        assert_eq!(world.append(idempotent(0), 5, "5", Some("5")).unwrap(), 5, "the retry is a duplicate");
        world.assert_holds(0..100);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn replicas_keep_their_local_retention_and_fetch_it_if_the_bucket_fails() {
    let mut world = World::new(&[("local.retention.bytes", "-2")]).await;
    world.append(idempotent(0), 0, "0", Some("0")).unwrap();
    world.produce(1..100).await;
    world.settle().await;
    for (broker, failure) in [(2, Some(RequestErrorKind::Denied)), (3, None)] {
        world.client.set_failing(failure);
        world.wipe(broker);
        world.elect(1, &[1], false);
        world.fetch(broker).await;
        assert_eq!(world.step_locally(broker).await.is_err(), failure.is_some());
        world.fetch(broker).await;
    }
    world.elect(3, &[1, 2, 3], false);
    world.settle().await;
    let starts = [1, 2, 3].map(|broker| world.partition(broker).status().local_start);
    assert_eq!(starts, [Offset(0), Offset(0), world.entry().end()]);
    world.assert_holds(0..100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_fetch_counts_although_the_local_start_has_just_moved() {
    let mut world = World::new(&[]).await;
    world.elect(1, &[1, 2], false);
    world.produce(0..50).await;
    // Broker 3 gets the records, and has not fetched behind the last of them yet.
    while world.replica(3).end() < 50 {
        world.replica(3).fetch(world.replica(1)).await.unwrap();
    }
    world.settle().await;
    assert!((1..50).contains(&world.partition(1).status().local_start.0));
    world.replica(3).fetch(world.replica(1)).await.unwrap();
    assert!(world.partition(1).status().followers.contains(&(BrokerId(3), Some(Offset(50)))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_bucket_wins_after_an_unclean_election() {
    // The stale replica is shorter than the bucket, or has as many records of an older epoch.
    for lost_records in [0, 200] {
        let mut world = World::new(&[]).await;
        world.produce(0..10).await;
        (0..lost_records).for_each(|_| drop(world.append(BatchBuilder::new(), 0, "lost", None)));
        world.elect(2, &[2, 3], false);
        world.produce(10..100).await;
        world.settle().await;
        let end = world.entry().end().0;

        world.elect(1, &[1], true);
        assert!(matches!(world.partition(1).read(&request(0)), Err(PartitionError::NotLeader(_))));
        assert!(world.append(BatchBuilder::new(), 0, "early", None).is_err());
        world.settle().await;
        world.produce(end..150).await;
        world.fetch(2).await;
        world.elect(2, &[1, 2], false);
        world.settle().await;
        world.assert_holds(0..150);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_partition_begins_from_the_bucket_alone_and_ends_its_open_transactions() {
    let mut world = World::new(&[]).await;
    for sequence in 0..30 {
        world.append_in_transaction(7, sequence, "k", "aborted");
        world.append_in_transaction(8, sequence, "k", "committed");
    }
    world.end_transaction(7, Outcome::Abort);
    world.end_transaction(8, Outcome::Commit);
    world.replicate().await;
    for _ in 0..2 {
        let change = world.write().await.unwrap().unwrap();
        assert!(world.commit(1, change));
    }
    let end = world.entry().end();
    assert!(end < Offset(60), "the markers are not uploaded");

    (1..=3).for_each(|broker| world.wipe(broker));
    world.elect(2, &[1, 2, 3], false);
    assert!(matches!(world.partition(3).read(&request(0)), Err(PartitionError::NotLeader(_))), "it is not empty");
    world.settle().await;
    for broker in 1..=3 {
        assert_eq!(world.partition(broker).status().last_stable, end + 2);
    }
    assert_eq!(world.values(), vec!["committed"; end.0 as usize / 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_follower_restarts_once_although_uploads_go_on() {
    for is_wiped in [true, false] {
        let local_bytes = if is_wiped { "-2" } else { "0" };
        let mut world = World::new(&[("local.retention.bytes", local_bytes)]).await;
        world.produce(0..5).await;
        if is_wiped {
            world.wipe(3);
        }
        world.elect(1, &[1, 2], false);
        world.produce(5..50).await;
        world.settle().await;
        world.fetch(3).await;
        world.step_locally(3).await.unwrap();
        assert_eq!(world.replica(3).end(), world.entry().end().0);
        let local_start = |world: &World| world.partition(1).status().local_start;
        let start_before = local_start(&world);

        world.produce(50..100).await;
        world.settle().await;
        world.fetch(3).await;
        assert_eq!(world.replica(3).end(), 100);
        if !is_wiped {
            assert_eq!(local_start(&world), start_before, "the leader has waited");
            world.partition(1).release(world.entry().end(), clock::wall_ms() + 31_000).unwrap();
            assert!(local_start(&world) > Offset(50), "and not for ever");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn one_fetch_brings_many_tiny_segments() {
    let mut world = World::new(&[("segment.ms", "1"), ("local.retention.bytes", "-2")]).await;
    world.elect(1, &[1, 2], false);
    // The records are 10 ms apart, so each has a segment of its own.
    (0..12).for_each(|number| assert_eq!(world.append(BatchBuilder::new(), number, "k", None).unwrap(), number));
    world.replica(3).fetch(world.replica(1)).await.unwrap();
    assert_eq!(world.replica(3).end(), 12);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_empty_follower_copies_everything_once_another_cluster_owns_the_bucket() {
    let mut world = World::new(&[("local.retention.bytes", "-2")]).await;
    world.produce(0..50).await;
    world.settle().await;
    world.image.tiers.bucket.ownership = Ownership::Lost { to: ClusterId::default() };
    world.wipe(3);
    world.elect(1, &[1, 2], false);
    world.fetch(3).await;
    let status = world.partition(3).status();
    assert_eq!((status.local_start, status.log_end), (Offset(0), Offset(50)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_log_that_diverged_below_the_local_start_forgets_its_producers() {
    let mut world = World::new(&[]).await;
    world.produce(0..10).await;
    world.append_in_transaction(7, 0, "lost", "lost");
    (11..99).for_each(|_| drop(world.append(BatchBuilder::new(), 0, "lost", None)));
    world.elect(2, &[2, 3], false);
    world.produce(10..100).await;
    world.sync().await;
    assert!((11..=99).contains(&world.partition(2).status().local_start.0));

    world.fetch(1).await;
    world.step_locally(1).await.unwrap();
    world.fetch(1).await;
    world.elect(1, &[1, 2, 3], false);
    world.replicate().await;
    assert!(world.partition(1).producers().unwrap().is_empty());
    world.assert_holds(0..100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_next_transaction_waits_until_a_lost_marker_is_replaced() {
    let mut world = World::new(&[]).await;
    (0..40).for_each(|sequence| world.append_in_transaction(7, sequence, "k", "committed"));
    world.replicate().await;
    world.elect(1, &[1, 2], false);
    world.end_transaction(7, Outcome::Commit);
    world.replicate().await;
    let change = world.write().await.unwrap().unwrap();
    assert!(world.commit(1, change));

    world.elect(3, &[3], true);
    let leader = world.partition(3).clone();
    let guard = || leader.transaction_guard(ProducerId(7), ProducerEpoch(0));
    assert!(matches!(guard(), Err(PartitionError::Storage(_))));
    let abort = leader.append_marker(&marker(7, Outcome::Abort), LeaderEpoch::NONE);
    assert!(matches!(abort, Err(PartitionError::Storage(_))));
    world.settle().await;
    world.append_in_transaction(7, 40, "k", "aborted");
    world.end_transaction(7, Outcome::Abort);
    assert_eq!(world.values(), vec!["committed"; 40]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_old_unclean_election_makes_no_returning_follower_drop_its_records() {
    let mut world = World::new(&[("local.retention.bytes", "-2")]).await;
    world.elect(1, &[1, 2, 3], true);
    world.produce(0..50).await;
    world.sync().await;
    world.wipe(3);
    world.elect(1, &[1, 2, 3], false);
    world.settle().await;
    world.elect(3, &[2, 3], false);
    world.fetch(1).await;
    assert_eq!([1, 3].map(|broker| world.partition(broker).status().local_start), [Offset(0), Offset(50)]);
}
