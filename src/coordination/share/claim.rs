//! The records that one fetch may still acquire, in all its partitions. Pure.

use super::runs::Run;
use super::types::Rules;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Claim {
    pub member: Arc<str>,
    records_left: i64,
    /// If false, the fetch may exceed its limits up to the end of a batch.
    is_exact: bool,
    has_records: bool,
    /// The delivery count of the failing records that the fetch has taken. It then takes no others.
    failing_count: Option<i16>,
}

impl Claim {
    pub(crate) fn new(member: Arc<str>, records_max: i64, is_exact: bool) -> Claim {
        Claim { member, records_left: records_max, is_exact, has_records: false, failing_count: None }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.records_left <= 0
    }

    pub(crate) fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// Ends the fetch, although it has room for records.
    pub(crate) fn fill(&mut self) {
        self.records_left = 0;
    }

    /// Whether records with this delivery count may join those that the fetch has.
    pub(crate) fn admits(&self, delivery_count: i16, rules: &Rules) -> bool {
        !self.has_records || self.failing_count == failures(delivery_count, rules).map(|_| delivery_count)
    }

    /// Takes the first of `offered` records of a run, and returns their number. Takes none only if it is full then.
    ///
    /// Records that keep failing are halved, and their last attempt comes alone. So a record that kills its consumer
    /// does not take its neighbours along.
    pub(crate) fn take(&mut self, run: &Run, offered: i64, rules: &Rules) -> i64 {
        if !self.admits(run.delivery_count, rules) {
            self.fill();
        } else if let Some(failures) = failures(run.delivery_count, rules).filter(|_| !self.has_records) {
            // Jitter and keys leave runs of one record, so there the fetch is halved instead.
            let half = if rules.defers() { self.records_left >> failures.min(62) } else { run.records() / 2 };
            let is_last = run.delivery_count >= rules.delivery_limit - 1;
            self.records_left = self.records_left.min(if is_last { 1 } else { half.max(1) });
            (self.is_exact, self.failing_count) = (true, Some(run.delivery_count));
        }
        if self.is_full() {
            return 0;
        }
        let count = if self.is_exact { offered.min(self.records_left) } else { offered };
        (self.records_left, self.has_records) = (self.records_left - count, true);
        count
    }
}

/// Counts a record's failures from the one on that has used half of its deliveries, and at least two.
fn failures(delivery_count: i16, rules: &Rules) -> Option<i16> {
    Some(delivery_count - (rules.delivery_limit - rules.delivery_limit / 2).max(2) + 1).filter(|count| *count > 0)
}
