//! Finds the files that a path stands for: itself, or the logs in a folder.

use super::error::InspectError;
use super::file_kind::{FileKind, FileName};
use crate::disk::folder::{PARTITIONS, is_partition_folder};
use crate::segment::parse_file_name;
use highwater_platform::disk::{self, Entry, PathKind};
use std::path::{Path, PathBuf};

/// What a path on the command line stands for.
#[derive(Debug, PartialEq, Eq)]
pub enum Target {
    File(PathBuf, FileName),
    /// The folder of one partition.
    Partition(PathBuf),
}

/// Returns the targets of a path. A folder with partitions stands for all of them, and for the small files beside them.
pub fn targets(path: &Path) -> Result<Vec<Target>, InspectError> {
    let failed = |source| InspectError::Io { path: path.to_path_buf(), source };
    match disk::path_kind(path).map_err(failed)? {
        PathKind::File => return Ok(vec![Target::File(path.to_path_buf(), FileName::of(path)?)]),
        PathKind::Special => return Err(InspectError::Special { path: path.to_path_buf() }),
        PathKind::Folder => {}
    }
    let entries = disk::list(path).map_err(failed)?;
    if is_partition_folder(path) || entries.iter().any(is_segment) {
        return Ok(vec![Target::Partition(path.to_path_buf())]);
    }
    if entries.iter().any(|entry| entry.is_folder && entry.name == PARTITIONS) {
        return targets(&path.join(PARTITIONS));
    }
    let mut found = Vec::new();
    for Entry { name, is_folder } in entries {
        let inner = path.join(name);
        if is_folder && is_partition_folder(&inner) {
            found.push(Target::Partition(inner));
        } else if let Ok(name) = FileName::of(&inner)
            && !is_folder
            && matches!(name.kind, FileKind::HighWatermarks | FileKind::Journal)
            && !name.is_leftover
        {
            found.push(Target::File(inner, name));
        }
    }
    if found.is_empty() { Err(InspectError::NoLog { path: path.to_path_buf() }) } else { Ok(found) }
}

/// Returns the segments of a partition's folder, in the order of their offsets.
pub(crate) fn segments(folder: &Path) -> Result<Vec<PathBuf>, InspectError> {
    let entries = disk::list(folder).map_err(|source| InspectError::Io { path: folder.to_path_buf(), source })?;
    Ok(entries.iter().filter(|entry| is_segment(entry)).map(|entry| folder.join(&entry.name)).collect())
}

fn is_segment(entry: &Entry) -> bool {
    !entry.is_folder && matches!(parse_file_name(&entry.name), Some((_, "log")))
}
