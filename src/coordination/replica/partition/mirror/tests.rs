use super::*;
use crate::error::MirrorRefusal;
use crate::testing::{Replica, batch, batch_of, id, image, marker};
use highwater_config::topic::Durability;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::*;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;
use std::sync::Arc;

const FLOOR: i32 = 100_003;

fn mirror_image(leader: i32, isr: &[i32], epoch: i32, partition: MirrorPartition) -> Image {
    let mut image = image(leader, isr, epoch, epoch, None);
    let topic = MirrorTopic {
        link: Some("l".into()),
        source_topic_id: TopicId::default(),
        state: if partition.is_writable {
            MirrorState::Promoted { by_failover: false }
        } else {
            MirrorState::Mirroring
        },
        epoch_floor: LeaderEpoch(FLOOR),
        needs_new_copy: false,
        since_ms: 0,
        revision: 1,
        partitions: [partition].into_iter().collect(),
    };
    image.mirrors.topics.insert(id().topic, Arc::new(topic));
    image.mirrors.retired_producer_ids_end = 1_000;
    image
}

fn replicas(image: &Image) -> [Replica; 3] {
    [1, 2, 3].map(|broker| {
        let replica = Replica::new(broker, Durability::PageCache);
        replica.show(image);
        replica
    })
}

/// Appends one record at `offset`, as the link does.
fn copy(leader: &Replica, offset: i64) {
    let epoch = leader.partition.status().leader_epoch;
    let mut builder = BatchBuilder::new().base_offset(Offset(offset)).leader_epoch(epoch);
    builder.append(1, None, Some(b"v"), &[]);
    let records = ValidBatches::from_leader(builder.build().unwrap()).unwrap();
    leader.partition.append_mirrored(&records, epoch, Offset(1_000)).unwrap();
}

#[tokio::test]
async fn a_follower_behind_a_gap_cuts_only_its_tail_in_an_election() {
    let [one, two, three] = replicas(&mirror_image(1, &[1, 2, 3], FLOOR, MirrorPartition::default()));
    copy(&one, 0);
    copy(&one, 5);
    two.catch_up(&one).await;
    three.catch_up(&one).await;
    copy(&one, 20);
    three.catch_up(&one).await;
    let next = mirror_image(2, &[2, 3], FLOOR + 1, MirrorPartition::default());
    two.show(&next);
    three.show(&next);
    three.fetch(&two).await.unwrap();
    assert_eq!((three.partition.status().log_start.0, three.end()), (0, 6));
    copy(&two, 20);
    three.catch_up(&two).await;
    assert_eq!((three.end(), two.partition.status().high_watermark.0), (21, 21));
}

#[tokio::test]
async fn a_deposed_leader_that_skipped_alone_follows_again() {
    let [one, two, _] = replicas(&mirror_image(1, &[1, 2], FLOOR, MirrorPartition::default()));
    one.partition.skip_mirrored(LeaderEpoch(FLOOR), Offset(500)).unwrap();
    copy(&one, 500);
    let next = mirror_image(2, &[1, 2], FLOOR + 1, MirrorPartition::default());
    one.show(&next);
    two.show(&next);
    one.fetch(&two).await.unwrap();
    assert_eq!(one.end(), 0);
    two.partition.skip_mirrored(LeaderEpoch(FLOOR + 1), Offset(600)).unwrap();
    copy(&two, 600);
    one.catch_up(&two).await;
    assert_eq!((one.end(), two.partition.status().high_watermark.0), (601, 601));
}

#[tokio::test]
async fn a_skip_counts_for_a_seal_only_once_the_followers_have_made_it() {
    let [one, two, three] = replicas(&mirror_image(1, &[1, 2, 3], FLOOR, MirrorPartition::default()));
    assert!(one.partition.is_mirror_replicated());
    one.partition.skip_mirrored(LeaderEpoch(FLOOR), Offset(500)).unwrap();
    two.catch_up(&one).await;
    assert!(!one.partition.is_mirror_replicated());

    let next = mirror_image(2, &[2, 3], FLOOR + 1, MirrorPartition::default());
    two.show(&next);
    three.show(&next);
    assert!(!two.partition.is_mirror_replicated(), "broker 3 would give out the offsets from 0 on");
    three.catch_up(&two).await;
    assert!(two.partition.is_mirror_replicated());
}

#[tokio::test]
async fn a_failover_waits_for_each_eligible_replica_that_may_have_copied_further() {
    let [one, two, _] = replicas(&mirror_image(1, &[1, 2], FLOOR, MirrorPartition::default()));
    copy(&one, 0);
    two.catch_up(&one).await;
    copy(&one, 1);
    two.show(&mirror_image(2, &[2], FLOOR + 1, MirrorPartition::default()));
    assert!(two.partition.is_mirror_replicated() && !two.partition.is_end_everywhere(), "broker 1 is in the ELR");

    let next = mirror_image(2, &[1, 2], FLOOR + 2, MirrorPartition::default());
    one.show(&next);
    two.show(&next);
    assert!(two.partition.is_mirror_replicated() && !two.partition.is_end_everywhere(), "broker 1 has not truncated");
    one.catch_up(&two).await;
    assert_eq!((two.partition.is_end_everywhere(), one.end()), (true, 1));
}

