//! One member of a group, as its coordinator holds it.

use super::sizes::member_bytes;
use crate::draft::Draft;
use crate::effect::Ticket;
use crate::timers::{Millis, to_millis};
use bytes::Bytes;
use highwater_metadata::group_change::{BlobId, ClassicMember, GroupMember};

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout: Millis,
    pub rebalance_timeout: Millis,
    /// The member's protocols, in its order of preference. Their metadata is in the group's draft.
    pub protocols: Vec<(String, BlobId)>,
    /// The member's assignment, as it was last committed.
    pub assignment: Bytes,
    /// When the member's session ends. For a new member, when its parked join ends.
    pub session_deadline: Millis,
    /// The member's parked JoinGroup request.
    pub joining: Option<Ticket>,
    /// The member's parked SyncGroup request.
    pub syncing: Option<Ticket>,
    /// The member's first join is parked. Its client may be gone without knowing its id, while the others wait for it.
    pub is_new: bool,
    pub skip_assignment_supported: bool,
}

impl Member {
    pub(crate) fn restore(stored: &ClassicMember, now: Millis) -> Member {
        let session_timeout = to_millis(stored.session_timeout_ms);
        Member {
            instance: stored.instance_id.clone(),
            client_id: stored.client_id.clone(),
            client_host: stored.client_host.clone(),
            session_timeout,
            rebalance_timeout: to_millis(stored.rebalance_timeout_ms),
            protocols: stored.protocols.clone(),
            assignment: stored.assignment.clone(),
            session_deadline: now + session_timeout,
            joining: None,
            syncing: None,
            is_new: false,
            skip_assignment_supported: false,
        }
    }

    pub(crate) fn stored(&self, assignment: Bytes) -> GroupMember {
        GroupMember::Classic(ClassicMember {
            instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout_ms: i32::try_from(self.session_timeout).unwrap_or(i32::MAX),
            rebalance_timeout_ms: i32::try_from(self.rebalance_timeout).unwrap_or(i32::MAX),
            protocols: self.protocols.clone(),
            assignment,
        })
    }

    /// Returns when the member's session ends. It does not end while a request of the member is parked, because the
    /// client is waiting for the answer. A new member is the exception: its first join is parked for a limited time.
    pub(crate) fn expires_at(&self) -> Option<Millis> {
        let is_there = !self.is_new && (self.joining.is_some() || self.syncing.is_some());
        (!is_there).then_some(self.session_deadline)
    }

    pub(crate) fn metadata(&self, protocol: &str, draft: &Draft) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| name == protocol);
        found.map(|(_, blob)| draft.bytes(*blob)).unwrap_or_default()
    }

    /// Tells whether the member has these protocols in this order, with the same metadata.
    pub(crate) fn has_protocols(&self, protocols: &[(String, Bytes)], draft: &Draft) -> bool {
        let same = |((mine, blob), (name, metadata)): (&(String, BlobId), &(String, Bytes))| {
            mine == name && draft.bytes(*blob) == *metadata
        };
        self.protocols.len() == protocols.len() && self.protocols.iter().zip(protocols).all(same)
    }

    /// Estimates the member's size in the committed state, with its protocols' metadata, but without its assignment.
    pub(crate) fn bytes(&self, id: &str, draft: &Draft) -> usize {
        let protocols = self.protocols.iter().map(|(name, blob)| name.len() + draft.bytes(*blob).len());
        let instance = self.instance.as_deref().unwrap_or_default();
        member_bytes([id, instance, &self.client_id, &self.client_host], protocols)
    }
}
