//! Plain data about the quorum: its leader, its members, and how far each member's log reaches.

use crate::raft::types::{RaftMetrics, RaftNodeId, Vote};
use highwater_ids::*;
use openraft::ServerState;
use std::time::Duration;

/// The leader of the quorum, as this node knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Leadership {
    pub leader: Option<RaftNodeId>,
    pub term: u64,
    /// This node leads *and* has applied everything of earlier terms, so it may act as the controller.
    pub is_controller: bool,
}

impl Leadership {
    /// Works out who leads, and whether this node may act as the controller.
    pub(super) fn of(metrics: &RaftMetrics, me: RaftNodeId) -> Leadership {
        let leads = metrics.running_state.is_ok()
            && metrics.state == ServerState::Leader
            && metrics.vote == Vote::new_committed(metrics.current_term, me);
        // The first entry of the leader's own term is applied, and with it all that earlier terms committed.
        let own_entry_applied = metrics.last_applied.is_some_and(|id| id.leader_id == *metrics.vote.leader_id());
        let leader = if metrics.running_state.is_ok() { metrics.current_leader } else { None };
        Leadership { leader, term: metrics.current_term, is_controller: leads && own_entry_applied }
    }
}

/// One voter or learner as the quorum's leader sees it.
#[derive(Clone, Debug, Default)]
pub struct QuorumMember {
    pub node: RaftNodeId,
    pub address: String,
    pub voter: bool,
    /// The end of the member's log. Only the leader knows this field and the next three.
    pub matched: Option<RaftIndex>,
    /// How long ago the member last answered the leader.
    pub heard: Option<Duration>,
    /// How long ago the member last held all of the leader's log.
    pub caught_up: Option<Duration>,
    /// How long the member has lately taken to store entries, with the round trip. An idle leader's own time is zero.
    pub write_time: Option<Duration>,
}

/// The first of the two steps that change the voters. Until the second step, every entry needs a majority of the old
/// voters and a majority of the new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfWay {
    pub index: RaftIndex,
    pub committed: bool,
}

/// The quorum, as this node sees it.
#[derive(Clone, Debug, Default)]
pub struct QuorumStatus {
    pub leadership: Leadership,
    pub members: Vec<QuorumMember>,
    /// A change of the voters that has made only the first of its two steps.
    pub half_way: Option<HalfWay>,
    pub last_log_index: RaftIndex,
    /// The newest committed entry that this node knows of.
    pub committed: RaftIndex,
    pub applied: RaftIndex,
    pub snapshot: RaftIndex,
}
