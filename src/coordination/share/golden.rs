//! Golden scripts of one share partition. A script is a file in `golden/`. It gives each event, and after `->` its
//! outcome. The log has no end, and batches of ten records. Its records have three keys in turn.
//!
//! | command | event |
//! |---|---|
//! | `fetch MEMBER COUNT [exactly]` | a fetch in the mode `batch_optimized`, or `record_limit` |
//! | `ack MEMBER (KIND OFFSETS)…` | the acknowledgements of one request |
//! | `close MEMBER`, `cut MEMBER`, `leave MEMBER` | the end of a session, of its connection, or of a membership |
//! | `wait SECONDS MEMBER…` | time passes, and these members are alive |
//! | `revive OFFSET`, `counts` | a redrive uses a letter; shows the unfinished records |
//! | `skip OFFSETS`, `truncate OFFSET` | offsets without a record; a log that lost its end |
//! | `letters` | the dead letters that are due are written |
//! | `stored`, `failover`, `reload` | shows the stored state; a new leader loads it, or the same one |
//! | `set RULE NUMBER` | a change of the group's configs |
//!
//! `GOLDEN=write cargo test --lib golden` rewrites the scripts. Read the difference before you keep it.

use super::acknowledgements::{Acknowledgement, Kind};
use super::claim::Claim;
use super::machine::Machine;
use super::stored::{Now, StoredState};
use super::types::{Acquired, KeyHash, Rules};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::{clock, disk};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

pub(crate) const BATCH: i64 = 10;
pub(crate) const RULES: Rules = Rules {
    lock_duration: Duration::from_secs(30),
    delivery_limit: 5,
    unfinished_max: 2000,
    unfinished_with_batch_max: i64::MAX,
    allows_renew: true,
    read_committed: false,
    has_dead_letter_topic: false,
    backoff: Duration::ZERO,
    backoff_max: Duration::from_secs(900),
    is_ordered: false,
    deferred_max: 100_000,
};

/// The records that a fetch of an ordered group may look at.
const ORDERED_END: Offset = Offset(12);

pub(crate) fn fetch(machine: &mut Machine, claim: Claim, rules: &Rules, now: Instant) -> Vec<Acquired> {
    let end = if rules.is_ordered { ORDERED_END } else { Offset(i64::MAX) };
    fetch_within(machine, claim, (rules, now), end, key_at)
}

/// Acquires batch after batch, as a fetch does.
pub(crate) fn fetch_within(
    machine: &mut Machine,
    mut claim: Claim,
    (rules, now): (&Rules, Instant),
    end: Offset,
    key_at: impl Fn(Offset) -> Option<KeyHash>,
) -> Vec<Acquired> {
    let (mut acquired, mut next) = (Vec::new(), Offset::ZERO);
    while let Some(from) = machine.next_offset(next, &claim, rules).filter(|from| !claim.is_full() && *from < end) {
        acquired.extend(match rules.is_ordered && from == machine.end() {
            true => machine.acquire_keyed(key_at(from), &mut claim, rules, now),
            false => machine.acquire(from..Offset((from.0 / BATCH + 1) * BATCH).min(end), &mut claim, rules, now),
        });
        next = from;
    }
    acquired
}

/// Reads the keys of the unfinished records, as the driver does.
pub(crate) fn read_keys(machine: &mut Machine, key_at: impl Fn(Offset) -> Option<KeyHash>) {
    let offsets = machine.runs().iter().flat_map(|run| run.offsets.start.0..run.offsets.end.0).map(Offset);
    let keys: Vec<_> = offsets.filter_map(|offset| Some((offset, key_at(offset)?))).collect();
    if let Some(token) = machine.unread_keys() {
        machine.set_keys(token, &keys, &[]);
    }
}

fn key_at(offset: Offset) -> Option<KeyHash> {
    Some(KeyHash(offset.0.unsigned_abs() % 3))
}

struct World {
    machine: Machine,
    rules: Rules,
    now: Instant,
}

