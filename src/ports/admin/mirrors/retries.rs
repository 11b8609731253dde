//! Waits for this cluster's leaders and coordinators.

use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// The wait for the leaders and coordinators of this cluster in each step.
const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) fn not_led(topic: &str, index: i32) -> Status {
    Status::unavailable(format!("{topic}-{index} has no leader; retry"))
}

/// Repeats a step while a leader or a coordinator is unavailable.
pub(super) async fn retried<T, F: Future<Output = Result<T, Status>>>(step: impl Fn() -> F) -> Result<T, Status> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match step().await {
            Err(status) if status.code() == tonic::Code::Unavailable && Instant::now() < deadline => {}
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
}
