//! Compares the delays of a partition's followers at each tick.

use super::LeaderState;
use super::ack_timer::Delays;
use super::isr::{Peers, Progress};
use highwater_ids::BrokerId;
use std::cmp::Ordering;
use std::time::Instant;

/// One follower's part in some appends.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Timings {
    pub own: Delays,
    /// The delays of the fastest other follower in the same partitions.
    pub peers: Delays,
    /// All those other followers are slow brokers, beside which any follower looks prompt.
    pub has_slow_peers: bool,
    pub appended_bytes: u64,
    pub is_catching_up: bool,
}

impl Timings {
    pub(crate) fn add(&mut self, other: Timings) {
        // A comparison with a sound follower displaces those with slow ones.
        let worth = |it: &Timings| (it.own != Delays::default(), !it.has_slow_peers);
        match worth(&other).cmp(&worth(self)) {
            Ordering::Greater => {
                (self.own, self.peers, self.has_slow_peers) = (other.own, other.peers, other.has_slow_peers)
            }
            Ordering::Equal => {
                self.own.add(other.own);
                self.peers.add(other.peers);
            }
            Ordering::Less => {}
        }
        self.appended_bytes += other.appended_bytes;
        self.is_catching_up |= other.is_catching_up;
    }
}

impl LeaderState {
    /// Hands over each follower's timings since the last call.
    pub(crate) fn take_timings(&mut self, now: Instant, peers: &dyn Peers, mut take: impl FnMut(BrokerId, Timings)) {
        let appended_bytes = std::mem::take(&mut self.untaken_bytes);
        for follower in &mut self.others {
            if peers.is_slow(follower.broker) {
                follower.timer.count_wait_so_far(now);
            }
            follower.timer.usual = follower.timer.delays.usual().or(follower.timer.usual);
        }
        // Other followers are late for a known reason: they copy old records, or are throttled.
        let is_compared =
            |p: &Progress| self.is_in_isr(p.broker) || (peers.is_slow(p.broker) && !peers.is_throttled(p.broker));
        for follower in &self.others {
            let mut timings = Timings { appended_bytes, ..Timings::default() };
            if is_compared(follower) {
                let mut others = self.others.iter().filter(|p| p.broker != follower.broker && is_compared(p));
                if let Some(fastest) = others.clone().filter_map(|p| p.timer.current(now)).min() {
                    (timings.own, timings.peers) = (follower.timer.delays, follower.timer.delays.with_value(fastest));
                    timings.has_slow_peers =
                        timings.own != Delays::default() && others.all(|p| peers.is_slow(p.broker));
                }
            } else {
                timings.is_catching_up = follower.timer.has_advanced && !follower.has_left_for_lag;
            }
            if timings != Timings::default() {
                take(follower.broker, timings);
            }
        }
        for follower in &mut self.others {
            (follower.timer.delays, follower.timer.has_advanced) = (Delays::default(), false);
        }
    }
}
