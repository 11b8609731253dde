//! Appends from the produce to the acknowledgement: three replicas over real logs, with the fetches carried by hand.

use super::*;
use crate::error::LeaderHint;
use crate::request::OffsetSpec;
use crate::status::RoleSnapshot;
use crate::testing::{Replica, answer, batch, batch_of, image, three};
use crate::watcher::Watcher;
use futures::FutureExt;
use highwater_config::topic::Durability;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acks_all_waits_until_all_of_the_isr_has_it_on_disk() {
    let [one, two, three] = three(Durability::Sync);
    let mut appended = one.partition.append(&batch(&["a", "b"]), -1).unwrap();
    assert_eq!(appended.appended.end_offset, Offset(2));
    let consumer = Watcher::of_consumer();
    one.partition.watch(&consumer, 7);
    assert!(two.fetch(&one).await.unwrap());
    assert!(three.fetch(&one).await.unwrap());
    assert!(one.consume(0).unwrap().is_empty(), "nothing is committed before it is on three disks");
    assert!(appended.wait.as_mut().unwrap().0.try_recv().is_err());
    assert!(!two.fetch(&one).await.unwrap());
    assert!(!three.fetch(&one).await.unwrap());
    answer(appended.wait.take()).await.unwrap();
    tokio::time::timeout(std::time::Duration::from_secs(60), consumer.marked()).await.expect("the consumer is woken");
    assert_eq!(consumer.take(), vec![7]);
    assert!(!one.consume(0).unwrap().is_empty());
    assert_eq!(one.partition.status().high_watermark, Offset(2));
    // The followers learn of it with the next answer.
    two.fetch(&one).await.unwrap();
    assert_eq!(two.partition.status().high_watermark, Offset(2));
    assert_eq!(two.partition.status().durable_end, Offset(2));
    let latest = one.partition.find_offset(OffsetSpec::Latest, false, LeaderEpoch(0)).unwrap().unwrap();
    assert_eq!((latest.offset, latest.epoch), (Offset(2), LeaderEpoch(0)));
}

#[tokio::test]
async fn a_batch_behind_one_refused_before_the_election_is_refused_too() {
    let [one, two, three] = three(Durability::PageCache);
    let of = |value: &str, sequence: i32| batch_of(&[value], (9, 0, sequence));
    one.partition.append(&of("a", 0), -1).unwrap();
    two.catch_up(&one).await;
    three.catch_up(&one).await;
    // A client heard of the new leader before that broker did.
    assert!(matches!(two.partition.append(&of("b", 1), -1), Err(PartitionError::NotLeader(_))));
    two.show(&image(2, &[2, 3], 1, 1, None));
    match two.partition.append(&of("c", 2), -1) {
        Err(PartitionError::NotLeader(hint)) => assert_eq!(hint.leader, Some(BrokerId(2)), "the new leader"),
        other => panic!("{other:?}"),
    }
    assert!(!two.partition.append(&of("b", 1), -1).unwrap().appended.duplicate);
    assert!(!two.partition.append(&of("c", 2), -1).unwrap().appended.duplicate);
}

