//! Stories of partitions whose brokers come and go, told as scripts.

use super::world::*;
use crate::bucket_change::{BucketChange, RestoredPartition, RestoredPartitions};
use crate::command::*;
use crate::event::Event;
use crate::group_change::*;
use crate::image::Image;
use crate::image::tiers::TieredPartition;
use crate::levels::LEVEL_FEATURE;
use highwater_ids::*;
use std::collections::BTreeMap;

#[test]
fn a_leader_dies_and_returns() {
    let mut w = World::three();
    w.events.clear();
    w.fences(&[1]);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    assert_eq!(w.events.len(), 3, "fenced, elected, ISR changed: {:?}", w.events);
    assert!(matches!(
        w.events[1],
        Event::LeaderElected {
            old: Some(BrokerId(1)),
            new: Some(BrokerId(2)),
            epoch: LeaderEpoch(1),
            reason: ElectionReason::Fenced(FenceReason::SessionExpired),
            ..
        }
    ));
    w.registers(1, AFTER_KILL);
    w.unfences(1);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    assert_eq!(w.proposes(2, &[2, 3, 1]), Ok(PartitionEpoch(2)));
    w.expects("leader 2 · isr 1 2 3 · elr - · epochs 1/2");
    assert_eq!(w.elects(1, ElectionReason::Preferred), Ok(()));
    w.expects("leader 1 · isr 1 2 3 · elr - · epochs 2/3");
}

#[test]
fn one_after_another_dies_and_the_eligible_ones_are_kept() {
    let mut w = World::three();
    w.fences(&[1]);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    w.fences(&[2]);
    // Below min.insync.replicas the high watermark stands still, so 2 still holds all that was ever acked.
    w.expects("leader 3 · isr 3 · elr 2 · epochs 2/2");
    w.fences(&[3]);
    w.expects("leader - · isr 3 · elr 2 · epochs 3/3");
    // 1 was out of sync before, so it may not lead.
    w.registers(1, AFTER_KILL);
    w.unfences(1);
    w.expects("leader - · isr 3 · elr 2 · epochs 3/3");
    w.registers(2, AFTER_KILL);
    w.unfences(2);
    w.expects("leader 2 · isr 2 · elr 3 · epochs 4/4");
    assert!(matches!(
        w.events.last_chunk::<2>().unwrap()[0],
        Event::LeaderElected { reason: ElectionReason::Returned, .. }
    ));
    // The ISR reaches min.insync.replicas, which empties the ELR.
    assert!(w.proposes(2, &[2, 1]).is_ok());
    w.expects("leader 2 · isr 1 2 · elr - · epochs 4/5");
}

#[test]
fn a_live_eligible_replica_takes_over_from_the_last_in_sync() {
    let mut w = World::three();
    w.fences(&[1, 2]);
    w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");
    w.registers(2, AFTER_KILL);
    w.unfences(2);
    w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");
    w.fences(&[3]);
    w.expects("leader 2 · isr 2 · elr 1 3 · epochs 2/2");
}

#[test]
fn all_die_at_once_and_any_of_the_last_in_sync_may_lead() {
    let mut w = World::three_with(&[("min.insync.replicas", "1")]);
    w.fences(&[3]);
    w.expects("leader 1 · isr 1 2 · elr - · epochs 0/1");
    w.fences(&[1, 2]);
    w.expects("leader - · isr 1 2 · elr - · epochs 1/2");
    w.registers(3, AFTER_KILL);
    w.unfences(3);
    w.expects("leader - · isr 1 2 · elr - · epochs 1/2");
    w.registers(2, AFTER_KILL);
    w.unfences(2);
    w.expects("leader 2 · isr 2 · elr - · epochs 2/3");
}

#[test]
fn a_fast_restart_is_seen_though_no_session_ended() {
    let mut w = World::three();
    w.events.clear();
    w.registers(1, AFTER_KILL);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    assert!(matches!(w.events[0], Event::BrokerFenced { reason: FenceReason::Restarted, .. }));
    assert!(matches!(w.events.last(), Some(Event::BrokerRegistered { restarted: true, .. })));
    // The same process asking again gets the same epoch: its first answer may have been lost.
    let epoch = w.epoch(1);
    let process = w.processes;
    let again = w.applies(&Command::RegisterBroker(registration(1, process, AFTER_KILL)));
    assert_eq!(again, Answer::Registered { epoch });
}

