//! One sync of the file system in place of several for each log, when a node with many logs starts or stops.
//!
//! Such a sync also waits for the writes of other programs. So a folder with few logs syncs them one by one.

use crate::ids::TopicPartition;
use crate::platform::disk::{self, File};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

/// The least number of logs in a folder that share their syncs.
pub const SHARING_LOGS_MIN: usize = 256;
/// The largest file of an active segment that a shared close leaves for the next start to check.
pub const SMALL_SEGMENT_BYTES: u64 = 64 * 1024;

pub struct SharedSync {
    /// Open since the start, so that a sync through it reports every write-back that has failed since.
    folder: File,
    /// Logs of an earlier run that this run has not touched.
    untouched: Mutex<BTreeSet<TopicPartition>>,
    /// The outcome of the sync at the start. A failed sync is never tried again (replication.md, rule 19).
    first: OnceLock<Result<(), String>>,
}

impl SharedSync {
    pub fn open(folder: &Path) -> io::Result<SharedSync> {
        Ok(SharedSync { folder: File::open_to_read(folder)?, untouched: Mutex::default(), first: OnceLock::new() })
    }

    /// Whether so many logs of one folder share their syncs.
    pub fn is_for(logs: usize) -> bool {
        logs >= SHARING_LOGS_MIN && disk::file_system_sync_reports_errors()
    }

    /// Notes the logs that an earlier run has left in the folder.
    pub fn note_found(&self, logs: BTreeSet<TopicPartition>) {
        if Self::is_for(logs.len()) {
            *self.untouched.lock() = logs;
        }
    }

    /// Returns whether all files and names of a log are durable, just before it is opened. The first call syncs the
    /// file system, unless the last stop was `clean`.
    pub fn covers(&self, id: TopicPartition, clean: bool) -> io::Result<bool> {
        let is_untouched = self.untouched.lock().remove(&id);
        if is_untouched && !clean {
            let first = self.first.get_or_init(|| self.sync().map_err(|error| error.to_string()));
            first.clone().map_err(io::Error::other)?;
        }
        Ok(is_untouched)
    }

    pub fn sync(&self) -> io::Result<()> {
        disk::sync_file_system(&self.folder)
    }
}
