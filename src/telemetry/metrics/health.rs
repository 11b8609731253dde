//! The metrics of the verdict on health, and of the canary.

use super::definition::{Metric, gauge};

pub static HEALTH: Metric = gauge("highwater_health", "0 or 1", "The verdict on the cluster, as this node finds it.")
    .by("verdict", &["critical", "degraded", "healthy", "unknown"]);
pub static HEALTH_CHECK: Metric =
    gauge("highwater_health_check_severity", "0 to 3", "The worst finding: 0 none, 1 note, 2 warning, 3 critical.")
        .of(&["check"]);
pub static CANARY_TIME: Metric =
    gauge("highwater_canary_seconds", "seconds", "The time to write, sync and read a test record.").of(&["folder"]);
pub static CANARY_FAILING: Metric =
    gauge("highwater_canary_failing", "0 or 1", "Whether the test record fails.").of(&["folder"]);
pub static RECENT_CRASHES: Metric =
    gauge("highwater_recent_crashes", "crashes", "Starts of this node after a crash, in the last ten minutes.");
pub static AVOIDS_LEADING: Metric =
    gauge("highwater_avoids_leading", "0 or 1", "Whether this broker leaves leaderships to fitter replicas.");
