//! Tests committed offsets: when they become visible, and when they expire.

use super::stage::*;
use crate::classic::requests::Join;
use crate::consumer::requests::{Heartbeat, JOIN, LEAVE};
use crate::error::GroupError;
use crate::offsets::requests::FallbackOffsets;
use crate::settings::Settings;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::former_readers;
use highwater_metadata::levels::LEVEL_FEATURE;
use highwater_platform::clock;
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_proto::metadata::{RecoveredPartition, RecoveredTopic, Recovery};
use std::sync::Arc;

#[tokio::test]
async fn offsets_are_visible_once_replicated() {
    let stage = Stage::new().await;
    stage.commit("", -1, 1).await.expect("committed");
    stage.log.high_watermark.send_replace(1);
    let groups = stage.groups.clone();
    let waiting = tokio::spawn(async move { groups.commit_offsets(commit("", -1, 2)).await });
    until(|| stage.log.records.lock().len() == 2).await;
    assert_eq!(stage.fetched(false), Ok(Some(1)));
    assert_eq!(stage.fetched(true), Err(GroupError::UnstableOffset));
    stage.log.high_watermark.send_replace(2);
    assert_eq!(waiting.await.expect("no panic"), Ok(()));
    assert_eq!(stage.fetched(true), Ok(Some(2)));
    let all = stage.groups.fetch_offsets("g", None, false).expect("there");
    assert_eq!(all[0].0, "t");
    assert_eq!(stage.groups.fetch_offsets("other", None, false), Ok(Vec::new()));
}

#[tokio::test]
async fn a_commit_replicated_only_under_a_newer_epoch_is_not_acknowledged() {
    let stage = Stage::new().await;
    stage.log.high_watermark.send_replace(0);
    let groups = stage.groups.clone();
    let waiting = tokio::spawn(async move { groups.commit_offsets(commit("", -1, 2)).await });
    until(|| stage.log.records.lock().len() == 1).await;
    stage.groups.runtime.resign_for_tests(place());
    stage.log.high_watermark.send_replace(1);
    assert_eq!(waiting.await.expect("no panic"), Err(GroupError::NotCoordinator));
}

#[tokio::test]
async fn a_members_session_restarts_when_its_commit_is_answered() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[(&joined.member, "all")])).await.expect("synced");
    stage.log.high_watermark.send_replace(0);
    let (groups, member) = (stage.groups.clone(), joined.member.clone());
    let waiting = tokio::spawn(async move { groups.commit_offsets(commit(&member, 1, 2)).await });
    until(|| stage.log.records.lock().len() == 1).await;
    let runtime = &stage.groups.runtime;
    let begun = runtime.timers.now();
    until(|| runtime.timers.now() > begun + 5).await;
    stage.log.high_watermark.send_replace(1);
    waiting.await.expect("no panic").expect("committed");
    let (partition, handle) = stage.groups.find("g").expect("led").expect("there");
    // Let the session expire that began with the commit request.
    runtime.with_group(&partition, &handle, |state, _| ((), state.machine.tick(begun + 30_000)));
    assert_eq!(stage.groups.heartbeat("g", &joined.member, None, 1), Ok(()));
}

#[tokio::test]
async fn a_deposed_coordinator_appends_nothing() {
    let stage = Stage::new().await;
    stage.commit("", -1, 1).await.expect("committed");
    let (partition, handle) = stage.groups.find("g").expect("led").expect("there");
    // The broker becomes the leader again while a caller still holds the group of the former epoch.
    stage.lead(LeaderEpoch(6)).await;
    stage.commit("", -1, 2).await.expect("committed");
    let mut state = handle.lock();
    let older = state.offsets.tombstones("g", |_| true);
    assert_eq!(older.len(), 1);
    let written = stage.groups.runtime.write_offsets(&partition, &handle, &mut state, older);
    assert_eq!(written.err(), Some(GroupError::NotCoordinator));
    assert_eq!(stage.log.records.lock().len(), 2);
}

#[tokio::test]
async fn loading_deletes_offsets_of_deleted_topics() {
    let stage = Stage::new().await;
    let mut gone = commit("", -1, 7);
    gone.offsets[0].topic = "deleted".into();
    stage.groups.commit_offsets(gone).await.expect("committed");
    stage.commit("", -1, 8).await.expect("committed");
    stage.lead(LeaderEpoch(6)).await;
    until(|| stage.log.records.lock().last().is_some_and(|last| last.value.is_none())).await;
    until(|| stage.groups.fetch_offsets("g", None, false).is_ok_and(|all| all.len() == 1)).await;
    assert_eq!(stage.fetched(false), Ok(Some(8)));
}

