//! Runs all checks on a history.

use super::verdict::{Kind, Verdict};
use super::{copies, group, owners, polls, queue, samples, table, transactions, values};
use crate::history::History;

pub fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::default();
    values::check(history, &mut verdict);
    polls::check(history, &mut verdict);
    group::check(history, &mut verdict);
    owners::check(history, &mut verdict);
    table::check(history, &mut verdict);
    transactions::check(history, &mut verdict);
    queue::check(&history.queue, &mut verdict);
    samples::check(history, &mut verdict);
    copies::check(history, &mut verdict);
    verdict.anomalies.sort_by_key(|anomaly| anomaly.kind);
    verdict
}

/// Judges a run that still goes on. The first reader's records stand in for the log at the end, and only those
/// anomalies count that no later operation can explain.
pub fn check_so_far(mut history: History) -> Verdict {
    use Kind::*;
    history.last = history.readers.first().cloned().unwrap_or_default();
    let mut verdict = check(&history);
    let certain = [
        LostWrite,
        Duplicate,
        InconsistentOffset,
        SkippedPoll,
        PositionLost,
        OffsetBeyondEnd,
        ZombieCommit,
        AbortedRead,
        UncommittedRead,
        OffsetsMismatch,
        TwoHolders,
        ConfirmedReturned,
    ];
    verdict.anomalies.retain(|anomaly| certain.contains(&anomaly.kind));
    verdict
}
