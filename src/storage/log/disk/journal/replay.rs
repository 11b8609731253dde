//! Writes the journal of an earlier run into the segments, before any log opens. A crash during a replay does no harm,
//! because the next replay writes the same bytes.
//!
//! A log that may have lost records gets a note of damage, so that its replica catches up from others.

use super::file::{FILE_BYTES_MAX, FILE_NAMES, KEPT_SUFFIX};
use super::lap::Lap;
use super::plan::Plan;
use super::restore::{Restoration, has_no_segment};
use crate::damage::Damage;
use crate::disk::folder::shared_sync::SharedSync;
use crate::disk::parallel;
use crate::segment::file_name;
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_platform::disk::{self, File};
use highwater_platform::simulated;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Exists while the files of a stale journal are set aside. One of them alone may not show that it is stale.
const STALE_MARKER: &str = ".journal-is-stale";

/// The directory of each log.
pub(crate) type LogDirectories = BTreeMap<TopicPartition, PathBuf>;

/// The journal that an earlier run left in a log directory.
pub(crate) struct Replay<'a> {
    folder: &'a Path,
    /// In the order of their removal.
    files: Vec<FoundFile>,
    plan: Plan,
}

struct FoundFile {
    path: PathBuf,
    is_damaged: bool,
    unreadable_blocks: usize,
}

