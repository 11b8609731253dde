//! A directory as a bucket.

use super::error::{Failure, RequestErrorKind};
use crate::{disk, threads};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(super) fn open(root: &Path) -> Result<Arc<dyn ObjectStore>, Failure> {
    disk::private::create_folder(root).map_err(|error| Failure::from(&error))?;
    Ok(Arc::new(LocalFileSystem::new_with_prefix(root)?.with_fsync(true).with_automatic_cleanup(true)))
}

/// Fails if the directory is gone. Otherwise a write would recreate it, and a read would report a lost object.
pub(super) async fn check_root(root: PathBuf) -> Result<(), Failure> {
    match threads::spawn_blocking(move || root.is_dir()).await {
        Ok(true) => Ok(()),
        _ => Err(Failure::new(RequestErrorKind::Unavailable, "the directory does not exist")),
    }
}

/// Removes the files of writes that a crash interrupted. They are named `OBJECT#NUMBER`, and no listing shows them.
#[allow(clippy::disallowed_methods, reason = "only platform may call them")]
pub(super) fn remove_staged_files(directory: &Path, age_min: Duration) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        // An object that was just deleted or renamed has no metadata.
        let Ok(metadata) = entry.metadata() else { continue };
        let is_old = metadata.modified()?.elapsed().is_ok_and(|age| age >= age_min);
        let name = entry.file_name();
        let is_staged = name.to_string_lossy().rsplit_once('#').is_some_and(|(_, end)| end.parse::<u32>().is_ok());
        if metadata.is_dir() {
            remove_staged_files(&entry.path(), age_min)?;
        } else if is_staged && is_old {
            disk::remove_file(&entry.path())?;
        }
    }
    Ok(())
}
