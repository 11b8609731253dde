//! Unfinished copies of replicas that are moving into this folder. A copy is named `<partition's folder>.future`, and
//! is never opened under that name.

use super::open_logs::OpenLogGuard;
use super::{COPY_SUFFIX, LogFolder, PartitionFolder, folder_name, parse_name};
use crate::error::FolderError;
use highwater_ids::*;
use highwater_platform::disk;
use std::io;
use std::path::{Path, PathBuf};

impl LogFolder {
    /// Makes the empty folder of a copy. Its name is durable, so that the move goes on after a crash.
    pub(crate) fn make_copy(&self, id: TopicPartition, topic: &str) -> Result<PathBuf, FolderError> {
        let path = self.copy_path(id, topic);
        match self.remove_later(&path).and_then(|()| disk::create_dir_all_durable(&path)) {
            Ok(()) => Ok(path),
            Err(source) => Err(FolderError::Io { path, source }),
        }
    }

    /// Turns a finished copy into the folder of its partition, durably.
    pub(crate) fn adopt_copy(&self, id: TopicPartition, topic: &str) -> Result<(), FolderError> {
        let (name, path) = (folder_name(topic, id), self.copy_path(id, topic));
        self.release_from_journal(&[id])?;
        let renamed = disk::rename(&path, &self.path().join(&name));
        // Noted after an error too, because the new name may exist and must then be deleted.
        self.inner.names.lock().insert(id, name);
        renamed.and_then(|()| disk::sync_dir(self.path())).map_err(|source| FolderError::Io { path, source })
    }

    /// Marks a log as open again, because its move has failed.
    pub(crate) fn mark_open(&self, id: TopicPartition) -> Option<OpenLogGuard> {
        self.inner.open.begin(id)
    }

    pub(crate) fn discard_copy(&self, path: &Path) {
        if !self.is_offline()
            && let Err(error) = self.remove_later(path).and_then(|()| disk::sync_dir(self.path()))
        {
            logging::warn!(path = %path.display(), %error, "cannot remove the unfinished copy of a replica; check the disk");
        }
    }

    pub(crate) fn unfinished_copies(&self) -> Result<Vec<PartitionFolder>, FolderError> {
        let entries = disk::list(self.path()).map_err(|source| FolderError::Io { path: self.path().into(), source })?;
        let copy = |entry: disk::Entry| {
            let id = parse_name(entry.name.strip_suffix(COPY_SUFFIX)?)?;
            Some(PartitionFolder { id, path: self.path().join(entry.name) })
        };
        Ok(entries.into_iter().filter_map(copy).collect())
    }

    pub(crate) fn remove_later(&self, path: &Path) -> io::Result<()> {
        self.inner.context.remover.remove_later(path)
    }

    fn copy_path(&self, id: TopicPartition, topic: &str) -> PathBuf {
        self.path().join(folder_name(topic, id) + COPY_SUFFIX)
    }
}
