//! The canary's newest results, for the doctor and for the session with the controller.

use highwater_ids::BrokerId;
use highwater_metadata::handicap::{Handicap, Handicaps};
use highwater_metadata::slow_broker::{DelayReport, SlowBroker};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The threads that serve clients count as blocked if the canary has not judged for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct CanaryReport {
    /// By the numbers of the log directories. Empty until the logs are open.
    pub disks: Vec<DiskReport>,
    /// The reason why this broker does not serve a new connection.
    pub connection_failure: Option<String>,
    pub produces_fail: bool,
    pub fetches_fail: bool,
    pub refuses_connections: bool,
    /// The usual time of a record on the other brokers, as the controller tells it.
    pub peers_write_time: Option<Duration>,
    /// The recent starts of this node that followed a crash, in milliseconds since 1970.
    pub crashes_ms: Vec<i64>,
    /// Whether the last run crashed while its memory was nearly used up.
    pub lacked_memory: bool,
    /// Replaced only when its content changes.
    pub handicaps: Arc<Handicaps>,
    /// The delays of this broker's followers, and its own pauses.
    pub delays: DelayReport,
    /// `highwater.slow.follower.min.ms`; `None` until the replicas run.
    pub delay_min: Option<Duration>,
    /// The controller's verdicts.
    pub slow_brokers: Vec<SlowBroker>,
    /// The time since the last judgement. It is counted in heartbeats, so a pause of the whole process adds nothing.
    /// `None` before the first judgement, and if the broker keeps its leaderships in any case.
    pub(super) unjudged_for: Option<Duration>,
}

impl CanaryReport {
    /// Called from the control thread. Appends to a hanging disk block the other threads, and the canary with them.
    pub fn note_heartbeat(&mut self, interval: Duration) {
        let was_blocked = self.is_blocked();
        self.unjudged_for = self.unjudged_for.map(|time| time + interval.min(Duration::from_secs(1)));
        if self.is_blocked() && !was_blocked {
            self.handicaps = Arc::new(Handicaps { of_all: Some(Handicap::RefusesWrites), ..Handicaps::default() });
        }
    }

    pub fn is_slow(&self, broker: BrokerId) -> bool {
        self.slow_brokers.iter().any(|slow| slow.broker == broker)
    }

    /// Returns whether other replicas lead in place of this broker, whose id is `me`.
    pub fn avoids_leading(&self, me: BrokerId) -> bool {
        self.handicaps.worst().is_some() || (self.is_slow(me) && !self.delays.keeps_leading)
    }

    pub fn is_blocked(&self) -> bool {
        self.unjudged_for >= Some(BLOCKED_AFTER)
    }
}

#[derive(Clone, Debug, Default)]
pub struct DiskReport {
    /// The time of the last record, or of the one under way if that is longer.
    pub write_time: Option<Duration>,
    pub failure: Option<String>,
    pub handicap: Option<Handicap>,
}

/// Cheap to clone; all clones share one report.
#[derive(Clone, Default)]
pub struct Canary(Arc<Mutex<CanaryReport>>);

impl Canary {
    pub fn report(&self) -> CanaryReport {
        self.0.lock().clone()
    }

    pub fn slow_brokers(&self) -> Vec<SlowBroker> {
        self.0.lock().slow_brokers.clone()
    }

    pub fn update(&self, change: impl FnOnce(&mut CanaryReport)) {
        change(&mut self.0.lock());
    }
}
