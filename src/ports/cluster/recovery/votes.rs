//! Gives the former voters their votes back after a recovery, which has left its source as the only voter. The
//! controllers that join a former single node get theirs in the same way.
//!
//! A *stand-in* is a source that had no vote before the recovery. It keeps its vote at least until no voter is awaited.

use crate::node::ClusterMember;
use highwater_controller::error::PROPOSE_TIMEOUT;
use highwater_ids::BrokerId;
use highwater_metadata::quorum::status::{QuorumMember, QuorumStatus};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::rules::{is_caught_up, is_reachable};
use highwater_proto::metadata::Recoveries;
use highwater_proto::metadata::change::Kind;
use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    SetVoters(BTreeSet<RaftNodeId>),
    EndWait(BrokerId),
}

/// Takes the steps that are due. Only the controller can.
pub(crate) async fn restore(node: &ClusterMember) {
    let quorum = &node.quorum;
    while let Some(step) = next_step(&quorum.image().recoveries, &quorum.status()) {
        let (taken, is_last) = match step {
            Step::SetVoters(voters) => {
                logging::info!(voters = ?Vec::from_iter(voters.iter().map(|id| id.node.0)), "giving the awaited voters their votes");
                // The metrics may not show the change yet.
                (quorum.change_voters(voters, true).await.map_err(|error| error.to_string()), true)
            }
            Step::EndWait(voter) => {
                let ended = quorum.propose(Kind::EndWaitForVoter(voter.0).into(), PROPOSE_TIMEOUT).await;
                (ended.map(drop).map_err(|error| error.to_string()), false)
            }
        };
        if let Err(error) = &taken {
            logging::warn!(error, "cannot give the awaited voters their votes; will try again");
        }
        if is_last || taken.is_err() {
            return;
        }
    }
}

fn next_step(recoveries: &Recoveries, status: &QuorumStatus) -> Option<Step> {
    let voters: BTreeSet<RaftNodeId> =
        status.members.iter().filter(|member| member.voter).map(|member| member.node).collect();
    let votes = |node: i32| voters.iter().any(|voter| voter.node.0 == node);
    if status.half_way.is_some() {
        return None;
    }
    if let Some(back) = recoveries.awaited_voters.iter().find(|node| votes(**node)) {
        return Some(Step::EndWait(BrokerId(*back)));
    }
    let is_fit = |member: &&QuorumMember| is_reachable(member) && is_caught_up(status, member);
    let returned =
        |node: &i32| status.members.iter().filter(is_fit).map(|member| member.node).find(|id| id.node.0 == *node);
    let mut returned: BTreeSet<RaftNodeId> = recoveries.awaited_voters.iter().filter_map(returned).collect();
    // An even number of voters needs one more for its majority, and survives no more failures. So one node waits for the next.
    if returned.len() < recoveries.awaited_voters.len() && (voters.len() + returned.len()).is_multiple_of(2) {
        returned.pop_last();
    }
    if !returned.is_empty() {
        return Some(Step::SetVoters(&voters | &returned));
    }
    let stand_in = recoveries.stand_in.filter(|_| recoveries.awaited_voters.is_empty())?;
    let others: BTreeSet<RaftNodeId> = voters.iter().copied().filter(|voter| voter.node.0 != stand_in).collect();
    // The stand-in keeps its vote if the others are an even number, because one of them will never return.
    if !votes(stand_in) || others.len().is_multiple_of(2) {
        return Some(Step::EndWait(BrokerId(stand_in)));
    }
    let are_all_fit =
        status.members.iter().filter(|member| others.contains(&member.node)).all(|member| is_fit(&member));
    are_all_fit.then_some(Step::SetVoters(others))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;
    use std::time::Duration;

    fn step(awaited: &[i32], stand_in: Option<i32>, voters: &[u64], learners: &[u64]) -> Option<Step> {
        let member = |id: &u64| QuorumMember {
            node: (*id).into(),
            voter: voters.contains(id),
            matched: Some(RaftIndex(0)),
            heard: Some(Duration::ZERO),
            ..QuorumMember::default()
        };
        let status =
            QuorumStatus { members: voters.iter().chain(learners).map(member).collect(), ..QuorumStatus::default() };
        next_step(&Recoveries { all: Vec::new(), awaited_voters: awaited.to_vec(), stand_in }, &status)
    }

    fn voters(ids: &[u64]) -> Option<Step> {
        Some(Step::SetVoters(ids.iter().map(|id| (*id).into()).collect()))
    }

    #[test]
    fn votes_return_in_pairs_until_the_last_one() {
        assert_eq!(step(&[2, 3], None, &[1], &[2]), None);
        assert_eq!(step(&[2, 3, 4, 5], None, &[1], &[2, 3, 4]), voters(&[1, 2, 3]));
        assert_eq!(step(&[2, 3], None, &[1, 4], &[2]), voters(&[1, 2, 4]));
        assert_eq!(step(&[2], None, &[1], &[2]), voters(&[1, 2]));
    }

    #[test]
    fn only_former_voters_get_votes_and_the_stand_in_gives_up_its_own_last() {
        assert_eq!(step(&[1, 2, 3], Some(4), &[4], &[5]), None);
        assert_eq!(step(&[1, 2, 3], Some(4), &[4], &[1, 2, 5]), voters(&[1, 2, 4]));
        assert_eq!(step(&[2, 3], Some(4), &[1, 2, 4], &[5]), Some(Step::EndWait(BrokerId(2))));
        assert_eq!(step(&[], Some(4), &[1, 2, 3, 4], &[5]), voters(&[1, 2, 3]));
        assert_eq!(step(&[], Some(4), &[1, 2, 3], &[4, 5]), Some(Step::EndWait(BrokerId(4))));
        assert_eq!(step(&[], Some(4), &[1, 2, 4], &[]), Some(Step::EndWait(BrokerId(4))));
        assert_eq!(step(&[], None, &[1, 2], &[3]), None);
    }
}
