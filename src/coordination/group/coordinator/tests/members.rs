//! Tests members: when they are answered, and when they are removed.

use super::stage::*;
use crate::classic::Phase;
use crate::classic::requests::Join;
use crate::coordinator::fresh_member_id;
use crate::error::GroupError;
use crate::limits::Limits;
use crate::offsets::requests::OffsetCommit;
use highwater_ids::LeaderEpoch;
use highwater_metadata::group_change::GroupMember;
use std::time::Duration;

#[tokio::test]
async fn members_learn_the_assignment_only_after_it_is_committed() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.cluster.gate.send_replace(false);
    let groups = stage.groups.clone();
    let asked = sync(&joined.member, 1, &[(&joined.member, "all")]);
    let mut answer = tokio::spawn(async move { groups.sync(asked).await });
    assert!(
        tokio::time::timeout(Duration::from_millis(30), &mut answer).await.is_err(),
        "the member was told before the assignment was committed"
    );
    assert_eq!(stage.cluster.stored("g"), None);
    stage.cluster.gate.send_replace(true);
    assert_eq!(answer.await.expect("no panic").expect("synced").assignment, "all");
    let stored = stage.cluster.stored("g").expect("stored");
    let GroupMember::Classic(member) = &*stored.members[&joined.member] else { panic!("{stored:?}") };
    assert_eq!(member.assignment, "all");
    assert_eq!(stage.groups.describe("g").expect("there").phase, Phase::Stable);
}

#[tokio::test]
async fn a_new_coordinator_does_not_fence_a_static_member_whose_id_was_not_committed() {
    let stage = Stage::new().await;
    let join_as = |member: &str| stage.groups.join(Join { instance: Some("i".into()), ..join("a", member) });
    let first = join_as("").await.expect("joined").member;
    stage.groups.sync(sync(&first, 1, &[(&first, "all")])).await.expect("synced");
    // The process is started again during a rebalance, and the coordinator moves before the next assignment.
    join_as(&first).await.expect("the leader begins a rebalance");
    let second = join_as("").await.expect("joined").member;
    stage.lead(LeaderEpoch(6)).await;
    assert_eq!(join_as(&second).await.err(), Some(GroupError::UnknownMember));
    let third = join_as("").await.expect("joined");
    let heartbeat = |member| stage.groups.heartbeat("g", member, Some("i"), third.generation);
    assert_eq!((heartbeat(&first), heartbeat(&third.member)), (Err(GroupError::FencedInstance), Ok(())));
}

#[tokio::test]
async fn a_new_coordinator_keeps_the_members_and_the_old_one_refuses_them() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[(&joined.member, "all")])).await.expect("synced");
    stage.commit(&joined.member, 1, 42).await.expect("committed");
    // A second member waits for the first when the coordinator moves.
    let groups = stage.groups.clone();
    let waiting = tokio::spawn(async move { groups.join(join("b", "")).await });
    until(|| stage.groups.heartbeat("g", &joined.member, None, 1) == Err(GroupError::RebalanceInProgress)).await;
    stage.groups.runtime.resign_for_tests(place());
    assert_eq!(waiting.await.expect("no panic"), Err(GroupError::NotCoordinator));
    stage.lead(LeaderEpoch(6)).await;
    assert_eq!(stage.groups.heartbeat("g", &joined.member, None, 1), Ok(()), "members need not join again");
    assert_eq!(stage.fetched(true), Ok(Some(42)));
}

#[tokio::test]
async fn an_assignment_of_a_deposed_coordinator_is_refused() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.cluster.set_epoch(LeaderEpoch(6));
    let synced = stage.groups.sync(sync(&joined.member, 1, &[(&joined.member, "all")])).await;
    assert_eq!(synced, Err(GroupError::NotCoordinator));
    assert_eq!(stage.cluster.stored("g"), None);
}

#[tokio::test]
async fn a_silent_member_is_removed_when_its_session_ends() {
    let stage = Stage::new().await;
    let mut short = join("a", "");
    short.session_timeout_ms = 6_000;
    let joined = stage.groups.join(short).await.expect("joined");
    let partition = stage.groups.runtime.partition_of("g").expect("led");
    let handle = partition.group("g").expect("loaded").expect("there");
    let deadline = handle.lock().scheduled.expect("the timers know it");
    assert!(deadline <= stage.groups.runtime.timers.now() + 6_000);
    // Do not wait for the clock: pass the later time instead.
    stage.groups.runtime.with_group(&partition, &handle, |state, _| ((), state.machine.tick(deadline)));
    assert_eq!(stage.groups.heartbeat("g", &joined.member, None, 1), Err(GroupError::UnknownMember));
}

#[tokio::test]
async fn a_group_of_a_former_epoch_does_not_change_the_timers() {
    let stage = Stage::new().await;
    let joined = stage.join("a", "").await.expect("joined");
    stage.groups.sync(sync(&joined.member, 1, &[(&joined.member, "all")])).await.expect("synced");
    let (former, handle) = stage.groups.find("g").expect("led").expect("there");
    stage.lead(LeaderEpoch(6)).await;
    let runtime = &stage.groups.runtime;
    let current = stage.groups.find("g").expect("led").expect("there").1;
    until(|| current.lock().scheduled.is_some()).await;
    let deadline = current.lock().scheduled.expect("the timers know it");
    // Both groups may have had the same deadline.
    handle.lock().scheduled = Some(deadline);
    runtime.with_group(&former, &handle, |_, _| ((), Vec::new()));
    assert!(runtime.timers.holds(deadline, place().partition, "g"));
    assert_eq!(handle.lock().scheduled, None);
}

#[tokio::test]
async fn refused_requests_create_no_group() {
    let stage = Stage::new().await;
    let short = Join { session_timeout_ms: 1, ..join("a", "") };
    assert_eq!(stage.groups.join(short).await, Err(GroupError::InvalidSessionTimeout));
    let none = Join { protocols: Vec::new(), ..join("a", "") };
    assert_eq!(stage.groups.join(none).await, Err(GroupError::InconsistentProtocol));
    let long = "g".repeat(Limits::of(&Default::default()).group_id_bytes + 1);
    let named = Join { group: long.clone(), ..join("a", "") };
    assert_eq!(stage.groups.join(named).await, Err(GroupError::InvalidGroupId));
    let committed = stage.groups.commit_offsets(OffsetCommit { group: long.clone(), ..commit("", -1, 7) }).await;
    assert_eq!(committed, Err(GroupError::InvalidGroupId));
    assert_eq!(stage.groups.fetch_offsets(&long, None, false), Err(GroupError::InvalidGroupId));
    assert_eq!(stage.groups.describe(&long), Err(GroupError::InvalidGroupId));
    assert_eq!(stage.groups.heartbeat(&long, "m", None, 1), Err(GroupError::InvalidGroupId));
    assert_eq!(stage.groups.list().groups, []);
    let nameless = OffsetCommit { group: String::new(), ..commit("", -1, 7) };
    assert_eq!(stage.groups.commit_offsets(nameless).await, Ok(()), "the empty group id may commit, as in Kafka");
}

#[test]
fn new_member_ids_begin_with_a_bounded_part_of_the_clients_name() {
    assert!(fresh_member_id("app").starts_with("app-"));
    // Each character has three bytes. 255 is a character boundary; with one byte before them, the last boundary is 253.
    assert_eq!(fresh_member_id(&"\u{20ac}".repeat(1_000)).find('-'), Some(255));
    assert_eq!(fresh_member_id(&format!("x{}", "\u{20ac}".repeat(1_000))).find('-'), Some(253));
}
