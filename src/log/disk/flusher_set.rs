//! One flusher for each log folder, so that a slow disk delays only its own logs.

use super::flusher::Flusher;
use super::folder_set::FolderSet;
use crate::partition::log::PartitionLog;
use std::path::PathBuf;
use std::sync::Arc;

/// The flushers, each with the folder that holds its logs. Never empty. Cheap to clone.
#[derive(Clone)]
pub struct FlusherSet(Arc<[(PathBuf, Flusher)]>);

impl FlusherSet {
    /// Starts `threads` threads for each folder.
    pub fn start(folders: &FolderSet, threads: usize) -> FlusherSet {
        let paths = folders.members().iter().map(|member| member.path.join(super::folder::PARTITIONS));
        FlusherSet(paths.map(|path| (path, Flusher::start(threads))).collect())
    }

    /// Returns the number of the flusher that serves this log.
    pub fn number_for(&self, log: &PartitionLog) -> usize {
        self.0.iter().position(|(path, _)| log.folder().parent() == Some(path)).unwrap_or(0)
    }

    pub fn get(&self, number: usize) -> &Flusher {
        &self.0[number].1
    }

    /// See [`Flusher::stop`].
    pub fn stop(&self) {
        self.0.iter().for_each(|(_, flusher)| flusher.stop());
    }
}

/// One flusher for all logs.
impl From<Flusher> for FlusherSet {
    fn from(flusher: Flusher) -> FlusherSet {
        FlusherSet(Arc::new([(PathBuf::new(), flusher)]))
    }
}
