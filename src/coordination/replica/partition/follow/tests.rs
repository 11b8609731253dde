//! Followers over real logs, with the fetches carried by hand.

use super::*;
use crate::error::PartitionError;
use crate::partition::IntegrityEvent;
use crate::testing::{Replica, batch, first_fetch, flip, image, three};
use highwater_log::config::LogConfig;
use highwater_platform::disk::faults::{self, Fault};
use highwater_wire::compaction::LeaderCompaction;

#[tokio::test]
async fn acked_records_are_truncated_only_after_an_unclean_election() {
    let [one, two, three] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    one.partition.append(&batch(&["b"]), 1).unwrap();
    two.catch_up(&one).await;
    three.fetch(&one).await.unwrap();
    three.fetch(&one).await.unwrap();
    two.fetch(&one).await.unwrap();
    assert_eq!(two.partition.status().high_watermark, Offset(2));
    // A broker with an empty log becomes leader, and the image does not record an unclean election.
    let empty = Replica::new(3, Durability::PageCache);
    let wrong = image(3, &[3, 2], 1, 1, None);
    empty.show(&wrong);
    empty.partition.append(&batch(&["z"]), 1).unwrap();
    two.show(&wrong);
    let refused = two.fetch(&empty).await;
    assert!(matches!(refused, Err(FollowError::BelowHighWatermark { .. })), "{refused:?}");
    assert_eq!(two.end(), 2);
    let said = image(3, &[3, 2], 1, 2, Some(1));
    two.show(&said);
    two.catch_up(&empty).await;
    assert_eq!((two.end(), two.partition.status().high_watermark), (1, Offset(1)));
}

#[tokio::test]
async fn a_follower_below_the_leaders_start_begins_anew_even_inside_a_batch() {
    let [one, two, late] = three(Durability::PageCache);
    one.show(&image(1, &[1, 2], 0, 1, None));
    one.partition.append(&batch(&["a", "b", "c"]), 1).unwrap();
    one.partition.append(&batch(&["d"]), 1).unwrap();
    two.catch_up(&one).await;
    assert_eq!(one.partition.status().high_watermark, Offset(4));
    assert_eq!(one.partition.delete_records(Offset(1)).unwrap(), Offset(1));
    late.catch_up(&one).await;
    let status = late.partition.status();
    assert_eq!((status.log_start, status.log_end, status.high_watermark), (Offset(1), Offset(4), Offset(4)));
    // The replica that was up to date takes the new log start over.
    two.fetch(&one).await.unwrap();
    assert_eq!(two.partition.status().log_start, Offset(1));
    assert!(matches!(one.partition.delete_records(Offset(5)), Err(PartitionError::OutOfRange { .. })));
}

#[tokio::test]
async fn a_follower_still_serves_reads_if_its_disk_refuses_the_batch_that_holds_its_start() {
    let [one, two, late] = three(Durability::PageCache);
    one.show(&image(1, &[1, 2], 0, 1, None));
    one.partition.append(&batch(&["a", "b", "c"]), 1).unwrap();
    two.catch_up(&one).await;
    one.partition.delete_records(Offset(1)).unwrap();
    late.fetch(&one).await.unwrap();
    let full = faults::arm(late.folder.path(), Fault::full_after(40));
    let refused = late.fetch(&one).await;
    assert!(matches!(refused, Err(FollowError::Append(_))), "{refused:?}");
    let status = late.partition.status();
    assert_eq!((status.log_start, status.high_watermark, status.log_end), (Offset(0), Offset(0), Offset(0)));
    drop(full);
    late.catch_up(&one).await;
    assert_eq!((late.partition.status().log_start, late.end()), (Offset(1), 3));
}

#[tokio::test]
async fn a_follower_takes_nothing_of_a_newer_epoch_than_it_follows() {
    let [one, two, three] = three(Durability::PageCache);
    let newer = image(2, &[2, 3], 1, 1, None);
    two.show(&newer);
    two.partition.append(&batch(&["x"]), 1).unwrap();
    // A leader of epoch 0 was deposed while it read, and sends its successor's records.
    let request = first_fetch(3, 103, 1);
    let records = two.partition.read(&request).unwrap().chunk.bytes;
    assert!(!records.is_empty());
    let fetched = crate::request::Fetched {
        asked: Offset(0),
        records,
        compaction: Default::default(),
        high_watermark: Offset(0),
        log_start: Offset(0),
    };
    let refused = three.partition.on_fetched(LeaderEpoch(0), fetched);
    assert!(matches!(refused, Err(FollowError::NewerEpoch { .. })), "{refused:?}");
    assert_eq!((three.end(), one.end()), (0, 0));
}

#[tokio::test]
async fn a_follower_that_cannot_truncate_checks_and_repairs_its_own_log() {
    let [mut one, two, three] = three(Durability::PageCache);
    for value in ["a", "b", "c"] {
        one.partition.append(&batch(&[value]), 1).unwrap();
    }
    two.catch_up(&one).await;
    three.catch_up(&one).await;
    one.partition.append(&batch(&["only here"]), 1).unwrap();
    two.show(&image(2, &[1, 2, 3], 1, 1, None));
    one.show(&image(2, &[1, 2, 3], 1, 1, None));
    two.partition.append(&batch(&["d"]), 1).unwrap();
    flip(&one.partition, 1, true);
    let error = one.fetch(&two).await.unwrap_err();
    assert!(!error.is_final() && !error.is_suspicious(), "{error}");
    assert_eq!(one.end(), 4, "the log was not truncated");
    let Ok(IntegrityEvent::Suspect(partition, suspect)) = one.integrity_events.try_recv() else {
        panic!("the follower does not check its own log")
    };
    assert_eq!(suspect.from(), Offset(1));
    partition.check_suspect_range(suspect);
    let report = one.partition.damage_report().flatten().expect("the controller is told");
    assert_eq!(report.from, Offset(1));
    one.show(&image(2, &[2, 3], 2, 2, None));
    two.show(&image(2, &[2, 3], 2, 2, None));
    one.catch_up(&two).await;
    assert_eq!(one.end(), 4);
    assert_eq!(one.partition.status().last_epoch, LeaderEpoch(1));
}

