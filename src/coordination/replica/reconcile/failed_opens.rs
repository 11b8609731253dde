//! Decides what to do about logs that could not be opened, and when. Pure.
//!
//! A full disk and too many open files are passing errors. Those logs are opened again, and the partitions that this
//! broker leads meanwhile are handed to replicas that can serve them. Any other error is final for this process,
//! because a recovery whose sync failed would trust the page cache the second time (replication.md, rule 19). The
//! controller is then told that this copy is out, as it is for a damaged one.

use highwater_ids::*;
use highwater_platform::backoff::Backoff;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The first pause. Doubled each time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const REPORT_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The longest pause before a log is opened again. So a log that can be opened again stays unserved no longer than
/// this.
const OPEN_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The action that is due for a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// Open it again. If this broker is to lead the partition, also hand it over to another replica.
    Open,
    /// Report it to the controller, as long as the image relies on this copy.
    Report,
}

struct Failed {
    due: Due,
    at: Instant,
    turns: u32,
    resigned_at: Option<Instant>,
}

/// Bound: the partitions assigned here.
#[derive(Default)]
pub(crate) struct FailedOpens(BTreeMap<TopicPartition, Failed>);

impl FailedOpens {
    /// Notes that a log could not be opened. Returns how often an action was due for the log before.
    pub(crate) fn note(&mut self, id: TopicPartition, is_transient: bool, now: Instant) -> u32 {
        let due = if is_transient { Due::Open } else { Due::Report };
        let first = if is_transient { now + PAUSE_MIN } else { now };
        let failed = self.0.entry(id).or_insert(Failed { due, at: first, turns: 0, resigned_at: None });
        if failed.due != due {
            *failed = Failed { due, at: first, turns: 0, resigned_at: None };
        }
        // The attempt may have taken longer than the pause.
        failed.at = failed.at.max(first);
        failed.turns
    }

    /// Returns whether the log has failed before. Nobody waits for its next attempt then.
    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.0.contains_key(&id)
    }

    /// Removes a log that is open, or no longer wanted here. Returns whether it was among the failed ones.
    pub(crate) fn forget(&mut self, id: TopicPartition) -> bool {
        self.0.remove(&id).is_some()
    }

    /// Called when the image has news of this partition. Returns true if the log must not be opened again. Its report
    /// is then due at once.
    pub(crate) fn is_final(&mut self, id: TopicPartition, now: Instant) -> bool {
        let failed = self.0.get_mut(&id).filter(|failed| failed.due == Due::Report);
        failed.is_some_and(|failed| {
            failed.at = now;
            true
        })
    }

    /// Decides whether this broker gives up the lead now. `is_fetched` says that an eligible replica has shown with a
    /// fetch that its log is open. Without that, the lead may only circle among replicas that cannot serve.
    ///
    /// So it then gives up the same partition only once a minute.
    pub(crate) fn resigns(&mut self, id: TopicPartition, is_fetched: bool, now: Instant) -> bool {
        let Some(failed) = self.0.get_mut(&id) else { return false };
        let is_due = is_fetched || failed.resigned_at.is_none_or(|at| now >= at + REPORT_PAUSE_MAX);
        if is_due {
            failed.resigned_at = Some(now);
        }
        is_due
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicPartition> {
        self.0.keys().copied()
    }

    /// The logs that are opened again.
    pub(crate) fn retried(&self) -> impl Iterator<Item = TopicPartition> {
        self.0.iter().filter(|(_, failed)| failed.due == Due::Open).map(|(id, _)| *id)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// When something is due next.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.0.values().map(|failed| failed.at).min()
    }

    /// Returns the actions that are due now. Each log has its next turn after a longer pause.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<(TopicPartition, Due)> {
        let due = self.0.iter_mut().filter(|(_, failed)| failed.at <= now);
        due.map(|(id, failed)| {
            failed.turns = failed.turns.saturating_add(1);
            let most = if failed.due == Due::Open { OPEN_PAUSE_MAX } else { REPORT_PAUSE_MAX };
            failed.at = now + Backoff::new(PAUSE_MIN, most).pause(failed.turns);
            (*id, failed.due)
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;
    use uuid::Uuid;

    #[test]
    fn a_leader_resigns_again_only_for_a_fetch_or_after_a_minute() {
        let id = TopicPartition::new(TopicId(Uuid::from_u128(1)), 0);
        let (mut failed, start) = (FailedOpens::default(), clock::now());
        failed.note(id, true, start);
        let resigns = [(1, false), (6, false), (11, true), (70, false), (71, false)]
            .map(|(seconds, is_fetched)| failed.resigns(id, is_fetched, start + Duration::from_secs(seconds)));
        assert_eq!(resigns, [true, false, true, false, true]);
    }

    #[test]
    fn logs_with_passing_errors_are_opened_again_and_others_are_reported() {
        let id = |partition| TopicPartition::new(TopicId(Uuid::from_u128(1)), partition);
        let (mut failed, start) = (FailedOpens::default(), clock::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(failed.next(), None);
        assert_eq!(failed.note(id(0), true, start), 0);
        assert_eq!(failed.note(id(1), false, start), 0);
        assert_eq!(failed.take_due(start), [(id(1), Due::Report)]);
        assert_eq!(failed.next(), Some(at(1)));
        assert_eq!(failed.take_due(at(1)), [(id(0), Due::Open)]);
        assert_eq!(failed.note(id(0), true, at(1)), 1);
        assert_eq!(failed.take_due(at(2)), [(id(1), Due::Report)], "pauses grow");
        assert_eq!(failed.take_due(at(3)), [(id(0), Due::Open)]);
        // The image changed.
        assert!(!failed.is_final(id(0), at(3)));
        assert!(failed.is_final(id(1), at(3)));
        assert_eq!(failed.take_due(at(3)), [(id(1), Due::Report)]);
        // A long attempt is followed by a pause, too.
        assert_eq!(failed.note(id(3), true, at(3)), 0);
        assert_eq!(failed.take_due(at(4)), [(id(3), Due::Open)]);
        assert_eq!(failed.note(id(3), true, at(30)), 1);
        assert!(failed.contains(id(3)) && !failed.take_due(at(30)).contains(&(id(3), Due::Open)));
        assert!(failed.take_due(at(31)).contains(&(id(3), Due::Open)));
        assert!(failed.forget(id(3)) && !failed.contains(id(3)));
        // The error has become final meanwhile.
        assert_eq!(failed.note(id(0), false, at(3)), 0);
        assert_eq!(failed.take_due(at(3)), [(id(0), Due::Report)]);
        assert_eq!(failed.note(id(2), true, start), 0);
        let tried = (1..=60).filter(|seconds| !failed.take_due(at(*seconds)).iter().all(|(due, _)| *due != id(2)));
        assert!(tried.count() > 60 / 5, "opened soon after there is room");
        assert!(failed.forget(id(2)));
        assert!(failed.forget(id(0)) && failed.forget(id(1)) && !failed.forget(id(1)));
        assert_eq!((failed.len(), failed.next()), (0, None));
    }
}
