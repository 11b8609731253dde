//! Decides what a node without metadata does: join a cluster, initialize one, or wait. Pure.

use highwater_ids::*;
use highwater_metadata::raft::types::RaftNodeId;
use std::collections::BTreeMap;

/// The state of a listed controller, by its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerState {
    /// No valid answer, with the reason.
    Silent(String),
    Empty(DirectoryId),
    /// The node is empty, and the member of a cluster at this address misses it as a voter.
    Called(String),
    /// The node is empty, and its configuration says that the cluster exists.
    Joining,
    /// The node holds metadata. The cluster id is `None` until the first commit.
    Member(Option<ClusterId>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Ask these nodes, in this order, to join.
    Join(Vec<BrokerId>),
    /// Ask the node at this address to join.
    JoinCaller(String),
    Initialize(Vec<RaftNodeId>),
    Wait(String),
    /// The configuration of this node id says that the cluster exists, and no member of it is found.
    AwaitExisting(BrokerId),
    Conflict(String),
}

impl Decision {
    /// Returns the addresses to ask for a join, given those of the listed controllers.
    pub(crate) fn addresses(&self, listed: &BTreeMap<BrokerId, String>) -> Vec<String> {
        match self {
            Decision::Join(members) => members.iter().filter_map(|id| listed.get(id)).cloned().collect(),
            Decision::JoinCaller(address) => vec![address.clone()],
            Decision::Initialize(_) | Decision::Wait(_) | Decision::AwaitExisting(_) | Decision::Conflict(_) => {
                Vec::new()
            }
        }
    }
}

/// Decides for a node whose folder has no metadata. `peers` holds every listed controller except this node.
///
/// Two nodes never initialize two clusters. Only the lowest listed id does so, and only while *every* listed controller
/// answers that it is empty. A controller that is down could hold the cluster, so the others wait for it.
pub(crate) fn decide(me: RaftNodeId, listed: bool, peers: &BTreeMap<BrokerId, PeerState>) -> Decision {
    let mut clusters: Vec<ClusterId> = peers
        .values()
        .filter_map(|state| match state {
            PeerState::Member(cluster) => *cluster,
            _ => None,
        })
        .collect();
    clusters.sort();
    clusters.dedup();
    if clusters.len() > 1 {
        let all: Vec<String> = clusters.iter().map(ToString::to_string).collect();
        return Decision::Conflict(all.join(", "));
    }
    let members: Vec<BrokerId> =
        peers.iter().filter(|(_, state)| matches!(state, PeerState::Member(_))).map(|(id, _)| *id).collect();
    if !members.is_empty() {
        return Decision::Join(members);
    }
    if let Some(PeerState::Called(caller)) = peers.values().find(|state| matches!(state, PeerState::Called(_))) {
        return Decision::JoinCaller(caller.clone());
    }
    if let Some((id, _)) = peers.iter().find(|(_, state)| **state == PeerState::Joining) {
        return Decision::AwaitExisting(*id);
    }
    let silent: Vec<String> = peers
        .iter()
        .filter_map(|(id, state)| match state {
            PeerState::Silent(why) => Some(format!("{id} ({why})")),
            _ => None,
        })
        .collect();
    if !silent.is_empty() {
        return Decision::Wait(format!("waiting for controllers {}", silent.join(", ")));
    }
    let lowest = peers.keys().next().copied();
    match lowest {
        _ if !listed => Decision::Wait("waiting for the listed controllers to form the cluster".to_string()),
        Some(lowest) if lowest < me.node => {
            Decision::Wait(format!("waiting for controller {lowest}, the lowest id, to form the cluster"))
        }
        _ => {
            let others = peers.iter().filter_map(|(id, state)| match state {
                PeerState::Empty(directory) => Some(RaftNodeId { node: *id, directory: *directory }),
                _ => None,
            });
            Decision::Initialize(std::iter::once(me).chain(others).collect())
        }
    }
}

