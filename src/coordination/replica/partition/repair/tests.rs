//! Damaged copies, each on a real log.

use super::*;
use crate::partition::suspicion::SuspectRange;
use crate::request::Fetched;
use crate::testing::{Replica, batch, flip, image, three};
use bytes::Bytes;
use highwater_config::topic::Durability;
use std::time::Duration;

/// Opens a damaged copy. Readiness waits until the controller has been told of the damage, and here nobody tells it.
fn opened_damaged() -> Replica {
    let one = Replica::new(1, Durability::PageCache);
    one.show(&image(1, &[1, 2, 3], 0, 0, None));
    one.partition.append(&batch(&["a"]), 1).unwrap();
    one.partition.note_damage_at_opening(Offset(2));
    assert!(one.node.is_ready_held());
    one
}

#[tokio::test]
async fn a_stopped_partition_with_unreported_damage_does_not_delay_readiness() {
    for clean in [true, false] {
        let one = opened_damaged();
        one.partition.stop(clean).1.unwrap();
        assert!(!one.node.is_ready_held(), "stopped, clean: {clean}");
        one.partition.note_damage_at_opening(Offset(2));
        assert!(!one.node.is_ready_held(), "a stopped partition does not delay readiness");
    }
    let Replica { node, queues, partition, integrity_events, .. } = opened_damaged();
    drop((partition, integrity_events, queues.take_queued_for_tick()));
    assert!(!node.is_ready_held(), "dropped without a stop");
    let released = node.ready_released.notified();
    tokio::time::timeout(Duration::from_secs(10), released).await.expect("the waiting task is told");
}

/// The records were lost after the checkpoint of the high watermark, so nothing else would show the loss.
#[test]
fn an_image_from_before_the_restart_does_not_clear_a_loss() {
    let one = Replica::new(1, Durability::PageCache);
    let lost = Damage::new(Offset(0), Offset(0), "recovery cut it".to_string());
    one.partition.state.lock().log.as_mut().unwrap().note_damage(lost);
    one.show(&image(1, &[1, 2, 3], 1, 1, None));
    assert_eq!(one.node.gauges.damaged(), 1, "the loss must still be reported to the controller");
    let mut registered = image(1, &[1], 2, 2, None);
    registered.index = RaftIndex(101);
    one.show(&registered);
    assert_eq!(one.node.gauges.damaged(), 0, "the controller chose this leader in spite of the loss");
}

#[tokio::test]
async fn damage_that_was_deleted_is_not_reported_any_more() {
    let [one, two, three] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    one.partition.append(&batch(&["b"]), 1).unwrap();
    for follower in [&two, &three] {
        follower.catch_up(&one).await;
    }
    let damage = Damage::new(Offset(0), Offset(1), "a flipped bit".to_string());
    one.partition.update(|state, actions| one.partition.note_damage(state, damage, actions));
    assert_eq!(one.node.gauges.damaged(), 1);
    assert_eq!(one.partition.delete_records(Offset(1)).unwrap(), Offset(1));
    assert_eq!(one.node.gauges.damaged(), 0);
}

/// Broker 2 is damaged at `offset`, is out of sync, and follows broker 1 in epoch 1.
async fn damaged_follower(durability: Durability, records: &[&[&str]], offset: i64) -> [Replica; 3] {
    let [one, two, three] = three(durability);
    for values in records {
        one.partition.append(&batch(values), 1).unwrap();
    }
    for _ in 0..2 {
        two.catch_up(&one).await;
        three.catch_up(&one).await;
    }
    flip(&two.partition, offset, false);
    two.partition.check_suspect_range(SuspectRange::at(Offset(offset)));
    assert_eq!(two.node.gauges.damaged(), 1);
    for replica in [&one, &two] {
        replica.show(&image(1, &[1, 3], 1, 1, None));
    }
    [one, two, three]
}

#[tokio::test]
async fn an_answer_without_records_cuts_nothing() {
    let [one, two, _three] = damaged_follower(Durability::Sync, &[&["a"], &["b"], &["c"]], 1).await;
    let position = two.partition.position(LeaderEpoch(1)).expect("the follower fetches the damaged range");
    assert_eq!((position.offset, position.fills), (Offset(1), true));
    // A new leader may know a lower high watermark than was acked, and it may be throttled.
    let nothing = Fetched {
        asked: Offset(0),
        records: Bytes::new(),
        compaction: Default::default(),
        high_watermark: Offset(0),
        log_start: Offset(0),
    };
    assert!(!two.partition.on_fetched(LeaderEpoch(1), nothing).unwrap());
    assert_eq!((two.end(), two.node.gauges.damaged()), (3, 1));
    assert!(two.fetch(&one).await.unwrap());
    assert_eq!((two.end(), two.node.gauges.damaged()), (3, 0), "the damage is repaired");
    let position = two.partition.position(LeaderEpoch(1)).expect("it follows");
    assert!(position.needs_flush || !two.partition.state.lock().log.as_ref().unwrap().has_unsynced_patches());
}

