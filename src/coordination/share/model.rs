//! Compares the machine with a model that keeps each record by itself. `jobs` has back-offs, keys and revivals.

mod jobs;

use super::acknowledgements::{Acknowledgement, Kind};
use super::claim::Claim;
use super::golden::{BATCH, RULES, fetch};
use super::machine::Machine;
use super::runs::State;
use super::stored::{Now, StoredState};
use super::types::Rules;
use highwater_ids::Offset;
use highwater_platform::clock;
use proptest::prelude::*;
use std::time::{Duration, Instant};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Record {
    Available(i16),
    Acquired(i16, usize, Instant),
    Archiving(i16),
    Finished,
}

#[derive(Clone, Debug)]
enum Event {
    Fetch {
        member: usize,
        count: i64,
        is_exact: bool,
    },
    /// `pick` chooses an unfinished record. Its holder sends the request, unless `is_stranger`.
    Acknowledge {
        pick: usize,
        count: usize,
        kinds: [Kind; 2],
        is_stranger: bool,
    },
    Close(usize),
    Wait(u64),
    /// The log start moves to this far behind the start.
    Delete(usize),
    Letters(i64),
    Failover,
}

fn event() -> impl Strategy<Value = Event> {
    let kind =
        || prop::sample::select(vec![Kind::Gap, Kind::Accept, Kind::Release, Kind::Release, Kind::Reject, Kind::Renew]);
    prop_oneof![
        6 => (0..3usize, 1..25i64, any::<bool>()).prop_map(|(member, count, is_exact)| Event::Fetch { member, count, is_exact }),
        10 => (0..100usize, 1..5usize, kind(), kind(), 0..8u8).prop_map(|(pick, count, first, second, chance)| {
            Event::Acknowledge { pick, count, kinds: [first, second], is_stranger: chance == 0 }
        }),
        2 => (0..3usize).prop_map(Event::Close),
        2 => (1..31u64).prop_map(Event::Wait),
        1 => (0..15usize).prop_map(Event::Delete),
        1 => (1..20i64).prop_map(Event::Letters),
        1 => Just(Event::Failover),
    ]
}

/// Holds the records from offset 0 to the last one that was delivered.
struct Model {
    records: Vec<Record>,
    rules: Rules,
    now: Instant,
}

impl Model {
    fn unfinished(&self) -> Vec<usize> {
        (0..self.records.len()).filter(|at| self.records[*at] != Record::Finished).collect()
    }

    fn start(&self) -> usize {
        self.unfinished().first().copied().unwrap_or(self.records.len())
    }

    fn dead(&self, count: i16) -> Record {
        if self.rules.has_dead_letter_topic { Record::Archiving(count) } else { Record::Finished }
    }

    fn released(&self, count: i16) -> Record {
        if count >= self.rules.delivery_limit { self.dead(count) } else { Record::Available(count) }
    }

    fn unlock(&mut self, is_chosen: impl Fn(usize, Instant) -> bool) {
        for at in 0..self.records.len() {
            if let Record::Acquired(count, member, until) = self.records[at]
                && is_chosen(member, until)
            {
                self.records[at] = self.released(count);
            }
        }
    }

    /// Checks the machine's choice of records against the rules, and locks them.
    fn fetch(&mut self, machine: &mut Machine, member: usize, count: i64, is_exact: bool) {
        let acquired = fetch(machine, Claim::new(MEMBERS[member].into(), count, is_exact), &self.rules, self.now);
        let taken =
            acquired.iter().flat_map(|run| (run.offsets.start.0..run.offsets.end.0).map(|at| (at, run.delivery_count)));
        let taken: Vec<(i64, i16)> = taken.collect();
        let first_available = |model: &Model| model.records.iter().position(|it| matches!(it, Record::Available(_)));
        let room = |model: &Model| model.rules.unfinished_max - model.unfinished().len() as i64;
        let overshoot = if is_exact { 0 } else { BATCH - 1 };
        assert_eq!(taken.is_empty(), first_available(self).is_none() && room(self) <= 0, "a fetch takes what it may");
        assert!(taken.len() as i64 <= count + overshoot);
        for &(offset, attempt) in &taken {
            let at = first_available(self).unwrap_or(self.records.len());
            assert_eq!(offset, at as i64, "the oldest record comes first");
            if at == self.records.len() {
                assert!(room(self) + overshoot > 0, "the limit of unfinished records holds");
                self.records.push(Record::Available(0));
            }
            assert_eq!(self.records[at], Record::Available(attempt - 1));
            assert!(attempt < self.rules.delivery_limit.max(3) || taken.len() == 1, "a last attempt comes alone");
            self.records[at] = Record::Acquired(attempt, member, self.now + self.rules.lock_duration);
        }
    }

