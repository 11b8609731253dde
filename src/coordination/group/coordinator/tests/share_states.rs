//! Tests the states of share groups, over a real log.

use super::stage::*;
use crate::consumer::requests::{JOIN, LEAVE};
use crate::coordinator::Coordinator;
use crate::error::GroupError::{self, *};
use crate::share::requests::{Heartbeat, StateWrite};
use crate::share::states::PartitionState;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::mirrors::{MirrorState, MirrorTopic};
use highwater_metadata::levels::LEVEL_FEATURE;
use highwater_metadata::share_state::patch::Patch;
use highwater_metadata::share_state::{NO_START, RUNS_MAX, RunState, StoredRun};
use highwater_platform::clock;
use highwater_replica::testing::{Alone, alone};

/// The topic `t` of the stage.
const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(2));

fn id(partition: i32) -> TopicPartition {
    TopicPartition::new(TOPIC, partition)
}

fn accepted(first: i64, last: i64) -> StoredRun {
    StoredRun { first: Offset(first), last: Offset(last), state: RunState::Acknowledged, delivery_count: 1, time_ms: 0 }
}

/// Returns a write of partition 0 by the leader that has read `read`.
fn write(read: &PartitionState, sequence: u64, start: i64, runs: &[StoredRun]) -> StateWrite {
    let PartitionState { leader_epoch, state_epoch, .. } = *read;
    StateWrite {
        partition: id(0),
        leader_epoch,
        state_epoch,
        sequence,
        start: Offset(start),
        patch: Patch::whole(runs.to_vec()),
        base_sequence: 0,
        extras: Default::default(),
    }
}

struct World {
    stage: Stage,
    groups: Coordinator,
    log: Alone,
}

impl World {
    async fn new() -> World {
        let stage = Stage::new().await;
        let world = World { groups: stage.groups.clone(), stage, log: alone(Durability::PageCache) };
        world.stage.cluster.set_epoch(LeaderEpoch(0));
        world.load().await;
        world
    }

    async fn with_member() -> World {
        let world = World::new().await;
        world.beat(JOIN).await.unwrap();
        world
    }

    /// Lets the coordinator forget everything and load the log, as a new one does.
    async fn load(&self) {
        self.groups.runtime.lead_for_tests(place(), LeaderEpoch(0), self.log.partition.clone());
        until(|| !self.groups.list().is_loading).await;
    }

    async fn beat(&self, epoch: i32) -> Result<(), GroupError> {
        let topics = Some(vec!["t".to_string()]);
        let beat = Heartbeat { group: "g".into(), member: "m".into(), epoch, topics, ..Heartbeat::default() };
        self.groups.share_heartbeat(beat).await.map(drop)
    }

    async fn read(&self, partition: i32, leader_epoch: i32) -> Result<PartitionState, GroupError> {
        self.groups.read_share_state("g", &[(id(partition), LeaderEpoch(leader_epoch))]).await?.remove(0)
    }

    async fn write(&self, write: StateWrite) -> Result<(), GroupError> {
        self.groups.write_share_state("g", vec![write]).await?.remove(0).map(drop)
    }

    async fn reset(&self, start: i64) -> Result<(), GroupError> {
        self.groups.reset_share_offsets("g", vec![(id(0), Offset(start))]).await
    }

    fn tenure(&self) -> u64 {
        self.groups.runtime.image().share_group("g").unwrap().tenure
    }
}

#[tokio::test]
async fn states_and_their_fences_outlive_compaction_and_the_coordinator() {
    let world = World::with_member().await;
    let first = world.read(0, 3).await.unwrap();
    assert_eq!(first.start, NO_START);
    world.write(write(&first, 2, 10, &[accepted(12, 15)])).await.unwrap();
    world.log.compact();
    world.load().await;
    assert_eq!(world.write(write(&first, 1, 9, &[])).await, Err(LateWrite));
    let largest: Vec<_> = (1..).take(RUNS_MAX).map(|run: i64| accepted(run << 40, (run << 40) + (1 << 39))).collect();
    world.write(write(&first, 3, 10, &largest)).await.unwrap();
    world.write(write(&first, 4, 11, &[accepted(12, 15)])).await.unwrap();

    let again = world.read(0, 3).await.unwrap();
    assert_eq!((again.start, again.lag(Offset(0), Offset(20)), again.lag(Offset(14), Offset(20))), (Offset(11), 5, 4));
    assert_eq!(world.write(write(&first, 5, 99, &[])).await, Err(FencedStateEpoch), "the same leader read again");
    world.read(0, 4).await.unwrap();
    world.load().await;
    assert_eq!(world.write(write(&again, 1, 99, &[])).await, Err(FencedLeaderEpoch));
    assert_eq!(world.read(0, 3).await, Err(FencedLeaderEpoch));
    assert_eq!(Vec::from_iter(world.read(0, 4).await.unwrap().runs.iter().copied()), [accepted(12, 15)]);
}

