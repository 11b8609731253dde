//! Records syncs of a whole file system.
//!
//! A folder whose syncs fail stands for a disk of its own. So it fails a syncfs through a path inside or above it, but
//! not one through a path beside it. No syncfs makes its changes durable.

use super::{Recorder, below, lock_mutex, or_exit};
use crate::sys::{self, Key};
use std::collections::BTreeSet;
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

impl Recorder {
    /// Handles syncfs.
    pub fn sync_file_system(&self, fd: RawFd, call: impl FnOnce() -> isize) -> isize {
        if !sys::stat(fd).is_ok_and(|stat| stat.key.0 == self.device) {
            return call();
        }
        self.count();
        let path = sys::path_of(fd).unwrap_or_default();
        if !self.faults.on_syncfs(&path) {
            return 0;
        }
        let mut failing = self.faults.failing_syncs();
        failing.retain(|folder| {
            let folder = folder.as_os_str().as_bytes();
            below(&path, folder) || below(folder, &path)
        });
        if failing.is_empty() {
            return self.sync_all(call);
        }
        for key in failing.iter().flat_map(|folder| keys_below(folder)) {
            let file = lock_mutex(&self.files).get(&key).cloned().flatten();
            if let Some(file) = file {
                or_exit(lock_mutex(&file).poison_if_unsynced(), "a failed sync cannot be recorded");
            }
        }
        sys::refuse(libc::EIO)
    }

    /// Handles sync: all changes in the journal so far become durable, except where syncs fail.
    pub fn sync_all(&self, call: impl FnOnce() -> isize) -> isize {
        let failing: BTreeSet<Key> = self.faults.failing_syncs().iter().flat_map(|folder| keys_below(folder)).collect();
        let files: Vec<_> = lock_mutex(&self.files)
            .iter()
            .filter(|(key, _)| !failing.contains(key))
            .filter_map(|(_, file)| file.clone())
            .collect();
        let marks: Vec<_> = files.iter().map(|file| lock_mutex(file).mark()).collect();
        let serial = lock_mutex(&self.folders).serial();
        let result = call();
        if result == 0 && !self.forget_syncs {
            for (file, mark) in files.iter().zip(marks) {
                or_exit(lock_mutex(file).drop_to(mark), "entries cannot be dropped");
            }
            self.drop_all_names(serial, &failing);
        }
        result
    }
}

/// Returns the key of `path` and of all files and folders below it.
fn keys_below(path: &Path) -> Vec<Key> {
    let Ok(found) = path.symlink_metadata() else { return Vec::new() };
    let mut keys = vec![(found.dev(), found.ino())];
    if found.is_dir() {
        keys.extend(path.read_dir().into_iter().flatten().flatten().flat_map(|entry| keys_below(&entry.path())));
    }
    keys
}
