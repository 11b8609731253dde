//! Keeps the format of this node's data directory at the cluster's feature level, so that older releases refuse it.
//!
//! The format rises *before* the level does, because a node that is rolled back meanwhile might lead. If the level
//! then does not rise, the format falls again, once a barrier has shown that the attempt is over.

use futures::future::BoxFuture;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::levels::{Level, UpgradeRequest};
use highwater_metadata::quorum::Quorum;
use highwater_platform::simulated;
use highwater_platform::stop::stopped;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Mutex, Notify, watch};

const BARRIER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The stored format of the data directory. `broker` implements it.
pub trait DirectoryFormat: Send + Sync + 'static {
    /// Returns the level that a release needs to open the directory.
    fn needed_level(&self) -> Level;

    /// Stores that level, durably.
    fn set_needed_level(&self, level: Level) -> BoxFuture<'static, Result<(), String>>;
}

/// Cheap to clone.
#[derive(Clone)]
pub struct FormatGuard {
    directory: Arc<dyn DirectoryFormat>,
    /// Counts the calls of `prepare`. Locked while the format changes.
    attempts: Arc<Mutex<u64>>,
    prepared: Arc<Notify>,
}

impl FormatGuard {
    pub fn new(directory: Arc<dyn DirectoryFormat>) -> FormatGuard {
        FormatGuard { directory, attempts: Arc::default(), prepared: Arc::default() }
    }

    pub(crate) fn needed_level(&self) -> Level {
        self.directory.needed_level()
    }

    /// Shuts out the releases below `level`, before the cluster's level rises to it. The work goes on if the caller gives
    /// up, so that the changes of the format keep their order.
    pub(crate) async fn prepare(&self, level: Level) -> Result<(), String> {
        let guard = self.clone();
        let preparing = tokio::spawn(async move {
            let mut attempts = guard.attempts.lock().await;
            *attempts += 1;
            let stored = guard.directory.set_needed_level(level.max(guard.directory.needed_level())).await;
            guard.prepared.notify_one();
            stored
        });
        preparing.await.map_err(|_| "the node is stopping".to_string())?
    }

    /// Runs until `stop`, or until the cluster and the directory are at the newest level.
    pub async fn run(self, quorum: Quorum, controller: Arc<dyn ControllerChannel>, mut stop: watch::Receiver<bool>) {
        let mut updates = quorum.subscribe();
        let following = async {
            loop {
                let (level, needed) = (cluster_level(&quorum), self.directory.needed_level());
                if level != needed {
                    if self.follow(&quorum, &*controller, level < needed).await.is_err() {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                    continue;
                }
                if level == Level::newest() {
                    return;
                }
                tokio::select! {
                    update = updates.recv() => if matches!(update, Err(RecvError::Closed)) { return },
                    () = self.prepared.notified() => {}
                }
            }
        };
        tokio::select! {
            () = following => {}
            () = stopped(&mut stop) => {}
        }
    }

    async fn follow(&self, quorum: &Quorum, controller: &dyn ControllerChannel, lowers: bool) -> Result<(), String> {
        let attempts_before = *self.attempts.lock().await;
        if lowers {
            await_attempts(quorum, controller).await?;
        }
        let attempts = self.attempts.lock().await;
        let level = cluster_level(quorum);
        if level < self.directory.needed_level() {
            if !lowers || *attempts != attempts_before || quorum.pending_order().is_some() {
                return Err("a newer attempt has begun".to_string());
            }
            simulated::reached("format lowered after a failed finalization");
            logging::info!(feature_level = %level, "the upgrade was not finalized, so this node can return to an earlier release again");
        }
        self.directory.set_needed_level(level).await
    }
}

fn cluster_level(quorum: &Quorum) -> Level {
    quorum.image().level().min(Level::newest())
}

/// Returns once this node's image shows the outcome of every attempt that has begun.
async fn await_attempts(quorum: &Quorum, controller: &dyn ControllerChannel) -> Result<(), String> {
    let answer = controller.submit(Intent::Upgrade(UpgradeRequest::AwaitAttempts), BARRIER_TIMEOUT).await;
    match answer.map_err(|error| error.to_string())? {
        IntentAnswer::Barrier(index) if quorum.image().index >= index => Ok(()),
        _ => Err("this node's metadata is behind the controller's".to_string()),
    }
}
