//! Disk space that only the metadata store gets. A full disk must not end a node, because the node can still vote, and
//! serve reads and deletes. It needs no space for that, except for its Raft log.
//!
//! ```text
//!   <metadata>/reserve     allocated blocks, given back from the file's end, a piece at a time
//!
//!   free space < 2 MiB + the next write ──► give back pieces
//!   free space ≥ 4 MiB + a piece        ──► take a piece again
//!
//!   Other writers are refused if they would leave less than 4 MiB + the part that was given back (`FreeSpace::keep`).
//! ```
//!
//! So nothing else in this node uses the part that was given back, and it returns to the reserve before partitions
//! grow. sled must find space at once, because it takes no more after one refused write. The store's needs are bounded:
//! the Raft log holds the entries between two snapshots and those kept after one (`quorum`), and there are two snapshot
//! files while one is replaced.

use super::folder;
use highwater_platform::disk;
use highwater_platform::disk::File;
use highwater_platform::disk::free_space::FreeSpace;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) const FILE: &str = "reserve";
/// The size of the reserve on a large disk. On a small one it is a sixteenth of the disk, in whole pieces.
const WHOLE_MAX: u64 = 16 << 20;
const DISK_SHARE: u64 = 16;
const PIECE: u64 = 1 << 20;
/// Free space below which the reserve is given back. sled grows by segments of 1 MiB.
const MARGIN: u64 = 2 << 20;
/// Free space that all others leave, besides the part that was given back. It is above the margin, so that the store
/// never competes with them for it: space that they were granted a moment ago may not show as taken yet.
const LEFT_BY_OTHERS: u64 = 4 << 20;
/// The most that is taken again at one time. If the file system cannot allocate space, these bytes are written, between
/// two Raft writes.
const REFILL_MAX: u64 = 4 << 20;

/// Shared by the log store and the snapshot store.
pub struct Reserve {
    path: PathBuf,
    free_space: Arc<FreeSpace>,
    /// The size without schemas, and the most that they add.
    base: u64,
    growth_max: u64,
    growth: AtomicU64,
    held: Mutex<HeldSpace>,
}

/// The part of the reserve that is held now.
///
/// Invariant: the file has `bytes` allocated bytes, and `free_space` keeps the missing part from others.
struct HeldSpace {
    file: Option<File>,
    bytes: u64,
    /// Whether the operator has been warned since the reserve was last whole.
    warned_full: bool,
    warned_used_up: bool,
}

impl Reserve {
    /// Opens or makes the reserve in `folder`, as large as there is space for. If it cannot be made, the node starts
    /// without it and tries again later.
    pub fn open(folder: &Path, free_space: Arc<FreeSpace>) -> io::Result<Arc<Reserve>> {
        // The folder has to exist before the size of its disk is asked for.
        folder::create(folder)?;
        Reserve::open_sized(folder, free_space, size_for_disk(disk::total_space(folder)?))
    }

    /// No reserve at all.
    #[cfg(test)]
    pub(crate) fn none(folder: &Path) -> Arc<Reserve> {
        Reserve::open_sized(folder, FreeSpace::of(folder), 0).unwrap()
    }

    fn open_sized(folder: &Path, free_space: Arc<FreeSpace>, whole: u64) -> io::Result<Arc<Reserve>> {
        folder::create(folder)?;
        let held = Mutex::new(HeldSpace { file: None, bytes: 0, warned_full: false, warned_used_up: false });
        let growth_max = (disk::total_space(folder)? / DISK_SHARE).saturating_sub(whole);
        let (path, growth) = (folder.join(FILE), AtomicU64::new(0));
        let reserve = Arc::new(Reserve { path, free_space, base: whole, growth_max, growth, held });
        reserve.adopt();
        // Each call takes a part of it.
        (0..whole.div_ceil(REFILL_MAX)).for_each(|_| reserve.adjust());
        Ok(reserve)
    }

    /// Lets the reserve hold a second copy of this many bytes of schemas, as the next snapshot needs. It never shrinks
    /// while the node runs.
    pub(crate) fn cover_schemas(&self, bytes: u64) {
        self.growth.fetch_max(bytes.min(self.growth_max) / PIECE * PIECE, Ordering::Relaxed);
    }

    fn whole(&self) -> u64 {
        if self.base == 0 { 0 } else { self.base + self.growth.load(Ordering::Relaxed) }
    }

    /// Takes over the file that an earlier run left.
    fn adopt(&self) {
        let mut held = self.held.lock();
        if let Ok(file) = File::open(&self.path) {
            let length = file.len().unwrap_or(0).min(self.whole());
            // A copied file may have holes. Filling them costs nothing if there are none.
            let roomy = self.free_space.free().is_ok_and(|free| free >= length + LEFT_BY_OTHERS);
            let occupied = if roomy && length > 0 { file.occupy(0, length) } else { Ok(()) };
            held.bytes = if occupied.is_ok() { length } else { 0 };
            if let Err(error) = file.set_len(held.bytes) {
                self.warn("is not cut to its size", &error);
            }
            held.file = Some(file);
        }
        self.keep(&held);
    }

