//! Takes partitions out of a log directory: deletes them, or sets them aside for a grace time.

use super::strays::{self, Stray, StrayTotals};
use super::{LogFolder, StrayFolder, remover};
use crate::error::FolderError;
use crate::segment::tail;
use highwater_ids::TopicPartition;
use highwater_platform::disk;
use std::path::PathBuf;

impl LogFolder {
    /// Renames a partition's folder to `….deleted`, and removes it later on another thread. This is for topics that
    /// were deleted while this node was running. The log must have been dropped. A folder that is not there is no
    /// error.
    pub fn delete(&self, id: TopicPartition) -> Result<(), FolderError> {
        self.delete_all(&[id])
    }

    /// As [`LogFolder::delete`] for many partitions, with one sync for all. Goes on after an error, and returns the
    /// first.
    pub(crate) fn delete_all(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        let closed: Vec<_> = ids.iter().copied().filter(|id| !self.inner.open.contains(*id)).collect();
        match self.release_from_journal(&closed) {
            // The deletion may make the room that the release needs. A replay skips the entries of a missing folder, and
            // they are released before a folder of the same partition appears again.
            Err(FolderError::Io { source, .. }) if tail::is_postponed(&source) => {}
            released => released?,
        }
        // A replay must not lose a folder half way, nor skip one that a power cut may still bring back.
        let _no_replay = self.is_replay_postponed().then(|| self.inner.replay_due.lock());
        let held: Vec<_> = ids.iter().copied().filter(|id| self.holds(*id)).collect();
        if held.is_empty() {
            return Ok(());
        }
        // Opened first, so that a shortage of open files leaves no renamed folder behind.
        let folder = disk::File::open_to_read(self.path())
            .map_err(|source| FolderError::Io { path: self.path().into(), source })?;
        let renamed: Vec<_> = held.into_iter().map(|id| self.rename_deleted(id)).collect();
        self.offline_if_failed(folder.sync_all())?;
        // Files go only now. Otherwise a power cut could bring a folder back under its old name, with half its files.
        renamed.iter().flatten().flatten().for_each(|aside| self.inner.context.remover.remove(aside.clone()));
        renamed.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    fn rename_deleted(&self, id: TopicPartition) -> Result<Option<PathBuf>, FolderError> {
        let Some((_, path)) = self.closed(id)? else { return Ok(None) };
        let aside = remover::rename_aside(&path).map_err(|source| FolderError::Io { path, source })?;
        self.forget(id);
        Ok(aside)
    }

    /// Sets aside the folder of a partition that the cluster does not know any more: it is kept for a grace time under
    /// another name (see [`strays`]). The log must have been dropped. Returns `None` if there is no such folder.
    pub fn keep_as_stray(&self, id: TopicPartition, now_ms: i64) -> Result<Option<StrayFolder>, FolderError> {
        let Some((name, path)) = self.closed(id)? else { return Ok(None) };
        self.release_from_journal(&[id])?;
        let failed = |source| FolderError::Io { path: path.clone(), source };
        let bytes = disk::bytes_in(&path).map_err(failed)?;
        let name = strays::stray_name(&name, now_ms);
        let aside = self.inner.path.join(&name);
        disk::rename_folder(&path, &aside).map_err(failed)?;
        self.forget(id);
        self.inner.strays.lock().add(name, Stray { since_ms: now_ms, bytes });
        disk::sync_dir(&self.inner.path).map_err(failed)?;
        Ok(Some(StrayFolder { path: aside, bytes }))
    }

    /// Removes folders that were set aside at least `grace_ms` ago, on another thread. If `grace_ms` is below 0, it
    /// removes none. While nothing is due, it only looks at memory.
    pub fn remove_old_strays(&self, now_ms: i64, grace_ms: i64) -> Vec<StrayFolder> {
        let due = self.inner.strays.lock().due(now_ms, grace_ms);
        let mut removed = Vec::new();
        for (name, Stray { bytes, .. }) in due {
            let path = self.inner.path.join(&name);
            match self.inner.context.remover.remove_later(&path) {
                Ok(()) => {
                    self.inner.strays.lock().remove(&name);
                    removed.push(StrayFolder { path, bytes });
                }
                Err(error) => {
                    logging::warn!(
                        path = %path.display(), %error,
                        "cannot remove a stray folder; it will be tried again"
                    )
                }
            }
        }
        removed
    }

    /// Returns number and size of the folders that are set aside and not removed yet.
    pub fn stray_totals(&self) -> StrayTotals {
        self.inner.strays.lock().totals()
    }
}
