//! Takes a removed broker's node out of the metadata quorum, and gives its vote to another node.

use crate::admin::proto::{
    AddVoterRequest, DescribeClusterRequest, DescribeQuorumResponse, Liveness, Node, QuorumReplica, RemoveVoterRequest,
};
use crate::cli::cluster_access::{ClusterAccess, QuorumClient, call_error};
use crate::cli::voters::{confirmed_report, is_silent};
use anyhow::Context;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time for a report. It covers an election, because the removed broker may have been the controller.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);
/// A node that stops cleanly is fenced first, and answers as a member until its logs are closed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// The effect of a broker's removal on the voters.
#[derive(Debug, Default)]
pub struct VoteOutcome {
    /// The node that votes instead of the removed one.
    pub successor: Option<i32>,
    pub warning: Option<String>,
}

/// Tells whether the node is a member of the quorum that does not answer, as an interrupted removal leaves it.
pub async fn is_left_over(access: &ClusterAccess, node: i32) -> anyhow::Result<bool> {
    let report = report(&mut access.quorum().await?).await?;
    Ok(members_of(&report, node).next().is_some() && members_of(&report, node).all(|member| is_silent(&report, member)))
}

/// Removes the node from the quorum once its process has ended. Its vote stays if no other node can take it, because
/// two voters survive no more failures than three of which one is dead.
pub async fn hand_over(access: &ClusterAccess, node: i32) -> anyhow::Result<VoteOutcome> {
    let mut outcome = VoteOutcome::default();
    let Some(report) = wait_until_silent(access, node).await? else {
        outcome.warning = Some(format!(
            "node {node} still runs, so it stays a member of the quorum. Unless it is meant to be a controller, stop \
             it and run `highwater broker remove {node}` again"
        ));
        return Ok(outcome);
    };
    let mut quorum = access.quorum().await?;
    let voters = report.members.iter().filter(|member| member.voter).count();
    // With an even number of voters, the removal alone makes the number odd.
    if members_of(&report, node).any(|member| member.voter) && !voters.is_multiple_of(2) {
        let cluster = access.cluster().await?.describe(DescribeClusterRequest::default()).await.map_err(call_error)?;
        let Some(successor) = successor(&report, &cluster.get_ref().nodes, node) else {
            outcome.warning = Some(format!(
                "node {node} is still one of {voters} voters, because no other node can take its vote. Until then the \
                 cluster survives one failure less. Start another node, and run `highwater broker remove {node}` again"
            ));
            return Ok(outcome);
        };
        let request = AddVoterRequest { node: successor, ..AddVoterRequest::default() };
        quorum
            .add(request)
            .await
            .map_err(call_error)
            .with_context(|| format!("cannot give node {successor} a vote"))?;
        outcome.successor = Some(successor);
    }
    // The node is a member once for each data directory that it has had.
    for _ in members_of(&report, node) {
        quorum.remove(RemoveVoterRequest { node, ..RemoveVoterRequest::default() }).await.map_err(call_error)?;
    }
    Ok(outcome)
}

/// Returns the first report in which the node does not answer; `None` if it keeps running.
async fn wait_until_silent(access: &ClusterAccess, node: i32) -> anyhow::Result<Option<DescribeQuorumResponse>> {
    let deadline = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < deadline {
        // Connect again each time, because the node that answered last may be the one that stops.
        let report = report(&mut access.quorum().await?).await?;
        if members_of(&report, node).all(|member| is_silent(&report, member)) {
            return Ok(Some(report));
        }
        sleep(ASK_EVERY).await;
    }
    Ok(None)
}

async fn report(quorum: &mut QuorumClient) -> anyhow::Result<DescribeQuorumResponse> {
    confirmed_report(quorum, REPORT_TIMEOUT).await.context("no majority of the voters answers")
}

fn members_of(report: &DescribeQuorumResponse, node: i32) -> impl Iterator<Item = &QuorumReplica> {
    report.members.iter().filter(move |member| member.node == node)
}

/// Chooses a running node without a vote: a node that is only a controller, or else a broker in the rack with the
/// fewest voters. A drained broker comes last, because it may be the next to leave.
fn successor(report: &DescribeQuorumResponse, nodes: &[Node], leaving: i32) -> Option<i32> {
    let votes = |node: &&Node| members_of(report, node.id).any(|member| member.voter);
    let runs = |node: &&Node| match node.broker {
        true => node.liveness() == Liveness::Alive,
        false => members_of(report, node.id).any(|member| !is_silent(report, member)),
    };
    let others = || nodes.iter().filter(|node| node.id != leaving);
    let voters_in_rack = |node: &Node| others().filter(votes).filter(|voter| voter.rack == node.rack).count();
    let candidates = others().filter(|node| !votes(node)).filter(runs);
    candidates.min_by_key(|node| (node.draining, node.broker, voters_in_rack(node), node.id)).map(|node| node.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_vote_goes_to_a_running_controller_or_to_a_broker_in_a_rack_without_voters() {
        let mut nodes: Vec<Node> = (1..)
            .zip(["a", "b", "c", "a", "c", "c"])
            .map(|(id, rack)| Node {
                id,
                broker: true,
                liveness: Liveness::Alive.into(),
                rack: Some(rack.to_string()),
                ..Node::default()
            })
            .collect();
        let member = |node| QuorumReplica { node, voter: node <= 3, ..QuorumReplica::default() };
        let mut report = DescribeQuorumResponse { members: (1..=7).map(member).collect(), ..Default::default() };
        nodes.push(Node { id: 7, ..Node::default() });
        assert_eq!(successor(&report, &nodes, 3), Some(5), "node 7 is silent");
        nodes[4].draining = true;
        nodes[5].liveness = Liveness::Fenced.into();
        assert_eq!(successor(&report, &nodes, 3), Some(4));
        report.members[6].last_fetch_ms = Some(report.now_ms);
        assert_eq!(successor(&report, &nodes, 3), Some(7));
        assert_eq!(successor(&report, &nodes[..3], 3), None);
    }
}
