//! The store of the Raft log in sled, made durable on a descriptor of our own.
//!
//! sled's flush does not fsync on Linux. So a write is durable once its batch is applied, sled is flushed, and
//! `<dir>/db` is synced with fdatasync. No value exceeds 4 KiB, because sled moves large values into files of their own
//! that nobody would sync.
//!
//! sled appends to segments of 1 MiB, and reuses a segment once everything in it has been replaced. It calls its log
//! *stable* up to where `pwrite` and `sync_file_range` came, but a power cut undoes both. Two decisions rest on that:
//!
//! ```text
//!  ── segment N-1 ──│── segment N ──│── segment N+1: its header says "stable up to somewhere in N"
//! ```
//!
//! - An opening after a crash believes the newest header. It looks for a torn end from N on, and takes N-1 for whole.
//! - Once that header is written, sled reuses the segments whose pages were all written again in N-1 or before.
//!
//! So N-1 has to be durable before the header of N+1 is written. Otherwise a power cut can take the only copy of a
//! page, and no start opens the store again. Two rules guard against that:
//! 1. Each batch is durable before the next one begins. sled's stable point stands still within a batch, so the headers
//!    that a batch writes cover none of its own bytes.
//! 2. Reads write too, because sled splits, merges and moves the pages that they pass. So readers get their pairs from
//!    memory. Only the opening and the writer read sled, a little at a time and with syncs in between. Release 0.5
//!    can leave a log that is too long for memory. Until it is purged, its readers take turns with the writer, and sync.
//!
//! sled hardly ever shortens its file. So after a burst the store copies its few keys into a new one:
//!
//! ```text
//! rebuilt/db, durable ─→ db.new: from here on it is the store ─→ remove sled's indexes of the old file ─→ db
//! ```

use super::folder;
use super::key_value::{KeyValueStore, Pairs, WriteBatch};
use super::log_error::LogStoreError;
use super::pair_map::PairMap;
use super::reserve::Reserve;
use arc_swap::ArcSwap;
use highwater_budget::{Share, pool};
use highwater_platform::disk::{self, File};
use highwater_platform::{clock, threads};
use highwater_telemetry::timings;
use parking_lot::Mutex;
use sled::IVec;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const SEGMENT_BYTES: usize = 1 << 20;
/// sled also keeps a page in each of its 256 shards, and evicts late. So only a short log keeps its memory small.
const CACHE_BYTES_MAX: usize = 16 << 20;
const REBUILT_FOLDER: &str = "rebuilt";
const REBUILT_FILE: &str = "db.new";
/// A smaller file is not rebuilt.
const REBUILD_BYTES_MIN: u64 = 4 << 20;
const REBUILD_FREE_BYTES_MIN: u64 = 8 << 20;
const REBUILD_INTERVAL_MIN: Duration = Duration::from_secs(30);
/// How long to wait for an earlier holder's lock on the folder. A Raft core that was shut down lets go of it a little
/// later.
const LOCK_WAIT: Duration = Duration::from_secs(5);
const LOCK_RETRY: Duration = Duration::from_millis(20);
/// The most bytes that sled writes for each byte it is given: it writes pages anew as they fill, and pads segments.
const WRITES_PER_BYTE: u64 = 6;
/// While the store is loaded, sled is flushed after this many keys, which is about one page.
const LOAD_STEP_KEYS: usize = 16;
/// The flushed bytes after which the load syncs.
const LOAD_SYNC_BYTES: usize = SEGMENT_BYTES / 8;
/// Values up to this size, such as the vote, are always loaded.
const SMALL_VALUE_BYTES: usize = 256;
/// The space for a vote, an index, or deletions.
const SMALL_WRITE_BYTES: u64 = 64 << 10;
/// Blocks allocated behind the end of sled's file. With them a write succeeds even if others fill the disk between the
/// check and the write.
const AHEAD_BYTES: u64 = 2 * SEGMENT_BYTES as u64;

/// Makes the file's content durable: fdatasync, but for tests of slow and broken disks.
pub type SyncFile = Box<dyn FnMut(&File) -> io::Result<()> + Send>;

