//! The state of the metadata quorum, as the controller reports it to other nodes.

use super::rules::even_number_warning;
use crate::quorum::status::QuorumStatus;
use crate::raft::types::RaftNodeId;
use highwater_ids::*;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Begins the warning of a report that is `half_way`.
pub const CHANGE_UNDER_WAY: &str = "a change of the voters is under way";

/// One member of the quorum, as the controller sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    pub node: RaftNodeId,
    /// "host:port" of its cluster port.
    pub address: String,
    pub voter: bool,
    /// The newest log index that the member is known to hold.
    pub matched: Option<RaftIndex>,
    /// When the member last answered the controller, and when it last held the whole log. In milliseconds since 1970,
    /// by the controller's clock.
    pub last_fetch_ms: Option<i64>,
    pub last_caught_up_ms: Option<i64>,
}

/// The quorum, as the controller sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumReport {
    pub leader: RaftNodeId,
    pub term: u64,
    pub last_log_index: RaftIndex,
    pub committed: RaftIndex,
    pub members: Vec<MemberReport>,
    /// A change of the voters is under way. Until it is done, the voters before it and those after it both count.
    pub half_way: bool,
    /// When the controller made this report, in milliseconds since 1970.
    pub now_ms: i64,
}

impl QuorumReport {
    pub fn of(leader: RaftNodeId, status: &QuorumStatus, now_ms: i64) -> QuorumReport {
        let wall = |ago: Duration| now_ms - i64::try_from(ago.as_millis()).unwrap_or(i64::MAX);
        let members = status.members.iter().map(|m| MemberReport {
            node: m.node,
            address: m.address.clone(),
            voter: m.voter,
            matched: m.matched,
            last_fetch_ms: m.heard.map(wall),
            last_caught_up_ms: m.caught_up.map(wall),
        });
        QuorumReport {
            leader,
            term: status.leadership.term,
            last_log_index: status.last_log_index,
            committed: status.committed,
            members: members.collect(),
            half_way: status.half_way.is_some(),
            now_ms,
        }
    }

    /// Returns a warning about the voters for the operator, if there is one.
    pub fn warning(&self) -> Option<String> {
        if self.half_way {
            let effect = "until it ends, each commit needs a majority of the old voters and one of the new voters";
            return Some(format!("{CHANGE_UNDER_WAY}: {effect}"));
        }
        even_number_warning(self.members.iter().filter(|m| m.voter).count())
    }
}
