//! Counters and gauges of the coordinator, for metrics.

use highwater_metadata::group_change::Rebalance;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the process started.
#[derive(Default)]
pub(crate) struct GroupCounters {
    commits: AtomicU64,
    commands: AtomicU64,
    /// Number of rebalances, by the name of their first reason.
    rebalances: Mutex<BTreeMap<&'static str, u64>>,
}

impl GroupCounters {
    /// Counts a committed write of a group.
    pub(crate) fn count_write(&self, rebalance: Option<&Rebalance>) {
        self.commits.fetch_add(1, Ordering::Relaxed);
        if let Some(rebalance) = rebalance {
            *self.rebalances.lock().entry(rebalance.reason.name()).or_default() += 1;
        }
    }

    /// Counts a submission to the controller, which holds writes of one or many groups.
    pub(crate) fn count_command(&self) {
        self.commands.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns gauges with the values of these counters. The other fields are zero.
    pub(crate) fn gauges(&self) -> Gauges {
        Gauges {
            commits: self.commits.load(Ordering::Relaxed),
            commands: self.commands.load(Ordering::Relaxed),
            rebalances: self.rebalances.lock().clone(),
            ..Gauges::default()
        }
    }
}

/// The groups that this broker coordinates now, and its counters since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Number of groups in each state, by its metric label.
    pub by_state: BTreeMap<&'static str, u64>,
    pub members: u64,
    pub parked_joins: u64,
    /// Bytes that members take.
    pub bytes: u64,
    pub commits: u64,
    pub commands: u64,
    /// Number of rebalances by reason.
    pub rebalances: BTreeMap<&'static str, u64>,
}
