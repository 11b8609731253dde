//! This node as other nodes know it: its Raft identity, its cluster, and the current leader.

use highwater_ids::*;
use highwater_metadata::lineage::Lineage;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::quorum::status::Leadership;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::clock;
use highwater_proto::cluster as proto;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;
use uuid::Uuid;

/// The longest wait for the response to a greeting.
pub(crate) const GREET_TIMEOUT: Duration = Duration::from_secs(1);
/// Callers repeat their calls many times in a second.
const CALL_COUNTS_FOR: Duration = Duration::from_secs(5);

/// The Raft identity, quorum and cluster of this node. Cheap to clone.
#[derive(Clone)]
pub struct ClusterMember {
    pub me: RaftNodeId,
    pub quorum: Quorum,
    pub cluster: ClusterIdentity,
    /// While this node is empty: the address of the last member of a cluster that missed it as a voter, and when.
    caller: Arc<Mutex<Option<(String, Instant)>>>,
}

impl ClusterMember {
    pub fn new(me: RaftNodeId, quorum: Quorum) -> ClusterMember {
        ClusterMember { me, cluster: ClusterIdentity { quorum: quorum.clone() }, quorum, caller: Arc::default() }
    }

    pub(crate) fn note_caller(&self, address: String) {
        if self.caller().is_none() {
            logging::info!(address, "a member of an existing cluster misses this node");
        }
        *self.caller.lock() = Some((address, clock::now()));
    }

    /// Returns the address of a member of an existing cluster that waits for this empty node.
    pub(crate) fn caller(&self) -> Option<String> {
        self.caller.lock().clone().filter(|(_, at)| clock::now() < *at + CALL_COUNTS_FOR).map(|(address, _)| address)
    }

    pub(crate) fn leadership(&self) -> Leadership {
        *self.quorum.leadership().borrow()
    }

    /// The leader and its cluster address, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<(RaftNodeId, String)> {
        let leader = self.leadership().leader?;
        let member = self.quorum.status().members.into_iter().find(|m| m.node == leader)?;
        Some((leader, member.address))
    }

    /// Returns the leader in the form that answers to other nodes carry.
    pub(crate) fn controller_hint(&self) -> Option<proto::Controller> {
        let leader = self.leadership().leader?;
        let address = self.leader().map(|(_, address)| address).unwrap_or_default();
        Some(proto::Controller { node_id: leader.node.0, directory_id: leader.directory.to_string(), address })
    }

    pub(crate) fn not_controller(&self) -> proto::NotController {
        proto::NotController { controller: self.controller_hint() }
    }
}

/// The cluster and history that this node belongs to; unknown until it has formed or joined one. Once known, they never
/// change.
#[derive(Clone)]
pub struct ClusterIdentity {
    quorum: Quorum,
}

impl ClusterIdentity {
    pub(crate) fn known(&self) -> Option<Lineage> {
        self.quorum.lineage()
    }

    /// Returns the id as messages carry it: empty while unknown.
    pub(crate) fn text(&self) -> String {
        self.quorum.lineage_text()
    }

    /// Checks the cluster id of a message that a node without a cluster may send, too.
    pub(crate) fn check_if_given(&self, given: &str) -> Result<(), Status> {
        check_if_given(self.known(), given)
    }

    /// Checks the cluster id of a message between members of one cluster.
    pub(crate) fn check(&self, given: &str) -> Result<(), Status> {
        check(self.known(), given)
    }
}

fn check_if_given(known: Option<Lineage>, given: &str) -> Result<(), Status> {
    match (known, given) {
        (None, _) | (Some(_), "") => Ok(()),
        (Some(mine), given) if mine.to_string() == given => Ok(()),
        (Some(mine), given) => Err(Status::failed_precondition(format!(
            "this node belongs to cluster {mine}, the caller to {given}: a data folder or an address of another \
                 cluster is in use, or one of the two was called lost in a recovery"
        ))),
    }
}

fn check(known: Option<Lineage>, given: &str) -> Result<(), Status> {
    if known.is_none() {
        return Err(Status::unavailable("this node has not joined a cluster yet"));
    }
    if given.is_empty() {
        return Err(Status::failed_precondition("the message carries no cluster id"));
    }
    check_if_given(known, given)
}

/// Parses an id, which messages carry as text. A malformed one is the sender's mistake.
pub(crate) fn parse_uuid(text: &str) -> Result<Uuid, Status> {
    Uuid::parse_str(text).map_err(|_| Status::invalid_argument("an id in the message is not a UUID"))
}

/// As [`parse_uuid`]; empty means none.
pub(crate) fn parse_cluster(text: &str) -> Result<Option<ClusterId>, Status> {
    if text.is_empty() { Ok(None) } else { parse_uuid(text).map(|id| Some(ClusterId(id))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_clusters_message_is_refused() {
        let mine = Lineage { cluster: ClusterId(Uuid::from_u128(1)), recovery: None };
        let recovered = Lineage { recovery: Some(highwater_ids::RecoveryId(Uuid::max())), ..mine };
        let other = Uuid::from_u128(2).to_string();
        assert!(check(None, &mine.to_string()).is_err(), "nothing within a cluster before there is one");
        assert!(check_if_given(None, &other).is_ok() && check_if_given(Some(mine), "").is_ok());
        assert!(check(Some(mine), &mine.to_string()).is_ok());
        assert!(check(Some(mine), &other).is_err() && check(Some(mine), "").is_err());
        assert!(
            check(Some(mine), &recovered.to_string()).is_err() && check(Some(recovered), &mine.to_string()).is_err()
        );
        assert!(check_if_given(Some(mine), &other).is_err());
    }
}
