//! The system calls on which all of `disk` is built. `kernel` makes them on the real machine, and a simulation has its own.
//!
//! Each method is one call, with its errors: a read or a write may be short, and nothing is retried.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

/// The calls that take a path. `Open` is the type of an open file.
pub trait FileSystem<Open = Box<dyn Descriptor>>: Sync {
    fn open(&self, path: &Path, how: Opening) -> io::Result<Open>;
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Follows symbolic links.
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    /// Returns the entries in any order.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    fn space(&self, path: &Path) -> io::Result<Space>;
    fn boot_id(&self) -> io::Result<String>;
}

/// The calls on an open file or directory.
pub trait Descriptor: Debug + Send + Sync {
    fn read(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Reads into the spare capacity of `bytes`, and lengthens it.
    fn read_onto(&self, bytes: &mut Vec<u8>, position: u64) -> rustix::io::Result<usize>;
    /// Reads only bytes that are in the page cache, and fails with EAGAIN if the first is not.
    fn read_cached(&self, buffer: &mut [u8], position: u64) -> rustix::io::Result<usize>;
    fn write(&self, slices: &[IoSlice<'_>], position: u64) -> rustix::io::Result<usize>;
    fn sync(&self, extent: SyncExtent) -> io::Result<()>;
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Reserves blocks. The file grows with zeros, unless it `keeps_length`.
    fn allocate(&self, bytes: Range<u64>, keeps_length: bool) -> rustix::io::Result<()>;
    fn stat(&self) -> io::Result<Stat>;
    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()>;
    /// Drops the clean pages of `bytes`, or of the whole file, from the page cache.
    fn drop_pages(&self, bytes: Option<Range<u64>>) -> io::Result<()>;
    fn stop_readahead(&self);
    /// See [`File::written_end`](super::File::written_end).
    fn written_end(&self, _from: u64) -> Option<u64> {
        None
    }
    fn set_direct(&self, is_direct: bool) -> io::Result<()>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// An existing file or directory.
    ToRead,
    /// An existing file, to read and to write.
    ToWrite,
    /// As `ToWrite`, but only if the kernel has the whole path in memory.
    IfCached,
    /// As `ToWrite`, but a missing file is created.
    OrCreate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncExtent {
    /// fdatasync
    Data,
    /// fsync
    All,
    /// syncfs
    FileSystem,
}

/// An entry of a folder, as [`list`](super::list) returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    pub is_folder: bool,
}

/// The type of the file that a path names. Symbolic links are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    File,
    Folder,
    /// A pipe, a socket or a device.
    Special,
}

#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub kind: PathKind,
    pub inode: u64,
    pub device: u64,
    pub length: u64,
    pub allocated_bytes: u64,
    pub modified_ms: i64,
}

/// The size of a file system, and the part of it that this process may still write.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub free_bytes: u64,
    pub total_bytes: u64,
}
