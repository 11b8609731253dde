//! Lets the cluster port change the format of the data folder, without a wait for the disk on the thread that runs Raft.

use super::folder::DataFolder;
use futures::future::BoxFuture;
use highwater_cluster::format_guard::DirectoryFormat;
use highwater_metadata::levels::Level;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};
use tokio::runtime::Handle;

pub(crate) struct StoredFormat {
    folder: Arc<DataFolder>,
    /// A copy, because the folder's lock is held during a write.
    needed_level: Arc<AtomicI16>,
    runtime: Handle,
}

impl StoredFormat {
    /// Writes on the current runtime, like all other changes of the folder's identity.
    pub(crate) fn new(folder: Arc<DataFolder>) -> StoredFormat {
        StoredFormat { needed_level: Arc::new(folder.needed_level().0.into()), folder, runtime: Handle::current() }
    }
}

impl DirectoryFormat for StoredFormat {
    fn needed_level(&self) -> Level {
        Level(self.needed_level.load(Ordering::Acquire))
    }

    fn set_needed_level(&self, level: Level) -> BoxFuture<'static, Result<(), String>> {
        let (folder, needed_level) = (self.folder.clone(), self.needed_level.clone());
        let storing = self.runtime.spawn(async move {
            folder.set_needed_level(level).map_err(|error| error.to_string())?;
            needed_level.store(level.0, Ordering::Release);
            Ok(())
        });
        Box::pin(async { storing.await.unwrap_or_else(|_| Err("the node is stopping".to_string())) })
    }
}
