//! Leaders this node has just lost contact with, and brokers that were fenced lately.
//!
//! When a leader's process dies, the connections of its clients and of its followers break at the same moment. The
//! clients ask another broker at once who leads now, some milliseconds before the controller has fenced the dead one.
//! Many ask again only much later. A broker that lost the same leader knows that its answer is about to change, so it
//! waits a moment before it answers.
//!
//! A broker must not leave the answers as soon as it is fenced, either. librdkafka (2.12 and later) then destroys its
//! handle of that broker, with all that is in flight on it, while it moves the broker's partitions to their new
//! leaders. Partitions that it has not moved in time have no leader until its next refresh, up to
//! `topic.metadata.refresh.interval.ms` later. Requests that were in flight are sent again as if they had never been
//! sent. A consumer that has just asked such a broker for the end of an epoch may lock up for good (librdkafka's issue
//! 5476).
//!
//! So a fenced broker stays listed as long as Kafka would list a dead one. By then its partitions have moved. It does
//! not stay longer, because a client may choose any listed broker, and not every client tries another one when nobody
//! answers.
//!
//! Producers alone are not told of a broker that went silent (paused, or cut off). Its connections did not break, so
//! producers would wait out their timeouts for requests in flight. If the broker is left out, they send those to the
//! new leader.

use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::image::Image;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a lost leader's partitions are in doubt. A fence takes some 20 ms, and an election of the controller before
/// it as long. A broker that is not fenced by then was not dead.
const DOUBT: Duration = Duration::from_millis(150);

/// How long a fenced broker stays listed. This is Kafka's default `broker.session.timeout.ms`, after which Kafka fences
/// a dead broker and leaves it out.
const LISTED: Duration = Duration::from_secs(9);

/// Bound: the registered brokers.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    lost: Mutex<BTreeMap<BrokerId, Instant>>,
    /// The last sign of life of each leader: a response, or the closing of its connection.
    heard: Mutex<BTreeMap<BrokerId, Instant>>,
    /// The leaders to which a fetch has failed since the last look.
    missed: Mutex<BTreeSet<BrokerId>>,
    seen: Mutex<Seen>,
}

/// The brokers, as the images so far show them.
#[derive(Debug, Default)]
struct Seen {
    /// The index of the newest image.
    index: RaftIndex,
    /// The brokers that are alive in the newest image.
    alive: BTreeSet<BrokerId>,
    /// The brokers that were fenced since they were alive, with the time when this node first saw the fence.
    fenced: BTreeMap<BrokerId, Instant>,
    /// The fenced brokers that only went silent, as far as is known: their sessions expired.
    silent: BTreeSet<BrokerId>,
}

impl Contacts {
    /// Notes that an established connection to this leader broke.
    pub(crate) fn lost(&self, leader: BrokerId, now: Instant) {
        self.lost.lock().insert(leader, now);
    }

    pub(crate) fn heard(&self, leader: BrokerId, now: Instant) {
        self.heard.lock().insert(leader, now);
    }

    pub(crate) fn last_heard(&self, leader: BrokerId) -> Option<Instant> {
        self.heard.lock().get(&leader).copied()
    }

    pub(crate) fn missed(&self, leader: BrokerId) {
        self.missed.lock().insert(leader);
    }

    pub(crate) fn take_missed(&self) -> BTreeSet<BrokerId> {
        std::mem::take(&mut self.missed.lock())
    }

    pub(crate) fn regained(&self, leader: BrokerId) {
        self.lost.lock().remove(&leader);
    }

    /// Returns the time until which the leaders in the image are in doubt, because contact with a broker that is not
    /// fenced broke just now.
    pub(crate) fn in_doubt(&self, image: &Image, now: Instant) -> Option<Instant> {
        let mut lost = self.lost.lock();
        lost.retain(|_, at| *at + DOUBT > now);
        let alive = lost.iter().filter(|(broker, _)| image.is_alive(**broker));
        alive.map(|(_, at)| *at + DOUBT).max()
    }

    /// Notes which brokers are fenced now and were not before. Every image must be shown, so that the time counts from
    /// the fence and not from the first request. `expired` holds the brokers whose session expired on the way to this
    /// image.
    pub(crate) fn show(&self, image: &Image, expired: &BTreeSet<BrokerId>, now: Instant) {
        let mut seen = self.seen.lock();
        // A request may have shown a newer image before this one came.
        if image.index < seen.index {
            return;
        }
        seen.index = image.index;
        let Seen { alive, fenced, silent, .. } = &mut *seen;
        let is_fenced = |broker: &BrokerId| image.brokers.get(broker).is_some_and(|b| b.fenced);
        fenced.retain(|broker, _| is_fenced(broker));
        fenced.extend(alive.iter().filter(|broker| is_fenced(broker)).map(|broker| (*broker, now)));
        silent.extend(expired);
        silent.retain(is_fenced);
        let live = || image.brokers.iter().filter(|(_, b)| !b.fenced).map(|(broker, _)| *broker);
        // Compared first, because clients ask often and the brokers seldom change.
        if !alive.iter().copied().eq(live()) {
            *alive = live().collect();
        }
    }

