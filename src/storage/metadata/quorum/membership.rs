//! Forms the cluster, and changes the members and the voters of the quorum.

use super::Quorum;
use super::error::MembershipError;
use crate::raft::state_machine::Raft;
use crate::raft::types::{RaftNode, RaftNodeId, RaftTypes, WatchReceiver};
use crate::voters::rules::LEARNER_LAG_MAX;
use highwater_ids::*;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::{ChangeMembers, EntryPayload, Precondition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout as within;

/// The time for a change of the members. Callers on other nodes wait longer for the controller.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(5);
/// Entries of the log that a learner may lack when its vote is committed. The log goes on growing after the change was
/// planned, so this limit is wider than the one that decides ([`LEARNER_LAG_MAX`]).
const LAG_AT_COMMIT_MAX: u64 = 10 * LEARNER_LAG_MAX;

impl Quorum {
    /// Whether this folder has ever been part of a group: then it holds a log or a vote.
    pub async fn is_initialized(&self) -> Result<bool, MembershipError> {
        self.core.raft.is_initialized().await.map_err(|e| MembershipError::Fatal(e.to_string()))
    }

    /// Forms the cluster of these voters, with this node among them. Returns once that is on this node's disk. The
    /// cluster has formed when a majority of the voters agreed.
    pub async fn initialize(
        &self,
        cluster_id: ClusterId,
        members: BTreeMap<RaftNodeId, String>,
    ) -> Result<(), MembershipError> {
        if self.is_initialized().await? {
            return Err(MembershipError::AlreadyFormed);
        }
        if !members.contains_key(&self.core.me) {
            return Err(MembershipError::NotAMember(self.core.me));
        }
        self.core.cluster.adopt(cluster_id.into())?;
        let nodes: BTreeMap<_, _> = members.into_iter().map(|(id, address)| (id, RaftNode { address })).collect();
        match within(MEMBERSHIP_TIMEOUT, self.core.raft.initialize(nodes)).await {
            Err(_) => Err(MembershipError::Unknown(MEMBERSHIP_TIMEOUT)),
            Ok(Ok(())) => Ok(()),
            Ok(Err(RaftError::APIError(InitializeError::NotAllowed(_)))) => Err(MembershipError::AlreadyFormed),
            Ok(Err(RaftError::APIError(e))) => Err(MembershipError::Refused(e.to_string())),
            Ok(Err(RaftError::Fatal(e))) => Err(MembershipError::Fatal(e.to_string())),
        }
    }

    /// Lets a node follow the log. A node that is a member already keeps its role and its address.
    pub async fn add_learner(&self, node: RaftNodeId, address: String) -> Result<(), MembershipError> {
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(node, RaftNode { address })])), true).await
    }

    /// Changes the address of a member.
    pub async fn set_address(&self, node: RaftNodeId, address: String) -> Result<(), MembershipError> {
        if !self.status().members.iter().any(|m| m.node == node) {
            return Err(MembershipError::NotAMember(node));
        }
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(node, RaftNode { address })])), true).await
    }

    /// Forgets a learner. A voter has to lose its vote first ([`change_voters`](Self::change_voters)).
    pub async fn remove_learner(&self, node: RaftNodeId) -> Result<(), MembershipError> {
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node])), true).await
    }

    /// Passes the vote of `old` to `new`, a learner that has caught up, in one step. `old` is forgotten. It may be the
    /// same node with the folder that was wiped.
    pub async fn replace_voter(&self, old: RaftNodeId, new: RaftNodeId) -> Result<(), MembershipError> {
        let mut voters: BTreeSet<_> =
            self.status().members.iter().filter(|m| m.voter && m.node != old).map(|m| m.node).collect();
        voters.insert(new);
        self.change_voters(voters, false).await
    }

    /// Sets the voters. New ones must be learners that have caught up. Those left out become learners, or are
    /// forgotten.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<RaftNodeId>,
        keep_as_learners: bool,
    ) -> Result<(), MembershipError> {
        let status = self.status();
        if status.leadership.leader != Some(self.core.me) {
            return Err(MembershipError::NotController(status.leadership.leader));
        }
        for voter in &voters {
            let member = status.members.iter().find(|m| m.node == *voter).ok_or(MembershipError::NotAMember(*voter))?;
            let last = status.last_log_index;
            let caught_up = member.matched.is_some_and(|at| at.0 + LAG_AT_COMMIT_MAX >= last.0);
            if !member.voter && !caught_up {
                return Err(MembershipError::NotCaughtUp { node: *voter, matched: member.matched, last });
            }
        }
        self.change(ChangeMembers::ReplaceAllVoters(voters), keep_as_learners).await
    }

    /// Makes the second step of a change of the voters whose controller was lost after the first. Use it only when the
    /// first step is committed, and not while the task that made it may still be at work: both would be refused.
    pub async fn finish_change(&self) -> Result<(), MembershipError> {
        let goal = {
            let metrics = self.core.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().get_joint_config().last().cloned()
        };
        // Nobody knows any more whether the voters that leave were to be forgotten, so they stay as learners.
        self.change(ChangeMembers::ReplaceAllVoters(goal.unwrap_or_default()), true).await
    }

    /// Changes the members. A change of the voters takes two steps. A task of its own makes them, and goes on after the
    /// caller was told that the outcome is unknown.
    async fn change(&self, change: ChangeMembers<RaftNodeId, RaftNode>, retain: bool) -> Result<(), MembershipError> {
        use openraft::errors::ChangeMembershipError as Reason;
        let raft = self.core.raft.clone();
        let work = tokio::spawn(async move {
            if let ChangeMembers::ReplaceAllVoters(goal) = &change {
                make_first_step(&raft, goal).await?;
            }
            raft.change_membership(change, retain).await
        });
        let Ok(result) = within(MEMBERSHIP_TIMEOUT, work).await else {
            return Err(MembershipError::Unknown(MEMBERSHIP_TIMEOUT));
        };
        match result {
            Err(ended) => Err(MembershipError::Fatal(ended.to_string())),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::Fatal(e))) => Err(MembershipError::Fatal(e.to_string())),
            Ok(Err(RaftError::APIError(e))) => Err(match e {
                ClientWriteError::ForwardToLeader(to) => MembershipError::NotController(to.leader_id),
                ClientWriteError::ChangeMembershipError(Reason::InProgress(_) | Reason::UncommittedLeaderLog(_)) => {
                    MembershipError::InProgress
                }
                ClientWriteError::ChangeMembershipError(Reason::LearnerNotFound(e)) => {
                    MembershipError::NotAMember(e.node_id)
                }
                ClientWriteError::PreconditionFailed(_) => MembershipError::InProgress,
                ClientWriteError::LogEntryDiscarded(_) => MembershipError::Unknown(MEMBERSHIP_TIMEOUT),
                e => MembershipError::Refused(e.to_string()),
            }),
        }
    }
}

/// Commits the old voters together with `goal`. openraft would skip this step for small changes. A majority of the old
/// voters could then miss the change, and no report would show that it waits.
pub(super) async fn make_first_step(
    raft: &Raft,
    goal: &BTreeSet<RaftNodeId>,
) -> Result<(), RaftError<RaftTypes, ClientWriteError<RaftTypes>>> {
    let now = raft.metrics().borrow_watched().membership_config.clone();
    let nodes = BTreeMap::from_iter(now.nodes().map(|(id, node)| (*id, node.clone())));
    // The second step refuses a goal with a node that is no member.
    if let [old] = &now.get_joint_config()[..]
        && old != goal
        && let Ok(both) = openraft::Membership::new(vec![old.clone(), goal.clone()], nodes)
    {
        let is_unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *now.log_id() };
        raft.append_membership(both, EntryPayload::Blank, [is_unchanged]).await?;
    }
    Ok(())
}
