//! Copies the files of a log to another folder while the log is in use.
//!
//! The copy follows the log in rounds. Each round begins with the log's layout, which shows the changes since the last:
//!
//! | change | seen by | effect on the copy |
//! |---|---|---|
//! | append | a larger segment | the new bytes are copied |
//! | retention, compaction | a segment's id is gone | the files of that segment are removed |
//! | truncation, repair | another version | the copy begins anew |

use crate::disk::folder::LogFolder;
use crate::disk::folder::remover::DELETED_SUFFIX;
use crate::error::{FolderError, MoveError};
use crate::partition::close::Layout;
use crate::partition::view::LogVersion;
use crate::segment::parse_file_name;
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Bytes that are read and written at a time.
const PIECE_BYTES: u64 = 256 << 10;
/// Bytes of one round. This bounds the unsynced bytes, whose sync would delay the flushes of other logs.
const ROUND_BYTES: u64 = 32 << 20;

/// Is told the bytes that were just copied, and may sleep. Returns false to end the round.
pub type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

/// An unfinished copy of a log. Invariant: between two rounds, the bytes that `files` lists are durable.
pub struct LogCopy {
    pub id: TopicPartition,
    /// The number of the folder `to`.
    pub target: usize,
    pub(super) topic: String,
    pub(super) from: LogFolder,
    pub(super) to: LogFolder,
    pub(super) path: PathBuf,
    version: LogVersion,
    files: BTreeMap<String, CopiedFile>,
    copied_end: Offset,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct CopiedFile {
    /// Base offset and id of the segment that the file belongs to.
    segment: Option<(Offset, u64)>,
    bytes: u64,
    /// Number and time of the original, if it is no `.log` file. Such a file is copied again if they change.
    stamp: Option<(u64, i64)>,
}

impl LogCopy {
    pub(super) fn begin(
        id: TopicPartition,
        topic: &str,
        from: LogFolder,
        to: LogFolder,
        target: usize,
    ) -> Result<LogCopy, MoveError> {
        let (path, topic) = (to.make_copy(id, topic)?, topic.to_string());
        Ok(LogCopy {
            id,
            target,
            topic,
            from,
            to,
            path,
            version: LogVersion::default(),
            files: BTreeMap::new(),
            copied_end: Offset::ZERO,
        })
    }

    /// Runs one round, without the log's lock. Returns true if the copy has all records of `layout` now.
    pub fn catch_up(&mut self, layout: &Layout, pace: Pace<'_>) -> Result<bool, MoveError> {
        let mut copied = 0;
        let outcome = self.copy_files(layout, false, &mut |bytes| {
            copied += bytes;
            pace(bytes) && copied < ROUND_BYTES
        });
        match outcome {
            // Retention, compaction or a truncation came between. The next layout shows that.
            Err(MoveError::Changed) => Ok(false),
            other => other,
        }
    }

    /// Copies the rest of a closed log, and makes the names of all files durable.
    pub(super) fn finish(&mut self, layout: &Layout) -> Result<(), MoveError> {
        if !self.copy_files(layout, true, &mut |_| true)? || self.bytes_behind(layout) > 0 {
            return Err(MoveError::Changed);
        }
        disk::sync_dir(&self.path).map_err(|error| write_failed(&self.to, &self.path, error))
    }

    /// Returns the bytes of records that the copy lacks.
    pub fn bytes_behind(&self, layout: &Layout) -> u64 {
        let current = self.files.values().filter(|file| file.stamp.is_none() && self.is_current(file, layout));
        let total: u64 = layout.segments.values().map(|(_, bytes)| bytes).sum();
        total.saturating_sub(current.map(|file| file.bytes).sum())
    }

    /// Returns the copied bytes of records, and an offset below which all records are copied.
    pub(super) fn progress(&self) -> (u64, Offset) {
        (self.files.values().filter(|file| file.stamp.is_none()).map(|file| file.bytes).sum(), self.copied_end)
    }

    /// Removes the copy in the background. A copy that is only dropped stays, and the next start resumes its move.
    pub fn discard(self) {
        self.to.discard_copy(&self.path);
    }

    fn is_current(&self, file: &CopiedFile, layout: &Layout) -> bool {
        let is_there = |(base, id)| layout.segments.get(&base).is_some_and(|(now, _)| *now == id);
        self.version == layout.version && file.segment.is_none_or(is_there)
    }

