//! Remembers the members that left their share group while they held locks.
//!
//! A closing consumer tells only those leaders with which it has a session, and a new leader is none of them. The image
//! cannot tell that leader either, because it also drops a member that is cut off and still at work.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Leaders hear of a departure with their next write, within seconds. The locks of a forgotten one expire.
const DEPARTURES_MAX: usize = 1_024;

/// Holds a hash of each group and member, the newest first.
#[derive(Default)]
pub(crate) struct Departures(Mutex<VecDeque<u64>>);

impl Departures {
    pub(super) fn add(&self, group: &str, member: &str) {
        let mut all = self.0.lock();
        all.truncate(DEPARTURES_MAX - 1);
        all.push_front(hash_of(group, member));
    }

    pub(super) fn remove(&self, group: &str, member: &str) {
        let hash = hash_of(group, member);
        self.0.lock().retain(|known| *known != hash);
    }

    pub(super) fn contains(&self, group: &str, member: &str) -> bool {
        self.0.lock().contains(&hash_of(group, member))
    }
}

fn hash_of(group: &str, member: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((group, member))
}
