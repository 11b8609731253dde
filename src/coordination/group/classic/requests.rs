//! The requests that members send, the same for all versions, and the answers to them.

use super::sizes::member_bytes;
use crate::error::GroupError;
use crate::limits::refuses;
use crate::settings::Rules;
use crate::timers::{Millis, to_millis};
use bytes::Bytes;
use highwater_security::acl::permissions::Permissions;
use highwater_telemetry::limits;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Join {
    pub group: String,
    /// The member's id; empty if it has none yet.
    pub member: String,
    /// A static member's name (KIP-345).
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// The sender's permissions; `None` if it may see all topics.
    pub permissions: Option<Arc<Permissions>>,
    pub session_timeout_ms: i32,
    /// Negative in version 0; the session timeout is used then.
    pub rebalance_timeout_ms: i32,
    pub protocol_type: String,
    pub protocols: Vec<(String, Bytes)>,
    /// True from version 4 on: a new member must join again with the id that it is given.
    pub member_id_required: bool,
    /// True from version 9 on: a static leader that comes back may be told to keep the assignment as it is.
    pub skip_assignment_supported: bool,
    /// The reason that the client gives (KIP-800).
    pub reason: Option<String>,
}

impl Join {
    /// Checks the fields that can be checked without the group.
    pub(crate) fn check(&self, rules: &Rules) -> Result<(), GroupError> {
        let session = self.session_timeout();
        if !(rules.session_min_ms..=rules.session_max_ms).contains(&session) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        if self.protocol_type.is_empty() || self.protocols.is_empty() {
            return Err(GroupError::InconsistentProtocol);
        }
        let names = self.protocols.iter().map(|(name, _)| name).chain([&self.protocol_type]);
        let name_bytes = names.map(String::len).max().unwrap_or(0);
        let (group, max) = (&self.group, &rules.limits);
        let is_refused =
            refuses(
                &limits::GROUP_MEMBER_PROTOCOLS,
                group,
                "a member's protocols",
                self.protocols.len(),
                max.protocols,
            ) || refuses(&limits::GROUP_NAME_BYTES, group, "a protocol's name", name_bytes, max.name_bytes)
                || refuses(
                    &limits::GROUP_MEMBER_BYTES,
                    group,
                    "a member's subscription",
                    self.bytes(),
                    max.member_bytes,
                );
        if is_refused { Err(GroupError::MemberTooLarge) } else { Ok(()) }
    }

    /// Estimates the size in bytes of the member that this join would add.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes_with_id(&self.member)
    }

    /// Estimates the same for a member that gets the id `id`.
    pub(crate) fn bytes_with_id(&self, id: &str) -> usize {
        let protocols = self.protocols.iter().map(|(name, metadata)| name.len() + metadata.len());
        let instance = self.instance.as_deref().unwrap_or_default();
        member_bytes([id, instance, &self.client_id, &self.client_host], protocols)
    }

    pub(crate) fn session_timeout(&self) -> Millis {
        to_millis(self.session_timeout_ms)
    }

    pub(crate) fn rebalance_timeout(&self) -> Millis {
        to_millis(if self.rebalance_timeout_ms < 0 { self.session_timeout_ms } else { self.rebalance_timeout_ms })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub member: String,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader: String,
    /// All members with their metadata, if the receiver is the leader; otherwise empty.
    pub members: Vec<JoinedMember>,
    pub skip_assignment: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub id: String,
    pub instance: Option<String>,
    pub metadata: Bytes,
}

/// A SyncGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncGroup {
    pub group: String,
    pub member: String,
    pub instance: Option<String>,
    pub generation: i32,
    /// Set from version 5 on, and must then be the group's. The same holds for `protocol`.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// The assignment of each member. Only those that the leader sends are used.
    pub assignments: BTreeMap<String, Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Bytes,
}

/// One member of a LeaveGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaver {
    /// The member's id; empty to name the member by its instance id.
    pub member: String,
    pub instance: Option<String>,
    /// The reason that the client gives (KIP-800).
    pub reason: Option<String>,
}
