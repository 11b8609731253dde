//! Golden scripts of one share partition. A script is a file in `golden/`. It gives each event, and after `->` its
//! outcome. The log has no end, and batches of ten records.
//!
//! | command | event |
//! |---|---|
//! | `fetch MEMBER COUNT [exactly]` | a fetch in the mode `batch_optimized`, or `record_limit` |
//! | `ack MEMBER (KIND OFFSETS)…` | the acknowledgements of one request |
//! | `close MEMBER`, `wait SECONDS` | the end of a session; time passes |
//! | `skip OFFSETS`, `truncate OFFSET` | offsets without a record; a log that lost its end |
//! | `letters` | the dead letters that are due are written |
//! | `stored`, `failover` | shows the stored state; a new leader loads it |
//! | `set RULE NUMBER` | a change of the group's configs |
//!
//! `GOLDEN=write cargo test --lib golden` rewrites the scripts. Read the difference before you keep it.

use super::acknowledgements::{Acknowledgement, Kind};
use super::machine::{Claim, Machine};
use super::stored::StoredState;
use super::types::{Acquired, Rules};
use highwater_ids::Offset;
use highwater_platform::{clock, disk};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

pub(crate) const BATCH: i64 = 10;
pub(crate) const RULES: Rules = Rules {
    lock_duration: Duration::from_secs(30),
    delivery_limit: 5,
    unfinished_max: 2000,
    allows_renew: true,
    read_committed: false,
    has_dead_letter_topic: false,
};

/// Acquires batch after batch, as a fetch does.
pub(crate) fn fetch(machine: &mut Machine, mut claim: Claim, rules: &Rules, now: Instant) -> Vec<Acquired> {
    let (mut acquired, mut next) = (Vec::new(), Offset::ZERO);
    while let Some(from) = machine.next_offset(next, rules).filter(|_| !claim.is_full()) {
        acquired.extend(machine.acquire(from..Offset((from.0 / BATCH + 1) * BATCH), &mut claim, rules, now));
        next = from;
    }
    acquired
}

struct World {
    machine: Machine,
    rules: Rules,
    now: Instant,
}

impl World {
    fn act(&mut self, line: &str) -> Vec<String> {
        let World { machine, rules, now } = self;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["fetch", member, count, ref mode @ ..] => {
                let claim = Claim::new(member.into(), count.parse().unwrap(), matches!(mode, ["exactly"]));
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
            ["close", member] => machine.release_all(member, rules),
            ["wait", seconds] => {
                *now += Duration::from_secs(seconds.parse().unwrap());
                machine.expire(rules, *now);
            }
            ["skip", range] => machine.skip(offsets(range)),
            ["truncate", end] => machine.truncate(Offset(end.parse().unwrap())),
            ["letters"] => {
                let runs = machine.archiving(i64::MAX);
                runs.iter().for_each(|run| machine.archive(run.offsets.clone()));
                return runs.iter().map(|run| format!("{} {:?}", show(&run.offsets), run.cause)).collect();
            }
            ["stored"] => {
                let StoredState { start, runs } = StoredState::of(machine);
                let runs =
                    runs.iter().map(|it| format!("{}-{} {:?} {}", it.first, it.last, it.state, it.delivery_count));
                return [format!("start {start}")].into_iter().chain(runs).collect();
            }
            ["failover"] => *machine = StoredState::of(machine).restore(rules),
            ["set", "attempts", limit] => rules.delivery_limit = limit.parse().unwrap(),
            ["set", "locks", limit] => rules.unfinished_max = limit.parse().unwrap(),
            ["set", "renew", flag] => rules.allows_renew = flag == "1",
            ["set", "letters", flag] => rules.has_dead_letter_topic = flag == "1",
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
