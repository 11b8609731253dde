//! Files and folders. Every durable write of the node goes through here.
//!
//! Durable means: the bytes were fdatasync'ed *and* the folder that names the file was fsync'ed. Functions that do less
//! say so in their name.
//!
//! This file has the functions that take a path. [`File`] is an open file. [`FolderLock`] keeps other processes out of
//! a folder. [`free_space`](mod@free_space) keeps a full disk from ending the node. All calls go through
//! [`system`](mod@system), so that a simulation can replace them.

#![allow(clippy::disallowed_methods, reason = "only this module may call it")]

pub mod direct;
mod error;
pub mod faults;
mod file;
pub mod file_system;
pub mod free_space;
mod kernel;
mod lock;
pub mod private;
pub mod system;
pub mod unwritten;

pub use self::error::{is_full, is_open_failure, is_transient, is_unreadable};
pub use self::file::{File, Reach, sync_file_system};
pub use self::lock::FolderLock;
pub use self::system::{Entry, PathKind};

use self::error::open_failure;
use self::kernel::system;
#[cfg(not(debug_assertions))]
use self::system::{Descriptor, FileSystem};
use self::system::{Opening, SyncExtent};
use crate::os::{Os, OsCalls};
use crate::simulated::if_simulated;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Raises this process's limit on open files as far as the process may, and returns the limit.
pub fn raise_open_files_limit() -> io::Result<u64> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    if_simulated!(|_| Ok(crate::simulated::limit("open files", 1 << 20)));
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let (current, wanted) = (current.unwrap_or(u64::MAX), maximum.unwrap_or(Os::OPEN_FILES_MAX));
    if current < wanted {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })?;
    }
    Ok(current.max(wanted))
}

pub fn create_dir_all(path: &Path) -> io::Result<()> {
    system().create_dir_all(path)
}

/// Makes a directory in one that exists.
pub fn create_dir(path: &Path) -> io::Result<()> {
    system().create_dir(path)
}

/// Makes a folder and the missing ones above it, each with a durable name. If a folder's name was not synced, the
/// synced files in it can be lost with it.
pub fn create_dir_all_durable(path: &Path) -> io::Result<()> {
    let above = match path.parent() {
        Some(above) if above.as_os_str().is_empty() => Path::new("."),
        Some(above) => above,
        None => return Ok(()),
    };
    if path_kind(path).is_ok_and(|kind| kind == PathKind::Folder) {
        // An earlier run may have made the folder and stopped before it synced the name. If the folder above may not be
        // read, somebody else made this one long ago.
        return match sync_dir(above) {
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            other => other,
        };
    }
    create_dir_all_durable(above)?;
    create_dir_all(path)?;
    sync_dir(above)
}

/// Returns the folder's entries sorted by name. Names that are not UTF-8 are left out, because the node makes none.
pub fn list(path: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = system().list(path)?;
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// Renames; durable only after [`sync_dir`] of the folders.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(debug_assertions)]
    faults::count_change(from)?;
    system().rename(from, to)
}

/// As [`rename`], for a folder. An overlay file system cannot rename a folder of its lower layer. Its files then move
/// one by one, the last name first, so a crash may leave some under each name.
pub fn rename_folder(from: &Path, to: &Path) -> io::Result<()> {
    match rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    create_dir_all_durable(to)?;
    for Entry { name, is_folder } in list(from)?.iter().rev() {
        let move_entry = if *is_folder { rename_folder } else { rename };
        move_entry(&from.join(name), &to.join(name))?;
    }
    sync_dir(to)?;
    system().remove_dir(from)
}

/// Removes a file; one that is not there is no error.
pub fn remove_file(path: &Path) -> io::Result<()> {
    #[cfg(debug_assertions)]
    faults::count_change(path)?;
    match system().remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

/// Removes a folder with all in it; one that is not there is no error.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    match system().remove_dir_all(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

/// Makes the names in a folder durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    #[cfg(debug_assertions)]
    faults::check(path, faults::Operation::Open).map_err(|error| open_failure(path, error))?;
    let folder = system().open(path, Opening::ToRead).map_err(|error| open_failure(path, error))?;
    #[cfg(debug_assertions)]
    faults::check(path, faults::Operation::Sync).and_then(|()| faults::count_change(path))?;
    folder.sync(SyncExtent::All)
}

pub fn path_kind(path: &Path) -> io::Result<PathKind> {
    Ok(system().stat(path)?.kind)
}

/// Returns a number that differs from those of all other files on the same disk. A file keeps it under a new name.
pub fn file_number(path: &Path) -> io::Result<u64> {
    Ok(system().stat(path)?.inode)
}

