//! The canary's log. It shares the journal, the open files and the free space with the partitions' logs.

use super::LogFolder;
use crate::config::LogConfig;
use crate::partition::log::PartitionLog;
use crate::partition::recovery;
use highwater_ids::{TopicId, TopicPartition};
use highwater_platform::{clock, disk};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Every release ignores a name with a leading dot, and the journal's entries of a log that it does not know.
const DIRECTORY: &str = ".canary";

impl LogFolder {
    /// Deletes the canary's log, and returns an empty one. The earlier log must have been dropped.
    pub fn new_canary_log(&self, config: LogConfig) -> io::Result<PartitionLog> {
        // No topic has the nil id.
        let id = TopicPartition::new(TopicId::default(), 0);
        let guard = self.inner.open.begin(id).ok_or_else(|| io::Error::other("the canary's log is still open"))?;
        self.release_from_journal(&[id]).map_err(io::Error::other)?;
        let (directory, context): (Arc<Path>, _) = (self.path().join(DIRECTORY).into(), self.inner.context.clone());
        disk::remove_dir_all(&directory)?;
        disk::create_dir(&directory)?;
        let opened = recovery::open(id, &directory, &context, &config, true, clock::wall_ms());
        Ok(PartitionLog::new(id, directory, context, config, opened.map_err(io::Error::other)?, false, guard))
    }
}
