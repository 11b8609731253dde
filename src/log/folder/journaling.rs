//! The life of a folder's journal: replayed when the folder opens, started with the broker, removed at a clean stop.

use super::LogFolder;
use super::context::{Context, note_loss};
use crate::ids::TopicPartition;
use crate::log::error::FolderError;
use crate::log::journal::checkpointer::Checkpointer;
use crate::log::journal::entry::SegmentName;
use crate::log::journal::replay::Replay;
use crate::log::segment::file_name;
use crate::platform::disk;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

impl LogFolder {
    /// Replays the journal that an earlier run left in `path`. `names` are the folders of the logs.
    pub(super) fn replay_journal(
        path: &Path,
        names: &BTreeMap<TopicPartition, String>,
        context: &mut Context,
    ) -> io::Result<()> {
        let replay = Replay::read(path)?;
        if replay.is_damaged() {
            tracing::error!(
                folder = %path.display(),
                "the journal is damaged, so the newest records may be lost; they are copied from other replicas"
            );
            note_loss(&context.loss_marker)?;
            context.may_have_lost_writes = true;
        }
        let locate = |SegmentName { log, base }| Some(path.join(names.get(&log)?).join(file_name(base, "log")));
        replay.finish(locate, !context.may_have_lost_writes).inspect_err(|error| {
            if !disk::is_transient(error) && !disk::is_open_failure(error) {
                context.go_offline();
            }
        })
    }

    /// Lets small flushes use the journal from now on.
    pub fn start_journal(&self) -> Result<(), FolderError> {
        let (context, path) = (self.inner.context.clone(), self.inner.path.clone());
        let started = Checkpointer::start(context.journal.clone(), move |error| {
            tracing::error!(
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
        self.offline_if_failed(self.inner.context.journal.remove_files())
    }

    /// Voids the entries of logs that are not open, before their folders are recovered or given up.
    pub(super) fn release_from_journal(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        self.offline_if_failed(self.inner.context.journal.release_all(ids))
    }

    pub(super) fn offline_if_failed(&self, result: io::Result<()>) -> Result<(), FolderError> {
        let result = result.inspect_err(|_| self.inner.context.go_offline());
        result.map_err(|source| FolderError::Io { path: self.inner.path.clone(), source })
    }
}
