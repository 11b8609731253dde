//! The controller's side of a join: admits nodes as learners of the metadata log, and follows members that move.

use super::node::{ClusterMember, parse_uuid};
use super::sessions::Sessions;
use highwater_client::peers::{self, is_from};
use highwater_controller::controller::Controller;
use highwater_controller::error::{ControllerError, PROPOSE_TIMEOUT};
use highwater_ids::*;
use highwater_metadata::command::BrokerRegistration;
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::Feature;
use highwater_metadata::quorum::error::MembershipError;
use highwater_metadata::quorum::status::QuorumMember;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::address::host_and_port;
use highwater_proto::cluster::join_answer::Outcome;
use highwater_proto::cluster::{JoinAnswer, JoinRequest};
use highwater_proto::metadata::AwaitVoters;
use highwater_proto::metadata::change::Kind;
use highwater_wire::grpc_error;
use tonic::Status;

/// Admits a node as a learner, or updates the address of a member. Safe to repeat.
pub(crate) async fn join(
    node: &ClusterMember,
    (controller, sessions): (&Controller, &Sessions),
    request: JoinRequest,
) -> Result<JoinAnswer, Status> {
    let joiner =
        RaftNodeId { node: BrokerId(request.node_id), directory: DirectoryId(parse_uuid(&request.directory_id)?) };
    // Read the earlier folders of this node id before anything changes.
    let (lost_voter, lost_broker) = lost_folders(&node.quorum.status().members, &node.quorum.image(), joiner);
    let text = |directory: Option<DirectoryId>| directory.map(|id| id.to_string()).unwrap_or_default();
    let outcome = match controller.admit_release(joiner.node, request.levels).await {
        Ok(_level_stays) => admit(node, (controller, sessions), request, joiner).await?,
        Err(ControllerError::NotController(_)) => Outcome::NotController(node.not_controller()),
        Err(error) => Outcome::Refused(error.to_string()),
    };
    Ok(JoinAnswer {
        cluster_id: node.cluster.text(),
        outcome: Some(outcome),
        lost_voter_directory: text(lost_voter),
        lost_broker_directory: text(lost_broker),
    })
}

/// Admits a broker as a learner again if it was removed while its process was paused or cut off. Such a process only
/// registers again, and does not ask to join.
pub(crate) async fn readmit(node: &ClusterMember, registration: &BrokerRegistration) -> Result<(), MembershipError> {
    if node.quorum.status().members.iter().any(|m| m.node.node == registration.broker) {
        return Ok(());
    }
    let member = RaftNodeId { node: registration.broker, directory: registration.directory };
    let endpoint = &registration.cluster_endpoint;
    node.quorum.add_learner(member, host_and_port(&endpoint.host, endpoint.port)).await
}

/// Returns the other folder with which the joiner's node id votes, and the one with which its broker was last
/// registered.
fn lost_folders(
    members: &[QuorumMember],
    image: &Image,
    joiner: RaftNodeId,
) -> (Option<DirectoryId>, Option<DirectoryId>) {
    let other = |directory: &DirectoryId| *directory != joiner.directory;
    let voter = members.iter().filter(|m| m.voter && m.node.node == joiner.node).map(|m| m.node.directory);
    let broker = image.brokers.get(&joiner.node).map(|b| b.registration.directory);
    (voter.into_iter().find(other), broker.filter(other))
}

async fn admit(
    node: &ClusterMember,
    (controller, sessions): (&Controller, &Sessions),
    request: JoinRequest,
    joiner: RaftNodeId,
) -> Result<Outcome, Status> {
    if !node.leadership().is_controller {
        return Ok(Outcome::NotController(node.not_controller()));
    }
    let answers = sessions.answers(joiner.node).await;
    let members = node.quorum.status().members;
    let admission = check_join(&members, &node.quorum.image(), joiner, answers);
    // The majority may need a member that has moved, so its address is changed without this proof.
    let has_moved = members.iter().any(|m| m.node == joiner && m.address != request.address);
    if !has_moved && !matches!(admission, Admission::Refused(_)) && !can_commit(node, controller).await {
        return Ok(Outcome::NotController(node.not_controller()));
    }
    match admission {
        Admission::Member => return update_address(node, &members, joiner, request.address).await,
        Admission::Refused(why) => return Ok(Outcome::Refused(why)),
        Admission::New => {}
    }
    let nodes = listed_voters(&controller.config.controllers, &members, &node.quorum.image());
    if request.cluster_id.is_empty() && nodes.contains(&joiner.node.0) {
        let noted = node.quorum.propose(Kind::AwaitVoters(AwaitVoters { nodes }).into(), PROPOSE_TIMEOUT).await;
        noted.map_err(|error| Status::unavailable(format!("cannot note the node as a voter: {error}")))?;
    }
    match node.quorum.add_learner(joiner, request.address.clone()).await {
        Ok(()) => {
            logging::info!(node = %joiner, address = request.address, "joined as a learner");
            forget_wiped_learners(node, &members, joiner).await;
            Ok(Outcome::Joined(true))
        }
        Err(error) if !node.leadership().is_controller => {
            logging::info!(node = %joiner, %error, "lost the leadership while a node joined");
            Ok(Outcome::NotController(node.not_controller()))
        }
        Err(error) => Err(Status::unavailable(format!("cannot add the node: {error}; it will ask again"))),
    }
}

