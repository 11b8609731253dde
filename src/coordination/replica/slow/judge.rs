//! Judges from a leader's timings which followers are late. It compares followers of the same partitions, so a slow
//! leader or a heavy load, which delay them all, make none of them late.

use crate::leader::timing::Timings;
use highwater_ids::BrokerId;
use highwater_metadata::slow_broker::{FollowerDelay, Lateness};
use highwater_platform::bugs::{self, Bug};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The time over which timings are summed up.
pub(super) const WINDOW: Duration = Duration::from_millis(500);
/// The time for which windows and distances are remembered.
const MEMORY: Duration = Duration::from_secs(10);
/// A follower is judged by its newest windows with records, and is late if most of them are.
const JUDGED_WINDOWS: usize = 7;
const LATE_WINDOWS_MIN: usize = 5;
const OFTEN_LATE_WINDOWS_MIN: usize = 3;
/// The most windows that one delay counts for. So a single stall, however long, makes no follower late.
const WINDOWS_OF_STALL_MAX: u32 = 3;
/// A late follower takes this many times as long as the fastest other one.
const LATE_FACTOR: u32 = 4;
/// For a very late follower: the multiple of the other's delay, and of the shortest delay that counts.
const VERY_LATE_FACTOR: u32 = 20;
const VERY_LATE_FLOOR_FACTOR: u32 = 4;
/// A record may just miss a fetch, so it needs up to two round trips. The third is a margin.
const ROUND_TRIPS: u32 = 3;
/// The round trip from which a follower is in another site, and the longest one that a distance explains.
pub(super) const DISTANT_MIN: Duration = Duration::from_millis(10);
const DISTANT_MAX: Duration = Duration::from_millis(300);
/// With more bytes than this in a round trip, TCP's window and the link's capacity may add any delay.
const ROUND_TRIP_BYTES_MAX: f64 = 32_768.0;
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CATCHING_UP_LASTS: Duration = Duration::from_secs(3);

/// Bound: the brokers that have followed this one lately.
#[derive(Default)]
pub(super) struct DelayJudge {
    followers: BTreeMap<BrokerId, FollowerHistory>,
}

#[derive(Default)]
struct FollowerHistory {
    /// Only those with records; the newest comes first.
    windows: VecDeque<Window>,
    /// Round trips, each with the time at which its measurement began.
    distances: Vec<(Instant, Duration)>,
    pinged_at: Option<Instant>,
    catching_up_at: Option<Instant>,
    bytes_per_second: f64,
}

#[derive(Clone, Copy)]
struct Window {
    end: Instant,
    delay: Duration,
    peers_delay: Duration,
    has_slow_peers: bool,
}

impl Window {
    fn is_late(&self, distance: Duration, delay_min: Duration, factor: u32) -> bool {
        self.delay.saturating_sub(ROUND_TRIPS * distance) >= delay_min.max(factor * self.peers_delay)
    }
}

impl DelayJudge {
    /// Takes the timings of a window of this length.
    pub(super) fn close_window(&mut self, mut timings: BTreeMap<BrokerId, Timings>, length: Duration, now: Instant) {
        for broker in timings.keys() {
            self.followers.entry(*broker).or_default();
        }
        self.followers.retain(|broker, history| {
            history.add(timings.remove(broker).unwrap_or_default(), length, now);
            !history.windows.is_empty() || history.catching_up_at.is_some() || history.bytes_per_second >= 1.0
        });
    }

    /// Returns the followers whose distance must be measured now, because it may explain their last window.
    pub(super) fn take_due_pings(&mut self, delay_min: Duration, now: Instant) -> Vec<BrokerId> {
        let mut due = Vec::new();
        for (broker, history) in &mut self.followers {
            let late = history.windows.front().filter(|it| it.is_late(Duration::ZERO, delay_min, LATE_FACTOR));
            if late.is_some_and(|it| history.pinged_at.is_none_or(|at| at < it.end && at + PING_INTERVAL_MIN <= now)) {
                history.pinged_at = Some(now);
                due.push(*broker);
            }
        }
        due
    }

    pub(super) fn note_distance(&mut self, broker: BrokerId, began: Instant, round_trip: Duration) {
        let is_explained = round_trip <= DISTANT_MAX && !bugs::is(Bug::IgnoreDistance);
        if let Some(history) = self.followers.get_mut(&broker) {
            history.distances.push((began, if is_explained { round_trip } else { Duration::ZERO }));
        }
    }

