//! One sync of the file system in place of several for each log, when a node with many logs starts or stops.
//!
//! Such a sync also waits for the writes of other programs. So a folder with few logs syncs them one by one. So
//! does a folder whose file system or kernel is not known to honour it.

use highwater_ids::TopicPartition;
use highwater_platform::disk::{self, File};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

/// The least number of logs in a folder that share their syncs.
pub(crate) const SHARING_LOGS_MIN: usize = 256;
/// The largest file of an active segment that a shared close leaves for the next start to check.
pub(crate) const SMALL_SEGMENT_BYTES: u64 = 64 * 1024;

pub(crate) struct SharedSync {
    /// Open since the start, so that a sync through it reports every write-back that has failed since.
    folder: File,
    is_honoured: bool,
    /// The file system is known to store changes of names in their order.
    pub orders_names: bool,
    /// Logs of an earlier run that this run has not touched.
    untouched: Mutex<BTreeSet<TopicPartition>>,
    /// Whether the sync at the start has succeeded.
    first: OnceLock<bool>,
}

impl SharedSync {
    pub(crate) fn open(folder: &Path) -> io::Result<SharedSync> {
        let is_honoured = disk::file_system::honours_syncfs(folder);
        Ok(SharedSync {
            folder: File::open_to_read(folder)?,
            is_honoured,
            orders_names: disk::file_system::orders_names(folder),
            untouched: Mutex::default(),
            first: OnceLock::new(),
        })
    }

    /// Whether so many logs of one folder share their syncs.
    pub(crate) fn is_for(&self, logs: usize) -> bool {
        logs as u64 >= highwater_platform::simulated::limit("logs that share syncs", SHARING_LOGS_MIN as u64)
            && self.is_honoured
    }

    /// Notes the logs that an earlier run has left in the folder.
    pub(crate) fn note_found(&self, logs: BTreeSet<TopicPartition>) {
        if self.is_for(logs.len()) {
            *self.untouched.lock() = logs;
        }
    }

    /// Returns whether all files and names of a log are durable, just before it is opened. The first call syncs the
    /// file system, unless the last stop was `clean`.
    ///
    /// That sync may fail with an error of an earlier run. Each log then syncs for itself, and learns whether the error
    /// is its own.
    pub(crate) fn covers(&self, id: TopicPartition, clean: bool) -> bool {
        let is_untouched = self.untouched.lock().remove(&id);
        let sync = || {
            let warn = |error: &io::Error| logging::warn!(%error, "cannot sync the file system; each log is synced");
            self.sync().inspect_err(warn).is_ok()
        };
        is_untouched && (clean || *self.first.get_or_init(sync))
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        disk::sync_file_system(&self.folder)
    }
}