#[tokio::test]
async fn offset_metadata_is_measured_in_utf_16_units() {
    let mut settings = Settings::for_tests();
    let stage = Stage::with(settings.clone()).await;
    let is_taken = |stage: &Stage, text: &str, count| !stage.groups.is_offset_metadata_too_large(&text.repeat(count));
    assert!(is_taken(&stage, "ä", 4_096) && !is_taken(&stage, "ä", 4_097), "one unit, two bytes");
    assert!(is_taken(&stage, "😀", 2_048) && !is_taken(&stage, "😀", 2_049), "two units, four bytes");
    settings.metadata_units_max = 100_000;
    let stage = Stage::with(settings).await;
    assert!(is_taken(&stage, "ä", 16_383) && !is_taken(&stage, "ä", 16_384), "a record has room for 32,767 bytes");
}

#[tokio::test]
async fn expired_offsets_are_deleted_and_then_the_group() {
    const DAY_MS: i64 = 24 * 3_600_000;
    let stage = Stage::new().await;
    let runtime = stage.groups.runtime.clone();
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[])).await.expect("synced");
    stage.commit(&joined.member, 1, 42).await.expect("committed");
    runtime.expire(100 * DAY_MS).await;
    assert_eq!(stage.fetched(true), Ok(Some(42)), "the group still has a member");
    stage.groups.leave("g", &[leaver(&joined.member)]).expect("there");
    until(|| stage.cluster.stored("g").is_some_and(|state| state.members.is_empty())).await;

    let emptied_ms = clock::wall_ms();
    runtime.expire(emptied_ms).await;
    runtime.expire(emptied_ms + 7 * DAY_MS - 60_000).await;
    assert_eq!(stage.fetched(true), Ok(Some(42)));
    let late_ms = emptied_ms + 7 * DAY_MS + 60_000;
    runtime.expire(late_ms).await;
    until(|| stage.fetched(true) == Ok(None)).await;
    runtime.expire(late_ms + 1).await;
    until(|| stage.cluster.stored("g").is_none() && stage.groups.list().groups.is_empty()).await;

    // A group that never had members is removed in the same way.
    stage.commit("", -1, 7).await.expect("committed");
    let later_ms = clock::wall_ms() + 8 * DAY_MS;
    runtime.expire(later_ms).await;
    until(|| stage.fetched(true) == Ok(None)).await;
    runtime.expire(later_ms + 1).await;
    runtime.expire(later_ms + 600_001).await;
    until(|| stage.groups.list().groups.is_empty()).await;
}

#[tokio::test]
async fn only_tools_and_consumers_that_check_epochs_pass_a_fork_that_stays_open() {
    let stage = Stage::new().await;
    stage.cluster.grow("t");
    let mut with_epoch = commit("", -1, 7);
    with_epoch.offsets[0].partition = 1;
    with_epoch.offsets[0].committed.leader_epoch = 5;
    stage.groups.commit_offsets(with_epoch).await.expect("committed");
    stage.commit("", -1, 7).await.expect("committed");
    stage.cluster.edit(|image| {
        image.features.insert(LEVEL_FEATURE.into(), 6);
        let mut forked = image.clone();
        forked.recover(Default::default(), &Default::default());
        image.history = forked.history;
    });
    let wanted = [("t".to_string(), vec![0, 1])];
    let errors_at = |now| {
        stage.groups.runtime.note_open_forks(now);
        [Some(&wanted[..]), None].map(|wanted| stage.groups.fetch_offsets("g", wanted, false).err())
    };
    assert_eq!(errors_at(0), [Some(GroupError::Loading), Some(GroupError::Loading)]);
    assert_eq!(errors_at(30_000), [Some(GroupError::Loading), None]);
    let stable = stage.groups.fetch_offsets("g", Some(&wanted), true).expect("led");
    assert_eq!(Vec::from_iter(stable[0].1.iter().map(|(_, outcome)| outcome.is_ok())), [false, true]);
    assert_eq!(stage.fetched(true), Err(GroupError::UnstableOffset));
}

#[tokio::test]
async fn a_fetch_that_fails_for_another_partition_releases_no_held_commit() {
    let stage = Stage::new().await;
    stage.commit("", -1, 7).await.expect("committed");
    let topic = stage.groups.runtime.image().topic_by_name("t").expect("created").id;
    stage.cluster.edit(|image| {
        let mut forked = image.clone();
        forked.features.insert(LEVEL_FEATURE.into(), 6);
        let partitions = vec![RecoveredPartition { end: 4, ..Default::default() }];
        let topics = [(topic.to_string(), RecoveredTopic { name: "t".into(), partitions })].into();
        forked.recover(Recovery { topics, ..Default::default() }, &Default::default());
        let fork = forked.forks(TopicPartition::new(topic, 0))[0];
        Arc::make_mut(image.topics.get_mut(&topic).expect("created")).partitions[0].leader_epoch = fork.epoch;
        image.history = forked.history;
    });
    let wanted = [("t".to_string(), vec![0, 1])];
    let offline = FallbackOffsets::from([(TopicPartition::new(topic, 1), None)]);
    assert_eq!(stage.groups.fetch_offsets_or("g", Some(&wanted[..]), false, &offline), Err(GroupError::Loading));
    stage.commit("", -1, 7).await.expect("committed");
    assert_eq!(stage.fetched(false), Ok(Some(4)));
}

