//! Keeps a group's assignments apart by its assignment interval (KIP-1263). Members join and leave at once all the same.
//!
//! A member that joins during the interval gets the present epoch and no partitions. The partitions of a member that
//! leaves have no owner until the interval is over.

use super::timers::Millis;
use highwater_config::assignment_interval::{INTERVALS, Protocol};
use highwater_config::bounded::Bounded;
use highwater_config::broker::BrokerConfigs;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;

/// A broker's own part of the configs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AssignmentIntervals {
    broker: BrokerId,
    /// The values in the node's file, by protocol.
    file_ms: [Bounded; 3],
}

impl AssignmentIntervals {
    pub(crate) fn of(file: &BrokerConfigs, broker: BrokerId) -> AssignmentIntervals {
        AssignmentIntervals { broker, file_ms: INTERVALS.map(|key| Bounded::of(file, key)) }
    }

    /// Returns the group's own interval within the brokers' bounds, or else the brokers' default.
    pub(crate) fn in_force(&self, protocol: Protocol, group: &str, image: &Image) -> Millis {
        let bounded = self.file_ms[protocol as usize].with_stored(image.configs.of_broker(self.broker));
        Millis::try_from(bounded.in_force(image.configs.own_of_group(group))).unwrap_or(0)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AssignmentPace {
    /// The time of this coordinator's last assignment, if the group had members then.
    assigned_at: Option<Millis>,
    /// The time for a postponed assignment.
    pub due_at: Option<Millis>,
}

impl AssignmentPace {
    /// Tells whether a needed assignment is computed now. Otherwise it is postponed.
    pub(crate) fn admits(&mut self, is_urgent: bool, members: usize, interval_ms: Millis, now: Millis) -> bool {
        let may_wait = !is_urgent && members > 0 && interval_ms > 0;
        self.due_at = self.assigned_at.map(|at| at + interval_ms).filter(|due| may_wait && *due > now);
        if self.due_at.is_none() {
            self.assigned_at = (members > 0).then_some(now);
        }
        self.due_at.is_none()
    }

    /// Returns the hash of the assignor's input to store. It is wrong on purpose while an assignment is postponed, so
    /// that a new coordinator assigns at once.
    pub(crate) fn hash_to_store(&self, hash: u64) -> u64 {
        if self.due_at.is_some() { !hash } else { hash }
    }
}
