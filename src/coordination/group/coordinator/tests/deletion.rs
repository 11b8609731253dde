//! Tests deletions of groups and offsets while clients, leaders or other members act.

use super::stage::*;
use crate::classic::Phase;
use crate::classic::requests::Join;
use crate::consumer::requests::{Heartbeat, JOIN, LEAVE};
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;
use crate::settings::Settings;
use highwater_ids::LeaderEpoch;
use highwater_wire::embedded::{Named, subscription_for_tests};
use std::time::Duration;

#[tokio::test]
async fn a_deletion_ends_although_its_client_disconnected() {
    let stage = Stage::new().await;
    stage.commit("", -1, 1).await.expect("committed");
    // The client goes away when the tombstone is appended but not replicated.
    stage.log.high_watermark.send_replace(1);
    let groups = stage.groups.clone();
    let deleting = tokio::spawn(async move { groups.delete("g").await });
    until(|| stage.log.records.lock().len() == 2).await;
    deleting.abort();
    assert!(deleting.await.is_err_and(|error| error.is_cancelled()));
    stage.log.high_watermark.send_replace(usize::MAX);
    until(|| stage.groups.find("g").expect("led").is_none()).await;
    stage.commit("", -1, 2).await.expect("the name is free again");
    assert_eq!(stage.fetched(true), Ok(Some(2)));
}

#[tokio::test]
async fn offsets_under_the_empty_group_id_can_be_deleted() {
    let stage = Stage::new().await;
    let unnamed = OffsetCommit { group: String::new(), ..commit("", -1, 1) };
    stage.groups.commit_offsets(unnamed).await.expect("committed");
    assert_eq!(stage.groups.delete("").await, Ok(()));
    assert_eq!(stage.groups.fetch_offsets("", None, true), Ok(Vec::new()));
    assert_eq!(stage.groups.delete("").await, Err(GroupError::GroupNotFound));
}

#[tokio::test]
async fn a_group_is_revived_if_its_removal_fails() {
    let mut settings = Settings::for_tests();
    settings.assignment_timeout = Duration::from_millis(100);
    let stage = Stage::with(settings).await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[])).await.expect("synced");
    stage.groups.leave("g", &[leaver(&joined.member)]).expect("there");
    until(|| stage.cluster.stored("g").is_some_and(|state| state.members.is_empty())).await;
    let (partition, handle) = stage.groups.find("g").expect("led").expect("there");
    // The group has been empty for long, but its removal cannot be committed.
    *stage.cluster.loses_all.lock() = true;
    stage.groups.runtime.with_group(&partition, &handle, |state, now| ((), state.machine.tick(now + 10_000_000)));
    assert!(handle.lock().machine.is_dead(), "the group is being removed");
    until(|| !handle.lock().machine.is_dead()).await;
    assert_eq!(stage.groups.describe("g").expect("the group is coordinated again").phase, Phase::Empty);
    *stage.cluster.loses_all.lock() = false;
    stage.groups.runtime.with_group(&partition, &handle, |state, now| ((), state.machine.tick(now + 10_000_000)));
    until(|| stage.cluster.stored("g").is_none() && stage.groups.list().groups.is_empty()).await;
}

/// Java clients treat an inconsistent protocol as a mistake of the application and stop. So a group that is being
/// removed must not answer with that error.
#[tokio::test]
async fn a_classic_member_may_retry_while_its_group_is_removed() {
    let mut settings = Settings::for_tests();
    (settings.rules.consumer.upgrades, settings.rules.consumer.downgrades) = (false, false);
    let stage = Stage::with(settings).await;
    let beat = |epoch| Heartbeat {
        group: "g".into(),
        member: "m".into(),
        epoch,
        rebalance_timeout_ms: Some(10_000),
        regex: Some("t.*".into()),
        owned: Some(Default::default()),
        ..Heartbeat::default()
    };
    stage.groups.consumer_heartbeat(beat(JOIN)).await.expect("joined");
    assert!(matches!(stage.join("a", "").await, Err(GroupError::InconsistentProtocol)));
    stage.groups.consumer_heartbeat(beat(LEAVE)).await.expect("left");
    until(|| stage.cluster.stored("g").is_some_and(|state| state.members.is_empty())).await;
    let (partition, handle) = stage.groups.find("g").expect("led").expect("there");
    *stage.cluster.loses_all.lock() = true;
    stage.groups.runtime.with_group(&partition, &handle, |state, now| ((), state.machine.tick(now + 10_000_000)));
    assert!(handle.lock().machine.is_dead(), "the group is being removed");
    let told = stage.join("a", "").await;
    assert!(!matches!(told, Err(GroupError::InconsistentProtocol)), "{told:?}");
}

