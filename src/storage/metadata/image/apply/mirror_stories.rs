//! Stories of a link and its topic `m`, whose two partitions lie on brokers 1 and 2.

use super::world::{World, id};
use crate::command::*;
use crate::image::mirrors::*;
use crate::mirror_change::*;
use highwater_ids::*;

fn topic() -> TopicId {
    TopicId(id(8))
}

fn origin(source_epoch: i32) -> TopicOrigin {
    TopicOrigin { source_topic_id: TopicId(id(80)), source_epoch: LeaderEpoch(source_epoch) }
}

fn link() -> String {
    "dr".into()
}

impl World {
    fn with_mirror() -> World {
        let mut world = World::three();
        let (settings, source_cluster_id) = (LinkSettings::default(), "other".into());
        world.changes(MirrorChange::CreateLink { name: link(), settings, source_cluster_id, created_ms: 1 }).unwrap();
        world.creates_mirror().unwrap();
        world
    }

    fn creates_mirror(&mut self) -> Result<TopicId, MetadataError> {
        let assignments = vec![vec![BrokerId(1), BrokerId(2)]; 2];
        let new = NewTopic { name: "m".into(), id: topic(), assignments, configs: Default::default() };
        match self.applies(&Command::CreateMirrorTopics { link: link(), topics: vec![(new, origin(7))], at_ms: 1 }) {
            Answer::Topics(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn changes(&mut self, change: MirrorChange) -> Result<(), MetadataError> {
        match self.applies(&Command::ChangeMirrors { changes: vec![change] }) {
            Answer::Mirrors(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn mirror(&self) -> &MirrorTopic {
        &self.image.mirrors.topics[&topic()]
    }

    fn leader_epoch(&self, topic: TopicId, number: i32) -> LeaderEpoch {
        self.image.partition(TopicPartition::new(topic, number)).unwrap().leader_epoch
    }

    /// Returns a report of the partition's present leader.
    fn report(&self, number: i32, report: LeaderReport) -> MirrorChange {
        let partition = TopicPartition::new(topic(), number);
        let attempt = self.image.mirrors.partition(partition).unwrap().attempt;
        MirrorChange::Report { partition, leader_epoch: self.leader_epoch(topic(), number), attempt, report }
    }

    fn seal(&self, number: i32, end: i64) -> MirrorChange {
        let (leader_epoch, source_epoch) = (self.leader_epoch(topic(), number), LeaderEpoch(7));
        self.report(
            number,
            LeaderReport::Sealed(Seal { end: Offset(end), leader_epoch, source_epoch, source_end: None }),
        )
    }

    fn promotion(&self) -> MirrorChange {
        MirrorChange::Promote { link: link(), topics: vec![(topic(), self.mirror().revision)] }
    }
}

#[test]
fn a_mirror_begins_above_its_source_and_grows_only_through_its_link() {
    let mut w = World::with_mirror();
    let topics = vec![NewPartitions { topic: topic(), expected_count: 2, assignments: vec![vec![BrokerId(3)]] }];
    let refused = w.applies(&Command::CreatePartitions { topics: topics.clone() });
    assert!(matches!(&refused, Answer::Topics(all) if matches!(all[0], Err(MetadataError::MirrorRefused(_)))));
    w.applies(&Command::GrowMirrorTopics { topics });
    assert_eq!([0, 2].map(|number| w.leader_epoch(topic(), number)), [LeaderEpoch(100_007); 2]);
    w.changes(w.report(0, LeaderReport::SourceEpoch(LeaderEpoch(200_000)))).unwrap();
    assert_eq!(w.leader_epoch(topic(), 2), LeaderEpoch(300_000));
}

#[test]
fn a_promotion_counts_only_seals_that_still_hold() {
    let mut w = World::with_mirror();
    assert!(w.changes(w.seal(0, 5)).is_err(), "no promotion is under way");
    w.changes(MirrorChange::BeginPromotion { link: link(), topics: vec![] }).unwrap();
    let delayed = w.seal(0, 5);
    w.changes(delayed.clone()).unwrap();
    assert!(w.changes(w.promotion()).is_err(), "partition 1 has no seal");
    w.changes(w.seal(1, 9)).unwrap();
    let overtaken = w.promotion();
    w.changes(w.report(0, LeaderReport::Unsealed)).unwrap();
    assert!(w.changes(delayed).is_err(), "the leader has appended since");
    let of_deposed_leader = w.seal(0, 6);
    w.fences(&[1]);
    assert!(w.changes(of_deposed_leader).is_err());
    w.changes(w.seal(0, 7)).unwrap();
    assert!(w.changes(overtaken).is_err(), "the caller compared other ends with the source");

    let (promotion, before) = (w.promotion(), w.leader_epoch(topic(), 1));
    assert_eq!((w.changes(promotion.clone()), w.changes(promotion)), (Ok(()), Ok(())), "it may be repeated");
    assert_eq!(w.leader_epoch(topic(), 1), before.next());
    assert_eq!(w.mirror().partitions.iter().map(|one| one.seal.unwrap().end.0).collect::<Vec<_>>(), [7, 9]);
    w.applies(&Command::DeleteTopics { topics: vec![topic()] });
    assert!(w.creates_mirror().is_err(), "a promoted topic is not copied again");
}

#[test]
fn a_failover_opens_each_partition_as_its_leader_reports() {
    let mut w = World::with_mirror();
    w.changes(w.report(1, LeaderReport::Fault(Fault::Diverged { end: Offset(3) }))).unwrap();
    let refusal = w.changes(MirrorChange::BeginPromotion { link: link(), topics: vec![] }).unwrap_err();
    assert!(refusal.to_string().starts_with("m-1 is stopped: the source was truncated"), "{refusal}");
    assert!(w.changes(MirrorChange::Delete { link: link(), topics: vec![], deletes_copies: false }).is_err());
    w.changes(MirrorChange::BeginFailover { link: link(), topics: vec![] }).unwrap();
    w.changes(w.seal(1, 3)).unwrap();
    assert_eq!(w.mirror().partitions.iter().map(|one| one.is_writable).collect::<Vec<_>>(), [false, true]);
    assert!(w.changes(MirrorChange::Resume { link: link(), topics: vec![topic()] }).is_err());
    w.changes(w.seal(0, 4)).unwrap();
    assert_eq!(w.mirror().state, MirrorState::Promoted { by_failover: true });
    w.changes(MirrorChange::Delete { link: link(), topics: vec![], deletes_copies: false }).unwrap();
    assert_eq!((&w.mirror().link, w.mirror().epoch_floor), (&None, LeaderEpoch(100_007)), "the floor stays");
}

#[test]
fn a_reversal_that_is_committed_just_behind_a_failover_does_not_undo_it() {
    let mut w = World::with_mirror();
    w.applies(&Command::FinalizeFeature { name: crate::levels::LEVEL_FEATURE.into(), level: 6 });
    w.changes(MirrorChange::BeginFailover { link: link(), topics: vec![] }).unwrap();
    (0..2).for_each(|partition| w.changes(w.seal(partition, 3)).unwrap());
    let reverse = |source_epoch| {
        let (origin, common_ends) = (origin(source_epoch), vec![Offset(1); 2]);
        let topic = ReversedTopic { topic: topic(), origin, common_ends, at_ms: 2 };
        MirrorChange::Reverse { link: link(), topic, cuts_tail: true }
    };
    assert!(w.changes(reverse(7)).is_err() && w.mirror().is_promoted());
    assert_eq!(w.changes(reverse(200_010)), Ok(()), "the other cluster has taken over since");
}

#[test]
fn only_a_partition_that_is_still_stopped_rejoins_its_source() {
    let mut w = World::with_mirror();
    let partition = TopicPartition::new(topic(), 1);
    let rejoin = |attempt| MirrorChange::Rejoin { partition, attempt, common_end: Offset(2) };
    assert!(w.changes(rejoin(0)).is_err());
    w.changes(w.report(1, LeaderReport::Fault(Fault::Diverged { end: Offset(3) }))).unwrap();
    assert!(w.changes(rejoin(1)).is_err());
    let epoch = w.leader_epoch(topic(), 1).next();
    assert_eq!((w.changes(rejoin(0)), w.changes(rejoin(0))), (Ok(()), Ok(())));
    assert_eq!((w.leader_epoch(topic(), 1), w.mirror().partitions[1].fault), (epoch, None), "it is cut once");
    assert_eq!(w.mirror().partitions[0].reversal, None);
}

#[test]
fn only_consent_lets_the_replicas_of_a_reversed_topic_truncate() {
    let mut w = World::with_mirror();
    let own = World::partition_id();
    let reversed = ReversedTopic { topic: own.topic, origin: origin(100_001), common_ends: vec![Offset(4)], at_ms: 2 };
    let reverse = |cuts_tail| MirrorChange::Reverse { link: link(), topic: reversed.clone(), cuts_tail };
    w.changes(reverse(false)).unwrap();
    assert!(w.image.mirrors.is_read_only(own.topic) && w.image.partition(own).unwrap().unclean_epoch.is_none());
    w.changes(reverse(true)).unwrap();
    w.changes(reverse(true)).unwrap();
    assert_eq!(w.image.partition(own).unwrap().unclean_epoch, Some(LeaderEpoch(200_002)));
    assert_eq!(w.leader_epoch(own.topic, 0), LeaderEpoch(200_002), "a repetition changes nothing");
}