pub(super) struct SledStore {
    dir: PathBuf,
    open: ArcSwap<OpenSled>,
    /// An empty value stands for one that only sled has.
    pairs: PairMap,
    /// Held from a use of sled until its bytes are durable.
    turn: Mutex<()>,
    sync: Mutex<SyncFile>,
    reserve: Arc<Reserve>,
    rebuilt_at: Mutex<Option<Instant>>,
}

struct OpenSled {
    db: sled::Db,
    /// sled's file. fdatasync covers the whole file, whichever descriptor wrote it.
    file: File,
}

impl OpenSled {
    /// Reads all keys, and the values that fit in `room_bytes`. The bytes that sled writes for that are durable afterwards.
    fn load_pairs(&self, dir: &Path, reserve: &Reserve, mut room_bytes: usize) -> Result<PairMap, LogStoreError> {
        let (pairs, mut stored, mut unsynced_bytes) = (PairMap::default(), self.db.iter(), 0);
        loop {
            let step = stored.by_ref().take(LOAD_STEP_KEYS).collect::<Result<Vec<_>, _>>()?;
            let is_last = step.len() < LOAD_STEP_KEYS;
            pairs.apply(step.into_iter().map(|(key, value)| {
                room_bytes = room_bytes.saturating_sub(value.len());
                let is_kept = room_bytes > 0 || value.len() <= SMALL_VALUE_BYTES;
                (key, Some(if is_kept { value } else { IVec::default() }))
            }));
            unsynced_bytes += self.db.flush().map_err(|error| LogStoreError::Sled(error).note_failed_write(dir))?;
            if is_last || unsynced_bytes >= LOAD_SYNC_BYTES {
                self.file.sync_data().inspect_err(|error| folder::note_loss(dir, &error.to_string()))?;
                reserve.make_room(SEGMENT_BYTES as u64);
                unsynced_bytes = 0;
            }
            if is_last {
                return Ok(pairs);
            }
        }
    }
}

impl SledStore {
    /// Opens or creates the store in `dir`. Blocks until an earlier holder lets go of the lock. Refuses a folder in
    /// which an earlier run could not write or sync.
    pub(crate) fn open(dir: &Path, reserve: Arc<Reserve>, sync: SyncFile) -> Result<SledStore, LogStoreError> {
        folder::create(dir)?;
        if let Some(why) = folder::noted_loss(dir)? {
            return Err(LogStoreError::Lossy(why));
        }
        folder::remove_half_made(dir)?;
        let (names, listed) = (File::open_to_read(dir)?, disk::list(dir)?);
        if listed.iter().any(|entry| entry.name == REBUILT_FILE) {
            complete_rebuild(dir, &names, &listed)?;
        }
        disk::remove_dir_all(&dir.join(REBUILT_FOLDER))?;
        // sled is about to reuse the place of pages that a killed process had replaced, so the new pages have to be
        // durable.
        folder::sync_sled_file(dir)?;
        // Recovery writes too.
        reserve.make_room(SEGMENT_BYTES as u64);
        let db = open_sled(dir)?;
        let file = File::open(&dir.join("db"))?;
        // sled reads this file at each open and gives up if it is torn, but never syncs it.
        let conf = File::open(&dir.join(folder::SLED_CONFIGURATION))?;
        // A file that cannot be opened has lost nothing. One that cannot be synced may have.
        let synced = [&file, &conf, &names].into_iter().try_for_each(File::sync_all);
        synced.inspect_err(|e| folder::note_loss(dir, &e.to_string()))?;
        file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
        let open = OpenSled { db, file };
        let (pairs, open) =
            (open.load_pairs(dir, &reserve, pool(Share::Raft).capacity())?, ArcSwap::from_pointee(open));
        Ok(SledStore {
            dir: dir.to_path_buf(),
            open,
            pairs,
            turn: Mutex::default(),
            sync: Mutex::new(sync),
            reserve,
            rebuilt_at: Mutex::default(),
        })
    }

