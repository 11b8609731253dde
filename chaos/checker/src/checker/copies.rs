//! Checks a cluster that took over from another, by a link or from a bucket. It must have the same records at the same
//! offsets, and the same group offsets.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::{History, OffsetSighting, Place, Reader, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that a mirror never had a group offset beyond its records.
pub(super) fn check(history: &History, verdict: &mut Verdict) {
    verdict.counts.offsets_seen = history.offset_sightings.len();
    for OffsetSighting { group, place, offset, log_end, at_ms } in &history.offset_sightings {
        if offset > log_end {
            let place = history.place(*place);
            let evidence = format!(
                "at {at_ms} ms {group} had offset {offset} in {place}; then its longest log ended at {log_end}"
            );
            verdict.anomalies.push(Anomaly::new(Kind::OffsetBeyondEnd, evidence));
        }
    }
}

/// Compares two readings of everything, with no write between them. Returns the first difference of each place and
/// subject. Compacted topics may differ in old records, so only their ends are compared here.
pub fn compare(original: &History, copy: &History) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let mut report = |place: Place, subject: &str, was: String, is: String| {
        let evidence = format!("{}: {subject} was {was}, and is {is}", original.place(place));
        found.push(Anomaly::new(Kind::CopyDiffers, evidence));
    };
    let (before, after) = (&original.transactions, &copy.transactions);
    for (subject, one, other) in [
        ("the end", &original.ends, &copy.ends),
        ("the group's offset", &original.committed, &copy.committed),
        ("the transactions' offset", &before.offsets, &after.offsets),
    ] {
        for place in differing(one, other) {
            report(place, subject, shown(one.get(&place)), shown(other.get(&place)));
        }
    }
    for (subject, one, other) in [
        ("the record", &original.last, &copy.last),
        ("the read_committed record", &before.committed.last, &after.committed.last),
        ("the read_uncommitted record", &before.uncommitted.last, &after.uncommitted.last),
    ] {
        let (one, other, mut reported) = (records(one), records(other), BTreeSet::new());
        for at in differing(&one, &other).into_iter().filter(|(place, _)| reported.insert(*place)) {
            report(at.0, &format!("{subject} at {}", at.1), shown(one.get(&at)), shown(other.get(&at)));
        }
    }
    found
}

/// Compares a history with a cluster that was restored from an earlier state of its bucket. Each log must be a prefix
/// of the original that reaches at least to its end in `uploaded`, and no group offset may lie beyond it.
pub fn compare_uploaded(original: &History, copy: &History, uploaded: &BTreeMap<Place, i64>) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (place, end) in &copy.ends {
        let name = original.place(*place);
        if let Some(uploaded) = uploaded.get(place).filter(|uploaded| *uploaded > end) {
            let evidence = format!("{name}: the bucket had the records up to {uploaded}, but the log ends at {end}");
            found.push(Anomaly::new(Kind::CopyDiffers, evidence));
        }
        let offsets = [&copy.committed, &copy.transactions.offsets];
        for offset in offsets.iter().filter_map(|offsets| offsets.get(place)).filter(|offset| *offset > end) {
            let evidence = format!("{name}: a group has offset {offset}, but the log ends at {end}");
            found.push(Anomaly::new(Kind::OffsetBeyondEnd, evidence));
        }
    }
    // The ends do not tell the length of a prefix, because a restore appends the markers of open transactions.
    let mut limits = uploaded.clone();
    for read in copy.last.reads.iter().chain(&copy.transactions.uncommitted.last.reads) {
        let limit = limits.entry(read.place).or_default();
        *limit = (read.offset + 1).max(*limit);
    }
    let prefix = |whole: &Reader| {
        let reads = whole.reads.iter().filter(|read| limits.get(&read.place).is_some_and(|limit| read.offset < *limit));
        Reader { reads: reads.copied().collect(), ..Reader::default() }
    };
    let mut expected = History { last: prefix(&original.last), ..copy.clone() };
    expected.transactions.committed.last = prefix(&original.transactions.committed.last);
    expected.transactions.uncommitted.last = prefix(&original.transactions.uncommitted.last);
    found.extend(compare(&expected, copy));
    found
}

/// Leaves out damaged records, which the other checks report.
fn records(reader: &Reader) -> BTreeMap<(Place, i64), Value> {
    reader.reads.iter().filter_map(|read| Some(((read.place, read.offset), read.value?))).collect()
}

fn differing<K: Ord + Copy, V: PartialEq>(one: &BTreeMap<K, V>, other: &BTreeMap<K, V>) -> BTreeSet<K> {
    one.keys().chain(other.keys()).copied().filter(|key| one.get(key) != other.get(key)).collect()
}

fn shown(value: Option<&impl ToString>) -> String {
    value.map_or("missing".to_string(), ToString::to_string)
}
