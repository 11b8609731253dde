//! Reads this node's counters at each full second of the wall clock, so that the samples of all nodes can be added.

use super::counters;
use super::history::FINE_STEP_MS;
use super::local::LocalTraffic;
use super::rates::Reading;
use highwater_group::lag::Lags;
use highwater_platform::{clock, threads};
use std::sync::Arc;
use std::time::Duration;

/// The samples between two readings of topics, clients and lags.
const READ_EVERY: u64 = 2;
const PRUNE_EVERY: u64 = 10;
/// A timer may end a little before the wall clock has reached its second.
const WAKE_LATE_MS: i64 = 5;

pub(crate) async fn run(local: Arc<LocalTraffic>) {
    let (mut had_traffic, mut recorded) = (false, Arc::<Lags>::default());
    local.add_reading(None);
    for tick in 1..u64::MAX {
        let wait_ms = FINE_STEP_MS - clock::wall_ms() % FINE_STEP_MS + WAKE_LATE_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;
        let now_ms = clock::wall_ms();
        had_traffic |= local.add_sample(counters::sample(now_ms - now_ms % FINE_STEP_MS));
        if tick.is_multiple_of(PRUNE_EVERY) {
            local.prune_history();
        }
        if !tick.is_multiple_of(READ_EVERY) {
            continue;
        }
        let reading =
            if std::mem::take(&mut had_traffic) { threads::spawn_blocking(Reading::take).await.ok() } else { None };
        local.add_reading(reading);
        if let Some(lags) = local.groups.get().map(|groups| groups.lags()).filter(|lags| !Arc::ptr_eq(lags, &recorded))
        {
            recorded = lags.clone();
            let local = local.clone();
            // This fails only while the node stops.
            let _ = threads::spawn_blocking(move || local.add_lags(&lags)).await;
        }
    }
}