/// Decides for a node whose configuration says that its cluster exists. With `named`, only members of that cluster count.
pub(crate) fn decide_existing(
    me: RaftNodeId,
    named: Option<ClusterId>,
    mut peers: BTreeMap<BrokerId, PeerState>,
) -> Decision {
    peers.retain(|_, state| named.is_none() || *state == PeerState::Member(named));
    match decide(me, false, &peers) {
        found @ (Decision::Join(_) | Decision::JoinCaller(_) | Decision::Conflict(_)) => found,
        Decision::Initialize(_) | Decision::Wait(_) | Decision::AwaitExisting(_) => Decision::AwaitExisting(me.node),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn id(node: i32) -> RaftNodeId {
        RaftNodeId {
            node: BrokerId(node),
            directory: DirectoryId(Uuid::from_u128(100 + u128::from(node.unsigned_abs()))),
        }
    }

    fn empty(node: i32) -> (BrokerId, PeerState) {
        (BrokerId(node), PeerState::Empty(id(node).directory))
    }

    fn silent(node: i32) -> (BrokerId, PeerState) {
        (BrokerId(node), PeerState::Silent("refused".into()))
    }

    fn member(node: i32, cluster: u128) -> (BrokerId, PeerState) {
        (BrokerId(node), PeerState::Member(Some(ClusterId(Uuid::from_u128(cluster)))))
    }

    fn peers<const N: usize>(states: [(BrokerId, PeerState); N]) -> BTreeMap<BrokerId, PeerState> {
        BTreeMap::from(states)
    }

    #[test]
    fn the_lowest_initializes_once_all_are_there_and_empty() {
        let all = vec![id(1), id(2), id(3)];
        assert_eq!(decide(id(1), true, &peers([empty(2), empty(3)])), Decision::Initialize(all));
        assert!(matches!(decide(id(2), true, &peers([empty(1), empty(3)])), Decision::Wait(_)));
        assert!(matches!(decide(id(1), true, &peers([empty(2), silent(3)])), Decision::Wait(_)));
        assert_eq!(decide(id(1), true, &peers([])), Decision::Initialize(vec![id(1)]), "a cluster of one");
    }

    #[test]
    fn a_node_that_finds_a_cluster_joins_it() {
        let seen = peers([empty(2), member(3, 7)]);
        assert_eq!(decide(id(1), true, &seen), Decision::Join(vec![BrokerId(3)]), "even the lowest, wiped");
        assert_eq!(decide(id(9), false, &peers([silent(1), member(2, 7)])), Decision::Join(vec![BrokerId(2)]));
        let forming = peers([(BrokerId(1), PeerState::Member(None)), empty(3)]);
        assert_eq!(decide(id(2), true, &forming), Decision::Join(vec![BrokerId(1)]));
    }

    #[test]
    fn one_controller_that_knows_of_the_cluster_prevents_a_new_one() {
        let waits_for = |node| Decision::AwaitExisting(BrokerId(node));
        assert_eq!(decide(id(1), true, &peers([empty(2), (BrokerId(3), PeerState::Joining)])), waits_for(3));
        assert_eq!(decide_existing(id(1), None, peers([])), waits_for(1));
        let named = Some(ClusterId(Uuid::from_u128(7)));
        assert_eq!(decide_existing(id(1), named, peers([empty(2), member(3, 8)])), waits_for(1));
        assert_eq!(
            decide_existing(id(1), named, peers([member(2, 7), member(3, 8)])),
            Decision::Join(vec![BrokerId(2)])
        );
    }

    #[test]
    fn a_broker_never_initializes_and_two_clusters_are_a_conflict() {
        assert!(matches!(decide(id(0), false, &peers([empty(1), empty(2)])), Decision::Wait(_)));
        assert!(matches!(decide(id(1), true, &peers([member(2, 7), member(3, 8)])), Decision::Conflict(_)));
    }

    #[test]
    fn every_assignment_of_states_forms_one_cluster_at_most() {
        // Three empty controllers that see each other in any mixture: at most one of them initializes.
        for mask in 0..64u32 {
            let sees = |me: i32, other: i32| mask >> ((me - 1) * 2 + i32::from(other > 6 - me - other)) & 1 == 1;
            let initializers = (1..=3)
                .filter(|me| {
                    let view = (1..=3)
                        .filter(|other| other != me)
                        .map(|other| if sees(*me, other) { empty(other) } else { silent(other) })
                        .collect();
                    matches!(decide(id(*me), true, &view), Decision::Initialize(_))
                })
                .count();
            assert!(initializers <= 1, "mask {mask:b}");
        }
    }
}