#[tokio::test]
async fn offsets_of_topics_that_members_may_read_are_not_deleted() {
    let stage = Stage::new().await;
    let wanted = [("t".to_string(), vec![0]), ("other".to_string(), vec![0])];
    let refused = Err(GroupError::SubscribedToTopic);
    let outcomes = async || {
        let deleted = stage.groups.delete_offsets("g", &wanted).await.expect("the group is there");
        deleted.into_iter().map(|(_, partitions)| partitions[0].1.clone()).collect::<Vec<_>>()
    };
    // The group's first generation is not committed yet.
    let subscribing = Join {
        protocols: vec![("range".into(), subscription_for_tests(&["t".into()], &Named::new()))],
        ..join("a", "")
    };
    let joined = stage.groups.join(subscribing).await.expect("joined");
    assert_eq!(outcomes().await, [refused.clone(), Ok(())]);
    stage.groups.leave("g", &[leaver(&joined.member)]).expect("there");
    // This member's subscription cannot be read.
    let joined = stage.join("a", "").await.expect("joined");
    assert_eq!(outcomes().await, [refused.clone(), refused.clone()]);
    stage.groups.sync(sync(&joined.member, joined.generation, &[(&joined.member, "all")])).await.expect("synced");
    assert_eq!(outcomes().await, [refused.clone(), refused.clone()]);
    stage.groups.leave("g", &[leaver(&joined.member)]).expect("there");
    until(|| stage.cluster.stored("g").is_some_and(|state| state.members.is_empty())).await;
    // A pattern subscribes to the topics that it matches.
    let beat = Heartbeat {
        group: "g".into(),
        member: "m".into(),
        epoch: JOIN,
        rebalance_timeout_ms: Some(10_000),
        regex: Some("t.*".into()),
        owned: Some(Default::default()),
        ..Heartbeat::default()
    };
    stage.groups.consumer_heartbeat(beat).await.expect("joined");
    assert_eq!(outcomes().await, [refused, Ok(())]);
}

fn of_partition(partition: i32, offset: i64) -> OffsetCommit {
    let mut commit = commit("", -1, offset);
    commit.offsets[0].partition = partition;
    commit
}

/// Returns the committed offsets of `t`, by partition.
fn committed(stage: &Stage) -> Vec<(i32, i64)> {
    let all = stage.groups.fetch_offsets("g", None, false).expect("led");
    let places = all.into_iter().flat_map(|(_, partitions)| partitions);
    places.filter_map(|(partition, outcome)| Some((partition, outcome.expect("fetched")?.offset))).collect()
}

#[tokio::test]
async fn a_new_topic_does_not_inherit_offsets_of_a_deleted_one() {
    let stage = Stage::new().await;
    let runtime = stage.groups.runtime.clone();
    for partition in [0, 1] {
        stage.groups.commit_offsets(of_partition(partition, 7)).await.expect("committed");
    }
    stage.cluster.name_topic("t", None);
    *stage.log.refuses.lock() = true;
    runtime.delete_stale_offsets(&runtime.partitions());
    stage.cluster.name_topic("t", Some(9));
    assert_eq!(stage.log.records.lock().len(), 2, "the tombstones were refused");
    assert_eq!((committed(&stage), stage.fetched(true)), (Vec::new(), Ok(None)), "no consumer may begin at 7");
    *stage.log.refuses.lock() = false;
    stage.groups.commit_offsets(of_partition(1, 3)).await.expect("committed");
    until(|| committed(&stage) == [(1, 3)]).await;
    // A later coordinator does not find the deleted offsets either.
    stage.lead(LeaderEpoch(6)).await;
    assert_eq!(committed(&stage), [(1, 3)]);
}

#[tokio::test]
async fn tombstones_that_were_refused_are_written_again() {
    let stage = Stage::new().await;
    let runtime = stage.groups.runtime.clone();
    stage.commit("", -1, 7).await.expect("committed");
    stage.cluster.name_topic("t", Some(9));
    *stage.log.refuses.lock() = true;
    runtime.delete_stale_offsets(&runtime.partitions());
    *stage.log.refuses.lock() = false;
    until(|| stage.log.records.lock().len() == 2).await;
}

#[tokio::test]
async fn a_late_notice_of_a_deletion_keeps_the_new_topics_offsets() {
    let stage = Stage::new().await;
    let runtime = stage.groups.runtime.clone();
    stage.commit("", -1, 7).await.expect("committed");
    stage.cluster.name_topic("t", Some(9));
    stage.commit("", -1, 1).await.expect("committed");
    runtime.delete_stale_offsets(&runtime.partitions());
    assert_eq!(stage.fetched(true), Ok(Some(1)), "no commit is pending");
}

