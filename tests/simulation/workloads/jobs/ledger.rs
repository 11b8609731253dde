//! The deliveries and redrives that the clients have seen, and the checks of locks and back-offs. Times are true
//! milliseconds.
//!
//! A response may be late, so a worker knows only that its lock began between its request and the response.

use crate::cluster::clocks;
use crate::machine::host::Host;
use crate::machine::now_ms;
use crate::report::{self, fail};
use crate::workloads::queue::LOCK_DURATION_MS;
use chaos_checker::chance::mix;
use chaos_checker::history::Value;
use chaos_checker::history::queue::{Ack, AckOutcome, DELIVERIES_MAX, Decision};
use std::collections::BTreeSet;
use std::time::Duration;

const KEYLESS_ONE_IN: u64 = 10;
const ROUNDING_MS: u32 = 3;
const LOCK_MS: u32 = LOCK_DURATION_MS as u32;

/// A partition and an offset.
pub type Position = (i32, i64);

#[derive(Clone, Copy, Default)]
pub struct Rules {
    pub keys: u64,
    pub backoff_ms: u32,
    pub backoff_max_ms: u32,
}

#[derive(Debug)]
pub struct Delivery {
    pub member: String,
    pub position: Position,
    pub value: Value,
    pub count: i16,
    pub asked_ms: u32,
    pub received_ms: u32,
    /// When the member sent the last renewal that was confirmed in time, or else its fetch.
    pub renewed_ms: u32,
    pub ack: Option<Ack>,
    /// When the member began its next session, or closed this one. The record may come again from then on.
    pub abandoned_ms: Option<u32>,
}

#[derive(Default)]
pub struct Ledger {
    pub rules: Rules,
    /// The number of values so far. Each has its number as its sequence.
    pub values: u64,
    /// The values whose transaction is open or aborted, because their producer has asked for no commit.
    pub uncommitted: BTreeSet<Value>,
    /// The first value that was sent after all brokers had confirmed order by key.
    pub ordered_from: Option<u64>,
    /// When the operator first asked to turn the order off.
    pub ordered_until_ms: Option<u32>,
    /// Whether the operator has asked to turn the order on while the group runs.
    pub is_ordered_late: bool,
    /// In the order of their arrival.
    pub deliveries: Vec<Delivery>,
    /// For each redrive: a time before its request, and the end of its letters.
    pub redrives: Vec<(u32, i64)>,
    /// The records whose acknowledgement was confirmed to a client that never held them, each with the time.
    pub intrusions: Vec<(Position, u32)>,
}

impl Rules {
    pub fn key_of(&self, value: Value) -> Option<u64> {
        let hash = mix(value.0 ^ self.keys);
        (!hash.is_multiple_of(KEYLESS_ONE_IN)).then_some(hash / KEYLESS_ONE_IN % self.keys)
    }

    /// Returns the shortest wait after the delivery with this count.
    fn wait_ms(&self, count: i16) -> u32 {
        (self.backoff_ms << (count - 1)).min(self.backoff_max_ms.max(self.backoff_ms)) / 2
    }
}

impl Delivery {
    pub fn confirmed_ms(&self, decisions: &[Decision]) -> Option<u32> {
        let ack = self.ack.filter(|ack| decisions.contains(&ack.decision))?;
        if let AckOutcome::Confirmed(at_ms) = ack.outcome { Some(at_ms) } else { None }
    }

    /// Returns when the worker sent this decision, unless the leader has refused it.
    pub fn sent_ms(&self, decision: Decision) -> Option<u32> {
        let ack = self.ack.filter(|ack| ack.decision == decision && !matches!(ack.outcome, AckOutcome::Refused));
        ack.map(|ack| ack.sent_ms)
    }
}

impl Ledger {
    /// Checks a delivery at once, so that the story of a failure shows its cause.
    pub fn add(&mut self, new: Delivery, brokers: &[Host]) {
        if self.uncommitted.contains(&new.value) {
            fail("aborted read", format_args!("{new:?} came, although nobody has asked to commit it"));
        }
        if !(1..=DELIVERIES_MAX).contains(&new.count) {
            fail("too many deliveries", format_args!("{new:?}"));
        }
        for old in self.deliveries.iter().filter(|old| old.position.0 == new.position.0) {
            let is_same = old.position == new.position;
            let is_exclusive = if is_same { self.is_ordered(&new) } else { self.orders(old.value, &new) };
            let overlaps = |rate| {
                new.received_ms < self.locked_until_ms(old, rate) && old.received_ms < self.locked_until_ms(&new, rate)
            };
            if is_exclusive
                && new.received_ms < old.renewed_ms + LOCK_MS
                && holds_on_each_clock(brokers, old.renewed_ms.min(new.asked_ms), overlaps)
            {
                fail("two locks of a key", format_args!("{new:?} came during {old:?}"));
            }
            if is_same && new.count > old.count {
                self.check_backoff(old, &new, brokers);
            }
        }
        self.deliveries.push(new);
    }

    /// Notes that a member leaves its locks in these partitions behind.
    pub fn note_abandoned(&mut self, member: &str, is_chosen: impl Fn(i32) -> bool) {
        for own in self.deliveries.iter_mut().filter(|it| it.member == member && is_chosen(it.position.0)) {
            own.abandoned_ms.get_or_insert(now_ms());
        }
    }

    /// Notes a confirmed renewal. It counts only if the lock has surely lasted until now.
    pub fn note_renewal(&mut self, place: usize, sent_ms: u32, brokers: &[Host]) {
        let held = &self.deliveries[place];
        if now_ms() < self.kept_until_ms(held, clocks::fastest_rate(brokers, time(held.renewed_ms))) {
            self.deliveries[place].renewed_ms = sent_ms;
            report::count("locks renewed", 1);
        }
    }