#[test]
fn commands_with_a_stale_epoch_change_nothing() {
    let mut w = World::three();
    let old = w.epoch(1);
    w.registers(1, AFTER_KILL);
    let stale = Command::FenceBrokers { brokers: vec![(BrokerId(1), old)], reason: FenceReason::SessionExpired };
    let before = w.image.clone();
    assert!(matches!(w.applies(&stale), Answer::Refused(MetadataError::StaleBrokerEpoch { .. })));
    let unfence = Command::UnfenceBroker { broker: BrokerId(1), epoch: old };
    assert!(matches!(w.applies(&unfence), Answer::Refused(MetadataError::StaleBrokerEpoch { .. })));
    assert_eq!(Image { index: before.index, ..w.image.clone() }, before);
}

#[test]
fn an_isr_change_is_a_compare_and_set() {
    let mut w = World::three();
    let proposal = |w: &World, isr: &[i32]| {
        let partition = w.image.partition(World::partition_id()).unwrap();
        IsrProposal {
            partition: World::partition_id(),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.iter().map(|b| (BrokerId(*b), w.epoch(*b))).collect(),
        }
    };
    let first = proposal(&w, &[1, 2]);
    assert_eq!(w.sends(2, first.clone()), Err(MetadataError::NotLeader(BrokerId(2))));
    assert_eq!(w.sends(1, first.clone()), Ok(PartitionEpoch(1)));
    w.expects("leader 1 · isr 1 2 · elr - · epochs 0/1");
    let (given, current) = (PartitionEpoch(0), PartitionEpoch(1));
    assert_eq!(w.sends(1, first), Err(MetadataError::StalePartitionEpoch { given, current }));
    let late = IsrProposal { leader_epoch: LeaderEpoch(-1), ..proposal(&w, &[1, 2, 3]) };
    let (given, current) = (LeaderEpoch(-1), LeaderEpoch(0));
    assert_eq!(w.sends(1, late), Err(MetadataError::StaleLeaderEpoch { given, current }));
    assert!(matches!(w.proposes(1, &[2]), Err(MetadataError::Invalid(_))));
    assert!(matches!(w.proposes(1, &[1, 2, 2]), Err(MetadataError::Invalid(_))));

    // Broker 3 restarted after the leader last heard from it. The leader's proposal still names the old broker epoch,
    // so it is refused until the leader has heard from the new process.
    let known_before = proposal(&w, &[1, 2, 3]);
    w.registers(3, AFTER_KILL);
    w.unfences(3);
    assert_eq!(w.sends(1, known_before), Err(MetadataError::IneligibleReplica(BrokerId(3))));
    assert!(w.proposes(1, &[1, 2, 3]).is_ok());
    // A fenced broker may not join, nor one that is shutting down, nor one that is no replica.
    w.fences(&[2]);
    assert_eq!(w.proposes(1, &[1, 2, 3]), Err(MetadataError::IneligibleReplica(BrokerId(2))));
    w.registers(2, AFTER_KILL);
    w.unfences(2);
    w.stops(2);
    assert_eq!(w.proposes(1, &[1, 2, 3]), Err(MetadataError::IneligibleReplica(BrokerId(2))));
    w.registers(4, AFTER_KILL);
    w.unfences(4);
    assert_eq!(w.proposes(1, &[1, 3, 4]), Err(MetadataError::IneligibleReplica(BrokerId(4))));
    // A proposal of the present ISR also raises the partition epoch. From that, a leader whose answer was lost learns
    // that its proposal is no longer pending.
    w.expects("leader 1 · isr 1 3 · elr - · epochs 0/3");
    assert_eq!(w.proposes(1, &[3, 1]), Ok(PartitionEpoch(4)));
}

