//! Uploads, reads across the border, retention, and a bucket or a controller that fails.

use super::world::{World, request, time_of};
use crate::error::PartitionError;
use crate::request::OffsetSpec;
use crate::testing::{flip, id};
use crate::watcher::Watcher;
use highwater_ids::*;
use highwater_log::partition::reader::Remaining;
use highwater_log::partition::scrub::ScrubCursor;
use highwater_metadata::command::{Command, MetadataError};
use highwater_platform::bucket::RequestErrorKind;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn records_leave_the_disks_and_are_read_and_found_in_the_bucket() {
    let mut world = World::new(&[]).await;
    assert_eq!(
        (world.offset(OffsetSpec::LatestTiered), world.offset(OffsetSpec::EarliestPendingUpload)),
        (None, Some(0))
    );
    world.produce(0..100).await;
    world.settle().await;
    let end = world.entry().end().0;
    assert!((80..100).contains(&end), "only sealed segments are due: {end}");
    for broker in 1..=3 {
        let status = world.partition(broker).status();
        assert!(status.log_start.0 == 0 && status.local_start.0 > 50, "{status:?}");
    }
    world.assert_holds(0..100);
    let specs =
        [OffsetSpec::Earliest, OffsetSpec::EarliestLocal, OffsetSpec::LatestTiered, OffsetSpec::EarliestPendingUpload];
    assert_eq!(specs.map(|spec| world.offset(spec)), [0, end, end - 1, end].map(Some));
    for number in [0, 37, end - 1, end, 99] {
        assert_eq!(world.offset(OffsetSpec::AtTime(time_of(number) - 1)), Some(number));
    }
    assert_eq!(world.offset(OffsetSpec::MaxTimestamp), Some(99));
    assert_eq!(world.partition(1).time_at(Offset(37)).unwrap(), Some(time_of(37)));
    assert!(matches!(world.partition(2).read(&request(0)), Err(PartitionError::NotLeader(_))), "only leaders download");

    // The newest timestamp now lies in the bucket.
    (0..40).for_each(|_| drop(world.append(Default::default(), 0, "old", None)));
    world.sync().await;
    assert_eq!((world.entry().end().0, world.offset(OffsetSpec::MaxTimestamp)), (140, Some(99)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_deposed_leader_and_a_late_attempt_commit_nothing() {
    let mut world = World::new(&[]).await;
    world.produce(0..60).await;
    let of_deposed = world.write().await.unwrap().unwrap();
    world.elect(2, &[1, 2, 3], false);
    assert!(!world.commit(1, of_deposed));
    world.elect(1, &[1, 2, 3], false);
    assert!(!world.commit(1, of_deposed), "the same broker leads in another epoch");

    // The response to the first attempt is lost, so the leader writes another. Either may arrive first.
    world.replicate().await;
    for is_first_late in [true, false] {
        let attempts = [world.write().await.unwrap().unwrap(), world.write().await.unwrap().unwrap()];
        assert_ne!(attempts[0].stored.unwrap().manifest, attempts[1].stored.unwrap().manifest);
        assert!(world.commit(1, attempts[usize::from(is_first_late)]));
        assert!(!world.commit(1, attempts[usize::from(!is_first_late)]));
    }
    world.settle().await;
    world.assert_holds(0..60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_leader_may_die_between_any_two_steps() {
    for steps_done in 0..4 {
        let mut world = World::new(&[]).await;
        for round in 0..3 {
            world.produce(round * 40..(round + 1) * 40).await;
            let dying = world.leader;
            if steps_done >= 1 {
                let change = world.write().await.unwrap().unwrap();
                assert!(steps_done < 2 || world.commit(dying, change));
            }
            if steps_done >= 3 {
                world.step_locally(dying).await.unwrap();
            }
            let others: Vec<i32> = (1..=3).filter(|broker| *broker != dying).collect();
            world.wipe(dying);
            world.elect(dying % 3 + 1, &others, false);
            world.fetch(dying).await;
            world.step_locally(dying).await.unwrap();
            world.fetch(dying).await;
            world.elect(world.leader, &[1, 2, 3], false);
            world.replicate().await;
            world.assert_holds(0..(round + 1) * 40);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_failing_bucket_keeps_records_on_the_disks_and_gives_retriable_errors() {
    let mut world = World::new(&[]).await;
    world.produce(0..50).await;
    world.settle().await;
    let local_start = world.partition(1).status().local_start;
    world.client.set_failing(Some(RequestErrorKind::Unavailable));
    world.produce(50..100).await;
    assert!(world.write().await.is_err());
    world.partition(1).apply_retention(i64::MAX).unwrap();
    assert_eq!(world.partition(1).status().local_start, local_start);
    assert!(!world.partition(1).read(&request(local_start.0)).unwrap().chunk.bytes.is_empty());
    assert_eq!(world.offset(OffsetSpec::AtTime(time_of(70))), Some(70), "a recent time needs no bucket");

    // A fetch never waits. It is woken for the error, and later for the records.
    for is_failing in [true, false] {
        let (leader, watcher) = (world.partition(1), Watcher::of_consumer());
        leader.watch(&watcher, 0);
        assert_eq!(leader.fetch(&request(0), None).unwrap().0.chunk.rest, Remaining::InBucket);
        watcher.marked().await;
        match leader.fetch(&request(0), None).map(|(outcome, _)| outcome) {
            Ok(outcome) => assert!(!is_failing && outcome.chunk.records > 0 && outcome.log_start == Offset(0)),
            Err(error) => assert!(is_failing && matches!(error, PartitionError::Storage(_)), "{error}"),
        }
        world.client.set_failing(None);
    }
    world.settle().await;
    world.assert_holds(0..100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn damaged_records_are_not_uploaded() {
    let mut world = World::new(&[]).await;
    world.produce(0..50).await;
    flip(world.partition(1), 3, false);
    assert!(world.write().await.is_err());
    world.elect(2, &[2, 3], false);
    world.settle().await;
    world.assert_holds(0..50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_only_replica_serves_its_damaged_records_from_the_bucket() {
    let mut world = World::new(&[("local.retention.bytes", "-2")]).await;
    world.elect(1, &[1], false);
    world.produce(0..50).await;
    world.sync().await;
    let leader = world.partition(1).clone();
    flip(&leader, 20, false);
    assert!(leader.check(ScrubCursor::at(Offset(14)), Offset(50), 1 << 20).is_none(), "the scrub finds the damage");
    assert!(leader.on_damage_answer(&Err(MetadataError::NoOtherReplica(BrokerId(1)).into())));
    world.settle().await;
    assert_eq!(leader.status().local_start, Offset(21));
    world.assert_holds(0..50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn transactions_are_uploaded_once_they_are_decided() {
    let mut world = World::new(&[]).await;
    for sequence in 0..30 {
        world.append_in_transaction(7, sequence, "k", "aborted");
        world.append_in_transaction(8, sequence, "k", "committed");
    }
    world.end_transaction(8, Outcome::Commit);
    world.sync().await;
    assert_eq!(world.entry().stored, None, "the first transaction is still open");
    world.end_transaction(7, Outcome::Abort);
    world.append_in_transaction(7, 30, "k", "next");
    world.end_transaction(7, Outcome::Commit);
    world.sync().await;
    assert!(world.partition(1).status().local_start.0 > 40);
    assert_eq!(world.values(), [vec!["committed"; 30], vec!["next"]].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn deletion_and_retention_raise_the_start_even_without_the_bucket() {
    let mut world = World::new(&[]).await;
    world.produce(0..200).await;
    world.settle().await;
    let before = world.entry();
    world.client.set_failing(Some(RequestErrorKind::Unavailable));
    world.partition(1).delete_records(Offset(45)).unwrap();
    assert_eq!(world.partition(1).low_watermark().unwrap(), Offset(0), "the start is not committed yet");
    world.step_locally(1).await.unwrap();
    assert_eq!(world.partition(1).low_watermark().unwrap(), Offset(45));
    assert!(matches!(world.partition(1).read(&request(44)), Err(PartitionError::OutOfRange { start: Offset(45), .. })));
    world.client.set_failing(None);
    world.settle().await;
    assert!(world.entry().bytes() < before.bytes());
    world.assert_holds(45..200);
    assert_eq!(world.offset(OffsetSpec::AtTime(0)), Some(45));

    world.configure(&[("retention.bytes", "5000")]);
    world.settle().await;
    let (entry, pending) = (world.entry(), world.partition(1).tier_status().unwrap().pending_bytes);
    assert!((5_000..7_000).contains(&(entry.bytes() + pending)), "{entry:?}");
    world.assert_holds(entry.start.0..200);

    // A start above the tiered end lets the list begin again.
    world.partition(1).delete_records(Offset(199)).unwrap();
    world.settle().await;
    assert_eq!(world.entry().bytes(), 0);
    world.produce(200..260).await;
    world.settle().await;
    assert!(world.entry().has_records());
    world.assert_holds(199..260);
    world.configure(&[("retention.ms", "1")]);
    world.settle().await;
    assert_eq!((world.entry().start.0, world.entry().bytes()), (260, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn uploads_can_be_delayed_stopped_and_given_up() {
    let lags = [("local.retention.bytes", "9000"), ("remote.copy.lag.ms", "-1"), ("remote.copy.lag.bytes", "4000")];
    let mut world = World::new(&lags).await;
    world.produce(0..100).await;
    world.settle().await;
    assert!((4_000..5_100).contains(&world.partition(1).tier_status().unwrap().pending_bytes));

    world.configure(&[("local.retention.bytes", "0"), ("remote.log.copy.disable", "true")]);
    let end = world.entry().end();
    world.sync().await;
    assert_eq!(world.entry().end(), end);
    world.assert_holds(0..100);

    world.configure(&[("remote.log.copy.disable", "false")]);
    let (late, revision) = (world.write().await.unwrap().unwrap(), world.entry().revision);
    world.configure(&[("remote.storage.enable", "false")]);
    assert_eq!((world.entry().revision, world.entry().stored), (revision + 1, None));
    world.assert_holds(end.0..100);
    world.configure(&[("remote.storage.enable", "true")]);
    assert!(!world.commit(1, late), "its manifest leads to objects that were given up");
    world.sync().await;
    world.assert_holds(end.0..100);

    world.apply(&Command::DeleteTopics { topics: vec![id().topic] });
    assert!(world.image.tiers.partitions.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_disk_drops_records_that_the_bucket_has_lost() {
    for configs in
        [&[("local.retention.bytes", "-2")][..], &[("local.retention.bytes", "-2"), ("cleanup.policy", "compact")]]
    {
        let mut world = World::new(configs).await;
        world.produce(0..100).await;
        while let Some(change) = world.write().await.unwrap() {
            assert!(world.commit(1, change));
        }
        let objects = world.client.list("topics", None).await.unwrap().into_iter().map(|object| object.name);
        world.client.delete(objects.filter(|name| name.ends_with(".segment")).collect()).await.unwrap();
        world.configure(&[("local.retention.bytes", "0")]);
        for broker in 1..=3 {
            assert!(world.step_locally(broker).await.is_err());
            world.replicate().await;
            assert_eq!(world.partition(broker).held_offsets()[0], Offset(0)..Offset(100));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_log_that_is_behind_or_has_a_tail_keeps_the_records_that_the_bucket_has_lost() {
    for tail in [0, 200] {
        let mut world = World::new(&[]).await;
        world.produce(0..10).await;
        (0..tail).for_each(|_| drop(world.append(BatchBuilder::new(), 0, "lost", None)));
        world.elect(2, &[2, 3], false);
        world.produce(10..100).await;
        world.sync().await;
        let objects = world.client.list("topics", None).await.unwrap().into_iter().map(|object| object.name);
        world.client.delete(objects.collect()).await.unwrap();
        assert_eq!(world.partition(1).held_offsets().pop(), Some(Offset(0)..Offset(10)));
        world.elect(1, &[1], true);
        assert!(world.step_locally(1).await.is_err());
        assert_eq!(world.partition(1).held_offsets().pop(), Some(Offset(0)..Offset(10)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_damaged_follower_sees_its_older_records_in_the_bucket_before_it_drops_them() {
    let mut world = World::new(&[("local.retention.bytes", "-2")]).await;
    world.produce(0..50).await;
    world.sync().await;
    world.wipe(3);
    world.elect(1, &[1, 2, 3], false);
    world.settle().await;
    let follower = world.partition(2).clone();
    flip(&follower, 20, false);
    assert!(follower.check(ScrubCursor::at(Offset(14)), Offset(50), 1 << 20).is_none(), "the scrub finds the damage");
    world.elect(3, &[3], false);
    follower.on_damage_answer(&Ok(()));
    for (failure, start) in [(Some(RequestErrorKind::Unavailable), 0), (None, 0), (None, 50)] {
        world.client.set_failing(failure);
        let epoch = follower.status().leader_epoch;
        assert!(follower.position(epoch).unwrap().fills);
        assert_eq!(follower.on_moved_to_bucket(epoch, Offset(50)).is_ok(), start > 0);
        assert_eq!(world.step_locally(2).await.is_err(), failure.is_some());
        assert_eq!(follower.status().local_start, Offset(start));
    }
}
