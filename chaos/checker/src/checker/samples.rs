//! Checks the reads that began in the old part of a log. Each must find exactly the records that the last reader found
//! from that offset on.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::{History, Place, Read, Reader, Sample};
use std::cmp::Ordering;
use std::collections::BTreeMap;

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    if history.samples.is_empty() {
        return;
    }
    let logs = [&history.transactions.uncommitted.last, &history.transactions.committed.last]
        .map(|transactional| by_offset([&history.last, transactional]));
    for sample in &history.samples {
        verdict.counts.sampled += sample.reads.len();
        if let Some((kind, why)) = fault(sample, &logs[usize::from(sample.is_read_committed)]) {
            let level = if sample.is_read_committed { "read_committed" } else { "read_uncommitted" };
            let (place, from, began_ms) = (history.place(sample.place), sample.from, sample.began_ms);
            let evidence = format!("a {level} read of {place} from offset {from} at {began_ms} ms {why}");
            verdict.anomalies.push(Anomaly::new(kind, evidence));
        }
    }
}

fn by_offset(readers: [&Reader; 2]) -> BTreeMap<(Place, i64), &Read> {
    readers.iter().flat_map(|reader| &reader.reads).map(|read| ((read.place, read.offset), read)).collect()
}

fn fault(sample: &Sample, log: &BTreeMap<(Place, i64), &Read>) -> Option<(Kind, String)> {
    if let Some(error) = &sample.reset {
        return Some((Kind::PositionLost, format!("failed: {error}")));
    }
    let expected = log.range((sample.place, sample.from)..(sample.place, i64::MAX)).map(|(_, read)| *read);
    sample.reads.iter().zip(expected).find_map(|(got, expected)| {
        let offset = got.offset;
        match offset.cmp(&expected.offset) {
            Ordering::Equal if got.value == expected.value => None,
            Ordering::Equal => Some((Kind::InconsistentOffset, format!("got another record at {offset}"))),
            Ordering::Greater => Some((Kind::SkippedPoll, format!("got {offset}, but not {}", expected.offset))),
            Ordering::Less if offset < sample.from || log.contains_key(&(sample.place, offset)) => {
                Some((Kind::NonMonotonicPoll, format!("went back to {offset}")))
            }
            Ordering::Less => {
                let kind = if sample.is_read_committed { Kind::AbortedRead } else { Kind::Phantom };
                Some((kind, format!("got {offset}, which the last reader did not get")))
            }
        }
    })
}