/// Returns a number that is the same for all paths on one file system.
pub fn file_system_number(path: &Path) -> io::Result<u64> {
    Ok(system().stat(path)?.device)
}

pub fn exists(path: &Path) -> bool {
    system().stat(path).is_ok()
}

/// The length of the file at `path`.
pub fn len(path: &Path) -> io::Result<u64> {
    Ok(system().stat(path)?.length)
}

/// Returns the disk space in bytes that the files of a folder take, those in its subfolders included.
pub fn bytes_in(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for Entry { name, is_folder } in system().list(folder)? {
        let path = folder.join(name);
        bytes += if is_folder { bytes_in(&path)? } else { system().stat(&path)?.allocated_bytes };
    }
    Ok(bytes)
}

/// When the file was last written, in milliseconds since 1970.
pub fn modified_ms(path: &Path) -> io::Result<i64> {
    Ok(system().stat(path)?.modified_ms)
}

/// Returns the whole file, or `None` if it is not there. Only for files whose size the node itself bounds.
pub fn read_file(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match system().read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Opens a text log of another process for appending, creating it if need be.
pub fn append_to(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().create(true).append(true).open(path)
}

/// Replaces the file's content, durably. After a crash at any moment, the old or the new content is there, whole.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes, true)?;
    rename(&temporary(path), path)?;
    match path.parent() {
        Some(folder) => sync_dir(folder),
        None => Ok(()),
    }
}

/// As [`write_atomic`] for readers in this boot, but after a power loss the file may have the old content, or none.
pub fn write_atomic_unsynced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes, false)?;
    rename(&temporary(path), path)
}

/// Writes the next content of a file under a temporary name, without a sync. Make it durable before
/// [`publish_staged`].
pub fn stage(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes, false)
}

/// Gives the content from [`stage`] the file's name, without a sync.
pub fn publish_staged(path: &Path) -> io::Result<()> {
    rename(&temporary(path), path)
}

fn write_temporary(path: &Path, bytes: &[u8], sync: bool) -> io::Result<()> {
    let temporary = temporary(path);
    let file = File::open_or_create(&temporary)?;
    let written = file.clear().and_then(|()| file.write_at(bytes, 0)).and_then(|()| match sync {
        true => file.sync_data(),
        false => Ok(()),
    });
    if written.is_err() {
        // Remove the partial file, or it would keep a full disk full.
        let _ = remove_file(&temporary);
    }
    written
}

/// The suffix of files that [`write_atomic`] is writing. Those that a crash left behind may be removed.
pub const TEMPORARY_SUFFIX: &str = ".tmp";

fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_os_string();
    name.push(TEMPORARY_SUFFIX);
    PathBuf::from(name)
}

/// Bytes that this process may still write to the file system of `path`.
pub fn free_space(path: &Path) -> io::Result<u64> {
    let space = system().space(path)?;
    if space.total_bytes == 0 {
        // ramfs and some FUSE file systems report no blocks at all. They are not full.
        return Err(io::Error::new(io::ErrorKind::Unsupported, "the file system does not report its size"));
    }
    Ok(space.free_bytes)
}

/// The size in bytes of the file system of `path`.
pub fn total_space(path: &Path) -> io::Result<u64> {
    Ok(system().space(path)?.total_bytes)
}

/// Returns the id of this boot of the machine. While it is the same, the page cache has survived (replication.md, rule
/// 9).
pub fn boot_id() -> io::Result<String> {
    system().boot_id()
}

#[cfg(test)]
mod tests {
    use super::faults::{Fault, arm};
    use super::*;

    #[test]
    fn a_failed_atomic_write_keeps_the_old_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        write_atomic(&path, b"old content").unwrap();
        let armed = arm(folder.path(), Fault::full_after(4));
        let error = write_atomic(&path, b"new content").unwrap_err();
        assert!(is_full(&error));
        drop(armed);
        assert_eq!(read_file(&path).unwrap().unwrap(), b"old content");
        assert_eq!(list(folder.path()).unwrap().len(), 1, "no temporary file stays behind");
        write_atomic(&path, b"new").unwrap();
        assert_eq!(read_file(&path).unwrap().unwrap(), b"new");
    }

    #[test]
    fn system_queries_work() {
        assert_eq!(boot_id().unwrap().len(), 36);
        assert!(free_space(Path::new("/")).unwrap() > 0);
        assert!(raise_open_files_limit().unwrap() > 0);
        assert!(read_file(Path::new("/no/such/file")).unwrap().is_none());
    }
}
