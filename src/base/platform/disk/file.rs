//! An open file, read and written at positions.

use super::error::{is_unreadable, open_failure};
#[cfg(debug_assertions)]
use super::faults;
use super::kernel::{Open, system};
#[cfg(not(debug_assertions))]
use super::system::{Descriptor, FileSystem};
use super::system::{Opening, SyncExtent};
use std::io::{self, IoSlice};
use std::path::Path;
#[cfg(debug_assertions)]
use std::path::PathBuf;

/// The kernel takes at most this many slices in one vectored write (IOV_MAX).
const SLICES_PER_WRITE_MAX: usize = 1024;

/// A read that must not wait for the disk takes pieces of this size. A piece is zeroed first, and is small enough to be
/// in the processor's cache still when the kernel fills it.
const CACHED_PIECE_BYTES: usize = 128 * 1024;

/// How far a read may go for its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A read that would have to wait for the disk fails with `WouldBlock`: for the threads that serve all clients.
    PageCache,
    /// A read may wait as long as the disk takes.
    Disk,
}

/// An open file, read and written at positions: it has no cursor, so threads share it freely.
#[derive(Debug)]
pub struct File {
    inner: Open,
    #[cfg(debug_assertions)]
    path: PathBuf,
}

impl File {
    /// Opens an existing file for reading and writing.
    pub fn open(path: &Path) -> io::Result<File> {
        #[cfg(debug_assertions)]
        faults::check(path, faults::Operation::Open).map_err(|error| open_failure(path, error))?;
        let inner = system().open(path, Opening::ToWrite);
        Self::wrap(inner.map_err(|error| open_failure(path, error))?, path)
    }

    /// As [`open`](Self::open), but only if the kernel has the whole path in memory. Every failure is `WouldBlock`,
    /// also that of Linux before 5.12, which cannot tell.
    pub fn open_cached(path: &Path) -> io::Result<File> {
        #[cfg(debug_assertions)]
        for operation in [faults::Operation::ReadCached, faults::Operation::Open] {
            faults::check(path, operation).map_err(|_| io::ErrorKind::WouldBlock)?;
        }
        Self::wrap(system().open(path, Opening::IfCached).map_err(|_| io::ErrorKind::WouldBlock)?, path)
    }

    /// As [`open`](Self::open), for [`read_without_caching_at`](Self::read_without_caching_at). It turns read-ahead
    /// off, because pages that were read ahead would look as if somebody else used them.
    pub fn open_without_readahead(path: &Path) -> io::Result<File> {
        let file = Self::open(path)?;
        file.inner.stop_readahead();
        Ok(file)
    }

    /// Opens an existing file only for reading, for [`read_without_caching_at`](Self::read_without_caching_at). The
    /// process needs no right to write to it.
    pub fn open_to_read(path: &Path) -> io::Result<File> {
        let inner = system().open(path, Opening::ToRead).map_err(|error| open_failure(path, error))?;
        inner.stop_readahead();
        Self::wrap(inner, path)
    }

    /// Drops the file from the page cache, so that the next read shows the bytes that the disk has. After a failed
    /// write-back the kernel marks pages as clean although the disk may not have them.
    pub fn drop_cached_pages(&self) -> io::Result<()> {
        self.inner.drop_pages(None)
    }

    /// Turns O_DIRECT on or off. Fails if the file system does not have it.
    pub(super) fn set_direct(&self, is_direct: bool) -> io::Result<()> {
        self.inner.set_direct(is_direct)
    }

    /// Whether both descriptors lead to one file. False if that cannot be told.
    pub(super) fn is_same_as(&self, other: &File) -> bool {
        let identity = |file: &File| file.inner.stat().ok().map(|found| (found.device, found.inode));
        identity(self).is_some_and(|own| Some(own) == identity(other))
    }

    /// Opens a file for reading and writing, creating it empty if it is not there. The name is durable only after
    /// [`sync_dir`](super::sync_dir) of its folder.
    pub fn open_or_create(path: &Path) -> io::Result<File> {
        #[cfg(debug_assertions)]
        faults::check(path, faults::Operation::Create)
            .and_then(|()| faults::count_change(path))
            .map_err(|error| open_failure(path, error))?;
        let inner = system().open(path, Opening::OrCreate);
        Self::wrap(inner.map_err(|error| open_failure(path, error))?, path)
    }