    /// Returns a value of `pairs`, or reads it from sled if it was not loaded. `None` means that it was removed meanwhile.
    fn whole_value(&self, key: &[u8], loaded: Vec<u8>) -> Result<Option<Vec<u8>>, LogStoreError> {
        if !loaded.is_empty() {
            return Ok(Some(loaded));
        }
        let (_turn, open) = (self.turn.lock(), self.open.load());
        let value = open.db.get(key)?;
        if open.db.flush().map_err(|error| LogStoreError::Sled(error).note_failed_write(&self.dir))? > 0 {
            self.make_durable()?;
        }
        Ok(value.map(|value| value.to_vec()))
    }

    /// Copies all keys into a new store in `folder`, durably.
    fn copy_to(&self, folder: &Path) -> Result<OpenSled, LogStoreError> {
        disk::remove_dir_all(folder)?;
        let copy = OpenSled { db: open_sled(folder)?, file: File::open(&folder.join("db"))? };
        // Each key begins with a letter.
        for pair in self.range(&[][..]..&[u8::MAX][..]) {
            let (key, value) = pair?;
            copy.db.insert(key, value)?;
        }
        copy.db.flush()?;
        copy.file.sync_all()?;
        copy.file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
        Ok(copy)
    }

    fn make_durable(&self) -> Result<(), LogStoreError> {
        self.open.load().db.flush().map_err(|error| LogStoreError::Sled(error).note_failed_write(&self.dir))?;
        let synced = timings::METADATA_SYNC.time(|| (self.sync.lock())(&self.open.load().file));
        Ok(synced.inspect_err(|error| folder::note_loss(&self.dir, &error.to_string()))?)
    }
}

impl KeyValueStore for SledStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, LogStoreError> {
        self.pairs.get(key).map_or(Ok(None), |loaded| self.whole_value(key, loaded))
    }

    fn range(&self, keys: Range<&[u8]>) -> Pairs<'_> {
        Box::new(self.pairs.range(keys).filter_map(|pair| {
            pair.and_then(|(key, loaded)| Ok(self.whole_value(&key, loaded)?.map(|value| (key, value)))).transpose()
        }))
    }

    /// A loss is noted before the caller hears of it, because the process may end at once after that.
    fn write(&self, batch: WriteBatch) -> Result<(), LogStoreError> {
        let shared = batch.changes.into_iter().map(|(key, value)| (IVec::from(key), value.map(IVec::from)));
        let (shared, mut changes) = (Vec::from_iter(shared), sled::Batch::default());
        for (key, value) in shared.iter().cloned() {
            match value {
                Some(value) => changes.insert(key, value),
                None => changes.remove(key),
            }
        }
        // Make room first, because sled takes no more after one refused write.
        self.reserve.make_room((batch.bytes as u64).saturating_mul(WRITES_PER_BYTE) + SMALL_WRITE_BYTES);
        let _turn = self.turn.lock();
        let (open, failed) = (self.open.load(), |error| LogStoreError::Sled(error).note_failed_write(&self.dir));
        if shared.iter().any(|(_, value)| value.is_none()) {
            // sled frees the pages that the last purge has emptied only when a read passes them.
            open.db.first().map_err(failed)?;
            self.make_durable()?;
        }
        open.db.apply_batch(changes).map_err(failed)?;
        self.pairs.apply(shared);
        self.make_durable()
    }

    fn keep_space(&self) {
        self.reserve.adjust();
        self.open.load().file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
    }

    fn shrink(&self) -> Result<(), LogStoreError> {
        let is_due = self.rebuilt_at.lock().is_none_or(|at| clock::now() >= at + REBUILD_INTERVAL_MIN)
            && self.open.load().file.len().is_ok_and(|bytes| bytes >= REBUILD_BYTES_MIN)
            && disk::free_space(&self.dir).is_ok_and(|free| free >= REBUILD_FREE_BYTES_MIN);
        if !is_due {
            return Ok(());
        }
        *self.rebuilt_at.lock() = Some(clock::now());
        let (dir, folder) = (&self.dir, self.dir.join(REBUILT_FOLDER));
        match self.copy_to(&folder).and_then(|copy| Ok((copy, File::open_to_read(dir)?, disk::list(dir)?))) {
            // These steps need no further descriptor.
            Ok((copy, names, listed)) => {
                let renamed = disk::rename(&folder.join("db"), &dir.join(REBUILT_FILE));
                let completed = renamed.and_then(|()| complete_rebuild(dir, &names, &listed));
                completed.map_err(|error| LogStoreError::Io(error).note_failed_write(dir))?;
                self.open.store(Arc::new(copy));
            }
            Err(error) => logging::warn!(%error, "cannot shorten the file of the metadata log; will try again"),
        }
        // If this fails, the next rebuild or start removes the directory.
        let _ = disk::remove_dir_all(&folder);
        Ok(())
    }
}

