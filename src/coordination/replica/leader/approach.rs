//! Lets a follower join the ISR that keeps up, but always trails the high watermark (replication.md, rule 3).
//!
//! Under steady traffic the faster replicas move the high watermark on before a distant or slow follower can report
//! it. So the high watermark waits for such a follower once, for a moment.

use super::LeaderState;
use super::isr::{Approach, Peers};
use highwater_ids::Offset;
use std::time::{Duration, Instant};

/// The time for which a follower may try to reach the high watermark by itself.
const UNAIDED_TIME: Duration = Duration::from_millis(250);
/// Added to the wait, which is otherwise twice the follower's delay.
const WAIT_MARGIN: Duration = Duration::from_millis(50);
/// The pause after a wait in vain, in multiples of `replica.lag.time.max.ms`.
const NEXT_WAIT_AFTER: u32 = 5;

impl LeaderState {
    /// Called when a follower that may not join yet has acknowledged a record after `delay`.
    pub(super) fn approach(&mut self, at: usize, delay: Duration, now: Instant, peers: &dyn Peers) {
        let follower = &self.others[at];
        // A slow broker is fit to join only if the ISR needs it.
        let (delay_max, unaided_time) = if peers.is_slow(follower.broker) {
            (self.lag_max, Duration::ZERO)
        } else {
            (self.lag_max / 4, UNAIDED_TIME)
        };
        let keeps_up = delay <= delay_max
            && follower.end >= Some(self.epoch_start)
            && !self.is_waited_for(follower.broker)
            && self.is_fit_to_join(follower, now, peers);
        self.others[at].approach = match follower.approach {
            awaited @ Approach::Awaited { .. } => awaited,
            resting @ Approach::Trailing { due } if now + UNAIDED_TIME < due => resting,
            _ if !keeps_up => Approach::Behind,
            Approach::Behind => Approach::Trailing { due: now + unaided_time },
            Approach::Trailing { due } if now < due => Approach::Trailing { due },
            Approach::Trailing { .. } => Approach::Awaited { until: now + (2 * delay + WAIT_MARGIN).min(self.lag_max) },
        };
    }

    /// Ends the waits that were in vain, and puts off the next ones. Returns whether there were any.
    pub(super) fn end_vain_waits(&mut self, now: Instant) -> bool {
        let mut has_ended = false;
        for follower in &mut self.others {
            if matches!(follower.approach, Approach::Awaited { until } if until <= now) {
                follower.approach = Approach::Trailing { due: now + NEXT_WAIT_AFTER * self.lag_max };
                has_ended = true;
            }
        }
        has_ended
    }

    /// Returns the ends of the followers outside the maximal ISR for which the high watermark waits.
    pub(super) fn awaited_ends(&self) -> impl Iterator<Item = Option<Offset>> {
        self.others.iter().filter(|p| matches!(p.approach, Approach::Awaited { .. })).map(|p| p.end)
    }
}