    #[cfg_attr(not(debug_assertions), allow(unused_variables, reason = "only injected faults need the path"))]
    fn wrap(inner: Open, path: &Path) -> io::Result<File> {
        Ok(File {
            inner,
            #[cfg(debug_assertions)]
            path: path.to_path_buf(),
        })
    }

    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match self.inner.read(&mut buffer[done..], position + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    /// Reads `length` bytes into fresh memory that is not zeroed first; fewer only at the end of the file.
    /// The caller bounds `length`.
    pub fn read_vec_at(&self, length: usize, position: u64) -> io::Result<Vec<u8>> {
        self.read_ahead_at(length, length, position)
    }

    /// As [`read_vec_at`](Self::read_vec_at), for a caller that needs only the first `needed` bytes. A bad sector behind
    /// those ends the read, and is no error.
    pub fn read_ahead_at(&self, needed: usize, length: usize, position: u64) -> io::Result<Vec<u8>> {
        let mut bytes: Vec<u8> = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = position + bytes.len() as u64;
            match self.inner.read_onto(&mut bytes, at) {
                Ok(0) => break,
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(e) if bytes.len() >= needed && is_unreadable(&e.into()) => break,
                Err(e) => return Err(e.into()),
            }
        }
        // The allocator may have given more room than asked for, and then more was read.
        bytes.truncate(length);
        Ok(bytes)
    }

