//! The last signs of life of the quorum's leaders. The duration of an election is measured from them.

use highwater_ids::BrokerId;
use parking_lot::Mutex;
use std::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSign {
    pub at: Instant,
    /// The sign is the closing of the leader's connection, and not a message.
    pub is_closed: bool,
}

/// The signs of the two leaders that were heard last, the newer one first.
#[derive(Debug, Default)]
pub(crate) struct LeaderSigns(Mutex<[Option<(BrokerId, LeaderSign)>; 2]>);

impl LeaderSigns {
    pub(crate) fn note(&self, leader: BrokerId, sign: LeaderSign) {
        let mut signs = self.0.lock();
        if signs[0].is_some_and(|(newest, _)| newest != leader) {
            signs[1] = signs[0];
        }
        signs[0] = Some((leader, sign));
    }

    pub(crate) fn of(&self, leader: BrokerId) -> Option<LeaderSign> {
        self.0.lock().iter().flatten().find(|(known, _)| *known == leader).map(|(_, sign)| *sign)
    }
}
