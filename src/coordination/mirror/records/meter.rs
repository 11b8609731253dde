//! The figures of one partition's copy: what is known of the source, the lag in time, and the rate.
//!
//! All times come from this broker's clock. The timestamps of records are the users' data, and may lie anywhere.

use highwater_ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// A copy counts as current while the source has responded within this time. It is several times the wait of a fetch.
const CURRENT_MS: i64 = 2_000;
/// The time over which rates are averaged.
const RATE_SECONDS: f64 = 3.0;
/// The most ends of the source that a copy remembers until it has reached them.
const ENDS_AHEAD_MAX: usize = 32;

/// After this time a copy asks the source's leader again, because a replica that fell out of sync reports no error.
const READ_REPLICA_MS: u64 = 60_000;

/// The replica to which the source's leader has sent the copy (KIP-392).
#[derive(Clone, Copy)]
pub(crate) struct ReadReplica {
    pub broker: BrokerId,
    pub source_epoch: LeaderEpoch,
    pub since_ms: i64,
}

/// The time of a fetcher's last response. It holds for all partitions in its session, also for those that the response
/// leaves out because they have no news.
pub(crate) type Contact = Arc<AtomicI64>;

/// All times are milliseconds since 1970, and zero while unknown.
#[derive(Default)]
pub(crate) struct Meter {
    pub source_start: Offset,
    pub source_end: Option<Offset>,
    /// The source is known to continue this log.
    pub is_compared: bool,
    /// This leader has begun the copy, which was never complete before.
    pub is_first_leader: bool,
    pub read_replica: Option<ReadReplica>,
    /// The image's `attempt` in which the copy has stopped, and the offset from which the source has other records.
    pub parts_at: Option<(u32, Offset)>,
    /// The id that the source's topic has gained, and when it was first seen.
    gained_id: Option<(TopicId, i64)>,
    pub bytes: u64,
    pub records: u64,
    /// The last error, and its time.
    error: Option<(String, i64)>,
    copied_end: Offset,
    session: Option<Contact>,
    contact_ms: i64,
    /// The source had no record at this time that is not copied.
    complete_ms: i64,
    /// Ends of the source above `copied_end`, each with the last time at which it was the end.
    ends_ahead: VecDeque<(Offset, i64)>,
    /// Bytes and records a second, as they were at `rates_ms`.
    rates: (f64, f64),
    rates_ms: i64,
}

impl Meter {
    /// Returns the source's broker to fetch from.
    pub(crate) fn broker_to_read(&self, leader: BrokerId, source_epoch: LeaderEpoch, now_ms: i64) -> BrokerId {
        let holds =
            |it: &ReadReplica| it.source_epoch == source_epoch && now_ms.abs_diff(it.since_ms) < READ_REPLICA_MS;
        self.read_replica.filter(holds).map_or(leader, |replica| replica.broker)
    }

    /// Whether the copy has gone on for a while since the source's topic showed this id. So it is no recreated topic's.
    pub(crate) fn confirms_id(&mut self, id: TopicId, now_ms: i64) -> bool {
        self.gained_id.take_if(|(known, _)| *known != id);
        let (_, seen_ms) = *self.gained_id.get_or_insert((id, now_ms));
        self.is_compared && self.session.is_some() && self.contact_ms() > seen_ms + CURRENT_MS
    }

    pub(crate) fn join(&mut self, session: &Contact) {
        self.session = Some(session.clone());
    }

    pub(crate) fn leave(&mut self, session: &Contact) {
        if self.session.as_ref().is_some_and(|own| Arc::ptr_eq(own, session)) {
            if self.error().is_none() {
                self.error = None;
            }
            self.complete_ms = self.complete_ms();
            self.contact_ms = self.contact_ms();
            self.session = None;
        }
    }

    pub(crate) fn note_error(&mut self, error: String, now_ms: i64) {
        self.error = Some((error, now_ms));
    }

    /// Returns the last error, until a later fetch of the partition has succeeded.
    pub(crate) fn error(&self) -> Option<&str> {
        let (error, at_ms) = self.error.as_ref()?;
        self.session.as_ref().is_none_or(|session| session.load(Ordering::Relaxed) <= *at_ms).then_some(error)
    }

    pub(crate) fn contact_ms(&self) -> i64 {
        self.contact_ms.max(self.session.as_ref().map_or(0, |session| session.load(Ordering::Relaxed)))
    }