    /// Checks that a request was refused because one of its locks had ended.
    pub fn check_refusal(&self, held: &[Delivery], brokers: &[Host]) {
        let Some(since_ms) = held.iter().map(|it| it.renewed_ms).min() else { return };
        let are_kept = |rate| held.iter().all(|it| now_ms() < self.kept_until_ms(it, rate));
        let are_stored = self.ordered_until_ms.is_none() && held.iter().all(|it| self.is_ordered(it));
        if are_stored && holds_on_each_clock(brokers, since_ms, are_kept) {
            fail("lock ended early", format_args!("the leader says that its member does not hold {held:?}"));
        }
    }

    /// Whether order by key was in force from the production of a record until this delivery of it.
    pub fn is_ordered(&self, delivery: &Delivery) -> bool {
        self.is_sent_in_order(delivery.value) && self.ordered_until_ms.is_none_or(|at_ms| delivery.received_ms < at_ms)
    }

    /// Whether the group had to keep a delivery in order with another record of its partition.
    pub fn orders(&self, other: Value, delivery: &Delivery) -> bool {
        let key = self.rules.key_of(other);
        key.is_some()
            && key == self.rules.key_of(delivery.value)
            && self.is_sent_in_order(other)
            && self.is_ordered(delivery)
    }

    fn is_sent_in_order(&self, value: Value) -> bool {
        self.ordered_from.is_some_and(|first| value.sequence() >= first)
    }

    /// Returns the time until which an ordered group surely keeps the lock, on clocks of this rate.
    fn locked_until_ms(&self, held: &Delivery, rate: f64) -> u32 {
        self.kept_until_ms(held, rate).min(held.ack.map_or(u32::MAX, |ack| ack.sent_ms))
    }

    /// Returns the same, as if the delivery's own acknowledgement were refused.
    fn kept_until_ms(&self, held: &Delivery, rate: f64) -> u32 {
        // An acknowledgement that the member has sent for an earlier lock may still arrive, and end this one.
        let own = self.deliveries.iter().filter(|it| it.position == held.position && it.member == held.member);
        let stray = own.filter_map(|it| it.ack).filter(|ack| matches!(ack.outcome, AckOutcome::Unknown));
        let expiry_ms = held.renewed_ms + shortest_ms(LOCK_MS, rate);
        stray.map(|ack| ack.sent_ms).chain(held.abandoned_ms).fold(expiry_ms, u32::min)
    }

    fn check_backoff(&self, old: &Delivery, new: &Delivery, brokers: &[Host]) {
        // Without order, a lock may end at any time, and a new leader forgets it. Only a confirmed release is certain.
        // The same holds once the member is back, because it gets the records of its lost session at once.
        let is_back = old.abandoned_ms.is_some() || old.member == new.member;
        let early_ms = |rate| {
            let failed_ms = match self.is_ordered(new) && !is_back {
                true => (old.received_ms < new.asked_ms).then(|| self.locked_until_ms(old, rate).max(old.asked_ms)),
                false => {
                    let confirmed = old.confirmed_ms(&[Decision::Release]).filter(|at_ms| *at_ms <= new.asked_ms);
                    confirmed.and(old.sent_ms(Decision::Release))
                }
            };
            Some(i64::from(failed_ms? + shortest_ms(self.rules.wait_ms(old.count), rate)) - i64::from(new.received_ms))
        };
        let Some(least_ms) = early_ms(clocks::fastest_rate(brokers, time(old.asked_ms))) else { return };
        match () {
            () if early_ms(1.0) <= Some(0) => report::count("back-offs checked", 1),
            () if least_ms <= clock_error_ms(brokers, old.asked_ms) => report::excuse("back-off on a wrong clock"),
            // A deferred record that the new order blocks waits only for its key, as the manual says.
            () if self.is_ordered_late && !self.is_ordered(new) => report::excuse("back-off ended by order"),
            () => fail("retried early", format_args!("{new:?} came {least_ms} ms too soon after {old:?}")),
        }
    }
}

/// Whether a claim about a lock holds on a right clock, and on the fastest that a broker has had since then.
fn holds_on_each_clock(brokers: &[Host], since_ms: u32, holds_at_rate: impl Fn(f64) -> bool) -> bool {
    if !holds_at_rate(1.0) {
        return false;
    }
    let holds = holds_at_rate(clocks::fastest_rate(brokers, time(since_ms)));
    if !holds {
        report::excuse("lock on a fast clock");
    }
    holds
}

/// Returns the shortest true time in which a clock of this rate shows a span.
fn shortest_ms(span_ms: u32, rate: f64) -> u32 {
    ((f64::from(span_ms) / rate) as u32).saturating_sub(ROUNDING_MS)
}

/// Returns how much a due time can lose since then on its way from leader to leader: the difference of their wall
/// clocks, and each move of a clock in between.
fn clock_error_ms(brokers: &[Host], since_ms: u32) -> i64 {
    let leads = Vec::from_iter(brokers.iter().map(|host| host.leads_ms(time(since_ms))));
    let moves_ms: i64 = leads.iter().flat_map(|leads| leads.windows(2)).map(|pair| (pair[1] - pair[0]).abs()).sum();
    let (least_ms, most_ms) = clocks::lead_range_ms(brokers, time(since_ms));
    most_ms - least_ms + moves_ms
}

fn time(at_ms: u32) -> Duration {
    Duration::from_millis(at_ms.into())
}
