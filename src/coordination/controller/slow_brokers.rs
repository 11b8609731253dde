//! Decides from the brokers' reports which of them are slow (replication.md, rule 24).
//!
//! One verdict holds for all leaders, so they never take different brokers out of their ISRs. A verdict ends far more
//! slowly than it begins, so that the ISRs do not flap.

use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::slow_broker::{DelayReport, FollowerDelay, Lateness, Pauses, SlowBroker, SlowCause};
use highwater_platform::backoff::Backoff;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time for which a slow broker must be well. It doubles with each relapse.
const RECOVERY: Backoff = Backoff::from_millis(10_000, 600_000);
const RELAPSE_WITHIN: Duration = Duration::from_secs(1_800);
/// A follower that copies this much may be the first in a busy cluster to reach the limit of its disk. It then trails
/// the others without being sick, so only a very late one counts.
const BUSY_BYTES_PER_SECOND: u64 = 4 << 20;
/// The time for which a new controller takes verdicts over. Later ones come from brokers that were cut off.
const TAKE_OVER_TIME: Duration = Duration::from_secs(3);
/// The brokers that must be left beside the slow ones.
const WELL_BROKERS_MIN: usize = 2;

/// The state of one term of one controller. Bound: the registered brokers.
pub(crate) struct SlowBrokers {
    began: Instant,
    /// Only those of live brokers. A broker of release 0.5 sends none.
    reports: BTreeMap<BrokerId, (BrokerEpoch, DelayReport)>,
    /// Each with the time of its last sign.
    verdicts: BTreeMap<BrokerId, (SlowBroker, Instant)>,
    /// The last verdict on each broker that is well again, with the time of its end.
    ended: BTreeMap<BrokerId, (SlowBroker, Instant)>,
}

/// The signs that one broker is slow.
struct Signs {
    cause: SlowCause,
    /// Weaker signs only uphold a verdict.
    begins_verdict: bool,
    witnesses: usize,
}

impl SlowBrokers {
    pub(crate) fn new(now: Instant) -> SlowBrokers {
        SlowBrokers { began: now, reports: BTreeMap::new(), verdicts: BTreeMap::new(), ended: BTreeMap::new() }
    }

    pub(crate) fn note_report(&mut self, broker: BrokerId, epoch: BrokerEpoch, report: DelayReport) {
        if self.reports.get(&broker).is_none_or(|(known, _)| *known <= epoch) {
            self.reports.insert(broker, (epoch, report));
        }
    }

    /// Takes over the verdicts that a broker has heard from the last controller.
    ///
    /// The relapses of brokers that are well at that moment are forgotten.
    pub(crate) fn take_over(&mut self, heard: &[SlowBroker], image: &Image, now: Instant) {
        for slow in heard.iter().filter(|slow| is_current(image, slow.broker, slow.epoch)) {
            let is_new = !self.verdicts.contains_key(&slow.broker) && !self.ended.contains_key(&slow.broker);
            if is_new && now < self.began + TAKE_OVER_TIME && is_minority(self.verdicts.len() + 1, image.brokers.len())
            {
                self.verdicts.insert(slow.broker, (*slow, now));
            }
        }
    }

    pub(crate) fn contains(&self, broker: BrokerId) -> bool {
        self.verdicts.contains_key(&broker)
    }

    pub(crate) fn verdicts(&self) -> impl Iterator<Item = SlowBroker> {
        self.verdicts.values().map(|(slow, _)| *slow)
    }

    /// Returns the slow brokers that must hand their leaderships over.
    pub(crate) fn unfit_to_lead(&self) -> impl Iterator<Item = BrokerId> {
        let keeps_leading = |broker: &BrokerId| self.report_of(*broker).is_some_and(|report| report.keeps_leading);
        self.verdicts.keys().copied().filter(move |broker| !keeps_leading(broker))
    }