/// Lets the rebuilt file replace the old one. `names` is the open directory, and `listed` its content.
fn complete_rebuild(dir: &Path, names: &File, listed: &[disk::Entry]) -> io::Result<()> {
    names.sync_all()?;
    for index in listed.iter().filter(|entry| entry.name.starts_with("snap.")) {
        disk::remove_file(&dir.join(&index.name))?;
    }
    names.sync_all()?;
    disk::rename(&dir.join(REBUILT_FILE), &dir.join("db"))?;
    names.sync_all()
}

#[allow(clippy::disallowed_methods, reason = "sled stands behind KeyValueStore, which a simulation replaces")]
fn open_sled(dir: &Path) -> Result<sled::Db, LogStoreError> {
    let cache_bytes = (pool(Share::Raft).capacity() / 4).clamp(SEGMENT_BYTES, CACHE_BYTES_MAX) as u64;
    let config =
        sled::Config::new().path(dir).segment_size(SEGMENT_BYTES).cache_capacity(cache_bytes).flush_every_ms(None);
    let mut waited = Duration::ZERO;
    loop {
        match config.open() {
            Ok(db) => return Ok(db),
            Err(sled::Error::Io(e)) if e.to_string().contains("could not acquire lock") => {
                if waited >= LOCK_WAIT {
                    return Err(LogStoreError::Locked(sled::Error::Io(e)));
                }
                threads::sleep(LOCK_RETRY);
                waited += LOCK_RETRY;
            }
            Err(e) => return Err(e.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_too_long_for_memory_is_read_from_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = SledStore::open(folder.path(), Reserve::none(folder.path()), Box::new(|_| Ok(()))).unwrap();
        let written = Vec::from_iter((0..100_u8).map(|key| (vec![key], vec![key; 1_000])));
        let changes = written.iter().cloned().map(|(key, value)| (key, Some(value))).collect();
        store.write(WriteBatch { changes, bytes: 0 }).unwrap();
        store.pairs = store.open.load().load_pairs(folder.path(), &store.reserve, 10_500).unwrap();
        let all = &[0_u8][..]..&[100][..];
        assert_eq!(store.pairs.range(all.clone()).map(|pair| pair.unwrap().1.len()).sum::<usize>(), 10_000);
        assert_eq!(Vec::from_iter(store.range(all).map(Result::unwrap)), written);
        assert_eq!(store.get(&[99]).unwrap(), Some(vec![99; 1_000]));
    }

    #[test]
    fn readers_make_sled_write_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let store = SledStore::open(folder.path(), Reserve::none(folder.path()), Box::new(|_| Ok(()))).unwrap();
        let (open, mut bytes_of_direct_reads) = (store.open.load(), 0);
        for key in 0..100 {
            store.write(WriteBatch { changes: vec![(vec![key], Some(vec![key; 100]))], bytes: 0 }).unwrap();
            assert_eq!(store.get(&[key]).unwrap(), Some(vec![key; 100]));
            assert_eq!(store.range(&[0][..]..&[key][..]).rev().count(), usize::from(key));
            assert_eq!(open.db.flush().unwrap(), 0, "bytes that no sync covers, after key {key}");
            open.db.get([key]).unwrap();
            bytes_of_direct_reads += open.db.flush().unwrap();
        }
        assert!(bytes_of_direct_reads > 0, "sled splits pages for its own readers");
    }
}
