//! Checks the promises for back-offs, keys and revived records, and that patches store what whole states would.

use super::MEMBERS;
use crate::acknowledgements::{Acknowledgement, Kind};
use crate::claim::Claim;
use crate::golden::{RULES, fetch_within, read_keys};
use crate::machine::Machine;
use crate::machine::dead::Revival;
use crate::runs::State;
use crate::stored::{Now, StoredState};
use crate::types::{KeyHash, Rules};
use highwater_ids::Offset;
use highwater_metadata::share_state::patch::{Patch, StoredRuns};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const END: Offset = Offset(60);

#[derive(Clone, Debug)]
enum Event {
    Fetch(usize, i64),
    /// Acknowledges the locked record at this place.
    Acknowledge(usize, Kind),
    Cut(usize),
    Wait(u64),
    Letters,
    Revive(i64),
    Delete(i64),
    /// A write that is stored. Its response may be lost.
    Write {
        is_confirmed: bool,
    },
    Failover,
}

fn event() -> impl Strategy<Value = Event> {
    let kind = prop::sample::select(vec![Kind::Accept, Kind::Accept, Kind::Release, Kind::Reject, Kind::Renew]);
    prop_oneof![
        8 => (0..3usize, 1..12i64).prop_map(|(member, count)| Event::Fetch(member, count)),
        16 => (0..20usize, kind).prop_map(|(place, kind)| Event::Acknowledge(place, kind)),
        1 => (0..3usize).prop_map(Event::Cut),
        4 => (1..12u64).prop_map(Event::Wait),
        2 => Just(Event::Letters),
        3 => (0..30i64).prop_map(Event::Revive),
        1 => (0..3i64).prop_map(Event::Delete),
        3 => any::<bool>().prop_map(|is_confirmed| Event::Write { is_confirmed }),
        2 => Just(Event::Failover),
    ]
}

fn key_at(offset: Offset) -> Option<KeyHash> {
    Some(KeyHash(offset.0.unsigned_abs() * 7 % 11)).filter(|key| key.0 < 9).map(|key| KeyHash(key.0 % 5))
}

struct World {
    machine: Machine,
    rules: Rules,
    now: Now,
    /// The coordinator's state.
    stored: (Offset, StoredRuns),
    /// The ends of the locks that members believe they hold.
    locks: BTreeMap<Offset, Instant>,
    /// The earliest times of retries. Those of this leader alone are lost with it, unless a write follows.
    retries: BTreeMap<Offset, Instant>,
    stored_retries: BTreeMap<Offset, Instant>,
    revived: BTreeSet<Offset>,
}

impl World {
    fn write(&mut self, is_confirmed: bool) {
        let (changes, whole) =
            (StoredState::changes_of(&self.machine, self.now), StoredState::of(&self.machine, self.now));
        assert!(changes.patch.is_well_formed());
        self.stored.0 = changes.start;
        self.stored.1.apply(&changes.patch, changes.start);
        // Times differ: a lock's rest is older in a patched state, and a back-off that has ended stays in it.
        let timeless = |runs: &StoredRuns| -> Vec<_> {
            let each =
                runs.iter().flat_map(|run| (run.first.0..=run.last.0).map(|at| (at, run.state, run.delivery_count)));
            each.collect()
        };
        let mut expected = StoredRuns::default();
        expected.apply(&whole.patch, whole.start);
        assert_eq!(timeless(&self.stored.1), timeless(&expected));
        self.machine.confirm_stored(if is_confirmed { self.machine.unstored().len() } else { 0 });
        self.stored_retries = self.retries.clone();
    }

    fn fetch(&mut self, member: usize, count: i64) -> usize {
        let (claim, now) = (Claim::new(MEMBERS[member].into(), count, true), self.now.steady);
        // A member that was cut off gets its own records again.
        let stranded =
            Vec::from_iter(self.machine.runs().stranded(&claim.member, Offset::ZERO).map(|run| run.offsets.clone()));
        let acquired = fetch_within(&mut self.machine, claim, (&self.rules, now), END, key_at);
        let is_resumed = |at: &Offset| {
            stranded.iter().any(|run| run.contains(at)) && acquired.iter().any(|it| it.offsets.contains(at))
        };
        self.locks.retain(|at, _| !is_resumed(at));
        if self.rules.is_ordered {
            self.write(true);
        }
        for offset in acquired.iter().flat_map(|run| run.offsets.start.0..run.offsets.end.0).map(Offset) {
            assert!(self.retries.remove(&offset).is_none_or(|earliest| earliest <= now), "{offset} comes early");
            let has_its_key =
                |other: &Offset| self.rules.is_ordered && key_at(*other).is_some() && key_at(*other) == key_at(offset);
            assert!(
                !self.locks.iter().any(|(other, until)| has_its_key(other) && *until > now),
                "{offset} is a second lock"
            );
            let earlier = self.machine.runs().overlapping(Offset::ZERO..offset);
            let mut earlier = earlier.flat_map(|run| run.offsets.start.0..run.offsets.end.0.min(offset.0)).map(Offset);
            assert!(!earlier.any(|other| has_its_key(&other) && !self.revived.contains(&other)), "{offset} overtakes");
            self.locks.insert(offset, now + self.rules.lock_duration);
        }
        acquired.len()
    }

