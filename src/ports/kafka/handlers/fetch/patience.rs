//! Decides whether a fetch responds now, or else for what it waits and how long. This file does no I/O.

use super::round::{FetchRound, FetchRules, Limit};
use super::session::Session;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// After this time, a consumer that could be answered already begins no further read from the disk.
const DISK_PATIENCE: Duration = Duration::from_millis(100);
/// A fetch outside of a session waits this long for the disk if it has something to send. It waits longer, because no
/// later fetch would take the records.
const DISK_PATIENCE_ALONE: Duration = Duration::from_secs(2);
/// A fetch outside of a session waits this long for the disk if it has nothing to send. Clients give up after thirty
/// seconds.
const DISK_WAIT_ALONE: Duration = Duration::from_secs(20);
/// A follower that only has a new high watermark to learn waits this long for records to go with it.
///
/// A wait of 100 ms saves no measurable CPU time.
pub(super) const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(5);
/// Pause between two reads of a fetch that waits for many bytes.
const GATHER_PAUSE: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// For records to go with a follower's new high watermarks. The fetch is judged again afterwards in any case.
    Linger { until: Instant },
    /// For the disk, which has the next records of the partition with this token.
    Disk { token: u32, limit: Limit, heeds_marks: bool, until: Instant },
    /// For a change of any partition. The end of a download from the bucket is one, too.
    Records { not_before: Instant, until: Instant },
}

impl Wait {
    pub(super) fn until(self) -> Instant {
        let (Wait::Linger { until } | Wait::Disk { until, .. } | Wait::Records { until, .. }) = self;
        until
    }
}

/// The times of one fetch.
pub(super) struct Patience {
    rules: FetchRules,
    begun: Instant,
    /// The end of the wait that the fetcher has asked for.
    deadline: Instant,
    is_session_kept: bool,
    /// `remote.fetch.max.wait.ms`, if the node has a bucket.
    bucket_wait: Option<Duration>,
    is_first_wait: bool,
    has_read_marks: bool,
}

impl Patience {
    pub(super) fn new(
        rules: FetchRules,
        time: Range<Instant>,
        is_session_kept: bool,
        bucket_wait: Option<Duration>,
    ) -> Patience {
        let (begun, deadline) = (time.start, time.end);
        Patience { rules, begun, deadline, is_session_kept, bucket_wait, is_first_wait: true, has_read_marks: false }
    }

    /// Returns `None` if the fetch should respond.
    pub(super) fn next_wait(&mut self, round: &FetchRound, session: &Session, now: Instant) -> Option<Wait> {
        let is_enough = round.is_enough(session);
        // This fetch is an acknowledgement, so a high watermark has risen or will rise in a moment. A response with only
        // that news would double the number of fetches.
        if std::mem::take(&mut self.is_first_wait)
            && session.watcher.is_some()
            && round.has_only_high_watermarks(session)
            && (is_enough || (!round.is_empty() && round.held_until().is_none()))
        {
            return Some(Wait::Linger { until: self.deadline.min(now + HIGH_WATERMARK_LINGER) });
        }
        if let Some(wait) = self.wait_for_disk(round, session, is_enough, now) {
            return Some(wait);
        }
        // A consumer whose records are being downloaded waits for `remote.fetch.max.wait.ms`, even if it asks for less.
        let bucket_wait = self.bucket_wait.filter(|_| round.waits_for_bucket());
        let deadline = bucket_wait.map_or(self.deadline, |wait| self.deadline.max(self.begun + wait));
        if is_enough || now >= deadline {
            return None;
        }
        // Records for a throttled follower may be held back, and no mark comes when they may go. Respond empty at that
        // time, so that the follower asks again.
        let until = round.held_until().map_or(deadline, |held| deadline.min(held.into()));
        let pause = if self.rules.min_bytes > 1 && self.has_read_marks { GATHER_PAUSE } else { Duration::ZERO };
        Some(Wait::Records { not_before: until.min(now + pause), until })
    }

    /// Notes that the marked partitions were read again.
    pub(super) fn note_marks(&mut self) {
        self.has_read_marks = true;
    }

    /// Returns the wait for the first partition whose records are on the disk, if they are wanted.
    fn wait_for_disk(&self, round: &FetchRound, session: &Session, is_enough: bool, now: Instant) -> Option<Wait> {
        let is_follower = self.rules.is_follower;
        let has_time_and_room = !round.is_full() && now < self.begun + DISK_PATIENCE;
        let token = (!is_enough || is_follower || has_time_and_room).then(|| round.on_disk(session, !is_enough))??;
        let limit = round.limit_in_place(session, token).filter(|limit| limit.max_bytes > 0 || limit.at_least_one)?;
        // Only a session that is kept has a next fetch that can take the records.
        let until = match (self.is_session_kept, is_enough) {
            // A follower begins the read but does not wait for it, because producers may wait for that follower.
            (_, true) if is_follower => now,
            (true, true) => self.begun + DISK_PATIENCE,
            (true, false) => self.deadline,
            (false, true) => self.begun + DISK_PATIENCE_ALONE,
            (false, false) => self.begun + DISK_WAIT_ALONE,
        };
        Some(Wait::Disk { token, limit, heeds_marks: is_follower && !is_enough, until })
    }
}

#[cfg(test)]
mod tests;