#[tokio::test]
async fn malformed_and_late_writes_change_nothing() {
    let world = World::with_member().await;
    let read = world.read(0, 0).await.unwrap();
    let end = world.log.partition.status().log_end;
    let bad: [(i64, &[StoredRun]); 5] = [
        (-1, &[]),
        (5, &[accepted(4, 6)]),
        (0, &[accepted(3, 2)]),
        (0, &[accepted(1, 3), accepted(3, 4)]),
        (0, &[accepted(1, i64::MAX)]),
    ];
    for (start, runs) in bad {
        assert!(matches!(world.write(write(&read, 1, start, runs)).await, Err(InvalidRequest(_))), "{runs:?}");
    }
    assert_eq!(world.read(1, 0).await, Err(UnknownTopicOrPartition));
    assert_eq!(world.log.partition.status().log_end, end);
    let both = vec![write(&read, 2, 8, &[]), write(&read, 1, 7, &[])];
    assert_eq!(world.groups.write_share_state("g", both).await, Ok(vec![Ok(None), Err(LateWrite)]));
    assert_eq!(world.read(0, 0).await.unwrap().start, Offset(8));
}

#[tokio::test]
async fn kafka_20742_only_partitions_that_were_added_later_start_at_zero() {
    let world = World::with_member().await;
    world.stage.cluster.grow("t");
    assert_eq!(world.read(0, 0).await.unwrap().start, NO_START);
    world.stage.cluster.grow("t");
    world.load().await;
    assert_eq!(world.read(2, 0).await.unwrap().start, Offset(0));
    assert_eq!(world.read(1, 0).await.unwrap().start, NO_START);
}

#[tokio::test]
async fn resets_and_deletions_need_an_empty_group_and_fence_leaders() {
    let world = World::with_member().await;
    let (read, tenure) = (world.read(0, 0).await.unwrap(), world.tenure());
    world.write(write(&read, 1, 5, &[accepted(7, 8)])).await.unwrap();
    assert_eq!(world.reset(2).await, Err(NonEmptyGroup));
    assert_eq!(world.groups.delete_share_offsets("g", &[TOPIC]).await, Err(NonEmptyGroup));
    assert_eq!(world.groups.delete("g").await, Err(NonEmptyGroup));
    world.beat(LEAVE).await.unwrap();
    world.reset(2).await.unwrap();
    assert_eq!(world.write(write(&read, 2, 9, &[])).await, Err(FencedStateEpoch));
    let reset = world.read(0, 0).await.unwrap();
    assert_eq!((reset.start, reset.runs.len()), (Offset(2), 0));
    for had_any in [true, false] {
        assert_eq!(world.groups.delete_share_offsets("g", &[TOPIC]).await, Ok(vec![had_any]));
    }
    world.reset(3).await.unwrap();
    world.groups.delete("g").await.unwrap();
    world.load().await;
    assert_eq!(world.read(0, 0).await, Err(GroupNotFound));

    world.beat(JOIN).await.unwrap();
    assert_ne!(world.tenure(), tenure);
    assert_eq!(world.read(0, 0).await.unwrap().start, NO_START);
    assert_eq!(world.write(write(&read, 2, 9, &[])).await, Err(FencedStateEpoch), "of the deleted group");
}

