//! Disk faults for tests, by folder: "the disk is full after n bytes", "every fdatasync fails", "the process ends after
//! n changes".
//!
//! Every debug build looks for these faults, so that the unit tests need no second build of the broker. Only a test
//! can inject one, and a release build never looks.
#![cfg_attr(not(debug_assertions), allow(dead_code, reason = "a release build never looks for faults"))]

use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening a file that exists, or a folder in order to sync it.
    Open,
    Create,
    Write,
    Sync,
    Preallocate,
    /// A read that must not wait for the disk.
    ReadCached,
}

/// The operation that fails, the kind of its error, and the bytes that can still be written before it fails.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub operation: Operation,
    pub kind: io::ErrorKind,
    pub bytes_left: u64,
}

impl Fault {
    /// The next `bytes` fit on the disk and no more; preallocation still succeeds.
    pub fn full_after(bytes: u64) -> Fault {
        Fault { operation: Operation::Write, kind: io::ErrorKind::StorageFull, bytes_left: bytes }
    }

    /// The page cache holds nothing of these files.
    pub fn cold() -> Fault {
        Fault { operation: Operation::ReadCached, kind: io::ErrorKind::WouldBlock, bytes_left: 0 }
    }

    pub fn broken(operation: Operation) -> Fault {
        Fault { operation, kind: io::ErrorKind::Other, bytes_left: 0 }
    }
}

static ARMED: Mutex<Vec<(PathBuf, Fault)>> = Mutex::new(Vec::new());
/// Folders whose files can be changed only so many times more.
static ENDS: Mutex<Vec<(PathBuf, u64)>> = Mutex::new(Vec::new());

/// An injected fault. It is gone when this is dropped.
pub struct Armed(PathBuf);

/// Injects a fault for all files below `folder`.
pub fn arm(folder: &Path, fault: Fault) -> Armed {
    ARMED.lock().push((folder.to_path_buf(), fault));
    Armed(folder.to_path_buf())
}

/// Lets `changes` more changes happen below `folder`: writes, syncs, new lengths and names. Each later one fails and
/// changes nothing, as if the process had been killed there.
pub fn end_after(folder: &Path, changes: u64) -> Armed {
    ENDS.lock().push((folder.to_path_buf(), changes));
    Armed(folder.to_path_buf())
}

impl Drop for Armed {
    fn drop(&mut self) {
        ARMED.lock().retain(|(folder, _)| *folder != self.0);
        ENDS.lock().retain(|(folder, _)| *folder != self.0);
    }
}

pub(super) fn count_change(path: &Path) -> io::Result<()> {
    match ENDS.lock().iter_mut().find(|(folder, _)| path.starts_with(folder)) {
        Some((_, 0)) => Err(io::Error::other("injected: the process has ended")),
        Some((_, left)) => {
            *left -= 1;
            Ok(())
        }
        None => Ok(()),
    }
}

pub(super) fn check(path: &Path, operation: Operation) -> io::Result<()> {
    match ARMED.lock().iter().find(|(folder, fault)| path.starts_with(folder) && fault.operation == operation) {
        Some((_, fault)) => Err(io::Error::new(fault.kind, "injected")),
        None => Ok(()),
    }
}

/// Returns how many bytes of a write still fit, and the error that follows them. `None` if no fault cuts this write.
pub(super) fn cut_write(path: &Path, bytes: usize) -> Option<(usize, io::Error)> {
    let mut armed = ARMED.lock();
    let (_, fault) =
        armed.iter_mut().find(|(folder, fault)| path.starts_with(folder) && fault.operation == Operation::Write)?;
    if bytes as u64 <= fault.bytes_left {
        fault.bytes_left -= bytes as u64;
        return None;
    }
    let fits = std::mem::take(&mut fault.bytes_left);
    Some((fits as usize, io::Error::new(fault.kind, "injected")))
}
