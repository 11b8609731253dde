//! The address at which this node calls a member.
//!
//! The group stores the addresses, and only a controller can change them. If most voters have moved at once, there is
//! no controller. So a candidate also asks a silent voter at the address that `controllers` lists for it. Each call names
//! the cluster and the voter's data directory, so an answer there proves the address.

use super::types::RaftNodeId;
use highwater_ids::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;

pub(crate) struct Addresses {
    listed: BTreeMap<BrokerId, String>,
    /// The voters that have answered at their listed address, each with the stored one that they have left.
    left: Mutex<BTreeMap<RaftNodeId, String>>,
}

impl Addresses {
    pub(crate) fn new(listed: Vec<(BrokerId, String)>) -> Addresses {
        Addresses { listed: listed.into_iter().collect(), left: Mutex::default() }
    }

    /// Returns the address to call. A change of the stored address ends the use of the listed one.
    pub(super) fn current(&self, member: RaftNodeId, stored: &str) -> String {
        let has_left = self.left.lock().get(&member).is_some_and(|left| left == stored);
        self.listed.get(&member.node).filter(|_| has_left).map_or(stored, String::as_str).to_string()
    }

    /// Returns the listed address of a voter, unless that is the stored one.
    pub(super) fn other(&self, voter: RaftNodeId, stored: &str) -> Option<String> {
        self.listed.get(&voter.node).filter(|listed| *listed != stored).cloned()
    }

    pub(super) fn note_left(&self, voter: RaftNodeId, stored: String) {
        self.left.lock().insert(voter, stored);
    }

    /// Notes that a call has not reached the member. It may have moved back.
    pub(super) fn note_missed(&self, member: RaftNodeId) {
        self.left.lock().remove(&member);
    }
}
