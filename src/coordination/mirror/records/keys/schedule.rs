//! Decides when the keys of one partition are compared, and keeps the last outcome.

use super::table::KeyTally;
use highwater_ids::Offset;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct KeySchedule {
    /// The log may lack tombstones below this offset.
    doubted_end: Offset,
    /// A comparison has found no difference below this offset.
    proven_end: Offset,
    /// The earliest time of a comparison that nobody waits for.
    due: Option<Instant>,
    /// The earliest time of the next attempt after a failure.
    retry: Option<Instant>,
    /// Comparisons are numbered from 1. These are the last one that began, and the last one that was requested.
    begun: u32,
    requested: u32,
    /// The comparisons up to this one prove nothing, because they may have read a former leader of the source.
    outdated: u32,
    is_running: bool,
    last: Option<(u32, Result<KeyTally, String>)>,
    /// A promotion has had to wait for the comparison.
    is_awaited: bool,
}

impl KeySchedule {
    pub(crate) fn doubt(&mut self, end: Offset, due: Instant) {
        (self.doubted_end, self.due) = (end, Some(due));
    }

    /// Forgets all comparisons so far, including a running one. A doubt that is still open keeps its time.
    pub(crate) fn forget_proof(&mut self, due: Instant) {
        if !self.is_in_doubt() {
            self.due = Some(due);
        }
        (self.proven_end, self.outdated) = (Offset::ZERO, self.begun);
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.doubted_end > self.proven_end
    }

    /// Returns whether a promotion must wait, and makes the comparison urgent if so.
    pub(crate) fn holds_promotion(&mut self) -> bool {
        self.is_awaited = self.is_in_doubt();
        self.is_awaited
    }

    /// Whether a command waits for a comparison.
    pub(crate) fn is_urgent(&self) -> bool {
        self.is_awaited || self.last.as_ref().map_or(0, |(number, _)| *number) < self.requested
    }

    /// Asks for a comparison that begins after this call, and returns its number.
    pub(crate) fn request(&mut self) -> u32 {
        self.requested = self.begun.saturating_add(1);
        self.requested
    }

    pub(crate) fn was_requested(&self, number: u32) -> bool {
        (1..=self.requested).contains(&number)
    }

    /// Returns the outcome of this comparison or a later one.
    pub(crate) fn outcome(&self, number: u32) -> Option<Result<KeyTally, String>> {
        self.last.as_ref().filter(|(last, _)| *last >= number).map(|(_, outcome)| outcome.clone())
    }

    /// Begins a comparison if one is due. `stable_end` is the last stable offset of a copy that has caught up.
    pub(crate) fn begin(&mut self, stable_end: Option<Offset>, only_urgent: bool, now: Instant) -> bool {
        let has_come = |time: Option<Instant>| time.is_none_or(|time| time <= now);
        let can_prove = self.is_in_doubt() && stable_end >= Some(self.doubted_end) && has_come(self.retry);
        let is_due = can_prove && (self.is_awaited || (!only_urgent && has_come(self.due)));
        let begins = !self.is_running && (is_due || self.requested > self.begun);
        if begins {
            (self.is_running, self.begun) = (true, self.begun.saturating_add(1));
        }
        begins
    }

    /// Takes the end of the compared records with their tally.
    pub(crate) fn finish(&mut self, outcome: Result<(Offset, KeyTally), String>, now: Instant) {
        match &outcome {
            Ok((_, tally)) if tally.first_difference.is_none() && self.begun == self.outdated => {}
            Ok((end, tally)) if tally.first_difference.is_none() => self.proven_end = *end,
            Ok((end, _)) => {
                (self.doubted_end, self.proven_end) = (self.doubted_end.max(*end), Offset::ZERO);
                (self.due, self.retry) = (None, Some(now + RETRY_PAUSE));
            }
            Err(_) => self.retry = Some(now + RETRY_PAUSE),
        }
        self.is_awaited &= self.is_in_doubt();
        (self.is_running, self.last) = (false, Some((self.begun, outcome.map(|(_, tally)| tally))));
    }

    /// Tells the operator why a promotion has had to wait.
    pub(crate) fn problem(&self) -> Option<String> {
        self.is_awaited.then(|| match &self.last {
            Some((_, Err(error))) => format!("a promotion needs a comparison of the keys, which has failed: {error}"),
            _ => "the link compares the keys of this compacted partition with the source's; a promotion waits for that"
                .into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_promotion_waits_for_a_comparison_with_the_new_leader_of_the_source() {
        let (mut keys, end, now) = (KeySchedule::default(), Offset(9), clock::now());
        let (equal, later) = (Ok((end, KeyTally::default())), now + Duration::from_secs(60));
        keys.doubt(end, now);
        assert!(keys.begin(Some(end), false, now));
        keys.forget_proof(later);
        keys.finish(equal.clone(), now);
        assert!(keys.begin(Some(end), false, now), "the first comparison began too early");
        keys.finish(equal, now);
        assert!(!keys.holds_promotion());

        keys.forget_proof(later);
        assert!(!keys.begin(Some(end), false, now), "an election alone starts no comparison at once");
        assert!(keys.holds_promotion());
        assert!(keys.begin(Some(end), false, now));
    }
}
