//! Maintains the members of the metadata quorum while this node is the controller: finishes changes of the voters,
//! removes learners that are gone, and gives a wiped controller its vote back.

use super::handover::Handover;
use super::node::ClusterMember;
use super::recovery::votes;
use highwater_client::peers::{self, is_from};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::status::{QuorumMember, QuorumStatus};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::rules::is_caught_up;
use highwater_platform::stop::stopped;
use highwater_proto::cluster::DescribeAnswer;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// Interval at which the controller looks for wiped voters.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Looks in a row that must find a voter wiped before it is replaced.
const LOOKS_IN_A_ROW: u32 = 3;
/// Time after which the new folder of a wiped controller votes, once it has caught up.
pub(crate) const REPLACED_AFTER: Duration = LOOK_EVERY.saturating_mul(LOOKS_IN_A_ROW);

/// Maintains the membership while this node is the controller. Finishes a change that an earlier controller began,
/// hands over if this node should not lead, and gives the vote of a wiped controller to its new folder once that has
/// caught up.
///
/// The controller may move a vote without the operator, for these reasons:
/// - It goes through joint consensus, which needs a majority of the *old* voters. So it cannot take effect where the
///   remaining voters could not have committed anything anyway.
/// - The new folder holds the committed log before it votes: a learner must be within `LEARNER_LAG_MAX` entries of the
///   end, and Raft counts a voter for an entry only once it holds the log up to there.
/// - The new folder never voted before, so no vote is given twice.
/// - The old folder counts as gone only while its node answers with the new one, and nothing answers with the old one.
///   If it comes back, it is a learner and has no vote.
pub(crate) async fn run(node: ClusterMember, mut handover: Handover, mut stop: watch::Receiver<bool>) {
    let mut seen = BTreeMap::<(RaftNodeId, RaftNodeId, bool), u32>::new();
    let mut half_way = None;
    let mut tick = tokio::time::interval(LOOK_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stopped(&mut stop) => return,
            _ = tick.tick() => {}
        }
        if !node.leadership().is_controller {
            seen.clear();
            half_way = None;
            continue;
        }
        let before = std::mem::replace(&mut half_way, node.quorum.status().half_way.filter(|step| step.committed));
        if half_way.is_some() {
            if half_way == before {
                finish_change(&node).await;
            }
            continue;
        }
        if handover.look(&node).await {
            continue;
        }
        votes::restore(&node).await;
        let status = node.quorum.status();
        let forgotten = match status.half_way {
            None => superseded_learners(&status.members, &node.quorum.image()),
            Some(_) => Vec::new(),
        };
        for old in forgotten {
            forget(&node, old).await;
        }
        let mut still = BTreeMap::new();
        let status = node.quorum.status();
        for (old, new) in replacements(&status).into_iter().chain(former_voters(&status)) {
            let at_new = peers::describe(node.quorum.connector(), &new.address, node.cluster.text()).await.ok();
            let at_old = match peers::describe(node.quorum.connector(), &old.address, node.cluster.text()).await {
                Err(status) if peers::is_own_shortage(&status) => continue,
                described => described.ok(),
            };
            if is_replaced(old.node, new.node, at_new.as_ref(), at_old.as_ref()) {
                let pair = (old.node, new.node, old.voter);
                still.insert(pair, seen.get(&pair).copied().unwrap_or(0) + 1);
            }
        }
        seen = still;
        for ((old, new, old_votes), _) in seen.iter().filter(|(_, count)| **count >= LOOKS_IN_A_ROW) {
            if !old_votes {
                forget(&node, *old).await;
                continue;
            }
            logging::warn!(%old, %new, "a controller's data folder was wiped; moving its vote to the new folder");
            if let Err(error) = node.quorum.replace_voter(*old, *new).await {
                logging::warn!(%old, %new, %error, "could not replace the voter; will try again");
            }
        }
    }
}

async fn forget(node: &ClusterMember, old: RaftNodeId) {
    match node.quorum.remove_learner(old).await {
        Ok(()) => logging::info!(%old, "removed a learner, because its node has another data folder now"),
        Err(error) => logging::warn!(%old, %error, "cannot remove a learner whose data folder is lost; will try again"),
    }
}

/// Returns learners whose node runs with another folder that is a member. They are left over from a join that did not
/// remove them. A fenced broker proves nothing, because a new folder that has just joined is not registered yet, and
/// the lost one still is.
fn superseded_learners(members: &[QuorumMember], image: &Image) -> Vec<RaftNodeId> {
    let in_use = |node: BrokerId| image.brokers.get(&node).filter(|b| !b.fenced).map(|b| b.registration.directory);
    let is_member = |node, directory| members.iter().any(|m| m.node == RaftNodeId { node, directory });
    let learners = members.iter().filter(|m| !m.voter).map(|m| m.node);
    let is_superseded = |id: &RaftNodeId| {
        in_use(id.node).is_some_and(|directory| directory != id.directory && is_member(id.node, directory))
    };
    learners.filter(is_superseded).collect()
}

/// Returns the voters that a caught-up learner of the same node id could replace, each with that learner.
fn replacements(status: &QuorumStatus) -> Vec<(QuorumMember, QuorumMember)> {
    let learners = status.members.iter().filter(|m| !m.voter && is_caught_up(status, m));
    learners
        .filter_map(|learner| {
            let same_node = |m: &&QuorumMember| m.voter && m.node.node == learner.node.node;
            let voter = status.members.iter().find(same_node)?;
            Some((voter.clone(), learner.clone()))
        })
        .collect()
}