    fn acknowledge(&mut self, place: usize, kind: Kind) {
        let held = self.machine.runs().held().filter(|run| run.locked_until().is_some() && !run.is_held_by(""));
        let all: Vec<_> =
            held.flat_map(|run| (run.offsets.start.0..run.offsets.end.0).map(move |at| (Offset(at), run))).collect();
        let Some(&(offset, run)) = all.get(place % all.len().max(1)) else { return };
        let (State::Acquired { member, .. }, count, now) = (run.state.clone(), run.delivery_count, self.now.steady)
        else {
            return;
        };
        self.machine
            .acknowledge(&member, &[Acknowledgement { offsets: offset..offset + 1, kind }], &self.rules, now)
            .unwrap();
        if kind == Kind::Renew {
            // The member relies on it only after the write.
            self.write(true);
            self.locks.insert(offset, now + self.rules.lock_duration);
            return;
        }
        self.locks.remove(&offset);
        if let Some(State::Deferred { until }) = self.machine.runs().at(offset).map(|run| &run.state) {
            let full = (self.rules.backoff * (1 << (count - 1))).min(self.rules.backoff_max);
            assert!((now + full / 2..=now + full).contains(until));
            self.retries.insert(offset, now + full / 2);
        }
    }

    fn act(&mut self, event: &Event) {
        let World { machine, rules, now, .. } = self;
        match *event {
            Event::Fetch(member, count) => drop(self.fetch(member, count)),
            Event::Acknowledge(place, kind) => self.acknowledge(place, kind),
            Event::Cut(member) => machine.abandon(Some(MEMBERS[member]), rules, now.steady),
            Event::Wait(seconds) => {
                *now = Now {
                    steady: now.steady + Duration::from_secs(seconds),
                    wall_ms: now.wall_ms + 1_000 * seconds as i64,
                };
                machine.expire(rules, now.steady);
                machine.end_backoffs(now.steady);
            }
            Event::Letters => machine.archiving(100).into_iter().for_each(|run| machine.archive(run.offsets, true)),
            Event::Revive(offset) => {
                if machine.revive(Offset(offset), key_at(Offset(offset)), rules) == Revival::Revived {
                    self.revived.insert(Offset(offset));
                    self.retries.remove(&Offset(offset));
                }
            }
            Event::Delete(count) => drop(machine.skip_deleted(machine.start() + count)),
            Event::Write { is_confirmed } => self.write(is_confirmed),
            Event::Failover => {
                let patch = Patch::whole(self.stored.1.iter().copied().collect());
                *machine =
                    StoredState { start: self.stored.0, patch, extras: Default::default() }.restore(rules, *now, 1);
                read_keys(machine, key_at);
                self.retries = self.stored_retries.clone();
            }
        }
    }
}

proptest! {
    #[test]
    fn records_wait_for_their_retries_and_their_keys_and_all_finish(
        events in prop::collection::vec(event(), 1..150),
        is_ordered: bool,
        backoff in 0..4u64,
        deferred_max in 1..40i64,
        unfinished_max in 1..30i64,
    ) {
        let (backoff, backoff_max) = (Duration::from_secs(backoff), Duration::from_secs(10));
        let has_dead_letter_topic = true;
        let rules =
            Rules { is_ordered, backoff, backoff_max, deferred_max, unfinished_max, has_dead_letter_topic, ..RULES };
        let (locks, retries, stored_retries, revived) = Default::default();
        let (machine, now, stored) = (Machine::default(), Now::read(), Default::default());
        let mut world = World { machine, rules, now, stored, locks, retries, stored_retries, revived };
        world.machine.set_ordered(is_ordered);
        for event in &events {
            world.act(event);
            let counts = world.machine.unfinished();
            let waiting_max = deferred_max + unfinished_max + world.revived.len() as i64;
            prop_assert!(counts.deferred + counts.blocked <= waiting_max);
        }
        [Event::Wait(30), Event::Wait(10), Event::Letters].iter().for_each(|event| world.act(event));
        while world.fetch(0, 1) > 0 {
            world.acknowledge(0, Kind::Accept);
        }
        prop_assert!(world.machine.unfinished().total() == 0 && world.machine.end() >= END, "{:?}", world.machine);
    }
}
