//! The errors of the metadata quorum.

use crate::levels::NeedsLevel;
use crate::raft::identity::WrongCluster;
use crate::raft::log_store::LogStoreError;
use crate::raft::snapshot::SnapshotError;
use crate::raft::types::RaftNodeId;
use highwater_ids::*;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// The reason why a command was not committed.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    #[error("{}", not_controller(.0.as_ref()))]
    NotController(Option<RaftNodeId>),
    #[error("the command was not committed within {0:?}; it may still take effect, so check before you repeat it")]
    Unknown(Duration),
    #[error("the request takes {bytes} bytes of metadata, {bound} are allowed; split it into several requests")]
    TooLarge { bytes: u64, bound: usize },
    #[error(transparent)]
    NeedsLevel(#[from] NeedsLevel),
    #[error("the Raft core stopped: {0}")]
    Fatal(String),
}

/// The reason why the members or voters were not changed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    #[error("{}", not_controller(.0.as_ref()))]
    NotController(Option<RaftNodeId>),
    #[error("the cluster has formed already")]
    AlreadyFormed,
    #[error(transparent)]
    WrongCluster(#[from] WrongCluster),
    #[error("{0} is not a member of the quorum; start that node, and it joins by itself")]
    NotAMember(RaftNodeId),
    #[error(
        "{node} has copied the metadata log up to {} of {last}; retry once the node has caught up",
        .matched.unwrap_or_default()
    )]
    NotCaughtUp { node: RaftNodeId, matched: Option<RaftIndex>, last: RaftIndex },
    #[error("another change of the members is under way; retry")]
    InProgress,
    #[error("the change was not committed within {0:?} and may still take effect; look at `highwater quorum describe`")]
    Unknown(Duration),
    #[error("{0}")]
    Refused(String),
    #[error("the Raft core stopped: {0}")]
    Fatal(String),
}

/// The reason why this node cannot take part in the quorum.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{0}")]
    Refused(String),
    #[error("cannot open the metadata folder: {0}")]
    Io(#[from] io::Error),
    #[error("cannot open the metadata log: {0}")]
    Log(#[from] LogStoreError),
    #[error("cannot open the metadata snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    WrongCluster(#[from] WrongCluster),
    #[error(
        "{dir}: {why}. This node may have forgotten votes and metadata that it acknowledged, and must not vote with \
         this folder again. Replace the disk, or move the whole data folder aside, and start the node: it joins empty, \
         under a new identity, and fetches its replicas from their leaders. Its vote follows by itself after a while; \
         `highwater quorum replace {node}` passes it on at once"
    )]
    Lossy { dir: PathBuf, node: BrokerId, why: LogStoreError },
    #[error("Raft did not start: {0}")]
    Raft(String),
}

/// Returns the message of a node that is not the controller. It names the node to ask instead, if that is known.
pub fn not_controller(leader: Option<&RaftNodeId>) -> String {
    match leader {
        Some(leader) => format!("this node is not the controller; ask node {}, or retry in a moment", leader.node),
        None => "this node is not the controller, and no other one is known; retry in a moment".to_string(),
    }
}
