//! The lock of a folder, so that two processes never share one.

use crate::simulated;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

/// A lock that a process holds while it uses a folder, so that two never share one. The kernel releases it when the
/// process dies.
#[derive(Debug)]
pub struct FolderLock {
    /// A simulated machine runs one process at a time, and needs no lock.
    file: Option<fs::File>,
}

impl FolderLock {
    /// Takes the lock of `folder` (a file `.lock` in it), or fails at once with `WouldBlock` if another holds it.
    pub fn acquire(folder: &Path) -> io::Result<FolderLock> {
        if simulated::is_running() {
            return Ok(FolderLock { file: None });
        }
        let path = folder.join(".lock");
        let mut file = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path)?;
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        // Write the process id for an operator who looks for the holder of the lock; no program reads it.
        let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(FolderLock { file: Some(file) })
    }

    /// As [`FolderLock::acquire`], for a folder whose users lock one of their own files, as sled does.
    pub fn of_file(path: &Path) -> io::Result<FolderLock> {
        let file = fs::File::open(path)?;
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        Ok(FolderLock { file: Some(file) })
    }

    /// Whether a process holds the lock of `folder`. Any number of callers may ask at once, but each holds the lock for
    /// a moment, in which [`FolderLock::acquire`] fails.
    pub fn is_held(folder: &Path) -> io::Result<bool> {
        let file = match fs::File::open(folder.join(".lock")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened?,
        };
        match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockShared) {
            Ok(()) => {
                drop(FolderLock { file: Some(file) });
                Ok(false)
            }
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for FolderLock {
    /// Closing is not enough: a child that another thread has just forked shares the descriptor until its `exec`.
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            let _ = rustix::fs::flock(file, rustix::fs::FlockOperation::Unlock);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_one_owner() {
        let folder = tempfile::tempdir().unwrap();
        let held = FolderLock::acquire(folder.path()).unwrap();
        assert_eq!(FolderLock::acquire(folder.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let _of_a_forked_child = held.file.as_ref().unwrap().try_clone().unwrap();
        drop(held);
        FolderLock::acquire(folder.path()).unwrap();
    }
}
