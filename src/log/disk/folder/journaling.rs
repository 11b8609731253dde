//! The life of a folder's journal: replayed when the folder opens, started with the broker, removed at a clean stop.

use super::context::Context;
use super::{LogFolder, PARTITIONS};
use crate::disk::journal::checkpointer::Checkpointer;
use crate::disk::journal::file::FILE_NAMES;
use crate::disk::journal::replay::Replay;
use crate::error::FolderError;
use crate::segment::tail;
use highwater_ids::TopicPartition;
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

impl LogFolder {
    /// Replays the journal that an earlier run left in `path`. `names` are the folders of the logs.
    pub(super) fn replay_journal(
        path: &Path,
        names: &BTreeMap<TopicPartition, String>,
        context: &Context,
        clean: bool,
    ) -> io::Result<()> {
        let logs = names.iter().map(|(id, name)| (*id, path.join(name))).collect();
        // A folder that has failed keeps its journal, even if the node stops cleanly later.
        let is_clean = clean && !context.may_have_lost_writes;
        Replay::read(path)?.finish(&logs, is_clean, &context.shared_sync).inspect_err(|error| {
            if !disk::is_transient(error) && !disk::is_open_failure(error) {
                context.go_offline();
            }
        })
    }

    /// Whether the log directory at `path` has a journal, open or not.
    pub fn has_journal(path: &Path) -> bool {
        FILE_NAMES.iter().any(|name| disk::exists(&path.join(PARTITIONS).join(name)))
    }

    /// Lets small flushes use the journal from now on.
    pub fn start_journal(&self) -> Result<(), FolderError> {
        let (context, path) = (self.inner.context.clone(), self.inner.path.clone());
        let started = Checkpointer::start(context.journal.clone(), move |error| {
            logging::error!(
                folder = %path.display(), %error,
                "a checkpoint of the journal failed: the log folder goes offline; replace the disk and restart the node"
            );
            context.go_offline();
        });
        let started = started.map_err(|source| FolderError::Io { path: self.inner.path.clone(), source })?;
        *self.inner.checkpointer.lock() = Some(started);
        Ok(())
    }

    /// Syncs the segments and removes the journal. Later flushes sync their segments.
    pub fn stop_journal(&self) -> Result<(), FolderError> {
        drop(self.inner.checkpointer.lock().take());
        let Context { journal, shared_sync, .. } = &*self.inner.context;
        journal.sync_first_entries(|logs| shared_sync.is_for(logs));
        self.offline_if_failed(journal.remove_files())
    }

    /// Voids the entries of logs that are not open, before their folders are recovered or given up.
    pub(super) fn release_from_journal(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        self.offline_if_failed(self.inner.context.journal.release_all(ids))
    }

    pub(super) fn offline_if_failed(&self, result: io::Result<()>) -> Result<(), FolderError> {
        if result.as_ref().is_err_and(|error| !tail::is_postponed(error)) {
            self.inner.context.go_offline();
        }
        result.map_err(|source| FolderError::Io { path: self.inner.path.clone(), source })
    }
}
