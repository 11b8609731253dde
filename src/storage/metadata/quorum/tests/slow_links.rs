//! Nodes far apart: every link has a delay, and some have little bandwidth.

use super::link::{Link, Quality};
use super::*;

impl Cluster {
    /// Nodes that reach each other over links of this quality. All that is sent to one node shares its link.
    fn linked(count: u64, quality: Quality) -> Cluster {
        let mut cluster = Cluster::new(count, SILENCE);
        for n in 1..=count {
            cluster.links.insert(n, Link::to(cluster.addresses[n as usize - 1], quality));
        }
        cluster
    }

    async fn form(&self, count: u64) {
        self.node(1).initialize(cluster_id(), self.members(1..=count)).await.unwrap();
        for n in 1..=count {
            assert_eq!(self.node(n).await_formed(PATIENCE).await, Some(cluster_id()), "node {n} is in no cluster");
        }
    }
}

#[tokio::test]
async fn three_sites_form_a_cluster_commit_and_survive_a_killed_leader() {
    let mut cluster = Cluster::linked(3, Quality::round_trip(150));
    cluster.form(3).await;
    let index = cluster.commit("before").await;
    cluster.all_applied(index).await;
    let first = cluster.controller().await;
    cluster.kill(first);
    let after = cluster.commit("after").await;
    cluster.all_applied(after).await;
}

#[tokio::test]
async fn a_running_cluster_goes_on_when_its_links_slow_down() {
    let cluster = Cluster::linked(3, Quality::round_trip(0));
    cluster.form(3).await;
    cluster.commit("before").await;
    cluster.links.values().for_each(|link| *link.quality.lock() = Quality::round_trip(150));
    let index = cluster.commit("after").await;
    cluster.all_applied(index).await;
}

#[tokio::test]
async fn a_follower_far_behind_catches_up_over_a_thin_link() {
    let mut cluster = Cluster::linked(3, Quality { bytes_per_second: 10_000_000 / 8, ..Quality::round_trip(20) });
    cluster.form(3).await;
    let leader = cluster.controller().await;
    let behind = (1..=3).find(|n| *n != leader).unwrap();
    cluster.kill(behind);
    let mut index = RaftIndex(0);
    for _ in 0..8 {
        index = cluster.node(leader).propose(large(COMMAND_BYTES_MAX - 100), PATIENCE).await.unwrap().0;
    }
    let term = cluster.node(leader).leadership().borrow().term;
    cluster.start(behind);
    assert!(cluster.node(behind).await_applied(index, PATIENCE).await, "2 MiB did not arrive");
    assert_eq!(cluster.node(leader).leadership().borrow().term, term, "nobody missed the leader meanwhile");
}

/// Half of this log would take over a minute on these links.
#[tokio::test]
async fn a_new_leader_does_not_send_old_entries_again() {
    let mut cluster = Cluster::linked(3, Quality::round_trip(0));
    cluster.form(3).await;
    for n in 0..40 {
        cluster.commit(&format!("{n}{}", "x".repeat(100_000))).await;
    }
    cluster.all_applied(cluster.commit("before").await).await;
    cluster.links.values().for_each(|link| link.quality.lock().bytes_per_second = 30_000);
    cluster.kill(cluster.controller().await);
    cluster.all_applied(cluster.commit("after").await).await;
}

/// Each call is in time, but the follower needs many of them.
#[tokio::test]
async fn a_follower_that_stays_behind_holds_back_no_purge() {
    let mut cluster = Cluster::linked(3, Quality::round_trip(0));
    cluster.form(3).await;
    let leader = cluster.controller().await;
    let behind = (1..=3).find(|n| *n != leader).unwrap();
    cluster.all_applied(cluster.commit("before").await).await;
    cluster.kill(behind);
    let mut indexes = Vec::new();
    for _ in 0..70 {
        indexes.push(cluster.node(leader).propose(large(100_000), PATIENCE).await.unwrap().0);
    }
    *cluster.links[&behind].quality.lock() = Quality { bytes_per_second: 2_000_000, ..Quality::round_trip(0) };
    cluster.start(behind);
    let (raft, upto) = (&cluster.node(leader).core.raft, indexes[69].0);
    cluster.node(leader).snapshot_now().await.unwrap();
    raft.wait(Some(PATIENCE)).metrics(|now| now.snapshot.is_some_and(|id| id.index >= upto), "").await.unwrap();
    assert!(cluster.node(behind).await_applied(indexes[0], PATIENCE).await);
    raft.trigger().purge_log(upto).await.unwrap();
    let purged = raft.wait(Some(PATIENCE)).metrics(|now| now.purged.is_some_and(|id| id.index == upto), "").await;
    let matched = purged.unwrap().replication.unwrap()[&RaftNodeId::from(behind)];
    assert!(matched.unwrap().index < upto, "the purge has waited for the follower");
    assert!(cluster.node(behind).await_applied(indexes[69], PATIENCE).await);
}