    /// Begins and ends verdicts. `slow_disks` are the brokers whose canaries find a slow disk.
    pub(crate) fn judge(&mut self, image: &Image, slow_disks: &[BrokerId], now: Instant) {
        self.reports.retain(|broker, (epoch, _)| is_current(image, *broker, *epoch) && image.is_alive(*broker));
        self.ended.retain(|_, (slow, at)| is_current(image, slow.broker, slow.epoch) && now < *at + RELAPSE_WITHIN);
        self.verdicts.retain(|_, (slow, _)| is_current(image, slow.broker, slow.epoch));
        let mut signs = self.signs(slow_disks);
        for (broker, (slow, last_sign)) in self.verdicts.clone() {
            if self.report_of(broker).is_some_and(|report| report.is_exempt) {
                self.end(broker, now);
            } else if signs.iter().any(|(other, _)| *other == broker) {
                self.verdicts.insert(broker, (slow, now));
            } else if now >= last_sign + RECOVERY.pause(slow.relapses) {
                self.end(broker, now);
            }
        }
        signs.retain(|(broker, signs)| signs.begins_verdict && image.is_alive(*broker));
        // One at a time, because the first may be the only witness against the second.
        let new = signs.iter().filter(|(broker, _)| !self.verdicts.contains_key(broker));
        if let Some((broker, signs)) = new.max_by_key(|(_, signs)| signs.witnesses) {
            self.begin(*broker, signs.cause, image, now);
        }
    }

    fn begin(&mut self, broker: BrokerId, cause: SlowCause, image: &Image, now: Instant) {
        let Some(epoch) = image.brokers.get(&broker).map(|known| known.epoch) else { return };
        if !is_minority(self.verdicts.len() + 1, image.brokers.len()) {
            // A broker that only waits out its back-off makes room.
            let rested = self.verdicts.iter().filter(|(_, (_, last_sign))| now >= *last_sign + RECOVERY.pause(0));
            let Some(rested) = rested.map(|(broker, _)| *broker).next() else { return };
            self.end(rested, now);
        }
        let relapses = self.ended.remove(&broker).map_or(0, |(before, _)| before.relapses.saturating_add(1));
        self.verdicts.insert(broker, (SlowBroker { broker, epoch, cause, relapses }, now));
        logging::warn!(
            "broker {broker} {}, so it leaves the in-sync replicas that can spare it, until it has been well for {} s. {}",
            cause.words(),
            RECOVERY.pause(relapses).as_secs(),
            cause.remedy()
        );
    }

    fn end(&mut self, broker: BrokerId, now: Instant) {
        if let Some((slow, _)) = self.verdicts.remove(&broker) {
            self.ended.insert(broker, (slow, now));
            logging::info!("broker {broker} no longer counts as slow, and may join the in-sync replicas");
        }
    }

    fn report_of(&self, broker: BrokerId) -> Option<&DelayReport> {
        self.reports.get(&broker).map(|(_, report)| report)
    }

    fn signs(&self, slow_disks: &[BrokerId]) -> Vec<(BrokerId, Signs)> {
        let reports = || self.reports.iter().map(|(broker, (_, report))| (*broker, report));
        let mut delays = BTreeMap::<BrokerId, Vec<FollowerDelay>>::new();
        for (leader, report) in reports() {
            // A slow leader misjudges its followers, but still knows their load.
            let is_trusted = report.pauses == Pauses::Rare && !self.verdicts.contains_key(&leader);
            for delay in &report.followers {
                let lateness = if is_trusted { delay.lateness } else { Lateness::Unknown };
                delays.entry(delay.broker).or_default().push(FollowerDelay { lateness, ..*delay });
            }
        }
        let of_delays = |(broker, delays): (&BrokerId, &Vec<FollowerDelay>)| {
            Some((*broker, signs_of_delays(delays, slow_disks.contains(broker))?))
        };
        let pausing = |least: Pauses| reports().filter(|(_, report)| report.pauses >= least).count();
        let are_most = |count: usize| 2 * count > self.reports.len();
        // While most brokers pause, their delays differ by chance.
        let are_delays_usable = !are_most(pausing(Pauses::Frequent));
        let mut signs = Vec::from_iter(delays.iter().filter(|_| are_delays_usable).filter_map(of_delays));
        // Leaders cannot time a follower that has left for its lag, or whose peers are down. With a slow disk
        // it may catch up for ever, so that is no excuse.
        let says_nothing = |it: &FollowerDelay| matches!(it.lateness, Lateness::Unknown | Lateness::CatchingUp);
        let is_untimed = |broker| delays.get(broker).into_iter().flatten().all(says_nothing);
        let begins_verdict = is_minority(slow_disks.len(), self.reports.len());
        for broker in slow_disks.iter().filter(|broker| self.reports.contains_key(broker) && is_untimed(*broker)) {
            signs.push((*broker, Signs { cause: SlowCause::Disk, begins_verdict, witnesses: 0 }));
        }
        let stands_out = is_minority(pausing(Pauses::Frequent), self.reports.len());
        for (broker, report) in reports().filter(|(_, it)| it.pauses > Pauses::Rare && !are_most(pausing(it.pauses))) {
            let begins_verdict = report.pauses == Pauses::Constant && stands_out;
            signs.push((broker, Signs { cause: SlowCause::Pauses, begins_verdict, witnesses: usize::MAX }));
        }
        signs.extend(self.signs_of_unreached());
        signs.retain(|(broker, _)| self.report_of(*broker).is_none_or(|report| !report.is_exempt));
        signs
    }

