//! Checks transactions. A `read_committed` reader sees all records of a committed transaction, once, and none of any
//! other. The committed transactions together consume each record once.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::table::Fate;
use crate::history::transactions::{Readers, TIMEOUT_MS, Transaction};
use crate::history::{History, Outcome, Place, Read, Reader, Value};
use std::collections::{BTreeMap, HashMap, HashSet};

mod offsets;
#[cfg(test)]
mod tests;

struct Checker<'a> {
    history: &'a History,
    /// The transaction that sent each value, with its fate.
    senders: HashMap<Value, (&'a Transaction, Fate)>,
    anomalies: &'a mut Vec<Anomaly>,
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    let (seen, fates) = (&history.transactions, fates(history));
    let count = |fate| seen.all.iter().filter(|transaction| transaction.fate == fate).count();
    verdict.counts.transactions = [Fate::Committed, Fate::Aborted, Fate::Unknown].map(count);
    verdict.counts.client_hangs = seen.all.iter().filter(|transaction| transaction.has_hung).count();
    let mut senders = HashMap::new();
    for (transaction, fate) in seen.all.iter().zip(&fates) {
        senders.extend(transaction.sends.iter().map(|send| (send.value, (transaction, *fate))));
    }
    let mut checker = Checker { history, senders, anomalies: &mut verdict.anomalies };
    let polls = seen.all.iter().flat_map(|transaction| transaction.polls.iter().copied()).collect();
    let polls = Reader { name: "a transaction".into(), reads: polls, resets: Vec::new() };
    let readers = seen.committed.all().chain(seen.uncommitted.all());
    checker.same_values(readers.clone().chain([&polls]));
    readers.for_each(|reader| checker.order(reader));
    seen.committed.all().chain([&polls]).for_each(|reader| checker.isolation(reader));
    for zombie in seen.all.iter().filter(|transaction| transaction.is_zombie_commit) {
        checker.report(Kind::ZombieCommit, format!("the commit of the {zombie} was accepted from a fenced producer"));
    }
    checker.refusals();
    if seen.is_complete {
        checker.atomicity();
        for (Readers { live, last, others }, kind) in
            [(&seen.committed, Kind::TornRead), (&seen.uncommitted, Kind::SkippedPoll)]
        {
            others.iter().chain([live]).for_each(|live| checker.skips(live, last, kind));
        }
    }
    offsets::check(history, &fates, verdict);
}

/// Returns the fate of each transaction. If its producer never learned the fate, the log at the end decides.
pub(super) fn fates(history: &History) -> Vec<Fate> {
    let seen = &history.transactions;
    let visible = values(&seen.committed.last);
    let fate = |transaction: &Transaction| match transaction.fate {
        Fate::Unknown if !seen.is_complete => Fate::Unknown,
        Fate::Unknown if transaction.sends.iter().any(|send| visible.contains(&send.value)) => Fate::Committed,
        Fate::Unknown => Fate::Aborted,
        known => known,
    };
    seen.all.iter().map(fate).collect()
}

fn values(reader: &Reader) -> HashSet<Value> {
    reader.reads.iter().filter_map(|read| read.value).collect()
}