#[tokio::test]
async fn states_never_expire_but_go_with_their_topic() {
    let world = World::new().await;
    world.reset(4).await.unwrap();
    until(|| world.stage.cluster.stored("g").is_some()).await;
    let year_ms = 365 * 24 * 3_600_000;
    let pass = |years: i64| world.groups.runtime.expire(clock::wall_ms() + years * year_ms);
    pass(0).await;
    pass(1).await;
    assert_eq!(world.groups.overview("g").unwrap().offsets[0].2.offset, 4);
    world.stage.cluster.name_topic("t", Some(3));
    world.load().await;
    until(|| world.groups.share_states("g") == Ok(Vec::new())).await;
    pass(2).await;
    pass(3).await;
    until(|| world.stage.cluster.stored("g").is_none()).await;
}

#[tokio::test]
async fn a_group_id_belongs_to_one_type() {
    let world = World::with_member().await;
    world.beat(LEAVE).await.unwrap();
    assert_eq!(world.stage.commit("", -1, 5).await, Err(OtherType("share")));
    assert_eq!(world.stage.join("c", "").await, Err(InconsistentProtocol));
    assert_eq!(world.groups.delete_offsets("g", &[]).await, Err(OtherType("share")));
    world.groups.delete("g").await.unwrap();
    world.stage.commit("", -1, 5).await.unwrap();
    assert_eq!(world.beat(JOIN).await, Err(OtherType("classic")));
    assert_eq!(world.reset(1).await, Err(OtherType("classic")));
    assert_eq!(world.stage.fetched(false), Ok(Some(5)));
}

#[tokio::test]
async fn a_checkpoint_brings_a_share_group_back_at_its_start_offsets() {
    let (world, restored) = (World::new().await, World::new().await);
    world.reset(4).await.unwrap();
    world.stage.cluster.grow("t");
    restored.stage.cluster.grow("t");
    let (mut page, _) = world.groups.export_offsets(0, LeaderEpoch(0), None).unwrap();
    assert_eq!(world.groups.export_offsets(0, LeaderEpoch(0), Some(("g", "t", 1))), Ok((Vec::new(), false)));
    restored.groups.restore_offsets(page.remove(0)).await.unwrap();
    restored.beat(JOIN).await.unwrap();
    assert_eq!(restored.read(0, 0).await.unwrap().start, Offset(4));
    assert_eq!(restored.read(1, 0).await.unwrap().start, Offset(0), "an added partition that nobody had read");
}

#[tokio::test]
async fn a_reset_in_a_mirror_topic_outlasts_a_raised_floor_but_no_reversal() {
    let world = World::new().await;
    let mirror = |floor, since_ms| {
        let topic = MirrorTopic {
            link: Some("l".into()),
            source_topic_id: TOPIC,
            state: MirrorState::Mirroring,
            epoch_floor: LeaderEpoch(floor),
            needs_new_copy: false,
            since_ms,
            revision: 1,
            partitions: Default::default(),
        };
        world.stage.cluster.edit(|image| {
            image.features.insert(LEVEL_FEATURE.into(), 6);
            image.mirrors.topics.insert(TOPIC, topic.into());
        });
    };
    mirror(100_000, 1);
    world.groups.reset_share_offsets("reset", vec![(id(0), Offset(2))]).await.expect("reset");
    for (floor, since_ms, is_copied) in [(200_000, 1, false), (300_000, 2, true)] {
        mirror(floor, since_ms);
        let copy = world.groups.store_mirrored_starts("reset", vec![(id(0), Offset(8))], since_ms, false);
        assert_eq!(copy.await, Ok(is_copied));
    }
    world.stage.cluster.edit(|image| image.features.extend([(LEVEL_FEATURE.to_string(), 5_i16)]));
    world.groups.reset_share_offsets("old", vec![(id(0), Offset(2))]).await.expect("reset");
    assert_eq!(world.groups.share_states("old").unwrap()[0].1.reset_in_mirror_of_ms, None, "level 5 has no such field");
}

#[tokio::test]
async fn a_worker_that_joins_before_a_restore_begins_at_the_restored_offset() {
    let (lost, new) = (World::new().await, World::with_member().await);
    lost.reset(4).await.unwrap();
    let (mut page, _) = lost.groups.export_offsets(0, LeaderEpoch(0), None).unwrap();
    new.stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Restoring);
    assert_eq!(new.read(0, 0).await.err(), Some(Loading));
    new.groups.restore_offsets(page.remove(0)).await.unwrap();
    new.stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Owned);
    assert_eq!(new.read(0, 0).await.unwrap().start, Offset(4));
}
