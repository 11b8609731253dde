//! Tells a running process that its disk fails, is full or is slow, through a file that both sides map or write.
//!
//! ```text
//! control   generation: u64 │ length: u64 │ lines
//! ```
//! The generation is odd while the lines are being replaced, and even otherwise.

use crate::layout::Layout;
use crate::sys;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Size of the file, which is mapped whole.
pub(crate) const SIZE: usize = 64 << 10;
pub(crate) const LINES_START: usize = 16;

/// A fault of the disk below a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// fsync and fdatasync fail with EIO, for folders and for files that were written. Content of such a file that was
    /// not yet durable never becomes durable, even if a later sync succeeds. syncfs fails in the same way, through a
    /// path inside or above this one.
    Sync { below: PathBuf },
    /// Writes, truncations and allocations fail with EIO.
    Write { below: PathBuf },
    /// Files may grow by this many bytes in all. After that, growing fails with ENOSPC.
    Full { below: PathBuf, bytes: u64 },
    /// All readers together get this many bytes a second. Nothing is ever in the page cache, so a read with
    /// RWF_NOWAIT fails with EAGAIN.
    SlowRead { below: PathBuf, bytes_per_second: u64 },
    /// Each fsync and fdatasync takes this much longer.
    SlowSync { below: PathBuf, ms: u64 },
    /// Changes of open files wait until the fault ends, as on a frozen file system.
    Frozen { below: PathBuf },
    /// The disk has lost one page of 4 KiB of this file; the first page has number 0. A pread ends before it, and other
    /// reads of it fail with EIO. So does a write of a part of it, because the kernel must read the rest. The page is
    /// good again once it is written whole or cut off.
    BadPage { file: PathBuf, page: u64 },
    /// The file still holds the error of an earlier write-back. A process's first sync of it fails with EIO, and loses
    /// nothing.
    OldError { file: PathBuf },
    /// Only the page cache has the file's bytes, as after a failed write-back whose error is gone. A direct read at an
    /// offset finds the file empty.
    OnlyCached { file: PathBuf },
    /// A syncfs through a path below this one succeeds and makes nothing durable, as on FUSE.
    IgnoredSyncfs { below: PathBuf },
    /// A syncfs through a path below this one waits until the fault ends, as it does for other programs' writes.
    StalledSyncfs { below: PathBuf },
}

impl Fault {
    fn line(&self) -> Vec<u8> {
        let (word, below) = match self {
            Fault::Sync { below } => ("sync".to_string(), below),
            Fault::Write { below } => ("write".to_string(), below),
            Fault::Full { below, bytes } => (format!("full={bytes}"), below),
            Fault::SlowRead { below, bytes_per_second } => (format!("slow-read={bytes_per_second}"), below),
            Fault::SlowSync { below, ms } => (format!("slow-sync={ms}"), below),
            Fault::Frozen { below } => ("frozen".to_string(), below),
            Fault::BadPage { file, page } => (format!("bad-page={page}"), file),
            Fault::OldError { file } => ("old-error".to_string(), file),
            Fault::OnlyCached { file } => ("only-cached".to_string(), file),
            Fault::IgnoredSyncfs { below } => ("ignored-syncfs".to_string(), below),
            Fault::StalledSyncfs { below } => ("stalled-syncfs".to_string(), below),
        };
        [word.as_bytes(), b" ", below.as_os_str().as_bytes(), b"\n"].concat()
    }

    pub(crate) fn parse(line: &[u8]) -> Option<Fault> {
        let at = line.iter().position(|byte| *byte == b' ')?;
        // "/data/" means the same as "/data".
        let below = PathBuf::from(OsStr::from_bytes(&line[at + 1..])).components().collect();
        match std::str::from_utf8(&line[..at]).ok()? {
            "sync" => Some(Fault::Sync { below }),
            "write" => Some(Fault::Write { below }),
            "frozen" => Some(Fault::Frozen { below }),
            "old-error" => Some(Fault::OldError { file: below }),
            "only-cached" => Some(Fault::OnlyCached { file: below }),
            "ignored-syncfs" => Some(Fault::IgnoredSyncfs { below }),
            "stalled-syncfs" => Some(Fault::StalledSyncfs { below }),
            other => match other.split_once('=')? {
                ("full", bytes) => Some(Fault::Full { below, bytes: bytes.parse().ok()? }),
                ("slow-read", rate) => Some(Fault::SlowRead { below, bytes_per_second: rate.parse().ok()? }),
                ("slow-sync", ms) => Some(Fault::SlowSync { below, ms: ms.parse().ok()? }),
                ("bad-page", page) => Some(Fault::BadPage { file: below, page: page.parse().ok()? }),
                _ => None,
            },
        }
    }
}

/// Sets the faults for the process that records into `journal` now, and for later ones. They replace all earlier
/// faults; an empty list ends them. Paths are absolute and without links. This also works before the first process.
pub fn set_faults(journal: &Path, faults: &[Fault]) -> io::Result<()> {
    sys::mkdir(journal)?;
    let file = sys::open(&journal.join("control"), sys::O_RDWR | sys::O_CREAT)?;
    sys::set_len(file.0, SIZE as u64)?;
    let mut generation = [0; 8];
    sys::read_at(file.0, &mut generation, 0)?;
    let before = u64::from_ne_bytes(generation) & !1;
    let lines: Vec<u8> = faults.iter().flat_map(Fault::line).collect();
    if lines.len() > SIZE - LINES_START {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "too many faults, or too long paths"));
    }
    sys::write_at(file.0, &(before + 1).to_ne_bytes(), 0)?;
    sys::write_at(file.0, &lines, LINES_START as u64)?;
    sys::write_at(file.0, &(lines.len() as u64).to_ne_bytes(), 8)?;
    sys::write_at(file.0, &(before + 2).to_ne_bytes(), 0)
}

/// Returns the root folder that a journal covers.
pub fn root_of(journal: &Path) -> io::Result<PathBuf> {
    Ok(Layout::read(journal)?.root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_come_back_from_their_lines() {
        let below = PathBuf::from("/data/a folder");
        let faults = [
            Fault::Sync { below: below.clone() },
            Fault::Write { below: below.clone() },
            Fault::Full { below: below.clone(), bytes: 77 },
            Fault::BadPage { file: below.clone(), page: 3 },
            Fault::OldError { file: below.clone() },
            Fault::OnlyCached { file: below.clone() },
            Fault::IgnoredSyncfs { below: below.clone() },
            Fault::StalledSyncfs { below: below.clone() },
            Fault::SlowRead { below, bytes_per_second: 1_000 },
        ];
        for fault in faults {
            let line = fault.line();
            assert_eq!(Fault::parse(&line[..line.len() - 1]), Some(fault));
        }
        assert_eq!(Fault::parse(b"sync /data/"), Some(Fault::Sync { below: PathBuf::from("/data") }));
        assert_eq!(Fault::parse(b"burn /data"), None);
    }
}
