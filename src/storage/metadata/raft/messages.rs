//! The Raft messages between nodes, besides the two that are openraft's own: `AppendEntriesRequest` and `VoteResponse`.
//!
//! The encoding has no names, so the order of fields and variants must stay. `tests/released` checks it.

use super::types::{LogId, Membership, SnapshotMeta, Vote};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendEntriesResponse {
    Success,
    /// The follower holds the entries up to this one. No node sends this.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry before the request's first one.
    Conflict,
    HigherVote(Vote),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct VoteRequest {
    pub(super) vote: Vote,
    pub(super) last_log_id: Option<LogId>,
}

/// The metadata of a snapshot, in its file and in its pieces.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "SnapshotMeta")]
pub(super) struct NamedMeta {
    last_log_id: Option<LogId>,
    last_membership: Membership,
    /// Keeps the pieces of different snapshots apart.
    pub snapshot_id: String,
}

impl NamedMeta {
    pub(super) fn new(meta: &SnapshotMeta, body_crc: u64) -> NamedMeta {
        let SnapshotMeta { last_log_id, last_membership } = meta.clone();
        NamedMeta { last_log_id, last_membership, snapshot_id: format!("{body_crc:016x}") }
    }

    pub(super) fn into_meta(self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last_log_id, last_membership: self.last_membership }
    }
}

/// One piece of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub struct InstallSnapshotRequest {
    pub(super) vote: Vote,
    pub(super) meta: NamedMeta,
    pub(super) offset: u64,
    pub(super) data: Vec<u8>,
    pub(super) done: bool,
}

pub type PieceOutcome = Result<InstallSnapshotResponse, InstallSnapshotError>;

#[derive(Debug, Serialize, Deserialize)]
pub struct InstallSnapshotResponse {
    pub(super) vote: Vote,
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum InstallSnapshotError {
    #[error("the follower lacks an earlier piece of the snapshot")]
    SnapshotMismatch(SnapshotMismatch),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotMismatch {
    pub(super) expect: SnapshotSegmentId,
    pub(super) got: SnapshotSegmentId,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotSegmentId {
    pub id: String,
    pub offset: u64,
}