/// Returns the learners whose node votes with another folder, each with that voter. An interrupted move of a vote
/// leaves such a learner, and a node that is no broker has no registration to show it.
///
/// A learner at another address that has copied entries from this controller is left out. It may be the voter's
/// replacement, which is only silent for a while.
fn former_voters(status: &QuorumStatus) -> Vec<(QuorumMember, QuorumMember)> {
    let voter_of = |node| status.members.iter().find(|m| m.voter && m.node.node == node);
    let learners = status.members.iter().filter(|m| !m.voter && status.half_way.is_none());
    let pairs = learners.filter_map(|learner| Some((learner.clone(), voter_of(learner.node.node)?.clone())));
    pairs.filter(|(learner, voter)| learner.matched.is_none() || learner.address == voter.address).collect()
}

/// Tells whether a folder has been replaced: the new one answers at its address, and the old one does not at its own.
fn is_replaced(
    old: RaftNodeId,
    new: RaftNodeId,
    at_new: Option<&DescribeAnswer>,
    at_old: Option<&DescribeAnswer>,
) -> bool {
    at_new.is_some_and(|answer| is_from(answer, new)) && !at_old.is_some_and(|answer| is_from(answer, old))
}

/// Finishes a change of voters whose second step is missing, because the controller that began it is gone.
async fn finish_change(node: &ClusterMember) {
    match node.quorum.finish_change().await {
        Ok(()) => logging::info!("finished a change of the voters that an earlier controller had begun"),
        Err(error) => logging::warn!(%error, "could not finish a change of the voters; will try again"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, member, registered};

    fn answer(id: RaftNodeId) -> DescribeAnswer {
        DescribeAnswer { node_id: id.node.0, directory_id: id.directory.to_string(), ..Default::default() }
    }

    #[test]
    fn a_wiped_voter_is_replaced_only_by_its_caught_up_new_folder() {
        let mut status = QuorumStatus { last_log_index: RaftIndex(1_000), ..Default::default() };
        status.members =
            vec![member(id(1, 1), true, 1_000), member(id(2, 2), true, 500), member(id(3, 3), true, 1_000)];
        status.members.push(member(id(2, 22), false, 800));
        status.members.push(member(id(4, 4), false, 1_000));
        assert!(replacements(&status).is_empty(), "still far behind; node 4 is only a broker");
        status.members[3].matched = Some(RaftIndex(950));
        let found = replacements(&status);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].0.node, found[0].1.node), (id(2, 2), id(2, 22)));
    }

    #[test]
    fn only_a_learner_whose_node_votes_may_be_a_former_voter() {
        let members = vec![member(id(2, 22), true, 5), member(id(2, 2), false, 0), member(id(4, 4), false, 0)];
        let found = former_voters(&QuorumStatus { members, ..Default::default() });
        assert_eq!(Vec::from_iter(found.iter().map(|(old, new)| (old.node, new.node))), [(id(2, 2), id(2, 22))]);
    }

    #[test]
    fn a_replacement_that_waits_at_another_address_is_no_former_voter() {
        let learner = QuorumMember { address: "other:9093".into(), ..member(id(2, 22), false, 5) };
        let mut status = QuorumStatus { members: vec![member(id(2, 2), true, 5), learner], ..Default::default() };
        assert!(former_voters(&status).is_empty());
        status.members[1].matched = None;
        assert_eq!(former_voters(&status).len(), 1, "this controller has never heard of it");
    }

    #[test]
    fn the_old_folder_must_be_silent_and_the_new_one_must_answer() {
        let (old, new) = (id(2, 2), id(2, 22));
        let (as_old, as_new) = (answer(old), answer(new));
        assert!(is_replaced(old, new, Some(&as_new), Some(&as_new)), "one address, new folder");
        assert!(is_replaced(old, new, Some(&as_new), None));
        assert!(!is_replaced(old, new, Some(&as_new), Some(&as_old)), "the old one lives at its own address");
        assert!(!is_replaced(old, new, Some(&as_old), Some(&as_old)), "the old folder is back");
        assert!(!is_replaced(old, new, None, None), "a node that is away keeps its vote");
    }

    #[test]
    fn a_learner_whose_node_has_another_folder_is_forgotten() {
        let members = [
            member(id(1, 1), true, 5),
            member(id(2, 2), false, 5),
            member(id(2, 22), false, 5),
            member(id(3, 3), true, 5),
            member(id(3, 33), false, 5),
        ];
        let mut image = Image::default();
        assert!(superseded_learners(&members, &image).is_empty(), "nobody is registered");
        let mut register = |node: i32, directory: u128, fenced: bool| {
            image.brokers.insert(BrokerId(node), registered(id(node, directory), fenced));
            superseded_learners(&members, &image)
        };
        assert!(register(3, 3, true).is_empty(), "the new one has joined and is not registered yet");
        assert!(register(3, 33, true).is_empty() && register(3, 33, false).is_empty(), "a voter is replaced instead");
        assert!(register(2, 2, true).is_empty() && register(2, 22, true).is_empty(), "nobody runs");
        assert_eq!(register(2, 22, false), [id(2, 2)]);
        assert_eq!(register(2, 9, false), [], "its node runs with a folder that is no member");
    }
}
