//! The rules for changing the voters of the metadata quorum (KIP-853).

use super::request::{VoterChange, VoterError};
use crate::image::Image;
use crate::quorum::status::{QuorumMember, QuorumStatus};
use crate::raft::types::RaftNodeId;
use highwater_ids::*;
use std::collections::BTreeSet;
use std::time::Duration;

/// A learner may get a vote when it lacks at most this many entries of the log.
pub const LEARNER_LAG_MAX: u64 = 100;
/// A member that answered within this time is reachable: some forty heartbeats.
pub const REACHABLE_WITHIN: Duration = Duration::from_secs(2);

/// The voters after a change that the rules permit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextVoters {
    pub voters: BTreeSet<RaftNodeId>,
    /// The voter that loses its vote.
    pub leaves: Option<RaftNodeId>,
    /// Whether to forget that voter, because its folder is lost and nothing is left to follow the log.
    pub forget: bool,
}

/// Checks a change against the controller's view of the quorum. A majority of the voters must have answered within
/// `fresh`, both of those before the change and of those after it. The time is short because a voter that died just now
/// also answered just now. Without that voter the change might stay half done for good.
pub fn plan(status: &QuorumStatus, change: &VoterChange, fresh: Duration) -> Result<NextVoters, VoterError> {
    if status.half_way.is_some() {
        return Err(VoterError::InProgress);
    }
    let voters: BTreeSet<RaftNodeId> = status.members.iter().filter(|m| m.voter).map(|m| m.node).collect();
    let next = match *change {
        VoterChange::Add { node, directory } => {
            let learner = learner_to_add(status, node, directory)?;
            check_can_vote(status, learner)?;
            let voters = voters.iter().copied().chain([learner.node]).collect();
            NextVoters { voters, leaves: None, forget: false }
        }
        VoterChange::Remove { node, directory, .. } => {
            let leaving = voter(status, node, directory)?.node;
            let voters: BTreeSet<_> = voters.iter().copied().filter(|id| *id != leaving).collect();
            if voters.is_empty() {
                return Err(VoterError::LastVoter(leaving));
            }
            NextVoters { voters, leaves: Some(leaving), forget: false }
        }
        VoterChange::ReplaceLost { node, force } => {
            let old = voter(status, node, None)?;
            let new = learner_in_use(status, node).ok_or(VoterError::NoNewFolder(node))?;
            if is_reachable(old) && !force {
                return Err(VoterError::NotLost(old.node));
            }
            check_can_vote(status, new)?;
            let voters = voters.iter().copied().filter(|id| *id != old.node).chain([new.node]).collect();
            NextVoters { voters, leaves: Some(old.node), forget: true }
        }
    };
    let before = count_answering(status, &voters, fresh);
    if before.0 < before.1 {
        return Err(VoterError::NoMajority { reachable: before.0, voters: voters.len(), needed: before.1 });
    }
    let (reachable, needed) = count_answering(status, &next.voters, fresh);
    if reachable < needed && !matches!(change, VoterChange::Remove { force: true, .. }) {
        return Err(VoterError::WouldLoseMajority { reachable, voters: next.voters.len(), needed });
    }
    Ok(next)
}

/// Returns the learner that a removal forgets: one that does not answer, and whose node has neither a vote nor a
/// registered broker. Kafka's RemoveRaftVoter always names a directory, and so never matches a learner.
pub fn learner_to_forget(status: &QuorumStatus, image: &Image, change: &VoterChange) -> Option<RaftNodeId> {
    let VoterChange::Remove { node, directory: None, .. } = *change else { return None };
    if voter(status, node, None).is_ok() || image.brokers.contains_key(&node) {
        return None;
    }
    status.members.iter().find(|m| m.node.node == node && !is_reachable(m)).map(|m| m.node)
}

/// Warns of an even number of voters. It survives no more failures than one voter less, and needs one more to agree.
pub fn even_number_warning(voters: usize) -> Option<String> {
    if voters == 0 || !voters.is_multiple_of(2) {
        return None;
    }
    let survives = (voters - 1) / 2;
    Some(format!(
        "{voters} voters survive the loss of {survives}, no more than {} would: make the number odd by adding or \
         removing one",
        voters - 1
    ))
}

/// Whether the member answered the controller a moment ago.
pub fn is_reachable(member: &QuorumMember) -> bool {
    member.heard.is_some_and(|ago| ago <= REACHABLE_WITHIN)
}

/// Whether the member has copied enough of the log to vote.
pub fn is_caught_up(status: &QuorumStatus, member: &QuorumMember) -> bool {
    member.matched.is_some_and(|at| at.0 + LEARNER_LAG_MAX >= status.last_log_index.0)
}

/// Returns how many of `voters` answered within `fresh`, and how many must.
fn count_answering(status: &QuorumStatus, voters: &BTreeSet<RaftNodeId>, fresh: Duration) -> (usize, usize) {
    let answered = |member: &QuorumMember| member.heard.is_some_and(|ago| ago <= fresh);
    let reachable = status.members.iter().filter(|m| voters.contains(&m.node) && answered(m)).count();
    (reachable, voters.len() / 2 + 1)
}

