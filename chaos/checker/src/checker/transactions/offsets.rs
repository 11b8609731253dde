//! Checks that consumed offsets are committed together with their transaction, and only then.
//!
//! Each place has one consumer. After an abort, and after some commits, it goes on from the group's offset. So each
//! transaction must begin with the record after the last one that a committed transaction consumed.

use crate::checker::verdict::{Anomaly, Kind, Verdict};
use crate::history::table::Fate;
use crate::history::{History, Place};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(history: &History, fates: &[Fate], verdict: &mut Verdict) {
    let seen = &history.transactions;
    let reads = seen.committed.last.reads.iter().chain(&seen.committed.live.reads);
    let visible: BTreeSet<(Place, i64)> = reads.map(|read| (read.place, read.offset)).collect();
    let mut report = |place: Place, why: String| {
        verdict.anomalies.push(Anomaly::new(Kind::OffsetsMismatch, format!("{}: {why}", history.place(place))));
    };
    // The offset that the group must have for each place; `None` after a transaction whose fate is unknown.
    let mut expected: BTreeMap<Place, Option<i64>> = seen.offsets.keys().map(|place| (*place, Some(0))).collect();
    for (transaction, fate) in seen.all.iter().zip(fates) {
        let Some(place) = transaction.polls.first().map(|read| read.place) else { continue };
        let committed = expected.entry(place).or_insert(Some(0));
        let mut next = committed.unwrap_or(transaction.polls[0].offset);
        for read in &transaction.polls {
            if read.offset < next {
                report(place, format!("the {transaction} consumed offset {} again; {next} was next", read.offset));
            } else if let Some((_, missed)) = visible.range((place, next)..(place, read.offset)).next() {
                let why = format!("no committed transaction consumed offset {missed}");
                report(place, format!("{why}, but the {transaction} went on with {}", read.offset));
            }
            next = read.offset + 1;
        }
        match fate {
            Fate::Committed => *committed = Some(next),
            Fate::Unknown => *committed = None,
            Fate::Aborted => {}
        }
    }
    for (place, expected) in expected.into_iter().filter(|_| seen.is_complete) {
        let found = seen.offsets.get(&place).copied().unwrap_or(0);
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            report(
                place,
                format!("the group's offset is {found}, but committed transactions consumed up to {expected}"),
            );
        }
    }
}
