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
//! 2. Reads write too, because sled splits, merges and moves the pages that they pass. Those bytes are made durable
//!    before a large batch, which can fill a segment. Truncations and purges read only one batch ahead.
//!
//! Readers never wait for a sync. So the rules do not cover a read beside a large batch, or reads that fill a whole
//! segment between two batches.

use super::folder;
use super::key_value::{KeyValueStore, Pairs, WriteBatch};
use super::log_error::LogStoreError;
use super::reserve::Reserve;
use highwater_platform::disk::File;
use highwater_platform::threads;
use highwater_telemetry::timings;
use parking_lot::Mutex;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const SEGMENT_BYTES: usize = 1 << 20;
const CACHE_BYTES: u64 = 16 << 20;
/// How long to wait for an earlier holder's lock on the folder. A Raft core that was shut down lets go of it a little
/// later.
const LOCK_WAIT: Duration = Duration::from_secs(5);
const LOCK_RETRY: Duration = Duration::from_millis(20);
/// The most bytes that sled writes for each byte it is given: it writes pages anew as they fill, and pads segments.
const WRITES_PER_BYTE: u64 = 6;
/// A batch with more changes is large. A smaller one has at most 64 KiB of values.
const SMALL_BATCH_CHANGES: usize = 16;
/// The space for a vote, an index, or deletions.
const SMALL_WRITE_BYTES: u64 = 64 << 10;
/// Blocks allocated behind the end of sled's file. With them a write succeeds even if others fill the disk between the
/// check and the write.
const AHEAD_BYTES: u64 = 2 * SEGMENT_BYTES as u64;

/// Makes the file's content durable: fdatasync, but for tests of slow and broken disks.
pub type SyncFile = Box<dyn FnMut(&File) -> io::Result<()> + Send>;

pub(super) struct SledStore {
    dir: PathBuf,
    db: sled::Db,
    /// sled's file. fdatasync covers the whole file, whichever descriptor wrote it.
    file: File,
    sync: Mutex<SyncFile>,
    reserve: Arc<Reserve>,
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
        // sled is about to reuse the place of pages that a killed process had replaced, so the new pages have to be
        // durable.
        folder::sync_if_there(dir, "db")?;
        // Recovery writes too.
        reserve.make_room(SEGMENT_BYTES as u64);
        let db = open_sled(dir)?;
        let file = File::open(&dir.join("db"))?;
        // sled reads this file at each open and gives up if it is torn, but never syncs it.
        let conf = File::open(&dir.join(folder::SLED_CONFIGURATION))?;
        let names = File::open_to_read(dir)?;
        // A file that cannot be opened has lost nothing. One that cannot be synced may have.
        let synced = [&file, &conf, &names].into_iter().try_for_each(File::sync_all);
        synced.inspect_err(|e| folder::note_loss(dir, &e.to_string()))?;
        file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
        Ok(SledStore { dir: dir.to_path_buf(), db, file, sync: Mutex::new(sync), reserve })
    }

    fn make_durable(&self) -> Result<(), LogStoreError> {
        self.db.flush().map_err(|error| LogStoreError::Sled(error).note_failed_write(&self.dir))?;
        let synced = timings::METADATA_SYNC.time(|| (self.sync.lock())(&self.file));
        Ok(synced.inspect_err(|error| folder::note_loss(&self.dir, &error.to_string()))?)
    }
}

impl KeyValueStore for SledStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, LogStoreError> {
        Ok(self.db.get(key)?.map(|value| value.to_vec()))
    }

    fn range(&self, keys: Range<&[u8]>) -> Pairs<'_> {
        let found = self.db.range(keys);
        Box::new(found.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).map_err(LogStoreError::Sled)))
    }

    /// A loss is noted before the caller hears of it, because the process may end at once after that.
    fn write(&self, batch: WriteBatch) -> Result<(), LogStoreError> {
        let is_large = batch.changes.len() > SMALL_BATCH_CHANGES;
        let mut changes = sled::Batch::default();
        for (key, value) in batch.changes {
            match value {
                Some(value) => changes.insert(key, value),
                None => changes.remove(key),
            }
        }
        // Make room first, because sled takes no more after one refused write.
        self.reserve.make_room((batch.bytes as u64).saturating_mul(WRITES_PER_BYTE) + SMALL_WRITE_BYTES);
        if is_large {
            self.make_durable()?;
        }
        self.db.apply_batch(changes).map_err(|error| LogStoreError::Sled(error).note_failed_write(&self.dir))?;
        self.make_durable()
    }

    fn keep_space(&self) {
        self.reserve.adjust();
        self.file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
    }
}

#[allow(clippy::disallowed_methods, reason = "sled stands behind KeyValueStore, which a simulation replaces")]
fn open_sled(dir: &Path) -> Result<sled::Db, LogStoreError> {
    let config =
        sled::Config::new().path(dir).segment_size(SEGMENT_BYTES).cache_capacity(CACHE_BYTES).flush_every_ms(None);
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
