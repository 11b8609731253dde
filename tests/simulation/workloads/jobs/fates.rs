//! Judges the fate of each record, once the run has finished.

use super::ledger::{Delivery, Ledger, Position};
use crate::report::{self, fail};
use chaos_checker::history::Value;
use chaos_checker::history::queue::{DELIVERIES_MAX, Decision};
use std::collections::BTreeMap;

#[derive(Debug)]
pub struct Letter {
    /// The offset in the dead-letter topic.
    pub offset: i64,
    pub position: Position,
    pub value: Option<Value>,
    pub count: i16,
}

impl Ledger {
    /// Judges the finished run. The letters of a partition are used below its offset in `used_ends`.
    pub fn judge(
        &self,
        records: &BTreeMap<Position, Option<Value>>,
        letters: &[Letter],
        used_ends: &BTreeMap<i32, i64>,
    ) {
        let is_written = |position, value| records.get(&position) == Some(&value);
        if let Some(wrong) = self.deliveries.iter().find(|it| !is_written(it.position, Some(it.value))) {
            fail("inconsistent offset", format_args!("the topic does not have the record of {wrong:?}"));
        }
        if let Some(wrong) = letters.iter().find(|it| !is_written(it.position, it.value)) {
            fail("wrong letter", format_args!("the topic does not have the record of {wrong:?}"));
        }
        for (&position, value) in records {
            let deliveries = Vec::from_iter(self.deliveries.iter().filter(|it| it.position == position));
            let letters = Vec::from_iter(letters.iter().filter(|it| it.position == position));
            let evidence = || format!("{position:?} has {letters:?} and {deliveries:?}");
            let accepted_ms = deliveries.iter().filter_map(|it| it.sent_ms(Decision::Accept)).min();
            let used_end = used_ends.get(&position.0).copied().unwrap_or(0);
            if accepted_ms.is_none() && letters.last().is_none_or(|last| last.offset < used_end) {
                fail("lost record", evidence());
            }
            if !self.has_a_death_for_each(&letters, &deliveries) {
                fail("letter without a death", evidence());
            }
            if !self.has_a_letter_for_each_return(&letters, &deliveries) {
                fail(if letters.is_empty() { "confirmed record returned" } else { "revived twice" }, evidence());
            }
            if letters.is_empty() && !counts_each_release(&deliveries) {
                fail("delivery not counted", evidence());
            }
            let mut intrusions = self.intrusions.iter().filter(|(at, _)| *at == position);
            if let Some((_, at_ms)) = intrusions.find(|(_, at_ms)| !may_be_finished(&letters, &deliveries, *at_ms)) {
                fail("foreign acknowledgement", format_args!("one was confirmed at {at_ms} ms, but {}", evidence()));
            }
            // The first delivery of a later record with this key.
            let is_later = |it: &&Delivery| it.position.0 == position.0 && it.position.1 > position.1;
            let mut later = self.deliveries.iter().filter(is_later);
            let Some(next) = later.find(|it| value.is_some_and(|value| self.orders(value, it))) else {
                continue;
            };
            let was_finished = !letters.is_empty() || accepted_ms.is_some_and(|at_ms| at_ms <= next.received_ms);
            let mut returns = deliveries.iter().filter(|it| it.asked_ms > next.received_ms);
            if !was_finished || returns.any(|it| self.revivals_max(&letters, it.received_ms) == 0) {
                fail("key out of order", format_args!("{next:?} came, but {}", evidence()));
            }
        }
        report::count("deliveries of jobs", self.deliveries.len());
        report::count("deliveries in order", self.deliveries.iter().filter(|it| self.is_ordered(it)).count());
        report::count("dead jobs", letters.len());
        let is_used = |letter: &&Letter| used_ends.get(&letter.position.0).is_some_and(|end| letter.offset < *end);
        report::count("jobs revived", letters.iter().filter(is_used).count());
    }

    /// A death needs a rejection or the last attempt. A record dies again only after a redrive that ends between the
    /// two letters.
    fn has_a_death_for_each(&self, letters: &[&Letter], deliveries: &[&Delivery]) -> bool {
        let rejections = deliveries.iter().filter(|it| it.sent_ms(Decision::Reject).is_some()).count();
        let is_revived =
            |pair: &[&Letter]| self.redrives.iter().any(|(_, end)| pair[0].offset < *end && *end <= pair[1].offset);
        letters.iter().filter(|it| it.count < DELIVERIES_MAX).count() <= rejections
            && letters.windows(2).all(is_revived)
    }

    /// Each delivery after a confirmed acceptance or rejection proves one more revival.
    fn has_a_letter_for_each_return(&self, letters: &[&Letter], deliveries: &[&Delivery]) -> bool {
        let mut revivals: Vec<usize> = Vec::new();
        deliveries.iter().all(|new| {
            let is_finished = |old: &Delivery| {
                old.confirmed_ms(&[Decision::Accept, Decision::Reject]).is_some_and(|at_ms| at_ms < new.asked_ms)
            };
            let finished = deliveries.iter().zip(&revivals).filter(|(old, _)| is_finished(old));
            let proven = finished.map(|(_, before)| before + 1).max().unwrap_or(0);
            revivals.push(proven);
            proven <= self.revivals_max(letters, new.received_ms)
        })
    }

    /// Counts the letters that redrives have named until then.
    fn revivals_max(&self, letters: &[&Letter], until_ms: u32) -> usize {
        let end = self.redrives.iter().filter(|(at_ms, _)| *at_ms <= until_ms).map(|(_, end)| *end).fold(0, i64::max);
        letters.iter().filter(|letter| letter.offset < end).count()
    }
}

/// A release that is confirmed in the session of its delivery has stored that delivery's count.
fn counts_each_release(deliveries: &[&Delivery]) -> bool {
    deliveries.iter().all(|old| {
        let released_ms = old.confirmed_ms(&[Decision::Release]);
        let released_ms = released_ms.filter(|at_ms| old.abandoned_ms.is_none_or(|ended_ms| *at_ms < ended_ms));
        released_ms.is_none_or(|at_ms| deliveries.iter().all(|new| new.asked_ms <= at_ms || new.count > old.count))
    })
}

/// As in Kafka, a leader confirms any acknowledgement below the group's start. The record was finished by then.
fn may_be_finished(letters: &[&Letter], deliveries: &[&Delivery], at_ms: u32) -> bool {
    let mut verdicts_ms =
        deliveries.iter().flat_map(|it| [Decision::Accept, Decision::Reject].map(|one| it.sent_ms(one)));
    verdicts_ms.any(|sent_ms| sent_ms.is_some_and(|sent_ms| sent_ms <= at_ms))
        || letters.iter().any(|letter| letter.count >= DELIVERIES_MAX)
}