#[test]
fn a_clean_stop_hands_over_and_leaves_where_others_suffice() {
    let mut w = World::three();
    w.stops(1);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    // Now 3 alone would be too few, so 2 hands over but stays in sync until it is gone.
    w.stops(2);
    w.expects("leader 3 · isr 2 3 · elr - · epochs 2/2");
    w.fences(&[2]);
    w.expects("leader 3 · isr 3 · elr 2 · epochs 2/3");
    // 3 has nobody to hand over to, so it leads until it is fenced.
    w.stops(3);
    w.expects("leader 3 · isr 3 · elr 2 · epochs 2/3");
    // 1 is back and joins beside a leader that is stopping. Asked again, 3 hands over.
    w.fences(&[1]);
    w.registers(1, Restart { clean: true, ..AFTER_KILL });
    w.unfences(1);
    assert!(w.proposes(3, &[3, 1]).is_ok());
    w.stops(3);
    w.expects("leader 1 · isr 1 3 · elr - · epochs 3/5");
    let unfence = Command::UnfenceBroker { broker: BrokerId(3), epoch: w.epoch(3) };
    assert_eq!(w.applies(&unfence), Answer::Done, "it is not fenced, so there is nothing to do");
}

#[test]
fn a_wiped_folder_is_an_empty_replica() {
    let mut w = World::three();
    w.fences(&[1]);
    w.fences(&[2]);
    w.expects("leader 3 · isr 3 · elr 2 · epochs 2/2");
    // 2 comes back without its data, so it is not eligible any more.
    w.registers(2, WIPED);
    w.unfences(2);
    w.expects("leader 3 · isr 3 · elr - · epochs 2/3");
    // 3, the last in-sync replica, also comes back without its data. No live replica is known to hold the acked
    // records, so the partition is offline until an operator chooses a leader.
    w.registers(3, WIPED);
    w.expects("leader - · isr - · elr - · epochs 3/4");
    w.unfences(3);
    w.expects("leader - · isr - · elr - · epochs 3/4");
    assert_eq!(w.elects(2, ElectionReason::Preferred), Err(MetadataError::IneligibleLeader(BrokerId(2))));
    assert_eq!(w.elects(2, ElectionReason::Unclean), Ok(()));
    w.expects("leader 2 · isr 2 · elr - · epochs 4/5");
    assert_eq!(w.image.partition(World::partition_id()).unwrap().unclean_epoch, Some(LeaderEpoch(4)));
    // Broker 1 was down all the time. A later clean election must not hide the unclean one from it.
    w.registers(2, WIPED);
    w.expects("leader - · isr 2 · elr - · epochs 5/6");
    w.unfences(2);
    w.expects("leader 2 · isr 2 · elr - · epochs 6/7");
    assert_eq!(w.image.partition(World::partition_id()).unwrap().unclean_epoch, Some(LeaderEpoch(4)));
}

#[test]
fn a_failed_disk_and_a_forgotten_broker_count_as_empty() {
    let mut w = World::three();
    w.registers(1, Restart { disk_failed: true, ..AFTER_KILL });
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/1");
    w.fences(&[2]);
    w.fences(&[3]);
    w.expects("leader - · isr 3 · elr 2 · epochs 3/3");
    let forget = |w: &mut World, broker| w.applies(&Command::UnregisterBroker { broker: BrokerId(broker) });
    assert_eq!(forget(&mut w, 2), Answer::Done);
    w.expects("leader - · isr 3 · elr 2 · epochs 3/3");
    w.registers(2, AFTER_KILL);
    w.expects("leader - · isr 3 · elr - · epochs 3/4");
    w.unfences(2);
    assert!(matches!(forget(&mut w, 2), Answer::Refused(MetadataError::Invalid(_))), "it is alive");
    assert_eq!(forget(&mut w, 9), Answer::Refused(MetadataError::UnknownBroker(BrokerId(9))));
}

#[test]
fn min_insync_replicas_decides_who_stays_eligible() {
    let mut w = World::three();
    w.fences(&[1, 2]);
    w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");
    // From here on 3 alone may ack, so the others are no longer eligible.
    w.sets(ConfigResource::Topic("t".into()), "min.insync.replicas", Some("1"));
    w.expects("leader 3 · isr 3 · elr - · epochs 1/2");
    w.sets(ConfigResource::Topic("t".into()), "min.insync.replicas", None);
    w.expects("leader 3 · isr 3 · elr - · epochs 1/2");

    let mut w = World::three_with(&[("min.insync.replicas", "9")]);
    w.fences(&[1]);
    w.expects("leader 2 · isr 2 3 · elr 1 · epochs 1/1");
    w.sets(ConfigResource::BrokerDefault, "min.insync.replicas", Some("1"));
    w.expects("leader 2 · isr 2 3 · elr 1 · epochs 1/1");
    w.sets(ConfigResource::Topic("t".into()), "min.insync.replicas", None);
    w.expects("leader 2 · isr 2 3 · elr - · epochs 1/2");
}