impl Replay<'_> {
    pub(crate) fn read(folder: &Path) -> io::Result<Replay<'_>> {
        let mut found = Vec::new();
        for path in FILE_NAMES.map(|name| folder.join(name)) {
            match File::open_to_read(&path).and_then(|file| read_around_bad_blocks(&file)) {
                Ok(content) => found.push((path, content)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let mut laps: Vec<_> = found.iter().map(|(path, (bytes, bad))| (path, bad, Lap::parse(bytes, bad))).collect();
        // A file without frames goes first: its header may be unsynced, and a power cut would bring back its older lap.
        // Otherwise the older file goes first, because the newer one may void its entries.
        laps.sort_by_key(|(_, _, lap)| (!lap.frames.is_empty(), lap.number));
        if let [(_, _, older), (_, _, newer)] = &mut laps[..]
            && older.has_torn_end
            && !older.frames.is_empty()
            && older.number.checked_add(1) == Some(newer.number)
        {
            // The newer lap began only after the last frame of the older one was synced.
            older.lose_end();
        }
        let plan = Plan::of(laps.iter().flat_map(|(_, _, lap)| &lap.frames));
        let files = laps.iter().map(|(path, bad, lap)| FoundFile {
            path: path.to_path_buf(),
            is_damaged: lap.is_damaged,
            unreadable_blocks: bad.len(),
        });
        Ok(Replay { folder, files: files.collect(), plan })
    }

    pub(crate) fn into_plan(self) -> Plan {
        self.plan
    }

    /// Writes the entries into the segments, syncs those, and removes the journal. `after_clean_stop` says that the
    /// last run closed all logs, and so needed no journal.
    pub(crate) fn finish(self, logs: &LogDirectories, after_clean_stop: bool, shared: &SharedSync) -> io::Result<()> {
        let stale_marker = self.folder.join(STALE_MARKER);
        if disk::exists(&stale_marker) || self.is_stale(logs, after_clean_stop)? {
            return self.set_stale_aside(logs, &stale_marker);
        }
        let restored_bytes = self.restore(logs, shared)?;
        if restored_bytes > 0 {
            logging::info!(folder = %self.folder.display(), restored_bytes, "restored records from the journal");
        }
        let in_doubt = logs.iter().filter(|(log, _)| self.plan.may_lack_records(**log));
        let logs_in_doubt = note_losses(in_doubt.map(|(_, path)| path.as_path()).collect(), "the journal was damaged")?;
        for FoundFile { path, is_damaged, unreadable_blocks } in &self.files {
            if *is_damaged {
                logging::error!(
                    kept = %kept_path(path).display(), unreadable_blocks, logs_in_doubt,
                    "the journal is damaged: its intact entries were replayed, and logs in doubt catch up from other \
                     replicas; test the disk, and then remove the kept file"
                );
            } else if *unreadable_blocks > 0 {
                logging::warn!(
                    kept = %kept_path(path).display(), unreadable_blocks,
                    "the disk cannot read a part of the journal that is not needed; test the disk, and then remove \
                     the kept file"
                );
            }
            self.remove(path, *is_damaged || *unreadable_blocks > 0)?;
        }
        Ok(())
    }

    /// Returns the segments that lack bytes of the journal. Changes nothing.
    pub(crate) fn incomplete_segments(&self, logs: &LogDirectories) -> io::Result<Vec<PathBuf>> {
        let mut incomplete = Vec::new();
        for (log, directory) in logs {
            if self.plan.begins(*log) && has_no_segment(directory)? {
                incomplete.push(directory.join(file_name(Offset::ZERO, "log")));
            }
            for runs in self.plan.segments_of(*log) {
                let path = directory.join(file_name(runs.base, "log"));
                if let Some(segment) = Restoration::open(directory, runs, File::open_to_read)?
                    && !segment.is_complete()?
                    && !incomplete.contains(&path)
                {
                    incomplete.push(path);
                }
            }
        }
        Ok(incomplete)
    }

    /// Whether a later run has used the logs without replaying the journal; see `old_formats`.
    fn is_stale(&self, logs: &LogDirectories, after_clean_stop: bool) -> io::Result<bool> {
        if after_clean_stop {
            return Ok(!self.incomplete_segments(logs)?.is_empty());
        }
        for (log, directory) in logs {
            for runs in self.plan.segments_of(*log).filter(|runs| !runs.is_in_doubt) {
                if let Some(segment) = Restoration::open(directory, runs, File::open)?
                    && segment.is_superseded()?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns how many bytes the segments lacked.
    fn restore(&self, logs: &LogDirectories, shared: &SharedSync) -> io::Result<usize> {
        let journaled = Vec::from_iter(logs.iter().filter(|(log, _)| self.plan.segments_of(**log).next().is_some()));
        let restored_bytes = AtomicUsize::new(0);
        let restore_all = |syncs_each| {
            parallel::sync_each(journaled.iter(), |(log, directory)| {
                restored_bytes.fetch_add(self.restore_log(**log, directory, syncs_each)?, Ordering::Relaxed);
                Ok(())
            })
        };
        // The descriptor is a new one, so that the logs' own shared sync still learns of older errors.
        let folder = shared.is_for(journaled.len()).then(|| File::open_to_read(self.folder)).transpose()?;
        let is_synced = match folder {
            Some(folder) => restore_all(false).map(|()| disk::sync_file_system(&folder).is_ok())?,
            None => false,
        };
        if !is_synced {
            restore_all(true)?;
        }
        Ok(restored_bytes.into_inner())
    }

    fn restore_log(&self, log: TopicPartition, directory: &Path, syncs: bool) -> io::Result<usize> {
        let has_new_name = self.plan.begins(log);
        if has_new_name && has_no_segment(directory)? {
            simulated::reached("first segment made by a replay");
            File::open_or_create(&directory.join(file_name(Offset::ZERO, "log")))?;
        }
        let mut restored_bytes = 0;
        for runs in self.plan.segments_of(log) {
            if let Some(segment) = Restoration::open(directory, runs, File::open)? {
                restored_bytes += segment.write(syncs)?;
            }
        }
        if has_new_name && syncs {
            disk::sync_dir(directory)?;
        }
        Ok(restored_bytes)
    }

    fn set_stale_aside(&self, logs: &LogDirectories, marker: &Path) -> io::Result<()> {
        disk::write_atomic(marker, b"")?;
        let incomplete = self.incomplete_segments(logs)?;
        let mut directories: Vec<&Path> = incomplete.iter().filter_map(|segment| segment.parent()).collect();
        directories.dedup();
        let logs_in_doubt = note_losses(directories, "an earlier run ignored the journal")?;
        logging::error!(
            folder = %self.folder.display(), logs_in_doubt,
            "the journal is older than the last run and is not replayed: that run lost the records that only the \
             journal had; the journal's files are kept as *{KEPT_SUFFIX}, and may be removed"
        );
        self.files.iter().try_for_each(|file| self.remove(&file.path, true))?;
        self.remove(marker, false)
    }

    /// A kept file replaces the one that an earlier start kept, so there are two at most.
    fn remove(&self, path: &Path, keeps: bool) -> io::Result<()> {
        if keeps { disk::rename(path, &kept_path(path)) } else { disk::remove_file(path) }?;
        disk::sync_dir(self.folder)
    }
}

/// Notes in these logs that their newest records may be lost, and returns their number. That includes logs without a
/// segment, whose first records only the journal may have had.
fn note_losses(directories: Vec<&Path>, cause: &str) -> io::Result<usize> {
    parallel::sync_each(directories.iter(), |directory| Damage::note_lost_end(directory, cause))?;
    Ok(directories.len())
}

/// Returns the file's bytes, and the numbers of the blocks that the disk cannot read. Zeros stand for those.
fn read_around_bad_blocks(file: &File) -> io::Result<(Vec<u8>, Vec<usize>)> {
    let length = file.len()?.min(FILE_BYTES_MAX) as usize;
    match file.read_vec_at(length, 0) {
        Err(error) if disk::is_unreadable(&error) => {}
        whole => return Ok((whole?, Vec::new())),
    }
    let (mut bytes, mut unreadable) = (vec![0; length], Vec::new());
    for (number, block) in bytes.chunks_mut(BLOCK_BYTES).enumerate() {
        match file.read_at(block, (number * BLOCK_BYTES) as u64) {
            Err(error) if disk::is_unreadable(&error) => unreadable.push(number),
            read => _ = read?,
        }
    }
    Ok((bytes, unreadable))
}

fn kept_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_os_string();
    name.push(KEPT_SUFFIX);
    name.into()
}
