//! Tests the memory of groups, and a coordinator whose memory is used up.

use super::stage::*;
use crate::classic::requests::{Join, SyncGroup};
use crate::consumer::requests::{Heartbeat, JOIN, LEAVE};
use crate::error::GroupError;
use crate::lag::Lags;
use crate::lag_watch::positions;
use crate::memory::GroupPools;
use crate::offsets::requests::{OffsetCommit, OffsetWrite};
use crate::settings::{EXPIRED_OFFSETS_PER_STEP_MAX, STANDALONE_WRITES_MAX, Settings};
use highwater_budget::{Pool, Share};
use highwater_ids::{BrokerId, LeaderEpoch};
use highwater_metadata::coordinator_memory::Claim;
use highwater_metadata::group_memory::group_bytes;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::levels::LEVEL_FEATURE;
use std::sync::Arc;

fn settings(bytes: usize) -> Settings {
    let [groups, offsets, queues] = [Share::Groups, Share::Offsets, Share::Queues].map(|share| Pool::new(share, bytes));
    Settings { pools: GroupPools { groups, offsets, queues }, ..Settings::for_tests() }
}

fn used(stage: &Stage) -> usize {
    let pools = &stage.groups.runtime.settings.pools;
    pools.groups.used() + pools.offsets.used()
}

fn is_dormant(stage: &Stage) -> bool {
    stage.groups.find("g").unwrap().unwrap().1.lock().machine.is_dormant()
}

fn offsets(group: &str, partitions: usize) -> OffsetCommit {
    let one = commit("", -1, 1);
    let offsets = (0..).take(partitions).map(|partition| OffsetWrite { partition, ..one.offsets[0].clone() }).collect();
    OffsetCommit { group: group.into(), offsets, ..one }
}

async fn come_and_go(stage: &Stage, group: &str) -> Result<i32, GroupError> {
    let joined = stage.groups.join(Join { group: group.into(), ..join("a", "") }).await?;
    stage.groups.sync(SyncGroup { group: group.into(), ..sync(&joined.member, joined.generation, &[]) }).await?;
    stage.groups.leave(group, &[leaver(&joined.member)])?;
    until(|| stage.groups.find(group).unwrap().is_none_or(|(_, handle)| handle.lock().machine.is_dormant())).await;
    Ok(joined.generation)
}

#[tokio::test]
async fn an_empty_group_is_small_and_its_generations_go_on() {
    let stage = Stage::with(settings(1 << 20)).await;
    assert_eq!(come_and_go(&stage, "g").await, Ok(1));
    stage.commit("", -1, 7).await.unwrap();
    let bytes = used(&stage) + group_bytes("g", &stage.cluster.stored("g").unwrap());
    assert!((1_000..=2_000).contains(&bytes), "{bytes} bytes");
    assert_eq!(stage.groups.describe("g").unwrap().protocol_type, "consumer");
    assert_eq!(come_and_go(&stage, "g").await, Ok(3));
    stage.lead(LeaderEpoch(6)).await;
    assert!(is_dormant(&stage));
    stage.groups.delete("g").await.unwrap();
    until(|| used(&stage) == 0).await;
}

#[tokio::test]
async fn a_consumer_group_holds_no_image_and_its_epochs_go_on() {
    let stage = Stage::new().await;
    let beat = |epoch| Heartbeat {
        group: "g".into(),
        member: "m".into(),
        epoch,
        rebalance_timeout_ms: Some(10_000),
        topics: Some(vec!["t".into()]),
        owned: Some(Default::default()),
        ..Heartbeat::default()
    };
    let first = stage.groups.consumer_heartbeat(beat(JOIN)).await.unwrap().epoch;
    until(|| Arc::strong_count(&stage.groups.runtime.image()) == 2).await;
    stage.groups.consumer_heartbeat(beat(LEAVE)).await.unwrap();
    assert!(stage.groups.describe_consumer("g").is_ok() && is_dormant(&stage));
    assert_eq!(stage.groups.consumer_heartbeat(beat(JOIN)).await.unwrap().epoch, first + 2);
}

#[tokio::test]
async fn a_full_coordinator_refuses_new_groups_and_serves_the_living() {
    for partitions in [1, 50] {
        let stage = Stage::with(settings(100_000)).await;
        let member = stage.join("a", "").await.unwrap().member;
        let mut count = 0;
        while stage.groups.commit_offsets(offsets(&count.to_string(), partitions)).await.is_ok() {
            count += 1;
            assert!(count < 100, "no group is refused");
        }
        assert!(matches!(come_and_go(&stage, "999").await, Err(GroupError::Shortage(_))));
        let mut large = sync(&member, 1, &[]);
        large.assignments.insert(member.clone(), vec![0; 100_000].into());
        assert_eq!(stage.groups.sync(large).await, Err(GroupError::NotAvailable));
        stage.groups.sync(sync(&member, 1, &[(&member, "all")])).await.unwrap();
        stage.commit(&member, 1, 1).await.unwrap();
        let pools = &stage.groups.runtime.settings.pools;
        let beyond_all_limits = [&pools.groups, &pools.offsets].map(|pool| pool.charge(1 << 20));
        assert_eq!(stage.join("a", &member).await.unwrap().generation, 2);
        stage.groups.sync(sync(&member, 2, &[(&member, "other")])).await.unwrap();
        stage.commit(&member, 2, 2).await.unwrap();
        assert_eq!(stage.groups.list().groups.len(), count + 1);
        stage.groups.runtime.expire(i64::MAX).await;
        drop(beyond_all_limits);
        assert_eq!((come_and_go(&stage, "new").await, stage.fetched(true)), (Ok(1), Ok(Some(2))));
    }
}

