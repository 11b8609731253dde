//! The signal by which the node tells its tasks to stop.

use tokio::sync::watch;

/// Resolves when `stop` becomes true. A dropped sender counts as a stop, too.
pub async fn stopped(stop: &mut watch::Receiver<bool>) {
    // `wait_for` returns a borrow of the value; drop it at once.
    drop(stop.wait_for(|stop| *stop).await);
}
