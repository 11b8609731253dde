//! The state that all logs of one data folder share. The first disk error takes all of them offline.

use super::high_watermarks::HighWatermarkFile;
use super::new_folders::NewFolders;
use super::open_files::OpenFiles;
use super::remover::Remover;
use super::shared_sync::SharedSync;
use crate::disk::journal::writer::Journal;
use crate::disk::recent::RecentBatches;
use crate::segment::tail::TailBudget;
use highwater_platform::disk;
use highwater_platform::disk::free_space::FreeSpace;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The shared state.
pub(crate) struct Context {
    pub files: Arc<OpenFiles>,
    pub remover: Remover,
    pub new_folders: NewFolders,
    pub shared_sync: SharedSync,
    /// One for each lane.
    pub recent: Vec<Arc<RecentBatches>>,
    pub tails: Arc<TailBudget>,
    pub journal: Arc<Journal>,
    pub high_watermarks: HighWatermarkFile,
    /// Asked before a log grows, because some free space is kept for the metadata store.
    pub free_space: Arc<FreeSpace>,
    /// Set by the first disk error of any log. From then on no log of the folder takes writes (replication.md, rule
    /// 19).
    pub offline: AtomicBool,
    /// Notified when `offline` is set.
    pub went_offline: tokio::sync::Notify,
    /// An earlier run had a disk error, so the page cache may show bytes that never reached the disk.
    pub may_have_lost_writes: bool,
    /// Path of a file that is made when the folder goes offline, so that the next start knows of the loss.
    pub loss_marker: PathBuf,
}

impl Context {
    /// Takes the folder offline if a shared sync has failed, even for want of space.
    pub(crate) fn offline_if_sync_failed<T>(&self, synced: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &synced
            && !self.offline.load(Ordering::Relaxed)
        {
            logging::error!(
                folder = %self.loss_marker.with_file_name("").display(), %error,
                "cannot sync the file system: the folder goes offline; replace the disk and restart the node"
            );
            self.go_offline();
        }
        synced
    }

    /// Takes all logs of the folder offline. The first disk error of any log calls this: nothing in the folder is
    /// written or synced any more, and a marker file tells the next start (replication.md, rule 19).
    pub(crate) fn go_offline(&self) {
        let was_offline = self.offline.swap(true, Ordering::Relaxed);
        self.went_offline.notify_waiters();
        self.journal.fail();
        if !was_offline && let Err(error) = note_loss(&self.loss_marker) {
            logging::error!(
                path = %self.loss_marker.display(), %error,
                "cannot make the file that tells the next start of lost writes"
            );
        }
    }
}

/// Makes the marker file that tells the next start of lost writes.
///
/// If the disk cannot sync any more, an unsynced file name is enough. The marker is needed only while the page cache of
/// this boot shows bytes that the disk may not hold. After a reboot only the disk's bytes are left, and everything that
/// was counted as synced is among them.
pub(crate) fn note_loss(marker: &Path) -> io::Result<()> {
    disk::write_atomic(marker, b"a disk error may have lost writes\n")
        .or_else(|_| disk::File::open_or_create(marker).map(drop))
}