fn voter(status: &QuorumStatus, node: BrokerId, asked: Option<DirectoryId>) -> Result<&QuorumMember, VoterError> {
    let found = status.members.iter().find(|m| m.voter && m.node.node == node).ok_or(VoterError::NotAVoter(node))?;
    match asked {
        Some(asked) if asked != found.node.directory => {
            Err(VoterError::OtherDirectory { node, asked, actual: found.node.directory })
        }
        _ => Ok(found),
    }
}

/// Returns the folder that answered last, of the node's folders that do not vote.
fn learner_in_use(status: &QuorumStatus, node: BrokerId) -> Option<&QuorumMember> {
    let folders = status.members.iter().filter(|m| !m.voter && m.node.node == node);
    folders.min_by_key(|m| (m.heard.is_none(), m.heard))
}

fn learner_to_add(
    status: &QuorumStatus,
    node: BrokerId,
    asked: Option<DirectoryId>,
) -> Result<&QuorumMember, VoterError> {
    if let Ok(voting) = voter(status, node, None) {
        return Err(match asked {
            Some(asked) if asked != voting.node.directory => {
                VoterError::VotesWithOtherFolder { node, voting: voting.node.directory }
            }
            _ => VoterError::AlreadyVotes(voting.node),
        });
    }
    let any = learner_in_use(status, node).ok_or(VoterError::NotAMember(node))?;
    let mut folders = status.members.iter().filter(|m| m.node.node == node);
    match asked {
        None => Ok(any),
        Some(asked) => folders.find(|m| m.node.directory == asked).ok_or(VoterError::OtherDirectory {
            node,
            asked,
            actual: any.node.directory,
        }),
    }
}

