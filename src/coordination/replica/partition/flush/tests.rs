//! Flushes that the tests begin and end by hand.

use super::*;
use crate::config::ReplicaConfig;
use crate::error::PartitionError;
use crate::status::RoleSnapshot;
use crate::testing::{Replica, batch, batch_of, image, three, topic_config};
use futures::FutureExt;
use highwater_config::topic::TopicConfig;
use highwater_ids::*;
use highwater_platform::clock;
use highwater_platform::disk::faults::{Fault, Operation, arm};
use std::time::Duration;

fn is_queued(replica: &Replica) -> bool {
    replica.partition.queued_for_flush.load(Ordering::Acquire)
}

fn flush_by_hand(replica: &Replica) {
    let task = replica.partition.begin_flush().expect("a flush is due");
    let result = task.sync();
    replica.partition.end_flush(task, result);
}

#[tokio::test]
async fn a_leader_flushes_once_all_followers_have_fetched() {
    let [one, two, three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    for round in 1..=2 {
        one.partition.append(&batch(&["a"]), -1).unwrap();
        two.catch_up(&one).await;
        one.partition.append(&batch(&["b"]), -1).unwrap();
        two.catch_up(&one).await;
        assert!(!is_queued(&one), "no ack can come before the third replica has fetched");
        three.fetch(&one).await.unwrap();
        assert!(is_queued(&one));
        flush_by_hand(&one);
        three.catch_up(&one).await;
        assert_eq!(one.partition.status().high_watermark, Offset(2 * round), "one flush serves both appends");
    }
}

#[tokio::test]
async fn a_leader_flushes_at_once_if_no_follower_is_left_to_wait_for() {
    let [one, two, _three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    one.partition.append(&batch(&["a"]), -1).unwrap();
    two.catch_up(&one).await;
    one.show(&image(1, &[1, 2], 0, 1, None));
    assert!(is_queued(&one), "the missing follower has left the ISR");
    flush_by_hand(&one);
    one.partition.append(&batch(&["b"]), 1).unwrap();
    assert!(is_queued(&one), "this record is acknowledged already");
}

#[tokio::test]
async fn a_log_that_is_being_flushed_is_queued_again_afterwards() {
    let [one, _two, _three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    let records = batch(&["a"]);
    one.partition.append(&records, 1).unwrap();
    let task = one.partition.begin_flush().unwrap();
    one.partition.append(&records, 1).unwrap();
    assert_eq!((one.partition.plan_flush(), is_queued(&one)), (None, false));
    let result = task.sync();
    one.partition.end_flush(task, result);
    assert_eq!((one.partition.plan_flush(), is_queued(&one)), (Some(records.bytes.len() as u64), true));
}

#[tokio::test]
async fn a_producers_retry_queues_a_failed_flush_again() {
    let [one, _two, _three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    let records = batch_of(&["a"], (7, 0, 0));
    one.partition.append(&records, -1).unwrap();
    // The flush began and failed, as it does with too many open files.
    drop(one.partition.begin_flush().expect("there is something to flush"));
    assert!(!one.partition.queued_for_flush.load(Ordering::Acquire));
    assert!(one.partition.append(&records, -1).unwrap().appended.duplicate);
    assert!(one.partition.queued_for_flush.load(Ordering::Acquire), "the retry queues another flush");
}

#[tokio::test]
async fn a_tick_repeats_a_flush_that_a_full_disk_refused() {
    let [one, _two, _three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    one.partition.append(&batch(&["a"]), -1).unwrap();
    let folder = one.partition.with_log(|log| log.folder().to_path_buf()).unwrap();
    let task = one.partition.begin_flush().unwrap();
    let _full = arm(&folder, Fault::full_after(0));
    let result = task.sync();
    assert!(result.is_err());
    one.partition.end_flush(task, result);
    assert!(!one.partition.queued_for_flush.load(Ordering::Acquire));
    one.partition.tick(&image(1, &[1, 2, 3], 0, 0, None), clock::now());
    assert!(one.partition.queued_for_flush.load(Ordering::Acquire));
}

#[tokio::test]
async fn page_cache_topics_flush_only_sealed_segments_and_each_once() {
    let [one, two, _three] = three(Durability::PageCache);
    let image = image(1, &[1, 2, 3], 0, 0, None);
    for replica in [&one, &two] {
        // Only this test flushes.
        replica.node.flusher.stop();
        let hour = 3_600_000;
        let config = TopicConfig { segment_bytes: 150, segment_ms: hour, ..topic_config(Durability::PageCache) };
        replica.partition.configure(&config, &image, clock::now());
    }
    let queued_for_flush = |replica: &Replica| replica.partition.queued_for_flush.load(Ordering::Acquire);
    let append = async |value: &str| {
        one.partition.append(&batch(&[value]), 1).unwrap();
        two.catch_up(&one).await;
    };
    append("a").await;
    append("b").await;
    assert!(!queued_for_flush(&one) && !queued_for_flush(&two), "no record costs a flush");
    append("c").await;
    for replica in [&one, &two] {
        assert!(queued_for_flush(replica), "the segment of a and b is sealed");
    }
    let tasks = [&one, &two].map(|replica| replica.partition.begin_flush().expect("a segment is sealed"));
    append("d").await;
    for (replica, task) in [&one, &two].into_iter().zip(tasks) {
        assert!(!queued_for_flush(replica), "the flush is not queued again while it runs");
        let result = task.sync();
        replica.partition.end_flush(task, result);
        let status = replica.partition.status();
        assert_eq!((status.durable_end, status.log_end), (Offset(2), Offset(4)), "the active segment is not flushed");
        assert!(replica.partition.begin_flush().is_none());
        // A segment that grew too old is sealed by retention.
        replica.partition.apply_retention(clock::wall_ms() + 7_200_000).unwrap();
        assert!(queued_for_flush(replica));
        let task = replica.partition.begin_flush().expect("a segment is sealed");
        let result = task.sync();
        replica.partition.end_flush(task, result);
        assert_eq!(replica.partition.status().durable_end, Offset(4));
    }
}

#[tokio::test]
async fn page_cache_topics_are_synced_after_so_many_records_or_so_much_time() {
    let [one, two, _three] = three(Durability::PageCache);
    let image = image(1, &[1, 2, 3], 0, 0, None);
    let configure = |flush_messages, flush_ms| {
        for replica in [&one, &two] {
            let config = TopicConfig { flush_messages, flush_ms, ..topic_config(Durability::PageCache) };
            replica.partition.configure(&config, &image, clock::now());
        }
    };
    let append = async |value: &str| {
        one.partition.append(&batch(&[value]), 1).unwrap();
        two.catch_up(&one).await;
    };
    let flush = |replica: &Replica| {
        assert!(replica.partition.queued_for_flush.load(Ordering::Acquire), "a flush is due");
        let task = replica.partition.begin_flush().expect("a flush is due");
        let result = task.sync();
        replica.partition.end_flush(task, result);
        replica.partition.status().durable_end
    };
    for replica in [&one, &two] {
        // Only this test flushes.
        replica.node.flusher.stop();
    }
    configure(3, i64::MAX);
    append("a").await;
    append("b").await;
    for replica in [&one, &two] {
        assert!(!replica.partition.queued_for_flush.load(Ordering::Acquire), "two records are within the limit");
    }
    append("c").await;
    assert_eq!([&one, &two].map(flush), [Offset(3); 2]);

    configure(i64::MAX, 0);
    append("d").await;
    assert_eq!([&one, &two].map(flush), [Offset(4); 2], "no time may pass");
    configure(i64::MAX, 1);
    append("e").await;
    for replica in [&one, &two] {
        let deadline = clock::now() + Duration::from_secs(10);
        while !replica.partition.queued_for_flush.load(Ordering::Acquire) {
            assert!(replica.partition.tick(&image, clock::now()), "the next tick looks again");
            assert!(clock::now() < deadline, "the limit is one millisecond");
        }
        assert_eq!(flush(replica), Offset(5));
    }
}

/// The kernel reports a write-back error once for each open file. A second fdatasync beside the first would miss it and
/// count the lost pages as durable.
#[tokio::test]
async fn one_flush_of_a_log_is_under_way_at_a_time() {
    let [one, _two, _three] = three(Durability::Sync);
    // Only this test flushes.
    one.node.flusher.stop();
    one.partition.append(&batch(&["a"]), 1).unwrap();
    let first = one.partition.begin_flush().expect("there is something to flush");
    one.partition.append(&batch(&["b"]), 1).unwrap();
    one.partition.append(&batch(&["c"]), 1).unwrap();
    assert!(one.partition.begin_flush().is_none(), "the first flush is under way");
    one.partition.end_flush(first, Ok(()));
    assert_eq!(one.partition.status().durable_end, Offset(1));
    assert!(one.partition.queued_for_flush.load(Ordering::Acquire), "records appended meanwhile are flushed next");
    let second = one.partition.begin_flush().expect("there is more to flush");
    assert_eq!(second.end, Offset(3), "one flush covers both appends");
    assert!(one.partition.begin_flush().is_none());
    one.partition.end_flush(second, Err(io::Error::other("EIO")));
    assert!(one.partition.begin_flush().is_none(), "no flush follows a failed one");
    assert_eq!(one.partition.status().durable_end, Offset(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_all_waits_for_the_flush_after_the_one_under_way() {
    let [one, _two, _three] = three(Durability::Sync);
    // Appended to the log directly, so that only this test asks for a flush.
    let under_way = {
        let mut guard = one.partition.state.lock();
        guard.log.as_mut().unwrap().append_as_leader(&batch(&["a"]), LeaderEpoch(0), clock::wall_ms()).unwrap();
        drop(guard);
        one.partition.begin_flush().expect("there is something to flush")
    };
    let mut waiting = std::pin::pin!(sync_all(&one.node.flusher, vec![one.partition.clone()]));
    assert!(waiting.as_mut().now_or_never().is_none());
    let result = under_way.sync();
    one.partition.end_flush(under_way, result);
    tokio::time::timeout(Duration::from_secs(10), waiting).await.expect("the flush ends");
    assert_eq!(one.partition.status().durable_end, Offset(1));
    one.node.flusher.stop();
    let refused = sync_all(&one.node.flusher, vec![one.partition.clone()]);
    tokio::time::timeout(Duration::from_secs(10), refused).await.expect("it returns without a flusher");
}

#[tokio::test]
async fn a_clean_stop_reports_the_error_of_a_flush_under_way() {
    let [one, _two, _three] = three(Durability::Sync);
    one.node.flusher.stop();
    one.partition.append(&batch(&["a"]), 1).unwrap();
    let task = one.partition.begin_flush().expect("there is something to flush");
    let stopping = one.partition.clone();
    let stopped = std::thread::spawn(move || stopping.stop(true).1);
    let end = clock::now() + Duration::from_secs(10);
    while one.partition.role_snapshot() != RoleSnapshot::Stopped {
        assert!(clock::now() < end, "the partition never stops");
        std::thread::yield_now();
    }
    one.partition.end_flush(task, Err(io::Error::other("EIO")));
    assert!(stopped.join().unwrap().is_err(), "a log with unflushed records is not closed cleanly");
}

/// Appends are refused while this leader's own disk is far behind. Only accepted appends would otherwise queue the next
/// flush.
#[tokio::test]
async fn a_failed_flush_is_repeated_even_while_appends_are_refused() {
    let settings = ReplicaConfig { lag_time_max: Duration::from_millis(10), ..ReplicaConfig::default() };
    let one = Replica::with(1, Durability::Sync, settings);
    one.show(&image(1, &[1], 0, 1, None));
    let no_descriptors = Fault { kind: std::io::ErrorKind::StorageFull, ..Fault::broken(Operation::Open) };
    let armed = arm(one.folder.path(), no_descriptors);
    let large = "x".repeat(900_000);
    let (start, mut refused) = (clock::now(), false);
    while !refused {
        assert!(clock::now() < start + Duration::from_secs(30), "the disk is far behind, but appends are not refused");
        refused = matches!(one.partition.append(&batch(&[&large]), 1), Err(PartitionError::ReplicasBehind));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(armed);
    while one.partition.append(&batch(&["a"]), 1).is_err() {
        assert!(clock::now() < start + Duration::from_secs(30), "appends are still refused");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