#[tokio::test]
async fn a_failover_fails_waiting_producers_and_truncates_the_old_leader() {
    let [one, two, three] = three(Durability::PageCache);
    let first = one.partition.append(&batch(&["a"]), -1).unwrap();
    two.catch_up(&one).await;
    three.catch_up(&one).await;
    answer(first.wait).await.unwrap();
    // Only broker 1 has these.
    let lost = one.partition.append(&batch(&["b", "c"]), -1).unwrap();
    let failover = image(2, &[2, 3], 1, 1, None);
    assert_eq!(two.show(&failover), RoleSnapshot::Leading(LeaderEpoch(1)));
    two.partition.append(&batch(&["x"]), 1).unwrap();
    three.show(&failover);
    // A client that knows the newer epoch asks a broker that does not know it yet.
    let newer = one.partition.find_offset(OffsetSpec::Latest, false, LeaderEpoch(1));
    assert!(matches!(newer, Err(PartitionError::UnknownEpoch)));
    one.show(&failover);
    match answer(lost.wait).await {
        Err(PartitionError::NotLeader(hint)) => {
            assert_eq!(hint, LeaderHint { leader: Some(BrokerId(2)), epoch: LeaderEpoch(1) });
        }
        other => panic!("{other:?}"),
    }
    assert!(matches!(one.partition.append(&batch(&["d"]), 1), Err(PartitionError::NotLeader(_))));
    // The new leader does not know yet how much its predecessor had committed.
    let latest = two.partition.find_offset(OffsetSpec::Latest, false, LeaderEpoch(1));
    let known = two.partition.status().high_watermark;
    assert_eq!(known < Offset(1), matches!(latest, Err(PartitionError::OffsetNotAvailable)));
    one.catch_up(&two).await;
    three.catch_up(&two).await;
    assert_eq!((one.end(), two.end(), three.end()), (2, 2, 2));
    assert_eq!(two.partition.status().high_watermark, Offset(2));
    let held = |replica: &Replica| {
        let reader = replica.partition.state.lock().log.as_ref().unwrap().reader();
        reader.read(Offset(0), 1 << 20, Offset(2), true).unwrap().bytes
    };
    assert_eq!(held(&one), held(&two));
    assert_eq!(held(&three), held(&two));
    let old = two.partition.end_of_epoch(LeaderEpoch(0), LeaderEpoch(0));
    assert!(matches!(old, Err(PartitionError::FencedEpoch(_))));
    assert_eq!(two.partition.end_of_epoch(LeaderEpoch(1), LeaderEpoch(0)).unwrap(), Some((LeaderEpoch(0), Offset(1))));
}

#[tokio::test]
async fn batches_in_flight_behind_a_refused_one_are_not_out_of_sequence() {
    let [one, two, _three] = three(Durability::PageCache);
    let sends = |value, sequence| one.partition.append(&batch_of(&[value], (7, 0, sequence)), -1);
    let waiting = sends("a", 0).unwrap();
    one.show(&image(1, &[1], 0, 1, None));
    assert!(matches!(answer(waiting.wait).await, Err(PartitionError::NotEnoughReplicasAfterAppend)));
    assert!(matches!(sends("b", 1), Err(PartitionError::NotEnoughReplicas)));
    // The ISR is large enough again before the client hears of the refusal, and its next batch arrives.
    two.catch_up(&one).await;
    one.show(&image(1, &[1, 2], 0, 2, None));
    let told = sends("c", 2);
    assert!(matches!(told, Err(PartitionError::NotEnoughReplicas)), "{told:?}");
    for (value, sequence) in [("a", 0), ("b", 1), ("c", 2)] {
        sends(value, sequence).unwrap();
    }
    two.catch_up(&one).await;
    assert_eq!(one.end(), 3);
}

#[tokio::test]
async fn too_small_an_isr_refuses_and_grows_again_by_proposal() {
    let [mut one, two, _three] = three(Durability::PageCache);
    let waiting = one.partition.append(&batch(&["a"]), -1).unwrap();
    one.show(&image(1, &[1], 0, 1, None));
    assert!(matches!(answer(waiting.wait).await, Err(PartitionError::NotEnoughReplicasAfterAppend)));
    assert!(matches!(one.partition.append(&batch(&["b"]), -1), Err(PartitionError::NotEnoughReplicas)));
    assert_eq!(one.node.gauges.under_min_isr(), 1);
    one.partition.append(&batch(&["b"]), 1).unwrap();
    assert!(one.consume(0).unwrap().is_empty(), "the high watermark stands still");
    assert!(one.proposals.recv().now_or_never().is_none());
    two.catch_up(&one).await;
    let proposed = one.proposals.recv().now_or_never().flatten().expect("a proposal");
    let members: Vec<_> = proposed.proposal.isr.iter().map(|(b, e)| (b.0, e.0)).collect();
    assert_eq!(members, vec![(1, 101), (2, 102)]);
    one.show(&image(1, &[1, 2], 0, 2, None));
    assert_eq!(one.partition.status().high_watermark, Offset(2));
    assert_eq!((one.node.gauges.under_min_isr(), one.node.gauges.under_replicated()), (0, 1));
}
