//! Keeps the brokers' reports on their fitness to lead. A new controller has them all after one heartbeat.

use super::liveness::Heartbeat;
use highwater_ids::*;
use highwater_metadata::handicap::{Handicap, Handicaps};
use highwater_metadata::image::Image;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Bound: the registered brokers.
#[derive(Default)]
pub struct Fitness(Mutex<BTreeMap<BrokerId, BrokerFitness>>);

struct BrokerFitness {
    epoch: BrokerEpoch,
    write_micros: Option<u32>,
    handicaps: Arc<Handicaps>,
}

/// The handicaps of all brokers at one moment. A broker of an older release has none.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct ClusterHandicaps(pub BTreeMap<BrokerId, Arc<Handicaps>>);

impl ClusterHandicaps {
    pub(crate) fn of(&self, broker: BrokerId, replica: TopicPartition) -> Option<Handicap> {
        self.0.get(&broker)?.of(replica)
    }

    /// Tells whether one of the broker's disks refuses records, or may hang.
    pub(crate) fn has_bad_disk(&self, broker: BrokerId) -> bool {
        let worst = self.0.get(&broker).and_then(|handicaps| handicaps.worst());
        matches!(worst, Some(Handicap::SlowDisk | Handicap::RefusesWrites))
    }

    pub(crate) fn with_bad_disks(&self) -> BTreeSet<BrokerId> {
        self.0.keys().copied().filter(|broker| self.has_bad_disk(*broker)).collect()
    }
}

impl Fitness {
    /// Notes a heartbeat's report. Returns the median write time of the other live brokers, in microseconds.
    pub fn note(
        &self,
        image: &Image,
        beat: &Heartbeat,
        write_micros: Option<u32>,
        handicaps: Option<Handicaps>,
    ) -> Option<u32> {
        let mut brokers = self.0.lock();
        brokers.retain(|id, known| image.brokers.get(id).is_some_and(|broker| broker.epoch <= known.epoch));
        let new = || BrokerFitness { epoch: beat.epoch, write_micros, handicaps: Arc::default() };
        let own = brokers.entry(beat.broker).or_insert_with(new);
        if own.epoch <= beat.epoch {
            let handicaps = handicaps.map_or_else(|| own.handicaps.clone(), Arc::new);
            *own = BrokerFitness { epoch: beat.epoch, write_micros, handicaps };
        }
        let peers = brokers.iter().filter(|(id, _)| **id != beat.broker && image.is_alive(**id));
        let mut times: Vec<u32> = peers.filter_map(|(_, peer)| peer.write_micros).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied()
    }

    pub(crate) fn handicaps(&self) -> ClusterHandicaps {
        let brokers = self.0.lock();
        let unfit = brokers.iter().filter(|(_, broker)| *broker.handicaps != Handicaps::default());
        ClusterHandicaps(unfit.map(|(id, broker)| (*id, broker.handicaps.clone())).collect())
    }
}
