//! Lets `mirror verify` wait for a comparison of keys, which the partition's leader runs in the background.

use crate::engine::Engine;
use crate::records::keys::table::KeyTally;
use highwater_ids::TopicPartition;
use highwater_platform::clock;
use std::time::Duration;
use tokio::time::sleep;

const WAIT_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub enum KeyStep {
    /// Ask again with this ticket.
    Running(u64),
    Done(KeyTally),
}

impl Engine {
    /// Waits a moment for the comparison with this ticket. A ticket that this leader has not given out begins a new one.
    pub async fn compare_keys(&self, id: TopicPartition, ticket: u64) -> Result<KeyStep, String> {
        let copy = self.copies.load().iter().find(|copy| copy.id == id).cloned();
        let copy = copy.ok_or("the partition's leader has changed")?;
        let epoch = u64::from(copy.epoch.0.unsigned_abs());
        let number = {
            let (mut keys, number) = (copy.keys.lock(), ticket as u32);
            if ticket >> 32 == epoch && keys.was_requested(number) { number } else { keys.request() }
        };
        self.context.findings.notify_one();
        let deadline = clock::now() + WAIT_MAX;
        while clock::now() < deadline {
            sleep(POLL_INTERVAL).await;
            if let Some(outcome) = copy.keys.lock().outcome(number) {
                return outcome.map(KeyStep::Done);
            }
        }
        Ok(KeyStep::Running((epoch << 32) | u64::from(number)))
    }
}