    /// Called before a write: gives back of the reserve until `bytes` find space, with a margin.
    pub(crate) fn make_room(&self, bytes: u64) {
        // Check each time: it costs a thousandth of the fdatasync that follows.
        let is_short = |free_space: &FreeSpace| free_space.free().is_ok_and(|free| free < MARGIN.saturating_add(bytes));
        if self.whole() > 0 && is_short(&self.free_space) {
            self.give_back(bytes);
        }
    }

    /// Called now and then between writes, because others may have filled the disk, or freed space.
    pub(crate) fn adjust(&self) {
        if self.whole() == 0 {
            return;
        }
        match self.free_space.free() {
            Ok(free) if free < MARGIN => self.give_back(0),
            Ok(_) => self.refill(),
            Err(_) => {}
        }
    }

    /// Bytes held now.
    #[cfg(test)]
    fn held(&self) -> u64 {
        self.held.lock().bytes
    }

    fn give_back(&self, bytes: u64) {
        let mut held = self.held.lock();
        // Check again under the lock, because another caller may have given back some just now.
        let Ok(free) = self.free_space.free() else { return };
        let wanted = MARGIN.saturating_add(bytes);
        if free >= wanted {
            return;
        }
        let left = bytes_to_keep(free, held.bytes, wanted);
        if !held.warned_full {
            held.warned_full = true;
            logging::warn!(
                path = %self.path.display(), free,
                "the disk is full: produce is refused, and the metadata store lives on its reserve; make room"
            );
        }
        if let Some(file) = held.file.as_ref().filter(|_| left < held.bytes) {
            // Sync, because a journaling file system hands out freed blocks only once their freeing is on disk.
            match file.set_len(left).and_then(|()| file.sync_all()) {
                Ok(()) => held.bytes = left,
                Err(error) => {
                    held.bytes = file.len().unwrap_or(held.bytes).min(held.bytes);
                    self.warn("could not be given back", &error);
                }
            }
            self.keep(&held);
        }
        if held.bytes == 0 && !held.warned_used_up {
            held.warned_used_up = true;
            logging::error!(
                path = %self.path.display(),
                "the disk is full and the reserve of the metadata store is used up: free some space, or this node ends \
                 at the next metadata change that does not fit"
            );
        }
    }

    fn refill(&self) {
        let mut held = self.held.lock();
        if held.bytes >= self.whole() {
            return;
        }
        let Ok(free) = self.free_space.free() else { return };
        let more = refill_bytes(free, held.bytes, self.whole());
        if more == 0 {
            return;
        }
        if held.file.is_none() {
            held.file = File::open_or_create(&self.path).ok();
        }
        let Some(file) = &held.file else { return };
        match file.occupy(held.bytes, more) {
            Ok(()) => held.bytes += more,
            Err(error) => {
                // A part of the piece may be there.
                let cut = file.set_len(held.bytes);
                if let Some(error) = Some(error).filter(|e| !disk::is_full(e)).or(cut.err()) {
                    self.warn("could not be filled again", &error);
                }
            }
        }
        self.keep(&held);
        if held.bytes == self.whole() && held.warned_full {
            (held.warned_full, held.warned_used_up) = (false, false);
            logging::info!(path = %self.path.display(), "there is room again: the metadata store's reserve is whole");
        }
    }

    fn keep(&self, held: &HeldSpace) {
        self.free_space.keep(if self.whole() == 0 { 0 } else { LEFT_BY_OTHERS + self.whole() - held.bytes });
    }

    fn warn(&self, what: &str, error: &io::Error) {
        logging::warn!(path = %self.path.display(), %error, "the metadata store's reserve {what}");
    }
}

/// The size of the reserve on a disk of `total` bytes.
fn size_for_disk(total: u64) -> u64 {
    (total / DISK_SHARE).clamp(PIECE, WHOLE_MAX) / PIECE * PIECE
}

/// Returns how much to keep so that `wanted` bytes are free. Only whole pieces are given back.
fn bytes_to_keep(free: u64, held: u64, wanted: u64) -> u64 {
    let short = wanted.saturating_sub(free);
    held.saturating_sub(short.div_ceil(PIECE).saturating_mul(PIECE))
}