    /// As [`read_vec_at`](Self::read_vec_at), but reads only bytes that are in the page cache, and ends before the
    /// first that is not. `WouldBlock` if there is none, or if the file system cannot tell.
    pub fn read_cached_at(&self, length: usize, position: u64) -> io::Result<Vec<u8>> {
        use rustix::io::Errno;
        #[cfg(debug_assertions)]
        faults::check(&self.path, faults::Operation::ReadCached)?;
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let done = bytes.len();
            let piece = (length - done).min(CACHED_PIECE_BYTES);
            bytes.resize(done + piece, 0);
            let read = self.inner.read_cached(&mut bytes[done..], position + done as u64);
            bytes.truncate(done + read.unwrap_or(0));
            match read {
                Ok(count) if count == piece => {}
                Err(Errno::INTR) => {}
                Ok(_) | Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::NOSYS) => break,
                Err(error) => return Err(error.into()),
            }
        }
        if bytes.is_empty() && length > 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(bytes) }
    }

    /// Reads `length` bytes that the file is known to have. Within [`Reach::PageCache`] it returns all of them or
    /// `WouldBlock`.
    pub fn read_within(&self, reach: Reach, length: usize, position: u64) -> io::Result<Vec<u8>> {
        match reach {
            Reach::Disk => self.read_vec_at(length, position),
            Reach::PageCache => match self.read_cached_at(length, position) {
                Ok(bytes) if bytes.len() < length => Err(io::ErrorKind::WouldBlock.into()),
                read => read,
            },
        }
    }

    /// As [`read_vec_at`](Self::read_vec_at), but bytes that were not in the page cache before do not stay there: a
    /// pass over all data must not drive out pages that are in use. It reads in pieces, and afterwards drops the pages
    /// of each piece that was not wholly resident.
    pub fn read_without_caching_at(&self, length: usize, position: u64) -> io::Result<Vec<u8>> {
        const PIECE_BYTES: usize = 128 * 1024;
        let mut bytes = vec![0; length];
        let mut done = 0;
        while done < length {
            let at = position + done as u64;
            let piece = (length - done).min(PIECE_BYTES);
            let slice = &mut bytes[done..done + piece];
            let count = match self.inner.read_cached(slice, at) {
                Ok(count) if count == piece => count,
                // The piece is resident in part or not at all, or the file system cannot tell. Read it, and drop its
                // pages.
                _ => {
                    let count = self.read_at(slice, at)?;
                    // This is only advice. A file system that does not support it may keep the pages.
                    let _ = self.inner.drop_pages(Some(at..at + piece as u64));
                    count
                }
            };
            done += count;
            if count < piece {
                break;
            }
        }
        bytes.truncate(done);
        Ok(bytes)
    }

    /// Writes all of `bytes`.
    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_vectored_at(&mut [IoSlice::new(bytes)], position)
    }

    /// Writes all slices one after the other, in as few system calls as the kernel allows. After an error some prefix
    /// of the bytes may be in the file.
    pub fn write_vectored_at(&self, mut slices: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        #[cfg(debug_assertions)]
        faults::count_change(&self.path)?;
        #[cfg(debug_assertions)]
        if let Some((fits, error)) = faults::cut_write(&self.path, slices.iter().map(|slice| slice.len()).sum()) {
            let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
            self.inner.write(&[IoSlice::new(&bytes[..fits])], position)?;
            return Err(error);
        }
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let now = &slices[..slices.len().min(SLICES_PER_WRITE_MAX)];
            match self.inner.write(now, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    position += count as u64;
                    IoSlice::advance_slices(&mut slices, count);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Makes the bytes durable, and the metadata that is needed to find them again (fdatasync).
    pub fn sync_data(&self) -> io::Result<()> {
        #[cfg(debug_assertions)]
        faults::check(&self.path, faults::Operation::Sync).and_then(|()| faults::count_change(&self.path))?;
        self.inner.sync(SyncExtent::Data)
    }

    /// Syncs a file that an earlier process wrote. The kernel keeps the error of a failed write-back until a sync has
    /// reported it, so a first failure may be old. This then drops the cached pages, which the disk may lack, and
    /// returns that error. Only a second failure is final.
    pub fn sync_inherited(&self) -> io::Result<Option<io::Error>> {
        let Err(old_error) = self.sync_data() else { return Ok(None) };
        self.drop_cached_pages()?;
        self.sync_data().map_err(io::Error::other)?;
        Ok(Some(old_error))
    }

    /// Makes the bytes and all metadata durable (fsync).
    pub fn sync_all(&self) -> io::Result<()> {
        #[cfg(debug_assertions)]
        faults::check(&self.path, faults::Operation::Sync)?;
        self.inner.sync(SyncExtent::All)
    }

    /// Cuts the file, or lengthens it with zeros.
    pub fn set_len(&self, length: u64) -> io::Result<()> {
        #[cfg(debug_assertions)]
        faults::count_change(&self.path)?;
        self.inner.set_len(length)
    }

    /// Empties the file. An empty one is left alone, because ext4 writes a file out at its close if it was cut to
    /// nothing.
    pub fn clear(&self) -> io::Result<()> {
        if self.is_empty()? { Ok(()) } else { self.set_len(0) }
    }

    /// Sets the time that [`modified_ms`](super::modified_ms) returns, in milliseconds since 1970. The next write
    /// changes it again.
    pub fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        self.inner.set_modified_ms(modified_ms)
    }

    /// Reserves disk blocks for `position..position + length`, lengthening the file with zeros. Where the file system
    /// cannot reserve, the file is only lengthened.
    pub fn preallocate(&self, position: u64, length: u64) -> io::Result<()> {
        use rustix::io::Errno;
        #[cfg(debug_assertions)]
        faults::check(&self.path, faults::Operation::Preallocate)?;
        loop {
            match self.inner.allocate(position..position + length, false) {
                Ok(()) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                    let end = position + length;
                    return if self.len()? < end { self.set_len(end) } else { Ok(()) };
                }
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// Allocates blocks behind the file's end, which stays where it is: up to `most` bytes, once fewer than `least` are
    /// left. If there is no space for them, the file does without.
    pub fn allocate_ahead(&self, least: u64, most: u64) {
        let Ok(now) = self.inner.stat() else { return };
        if now.allocated_bytes < now.length + least {
            let _ = self.inner.allocate(now.length..now.length + most, true);
        }
    }

    /// As [`preallocate`](Self::preallocate), but where the file system cannot reserve blocks, it writes zeros. So the
    /// blocks are there in any case.
    pub fn occupy(&self, position: u64, length: u64) -> io::Result<()> {
        use rustix::io::Errno;
        static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
        loop {
            match self.inner.allocate(position..position + length, false) {
                Ok(()) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => break,
                Err(e) => return Err(e.into()),
            }
        }
        let end = position + length;
        let mut at = position;
        while at < end {
            let count = (end - at).min(ZEROS.len() as u64);
            self.write_at(&ZEROS[..count as usize], at)?;
            at += count;
        }
        Ok(())
    }

    /// Returns a position at or behind `from`, from which on the file has only blocks that were never written. Those
    /// read as zeros. Returns `None` if the file system cannot tell.
    pub fn written_end(&self, from: u64) -> Option<u64> {
        self.inner.written_end(from)
    }

    pub fn len(&self) -> io::Result<u64> {
        Ok(self.inner.stat()?.length)
    }

    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Makes all bytes and names durable on the file system that holds `file` (syncfs). It also waits for the unsynced
/// writes of other programs there. `file` may be a folder from [`File::open_to_read`].
///
/// Open `file` before the writes that matter. The call fails once for write-backs that failed on the file system since
/// `file` was opened. Ask [`honours_syncfs`](super::file_system::honours_syncfs) first.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    #[cfg(debug_assertions)]
    faults::check(&file.path, faults::Operation::Sync).and_then(|()| faults::count_change(&file.path))?;
    file.inner.sync(SyncExtent::FileSystem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectored_writes_cross_the_kernels_limit() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        let pieces: Vec<Vec<u8>> = (0..3000u32).map(|i| i.to_be_bytes()[..(i % 5) as usize % 4].to_vec()).collect();
        let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|p| IoSlice::new(p)).collect();
        file.write_vectored_at(&mut slices, 7).unwrap();
        let all: Vec<u8> = pieces.concat();
        assert_eq!(file.read_vec_at(all.len(), 7).unwrap(), all);
        assert_eq!(file.len().unwrap(), 7 + all.len() as u64);
        assert_eq!(file.read_vec_at(10, 7 + all.len() as u64 - 3).unwrap().len(), 3, "short only at the end");
    }

    #[test]
    fn a_sparing_read_leaves_the_page_cache_as_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f");
        let file = File::open_or_create(&path).unwrap();
        let bytes: Vec<u8> = (0..2_000_000u32).map(|i| (i % 251) as u8).collect();
        file.write_at(&bytes, 0).unwrap();
        file.sync_data().unwrap();
        let file = File::open_without_readahead(&path).unwrap();
        assert_eq!(file.read_without_caching_at(bytes.len(), 0).unwrap(), bytes);
        assert_eq!(file.read_without_caching_at(100, 1_999_990).unwrap().len(), 10, "short only at the end");
        let resident = |at: u64| file.inner.read_cached(&mut [0], at) == Ok(1);
        let begin = resident(1_000_000);
        file.drop_cached_pages().unwrap();
        if resident(1_000_000) {
            return; // A file system that lives in memory.
        }
        assert!(begin, "cached pages stayed in the cache");
        // The kernel cannot drop a page that another processor still has in hand, so try again.
        let mut tries = 0..20;
        assert!(
            tries.any(|_| {
                file.drop_cached_pages().unwrap();
                assert_eq!(file.read_without_caching_at(bytes.len(), 0).unwrap(), bytes);
                !resident(1_000_000)
            }),
            "pages that were not cached before did not stay in the cache"
        );
    }

    #[test]
    fn a_read_of_the_page_cache_never_goes_to_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        let bytes: Vec<u8> = (0..1_000_000u32).map(|i| (i % 251) as u8).collect();
        file.write_at(&bytes, 0).unwrap();
        if file.read_cached_at(1, 0).is_err() {
            return; // A file system that cannot tell.
        }
        assert_eq!(file.read_cached_at(700_000, 3).unwrap(), bytes[3..700_003]);
        assert_eq!(file.read_within(Reach::PageCache, 10, 5).unwrap(), bytes[5..15]);
        assert!(file.read_cached_at(0, 0).unwrap().is_empty());
        file.sync_data().unwrap();
        // The kernel cannot drop a page that another processor still has in hand, so try again.
        for _ in 0..20 {
            file.drop_cached_pages().unwrap();
            let cached = file.read_cached_at(bytes.len(), 0);
            if let Err(error) = &cached {
                assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                assert_eq!(
                    file.read_within(Reach::Disk, bytes.len(), 0).unwrap(),
                    bytes,
                    "a read of the disk returns the bytes"
                );
                assert_eq!(
                    file.read_cached_at(bytes.len(), 0).unwrap(),
                    bytes,
                    "after that read they are in the page cache"
                );
                return;
            }
        }
    }

    #[test]
    fn preallocation_lengthens_with_zeros() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        file.write_at(b"abc", 0).unwrap();
        file.preallocate(3, 100).unwrap();
        assert_eq!(file.len().unwrap(), 103);
        let bytes = file.read_vec_at(103, 0).unwrap();
        assert_eq!(&bytes[..3], b"abc");
        assert!(bytes[3..].iter().all(|b| *b == 0));
    }
}
