//! Lists the files of a log that is being opened.

use crate::damage::DAMAGE_FILE;
use crate::disk::folder::context::Context;
use crate::disk::folder::remover::DELETED_SUFFIX;
use crate::partition::checkpoint::{CHECKPOINT_FILE, EPOCH_FILE};
use crate::partition::compaction::state::COMPACTION_FILE;
use crate::partition::recovery_point::file::RECOVERY_POINT_FILE;
use crate::segment::{file_name, parse_file_name};
use highwater_ids::Offset;
use highwater_platform::disk;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// Largest segment, in bytes, that is walked if it has no offset index. For a larger one the index is made again.
const BYTES_WITHOUT_INDEX_MAX: u64 = 1024 * 1024;

/// The log's files by name.
#[derive(Default)]
pub(super) struct LogFiles {
    /// Base offsets of `.log` files, rising.
    pub bases: Vec<Offset>,
    indexes: BTreeSet<Offset>,
    time_indexes: BTreeSet<Offset>,
    pub snapshots: BTreeSet<Offset>,
    pub has_recovery_point: bool,
}

impl LogFiles {
    pub(super) fn remove_indexes(&self, folder: &Path, base: Offset) -> io::Result<()> {
        for (extension, found) in [("index", &self.indexes), ("timeindex", &self.time_indexes)] {
            if found.contains(&base) {
                disk::remove_file(&folder.join(file_name(base, extension)))?;
            }
        }
        Ok(())
    }

    /// Whether somebody has removed an index of a segment of this size. Small segments need no offset index.
    pub(super) fn lacks_index(&self, base: Offset, size: u64) -> bool {
        size > 0 && !self.time_indexes.contains(&base)
            || size > BYTES_WITHOUT_INDEX_MAX && !self.indexes.contains(&base)
    }
}

/// Lists the folder's files, and removes those that a crash left half made or half removed.
pub(super) fn list_log_files(folder: &Path, context: &Context) -> io::Result<LogFiles> {
    let mut files = LogFiles::default();
    for disk::Entry { name, .. } in disk::list(folder)? {
        match parse_file_name(&name) {
            Some((base, "log")) => files.bases.push(base),
            Some((base, "index")) => drop(files.indexes.insert(base)),
            Some((base, "snapshot")) => drop(files.snapshots.insert(base)),
            Some((base, "timeindex")) => drop(files.time_indexes.insert(base)),
            Some((_, "txnindex" | "aborted")) => {}
            _ if name.ends_with(disk::TEMPORARY_SUFFIX) => disk::remove_file(&folder.join(&name))?,
            _ if name.ends_with(DELETED_SUFFIX) => context.remover.remove(folder.join(&name)),
            _ if name == RECOVERY_POINT_FILE => files.has_recovery_point = true,
            _ if [CHECKPOINT_FILE, EPOCH_FILE, DAMAGE_FILE, COMPACTION_FILE].contains(&name.as_str()) => {}
            _ => logging::warn!(folder = %folder.display(), name, "an unknown file is left alone"),
        }
    }
    files.bases.sort_unstable();
    Ok(files)
}
