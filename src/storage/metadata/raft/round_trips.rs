//! Recent round trips of messages to the other members.

use super::types::RaftNodeId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Round trips kept for each member. The shortest counts, so that a busy moment of either host does not.
const KEPT: usize = 4;
/// Longer round trips count as this, so that no wait grows in proportion to them.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Calls to peers write the round trips, and timeouts are based on them. Bound: [`KEPT`] for each member, by
/// [`retain`](Self::retain).
#[derive(Debug, Default)]
pub(crate) struct RoundTrips {
    peers: Mutex<BTreeMap<RaftNodeId, VecDeque<Duration>>>,
}

impl RoundTrips {
    pub(crate) fn record(&self, peer: RaftNodeId, time: Duration) {
        let mut peers = self.peers.lock();
        let kept = peers.entry(peer).or_default();
        kept.push_front(time.min(ROUND_TRIP_MAX));
        kept.truncate(KEPT);
    }

    /// Returns the shortest recent round trip to a peer; `None` before its first answer.
    pub(crate) fn to(&self, peer: RaftNodeId) -> Option<Duration> {
        self.peers.lock().get(&peer)?.iter().min().copied()
    }

    /// Returns the longest of the known round trips to `peers`.
    pub(crate) fn longest(&self, peers: impl IntoIterator<Item = RaftNodeId>) -> Option<Duration> {
        peers.into_iter().filter_map(|peer| self.to(peer)).max()
    }

    /// Forgets peers that are no members any more.
    pub(crate) fn retain(&self, is_member: impl Fn(&RaftNodeId) -> bool) {
        self.peers.lock().retain(|peer, _| is_member(peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_moment_does_not_count_and_a_slower_link_soon_does() {
        let (trips, near, far) = (RoundTrips::default(), RaftNodeId::from(2), RaftNodeId::from(3));
        let ms = Duration::from_millis;
        assert_eq!(trips.longest([near, far]), None);
        [1, 90, 2].into_iter().for_each(|time| trips.record(near, ms(time)));
        assert_eq!(trips.to(near), Some(ms(1)));
        [150, 151, 150, 152].into_iter().for_each(|time| trips.record(near, ms(time)));
        assert_eq!(trips.to(near), Some(ms(150)), "the link is slower now");
        trips.record(far, ms(9_000));
        assert_eq!(trips.longest([near, far]), Some(ROUND_TRIP_MAX));
        trips.retain(|peer| *peer == near);
        assert_eq!(trips.to(far), None);
    }
}