    /// Returns false if `pace` ended the round. Until the log is closed, only its records and the files of sealed
    /// segments are copied, because the other files still change.
    fn copy_files(&mut self, layout: &Layout, is_closed: bool, pace: Pace<'_>) -> Result<bool, MoveError> {
        if let Some(failed) = [&self.from, &self.to].into_iter().find(|folder| folder.is_offline()) {
            return Err(FolderError::Offline { path: failed.path().to_path_buf() }.into());
        }
        let entries = disk::list(&layout.folder).map_err(|error| read_failed(&layout.folder, error))?;
        let is_leftover = |name: &String| name.ends_with(disk::TEMPORARY_SUFFIX) || name.ends_with(DELETED_SUFFIX);
        let names = entries.into_iter().filter(|entry| !entry.is_folder).map(|entry| entry.name);
        let names: Vec<String> = names.filter(|name| !is_leftover(name)).collect();
        self.remove_outdated(layout, &names)?;
        let active = layout.segments.keys().next_back().copied();
        for name in &names {
            let parsed = parse_file_name(name);
            let segment = parsed.and_then(|(base, _)| Some((base, *layout.segments.get(&base)?)));
            let goes_on = match (parsed, segment) {
                (Some((_, "log")), Some((base, (id, bytes)))) => {
                    self.copied_end = base;
                    self.copy_file(layout, name, CopiedFile { segment: Some((base, id)), bytes, stamp: None }, pace)?
                }
                (Some((_, "log")), None) => true,
                _ if is_closed || parsed.is_some_and(|(offset, _)| Some(offset) < active) => {
                    let path = layout.folder.join(name);
                    let (bytes, stamp) = stamp_of(&path).map_err(|error| read_failed(&path, error))?;
                    let segment = segment.map(|(base, (id, _))| (base, id));
                    self.copy_file(layout, name, CopiedFile { segment, bytes, stamp: Some(stamp) }, pace)?
                }
                _ => true,
            };
            if !goes_on {
                return Ok(false);
            }
        }
        self.copied_end = layout.log_end;
        Ok(true)
    }

    /// `names` are the sorted names of the log's files.
    fn remove_outdated(&mut self, layout: &Layout, names: &[String]) -> Result<(), MoveError> {
        let mut files = std::mem::take(&mut self.files);
        for (name, _) in
            files.extract_if(.., |name, file| !self.is_current(file, layout) || names.binary_search(name).is_err())
        {
            let path = self.path.join(name);
            self.to.remove_later(&path).map_err(|error| write_failed(&self.to, &path, error))?;
        }
        (self.files, self.version) = (files, layout.version);
        Ok(())
    }

    /// Brings one file to the state `wanted`, durably. Returns false if `pace` ended the round.
    fn copy_file(
        &mut self,
        layout: &Layout,
        name: &str,
        wanted: CopiedFile,
        pace: Pace<'_>,
    ) -> Result<bool, MoveError> {
        let start = match self.files.get(name) {
            Some(copied) if *copied == wanted => return Ok(true),
            Some(copied) if copied.stamp == wanted.stamp && copied.bytes < wanted.bytes => copied.bytes,
            _ => 0,
        };
        // Listed before it is made, so that the file is removed if its original vanishes half way.
        self.files.insert(name.to_string(), CopiedFile { bytes: start, stamp: wanted.stamp.map(|_| (0, 0)), ..wanted });
        let (end, goes_on) =
            self.copy_bytes(&layout.folder.join(name), &self.path.join(name), start..wanted.bytes, pace)?;
        self.files.insert(name.to_string(), CopiedFile { bytes: end, ..wanted });
        Ok(goes_on)
    }

    /// Returns where the copied bytes end, and the last answer of `pace`.
    fn copy_bytes(&self, from: &Path, to: &Path, range: Range<u64>, pace: Pace<'_>) -> Result<(u64, bool), MoveError> {
        let (unread, unwritten) = (|error| read_failed(from, error), |error| write_failed(&self.to, to, error));
        let copy = File::open_or_create(to).map_err(unwritten)?;
        copy.set_len(range.start).map_err(unwritten)?;
        let original = File::open(from).map_err(unread)?;
        let (mut position, mut goes_on) = (range.start, true);
        while position < range.end && goes_on {
            let length = (range.end - position).min(PIECE_BYTES);
            let bytes = original.read_without_caching_at(length as usize, position).map_err(unread)?;
            if bytes.len() as u64 != length {
                return Err(MoveError::Changed);
            }
            self.to.free_space().ask_above_reserve(length).map_err(unwritten)?;
            copy.write_at(&bytes, position).map_err(unwritten)?;
            position += length;
            goes_on = pace(length);
        }
        // Retention goes by the time of the file if its records have no timestamps.
        copy.set_modified_ms(disk::modified_ms(from).map_err(unread)?).map_err(unwritten)?;
        copy.sync_all().map_err(unwritten)?;
        // Only advice: a large copy should not drive other logs out of the page cache.
        let _ = copy.drop_cached_pages();
        // The switch closes the original under the log's lock, and should find little to sync. A failed sync is final,
        // even for want of space (replication.md, rule 19).
        original.sync_data().map_err(|error| write_failed(&self.from, from, io::Error::other(error)))?;
        Ok((position, goes_on))
    }
}

fn stamp_of(path: &Path) -> io::Result<(u64, (u64, i64))> {
    Ok((disk::len(path)?, (disk::file_number(path)?, disk::modified_ms(path)?)))
}

fn read_failed(path: &Path, source: io::Error) -> MoveError {
    match source.kind() {
        io::ErrorKind::NotFound => MoveError::Changed,
        _ => FolderError::Io { path: path.to_path_buf(), source }.into(),
    }
}

/// Takes the folder offline if its disk has failed.
fn write_failed(folder: &LogFolder, path: &Path, source: io::Error) -> MoveError {
    if !disk::is_transient(&source) && !disk::is_open_failure(&source) {
        folder.go_offline(&source);
    }
    FolderError::Io { path: path.to_path_buf(), source }.into()
}