#[tokio::test]
async fn a_copy_is_cut_where_its_leaders_log_ends() {
    let [one, two, three] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    two.catch_up(&one).await;
    three.catch_up(&one).await;
    one.partition.append(&batch(&["only here"]), 1).unwrap();
    flip(&one.partition, 1, false);
    one.partition.check_suspect_range(SuspectRange::at(Offset(1)));
    for replica in [&one, &two] {
        replica.show(&image(2, &[2, 3], 1, 1, None));
    }
    assert!(one.fetch(&two).await.unwrap());
    assert_eq!((one.end(), one.node.gauges.damaged()), (1, 0));
}

#[tokio::test]
async fn damaged_records_that_the_leader_deleted_need_no_repair() {
    for deleted in [2, 1] {
        let records: [&[&str]; 2] = [&["a", "b"], &["c"]];
        let [one, two, _three] = damaged_follower(Durability::PageCache, &records, 0).await;
        assert_eq!(one.partition.delete_records(Offset(deleted)).unwrap(), Offset(deleted));
        assert!(two.fetch(&one).await.unwrap());
        let status = two.partition.status();
        assert_eq!((status.log_start, status.log_end), (Offset(deleted), Offset(3)));
        if deleted == 1 {
            assert_eq!(two.node.gauges.damaged(), 1, "half of the damaged batch still counts");
            assert!(two.fetch(&one).await.unwrap());
        }
        assert_eq!((two.end(), two.node.gauges.damaged()), (3, 0), "records below {deleted} are deleted");
    }
}

#[test]
fn a_lost_end_is_a_fork_above_the_stored_high_watermark_and_beside_other_damage() {
    for (from, known) in [(1, 0), (0, 2)] {
        let one = Replica::new(1, Durability::PageCache);
        one.show(&image(1, &[1], 0, 0, None));
        one.partition.append(&batch(&["a"]), 1).unwrap();
        let found = Damage::new(Offset(from), Offset(1), "a recovery found it".to_string());
        one.partition.state.lock().log.as_mut().unwrap().note_damage(found);
        one.partition.note_damage_at_opening(Offset(known));
        assert_eq!(one.partition.fork_of_lost_end(LeaderEpoch(1)).map(|fork| fork.end), Some(1));
        assert_eq!(one.partition.with_log(|log| log.damage().is_some_and(Damage::is_cut)), Some(true));
    }
}

#[test]
fn an_epoch_is_restored_only_if_one_explains_the_damage() {
    let former = |damaged| former_epoch(LeaderEpoch(damaged), LeaderEpoch(3)..LeaderEpoch(6)).map(|epoch| epoch.0);
    assert_eq!([0x44, 0x5a_0004, 0x74, 0x5a_5a04].map(former), [Some(4), Some(4), None, None]);
}

#[test]
fn a_last_copy_that_is_elected_before_it_opens_leads_only_after_a_fork() {
    let one = opened_damaged();
    one.show(&image(1, &[1], 0, 1, None));
    let leads = |lacks_fork| {
        one.partition
            .update(|state, actions| state.repair(&"t", actions, |it| it.prepare_to_lead(LeaderEpoch(1), lacks_fork)))
    };
    assert_eq!([true, false].map(leads), [Some(false), Some(true)]);
}

#[test]
fn an_epoch_that_cannot_be_restored_makes_a_fork_behind_its_records() {
    for (damaged, fork) in [(0x40, None), (0x5a_5a00, Some((2, 1)))] {
        let one = Replica::new(1, Durability::PageCache);
        one.show(&image(1, &[1], 0, 0, None));
        one.partition.append(&batch(&["a"]), 1).unwrap();
        let leads = one.partition.update(|state, actions| {
            let log = state.log.as_mut().unwrap();
            log.append_as_leader(&batch(&["b"]), LeaderEpoch(damaged), clock::wall_ms()).unwrap();
            state.repair(&"t", actions, |it| it.prepare_to_lead(LeaderEpoch(1), true))
        });
        assert_eq!(leads, Some(fork.is_none()));
        assert_eq!(one.partition.fork_of_lost_end(LeaderEpoch(1)).map(|it| (it.end, it.last_epoch)), fork);
    }
}