/// Compacts the closed part of a log whose records have no keys, so that none of them is left.
fn compact(partition: &Partition) {
    let mut state = partition.lock_state();
    let log = state.log.as_mut().expect("it runs");
    log.flush_now().unwrap();
    log.set_config(LogConfig { compact: true, segment_bytes: 1 << 20, ..log.config().clone() });
    let mut pace = |_| true;
    let compactable = log.compactable(Offset(i64::MAX)).expect("segments are closed");
    let mut pass = compactable.begin_pass(0, 1 << 10, Offset(i64::MAX), &mut pace).unwrap().expect("they are dirty");
    while let Some(rewritten) = pass.rewrite_next(&mut pace).unwrap() {
        assert!(log.swap_compacted(rewritten).unwrap());
    }
}

#[tokio::test]
async fn a_follower_copies_a_compacted_log_but_takes_no_gap_from_a_late_answer() {
    let [one, two, _] = three(Durability::PageCache);
    {
        let mut state = one.partition.lock_state();
        let log = state.log.as_mut().expect("it runs");
        log.set_config(LogConfig { segment_bytes: 1, ..log.config().clone() });
    }
    for value in ["a", "b", "c", "d", "e", "f"] {
        one.partition.append(&batch(&[value]), 1).unwrap();
    }
    compact(&one.partition);
    let reader = one.partition.lock_state().log.as_ref().expect("it runs").reader();
    let all = reader.read(Offset(0), 1 << 20, Offset(6), true).unwrap();
    let batches = ValidBatches::from_leader(all.bytes.clone()).unwrap();
    assert_eq!(batches.headers().map(|header| header.base_offset.0).collect::<Vec<_>>(), [0, 4], "there is a gap");

    // The leader's second batch answers a fetch from offset 3. This log has been emptied since.
    let (high_watermark, log_start) = (Offset(0), Offset(0));
    let records = all.bytes.slice(batches.batches[1].position..);
    let compaction = LeaderCompaction { gaps_end: all.gaps_end, ..LeaderCompaction::default() };
    let late = Fetched { asked: Offset(3), records, compaction, high_watermark, log_start };
    let refused = two.partition.on_fetched(LeaderEpoch(0), late);
    assert!(matches!(refused, Err(FollowError::Superseded)), "{refused:?}");
    assert_eq!(two.end(), 0);
    two.catch_up(&one).await;
    assert_eq!((two.end(), one.end()), (6, 6));
}

/// A partition has two fetchers for a moment when its durability changes.
#[tokio::test]
async fn records_that_another_fetcher_has_appended_cast_no_suspicion_on_the_leader() {
    let [one, two, _] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    let records = one.partition.read(&first_fetch(2, 102, 0)).unwrap().chunk.bytes;
    two.catch_up(&one).await;
    let (asked, high_watermark, log_start) = (Offset(0), Offset(0), Offset(0));
    let late = Fetched { asked, records, compaction: Default::default(), high_watermark, log_start };
    assert!(two.partition.on_fetched(LeaderEpoch(0), late).is_err());
    assert_eq!((two.end(), two.partition.position(LeaderEpoch(0)).unwrap().refused), (1, false));
}

#[tokio::test]
async fn a_slow_broker_waits_for_no_flush_below_the_leaders_high_watermark() {
    let [one, two, late] = three(Durability::Sync);
    one.show(&image(1, &[1, 2], 0, 1, None));
    for value in ["a", "b"] {
        let appended = one.partition.append(&batch(&[value]), -1).unwrap();
        two.catch_up(&one).await;
        crate::testing::answer(appended.wait).await.unwrap();
    }
    late.partition.lock_state().flushing.set_paused(true);
    let position = |epoch| late.partition.position(LeaderEpoch(epoch)).unwrap();
    let take_one_batch = || {
        let mut request = crate::testing::fetch_of(&position(0), late.node.broker, late.node.epoch());
        request.max_bytes = 1;
        let read = one.partition.read(&request).unwrap();
        let (compaction, high_watermark, log_start) = (read.leader_compaction(), read.high_watermark, read.log_start);
        let fetched =
            Fetched { asked: request.offset, compaction, records: read.chunk.bytes, high_watermark, log_start };
        late.partition.on_fetched(LeaderEpoch(0), fetched).unwrap();
    };
    take_one_batch();
    assert!(position(0).needs_flush, "a sound broker always waits");
    late.node.slow_brokers.store(std::sync::Arc::new(vec![BrokerId(3)]));
    assert_eq!((position(0).offset, position(0).needs_flush), (Offset(1), false));
    take_one_batch();
    assert_eq!((position(0).offset, position(0).needs_flush), (Offset(2), true), "this fetch lets it join");
}