    /// Blames a broker that two others cannot call, or the only other one. Witnesses that are blamed in the same way do
    /// not count, because they would lead no better.
    fn signs_of_unreached(&self) -> Vec<(BrokerId, Signs)> {
        let witnesses_min = self.reports.len().saturating_sub(1).clamp(1, 2);
        let mut witnesses = BTreeMap::<BrokerId, Vec<BrokerId>>::new();
        for (witness, (_, report)) in self.reports.iter().filter(|(_, (_, report))| report.pauses == Pauses::Rare) {
            report.unreached.iter().for_each(|broker| witnesses.entry(*broker).or_default().push(*witness));
        }
        let is_sound = |witness: &&BrokerId| witnesses.get(*witness).is_none_or(|own| own.len() < witnesses_min);
        let of_broker = |(broker, all): (&BrokerId, &Vec<BrokerId>)| {
            let witnesses = all.iter().filter(is_sound).count();
            (*broker, Signs { cause: SlowCause::Unreached, begins_verdict: true, witnesses })
        };
        witnesses.iter().map(of_broker).filter(|(_, signs)| signs.witnesses >= witnesses_min).collect()
    }
}

/// Judges one follower by the reports of its leaders. At least half of those that know it must find it late.
fn signs_of_delays(delays: &[FollowerDelay], has_slow_disk: bool) -> Option<Signs> {
    let any = |lateness| delays.iter().any(|delay| delay.lateness == lateness);
    if any(Lateness::Distant) && !has_slow_disk {
        return None;
    }
    let load = delays.iter().fold(0, |sum: u64, delay| sum.saturating_add(delay.bytes_per_second));
    let is_late = |delay: &&FollowerDelay| match delay.lateness {
        Lateness::VeryLate | Lateness::Distant => true,
        Lateness::Late => load < BUSY_BYTES_PER_SECOND,
        Lateness::Unknown | Lateness::Prompt | Lateness::CatchingUp | Lateness::OftenLate => false,
    };
    let known = || delays.iter().filter(|delay| !matches!(delay.lateness, Lateness::Unknown | Lateness::CatchingUp));
    let doubting = || known().filter(|delay| delay.lateness != Lateness::Prompt);
    let worst = doubting().max_by_key(|delay| delay.delay).filter(|_| 2 * doubting().count() >= known().count())?;
    let witnesses = known().filter(is_late).count();
    Some(Signs {
        cause: SlowCause::LateAcks { delay: worst.delay, peers_delay: worst.peers_delay },
        begins_verdict: 2 * witnesses >= known().count() && (has_slow_disk || !any(Lateness::CatchingUp)),
        witnesses,
    })
}

fn is_minority(slow: usize, all: usize) -> bool {
    2 * slow <= all && slow + WELL_BROKERS_MIN <= all
}

fn is_current(image: &Image, broker: BrokerId, epoch: BrokerEpoch) -> bool {
    image.brokers.get(&broker).is_some_and(|known| known.epoch == epoch)
}

#[cfg(test)]
mod tests;
