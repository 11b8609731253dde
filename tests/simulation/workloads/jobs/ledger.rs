//! The deliveries and redrives that the clients have seen, and the checks of them. Times are true milliseconds.
//!
//! A response may be late, so a worker knows only that its lock began between its request and the response.

use crate::machine::host::Host;
use crate::report::{self, fail};
use crate::workloads::queue::LOCK_DURATION_MS;
use chaos_checker::chance::mix;
use chaos_checker::history::Value;
use chaos_checker::history::queue::{Ack, AckOutcome, DELIVERIES_MAX, Decision};
use std::collections::BTreeMap;
use std::time::Duration;

const KEYLESS_ONE_IN: u64 = 10;
const ROUNDING_MS: u32 = 3;

/// A partition and an offset.
pub type Position = (i32, i64);

#[derive(Clone, Copy)]
pub struct Rules {
    pub is_ordered: bool,
    pub keys: u64,
    pub backoff_ms: u32,
    pub backoff_max_ms: u32,
    pub fastest_clock_rate: f64,
}

#[derive(Debug)]
pub struct Delivery {
    pub member: String,
    pub position: Position,
    pub value: Value,
    pub count: i16,
    pub asked_ms: u32,
    pub received_ms: u32,
    pub ack: Option<Ack>,
    /// When the member began its next session. Its fetches may get the record again from then on.
    pub abandoned_ms: Option<u32>,
}

#[derive(Debug)]
pub struct Letter {
    /// The offset in the dead-letter topic.
    pub offset: i64,
    pub position: Position,
    pub value: Option<Value>,
    pub count: i16,
}

pub struct Ledger {
    pub rules: Rules,
    /// In the order of their arrival.
    pub deliveries: Vec<Delivery>,
    /// For each redrive: a time before its request, and the end of its letters.
    pub redrives: Vec<(u32, i64)>,
}

impl Rules {
    pub fn key_of(&self, value: Value) -> Option<u64> {
        let hash = mix(value.0 ^ self.keys);
        (!hash.is_multiple_of(KEYLESS_ONE_IN)).then_some(hash / KEYLESS_ONE_IN % self.keys)
    }

    /// Whether the group must keep two records of one partition in order.
    fn orders(&self, one: Value, other: Value) -> bool {
        self.is_ordered && self.key_of(one).is_some() && self.key_of(one) == self.key_of(other)
    }

    /// Returns the shortest true time in which a leader's clock shows this span.
    fn shortest_ms(&self, span_ms: u32) -> u32 {
        ((f64::from(span_ms) / self.fastest_clock_rate) as u32).saturating_sub(ROUNDING_MS)
    }

    /// Returns the shortest wait after the delivery with this count.
    fn wait_ms(&self, count: i16) -> u32 {
        self.shortest_ms((self.backoff_ms << (count - 1)).min(self.backoff_max_ms.max(self.backoff_ms)) / 2)
    }
}

impl Delivery {
    fn confirmed_ms(&self, decisions: &[Decision]) -> Option<u32> {
        let ack = self.ack.filter(|ack| decisions.contains(&ack.decision))?;
        if let AckOutcome::Confirmed(at_ms) = ack.outcome { Some(at_ms) } else { None }
    }

    /// Returns when the worker sent this decision, unless the leader has refused it.
    fn sent_ms(&self, decision: Decision) -> Option<u32> {
        let ack = self.ack.filter(|ack| ack.decision == decision && !matches!(ack.outcome, AckOutcome::Refused));
        ack.map(|ack| ack.sent_ms)
    }
}

impl Ledger {
    pub fn new(rules: Rules) -> Ledger {
        Ledger { rules, deliveries: Vec::new(), redrives: Vec::new() }
    }

