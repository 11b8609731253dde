//! Judges whether producers are too fast for the replicas.

use super::LeaderState;
use super::backlog::Missing;
use super::isr::Progress;
use std::time::Instant;

/// Whether the replicas in sync keep pace with the producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pace {
    Good,
    /// Producers should wait before they append more.
    Behind,
    /// Appends are refused, because waiting did not slow the producers enough.
    TooFarBehind,
}

/// A follower that the ISR needs for its minimum stays in it while the follower advances, and through a standstill of
/// this many times `replica.lag.time.max.ms`. Without it no acks=all request could succeed, and producers would have to
/// send the waiting records again.
pub(crate) const NEEDED_PATIENCE: u32 = 5;
/// Producers wait while an in-sync replica lacks more than this many bytes.
///
/// Appends are refused at twice this amount.
pub(crate) const AHEAD_BYTES_MAX: u64 = 64 << 20;
/// Producers also wait while an in-sync replica lacks more than this many bytes and the oldest of them are older than
/// half of `replica.lag.time.max.ms`. A healthy follower lacks far less.
const AHEAD_BYTES_OF_SLOW: u64 = 4 << 20;

impl LeaderState {
    /// Judges by the slowest replica that the high watermark waits for, this node's own disk included. While the ISR is
    /// below its minimum, the followers that would complete it count too, because they must be able to catch up.
    pub(crate) fn pace(&self, now: Instant) -> Pace {
        let own = self.backlog.missing_from(self.ends.counted);
        let others = self.others.iter().filter(|p| self.is_waited_for(p.broker));
        let all = own.into_iter().chain(others.filter_map(|p| p.missing(&self.backlog)));
        let exceeds = |missing: &Missing, bytes_max, age_max| {
            let age = now.saturating_duration_since(missing.since);
            missing.bytes > bytes_max || (missing.bytes > AHEAD_BYTES_OF_SLOW && age > age_max)
        };
        let pace = all.map(|missing| match missing {
            m if exceeds(&m, 2 * AHEAD_BYTES_MAX, NEEDED_PATIENCE * self.lag_max) => Pace::TooFarBehind,
            m if exceeds(&m, AHEAD_BYTES_MAX, self.lag_max / 2) => Pace::Behind,
            _ => Pace::Good,
        });
        let needed = if self.outruns_needed(now) { Pace::Behind } else { Pace::Good };
        pace.fold(needed, Pace::max)
    }

    /// Returns whether producers outrun the followers that would complete the ISR: those fetch as fast as they can, and
    /// still do not catch up.
    fn outruns_needed(&self, now: Instant) -> bool {
        let needed = self.min_isr.saturating_sub(self.isr.len());
        if needed == 0 {
            return false;
        }
        let fetches = |p: &&Progress| !self.isr.contains(&p.broker) && p.silence(None, now) <= self.lag_max;
        let far = |p: &Progress| p.missing(&self.backlog).is_some_and(|missing| missing.bytes > AHEAD_BYTES_MAX);
        let able = self.others.iter().filter(fetches).filter(|p| !far(p) || !p.is_outrun(self.ends.log, now)).count();
        able < needed && self.others.iter().filter(fetches).count() >= needed
    }
}
