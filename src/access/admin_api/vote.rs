//! Decides how a removed broker's node leaves the metadata quorum. The command line and the console both use this.

use crate::can_stop::roll_call::is_silent;
use highwater_proto::admin::{DescribeQuorumResponse, Liveness, Node, QuorumReplica};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A node that stops cleanly is fenced first, and answers as a member until its logs are closed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// The effect of a broker's removal on the voters.
#[derive(Debug, Default)]
pub struct VoteOutcome {
    /// The node that votes instead of the removed one. It gets its vote first.
    pub successor: Option<i32>,
    /// The calls of `Quorum.Remove` to make. The node is a member once for each data directory that it has had.
    pub removals: usize,
    pub warning: Option<String>,
}

/// Returns the first report in which the node does not answer, or the last one if the node keeps running.
pub async fn wait_until_silent<E, F>(node: i32, ask: impl Fn() -> F) -> Result<DescribeQuorumResponse, E>
where
    F: Future<Output = Result<DescribeQuorumResponse, E>>,
{
    let deadline = Instant::now() + STOP_TIMEOUT;
    loop {
        let report = ask().await?;
        if !answers(&report, node) || Instant::now() >= deadline {
            return Ok(report);
        }
        sleep(ASK_EVERY).await;
    }
}

/// A vote stays if no other node can take it, because two voters survive no more failures than three of which one is
/// dead.
pub fn decide(report: &DescribeQuorumResponse, nodes: &[Node], node: i32) -> VoteOutcome {
    let stays = |warning| VoteOutcome { warning: Some(warning), ..VoteOutcome::default() };
    if answers(report, node) {
        return stays(format!(
            "node {node} still runs, so it stays a member of the quorum. Unless it is meant to be a controller, stop \
             it and run `highwater broker remove {node}` again"
        ));
    }
    match needs_successor(report, node).then(|| successor(report, nodes, node)) {
        Some(None) => stays(format!(
            "node {node} is still one of {} voters, because no other node can take its vote. Until then the cluster \
             survives one failure less. Start another node, and run `highwater broker remove {node}` again",
            voters(report)
        )),
        found => VoteOutcome { successor: found.flatten(), removals: members_of(report, node).count(), warning: None },
    }
}

/// Says before a removal what will become of the node's vote.
pub fn forecast(report: &DescribeQuorumResponse, nodes: &[Node], node: i32) -> Option<String> {
    needs_successor(report, node).then(|| match successor(report, nodes, node) {
        _ if voters(report) == 1 => format!("Node {node} is the only voter. It cannot stop until other nodes vote."),
        Some(successor) => format!("Node {node} is a voter. At the end, node {successor} gets its vote."),
        None => {
            format!("No other node can take the vote of node {node}, so the cluster will survive one failure less.")
        }
    })
}

/// With an even number of voters, the removal alone makes the number odd.
fn needs_successor(report: &DescribeQuorumResponse, node: i32) -> bool {
    members_of(report, node).any(|member| member.voter) && !voters(report).is_multiple_of(2)
}

fn voters(report: &DescribeQuorumResponse) -> usize {
    report.members.iter().filter(|member| member.voter).count()
}

fn answers(report: &DescribeQuorumResponse, node: i32) -> bool {
    members_of(report, node).any(|member| !is_silent(report, member))
}

pub fn members_of(report: &DescribeQuorumResponse, node: i32) -> impl Iterator<Item = &QuorumReplica> {
    report.members.iter().filter(move |member| member.node == node)
}

/// Chooses a running node without a vote: a node that is only a controller, or else a broker in the rack with the
/// fewest voters. A drained broker comes last, because it may be the next to leave.
fn successor(report: &DescribeQuorumResponse, nodes: &[Node], leaving: i32) -> Option<i32> {
    let votes = |node: &&Node| members_of(report, node.id).any(|member| member.voter);
    let runs = |node: &&Node| match node.broker {
        true => node.liveness() == Liveness::Alive,
        false => answers(report, node.id),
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