#[tokio::test]
async fn a_flood_of_invented_names_leaves_room_for_another_application() {
    let stage = Stage::with(settings(1 << 20)).await;
    let mut names = (0..10_000).map(|number| format!("job-{number}"));
    while stage.groups.commit_offsets(offsets(&names.next().unwrap(), 100)).await.is_ok() {}
    assert_eq!(come_and_go(&stage, "billing").await, Ok(1));
    assert_eq!(stage.groups.commit_offsets(offsets("billing", 100)).await, Ok(()));
}

#[tokio::test]
async fn unused_groups_give_way() {
    let mut few = settings(1 << 20);
    few.rules.limits.groups = 3;
    for settings in [few, settings(20_000)] {
        let stage = Stage::with(settings).await;
        stage.commit("", -1, 7).await.unwrap();
        for number in 0..20 {
            let runtime = &stage.groups.runtime;
            until(|| !runtime.is_crowded(&runtime.partitions()[0])).await;
            come_and_go(&stage, &number.to_string()).await.unwrap();
        }
        assert_eq!((stage.cluster.stored("0"), stage.fetched(true)), (None, Ok(Some(7))));
    }
}

#[tokio::test]
async fn a_coordinator_leaves_room_for_the_partitions_that_it_follows() {
    let stage = Stage::with(settings(80_000)).await;
    let (memory, mut image) = (&stage.groups.runtime.memory.offsets, (*stage.groups.runtime.image()).clone());
    assert!(memory.has_room(60_000, 0, Claim::New, &image));
    let mut topic = (**image.topic_by_name(OFFSETS_TOPIC).unwrap()).clone();
    let (led, mut followed) = (topic.partitions[0].clone(), topic.partitions[0].clone());
    followed.leader = Some(BrokerId(2));
    topic.partitions = [led, followed.clone(), followed].into_iter().collect();
    image.topics.insert(topic.id, Arc::new(topic));
    assert!(memory.has_room(20_000, 0, Claim::New, &image) && !memory.has_room(20_001, 0, Claim::New, &image));
}

#[tokio::test]
async fn one_pass_deletes_everything_that_has_expired() {
    let stage = Stage::with(settings(100 << 20)).await;
    stage.groups.commit_offsets(offsets("large", 2 * EXPIRED_OFFSETS_PER_STEP_MAX + 1)).await.unwrap();
    for number in 0..1_200 {
        stage.groups.commit_offsets(offsets(&number.to_string(), 1)).await.unwrap();
    }
    stage.groups.runtime.expire(i64::MAX).await;
    assert_eq!((stage.groups.list().groups.len(), used(&stage)), (0, 0));
}

#[tokio::test]
async fn the_lag_of_living_groups_comes_first_and_idle_groups_take_turns() {
    let stage = Stage::new().await;
    for name in (0..4_000).map(|number| number.to_string()) {
        stage.groups.commit_offsets(offsets(&name, 1)).await.unwrap();
        stage.groups.find(&name).unwrap().unwrap().1.lock().used_ms = 0;
    }
    stage.commit("", -1, 7).await.unwrap();
    let runtime = &stage.groups.runtime;
    let (image, none) = (runtime.image(), Lags::default());
    assert_eq!(&*positions(runtime, &image, &none, 1, 0).0[0].group, "g");
    let (first, _) = positions(runtime, &image, &none, 10_000, 0);
    let (second, kept) = positions(runtime, &image, &none.updated(&first, &Default::default(), &[]), 10_000, 1);
    assert_eq!((first.len(), second.len(), kept.by_group.len()), (2_001, 2_001, 2_000));
}

#[tokio::test]
async fn groups_without_members_commit_without_a_quorum_and_are_stored_in_turns() {
    let stage = Stage::with(settings(64 << 20)).await;
    stage.cluster.edit(|image| image.features.extend([(LEVEL_FEATURE.to_string(), 6_i16)]));
    stage.cluster.gate.send_replace(false);
    let names = Vec::from_iter((0..3 * STANDALONE_WRITES_MAX).map(|number| format!("job-{number}")));
    for name in &names {
        stage.groups.commit_offsets(offsets(name, 1)).await.unwrap();
    }
    let awake = names.iter().filter(|name| !stage.groups.find(name).unwrap().unwrap().1.lock().machine.is_dormant());
    assert_eq!(awake.count(), STANDALONE_WRITES_MAX);
    stage.cluster.gate.send_replace(true);
    until(|| {
        stage.groups.runtime.store_deferred_groups();
        names.iter().all(|name| stage.cluster.stored(name).is_some())
    })
    .await;
}
