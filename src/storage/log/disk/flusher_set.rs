//! One flusher for each log folder, so that a slow disk delays only its own logs.

use super::flusher::{Flusher, FlusherConfig, SyncCost};
use super::folder_set::FolderSet;
use crate::partition::log::PartitionLog;
use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::{Share, pool};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The node affords one thread for syncs for this much memory of its log cache, and for this many open files of logs.
/// A thread has a stack and a cache of the allocator, and opens one file at a time.
const CACHE_BYTES_PER_THREAD: usize = 1 << 20;
const LOG_FILES_PER_THREAD: usize = 8;

/// The flushers, each with the folder that holds its logs. Never empty. Cheap to clone.
#[derive(Clone)]
pub struct FlusherSet(Arc<[(PathBuf, Flusher)]>);

impl FlusherSet {
    /// Starts flushers of this [width](FlusherConfig::width). Without `sync_cost_bytes`, the file systems tell it.
    pub fn start(folders: &FolderSet, width: usize, sync_cost_bytes: Option<u64>) -> FlusherSet {
        let affordable = (pool(Share::LogCache).capacity() / CACHE_BYTES_PER_THREAD)
            .min(DescriptorShares::of_node().logs / LOG_FILES_PER_THREAD);
        let threads_max = affordable / folders.members().len();
        let start = |path: PathBuf| {
            let sync_cost = sync_cost_bytes.map_or_else(|| SyncCost::of(&path), |bytes| SyncCost { bytes });
            (path, Flusher::start_with(FlusherConfig { width, threads_max, sync_cost }))
        };
        let paths = folders.members().iter().map(|member| member.path.join(super::folder::PARTITIONS));
        FlusherSet(paths.map(start).collect())
    }

    /// Returns how long a small flush takes on the quickest disk.
    pub fn commit_time(&self) -> Duration {
        self.0.iter().map(|(_, flusher)| flusher.commit_time()).min().unwrap_or_default()
    }

    /// Returns the number of the flusher that serves this log.
    pub fn number_for(&self, log: &PartitionLog) -> usize {
        self.0.iter().position(|(path, _)| log.folder().parent() == Some(path)).unwrap_or(0)
    }

    pub fn count(&self) -> usize {
        self.0.len()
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