impl Checker<'_> {
    fn report(&mut self, kind: Kind, evidence: String) {
        self.anomalies.push(Anomaly::new(kind, evidence));
    }

    fn describe(&self, reader: &Reader, read: &Read) -> String {
        let value = read.value.map_or("damaged bytes".into(), |value| value.to_string());
        format!(
            "{} read {value} from {}@{} at {} ms",
            reader.name,
            self.history.place(read.place),
            read.offset,
            read.at_ms
        )
    }

    /// Checks that all acks and reads agree on one value for each offset, and on one offset for each value.
    fn same_values<'r>(&mut self, readers: impl Iterator<Item = &'r Reader>) {
        let (mut values, mut positions) = (HashMap::new(), HashMap::new());
        for send in self.history.transactions.all.iter().flat_map(|transaction| &transaction.sends) {
            if let Outcome::Acked(offset @ 0..) = send.outcome {
                values.insert((send.place, offset), send.value);
                positions.insert(send.value, (send.place, offset));
            }
        }
        for (reader, read) in readers.flat_map(|reader| reader.reads.iter().map(move |read| (reader, read))) {
            let Some(value) = read.value else {
                self.report(Kind::Corrupt, self.describe(reader, read));
                continue;
            };
            let position = (read.place, read.offset);
            let (other, first) =
                (*values.entry(position).or_insert(value), *positions.entry(value).or_insert(position));
            let (kind, why) = if !self.senders.contains_key(&value) {
                (Kind::Phantom, "no transaction sent it".to_string())
            } else if other != value {
                (Kind::InconsistentOffset, format!("another client saw {other} there"))
            } else if first != position {
                (Kind::Duplicate, format!("it is also at {}@{}", self.history.place(first.0), first.1))
            } else {
                continue;
            };
            self.report(kind, format!("{}, but {why}", self.describe(reader, read)));
        }
    }

    /// Checks that a reader goes forward, and finds each producer's committed values in the order of their sends.
    fn order(&mut self, reader: &Reader) {
        let (mut offsets, mut values) = (BTreeMap::new(), BTreeMap::new());
        for read in &reader.reads {
            if let Some(before) = offsets.insert(read.place, read.offset).filter(|before| *before >= read.offset) {
                self.report(Kind::NonMonotonicPoll, format!("{}, after offset {before}", self.describe(reader, read)));
            } else if let Some(value) = read.value
                && matches!(self.senders.get(&value), Some((_, Fate::Committed)))
                && let Some(before) = values.insert((read.place, value.producer()), value)
                && before > value
            {
                self.report(Kind::NonMonotonicSend, format!("{}, after {before}", self.describe(reader, read)));
            }
        }
        for (at_ms, error) in &reader.resets {
            self.report(Kind::PositionLost, format!("{} at {at_ms} ms: {error}", reader.name));
        }
    }

    /// Checks that a `read_committed` reader saw no record of a transaction that was open or aborted.
    fn isolation(&mut self, reader: &Reader) {
        for read in &reader.reads {
            let Some(&(sender, fate)) = read.value.and_then(|value| self.senders.get(&value)) else { continue };
            let kind = match sender.commit_asked_ms {
                _ if fate == Fate::Aborted => Kind::AbortedRead,
                Some(asked_ms) if read.at_ms < asked_ms => Kind::UncommittedRead,
                _ => continue,
            };
            self.report(kind, format!("{}, sent by the {sender}", self.describe(reader, read)));
        }
    }

    /// Checks that a producer was refused only after its timeout, or after another one took its id.
    fn refusals(&mut self) {
        for transaction in self.history.transactions.all.iter().filter(|transaction| !transaction.may_be_fenced) {
            if let Some((at_ms, error)) = &transaction.refusal
                && at_ms.saturating_sub(transaction.began_ms) < TIMEOUT_MS
            {
                self.report(Kind::NeedlessRefusal, format!("the {transaction} got {error} at {at_ms} ms"));
            }
        }
    }

    /// Checks that the log at the end has whole transactions, and every acked record, aborted or not.
    fn atomicity(&mut self) {
        let seen = &self.history.transactions;
        let (visible, stored) = (values(&seen.committed.last), values(&seen.uncommitted.last));
        for transaction in &seen.all {
            let (there, missing): (Vec<_>, Vec<_>) =
                transaction.sends.iter().map(|send| send.value).partition(|value| visible.contains(value));
            let mut acked = transaction.sends.iter().filter(|send| matches!(send.outcome, Outcome::Acked(_)));
            if let (Some(there), Some(missing)) = (there.first(), missing.first()) {
                self.report(Kind::TornRead, format!("{there} of the {transaction} is visible, but {missing} is not"));
            } else if there.is_empty() && transaction.fate == Fate::Committed {
                self.report(Kind::LostWrite, format!("no record of the {transaction} is visible"));
            } else if let Some(lost) = acked.find(|send| !stored.contains(&send.value)) {
                self.report(Kind::LostWrite, format!("{} of the {transaction} was acked, and is gone", lost.value));
            }
        }
    }

    /// Checks that the live reader passed over no record that the last reader got.
    fn skips(&mut self, live: &Reader, last: &Reader, kind: Kind) {
        let got: HashSet<(Place, i64)> = live.reads.iter().map(|read| (read.place, read.offset)).collect();
        let reached: BTreeMap<Place, i64> = live.reads.iter().map(|read| (read.place, read.offset)).collect();
        for read in &last.reads {
            if reached.get(&read.place) > Some(&read.offset) && !got.contains(&(read.place, read.offset)) {
                self.report(kind, format!("{}, but {} passed over it", self.describe(last, read), live.name));
            }
        }
    }
}