/// Checks that a learner answers and has caught up. openraft calls a learner added before anything has reached it.
fn check_can_vote(status: &QuorumStatus, learner: &QuorumMember) -> Result<(), VoterError> {
    if !is_reachable(learner) {
        return Err(VoterError::Unreachable(learner.node));
    }
    if !is_caught_up(status, learner) {
        let matched = learner.matched.unwrap_or_default();
        return Err(VoterError::NotCaughtUp { node: learner.node, matched, last: status.last_log_index });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::status::HalfWay;
    use crate::voters::report::QuorumReport;
    use uuid::Uuid;

    fn plan(status: &QuorumStatus, change: &VoterChange) -> Result<NextVoters, VoterError> {
        super::plan(status, change, REACHABLE_WITHIN)
    }

    fn id(node: i32, directory: u128) -> RaftNodeId {
        RaftNodeId { node: BrokerId(node), directory: DirectoryId(Uuid::from_u128(directory)) }
    }

    fn member(node: RaftNodeId, voter: bool, matched: u64, heard_ms: Option<u64>) -> QuorumMember {
        let address = format!("node-{}:9093", node.node);
        let heard = heard_ms.map(Duration::from_millis);
        QuorumMember {
            node,
            address,
            voter,
            matched: Some(RaftIndex(matched)),
            heard,
            caught_up: heard,
            write_time: None,
        }
    }

    /// Voters 1 to 3, all well; the log ends at 1,000.
    fn three() -> QuorumStatus {
        let members = (1..=3).map(|n| member(id(n, 1), true, 1_000, Some(10))).collect();
        QuorumStatus { last_log_index: RaftIndex(1_000), members, ..Default::default() }
    }

    fn add(node: i32) -> VoterChange {
        VoterChange::Add { node: BrokerId(node), directory: None }
    }

    fn remove(node: i32, force: bool) -> VoterChange {
        VoterChange::Remove { node: BrokerId(node), directory: None, force }
    }

    fn replace(node: i32, force: bool) -> VoterChange {
        VoterChange::ReplaceLost { node: BrokerId(node), force }
    }

    fn ids(next: &NextVoters) -> Vec<RaftNodeId> {
        next.voters.iter().copied().collect()
    }

    #[test]
    fn a_learner_votes_once_it_answers_and_has_caught_up() {
        let mut status = three();
        assert_eq!(plan(&status, &add(4)), Err(VoterError::NotAMember(BrokerId(4))));
        assert_eq!(plan(&status, &add(3)), Err(VoterError::AlreadyVotes(id(3, 1))));
        status.members.push(member(id(4, 1), false, 899, Some(10)));
        let behind = VoterError::NotCaughtUp { node: id(4, 1), matched: RaftIndex(899), last: RaftIndex(1_000) };
        assert_eq!(plan(&status, &add(4)), Err(behind.clone()));
        assert!(behind.is_transient());
        status.members[3].matched = None;
        assert!(matches!(plan(&status, &add(4)), Err(VoterError::NotCaughtUp { .. })), "nothing is known to be there");
        status.members[3] = member(id(4, 1), false, 1_000, Some(2_001));
        assert_eq!(plan(&status, &add(4)), Err(VoterError::Unreachable(id(4, 1))), "what it had once does not count");
        status.members[3].heard = Some(Duration::from_millis(2_000));
        let next = plan(&status, &add(4)).unwrap();
        assert_eq!((ids(&next), next.leaves), (vec![id(1, 1), id(2, 1), id(3, 1), id(4, 1)], None));
    }

    #[test]
    fn of_two_folders_the_one_that_answers_votes() {
        let mut status = three();
        status.members.push(member(id(4, 1), false, 1_000, None));
        status.members.push(member(id(4, 2), false, 1_000, Some(10)));
        assert!(ids(&plan(&status, &add(4)).unwrap()).contains(&id(4, 2)), "the other one is lost");
        status.members[3].heard = Some(Duration::from_secs(60));
        assert!(ids(&plan(&status, &add(4)).unwrap()).contains(&id(4, 2)));
    }

    #[test]
    fn a_folder_that_is_named_must_be_the_one() {
        let mut status = three();
        status.members.push(member(id(4, 1), false, 1_000, Some(10)));
        let asked = DirectoryId(Uuid::from_u128(9));
        let with = |node| VoterChange::Add { node: BrokerId(node), directory: Some(asked) };
        let gone = |node| VoterChange::Remove { node: BrokerId(node), directory: Some(asked), force: true };
        let other = |node| VoterError::OtherDirectory { node: BrokerId(node), asked, actual: id(0, 1).directory };
        assert_eq!(plan(&status, &with(4)), Err(other(4)));
        assert_eq!(plan(&status, &gone(3)), Err(other(3)));
        assert!(matches!(plan(&status, &with(3)), Err(VoterError::VotesWithOtherFolder { .. })));
    }

    #[test]
    fn a_removal_leaves_a_majority_that_answers_unless_it_is_forced() {
        let mut status = three();
        assert_eq!(plan(&status, &remove(7, true)), Err(VoterError::NotAVoter(BrokerId(7))));
        assert_eq!(plan(&status, &remove(1, false)).unwrap().leaves, Some(id(1, 1)));
        status.members[2].heard = None;
        assert_eq!(ids(&plan(&status, &remove(3, false)).unwrap()), [id(1, 1), id(2, 1)], "the dead one may go");
        let lost = VoterError::WouldLoseMajority { reachable: 1, voters: 2, needed: 2 };
        assert_eq!(plan(&status, &remove(2, false)), Err(lost.clone()));
        assert!(lost.to_string().contains("--force") && !lost.is_transient());
        assert_eq!(ids(&plan(&status, &remove(2, true)).unwrap()), [id(1, 1), id(3, 1)]);
        status.members[1].heard = None;
        let stuck = VoterError::NoMajority { reachable: 1, voters: 3, needed: 2 };
        assert_eq!(plan(&status, &remove(2, true)), Err(stuck), "no force commits without the old majority");
    }

    #[test]
    fn one_change_at_a_time() {
        let mut status = three();
        status.half_way = Some(HalfWay { index: RaftIndex(900), committed: true });
        assert_eq!(plan(&status, &remove(1, true)), Err(VoterError::InProgress));
        assert!(VoterError::InProgress.is_transient());
        assert!(QuorumReport::of(id(1, 1), &status, 0).warning().unwrap().contains("under way"));
    }

    #[test]
    fn the_last_voter_stays() {
        let mut status = three();
        status.members.truncate(1);
        assert_eq!(plan(&status, &remove(1, true)), Err(VoterError::LastVoter(id(1, 1))));
    }

    #[test]
    fn a_lost_folders_vote_goes_to_the_new_one_in_one_step() {
        let mut status = three();
        assert_eq!(plan(&status, &replace(3, false)), Err(VoterError::NoNewFolder(BrokerId(3))));
        // Two folders came since; the one that answers is meant.
        status.members.push(member(id(3, 2), false, 400, None));
        status.members.push(member(id(3, 3), false, 1_000, Some(10)));
        assert_eq!(plan(&status, &replace(3, false)), Err(VoterError::NotLost(id(3, 1))));
        assert_eq!(ids(&plan(&status, &replace(3, true)).unwrap()), [id(1, 1), id(2, 1), id(3, 3)]);
        status.members[2].heard = Some(Duration::from_secs(60));
        let next = plan(&status, &replace(3, false)).unwrap();
        assert_eq!((ids(&next), next.leaves), (vec![id(1, 1), id(2, 1), id(3, 3)], Some(id(3, 1))));
        assert!(next.forget);
        status.members[4].matched = Some(RaftIndex(1));
        assert!(matches!(plan(&status, &replace(3, false)), Err(VoterError::NotCaughtUp { .. })));
    }

    #[test]
    fn even_numbers_are_warned_of() {
        assert_eq!([1, 3, 5].map(even_number_warning), [None, None, None]);
        assert!(even_number_warning(4).unwrap().contains("survive the loss of 1"));
        assert!(even_number_warning(2).unwrap().contains("survive the loss of 0"));
    }
}
