//! Finds the live brokers whose replica ports this broker cannot call, as behind a firewall.
//!
//! A failed fetch makes its leader a suspect. A suspect is pinged until it responds, also after it has lost its
//! leaderships, or has restarted. Otherwise it would get them back, and stop its producers again.

use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::image::Image;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A suspect is reported once its pings have failed for this long. The verdict must come before the leader drops its
/// last follower from the ISR, which is after ten seconds by default.
const FAILING_MIN: Duration = Duration::from_secs(2);

/// Bound: the registered brokers.
#[derive(Default)]
pub(super) struct UnreachedBrokers {
    suspects: BTreeMap<BrokerId, Suspect>,
}

struct Suspect {
    epoch: BrokerEpoch,
    since: Instant,
    is_reported: bool,
    /// Whether the controller has named it. Only then does the suspicion outlast its process.
    is_named: bool,
}

impl UnreachedBrokers {
    /// Adds the leaders of failed fetches, and forgets the brokers that were fenced or have restarted.
    pub(super) fn suspect(&mut self, leaders: impl IntoIterator<Item = BrokerId>, image: &Image, now: Instant) {
        let live_epoch = |broker: &BrokerId| image.brokers.get(broker).filter(|it| !it.fenced).map(|it| it.epoch);
        self.suspects.retain(|broker, suspect| {
            live_epoch(broker) == Some(suspect.epoch) || (suspect.is_named && image.brokers.contains_key(broker))
        });
        for (leader, epoch) in leaders.into_iter().filter_map(|leader| Some((leader, live_epoch(&leader)?))) {
            self.suspects.entry(leader).or_insert(Suspect { epoch, since: now, is_reported: false, is_named: false });
        }
    }

    /// Takes up a verdict of the controller. A broker that has just started knows of no failed fetch.
    pub(super) fn note_verdict(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Instant) {
        let new = Suspect { epoch, since: now, is_reported: false, is_named: true };
        self.suspects.entry(broker).or_insert(new).is_named = true;
    }

    pub(super) fn suspects(&self) -> impl Iterator<Item = BrokerId> {
        self.suspects.keys().copied()
    }

    pub(super) fn note_ping(&mut self, broker: BrokerId, began: Instant, has_response: bool, now: Instant) {
        let Some(suspect) = self.suspects.get_mut(&broker).filter(|suspect| suspect.since <= began) else { return };
        suspect.is_reported = now >= suspect.since + FAILING_MIN;
        if has_response {
            self.suspects.remove(&broker);
        }
    }

    pub(super) fn report(&self) -> Vec<BrokerId> {
        self.suspects.iter().filter(|(_, suspect)| suspect.is_reported).map(|(broker, _)| *broker).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use highwater_platform::clock;

    #[test]
    fn a_live_leader_is_reported_from_its_lasting_failures_to_its_first_response() {
        let (mut image, start, two) = (testing::image(1, &[1, 2, 3], 1, 1, None), clock::now(), BrokerId(2));
        let (mut unreached, at) = (UnreachedBrokers::default(), |seconds| start + Duration::from_secs(seconds));
        unreached.suspect([two, BrokerId(9)], &image, at(1));
        unreached.note_ping(two, at(1), false, at(2));
        unreached.note_ping(two, at(0), false, at(3));
        assert_eq!(unreached.report(), [], "one ping failed too early, and the other began before the suspicion");
        unreached.note_ping(two, at(2), false, at(3));
        unreached.suspect([], &image, at(60));
        assert_eq!(unreached.report(), [two]);
        unreached.note_ping(two, at(60), true, at(60));
        assert_eq!(unreached.suspects().count(), 0);

        unreached.suspect([two], &image, at(70));
        image.brokers.get_mut(&two).unwrap().fenced = true;
        unreached.suspect([two], &image, at(71));
        assert_eq!(unreached.suspects().count(), 0);

        unreached.note_verdict(two, BrokerEpoch(1), at(80));
        unreached.note_ping(two, at(80), false, at(83));
        unreached.suspect([], &image, at(84));
        assert_eq!(unreached.report(), [two], "a verdict outlasts the process");
    }
}