#[tokio::test]
async fn the_same_damage_marks_no_later_group() {
    let stage = Stage::new().await;
    let (runtime, group) = (&stage.groups.runtime, "g".to_string());
    let partition = runtime.partition_of(&group).expect("led");
    stage.cluster.edit(|image| image.features.extend([(LEVEL_FEATURE.to_string(), 6_i16)]));
    runtime.note_losses(&partition, std::iter::empty(), Some(1), &runtime.image());
    let change = runtime.due_reports();
    stage.cluster.edit(|image| image.history.marked_damage.extend(change.marked_damage));
    let is_marked_by = |damage| {
        runtime.note_losses(&partition, std::iter::once((&group, false)), Some(damage), &runtime.image());
        stage.groups.has_lost_progress(&group)
    };
    assert_eq!([1, 2].map(is_marked_by), [false, true]);
}

#[tokio::test]
async fn a_recovery_marks_a_group_without_members_unless_its_offsets_are_certainly_complete() {
    let stage = Stage::new().await;
    stage.commit("", -1, 7).await.expect("committed");
    stage.cluster.edit(|image| image.features.extend([(LEVEL_FEATURE.to_string(), 6_i16)]));
    stage.lead(LeaderEpoch(6)).await;
    until(|| stage.cluster.stored("g").is_some()).await;
    let is_marked = |verdict: Verdict| {
        let mut image = (*stage.groups.runtime.image()).clone();
        let partitions = vec![RecoveredPartition { verdict: verdict.into(), ..Default::default() }];
        let topics = [(place().topic.to_string(), RecoveredTopic { partitions, ..Default::default() })].into();
        image.recover(Recovery { topics, ..Default::default() }, &Default::default());
        image.history.lost_progress.contains_key("g")
    };
    assert_eq!([Verdict::Complete, Verdict::CompleteUntilLastContact].map(is_marked), [false, true]);
}

#[tokio::test]
async fn only_a_former_reader_begins_a_restored_topic_at_its_start() {
    let stage = Stage::new().await;
    let id = TopicPartition::new(stage.groups.runtime.image().topic_by_name("t").expect("created").id, 0);
    let readers = former_readers(id.topic, &["g".to_string()].into(), clock::wall_ms()).expect("one group");
    stage.cluster.edit(|image| image.history.former_readers.extend([(id, readers.clone())]));
    assert!(stage.groups.fallback_offsets("other", || vec![id]).await.expect("led").is_empty());
    let mut starts = stage.groups.fallback_offsets("g", || vec![id]).await.expect("led");
    *starts.get_mut(&id).expect("a former reader") = Some(Offset(4));
    let wanted = [("t".to_string(), vec![0])];
    let fetched = stage.groups.fetch_offsets_or("g", Some(&wanted[..]), false, &starts).expect("led");
    assert!(matches!(&fetched[0].1[0].1, Ok(Some(found)) if found.offset == 4));
}

#[tokio::test]
async fn a_member_that_begins_to_join_lets_no_offset_expire_early() {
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
    // The commit has a time in 1970.
    let epoch = stage.groups.consumer_heartbeat(beat(JOIN)).await.expect("joined").epoch;
    stage.commit("m", epoch, 42).await.expect("committed");
    stage.groups.consumer_heartbeat(beat(LEAVE)).await.expect("left");
    let joined = stage.groups.join(Join { member_id_required: true, ..join("a", "") }).await;
    assert!(matches!(joined, Err(GroupError::MemberIdRequired(_))), "{joined:?}");
    stage.groups.runtime.expire(clock::wall_ms()).await;
    assert_eq!(stage.fetched(true), Ok(Some(42)));

    // The image lacks this member and its subscription until Raft has committed them.
    stage.cluster.gate.send_replace(false);
    let (groups, joining) = (stage.groups.clone(), beat(JOIN));
    let _waiting = tokio::spawn(async move { groups.consumer_heartbeat(joining).await });
    until(|| stage.groups.describe_consumer("g").is_ok_and(|group| !group.members.is_empty())).await;
    stage.groups.runtime.expire(clock::wall_ms()).await;
    assert_eq!(stage.fetched(true), Ok(Some(42)));
}
