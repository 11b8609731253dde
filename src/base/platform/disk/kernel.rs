//! The calls of [`system`](super::system) on the real machine.

use super::system::{Descriptor, Entry, FileSystem, Opening, PathKind, Space, Stat, SyncExtent};
use crate::os::{Os, OsCalls};
use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// An open file. A build that cannot simulate calls the kernel directly.
#[cfg(not(debug_assertions))]
pub(super) type Open = KernelFile;
#[cfg(debug_assertions)]
pub(super) type Open = Box<dyn Descriptor>;

#[cfg(not(debug_assertions))]
pub(super) fn system() -> &'static impl FileSystem<Open> {
    &Kernel
}

#[cfg(debug_assertions)]
pub(super) fn system() -> &'static dyn FileSystem {
    crate::simulated::if_simulated!(|simulator| simulator.file_system());
    &Kernel
}

struct Kernel;

#[derive(Debug)]
pub(super) struct KernelFile(fs::File);

impl FileSystem<Open> for Kernel {
    fn open(&self, path: &Path, how: Opening) -> io::Result<Open> {
        let to_write = |creates| fs::File::options().read(true).write(true).create(creates).truncate(false).open(path);
        let file = KernelFile(match how {
            Opening::ToRead => fs::File::open(path)?,
            Opening::ToWrite => to_write(false)?,
            Opening::OrCreate => to_write(true)?,
            Opening::IfCached => Os::open_cached(path)?,
        });
        #[cfg(debug_assertions)]
        let file = Box::new(file);
        Ok(file)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        stat_of(&fs::metadata(path)?)
    }

    /// Names that are not UTF-8 are left out, because the node makes none.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(Entry { name, is_folder: entry.file_type()?.is_dir() });
            }
        }
        Ok(entries)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { free_bytes: bytes(found.f_bavail), total_bytes: bytes(found.f_blocks) })
    }

    fn boot_id(&self) -> io::Result<String> {
        Os::boot_id()
    }
}

impl Descriptor for KernelFile {
    fn read(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }

    fn read_onto(&self, bytes: &mut Vec<u8>, position: u64) -> rustix::io::Result<usize> {
        rustix::io::pread(&self.0, rustix::buffer::spare_capacity(bytes), position)
    }

    fn read_cached(&self, buffer: &mut [u8], position: u64) -> rustix::io::Result<usize> {
        Os::read_cached(&self.0, buffer, position)
    }

    fn write(&self, slices: &[IoSlice<'_>], position: u64) -> rustix::io::Result<usize> {
        rustix::io::pwritev(&self.0, slices, position)
    }

    fn sync(&self, extent: SyncExtent) -> io::Result<()> {
        match extent {
            // The fsync of macOS leaves the bytes in the drive's cache. There these two use F_FULLFSYNC instead.
            SyncExtent::Data => self.0.sync_data(),
            SyncExtent::All => self.0.sync_all(),
            SyncExtent::FileSystem => Os::sync_file_system(&self.0),
        }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn allocate(&self, bytes: Range<u64>, keeps_length: bool) -> rustix::io::Result<()> {
        Os::allocate(&self.0, bytes, keeps_length)
    }

    fn stat(&self) -> io::Result<Stat> {
        stat_of(&self.0.metadata()?)
    }

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        self.0.set_modified(UNIX_EPOCH + Duration::from_millis(u64::try_from(modified_ms).unwrap_or(0)))
    }

    #[cfg(not(target_os = "macos"))]
    fn drop_pages(&self, bytes: Option<Range<u64>>) -> io::Result<()> {
        let Range { start, end } = bytes.unwrap_or_default();
        Ok(rustix::fs::fadvise(&self.0, start, std::num::NonZeroU64::new(end - start), rustix::fs::Advice::DontNeed)?)
    }

    /// Does nothing, because macOS has no such call.
    #[cfg(target_os = "macos")]
    fn drop_pages(&self, _: Option<Range<u64>>) -> io::Result<()> {
        Ok(())
    }

    fn written_end(&self, from: u64) -> Option<u64> {
        use rustix::fs::{SeekFrom, seek};
        let hole = seek(&self.0, SeekFrom::Hole(from)).ok()?;
        (seek(&self.0, SeekFrom::Data(hole)) == Err(rustix::io::Errno::NXIO)).then_some(hole)
    }

    fn stop_readahead(&self) {
        // This is only advice, so an error does not matter.
        #[cfg(not(target_os = "macos"))]
        let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::Random);
    }

    fn set_direct(&self, is_direct: bool) -> io::Result<()> {
        Os::set_direct(&self.0, is_direct)
    }
}

fn stat_of(found: &fs::Metadata) -> io::Result<Stat> {
    let kind = match (found.is_file(), found.is_dir()) {
        (true, _) => PathKind::File,
        (_, true) => PathKind::Folder,
        _ => PathKind::Special,
    };
    let since_1970 = found.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(Stat {
        kind,
        inode: found.ino(),
        device: found.dev(),
        length: found.len(),
        // These blocks always have 512 bytes, even if the file system's own are larger (stat(2)).
        allocated_bytes: found.blocks() * 512,
        modified_ms: i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX),
    })
}
