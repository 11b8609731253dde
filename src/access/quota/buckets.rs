//! Leaky buckets. Usage fills a bucket, and the bucket drains at the quota's rate.
//!
//! A bucket holds the usage of one window. Usage above that is a debt, and the client waits until it has drained.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The most buckets of single clients. Clients choose their ids, so they could otherwise fill the memory.
const BUCKETS_MAX: usize = 100_000;
/// A small node has one bucket for this much of its memory.
const NODE_BYTES_PER_BUCKET: usize = 16 << 10;
/// How often empty buckets are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait. A throttled client does not learn that its quota was raised, so it must come back.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(300);

/// A quota as it applies to one client.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// Units per second; above zero.
    pub(crate) rate: f64,
    /// A client that was idle may use the units of this time at once.
    pub(crate) window: Duration,
    pub(crate) wait_max: Duration,
    /// Whether debt beyond the longest wait is forgiven.
    pub(crate) forgives: bool,
    /// Names the client's bucket. It is a keyed hash, so that a long client id takes no more memory than a short one.
    pub(crate) bucket: u64,
    /// Names the bucket that the new clients of this quota share while the table is full.
    pub(crate) shared_bucket: u64,
}

impl Limit {
    /// Returns the units that an idle client may use without a wait.
    fn burst(&self) -> f64 {
        self.rate * self.window.as_secs_f64()
    }

    pub fn level_of_longest_wait(&self) -> f64 {
        self.burst() + self.rate * self.wait_max.as_secs_f64()
    }

    /// Returns the bytes that a fetch may read while its quota has this debt, or `None` if it must stay empty.
    ///
    /// A connection that has waited gets a turn, or else consumers of one quota could starve each other. The turn is
    /// the quota of one second, and shrinks with the debt, so that waits stay short with many consumers.
    pub fn fetchable_bytes(&self, debt: Duration, has_waited: bool) -> Option<usize> {
        let has_turn = debt.is_zero() || (has_waited && debt < self.wait_max);
        has_turn.then(|| (self.rate / (1.0 + debt.as_secs_f64()).powi(2)).ceil() as usize)
    }

    fn wait_at(&self, level: f64) -> Duration {
        let seconds = (level - self.burst()).max(0.0) / self.rate;
        Duration::try_from_secs_f64(seconds).map_or(self.wait_max, |wait| wait.min(self.wait_max))
    }
}

#[derive(Debug)]
struct Bucket {
    level: f64,
    rate: f64,
    charged: Instant,
}

impl Bucket {
    fn level_at(&self, now: Instant) -> f64 {
        (self.level - self.rate * now.saturating_duration_since(self.charged).as_secs_f64()).max(0.0)
    }
}

/// Invariant: beyond `BUCKETS_MAX`, the table holds only shared buckets, at most one for each quota.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    buckets: HashMap<u64, Bucket>,
    swept: Option<Instant>,
}

impl Buckets {
    /// Adds usage, and returns how long the client must wait. Negative units are a refund.
    pub(crate) fn charge(&mut self, limit: &Limit, units: f64, now: Instant) -> Duration {
        self.sweep(now);
        let (key, rate) = (self.key(limit), limit.rate);
        let level = (self.level(limit, now) + units).max(0.0);
        let level = if limit.forgives { level.min(limit.level_of_longest_wait()) } else { level };
        // Threads read the clock before they take their turn, so `now` may be older than the last charge.
        let charged = self.buckets.get(&key).map_or(now, |bucket| bucket.charged.max(now));
        self.buckets.insert(key, Bucket { level, rate, charged });
        limit.wait_at(level)
    }

    /// Returns the wait that [`Buckets::charge`] would return, but charges nothing.
    pub(crate) fn wait_after(&self, limit: &Limit, units: f64, now: Instant) -> Duration {
        limit.wait_at(self.level(limit, now) + units)
    }

    fn level(&self, limit: &Limit, now: Instant) -> f64 {
        // A lowered quota scales the level down, so that usage which was allowed does not turn into debt.
        let scaled = |bucket: &Bucket| bucket.level_at(now) * (limit.rate / bucket.rate).min(1.0);
        self.buckets.get(&self.key(limit)).map_or(0.0, scaled)
    }

