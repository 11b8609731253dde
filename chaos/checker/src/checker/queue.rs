//! Checks the share group: a record has one holder at a time, a finished one never returns, and each one ends accepted
//! or as a dead letter.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::Value;
use crate::history::queue::{AckOutcome, DELIVERIES_MAX, Decision, Delivery, LOCK_MS, Position, QueueHistory};
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

#[cfg(test)]
mod tests;

/// A lock is trusted for this much less than its duration, because the leader's timer is coarse.
const LOCK_MARGIN_MS: u32 = 100;

pub(super) fn check(history: &QueueHistory, verdict: &mut Verdict) {
    let mut by_position: BTreeMap<Position, Vec<&Delivery>> = BTreeMap::new();
    history.deliveries.iter().for_each(|delivery| by_position.entry(delivery.position).or_default().push(delivery));
    for (position, deliveries) in &by_position {
        let wrong = wrong_bytes(deliveries, history.records.get(position).copied().flatten());
        verdict.anomalies.extend([wrong, two_holders(deliveries), returned(deliveries)].into_iter().flatten());
    }

    let dead: HashSet<Value> = history.dead_letters.iter().flatten().copied().collect();
    let passed = |(partition, offset): Position| history.starts.get(&partition).is_some_and(|start| offset < *start);
    for (position, value) in history.records.iter().filter(|(position, _)| passed(**position)) {
        if !value.is_some_and(|value| dead.contains(&value)) {
            verdict.anomalies.extend(lost(*position, by_position.get(position).map_or(&[], Vec::as_slice)));
        }
    }
    let queued: HashSet<Value> = history.records.values().flatten().copied().collect();
    let foreign = history.dead_letters.iter().filter(|letter| !letter.is_some_and(|value| queued.contains(&value)));
    if let count @ 1.. = foreign.count() {
        let evidence = format!("{count} dead letters are no copies of records of the queue");
        verdict.anomalies.push(Anomaly::new(Kind::Corrupt, evidence));
    }

    let counts = &mut verdict.counts;
    (counts.queued, counts.deliveries) = (history.records.len(), history.deliveries.len());
    counts.dead_letters = history.dead_letters.len();
    counts.locks_checked = history.deliveries.iter().filter_map(certain_lock).count();
}

fn wrong_bytes(deliveries: &[&Delivery], in_log: Option<Value>) -> Option<Anomaly> {
    if let Some(damaged) = deliveries.iter().find(|delivery| delivery.value.is_none()) {
        return Some(Anomaly::new(Kind::Corrupt, damaged.to_string()));
    }
    let in_log = in_log?;
    let other = deliveries.iter().find(|delivery| delivery.value != Some(in_log))?;
    Some(Anomaly::new(Kind::InconsistentOffset, format!("{other} had {}, but the log has {in_log}", other.value?)))
}

/// Returns the leader epoch, and the time in which the record was surely locked for the worker. A new leader knows no
/// locks, and the end of a session releases them.
fn certain_lock(delivery: &Delivery) -> Option<(i32, Range<u32>)> {
    let until_ms = delivery.ack?.sent_ms.min(delivery.asked_ms + LOCK_MS - LOCK_MARGIN_MS);
    Some((delivery.leader_epoch?, delivery.received_ms..until_ms))
}

fn two_holders(deliveries: &[&Delivery]) -> Option<Anomaly> {
    let overlap = |a: &Delivery, b: &Delivery| {
        let ((epoch_a, a), (epoch_b, b)) = (certain_lock(a)?, certain_lock(b)?);
        Some(epoch_a == epoch_b && a.start.max(b.start) < a.end.min(b.end))
    };
    let mut pairs = deliveries.iter().enumerate().flat_map(|(at, a)| deliveries[at + 1..].iter().map(move |b| (a, b)));
    let (a, b) = pairs.find(|(a, b)| overlap(a, b) == Some(true))?;
    Some(Anomaly::new(Kind::TwoHolders, format!("{a}; and {b}")))
}

/// A fetch that began before the confirmation may have got the record before it too.
fn returned(deliveries: &[&Delivery]) -> Option<Anomaly> {
    let finished = deliveries.iter().filter_map(|delivery| {
        let ack = delivery.ack.filter(|ack| ack.decision != Decision::Release)?;
        let AckOutcome::Confirmed(at_ms) = ack.outcome else { return None };
        Some((at_ms, delivery))
    });
    let (confirmed_ms, first) = finished.min_by_key(|(at_ms, _)| *at_ms)?;
    let again = deliveries.iter().find(|delivery| delivery.asked_ms > confirmed_ms)?;
    Some(Anomaly::new(Kind::ConfirmedReturned, format!("{first}; then {again}")))
}

/// Judges a record that the group has passed, and that is no dead letter.
fn lost((partition, offset): Position, deliveries: &[&Delivery]) -> Option<Anomaly> {
    let may_count = |delivery: &Delivery, decision| {
        delivery.ack.is_some_and(|ack| ack.decision == decision && ack.outcome != AckOutcome::Refused)
    };
    // Even beside a confirmed rejection: the leader confirms any acknowledgement of a record below its start.
    if deliveries.iter().any(|delivery| may_count(delivery, Decision::Accept)) {
        return None;
    }
    let fatal = deliveries.iter().find(|one| may_count(one, Decision::Reject) || one.count >= DELIVERIES_MAX);
    Some(match (fatal, deliveries.last()) {
        (Some(fatal), _) => Anomaly::new(Kind::LostDeadLetter, fatal.to_string()),
        (None, Some(last)) => Anomaly::new(Kind::LostRecord, format!("the group passed it after {last}")),
        (None, None) => Anomaly::new(Kind::LostRecord, format!("no worker got queue-{partition} offset {offset}")),
    })
}