impl World {
    fn act(&mut self, line: &str) -> Vec<String> {
        let World { machine, rules, now } = self;
        let both = Now { steady: *now, wall_ms: 1_000_000 };
        machine.set_ordered(rules.is_ordered);
        read_keys(machine, key_at);
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["fetch", member, count, ref mode @ ..] => {
                let claim = Claim::new(member.into(), count.parse().unwrap(), matches!(mode, ["exactly"]));
                machine.end_stranded(&claim.member, Offset::ZERO..Offset::ZERO, rules, *now);
                let acquired = fetch(machine, claim, rules, *now);
                return acquired
                    .iter()
                    .map(|it| format!("{} attempt {}", show(&it.offsets), it.delivery_count))
                    .collect();
            }
            ["ack", member, ref pairs @ ..] => {
                let parse = |pair: &[&str]| Acknowledgement { kind: kind(pair[0]), offsets: offsets(pair[1]) };
                let acknowledgements: Vec<_> = pairs.chunks(2).map(parse).collect();
                let result = machine.acknowledge(&member.into(), &acknowledgements, rules, *now);
                return vec![
                    result.map_or_else(|error| format!("{error:?}"), |()| format!("start {}", machine.start())),
                ];
            }
            ["close", member] => machine.release_all(member, rules, *now),
            ["cut", member] => machine.abandon(Some(member), rules, *now),
            ["revive", offset] => {
                let offset = offsets(offset).start;
                return vec![format!("{:?}", machine.revive(offset, key_at(offset), rules))];
            }
            ["counts"] => return vec![format!("{:?}", machine.unfinished())],
            ["wait", seconds, ref alive @ ..] => {
                *now += Duration::from_secs(seconds.parse().unwrap());
                machine.renew_stranded(|member| alive.contains(&member), rules, *now);
                machine.expire(rules, *now);
                machine.end_backoffs(*now);
            }
            ["skip", range] => machine.skip(offsets(range)),
            ["truncate", end] => machine.truncate(Offset(end.parse().unwrap())),
            ["letters"] => {
                let runs = machine.archiving(i64::MAX);
                runs.iter().for_each(|run| machine.archive(run.offsets.clone(), true));
                return runs.iter().map(|run| format!("{} {:?}", show(&run.offsets), run.cause)).collect();
            }
            ["stored"] => {
                let StoredState { start, patch, .. } = StoredState::of(machine, both);
                let runs = patch
                    .runs
                    .iter()
                    .map(|it| format!("{}-{} {:?} {}", it.first, it.last, it.state, it.delivery_count));
                return [format!("start {start}")].into_iter().chain(runs).collect();
            }
            [event @ ("failover" | "reload")] => {
                let mut stored = StoredState::of(machine, both);
                stored.extras.holders = machine.holders(LeaderEpoch(0));
                *machine = stored.restore(rules, both, 0);
                machine.adopt_holders(LeaderEpoch((event == "failover").into()));
            }
            ["leave", member] => machine.release_departed(member, rules, *now),
            ["set", "attempts", limit] => rules.delivery_limit = limit.parse().unwrap(),
            ["set", "locks", limit] => rules.unfinished_max = limit.parse().unwrap(),
            ["set", "renew", flag] => rules.allows_renew = flag == "1",
            ["set", "letters", flag] => rules.has_dead_letter_topic = flag == "1",
            ["set", "backoff", seconds] => rules.backoff = Duration::from_secs(seconds.parse().unwrap()),
            ["set", "order", flag] => rules.is_ordered = flag == "1",
            ["set", "deferred", limit] => rules.deferred_max = limit.parse().unwrap(),
            _ => panic!("unknown command: {line}"),
        }
        Vec::new()
    }
}

fn kind(name: &str) -> Kind {
    let kinds = [Kind::Gap, Kind::Accept, Kind::Release, Kind::Reject, Kind::Renew];
    kinds.into_iter().find(|kind| format!("{kind:?}").eq_ignore_ascii_case(name)).unwrap()
}

fn offsets(text: &str) -> Range<Offset> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Offset(first.parse().unwrap())..Offset(last.parse().unwrap()) + 1
}

fn show(offsets: &Range<Offset>) -> String {
    format!("{}-{}", offsets.start, offsets.end.0 - 1)
}

#[test]
fn every_script_plays_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden");
    let scripts = disk::list(&folder).unwrap();
    assert!(scripts.len() >= 8, "the scripts are there");
    for script in scripts {
        let path = folder.join(&script.name);
        let expected = String::from_utf8(disk::read_file(&path).unwrap().unwrap()).unwrap();
        let (mut world, mut found) =
            (World { machine: Machine::default(), rules: RULES, now: clock::now() }, String::new());
        for line in expected.lines().filter(|line| !line.starts_with("    ->")) {
            found.extend([line, "\n"]);
            if !line.is_empty() && !line.starts_with('#') {
                found.extend(world.act(line).iter().map(|outcome| format!("    -> {outcome}\n")));
            }
        }
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            disk::write_atomic(&path, found.as_bytes()).unwrap();
        } else {
            assert!(expected == found, "{} now plays like this:\n{found}", script.name);
        }
    }
}