    /// Returns the brokers that are fenced in `image` and are still to be listed to this client. `image` may be newer
    /// than the last one that the reconciler has shown. The reason for a fence is then learned when the reconciler
    /// shows `image`.
    ///
    /// A connection counts as a producer's only after Produce or InitProducerId came on it. A broker that has missed
    /// the fence's event lists the fenced broker to producers too.
    pub(crate) fn lately_fenced(&self, image: &Image, to_producer: bool, now: Instant) -> BTreeSet<BrokerId> {
        self.show(image, &BTreeSet::new(), now);
        let seen = self.seen.lock();
        let lately = seen.fenced.iter().filter(|(_, at)| **at + LISTED > now).map(|(broker, _)| *broker);
        lately.filter(|broker| !(to_producer && seen.silent.contains(broker))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing;
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_lost_leader_is_in_doubt_until_it_is_fenced_or_time_has_passed() {
        let (image, now) = (testing::image(1, &[1, 2, 3], 1, 1, None), clock::now());
        let contacts = Contacts::default();
        assert_eq!(contacts.in_doubt(&image, now), None);
        contacts.lost(BrokerId(2), now);
        assert_eq!(contacts.in_doubt(&image, now), Some(now + DOUBT));
        let mut fenced = image.clone();
        fenced.brokers.get_mut(&BrokerId(2)).unwrap().fenced = true;
        assert_eq!(contacts.in_doubt(&fenced, now), None);
        assert_eq!(contacts.in_doubt(&image, now + DOUBT), None);
        contacts.lost(BrokerId(3), now + DOUBT);
        contacts.regained(BrokerId(3));
        assert_eq!(contacts.in_doubt(&image, now + DOUBT), None);
    }

    fn without_two(image: &Image) -> Image {
        let mut image = image.clone();
        image.brokers.get_mut(&BrokerId(2)).unwrap().fenced = true;
        image
    }

    #[test]
    fn a_dead_broker_stays_listed_for_a_while() {
        let (image, now) = (testing::image(1, &[1, 2, 3], 1, 1, None), clock::now());
        let (fenced, nobody) = (without_two(&image), BTreeSet::new());
        let (contacts, almost) = (Contacts::default(), now + LISTED - Duration::from_millis(1));
        let two = BTreeSet::from([BrokerId(2)]);
        assert_eq!(contacts.lately_fenced(&fenced, true, now), nobody, "dead since before this node began");
        assert_eq!(contacts.lately_fenced(&image, false, now), nobody);
        assert_eq!(contacts.lately_fenced(&fenced, true, now), two, "an image that was not shown yet");
        assert_eq!(contacts.lately_fenced(&fenced, true, almost), two);
        assert_eq!(contacts.lately_fenced(&fenced, true, now + LISTED), nobody);
        // Broker 2 comes back, and is fenced again.
        contacts.show(&image, &nobody, now + LISTED);
        contacts.show(&fenced, &nobody, now + 2 * LISTED);
        assert_eq!(contacts.lately_fenced(&fenced, true, almost + 2 * LISTED), two);
    }

    #[test]
    fn producers_are_not_told_of_a_silent_broker() {
        let (image, now) = (testing::image(1, &[1, 2, 3], 1, 1, None), clock::now());
        let (fenced, nobody, two) = (without_two(&image), BTreeSet::new(), BTreeSet::from([BrokerId(2)]));
        let contacts = Contacts::default();
        let listed = |to_producer| contacts.lately_fenced(&fenced, to_producer, now);
        contacts.show(&image, &nobody, now);
        contacts.show(&fenced, &two, now);
        assert_eq!((listed(true), listed(false)), (nobody.clone(), two.clone()));
        // A request still holds the previous image.
        let newer = Image { index: RaftIndex(fenced.index.0 + 1), ..fenced.clone() };
        contacts.show(&newer, &nobody, now);
        contacts.show(&image, &nobody, now);
        assert_eq!((listed(true), listed(false)), (nobody.clone(), two.clone()));
        let contacts = Contacts::default();
        let listed = |to_producer| contacts.lately_fenced(&fenced, to_producer, now);
        // A request came before the reason for the fence was known.
        contacts.show(&image, &nobody, now);
        assert_eq!(listed(true), two);
        contacts.show(&fenced, &two, now);
        assert_eq!((listed(true), listed(false)), (nobody.clone(), two.clone()));
        // Broker 2 wakes up, and then dies.
        contacts.show(&image, &nobody, now);
        contacts.show(&fenced, &nobody, now);
        assert_eq!(listed(true), two);
    }
}