    /// Returns the last time at which the source had no record that is not copied.
    pub(crate) fn complete_ms(&self) -> i64 {
        if self.is_complete() { self.contact_ms() } else { self.complete_ms }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.source_end.is_some_and(|end| end <= self.copied_end)
    }

    pub(crate) fn note_source_end(&mut self, end: Offset, now_ms: i64) {
        self.complete_ms = self.complete_ms();
        self.source_end = Some(end);
        self.contact_ms = now_ms;
        self.ends_ahead.retain(|(earlier, _)| *earlier < end);
        if end > self.copied_end {
            self.ends_ahead.push_back((end, now_ms));
        }
        if self.ends_ahead.len() > ENDS_AHEAD_MAX {
            let hole_ms = |place: &usize| self.ends_ahead[place + 1].1 - self.ends_ahead[place - 1].1;
            let densest = (1..ENDS_AHEAD_MAX).min_by_key(hole_ms).unwrap_or(1);
            self.ends_ahead.remove(densest);
        }
    }

    pub(crate) fn note_copied_end(&mut self, end: Offset) {
        self.copied_end = end;
        while let Some((_, at_ms)) = self.ends_ahead.pop_front_if(|(ahead, _)| *ahead <= end) {
            self.complete_ms = self.complete_ms.max(at_ms);
        }
    }

    pub(crate) fn count(&mut self, bytes: u64, records: u64, now_ms: i64) {
        let (byte_rate, record_rate) = self.rates(now_ms);
        self.rates = (byte_rate + bytes as f64 / RATE_SECONDS, record_rate + records as f64 / RATE_SECONDS);
        self.rates_ms = now_ms;
        self.bytes += bytes;
        self.records = self.records.saturating_add(records);
    }

    /// Returns bytes and records a second.
    pub(crate) fn rates(&self, now_ms: i64) -> (f64, f64) {
        let kept = (-((now_ms - self.rates_ms).max(0) as f64) / 1_000.0 / RATE_SECONDS).exp();
        (self.rates.0 * kept, self.rates.1 * kept)
    }

    /// Returns the time since the copy was last complete. `since_ms` is when the link began to copy the topic. `None` if
    /// only an earlier leader has seen it complete.
    pub(crate) fn lag_ms(&self, since_ms: i64, now_ms: i64) -> Option<u64> {
        let complete_ms = self.complete_ms();
        if complete_ms == 0 && !self.is_first_leader {
            return None;
        }
        let lag = now_ms.saturating_sub(if complete_ms > 0 { complete_ms } else { since_ms });
        Some(if self.is_complete() && lag < CURRENT_MS { 0 } else { u64::try_from(lag).unwrap_or(0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_counts_from_the_last_complete_copy_and_grows_while_the_link_is_cut() {
        let (mut meter, session) = (Meter::default(), Contact::default());
        assert_eq!(meter.lag_ms(1, 100), None);
        meter.join(&session);
        meter.note_source_end(Offset(10), 10_000);
        meter.note_copied_end(Offset(4));
        assert_eq!(meter.lag_ms(9_000, 10_000), None, "an earlier leader may have been in sync a moment ago");
        meter.is_first_leader = true;
        assert_eq!(meter.lag_ms(9_000, 10_000), Some(1_000));
        meter.note_copied_end(Offset(10));
        session.store(60_000, Ordering::Relaxed);
        assert_eq!((meter.lag_ms(9_000, 60_500), meter.lag_ms(9_000, 70_000)), (Some(0), Some(10_000)));
        meter.leave(&session);
        session.store(90_000, Ordering::Relaxed);
        meter.note_source_end(Offset(11), 90_000);
        assert_eq!(meter.lag_ms(9_000, 90_000), Some(30_000), "a paused partition does not share its fetcher's news");
    }

    #[test]
    fn a_copy_that_stays_an_hour_behind_shows_about_an_hour() {
        let mut meter = Meter::default();
        for second in 1..20_000 {
            meter.note_source_end(Offset(second), second * 1_000);
            meter.note_copied_end(Offset((second - 3_600).max(0)));
            let lag_ms = meter.lag_ms(0, second * 1_000);
            assert!(second <= 3_600 || lag_ms.is_some_and(|ms| (3_600_000..4_000_000).contains(&ms)), "{lag_ms:?}");
        }
    }
}