#[tokio::test]
async fn copies_behind_the_seal_are_not_taken_for_own_records() {
    let [one, ..] = replicas(&mirror_image(1, &[1, 2], FLOOR, MirrorPartition::default()));
    copy(&one, 0);
    copy(&one, 1);
    let seal =
        Seal { end: Offset(1), leader_epoch: LeaderEpoch(FLOOR + 1), source_epoch: LeaderEpoch(3), source_end: None };
    let failed_over = MirrorPartition { is_writable: true, seal: Some(seal), ..MirrorPartition::default() };
    one.show(&mirror_image(1, &[1], FLOOR + 3, failed_over));
    one.partition.append(&batch(&["own"]), 1).unwrap();
    assert_eq!((one.partition.mirrored_end(), one.end()), (Some(Offset(2)), 3));
}

#[tokio::test]
async fn only_the_link_writes_until_the_promotion_and_never_after_it() {
    let [one, ..] = replicas(&mirror_image(1, &[1], FLOOR, MirrorPartition::default()));
    let end_of = |epoch| one.partition.end_of_epoch(LeaderEpoch::NONE, LeaderEpoch(epoch)).unwrap().unwrap().1.0;
    copy(&one, 0);
    let refusal = one.partition.append(&batch(&["a"]), 1).unwrap_err();
    assert!(matches!(refusal, PartitionError::Mirror(MirrorRefusal::ReadOnly)));
    one.partition.append_marker(&marker(7, Outcome::Abort), LeaderEpoch::NONE).unwrap();
    assert_eq!(one.end(), 1, "a marker takes no offset");
    assert_eq!(end_of(3), i64::MAX, "a consumer that is ahead of the link does not go back");

    let seal =
        Seal { end: Offset(1), leader_epoch: LeaderEpoch(FLOOR), source_epoch: LeaderEpoch(3), source_end: None };
    let promoted = MirrorPartition { is_writable: true, seal: Some(seal), ..MirrorPartition::default() };
    one.show(&mirror_image(1, &[1], FLOOR + 1, promoted));
    let refusal = one.partition.append(&batch_of(&["a"], (999, 0, 0)), 1).unwrap_err();
    assert!(matches!(refusal, PartitionError::Mirror(MirrorRefusal::RetiredProducerId(_))));
    one.partition.append(&batch_of(&["a"], (1_000, 0, 0)), 1).unwrap();
    assert_eq!((end_of(3), end_of(FLOOR + 1)), (1, 2));
    assert!(one.partition.skip_mirrored(LeaderEpoch(FLOOR + 1), Offset(50)).is_err());
}

#[tokio::test]
async fn a_former_source_cuts_its_own_tail_only_with_consent() {
    let [one, two, _] = replicas(&image(1, &[1, 2], 0, 0, None));
    (0..3).for_each(|_| drop(one.partition.append(&batch(&["a"]), 1).unwrap()));
    two.catch_up(&one).await;
    let reversed = |epoch, cuts_tail| {
        let reversal = Some(Reversal { common_end: Offset(1), epoch: LeaderEpoch(FLOOR), cuts_tail });
        let mut next = mirror_image(1, &[1, 2], epoch, MirrorPartition { reversal, ..MirrorPartition::default() });
        next.topics = image(1, &[1, 2], epoch, epoch, cuts_tail.then_some(epoch)).topics;
        one.show(&next);
        two.show(&next);
    };
    reversed(FLOOR, false);
    assert_eq!((one.end(), one.partition.uncopied_tail()), (3, Some(Offset(1))));
    reversed(FLOOR + 1, true);
    copy(&one, 1);
    two.catch_up(&one).await;
    reversed(FLOOR + 2, true);
    assert_eq!((one.end(), two.end()), (2, 2), "copied records are not cut");
    let own_epoch = one.partition.end_of_epoch(LeaderEpoch::NONE, LeaderEpoch(0)).unwrap();
    assert_eq!(own_epoch, Some((LeaderEpoch(0), Offset(1))), "a consumer of the lost records is told");
}

#[tokio::test]
async fn a_consumer_of_an_epoch_that_was_cut_whole_goes_back() {
    let [one, ..] = replicas(&image(1, &[1], 0, 0, None));
    one.partition.append(&batch(&["common"]), 1).unwrap();
    one.show(&image(1, &[1], 1, 1, None));
    one.partition.append(&batch(&["tail"]), 1).unwrap();
    let floor = FLOOR + EPOCH_DISTANCE;
    let reversal = Some(Reversal { common_end: Offset(1), epoch: LeaderEpoch(floor), cuts_tail: true });
    let mut next = mirror_image(1, &[1], floor, MirrorPartition { reversal, ..MirrorPartition::default() });
    next.topics = image(1, &[1], floor, floor, Some(floor)).topics;
    Arc::make_mut(next.mirrors.topics.get_mut(&id().topic).unwrap()).epoch_floor = LeaderEpoch(floor);
    one.show(&next);
    (1..4).for_each(|offset| copy(&one, offset));
    let end_of = |epoch| one.partition.end_of_epoch(LeaderEpoch::NONE, LeaderEpoch(epoch)).unwrap().unwrap().1.0;
    assert_eq!([0, 1].map(end_of), [1, 1]);
    assert_eq!([FLOOR - 3, FLOOR, floor - 1].map(end_of), [i64::MAX; 3], "the source's consumers stay");
}
