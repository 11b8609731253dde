//! Requests to the controller's balancer, and its reports.

use highwater_ids::*;
use serde::{Deserialize, Serialize};

/// The most moves in one list of a report, so that it fits into one message between nodes.
pub const LISTED_MOVES_MAX: u32 = 5_000;

/// Each request may safely run twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalanceRequest {
    /// Changes nothing. `limit` is the most moves to list.
    Describe { plan: bool, limit: u32 },
    /// Evens out the brokers once, even if the balancer is off. The report has the plan's totals.
    Apply,
    /// Turning the balancer off also ends an `Apply`.
    SetEnabled(bool),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceReport {
    pub enabled: bool,
    /// An `Apply` is not complete yet.
    pub applying: bool,
    pub activity: Activity,
    pub plan: Option<PlanReport>,
}

/// The balancer's work at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// For people: what the balancer does, or why it stands still.
    pub state: String,
    /// The moves that run or wait for their turn, and their bytes.
    pub moves_left: u64,
    pub bytes_left: u64,
    /// The running moves, then the latest ended ones; each the newest first.
    pub recent: Vec<BalanceMove>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanReport {
    /// The first moves. The totals count all.
    pub listed: Vec<BalanceMove>,
    pub moves: u64,
    pub bytes: u64,
    pub brokers: Vec<BrokerBalance>,
    /// For people: facts that limit the plan, such as a full disk.
    pub remarks: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceMove {
    pub partition: TopicPartition,
    pub topic: String,
    /// The replicas before and after, the preferred leader first.
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    /// The size of one replica when the move was planned.
    pub replica_bytes: u64,
    pub reason: String,
    pub began_ms: Option<i64>,
    pub ended_ms: Option<i64>,
    /// The move ended without reaching its target.
    pub cancelled: bool,
}

impl BalanceMove {
    /// Returns the brokers that get a new copy.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.to.iter().copied().filter(|broker| !self.from.contains(broker))
    }

    /// Returns the bytes to copy.
    pub fn bytes(&self) -> u64 {
        self.replica_bytes.saturating_mul(self.adding().count() as u64)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerBalance {
    pub broker: BrokerId,
    pub now: LoadReport,
    pub planned: LoadReport,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadReport {
    pub replicas: u64,
    /// Partitions whose preferred leader the broker is.
    pub leaders: u64,
    pub bytes: u64,
}
