//! Judges the group's work at the end of a shift. The checks of `jobs` cover the records that this shift has sent. The
//! older ones may have come through an event, after which they may be delivered again.

use super::ledger::number_of;
use super::shift::Shift;
use crate::report::{self, fail};
use crate::workloads::jobs::{Delivery, Letter, Position};
use chaos_checker::history::Value;
use chaos_checker::history::queue::Decision;
use std::collections::BTreeMap;

/// The state of a cluster, read in this order.
pub struct Outcome {
    pub starts: BTreeMap<i32, i64>,
    pub records: BTreeMap<Position, Value>,
    pub letters: Vec<Letter>,
}

impl Outcome {
    /// Fails if the group's start has passed a record that was not accepted and has no letter. Otherwise returns the
    /// number of records whose letters a recovery may have lost.
    pub fn first_unfinished(&self, shift: &Shift) -> Result<usize, String> {
        let mut unfinished = self.passed().filter(|(at, value)| !self.is_finished(shift, *at, *value, u32::MAX));
        unfinished.try_fold(0, |excused, (at, value)| match may_lack_letter(shift, at, value) {
            true => Ok(excused + 1),
            false => Err(format!("{at:?} is {value:?}, and the group is at {:?}", self.starts)),
        })
    }

    /// Judges a shift whose workers have ended, and notes what the next one must find.
    pub fn judge(mut self, shift: &Shift) {
        let excused = self.first_unfinished(shift).unwrap_or_else(|why| fail("lost record", why));
        // No design can write a letter again that was lost after all its replicas had it.
        (0..excused).for_each(|_| report::excuse("letter lost with all its replicas"));
        for delivery in &shift.jobs.ledger.borrow().deliveries {
            self.check_delivery(shift, delivery);
        }

        let is_new = |value: Value| number_of(value) >= shift.first_record;
        let (mut ledger, mut own) = (shift.crossing.ledger.borrow_mut(), shift.jobs.ledger.borrow_mut());
        let older = Vec::from_iter(own.deliveries.extract_if(.., |delivery| !is_new(delivery.value)));
        report::count("deliveries of records that came through an event", older.len());
        self.letters.retain(|letter| letter.value.is_none_or(is_new));
        let records = self.records.iter().filter(|(_, value)| is_new(**value));
        own.judge(&records.map(|(at, value)| (*at, Some(*value))).collect(), &self.letters, &BTreeMap::new());
        ledger.deliveries.extend(older.into_iter().chain(own.deliveries.drain(..)));
        (ledger.kept, ledger.finished_ends) = (self.records, self.starts);
    }

    fn check_delivery(&self, shift: &Shift, new: &Delivery) {
        let (ledger, own) = (shift.crossing.ledger.borrow(), shift.jobs.ledger.borrow());
        if self.records.get(&new.position) != Some(&new.value) {
            fail("inconsistent offset", format_args!("the queue does not have the record of {new:?}"));
        }
        if ledger.finished_ends.get(&new.position.0).is_some_and(|end| new.position.1 < *end) {
            fail("confirmed record returned", format_args!("{new:?} came after starts of {:?}", ledger.finished_ends));
        }
        for old in own.deliveries.iter().filter(|old| old.position.0 == new.position.0) {
            let confirmed_ms = old.confirmed_ms(&[Decision::Accept, Decision::Reject]);
            if old.position == new.position && confirmed_ms.is_some_and(|at_ms| at_ms < new.asked_ms) {
                fail("confirmed record returned", format_args!("{new:?} came after {old:?}"));
            }
            if old.position > new.position && old.received_ms < new.asked_ms && own.orders(old.value, new) {
                fail("key out of order", format_args!("{new:?} came after {old:?}"));
            }
        }
        let mut earlier = self.records.range((new.position.0, 0)..new.position);
        if let Some((at, value)) = earlier.rfind(|(_, value)| own.orders(**value, new))
            && !self.is_finished(shift, *at, *value, new.received_ms)
            && !may_lack_letter(shift, *at, *value)
        {
            fail("key out of order", format_args!("{new:?} came before {at:?} was finished"));
        }
    }

    fn passed(&self) -> impl Iterator<Item = (Position, Value)> {
        let is_passed = |(partition, offset): &Position| self.starts.get(partition).is_some_and(|start| offset < start);
        self.records.iter().filter(move |(at, _)| is_passed(at)).map(|(at, value)| (*at, *value))
    }

    /// Whether a record has a letter, or a worker of any shift has accepted it until then.
    fn is_finished(&self, shift: &Shift, at: Position, value: Value, until_ms: u32) -> bool {
        let (ledger, own) = (shift.crossing.ledger.borrow(), shift.jobs.ledger.borrow());
        let deliveries =
            ledger.deliveries.iter().chain(&own.deliveries).filter(|it| (it.position, it.value) == (at, value));
        deliveries.filter_map(|it| it.sent_ms(Decision::Accept)).any(|sent_ms| sent_ms <= until_ms)
            || self.letters.iter().any(|letter| (letter.position, letter.value) == (at, Some(value)))
    }
}

fn may_lack_letter(shift: &Shift, at: Position, value: Value) -> bool {
    let ledger = shift.crossing.ledger.borrow();
    ledger.deliveries[..ledger.deliveries_before_lost_letters].iter().any(|it| (it.position, it.value) == (at, value))
}
