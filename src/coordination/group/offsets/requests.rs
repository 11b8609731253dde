//! The requests about committed offsets, and the answers to them.

use crate::error::GroupError;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An OffsetCommit or TxnOffsetCommit request, after its topics and metadata were checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetCommit {
    pub group: String,
    /// Empty if the caller is not a member; the generation is −1 then.
    pub member: String,
    pub instance: Option<String>,
    pub generation: i32,
    /// The request has version 9 or above, which carries member epochs. So its sender may be a member of the consumer
    /// protocol (KIP-848).
    pub knows_epochs: bool,
    pub offsets: Vec<OffsetWrite>,
}

impl OffsetCommit {
    /// Tells whether the request names a member. TxnOffsetCommit cannot do that before version 3 (KIP-447).
    pub(crate) fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member.is_empty() || self.instance.is_some()
    }
}

/// One offset to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetWrite {
    pub topic: String,
    pub partition: i32,
    pub committed: Committed,
}

/// A committed offset as the client gave it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    /// The leader epoch that the client gave; −1 if it gave none.
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    /// The coordinator's wall clock at the commit.
    pub commit_ms: i64,
    /// When the offset expires, if the client gave a retention time (OffsetCommit versions 2 to 4). Otherwise
    /// `offsets.retention.minutes` applies.
    pub expire_ms: Option<i64>,
    /// The coordinator sets it in a commit. A fetched offset has none.
    pub stamp: Stamp,
}

/// Tells which records a committed offset is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// `None` below feature level 6, where the stamp is only in memory.
    pub(crate) topic: Option<TopicId>,
    pub(crate) epoch: LeaderEpoch,
}

/// The log starts that stand in for offsets which a group may have lost; `None` where the leader did not respond.
pub type FallbackOffsets = BTreeMap<TopicPartition, Option<Offset>>;

/// The offsets that a fetch asks for: partitions by topic, or `None` for all offsets of the group.
pub type WantedOffsets<'a> = Option<&'a [(String, Vec<i32>)]>;

/// The answer to an offset fetch, by topic and partition; `None` where no offset is committed.
pub type FetchedOffsets = Vec<(String, Vec<(i32, Result<Option<Committed>, GroupError>)>)>;

/// The answer to an offset deletion: results by topic and partition, in the order of the request.
pub type DeletedOffsets = Vec<(String, Vec<(i32, Result<(), GroupError>)>)>;
