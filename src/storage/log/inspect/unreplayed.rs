//! Finds the segments whose newest records are only in the journal. A crash leaves them so until the next start.

use crate::disk::folder::{PARTITIONS, parse_name};
use crate::disk::journal::checkpointer::QUIET_TIME;
use crate::disk::journal::file::FILE_NAMES;
use crate::disk::journal::replay::{LogDirectories, Replay};
use highwater_platform::{disk, threads};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// Returns the segments at or below these paths that lack records of the journal. Files that cannot be read are passed
/// over, because a dump or a check of them fails by itself.
pub fn incomplete_segments(paths: &[PathBuf]) -> Vec<PathBuf> {
    let paths: BTreeSet<PathBuf> = paths.iter().filter_map(|path| std::path::absolute(path).ok()).collect();
    let folders: BTreeSet<PathBuf> = paths.iter().filter_map(|path| folder_with_journal(path)).collect();
    folders.iter().filter_map(|folder| incomplete_in(folder, &paths).ok()).flatten().collect()
}

/// `path` names a log folder, its partitions, one partition or one file.
fn folder_with_journal(path: &Path) -> Option<PathBuf> {
    let has_journal = |folder: &&Path| FILE_NAMES.iter().any(|name| disk::exists(&folder.join(name)));
    path.join(PARTITIONS).ancestors().take(4).find(has_journal).map(Path::to_path_buf)
}

fn incomplete_in(folder: &Path, paths: &BTreeSet<PathBuf>) -> io::Result<Vec<PathBuf>> {
    let logs =
        disk::list(folder)?.into_iter().filter_map(|entry| Some((parse_name(&entry.name)?, folder.join(entry.name))));
    let is_asked_for = |path: &Path| path.ancestors().any(|above| paths.contains(above));
    let logs: LogDirectories =
        logs.filter(|(_, log)| is_asked_for(log) || paths.iter().any(|path| path.starts_with(log))).collect();
    let search = || -> io::Result<Vec<PathBuf>> {
        let incomplete = Replay::read(folder)?.incomplete_segments(&logs)?;
        Ok(incomplete.into_iter().filter(|segment| is_asked_for(segment)).collect())
    };
    // A running node may cut a log between the reads of the journal and of the segment, or be about to write a tail. So
    // search twice.
    let first = search()?;
    if first.is_empty() {
        return Ok(first);
    }
    threads::sleep(5 * QUIET_TIME);
    search()
}
