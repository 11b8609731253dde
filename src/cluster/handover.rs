//! Hands the leadership over when the controller has lost its vote.
//!
//! openraft 0.9 has no leader transfer, and a leader that became a learner leads on for ever. A voter that hears a
//! leader refuses its vote to others, but not once it has campaigned itself. So the remaining voters are asked to
//! campaign one after another. The highest id comes last: its vote is the highest of the term, so the others grant it.
//!
//! ```text
//! leader, no voter ─→ Campaign: voter 2 (refused by 3) ─→ Campaign: voter 3 ─→ 2 grants it ─→ 3 leads
//! ```

use super::node::ClusterMember;
use highwater_client::peers;
use highwater_metadata::quorum::status::{QuorumMember, QuorumStatus};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::rules::is_reachable;
use highwater_proto::cluster::CampaignRequest;
use highwater_wire::grpc_error;
use std::time::Duration;

const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(800);

/// Returns the voters to ask, in order; empty while this node votes. Voters that lack a part of the log are left out,
/// because they would only raise the term.
fn candidates(status: &QuorumStatus, me: RaftNodeId) -> Vec<&QuorumMember> {
    if status.members.iter().any(|m| m.voter && m.node == me) {
        return Vec::new();
    }
    let holds_all = |m: &&QuorumMember| m.matched.is_some_and(|at| at >= status.last_log_index);
    let mut found: Vec<_> = status.members.iter().filter(|m| m.voter && is_reachable(m)).filter(holds_all).collect();
    found.sort_by_key(|m| m.node);
    found
}

/// Asks the other voters to elect a leader, if this node is the controller and has lost its vote. Returns whether it
/// did so. If that fails this node leads on, and tries again at the next look.
pub(crate) async fn hand_over(node: &ClusterMember) -> bool {
    let status = node.quorum.status();
    let candidates = candidates(&status, node.me);
    for candidate in &candidates {
        let request = CampaignRequest { cluster_id: node.cluster.text(), term: status.leadership.term };
        let asked = async {
            let mut client = peers::client(node.quorum.connector(), &candidate.address)?;
            client.campaign(request).await
        };
        match tokio::time::timeout(CAMPAIGN_TIMEOUT, asked).await {
            Ok(Ok(_)) => logging::info!(voter = %candidate.node,
                "asked another voter to lead, because this controller has lost its vote"),
            Ok(Err(status)) => {
                logging::warn!(voter = %candidate.node, error = grpc_error::reason(&status),
                    "cannot hand the leadership to another voter")
            }
            Err(_) => logging::warn!(voter = %candidate.node,
                "cannot hand the leadership to another voter: it does not answer"),
        }
    }
    !candidates.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;

    #[test]
    fn only_a_leader_without_a_vote_hands_over_and_the_highest_id_campaigns_last() {
        let member = |n: u64, voter, matched| QuorumMember {
            node: RaftNodeId::from(n),
            voter,
            matched: Some(RaftIndex(matched)),
            heard: Some(Duration::ZERO),
            ..Default::default()
        };
        let mut status = QuorumStatus { last_log_index: RaftIndex(9), ..Default::default() };
        status.members =
            vec![member(4, true, 9), member(1, false, 9), member(3, true, 8), member(2, true, 9), member(5, false, 9)];
        let asked = |status: &QuorumStatus, me: u64| {
            candidates(status, RaftNodeId::from(me)).iter().map(|m| m.node.node.0).collect::<Vec<_>>()
        };
        assert_eq!(asked(&status, 1), [2, 4], "3 lacks an entry, 5 has no vote");
        assert!(asked(&status, 4).is_empty(), "it votes: nothing to hand over");
        status.members[0].heard = None;
        assert_eq!(asked(&status, 1), [2]);
    }
}
