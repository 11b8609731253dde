//! The reasons for a group's next rebalance.

use super::settings::REASON_BYTES_MAX;
use highwater_metadata::group_change::{Rebalance, RebalanceReason};

/// The reasons for the coming generation or epoch. The first one is kept, and the others are only counted.
#[derive(Clone, Debug)]
pub(crate) struct Causes {
    pub first: RebalanceReason,
    pub others: i32,
    /// The explanation that the client gave for the first reason (KIP-800).
    pub client_reason: Option<String>,
    /// A reason other than a member that came or went. Members may then hold partitions that they must not read.
    pub is_urgent: bool,
}

impl Causes {
    /// Adds a reason to `causes`, which is `None` while there is none.
    pub(crate) fn add(causes: &mut Option<Causes>, reason: RebalanceReason, client_reason: Option<&String>) {
        use RebalanceReason::{MemberJoined, MemberLeft, MemberTimedOut};
        let is_urgent = !matches!(reason, MemberJoined(_) | MemberLeft(_) | MemberTimedOut(_));
        match causes {
            Some(causes) => {
                causes.others = causes.others.saturating_add(1);
                causes.is_urgent |= is_urgent;
            }
            None => {
                let client_reason =
                    client_reason.map(|text| text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_string());
                *causes = Some(Causes { first: reason, others: 0, client_reason, is_urgent });
            }
        }
    }

    /// Returns the entry of the group's history for a rebalance with these reasons.
    pub(crate) fn rebalance(&self, epoch: i32, members: usize) -> Rebalance {
        Rebalance {
            // The runtime fills in the time, because the state machine has no wall clock.
            at_ms: 0,
            epoch,
            members: i32::try_from(members).unwrap_or(i32::MAX),
            reason: self.first.clone(),
            others: self.others,
            said: self.client_reason.clone(),
        }
    }
}