#[test]
fn replicas_that_are_away_at_the_creation_are_eligible_below_the_minimum() {
    let cluster = |level, away: &[i32]| {
        let mut w = World::empty();
        (1..=3).for_each(|broker| w.adds_broker(broker));
        assert_eq!(w.applies(&Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level }), Answer::Done);
        w.fences(away);
        w
    };
    let created = |level, away: &[i32], min_isr| {
        let mut w = cluster(level, away);
        w.creates("t", &[1, 2, 3], &[("min.insync.replicas", min_isr)]);
        w
    };
    let mut w = created(5, &[1, 3], "2");
    w.expects("leader 2 · isr 2 · elr 1 3 · epochs 0/0");
    w.registers(2, WIPED);
    w.expects("leader - · isr - · elr 1 3 · epochs 1/1");
    w.unfences(3);
    w.expects("leader 3 · isr 3 · elr 1 · epochs 2/2");

    // The others can commit records without the replicas that are away.
    created(5, &[1], "2").expects("leader 2 · isr 2 3 · elr - · epochs 0/0");
    created(5, &[1, 3], "1").expects("leader 2 · isr 2 · elr - · epochs 0/0");
    // An old log must give the image that it gave before.
    created(4, &[1, 3], "2").expects("leader 2 · isr 2 · elr - · epochs 0/0");

    // An empty replica would give out the offsets of a restored partition again, once tiering is turned off.
    let mut w = cluster(5, &[1, 3]);
    let partition = RestoredPartition {
        replicas: [1, 2, 3].map(BrokerId).into(),
        leader_epoch: LeaderEpoch(4),
        tiered: Some(TieredPartition { start: Offset(10), ..Default::default() }),
    };
    let restored = RestoredPartitions {
        topic: TopicId(id(7)),
        name: "t".into(),
        configs: [("remote.storage.enable".into(), "true".into())].into(),
        first: 0,
        partitions: vec![partition],
    };
    let begin = BucketChange::BeginRestore { bucket_id: id(8), writer: id(9) };
    for change in [begin, BucketChange::RestorePartitions(restored)] {
        assert_eq!(w.applies(&Command::ChangeBucket(change)), Answer::Done);
    }
    w.expects("leader 2 · isr 2 · elr - · epochs 4/4");
}

#[test]
fn topics_are_created_extended_and_deleted() {
    let mut w = World::three_with(&[("retention.ms", "5")]);
    let topic = |name: &str, n, assignments: &[&[i32]]| NewTopic {
        name: name.into(),
        id: TopicId(id(n)),
        assignments: assignments.iter().map(|a| a.iter().copied().map(BrokerId).collect()).collect(),
        configs: BTreeMap::new(),
    };
    w.fences(&[2]);
    let answer = w.applies(&Command::CreateTopics {
        topics: vec![
            topic("t", 8, &[&[1]]),
            topic("u", 9, &[&[2, 3, 1], &[1, 3]]),
            topic("v", 10, &[&[2]]),
            topic("w", 11, &[&[1, 1]]),
            topic("x", 12, &[&[1, 5]]),
            topic("y", 13, &[]),
            topic("u", 14, &[&[1]]),
        ],
    });
    let Answer::Topics(results) = answer else { panic!("{answer:?}") };
    assert_eq!(results[0], Err(MetadataError::TopicExists("t".into())));
    assert_eq!(results[1], Ok(TopicId(id(9))));
    assert!(matches!(results[2], Err(MetadataError::Invalid(_))), "no broker of it is alive");
    assert!(matches!(results[3], Err(MetadataError::Invalid(_))));
    assert_eq!(results[4], Err(MetadataError::UnknownBroker(BrokerId(5))));
    assert!(matches!(results[5], Err(MetadataError::Invalid(_))));
    assert_eq!(results[6], Err(MetadataError::TopicExists("u".into())));
    let partition = w.image.partition(TopicPartition::new(TopicId(id(9)), 0)).unwrap();
    assert_eq!((partition.leader, partition.isr.len()), (Some(BrokerId(3)), 2), "the fenced one is not in sync");

    let grow = |expected_count| NewPartitions {
        topic: TopicId(id(9)),
        expected_count,
        assignments: vec![vec![BrokerId(3), BrokerId(1)]],
    };
    let answer = w.applies(&Command::CreatePartitions { topics: vec![grow(2), grow(2)] });
    assert_eq!(answer, Answer::Topics(vec![Ok(TopicId(id(9))), Err(MetadataError::PartitionCountChanged)]));
    assert_eq!(w.image.partitions_on(BrokerId(3)).count(), 4);

    let answer = w.applies(&Command::DeleteTopics { topics: vec![TopicId(id(7)), TopicId(id(7))] });
    assert_eq!(answer, Answer::Topics(vec![Ok(TopicId(id(7))), Err(MetadataError::UnknownTopic)]));
    assert!(w.image.configs.of_topic("t").is_empty(), "its configs went with it");
    assert!(w.image.topic_by_name("t").is_none());
}

