//! Tells the program that started a node how far the node is: systemd, or a test that reads the node's output.

use highwater_cli::output;
use highwater_platform::service_manager::{self, ServiceState};
use highwater_telemetry::health::HealthState;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Interval at which a starting node asks for more time.
const EXTEND_EVERY: Duration = Duration::from_secs(1);
/// systemd ends a starting node that was silent for this long.
const EXTEND_BY: Duration = Duration::from_secs(60);

/// Reports each change of the node's health. Prints `ready_line` when the node is ready for the first time.
///
/// The start has no time limit, because a kill would only prolong the recovery of logs or the wait for a quorum.
pub(crate) async fn report(mut health: watch::Receiver<HealthState>, mut ready_line: Option<String>) {
    let mut has_started = false;
    loop {
        let now = health.borrow_and_update().clone();
        let state = match now {
            HealthState::Starting(_) if has_started => ServiceState::Unchanged,
            HealthState::Starting(_) => ServiceState::Starting { time_left: EXTEND_BY },
            HealthState::Ready => ServiceState::Ready,
            HealthState::Stopping(_) => ServiceState::Stopping,
        };
        if let Err(error) = service_manager::notify(state, &now.to_string()) {
            logging::warn!(%error, "cannot report to the service manager at NOTIFY_SOCKET");
        }
        has_started |= !matches!(now, HealthState::Starting(_));
        if let Some(line) = ready_line.take_if(|_| now.is_ready()) {
            // The node serves its clients even if nobody reads its output.
            let _ = output::line(line);
        }
        let changed =
            if has_started { Ok(health.changed().await) } else { timeout(EXTEND_EVERY, health.changed()).await };
        if matches!(changed, Ok(Err(_))) {
            return;
        }
    }
}