    /// Checks locks and back-offs at once, so that the story of a failure shows its cause.
    pub fn add(&mut self, new: Delivery) {
        for old in self.deliveries.iter().filter(|old| old.position.0 == new.position.0) {
            let is_same = old.position == new.position;
            if ((is_same && self.rules.is_ordered) || self.rules.orders(old.value, new.value))
                && new.received_ms < self.locked_until_ms(old)
                && old.received_ms < self.locked_until_ms(&new)
            {
                fail("two locks of a key", format_args!("{new:?} came during {old:?}"));
            }
            if is_same && new.count > old.count {
                self.check_backoff(old, &new);
            }
        }
        self.deliveries.push(new);
    }

    pub fn note_new_session(&mut self, member: &str, partition: i32, at_ms: u32) {
        for own in self.deliveries.iter_mut().filter(|it| it.member == member && it.position.0 == partition) {
            own.abandoned_ms.get_or_insert(at_ms);
        }
    }

    /// Returns the time until which an ordered group surely keeps the lock.
    fn locked_until_ms(&self, held: &Delivery) -> u32 {
        // An acknowledgement that the member has sent for an earlier lock may still arrive, and end this one.
        let own = self.deliveries.iter().filter(|it| it.position == held.position && it.member == held.member);
        let stray = own.filter_map(|it| it.ack).filter(|ack| matches!(ack.outcome, AckOutcome::Unknown));
        let expiry_ms = held.asked_ms + self.rules.shortest_ms(LOCK_DURATION_MS as u32);
        stray.chain(held.ack).map(|ack| ack.sent_ms).chain(held.abandoned_ms).fold(expiry_ms, u32::min)
    }

    fn check_backoff(&self, old: &Delivery, new: &Delivery) {
        // Without order, a lock may end at any time, and a new leader forgets it. Only a confirmed release is certain.
        // The same holds once the member is back, because it gets the records of its lost session at once.
        let is_back = old.abandoned_ms.is_some() || old.member == new.member;
        let failed_ms = match self.rules.is_ordered && !is_back {
            true => (old.received_ms < new.asked_ms).then(|| self.locked_until_ms(old).max(old.asked_ms)),
            false => {
                let confirmed = old.confirmed_ms(&[Decision::Release]).filter(|at_ms| *at_ms <= new.asked_ms);
                confirmed.and(old.sent_ms(Decision::Release))
            }
        };
        let Some(failed_ms) = failed_ms else { return };
        let early_ms = i64::from(failed_ms + self.rules.wait_ms(old.count)) - i64::from(new.received_ms);
        if early_ms > clock_error_ms(failed_ms) {
            fail("retried early", format_args!("{new:?} came {early_ms} ms too soon after {old:?}"));
        }
        report::count("back-offs checked", 1);
    }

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
            // The first delivery of a later record with this key.
            let is_later = |it: &&Delivery| it.position.0 == position.0 && it.position.1 > position.1;
            let mut later = self.deliveries.iter().filter(is_later);
            let Some(next) = later.find(|it| value.is_some_and(|value| self.rules.orders(value, it.value))) else {
                continue;
            };
            let was_finished = !letters.is_empty() || accepted_ms.is_some_and(|at_ms| at_ms <= next.received_ms);
            let mut returns = deliveries.iter().filter(|it| it.asked_ms > next.received_ms);
            if !was_finished || returns.any(|it| self.revivals_max(&letters, it.received_ms) == 0) {
                fail("key out of order", format_args!("{next:?} came, but {}", evidence()));
            }
        }
        report::count("deliveries of jobs", self.deliveries.len());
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

/// Returns how much a due time can lose since then on its way from leader to leader: the difference of their wall
/// clocks, and each move of a clock in between.
fn clock_error_ms(since_ms: u32) -> i64 {
    let leads = Vec::from_iter(Host::all().map(|host| host.leads_ms(Duration::from_millis(since_ms.into()))));
    let moves_ms: i64 = leads.iter().flat_map(|leads| leads.windows(2)).map(|pair| (pair[1] - pair[0]).abs()).sum();
    let (low_ms, high_ms) = leads.iter().flatten().fold((0, 0), |(low, high), it| (*it.min(&low), *it.max(&high)));
    high_ms - low_ms + moves_ms
}
