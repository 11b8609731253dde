//! Lets the checker of `chaos` judge the history.

use super::shared::Shared;
use crate::{machine, report};
use chaos_checker::checker::{self, Counts};
use chaos_checker::history::History;
use chaos_checker::history::table::Fate;
use chaos_checker::history::transactions::Transaction;
use std::time::Duration;

/// How often the history is judged while the faults go on, so that the story of a failure shows its cause.
const INTERVAL: Duration = Duration::from_secs(1);

pub async fn repeat_until_stopped(shared: &Shared) {
    while !shared.run.is_stopping() {
        machine::sleep(INTERVAL).await;
        if let Some(anomaly) = checker::check_so_far(excused(shared)).anomalies.first() {
            report::fail(anomaly.kind.name(), &anomaly.evidence);
        }
    }
}

pub fn judge(shared: &Shared) -> Counts {
    let counts = report::judge(&excused(shared));
    if !shared.exposed.borrow().is_empty() && !checker::check(&shared.history.borrow()).anomalies.is_empty() {
        report::excuse("late EndTxn at a new coordinator");
    }
    counts
}

/// Returns the history, with a fate of its own for each record of a transaction that a late EndTxn may have ended.
///
/// A classic EndTxn does not name its transaction. Only the coordinator that saw the next transaction begin on a newer
/// connection can refuse it. So this covers one transaction, during which a new coordinator has loaded its id.
fn excused(shared: &Shared) -> History {
    let mut history = shared.history.borrow().clone();
    for (index, _) in shared.exposed.borrow().iter().filter(|(_, (id, since))| id.was_loaded_since(*since)) {
        let whole = &mut history.transactions.all[*index];
        (whole.fate, whole.commit_asked_ms) = (Fate::Unknown, None);
        let (sends, whole) = (std::mem::take(&mut whole.sends), whole.clone());
        history
            .transactions
            .all
            .extend(sends.into_iter().map(|send| Transaction { sends: vec![send], ..whole.clone() }));
    }
    history
}
