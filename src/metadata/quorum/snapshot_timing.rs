//! Asks for a snapshot after many changes. openraft counts only entries, but one entry can change every partition, and
//! a start applies all entries since the last snapshot again.

use crate::update::Update;
use tokio::sync::broadcast::{Receiver, error::RecvError};

/// Events between two snapshots.
const SNAPSHOT_EVENTS: usize = 100_000;

/// Returns true once enough has changed for the next snapshot, and false if no more updates come.
pub(crate) async fn until_due(updates: &mut Receiver<Update>) -> bool {
    let mut events = 0;
    while events < SNAPSHOT_EVENTS {
        match updates.recv().await {
            Ok(update) => events += update.events.len(),
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return false,
        }
    }
    true
}