#[tokio::test]
async fn offsets_of_a_topic_that_is_replaced_during_loading_are_deleted() {
    let stage = Stage::new().await;
    stage.commit("", -1, 7).await.expect("committed");
    stage.log.loads.send_replace(false);
    stage.cluster.set_epoch(LeaderEpoch(6));
    stage.groups.runtime.lead_for_tests(place(), LeaderEpoch(6), stage.log.clone());
    stage.cluster.name_topic("t", Some(9));
    stage.log.loads.send_replace(true);
    until(|| !stage.groups.list().is_loading).await;
    until(|| stage.log.records.lock().len() == 2 && stage.fetched(true) == Ok(None)).await;
}

#[tokio::test]
async fn offsets_of_subscribed_topics_are_kept_and_others_are_deleted() {
    let stage = Stage::new().await;
    let wanted = [("t".to_string(), vec![0]), ("other".to_string(), vec![0, 5])];
    assert_eq!(stage.groups.delete_offsets("g", &wanted).await, Err(GroupError::GroupNotFound));
    let subscribing = Join {
        protocols: vec![("range".into(), subscription_for_tests(&["t".into()], &Named::new()))],
        ..join("a", "")
    };
    let joined = stage.groups.join(subscribing).await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[(&joined.member, "all")])).await.expect("synced");
    stage.commit(&joined.member, 1, 42).await.expect("committed");
    let mut other = commit(&joined.member, 1, 7);
    other.offsets[0].topic = "other".into();
    stage.groups.commit_offsets(other).await.expect("committed");
    let deleted = stage.groups.delete_offsets("g", &wanted).await.expect("the group is there");
    assert_eq!(deleted[0].1, [(0, Err(GroupError::SubscribedToTopic))]);
    assert_eq!(deleted[1].1, [(0, Ok(())), (5, Ok(()))], "partition 5 has no committed offset, which is no error");
    assert_eq!(stage.fetched(false), Ok(Some(42)));
    let all = stage.groups.fetch_offsets("g", None, false).expect("there");
    assert_eq!(all.len(), 1, "{all:?}");
    assert_eq!(stage.log.records.lock().len(), 3, "only the committed offset got a tombstone");

    stage.groups.leave("g", &[leaver(&joined.member)]).expect("there");
    stage.groups.delete_offsets("g", &wanted).await.expect("the group is there still");
    assert_eq!(stage.fetched(false), Ok(None));
}

#[tokio::test]
async fn offsets_of_groups_without_consumers_are_kept_while_they_have_members() {
    let stage = Stage::new().await;
    let connect = Join { protocol_type: "connect".into(), ..join("a", "") };
    stage.groups.join(connect).await.expect("joined");
    let wanted = [("t".to_string(), vec![0])];
    assert_eq!(stage.groups.delete_offsets("g", &wanted).await, Err(GroupError::NonEmptyGroup));
}

#[tokio::test]
async fn an_empty_group_is_deleted_with_its_offsets() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[])).await.expect("synced");
    stage.commit(&joined.member, 1, 42).await.expect("committed");
    assert_eq!(stage.groups.delete("g").await, Err(GroupError::NonEmptyGroup));
    let left = stage.groups.leave("g", &[leaver(&joined.member), leaver("z")]).expect("there");
    assert_eq!(left, [Ok(()), Err(GroupError::UnknownMember)]);
    until(|| stage.cluster.stored("g").is_some_and(|state| state.members.is_empty())).await;
    assert_eq!(stage.groups.list().groups[0].state, "Empty");
    assert_eq!(stage.groups.delete("g").await, Ok(()));
    assert_eq!(stage.cluster.stored("g"), None);
    assert_eq!(stage.groups.describe("g"), Err(GroupError::GroupNotFound));
    assert_eq!(stage.groups.delete("g").await, Err(GroupError::GroupNotFound));
    // A later coordinator finds nothing of the group either.
    stage.lead(LeaderEpoch(6)).await;
    assert_eq!(stage.fetched(false), Ok(None));
}

#[tokio::test]
async fn a_deletion_covers_a_commit_that_failed_but_stays_in_the_log() {
    let stage = Stage::new().await;
    stage.log.high_watermark.send_replace(0);
    *stage.log.fails_after_append.lock() = true;
    assert_eq!(stage.commit("", -1, 1).await, Err(GroupError::NotAvailable));
    assert_eq!(stage.fetched(true), Ok(None), "a failed commit holds up no fetch");
    *stage.log.fails_after_append.lock() = false;
    stage.log.high_watermark.send_replace(usize::MAX);
    assert_eq!(stage.groups.delete("g").await, Ok(()));
    stage.lead(LeaderEpoch(6)).await;
    assert_eq!(stage.fetched(true), Ok(None));
}

#[tokio::test]
async fn a_deletion_of_nothing_needs_a_write_that_no_deposed_coordinator_gets() {
    let stage = Stage::new().await;
    stage.commit("", -1, 1).await.expect("committed");
    *stage.log.refuses.lock() = true;
    let deleted = stage.groups.delete_offsets("g", &[("t".to_string(), vec![5])]).await;
    assert_eq!(deleted, Err(GroupError::NotAvailable));
}