    pub(super) fn report(&self, delay_min: Duration) -> Vec<FollowerDelay> {
        let timed = || self.followers.values().filter(|history| !history.windows.is_empty());
        // A leader with a lossy link sees each of its followers late in turn.
        let is_own_fault = 2 * timed().filter(|history| history.is_unsteady(delay_min)).count() > timed().count();
        let of_follower = |(broker, history): (&BrokerId, &FollowerHistory)| FollowerDelay {
            broker: *broker,
            lateness: if is_own_fault { Lateness::Unknown } else { history.lateness(delay_min) },
            delay: history.median(|window| window.delay),
            peers_delay: history.median(|window| window.peers_delay),
            bytes_per_second: history.bytes_per_second as u64,
        };
        self.followers.iter().map(of_follower).collect()
    }
}

impl FollowerHistory {
    fn add(&mut self, timings: Timings, length: Duration, now: Instant) {
        let age = |at: Instant| now.saturating_duration_since(at);
        if let Some((delay, peers_delay)) = timings.own.usual().zip(timings.peers.usual()) {
            // A long delay also stands for the windows before, in which no acknowledgement came.
            let covered = self.windows.front().map_or(delay, |last| delay.min(age(last.end)));
            for _ in 0..(covered.div_duration_f64(WINDOW).round() as u32).clamp(1, WINDOWS_OF_STALL_MAX) {
                self.windows.push_front(Window {
                    end: now,
                    delay,
                    peers_delay,
                    has_slow_peers: timings.has_slow_peers,
                });
            }
        }
        self.windows.retain(|window| age(window.end) < MEMORY);
        self.distances.retain(|(began, _)| age(*began) < MEMORY);
        self.catching_up_at.take_if(|at| age(*at) >= CATCHING_UP_LASTS);
        self.catching_up_at = timings.is_catching_up.then_some(now).or(self.catching_up_at);
        let rate = timings.appended_bytes as f64 / length.max(WINDOW).as_secs_f64();
        self.bytes_per_second += (rate - self.bytes_per_second) / 3.0;
    }

    fn judged(&self) -> impl Iterator<Item = &Window> {
        self.windows.iter().take(JUDGED_WINDOWS)
    }

    fn median(&self, of: impl Fn(&Window) -> Duration) -> Duration {
        let mut values = Vec::from_iter(self.judged().map(of));
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or_default()
    }

    /// Returns the longest round trip that is remembered, because the windows may be as old.
    fn distance(&self) -> Duration {
        self.distances.iter().map(|(_, round_trip)| *round_trip).max().unwrap_or_default()
    }

    fn is_busy_and_distant(&self) -> bool {
        let distance = self.distance();
        distance >= DISTANT_MIN && self.bytes_per_second * distance.as_secs_f64() >= ROUND_TRIP_BYTES_MAX
    }

    fn is_unsteady(&self, delay_min: Duration) -> bool {
        let late = self.windows.iter().filter(|window| window.is_late(self.distance(), delay_min, LATE_FACTOR));
        late.count() >= OFTEN_LATE_WINDOWS_MIN && !self.is_busy_and_distant()
    }

    fn lateness(&self, delay_min: Duration) -> Lateness {
        let distance = self.distance();
        let late = |delay_min, factor| self.judged().filter(move |it| it.is_late(distance, delay_min, factor));
        let count = late(delay_min, LATE_FACTOR).count();
        // An older distance may be from before the route changed.
        let is_distance_known = late(delay_min, LATE_FACTOR)
            .last()
            .is_some_and(|oldest| self.distances.iter().any(|(began, _)| *began >= oldest.end));
        let hides_behind_slow = self.windows.front().is_some_and(|it| it.has_slow_peers && it.delay >= delay_min);
        match count {
            _ if self.catching_up_at.is_some() => Lateness::CatchingUp,
            _ if self.windows.is_empty() => Lateness::Unknown,
            ..OFTEN_LATE_WINDOWS_MIN if hides_behind_slow => Lateness::Unknown,
            ..OFTEN_LATE_WINDOWS_MIN => Lateness::Prompt,
            _ if !is_distance_known => Lateness::Unknown,
            _ if self.is_busy_and_distant() => Lateness::Distant,
            OFTEN_LATE_WINDOWS_MIN..LATE_WINDOWS_MIN => Lateness::OftenLate,
            _ if late(VERY_LATE_FLOOR_FACTOR * delay_min, VERY_LATE_FACTOR).count() < LATE_WINDOWS_MIN => {
                Lateness::Late
            }
            _ => Lateness::VeryLate,
        }
    }
}

#[cfg(test)]
mod tests;
