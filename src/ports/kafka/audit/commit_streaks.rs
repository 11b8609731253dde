//! Tells a reset of offsets from the routine commits of a consumer that assigns its partitions itself.
//!
//! Both commit without being members of the group, and their requests look alike. But the consumer repeats its commit
//! on one connection all day, which would push all changes out of the audit log.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The commits at the start of a streak that are audited.
const AUDITED_MAX: u32 = 3;
/// A pause of this length ends a streak.
const PAUSE: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct CommitStreaks {
    /// Group ids may be long, so only hashes are kept. Clients do not know the key of the hash.
    hasher: RandomState,
    /// The number of commits and the time of the last one, by the hash of the connection and the group.
    streaks: Mutex<HashMap<u64, (u32, Instant)>>,
}

impl CommitStreaks {
    /// Counts a commit, and returns whether it is audited.
    pub(crate) fn admit(&self, connection: u64, group: &str, now: Instant) -> bool {
        let key = self.hasher.hash_one((connection, group));
        let mut streaks = self.streaks.lock();
        if streaks.len() >= crate::memory::memo_entries_max() {
            // All streaks begin again.
            streaks.clear();
        }
        let (count, last) = streaks.entry(key).or_insert((0, now));
        *count = if now.duration_since(*last) >= PAUSE { 1 } else { count.saturating_add(1) };
        *last = now;
        *count <= AUDITED_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_streak_belongs_to_one_connection_and_group_and_ends_with_a_pause() {
        let (streaks, start) = (CommitStreaks::default(), clock::now());
        let admitted = [0, 1, 2, 3, 4].map(|step| streaks.admit(1, "g", start + PAUSE / 2 * step));
        assert_eq!(admitted, [true, true, true, false, false]);
        assert!(streaks.admit(2, "g", start) && streaks.admit(1, "h", start));
        assert!(streaks.admit(1, "g", start + PAUSE * 3));
    }
}
