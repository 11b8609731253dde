//! Makes the names of new partition folders durable. One sync serves all folders that were made before it.

use highwater_platform::disk;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Invariant: the names of the first `synced` of the `made` folders are durable.
pub(crate) struct NewFolders {
    parent: PathBuf,
    made: AtomicU64,
    /// The lock is held during a sync.
    synced: Mutex<u64>,
}

impl NewFolders {
    pub(crate) fn new(parent: &Path) -> NewFolders {
        NewFolders { parent: parent.to_path_buf(), made: AtomicU64::new(0), synced: Mutex::new(0) }
    }

    /// Must be called after a folder was made.
    pub(crate) fn note_made(&self) {
        self.made.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns once the names of all folders that were made so far are durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let wanted = self.made.load(Ordering::Acquire);
        let mut synced = self.synced.lock();
        if *synced < wanted {
            let made = self.made.load(Ordering::Acquire);
            disk::sync_dir(&self.parent)?;
            *synced = made;
        }
        Ok(())
    }
}