/// Returns how much to take now: whole pieces that leave all others their share, or the missing rest.
fn refill_bytes(free: u64, held: u64, whole: u64) -> u64 {
    let missing = whole.saturating_sub(held).min(REFILL_MAX);
    missing.min(free.saturating_sub(LEFT_BY_OTHERS) / PIECE * PIECE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_size_of_the_reserve_follows_the_disk() {
        let whole = |mib| size_for_disk(mib * MIB) / MIB;
        assert_eq!([1, 20, 64, 100, 256, 1 << 20].map(whole), [1, 1, 4, 6, 16, 16]);
    }

    #[test]
    fn only_as_many_pieces_as_needed_are_given_back() {
        assert_eq!(bytes_to_keep(2 * MIB, 16 * MIB, 2 * MIB), 16 * MIB);
        assert_eq!(bytes_to_keep(2 * MIB - 1, 16 * MIB, 2 * MIB), 15 * MIB);
        assert_eq!(bytes_to_keep(0, 16 * MIB, 2 * MIB), 14 * MIB);
        assert_eq!(bytes_to_keep(0, 16 * MIB, u64::MAX), 0);
        assert_eq!(bytes_to_keep(0, MIB, 2 * MIB), 0, "the last piece goes too");
    }

    #[test]
    fn the_reserve_is_refilled_only_from_space_that_others_leave() {
        assert_eq!(refill_bytes(5 * MIB - 1, 0, 16 * MIB), 0);
        assert_eq!(refill_bytes(5 * MIB, 0, 16 * MIB), MIB);
        assert_eq!(refill_bytes(100 * MIB, 0, 16 * MIB), REFILL_MAX);
        assert_eq!(refill_bytes(100 * MIB, 15 * MIB, 16 * MIB), MIB);
        assert_eq!(refill_bytes(100 * MIB, 16 * MIB, 16 * MIB), 0);
    }

    #[test]
    fn a_new_folder_gets_a_reserve() {
        let folder = tempfile::tempdir().unwrap();
        let metadata = folder.path().join("metadata");
        let reserve = Reserve::open(&metadata, FreeSpace::of(folder.path())).unwrap();
        assert!(reserve.held() >= PIECE);
        assert_eq!(disk::len(&metadata.join(FILE)).unwrap(), reserve.held());
    }

    /// Makes a disk of `total` bytes that holds the reserve and `others`. Returns the reserve, the room and `others`.
    fn on_disk_of(total: u64, folder: &Path) -> (Arc<Reserve>, Arc<FreeSpace>, Arc<AtomicU64>) {
        let others = Arc::new(AtomicU64::new(0));
        let (taken, file) = (others.clone(), folder.join(FILE));
        let free_space = FreeSpace::measured_by(move || {
            let held = disk::len(&file).unwrap_or(0);
            Ok(total.saturating_sub(held + taken.load(Ordering::Relaxed)))
        });
        (Reserve::open_sized(folder, free_space.clone(), size_for_disk(total)).unwrap(), free_space, others)
    }

    #[test]
    fn a_full_disk_has_room_for_the_store_alone_until_there_is_room_again() {
        let folder = tempfile::tempdir().unwrap();
        let (reserve, free_space, others) = on_disk_of(256 * MIB, folder.path());
        assert_eq!((reserve.held(), free_space.free().unwrap()), (16 * MIB, 240 * MIB));
        free_space.ask(236 * MIB).unwrap();

        // Others take all space, to the last byte. Then the store writes 12 MiB.
        others.store(240 * MIB, Ordering::Relaxed);
        for _ in 0..12 {
            reserve.make_room(MIB);
            assert!(free_space.free().unwrap() >= 3 * MIB, "it fits");
            assert!(free_space.ask(1).is_err(), "the room is the store's");
            others.fetch_add(MIB, Ordering::Relaxed);
        }
        assert_eq!(reserve.held(), 2 * MIB);
        reserve.make_room(100 * MIB);
        assert_eq!(reserve.held(), 0, "all that there is");

        // Space that is freed fills the reserve before others get any.
        others.fetch_sub(12 * MIB, Ordering::Relaxed);
        assert!(free_space.ask(1).is_err());
        (0..8).for_each(|_| reserve.adjust());
        assert_eq!((reserve.held(), free_space.free().unwrap()), (12 * MIB, 4 * MIB));
        assert!(free_space.ask(1).is_err());
        others.fetch_sub(6 * MIB, Ordering::Relaxed);
        (0..8).for_each(|_| reserve.adjust());
        assert_eq!(reserve.held(), 16 * MIB);
        free_space.ask(2 * MIB).unwrap();
        assert!(free_space.ask(1).is_err());
    }

    #[test]
    fn some_space_is_kept_free_even_without_a_write() {
        let folder = tempfile::tempdir().unwrap();
        let (reserve, free_space, others) = on_disk_of(256 * MIB, folder.path());
        others.store(240 * MIB, Ordering::Relaxed);
        reserve.adjust();
        assert_eq!((reserve.held(), free_space.free().unwrap()), (14 * MIB, 2 * MIB));
    }

    #[test]
    fn the_reserves_blocks_are_allocated_and_outlive_the_process() {
        use std::os::unix::fs::MetadataExt;
        let folder = tempfile::tempdir().unwrap();
        drop(on_disk_of(256 * MIB, folder.path()));
        let file = folder.path().join(FILE);
        assert!(std::fs::metadata(&file).unwrap().blocks() * 512 >= 16 * MIB);
        // A copy with holes is filled.
        let held = File::open(&file).unwrap();
        held.set_len(0).and_then(|()| held.set_len(16 * MIB)).unwrap();
        let (reserve, _, _) = on_disk_of(256 * MIB, folder.path());
        assert_eq!(reserve.held(), 16 * MIB);
        assert!(std::fs::metadata(&file).unwrap().blocks() * 512 >= 16 * MIB);
        // On a smaller disk it shrinks.
        let (reserve, _, _) = on_disk_of(64 * MIB, folder.path());
        assert_eq!((reserve.held(), disk::len(&file).unwrap()), (4 * MIB, 4 * MIB));
    }
}