    fn acknowledge(&mut self, machine: &mut Machine, member: usize, first: usize, count: usize, kinds: [Kind; 2]) {
        let ranges = [(first..first + count, kinds[0]), (first + count..first + count + 1, kinds[1])];
        let sent = ranges.clone().map(|(range, kind)| Acknowledgement {
            offsets: Offset(range.start as i64)..Offset(range.end as i64),
            kind,
        });
        let mut after = self.records.clone();
        let is_valid =
            ranges.into_iter().flat_map(|(range, kind)| range.map(move |at| (at, kind))).all(|(at, kind)| {
                let (attempt, holder) = match self.records.get(at) {
                    Some(Record::Acquired(attempt, holder, _)) => (*attempt, *holder),
                    Some(Record::Finished) => return at < self.start() || kind == Kind::Gap,
                    _ => return false,
                };
                after[at] = match kind {
                    Kind::Gap | Kind::Accept => Record::Finished,
                    Kind::Release => self.released(attempt),
                    Kind::Reject => self.dead(attempt),
                    Kind::Renew => Record::Acquired(attempt, member, self.now + self.rules.lock_duration),
                };
                holder == member
            });
        assert_eq!(machine.acknowledge(&MEMBERS[member].into(), &sent, &self.rules, self.now).is_ok(), is_valid);
        if is_valid {
            self.records = after;
        }
    }

    fn act(&mut self, machine: &mut Machine, event: &Event) {
        match *event {
            Event::Fetch { member, count, is_exact } => self.fetch(machine, member, count, is_exact),
            Event::Acknowledge { pick, count, kinds, is_stranger } => {
                let unfinished = self.unfinished();
                let first = unfinished.get(pick % unfinished.len().max(1)).copied().unwrap_or(0);
                let holder =
                    if let Some(Record::Acquired(_, holder, _)) = self.records.get(first) { *holder } else { 0 };
                let first = first.saturating_sub(usize::from(pick > 90));
                self.acknowledge(machine, (holder + usize::from(is_stranger)) % 3, first, count, kinds);
            }
            Event::Close(member) => {
                machine.release_all(MEMBERS[member], &self.rules, self.now);
                self.unlock(|holder, _| holder == member);
            }
            Event::Wait(seconds) => {
                let now = self.now + Duration::from_secs(seconds);
                self.now = now;
                machine.expire(&self.rules, now);
                self.unlock(|_, until| until <= now);
            }
            Event::Delete(count) => {
                let log_start = self.start() + count;
                machine.skip(machine.start()..Offset(log_start as i64));
                self.records.resize(self.records.len().max(log_start), Record::Finished);
                let deleted = self.records[..log_start].iter_mut().filter(|it| matches!(it, Record::Available(_)));
                deleted.for_each(|record| *record = Record::Finished);
            }
            Event::Letters(count) => {
                machine.archiving(count).into_iter().for_each(|run| machine.archive(run.offsets, true));
                let dead = self.records.iter_mut().filter(|it| matches!(it, Record::Archiving(_)));
                dead.take(count as usize).for_each(|record| *record = Record::Finished);
            }
            Event::Failover => {
                *machine = StoredState::of(machine, Now::read()).restore(&self.rules, Now::read(), 0);
                for record in &mut self.records {
                    if let Record::Acquired(attempt, ..) = *record {
                        *record = Record::Available(attempt - 1);
                    }
                }
                while self.records.last() == Some(&Record::Available(0)) {
                    self.records.pop();
                }
            }
        }
    }
}

fn records_of(machine: &Machine) -> Vec<Record> {
    let mut records = vec![Record::Finished; machine.end().0 as usize];
    for run in machine.runs().iter() {
        records[run.offsets.start.0 as usize..run.offsets.end.0 as usize].fill(match &run.state {
            State::Available => Record::Available(run.delivery_count),
            State::Acquired { member, until, .. } => {
                Record::Acquired(run.delivery_count, MEMBERS.iter().position(|it| **it == **member).unwrap(), *until)
            }
            State::Archiving(_) => Record::Archiving(run.delivery_count),
            State::Deferred { .. } | State::Blocked => panic!("these rules defer nothing"),
        });
    }
    records
}

proptest! {
    #[test]
    fn the_machine_does_what_the_model_does(
        events in prop::collection::vec(event(), 1..120),
        delivery_limit in 1..7i16,
        unfinished_max in 1..50i64,
        has_dead_letter_topic: bool,
    ) {
        let rules = Rules { delivery_limit, unfinished_max, has_dead_letter_topic, ..RULES };
        let (mut machine, mut model) = (Machine::default(), Model { records: Vec::new(), rules, now: clock::now() });
        for event in &events {
            let (version, stored) = (machine.version(), StoredState::of(&machine, Now::read()));
            model.act(&mut machine, event);
            prop_assert_eq!(&records_of(&machine), &model.records, "after {:?}", event);
            prop_assert_eq!(machine.start(), Offset(model.start() as i64));
            prop_assert_eq!(machine.unfinished().total(), model.unfinished().len() as i64);
            let now_stored = StoredState::of(&machine, Now::read());
            prop_assert!(now_stored.patch.runs.len() <= 2 * model.unfinished().len());
            prop_assert!(machine.version() > version || now_stored == stored, "{:?} would not be stored", event);
        }
    }
}
