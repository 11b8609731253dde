//! The canary's newest results, for the doctor and for the session with the controller.

use crate::metadata::handicap::{Handicap, Handicaps};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct CanaryReport {
    /// By the numbers of the log directories. Empty until the logs are open.
    pub disks: Vec<DiskReport>,
    /// The reason why this broker does not serve a new connection.
    pub connection_failure: Option<String>,
    pub produces_fail: bool,
    pub fetches_fail: bool,
    /// The usual time of a record on the other brokers, as the controller tells it.
    pub peers_write_time: Option<Duration>,
    /// The recent starts of this node that followed a crash, in milliseconds since 1970.
    pub crashes_ms: Vec<i64>,
    /// Replaced only when its content changes.
    pub handicaps: Arc<Handicaps>,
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

    pub fn update(&self, change: impl FnOnce(&mut CanaryReport)) {
        change(&mut self.0.lock());
    }
}