    fn key(&self, limit: &Limit) -> u64 {
        let buckets_max = BUCKETS_MAX.min(highwater_budget::node::limit().bytes / NODE_BYTES_PER_BUCKET);
        let has_own = self.buckets.len() < buckets_max || self.buckets.contains_key(&limit.bucket);
        if has_own { limit.bucket } else { limit.shared_bucket }
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept.is_none_or(|swept| now.saturating_duration_since(swept) >= SWEEP_INTERVAL) {
            self.swept = Some(now);
            self.buckets.retain(|_, bucket| bucket.level_at(now) > 0.0);
            self.buckets.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT: Limit =
        Limit { rate: 100.0, window: SECOND, wait_max: WAIT_MAX, forgives: false, bucket: 0, shared_bucket: u64::MAX };

    #[test]
    fn one_window_is_free_and_idle_time_earns_no_more() {
        let (mut buckets, now) = (Buckets::default(), clock::now());
        assert_eq!(buckets.charge(&LIMIT, 100.0, now), Duration::ZERO);
        assert_eq!(buckets.charge(&LIMIT, 200.0, now), 2 * SECOND);
        assert_eq!(buckets.wait_after(&LIMIT, 0.0, now + SECOND), SECOND);
        assert_eq!(buckets.charge(&LIMIT, 200.0, now + 9 * SECOND), SECOND);
    }

    #[test]
    fn a_changed_quota_never_lengthens_the_wait() {
        let (mut buckets, now) = (Buckets::default(), clock::now());
        assert_eq!(buckets.charge(&LIMIT, 300.0, now), 2 * SECOND);
        assert_eq!(buckets.wait_after(&Limit { rate: 25.0, ..LIMIT }, 0.0, now), 2 * SECOND);
        assert_eq!(buckets.wait_after(&Limit { rate: 300.0, ..LIMIT }, 0.0, now), Duration::ZERO);
    }

    #[test]
    fn extreme_rates_give_bounded_waits() {
        for (rate, seconds) in [(f64::MIN_POSITIVE, 300), (1.0, 300), (f64::MAX, 0)] {
            let limit = Limit { rate, window: 11 * SECOND, ..LIMIT };
            assert_eq!(Buckets::default().charge(&limit, 1e9, clock::now()), seconds * SECOND, "{rate}");
        }
    }

    #[test]
    fn a_flood_of_ids_shares_one_bucket_and_expires() {
        let (mut buckets, now) = (Buckets::default(), clock::now());
        let waits = (0..BUCKETS_MAX as u64 + 3).map(|bucket| buckets.charge(&Limit { bucket, ..LIMIT }, 100.0, now));
        assert_eq!(waits.filter(|wait| !wait.is_zero()).collect::<Vec<_>>(), [SECOND, 2 * SECOND]);
        assert_eq!(buckets.buckets.len(), BUCKETS_MAX + 1);
        buckets.charge(&LIMIT, 1.0, now + SWEEP_INTERVAL);
        assert_eq!(buckets.buckets.len(), 1);
    }

    /// Lets consumers of one quota fetch for an hour. Returns their share of the quota, and their longest wait.
    fn consume(consumers: usize, batch_bytes: usize) -> (f64, Duration) {
        let (mut buckets, start, mut total, mut longest) = (Buckets::default(), clock::now(), 0, Duration::ZERO);
        let mut due: std::collections::BTreeSet<_> = (0..consumers).map(|consumer| (start, consumer)).collect();
        while let Some((now, consumer)) = due.pop_first().filter(|(now, _)| *now < start + 3_600 * SECOND) {
            let turn = LIMIT.fetchable_bytes(buckets.wait_after(&LIMIT, 0.0, now), true);
            let bytes = turn.map_or(0, |bytes| bytes.max(batch_bytes));
            let wait = buckets.charge(&LIMIT, bytes as f64, now);
            (total, longest) = (total + bytes, longest.max(wait));
            due.insert((now + wait, consumer));
        }
        (total as f64 / (3_600.0 * LIMIT.rate), longest)
    }

    #[test]
    fn many_consumers_get_one_quota_and_short_waits() {
        for (consumers, batch_bytes, wait_max) in [(60, 1, 10 * SECOND), (3_000, 1_000, WAIT_MAX)] {
            let (share, longest) = consume(consumers, batch_bytes);
            assert!((0.9..1.1).contains(&share) && longest <= wait_max, "{consumers}: {share}, {longest:?}");
        }
    }

    proptest! {
        #[test]
        fn a_client_that_waits_gets_exactly_its_rate(sizes in proptest::collection::vec(100.0..5_000.0f64, 1..50)) {
            let (mut buckets, start) = (Buckets::default(), clock::now());
            let end = sizes.iter().fold(start, |now, size| now + buckets.charge(&LIMIT, *size, now));
            let allowed = LIMIT.burst() + LIMIT.rate * (end - start).as_secs_f64();
            prop_assert!((sizes.iter().sum::<f64>() - allowed).abs() < 0.01);
        }
    }
}
