//! The life of a folder's journal: replayed when the folder opens, started with the broker, removed at a clean stop.
//!
//! A replay that finds the disk full is postponed, so that the node can serve its other disks and delete topics. No log
//! opens until it is done. So nothing is staged, and the journal makes no new files in place of the old ones.

use super::context::Context;
use super::strays::{self, Stray, UNREPLAYED_SUFFIX};
use super::{LogFolder, parse_name};
use crate::disk::journal::checkpointer::Checkpointer;
use crate::disk::journal::replay::{LogDirectories, Replay};
use crate::error::FolderError;
use crate::segment::tail;
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::{clock, disk};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause between two tries of a replay. Each reads the whole journal, and thousands of logs may ask for one.
const REPLAY_PAUSE: Duration = Duration::from_millis(250);

impl LogFolder {
    /// Replays the journal that an earlier run left, or postpones that if the disk is full.
    pub(super) fn begin_replay(&self) -> Result<(), FolderError> {
        match self.replay() {
            Err(error) if disk::is_full(&error) => {
                self.inner.is_replay_postponed.store(true, Ordering::Release);
                logging::error!(
                    folder = %self.path().display(),
                    "the disk has no room for the records of the journal, so its replicas are not served yet; free \
                     some space, or delete a topic"
                );
                Ok(())
            }
            replayed => replayed.map_err(|source| FolderError::Io { path: self.inner.path.clone(), source }),
        }
    }

    /// Whether the segments still lack records of the earlier run. Never waits for the disk.
    pub fn is_replay_postponed(&self) -> bool {
        self.inner.is_replay_postponed.load(Ordering::Acquire)
    }

    /// Succeeds once the segments have all records of the earlier run.
    pub fn finish_replay(&self) -> Result<(), FolderError> {
        let mut due = self.inner.replay_due.lock();
        if !self.is_replay_postponed() {
            return Ok(());
        } else if self.is_offline() {
            return Err(FolderError::Offline { path: self.inner.path.clone() });
        }
        let mut replayed = Err(io::ErrorKind::StorageFull.into());
        if clock::now() >= *due {
            replayed = self.replay();
            self.inner.is_replay_postponed.store(replayed.is_err(), Ordering::Release);
            *due = clock::now() + REPLAY_PAUSE;
        }
        replayed.map_err(|error| {
            let source = if disk::is_full(&error) { tail::postpone_if_transient(error) } else { error };
            FolderError::Io { path: self.inner.path.clone(), source }
        })
    }

    fn replay(&self) -> io::Result<()> {
        let (path, context) = (self.path(), &self.inner.context);
        let second_copy = |entry: disk::Entry| {
            let name = entry.name.strip_suffix(UNREPLAYED_SUFFIX)?;
            Some((parse_name(name)?, name.to_string(), path.join(&entry.name)))
        };
        let second_copies = Vec::from_iter(disk::list(path)?.into_iter().filter_map(second_copy));
        let mut logs: LogDirectories = second_copies.iter().map(|(id, _, copy)| (*id, copy.clone())).collect();
        logs.extend(self.inner.names.lock().iter().map(|(id, name)| (*id, path.join(name))));
        // An earlier try may have removed a file of the journal without a sync.
        let synced = if self.is_replay_postponed() { disk::sync_dir(path) } else { Ok(()) };
        let replay = synced.and_then(|()| Replay::read(path));
        // A folder that has failed keeps its journal, even if the node stops cleanly later. It is not `clean` then.
        replay.and_then(|it| it.finish(&logs, self.inner.clean, &context.shared_sync)).inspect_err(|error| {
            if !disk::is_transient(error) && !disk::is_open_failure(error) {
                self.go_offline(error);
            }
        })?;
        // No log has opened yet, so the entries of a later journal never reach these copies.
        for (_, name, copy) in second_copies {
            let stray = Stray { since_ms: clock::wall_ms(), bytes: disk::bytes_in(&copy)? };
            let name = strays::stray_name(&name, stray.since_ms);
            disk::rename_folder(&copy, &path.join(&name))?;
            self.inner.strays.lock().add(name, stray);
            disk::sync_dir(path)?;
        }
        Ok(())
    }

    /// Returns the segment and the position up to which a postponed replay will write a log.
    pub(crate) fn unreplayed_end(&self, id: TopicPartition) -> io::Result<(Offset, u64)> {
        if !self.is_replay_postponed() {
            return Ok(Default::default());
        }
        let plan = Replay::read(self.path())?.into_plan();
        let ends = plan
            .segments_of(id)
            .filter_map(|it| it.runs.last().map(|run| (it.base, run.position + run.bytes.len() as u64)));
        Ok(ends.max().unwrap_or_default())
    }

    /// Sets a replica aside that another directory holds too, and returns its new path. During a postponed replay it
    /// becomes a stray only once it has its records from the journal.
    pub(crate) fn set_second_copy_aside(&self, id: TopicPartition) -> Result<Option<PathBuf>, FolderError> {
        let Some((name, path)) = self.closed(id)?.filter(|_| self.is_replay_postponed()) else {
            return Ok(self.keep_as_stray(id, clock::wall_ms())?.map(|stray| stray.path));
        };
        let aside = self.path().join(name + UNREPLAYED_SUFFIX);
        let renamed = disk::rename_folder(&path, &aside).and_then(|()| disk::sync_dir(self.path()));
        renamed.map_err(|source| FolderError::Io { path, source })?;
        self.forget(id);
        Ok(Some(aside))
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
        self.finish_replay()?;
        let Context { journal, shared_sync, .. } = &*self.inner.context;
        journal.sync_first_entries(|logs| shared_sync.is_for(logs));
        self.offline_if_failed(journal.remove_files())
    }

    /// Voids the entries of logs that are not open, before their folders are recovered or given up.
    pub(super) fn release_from_journal(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        self.finish_replay()?;
        self.offline_if_failed(self.inner.context.journal.release_all(ids))
    }

    pub(super) fn offline_if_failed(&self, result: io::Result<()>) -> Result<(), FolderError> {
        if result.as_ref().is_err_and(|error| !tail::is_postponed(error)) {
            self.inner.context.go_offline();
        }
        result.map_err(|source| FolderError::Io { path: self.inner.path.clone(), source })
    }
}