pub(crate) fn group_write(generation: i32, is_whole: bool) -> GroupWrite {
    let header =
        GroupHeader::Classic { protocol_type: "consumer".into(), protocol: None, generation, leader: None, is_whole };
    GroupWrite { header, put: Vec::new(), removed: Vec::new(), blobs: Vec::new(), rebalance: None }
}

#[test]
fn stale_changes_of_groups_and_requests_for_producer_ids_are_refused() {
    let mut w = World::three();
    let change = |group: &str, expected, generation: Option<i32>, epoch| GroupChange {
        group: group.into(),
        coordinator: World::partition_id(),
        leader_epoch: LeaderEpoch(epoch),
        expected,
        revision: expected + 5,
        write: generation.map(|generation| group_write(generation, true)),
    };
    let does =
        |w: &mut World, changes: &[GroupChange]| match w.applies(&Command::ChangeGroups { changes: changes.into() }) {
            Answer::Groups(results) => results,
            answer => panic!("{answer:?}"),
        };
    let stale = Err(MetadataError::StaleGroup);
    assert_eq!(does(&mut w, &[change("g", 1, Some(1), 0)]), std::slice::from_ref(&stale), "there is no such group");
    let first = change("g", 0, Some(1), 0);
    assert_eq!(
        does(&mut w, &[first.clone(), first.clone(), change("h", 0, Some(1), 0)]),
        [Ok(()), stale.clone(), Ok(())]
    );
    let backwards = GroupChange { revision: 5, ..change("g", 5, Some(2), 0) };
    assert_eq!(does(&mut w, &[backwards, change("g", 5, Some(2), 0)]), [stale.clone(), Ok(())]);
    let torn = GroupChange { write: Some(group_write(3, false)), ..change("g", 10, None, 0) };
    assert_eq!(does(&mut w, &[torn, change("g", 15, Some(3), 0)]), [Ok(()), Ok(())], "one after the other");
    w.fences(&[1]);
    assert_eq!(does(&mut w, &[change("g", 20, Some(4), 0)]), [stale], "another broker coordinates the group now");
    assert_eq!(does(&mut w, &[change("g", 20, None, 1), change("h", 5, None, 1)]), [Ok(()), Ok(())]);
    assert!(w.image.groups.groups.is_empty());

    let ids = |w: &mut World, broker, count| {
        let epoch = w.epoch(broker);
        w.applies(&Command::AllocateProducerIds { broker: BrokerId(broker), epoch, count })
    };
    assert_eq!(ids(&mut w, 2, 1000), Answer::ProducerIds { first: ProducerId(0), count: 1000 });
    assert_eq!(ids(&mut w, 3, 1000), Answer::ProducerIds { first: ProducerId(1000), count: 1000 });
    assert!(matches!(ids(&mut w, 3, 0), Answer::Refused(MetadataError::Invalid(_))));
    assert!(matches!(ids(&mut w, 3, i64::MAX), Answer::Refused(MetadataError::Invalid(_))));
    assert_eq!(ids(&mut w, 9, 1), Answer::Refused(MetadataError::UnknownBroker(BrokerId(9))));
}

#[test]
fn a_cluster_is_named_once() {
    let mut w = World::empty();
    let name = |n| Command::FormCluster { cluster_id: ClusterId(id(n)) };
    assert_eq!(w.applies(&name(1)), Answer::Done);
    assert_eq!(w.applies(&name(1)), Answer::Done);
    assert!(matches!(w.applies(&name(2)), Answer::Refused(MetadataError::Invalid(_))));
    assert_eq!(w.image.cluster_id, ClusterId(id(1)));
}
