//! The state of one opening, and the steps on the disk that its parts share.

use super::files::LogFiles;
use crate::config::LogConfig;
use crate::damage::Damage;
use crate::disk::folder::context::Context;
use crate::error::ReadError;
use crate::partition::compaction::state::CompactionState;
use crate::partition::log::Opened;
use crate::partition::recovery_point::file::RecoveryPoint;
use crate::segment::reindex::make_indexes;
use crate::segment::{Segment, file_name};
use highwater_ids::Offset;
use highwater_platform::disk::{self, File, unwritten};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After a power cut, the time of a file may be this much older than its last write.
const FILE_TIME_LAG_MS: i64 = 60_000;

pub(super) struct Recovery<'a> {
    pub folder: &'a Arc<Path>,
    pub context: &'a Context,
    pub config: &'a LogConfig,
    pub compaction: CompactionState,
    /// The files are on the disk as they were found.
    pub is_durable: bool,
    /// A clean stop has synced the segments. Otherwise one may hold a write error, which a shared sync does not report
    /// once another program has seen it.
    pub is_synced: bool,
    pub now_ms: i64,
}

impl Recovery<'_> {
    pub(super) fn empty(&self) -> Opened {
        Opened { segments: vec![Segment::empty(&self.context.files, self.folder, Offset::ZERO)], ..Opened::default() }
    }

    /// Opens a segment whose batches are not checked. If somebody has removed its indexes, it gets new ones.
    pub(super) fn existing(&self, files: &LogFiles, base: Offset) -> io::Result<Arc<Segment>> {
        let (folder, open_files) = (self.folder, &self.context.files);
        let size = disk::len(&folder.join(file_name(base, "log")))?;
        if files.lacks_index(base, size) {
            match make_indexes(open_files, folder, (base, size), self.config.index_interval_bytes) {
                Err(ReadError::Disk(error)) => return self.offline_if_failed(Err(error)),
                made => logging::warn!(
                    folder = %folder.display(), segment = %base, ?made,
                    "an index of the segment was missing and is made again, as far as its batches can be read"
                ),
            }
        }
        Ok(Segment::existing(open_files, folder, base, size))
    }

    /// Removes a recovery point that is not used, because the log may change below it.
    pub(super) fn remove_point(&self, files: &LogFiles) -> io::Result<()> {
        match files.has_recovery_point {
            true => self.offline_if_failed(RecoveryPoint::remove(self.folder, &self.context.files)),
            false => Ok(()),
        }
    }

    /// Returns the latest time at which this node may have appended to the segment. Its producers expire from then on.
    pub(super) fn written_ms(&self, segment: &Segment) -> i64 {
        let modified_ms = disk::modified_ms(&segment.log.path()).ok().filter(|modified_ms| *modified_ms > 0);
        modified_ms.map_or(self.now_ms, |modified_ms| modified_ms.saturating_add(FILE_TIME_LAG_MS).min(self.now_ms))
    }

    /// A failed sync is final, even for want of space (rule 19): it must not be tried again.
    pub(super) fn sync_each(&self, files: Vec<Arc<File>>) -> io::Result<()> {
        files.iter().try_for_each(|file| self.offline_if_failed(file.sync_data().map_err(final_unless_open_failure)))
    }

    /// Syncs a segment before it is read. If that shows a failed write-back, the bytes come from the disk.
    pub(super) fn agree_with_disk(&self, file: &File) -> io::Result<()> {
        if self.context.offline.load(Ordering::Relaxed) {
            // Nothing is synced again (rule 19), and an error would not be an old one.
            return Err(io::Error::other("the log folder is offline after a disk error"));
        }
        let old_error = self.offline_if_failed(file.sync_inherited())?;
        match old_error {
            // The loss of the whole folder is reported, and the earlier run may have taken the file's error.
            _ if self.context.may_have_lost_writes => file.drop_cached_pages(),
            Some(error) => self.offline_if_failed(Damage::note_failed_write_back(self.folder, &error)),
            None => Ok(()),
        }
    }

    /// Makes the checked bytes of a segment durable, even if the earlier run ended with the error of their write-back.
    pub(super) fn save_unwritten(&self, file: &Arc<File>, checked: Range<u64>) -> io::Result<()> {
        // After a noted loss the bytes were read from the disk.
        let is_in_doubt = !self.is_synced && !self.context.may_have_lost_writes;
        if !is_in_doubt || !self.offline_if_failed(unwritten::write_again(file, checked))? {
            return Ok(());
        }
        self.sync_each(vec![file.clone()])?;
        logging::warn!(
            folder = %self.folder.display(),
            "the disk lacked records that the page cache had, so they were written again; test the disk"
        );
        // Later pages may have left the page cache already.
        self.offline_if_failed(Damage::note_lost_end(self.folder, "a write to the disk failed before this start"))
    }

    /// Takes the folder offline if a write or sync of this recovery failed. There is no second try, because it would
    /// believe the page cache (rule 19). If a file could not even be opened, nothing was lost, and the folder stays
    /// online.
    pub(super) fn offline_if_failed<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &result
            && !disk::is_transient(error)
            && !disk::is_open_failure(error)
            && !self.context.offline.load(Ordering::Relaxed)
        {
            logging::error!(
                folder = %self.folder.display(), %error,
                "a disk error during recovery is final: the data folder goes offline; \
                 replace the disk and restart the node"
            );
            self.context.go_offline();
        }
        result
    }
}

/// Makes the error of a failed sync final, even one for want of space. Only the error of a failed opening stays as it
/// is.
pub(super) fn final_unless_open_failure(error: io::Error) -> io::Error {
    if disk::is_open_failure(&error) { error } else { io::Error::other(error) }
}
