//! Keeps the brokers' reports on their fitness to lead. A new controller has them all after one heartbeat.

use super::liveness::Heartbeat;
use super::slow_brokers::SlowBrokers;
use highwater_ids::*;
use highwater_metadata::handicap::{Handicap, Handicaps};
use highwater_metadata::image::Image;
use highwater_metadata::slow_broker::{DelayReport, SlowBroker};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The shortest time between two judgements of all brokers' delays.
const JUDGE_INTERVAL: Duration = Duration::from_millis(50);

/// Bound: the registered brokers.
#[derive(Default)]
pub struct Fitness {
    brokers: Mutex<BTreeMap<BrokerId, BrokerFitness>>,
    /// Of the last term in which this node was the controller.
    slow: Mutex<Option<TermVerdicts>>,
}

struct TermVerdicts {
    term: u64,
    judged_at: Instant,
    brokers: SlowBrokers,
}

struct BrokerFitness {
    epoch: BrokerEpoch,
    write_micros: Option<u32>,
    handicaps: Arc<Handicaps>,
}

/// The handicaps of all brokers at one moment.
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

    /// A disk that gets so slow that the canary gives up looks like one that refuses records. That upholds a verdict,
    /// but begins none, because a full directory looks the same.
    fn with_slow_disks(&self, is_named: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
        let is_slow = |broker: &BrokerId| self.0[broker].worst() == Some(Handicap::SlowDisk) || is_named(*broker);
        self.with_bad_disks().into_iter().filter(is_slow).collect()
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
        let mut brokers = self.brokers.lock();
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

    /// Notes a heartbeat's delays, and the verdicts that its broker has `heard`. Returns the present verdicts. Must be
    /// called only while this node is the controller of `term`.
    pub fn note_delays(
        &self,
        image: &Image,
        beat: &Heartbeat,
        (report, heard): (Option<DelayReport>, &[SlowBroker]),
        term: u64,
        now: Instant,
    ) -> Vec<SlowBroker> {
        let mut slow = self.slow.lock();
        slow.take_if(|slow| slow.term != term);
        let slow = slow.get_or_insert_with(|| TermVerdicts { term, judged_at: now, brokers: SlowBrokers::new(now) });
        slow.brokers.take_over(heard, image, now);
        if let Some(report) = report {
            slow.brokers.note_report(beat.broker, beat.epoch, report);
        }
        if now >= slow.judged_at + JUDGE_INTERVAL {
            slow.judged_at = now;
            let slow_disks = self.reported_handicaps().with_slow_disks(|broker| slow.brokers.contains(broker));
            slow.brokers.judge(image, &slow_disks, now);
        }
        slow.brokers.verdicts().collect()
    }

    /// Returns the slow brokers that must hand their leaderships over.
    pub fn slow_brokers(&self) -> Vec<BrokerId> {
        self.slow.lock().iter().flat_map(|slow| slow.brokers.unfit_to_lead()).collect()
    }

    pub(crate) fn handicaps(&self) -> ClusterHandicaps {
        let mut all = self.reported_handicaps();
        for broker in self.slow_brokers() {
            let handicaps = Arc::make_mut(all.0.entry(broker).or_default());
            handicaps.of_all = handicaps.of_all.max(Some(Handicap::Slow));
        }
        all
    }

    fn reported_handicaps(&self) -> ClusterHandicaps {
        let brokers = self.brokers.lock();
        let unfit = brokers.iter().filter(|(_, broker)| *broker.handicaps != Handicaps::default());
        ClusterHandicaps(unfit.map(|(id, broker)| (*id, broker.handicaps.clone())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_refuses_records_counts_as_slow_only_on_a_slow_broker() {
        let all = [(1, Handicap::SlowDisk), (2, Handicap::RefusesWrites), (3, Handicap::Recovering)];
        let of = |handicap| Arc::new(Handicaps { of_all: Some(handicap), of_replicas: BTreeMap::new() });
        let handicaps = ClusterHandicaps(all.map(|(id, handicap)| (BrokerId(id), of(handicap))).into());
        assert_eq!(handicaps.with_slow_disks(|_| false), [BrokerId(1)]);
        assert_eq!(handicaps.with_slow_disks(|_| true), [BrokerId(1), BrokerId(2)]);
    }
}
