//! The time of day that most brokers agree on. One clock that jumps a month ahead would otherwise release every record.
//!
//! Of two clocks the earlier counts, so a slow clock delays records while only two brokers run. The limit on delays and
//! the timestamps of `LogAppendTime` go by the leader's own clock.

use highwater_ids::BrokerId;
use highwater_metadata::quorum::Quorum;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The most other brokers that are asked.
const PEERS_MAX: usize = 4;
/// An older reading does not count.
const READING_AGE_MAX: Duration = Duration::from_secs(3);

pub struct ClusterClock {
    me: BrokerId,
    quorum: Quorum,
    /// The time of each peer, and the moment at which its response arrived. So a reading is never ahead.
    readings: Mutex<BTreeMap<BrokerId, (i64, Instant)>>,
    wanted: Notify,
}

impl ClusterClock {
    pub(crate) fn new(me: BrokerId, quorum: Quorum) -> ClusterClock {
        ClusterClock { me, quorum, readings: Mutex::default(), wanted: Notify::new() }
    }

    /// Resolves once somebody has asked for the time. Returns the brokers whose clocks should be read.
    pub async fn wanted_peers(&self) -> Vec<BrokerId> {
        self.wanted.notified().await;
        let peers = self.peers();
        self.readings.lock().retain(|broker, _| peers.contains(broker));
        peers
    }

    pub fn note(&self, broker: BrokerId, now_ms: i64) {
        self.readings.lock().insert(broker, (now_ms, clock::now()));
    }

    /// Returns the middle one of the clocks, or the earlier of the two in the middle. Returns `None` unless most of
    /// them have just been read.
    pub(crate) fn now_ms(&self) -> Option<i64> {
        if bugs::is(Bug::TrustOwnClock) {
            return Some(clock::wall_ms());
        }
        self.wanted.notify_one();
        let (peers, readings, now) = (self.peers(), self.readings.lock(), clock::now());
        let fresh = peers.iter().filter_map(|peer| {
            let (ms, at) = readings.get(peer)?;
            let age = Some(now.saturating_duration_since(*at)).filter(|age| *age <= READING_AGE_MAX)?;
            Some(ms.saturating_add(age.as_millis() as i64))
        });
        let mut times: Vec<i64> = fresh.chain([clock::wall_ms()]).collect();
        times.sort_unstable();
        (2 * times.len() > peers.len() + 1).then(|| times[(times.len() - 1) / 2])
    }

    /// Returns the live brokers with the next ids after this one's.
    fn peers(&self) -> Vec<BrokerId> {
        let image = self.quorum.image();
        let ring = image.brokers.range(self.me..).chain(image.brokers.range(..self.me));
        ring.filter(|(id, broker)| **id != self.me && !broker.fenced).map(|(id, _)| *id).take(PEERS_MAX).collect()
    }
}