/// Commits a barrier, and with it the members that this node shows. Without a majority a controller would admit nodes by
/// entries that never count, and those nodes would take it for a working one.
async fn can_commit(node: &ClusterMember, controller: &Controller) -> bool {
    node.quorum.stale_ms().is_none() && controller.handle(Intent::Barrier).await.is_ok()
}

/// Returns the other listed controllers, if a single node has got that list only after it had formed its cluster.
fn listed_voters(listed: &[(BrokerId, String)], members: &[QuorumMember], image: &Image) -> Vec<i32> {
    let voters = Vec::from_iter(members.iter().filter(|m| m.voter).map(|m| m.node.node));
    let is_known = |id: &BrokerId| members.iter().any(|m| m.node.node == *id) || image.brokers.contains_key(id);
    let (known, others): (Vec<BrokerId>, Vec<BrokerId>) = listed.iter().map(|(id, _)| *id).partition(is_known);
    let was_single = voters.len() == 1 && known == voters && image.last_recovery().is_none();
    others.into_iter().filter(|_| was_single && image.allows(Feature::ListedVoters)).map(|id| id.0).collect()
}

/// Updates the address of a member that has moved, once it answers there.
async fn update_address(
    node: &ClusterMember,
    members: &[QuorumMember],
    member: RaftNodeId,
    address: String,
) -> Result<Outcome, Status> {
    if address.is_empty() || members.iter().any(|m| m.node == member && m.address == address) {
        return Ok(Outcome::Joined(true));
    }
    let answer = peers::describe(node.quorum.connector(), &address, node.cluster.text()).await;
    if !answer.as_ref().is_ok_and(|answer| is_from(answer, member)) {
        let why =
            answer.map_or_else(|status| grpc_error::reason(&status), |_| "another node answers there".to_string());
        return Ok(Outcome::Refused(format!(
            "the controller does not reach {member} at {address} ({why}): correct the advertised address of its \
             cluster listener"
        )));
    }
    match node.quorum.set_address(member, address.clone()).await {
        Ok(()) => {
            logging::info!(node = %member, address, "a member is reached at another address from now on");
            Ok(Outcome::Joined(true))
        }
        Err(error) => {
            Err(Status::unavailable(format!("cannot store the node's new address: {error}; it will ask again")))
        }
    }
}

/// Removes learners that are older folders of the joiner's node id. These folders are wiped, so nothing follows the log
/// for them.
async fn forget_wiped_learners(node: &ClusterMember, members: &[QuorumMember], joiner: RaftNodeId) {
    let wiped = members.iter().filter(|m| !m.voter && m.node.node == joiner.node && m.node != joiner);
    for old in wiped {
        if let Err(error) = node.quorum.remove_learner(old.node).await {
            logging::warn!(old = %old.node, %error, "cannot remove a learner whose data folder was wiped");
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Member,
    New,
    Refused(String),
}

/// Decides on a join. One node id has one data folder, so a second folder is admitted only once the process of the
/// first is gone. `answers` tells whether that process still answers, fenced or not.
fn check_join(members: &[QuorumMember], image: &Image, joiner: RaftNodeId, answers: bool) -> Admission {
    if members.iter().any(|m| m.node == joiner) {
        return Admission::Member;
    }
    let other = image.brokers.get(&joiner.node).filter(|b| b.registration.directory != joiner.directory);
    match other.filter(|broker| !broker.fenced || answers) {
        Some(broker) => Admission::Refused(format!(
            "node {} runs already with data folder {}: give this node a node.id of its own, or stop the other one (if \
             that folder was lost, its process is fenced in a moment, and this one is admitted)",
            joiner.node, broker.registration.directory
        )),
        None => Admission::New,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, member, registered};

    #[test]
    fn a_joiner_is_told_of_other_folders_of_its_id_only() {
        let members = vec![member(id(2, 2), true, 5), member(id(2, 22), false, 5), member(id(3, 3), true, 5)];
        let image = Image::default();
        assert_eq!(lost_folders(&members, &image, id(2, 22)), (Some(id(2, 2).directory), None));
        assert_eq!(lost_folders(&members, &image, id(2, 2)), (None, None), "its own folder votes");
        assert_eq!(lost_folders(&members, &image, id(4, 4)), (None, None));
    }

    #[test]
    fn joining_twice_is_joining_once() {
        let members = vec![member(id(1, 1), true, 5)];
        assert_eq!(check_join(&members, &Image::default(), id(1, 1), false), Admission::Member);
        assert_eq!(check_join(&members, &Image::default(), id(1, 9), false), Admission::New);
    }

    #[test]
    fn a_second_folder_waits_until_the_process_of_the_first_is_gone() {
        let join = |fenced, answers, directory| {
            let mut image = Image::default();
            image.brokers.insert(BrokerId(4), registered(id(4, 4), fenced));
            check_join(&[], &image, id(4, directory), answers)
        };
        assert!(matches!(join(false, true, 44), Admission::Refused(_)));
        assert!(matches!(join(false, false, 44), Admission::Refused(_)), "to be fenced in a moment");
        assert!(matches!(join(true, true, 44), Admission::Refused(_)), "it recovers its logs");
        assert_eq!(join(true, false, 44), Admission::New);
        assert_eq!(join(true, true, 4), Admission::New, "the process itself, which was forgotten as a member");
    }
}
