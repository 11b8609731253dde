//! Notices a ring of three or more mirrors. No site sees the whole ring, but each sees its epoch floor rise without end.
//!
//! A ring deletes no records, but uses up the leader epochs that later links and reversals need. So an operator should
//! end it within a week.

use highwater_ids::LeaderEpoch;
use std::time::{Duration, Instant};

/// Outside a ring, each rise takes a reversal or some restores at an earlier site of the chain.
const RING_RISES_MIN: u32 = 10;
/// A floor in a ring still rises this often, because only a rise shows whether the ring still exists.
const RING_PAUSE: Duration = Duration::from_secs(5 * 60);

/// The latest series of rises of one topic's floor.
pub(super) struct FloorRises {
    floor: LeaderEpoch,
    count: u32,
    last_at: Instant,
}

impl FloorRises {
    pub(super) fn new(floor: LeaderEpoch, now: Instant) -> FloorRises {
        FloorRises { floor, count: 0, last_at: now }
    }

    /// Notes the present floor. Returns whether it rises as in a ring, so that the next rise must wait.
    pub(super) fn note(&mut self, floor: LeaderEpoch, now: Instant) -> bool {
        if floor > self.floor {
            let count = if now < self.last_at + RING_PAUSE * 2 { self.count.saturating_add(1) } else { 1 };
            *self = FloorRises { floor, count, last_at: now };
        }
        self.count >= RING_RISES_MIN && now < self.last_at + RING_PAUSE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_ring_is_slowed_until_its_floor_rests() {
        let now = clock::now();
        let mut rises = FloorRises::new(LeaderEpoch(0), now);
        assert_eq!((1..20).find(|floor| rises.note(LeaderEpoch(*floor), now)), Some(10));
        assert!(rises.note(LeaderEpoch(10), now + RING_PAUSE / 2));
        assert!(!rises.note(LeaderEpoch(10), now + RING_PAUSE));
        assert!(rises.note(LeaderEpoch(11), now + RING_PAUSE));
        assert!(!rises.note(LeaderEpoch(11), now + RING_PAUSE * 2));
    }

    #[test]
    fn occasional_switches_of_sites_are_no_ring() {
        let mut now = clock::now();
        let mut rises = FloorRises::new(LeaderEpoch(0), now);
        for floor in 1..100 {
            now += RING_PAUSE * 2;
            assert!(!rises.note(LeaderEpoch(floor), now));
        }
    }
}
