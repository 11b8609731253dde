//! Changes of the voters.

use super::*;

#[tokio::test]
async fn a_learner_follows_then_replaces_a_voter() {
    let mut cluster = Cluster::formed(3).await;
    // Write more than one message holds, so that the newcomer has to fetch several.
    for n in 0..30 {
        cluster.commit(&format!("{n}-{}", "x".repeat(100_000))).await;
    }
    cluster.folders.push(tempfile::tempdir().unwrap());
    cluster.addresses.push(own_address());
    cluster.start(4);
    assert!(!cluster.node(4).is_initialized().await.unwrap());

    let leader = cluster.controller().await;
    let gone = (1..=3).find(|n| *n != leader).unwrap();
    let (old, new) = (RaftNodeId::from(gone), RaftNodeId::from(4));
    let early = cluster.node(leader).replace_voter(old, new).await;
    assert!(matches!(early, Err(MembershipError::NotAMember(node)) if node == new), "{early:?}");
    cluster.node(leader).add_learner(new, cluster.address(4)).await.unwrap();
    assert_eq!(cluster.node(4).await_formed(PATIENCE).await, Some(cluster_id()));
    let index = cluster.commit("seen by the learner").await;
    cluster.all_applied(index).await;
    assert_eq!(cluster.node(4).image().hash(), cluster.node(leader).image().hash());

    // The leader hears one heartbeat later how far the learner is.
    let deadline = clock::now() + PATIENCE;
    while let Err(e) = cluster.node(leader).replace_voter(old, new).await {
        assert!(matches!(e, MembershipError::NotCaughtUp { .. }) && clock::now() < deadline, "{e}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let status = cluster.node(leader).status();
    let voters: BTreeSet<_> = status.members.iter().filter(|m| m.voter).map(|m| m.node).collect();
    assert!(voters.contains(&new) && voters.len() == 3);
    assert!(!status.members.iter().any(|m| m.node == old), "it is gone, not a learner");
    cluster.kill(gone);
    let index = cluster.commit("without it").await;
    cluster.all_applied(index).await;
}

#[tokio::test]
async fn a_change_of_voters_left_half_way_is_finished_by_another_controller() {
    let mut cluster = Cluster::formed(3).await;
    let first = cluster.controller().await;
    // Make only the first of the change's two steps: the caller is gone before the second.
    let voters: BTreeSet<_> = (1..=3).filter(|n| *n != first).map(RaftNodeId::from).collect();
    membership::make_first_step(&cluster.node(first).core.raft, &voters).await.unwrap();
    let deadline = clock::now() + PATIENCE;
    while !cluster.node(first).status().half_way.is_some_and(|step| step.committed) {
        assert!(clock::now() < deadline, "the first step is not committed");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.kill(first);
    let second = cluster.controller().await;
    cluster.commit("still one").await;
    assert!(cluster.node(second).status().half_way.is_some(), "nobody makes the second step by itself");
    cluster.node(second).finish_change().await.unwrap();
    let status = cluster.node(second).status();
    assert_eq!(status.half_way, None);
    assert_eq!(status.members.iter().filter(|m| m.voter).count(), 2);
}

/// The other voter still needs the leader's vote, and its log is too short to get that.
#[tokio::test]
async fn a_leader_that_restarts_before_its_own_removal_is_committed_finishes_it() {
    let mut cluster = Cluster::formed(2).await;
    let leaving = cluster.controller().await;
    let (staying, leader) = (3 - leaving, cluster.node(leaving).clone());
    membership::make_first_step(&leader.core.raft, &[RaftNodeId::from(staying)].into()).await.unwrap();
    cluster.kill(staying);
    let is_written = leader.core.raft.wait(Some(PATIENCE));
    tokio::select! {
        ended = leader.finish_change() => panic!("{ended:?}"),
        written = is_written.metrics(|now| now.membership_config.get_joint_config().len() == 1, "") => written.unwrap(),
    };
    drop(leader);
    cluster.kill(leaving);
    (1..=2).for_each(|n| cluster.start(n));
    cluster.all_applied(cluster.commit("after").await).await;
}

/// Removes one node that is down and one that runs. Neither of them is sure to receive the list of voters that no
/// longer has it.
#[tokio::test]
async fn a_removed_controller_stops_campaigning_and_says_so() {
    let mut cluster = Cluster::formed(4).await;
    let leader = cluster.controller().await;
    let others: Vec<u64> = (1..=4).filter(|n| *n != leader).collect();
    let (away, running) = (others[0], others[1]);
    let index = cluster.commit("seen by all").await;
    cluster.all_applied(index).await;
    cluster.kill(away);
    for n in [away, running] {
        let voters = cluster.node(leader).status().members.into_iter().filter(|m| m.voter).map(|m| m.node);
        let left = voters.filter(|id| *id != RaftNodeId::from(n)).collect();
        cluster.node(leader).change_voters(left, false).await.unwrap();
    }
    cluster.start(away);
    for n in [away, running] {
        let deadline = clock::now() + PATIENCE;
        while !cluster.node(n).is_removed() {
            assert!(clock::now() < deadline, "{n} goes on campaigning: {:?}", cluster.node(n).status());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    assert!(!cluster.node(leader).is_removed());

    // The node may become a member again.
    cluster.node(leader).add_learner(RaftNodeId::from(away), cluster.address(away)).await.unwrap();
    let index = cluster.commit("seen again").await;
    assert!(cluster.node(away).await_applied(index, PATIENCE).await);
    assert!(!cluster.node(away).is_removed());
}
