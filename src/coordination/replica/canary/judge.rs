//! Decides when trouble begins and ends. Trouble ends more slowly than it begins, so that leadership does not flap.

use highwater_metadata::handicap::Handicap;
use highwater_platform::backoff::Backoff;
use std::time::{Duration, Instant};

/// A disk is slow if a record takes this long, and this many times as long as on the other brokers.
pub(super) const SLOW_WRITE_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 10;
/// The time for which a disk must work before it leads again. It doubles with each relapse.
const RECOVERY_MIN: Duration = Duration::from_secs(10);
const RECOVERY_MAX: Duration = Duration::from_secs(600);
const RELAPSE_WITHIN: Duration = Duration::from_secs(1_800);
/// A node keeps crashing if it has crashed this often within this time.
pub const CRASHES_MIN: usize = 3;
pub const CRASH_WINDOW_MS: i64 = 600_000;
/// The time for which such a broker must run before it leads again. It doubles with each further crash.
const UPTIME_MIN: Duration = Duration::from_secs(30);
/// Errors of requests count once they have gone on for this long, and until they have paused for as long.
const ERRORS_LAST: Duration = Duration::from_secs(5);

/// Counts the times, in milliseconds since 1970, that lie within the window of crashes.
pub fn count_recent(times_ms: &[i64], now_ms: i64) -> usize {
    times_ms.iter().filter(|at_ms| (0..CRASH_WINDOW_MS).contains(&now_ms.saturating_sub(**at_ms))).count()
}

pub(super) fn of_crashes(crashes: usize, uptime: Duration) -> Option<Handicap> {
    let doublings = u32::try_from(crashes.checked_sub(CRASHES_MIN)?).unwrap_or(u32::MAX);
    (uptime < Backoff::new(UPTIME_MIN, RECOVERY_MAX).pause(doublings)).then_some(Handicap::Crashing)
}

/// A log directory at one moment.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskSample {
    pub refuses: bool,
    pub write_time: Option<Duration>,
    pub peers_write_time: Option<Duration>,
}

pub(super) struct DiskJudge {
    /// Longer than the canary's interval, so that the peers have measured too. A stall of all disks blames none.
    slow_after: Duration,
    slow_since: Option<Instant>,
    last_trouble: Option<Instant>,
    relapses: u32,
}

impl DiskJudge {
    pub(crate) fn new(canary_interval: Duration) -> DiskJudge {
        let slow_after = canary_interval + Duration::from_secs(2);
        DiskJudge { slow_after, slow_since: None, last_trouble: None, relapses: 0 }
    }

    pub(crate) fn observe(&mut self, sample: DiskSample, now: Instant) -> Option<Handicap> {
        let times = sample.write_time.zip(sample.peers_write_time);
        let is_slow = times.is_some_and(|(own, peers)| own >= SLOW_WRITE_MIN.max(peers * SLOW_FACTOR));
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(now));
        let well_for = self.last_trouble.map_or(Duration::MAX, |at| now - at);
        let is_recovering = well_for < Backoff::new(RECOVERY_MIN, RECOVERY_MAX).pause(self.relapses);
        let handicap = match self.slow_since {
            _ if sample.refuses => Handicap::RefusesWrites,
            Some(since) if now - since >= self.slow_after => Handicap::SlowDisk,
            Some(_) if is_recovering => Handicap::Recovering,
            _ => return is_recovering.then_some(Handicap::Recovering),
        };
        if !is_recovering {
            self.relapses = if well_for < RELAPSE_WITHIN { self.relapses.saturating_add(1) } else { 0 };
        }
        self.last_trouble = Some(now);
        Some(handicap)
    }
}

/// Tells lasting errors from those of a moment, which clients overcome by a retry.
#[derive(Default)]
pub(super) struct ErrorJudge {
    total: u64,
    first_and_last: Option<(Instant, Instant)>,
}

impl ErrorJudge {
    /// Takes the number of errors since the start. Returns whether they last.
    pub(crate) fn observe(&mut self, total: u64, now: Instant) -> bool {
        self.first_and_last.take_if(|(_, last)| now - *last > ERRORS_LAST);
        if std::mem::replace(&mut self.total, total) < total {
            self.first_and_last.get_or_insert((now, now)).1 = now;
        }
        self.first_and_last.is_some_and(|(first, last)| last - first >= ERRORS_LAST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    /// Shows the judge a sample each second. Returns the seconds at which its result changed.
    fn changes(seconds: u64, sample: impl Fn(u64) -> DiskSample) -> Vec<(u64, Option<Handicap>)> {
        let (mut judge, start) = (DiskJudge::new(Duration::from_secs(5)), clock::now());
        let results = (0..seconds).map(|at| (at, judge.observe(sample(at), start + Duration::from_secs(at))));
        let mut results = Vec::from_iter(results);
        results.dedup_by_key(|(_, handicap)| *handicap);
        results
    }

    #[test]
    fn a_disk_that_fills_every_minute_soon_stops_getting_its_leadership_back() {
        let found = changes(3_600, |at| DiskSample { refuses: at % 60 == 0, ..DiskSample::default() });
        let recoveries: Vec<u64> = found.iter().filter(|(_, handicap)| handicap.is_none()).map(|(at, _)| *at).collect();
        assert_eq!(recoveries, [10, 80, 160]);
    }

    #[test]
    fn a_disk_is_slow_only_if_that_lasts_and_its_peers_are_not() {
        let times = |own, peers: Option<u64>| DiskSample {
            refuses: false,
            write_time: Some(Duration::from_millis(own)),
            peers_write_time: peers.map(Duration::from_millis),
        };
        let until = |end| changes(60, |at| times(if at < end { 300 } else { 1 }, Some(1)));
        assert_eq!(until(20), [(0, None), (7, Some(Handicap::SlowDisk)), (20, Some(Handicap::Recovering)), (29, None)]);
        assert_eq!(until(6), [(0, None)]);
        for (own, peers) in [(300, Some(40)), (50, Some(1)), (300, None)] {
            assert_eq!(changes(60, |_| times(own, peers)), [(0, None)]);
        }
    }

    #[test]
    fn each_further_crash_doubles_the_wait() {
        let wait = |crashes| (0..).find(|uptime| of_crashes(crashes, Duration::from_secs(*uptime)).is_none());
        assert_eq!([2, 3, 4, 99].map(wait), [0, 30, 60, 600].map(Some));
        assert_eq!(count_recent(&[0, 500_000, 700_000, 900_000], 700_000), 2);
    }

    #[test]
    fn errors_count_only_while_they_go_on() {
        let (mut judge, start) = (ErrorJudge::default(), clock::now());
        let lasting = (1..30).filter(|at| judge.observe((*at).min(8), start + Duration::from_secs(*at)));
        assert_eq!(Vec::from_iter(lasting), Vec::from_iter(6..=13));
    }
}
