//! The request to change the voters of the metadata quorum, and its answers.

use crate::raft::types::RaftNodeId;
use highwater_ids::*;
use serde::{Deserialize, Serialize};

/// A change of the voters, as an operator asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoterChange {
    /// Gives a vote to a member that only follows the log. `directory`: only if it has that data folder.
    Add { node: BrokerId, directory: Option<DirectoryId> },
    /// Takes a voter's vote away. The node then only follows the log, or is forgotten if it hosts no broker. `force`:
    /// even if no majority of the remaining voters answers. Also forgets a learner that is gone.
    Remove { node: BrokerId, directory: Option<DirectoryId>, force: bool },
    /// Passes the vote of a node whose data folder is lost to its new folder, in one step. `force`: even if the old
    /// folder still answers.
    ReplaceLost { node: BrokerId, force: bool },
}

/// The voters after a change, and a warning for the operator if there is one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterOutcome {
    pub voters: Vec<RaftNodeId>,
    pub warning: Option<String>,
}

/// Why a change was not made. Nothing has changed, except that after `Unknown` it may still.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum VoterError {
    #[error("{0} votes already")]
    AlreadyVotes(RaftNodeId),
    #[error(
        "node {node} votes already, with data folder {voting}; if that folder is lost, `highwater quorum replace \
         {node}` gives its vote to the new one"
    )]
    VotesWithOtherFolder { node: BrokerId, voting: DirectoryId },
    #[error(
        "node {0} is not a voter. To take a member without a vote out of the cluster, stop it and run `highwater \
         broker remove {0}`"
    )]
    NotAVoter(BrokerId),
    #[error("node {node} has data folder {actual}, not {asked}")]
    OtherDirectory { node: BrokerId, asked: DirectoryId, actual: DirectoryId },
    #[error(
        "node {0} is not a member of the cluster: list the cluster's nodes in its `controllers` and start it. It joins \
         by itself, and then you can add it"
    )]
    NotAMember(BrokerId),
    #[error("{0} does not answer the controller; start it, or look at its log and its cluster address")]
    Unreachable(RaftNodeId),
    #[error("{node} has copied the metadata log up to {matched} of {last}; retry once the node has caught up")]
    NotCaughtUp { node: RaftNodeId, matched: RaftIndex, last: RaftIndex },
    #[error("{0} is the only voter: add another one first")]
    LastVoter(RaftNodeId),
    #[error(
        "{voters} voters would remain, only {reachable} of them answer, and {needed} are needed: the metadata could \
         not change until another one is back. Start the missing voters first, or give --force"
    )]
    WouldLoseMajority { reachable: usize, voters: usize, needed: usize },
    #[error("only {reachable} of {voters} voters answer, and a change needs {needed} of them: start another one first")]
    NoMajority { reachable: usize, voters: usize, needed: usize },
    #[error(
        "node {0} has no new data folder: start it with an empty one, it joins by itself, and ask again; or, if it is \
         to stay away, `highwater quorum remove {0}`"
    )]
    NoNewFolder(BrokerId),
    #[error(
        "{0} still answers, so its data folder is not lost. If two processes run as this node, stop the wrong one; or \
         give --force"
    )]
    NotLost(RaftNodeId),
    #[error(
        "another change of the voters is under way. It needs a majority of the old voters and one of the new voters; \
         retry"
    )]
    InProgress,
    #[error("the change was not committed in time and may still take effect; look at `highwater quorum describe`")]
    Unknown,
    #[error("{0}")]
    Refused(String),
}

impl VoterError {
    /// Whether the same change may succeed in a moment. Nothing has changed so far.
    pub(crate) fn is_transient(&self) -> bool {
        use VoterError::{InProgress, NotCaughtUp, NotLost, Unreachable};
        // `NotLost` is passing because a folder that was lost just now has also answered just now.
        matches!(self, NotCaughtUp { .. } | Unreachable(_) | NotLost(_) | InProgress)
    }
}
