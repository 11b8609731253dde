//! The one thread that writes to sled. Each batch is durable before the next one begins.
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
//! page, and no start opens the store again. Two rules prevent that, and each of them would do alone:
//! 1. Nothing is written while something else is not durable yet. sled's stable point stands still within a batch, so
//!    the headers that a batch writes cover durable bytes only.
//! 2. A batch writes less than a segment ([`WRITE_BATCH_BYTES`], [`PURGE_KEYS`]).

use super::folder;
use super::log_error::LogStoreError;
use super::log_reader::{COMMITTED, key};
use super::reserve::Reserve;
use crate::platform::{clock, disk};
use crate::telemetry::timings;
use parking_lot::Mutex;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

pub(super) const SEGMENT_BYTES: usize = 1 << 20;
/// Bytes of entries in one batch, unless a single entry is larger: sled writes three quarters of a segment for them.
pub(super) const WRITE_BATCH_BYTES: usize = 128 << 10;
/// Keys that one batch of a purge deletes.
const PURGE_KEYS: usize = 256;
/// The pause between two batches of a purge, so that appends hardly wait for it.
const PURGE_PAUSE: Duration = Duration::from_millis(10);
/// The most bytes that sled writes for each byte it is given: it writes pages anew as they fill, and pads segments.
const WRITES_PER_BYTE: u64 = 6;
/// The space for a vote, an index, or deletions.
const SMALL_WRITE_BYTES: u64 = 64 << 10;
/// Blocks allocated behind the end of sled's file. With them a write succeeds even if others fill the disk between the
/// check and the write.
const AHEAD_BYTES: u64 = 2 * SEGMENT_BYTES as u64;
/// How often the reserve is looked after.
const ADJUST_RESERVE_EVERY: Duration = Duration::from_secs(1);

pub(super) enum Job {
    /// Write these batches in their order, then answer.
    Write(Vec<WriteBatch>, oneshot::Sender<io::Result<()>>),
    /// Delete the entries below the first index, a batch at a time.
    Purge,
}

/// Makes the file's content durable: fdatasync, but for tests of slow and broken disks.
pub type SyncFile = Box<dyn FnMut(&File) -> io::Result<()> + Send>;

/// A batch, and how many bytes it was given.
#[derive(Default)]
pub(super) struct WriteBatch {
    pub changes: sled::Batch,
    pub bytes: usize,
}

/// The encoded committed index, if one is known that is newer than the disk's. The next batch takes it along.
pub(super) type Committed = Arc<Mutex<Option<Vec<u8>>>>;

/// The state that the disk's thread owns.
///
/// After a failed sync nothing is synced again, because Linux forgets the pages that it could not write. The loss is
/// noted for later starts, all later writes fail, the Raft core stops, and the node ends with it.
pub(super) struct DiskWriter {
    pub dir: PathBuf,
    pub db: sled::Db,
    pub file: File,
    pub sync: SyncFile,
    pub first: Arc<AtomicU64>,
    pub committed: Committed,
    pub reserve: Arc<Reserve>,
    /// The reason why nothing is written any more.
    pub failed: Option<String>,
}

impl DiskWriter {
    /// Runs until nobody can send jobs any more.
    pub fn run(&mut self, jobs: &Receiver<Job>) {
        let mut purge_at: Option<Instant> = None;
        let mut reserve_adjusted = clock::now();
        folder::allocate_ahead(&self.file, AHEAD_BYTES / 2, AHEAD_BYTES);
        loop {
            let wait = purge_at.map_or(ADJUST_RESERVE_EVERY, |at| at.saturating_duration_since(clock::now()));
            match jobs.recv_timeout(wait) {
                Ok(Job::Write(batches, answer)) => {
                    let _ = answer.send(batches.into_iter().try_for_each(|batch| self.write(batch)));
                }
                Ok(Job::Purge) => purge_at = purge_at.or_else(|| Some(clock::now())),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.save_committed(),
            }
            if purge_at.is_some_and(|at| at <= clock::now()) {
                purge_at = self.purge().then(|| clock::now() + PURGE_PAUSE);
            }
            if self.failed.is_none() && clock::now().saturating_duration_since(reserve_adjusted) >= ADJUST_RESERVE_EVERY
            {
                self.reserve.adjust();
                folder::allocate_ahead(&self.file, AHEAD_BYTES / 2, AHEAD_BYTES);
                reserve_adjusted = clock::now();
            }
        }
    }

    /// Writes a batch and makes it durable. A loss is noted before the caller hears of it, because the process may end
    /// at once after that.
    fn write(&mut self, mut batch: WriteBatch) -> io::Result<()> {
        if self.failed.is_none() {
            if let Some(committed) = self.committed.lock().take() {
                batch.changes.insert(COMMITTED, committed);
            }
            // Make room first, because sled takes no more after one refused write.
            self.reserve.make_room((batch.bytes as u64).saturating_mul(WRITES_PER_BYTE) + SMALL_WRITE_BYTES);
            if let Err(error) = self.db.apply_batch(batch.changes).and_then(|()| self.db.flush()) {
                self.fail(error);
            } else if let Err(error) = timings::METADATA_SYNC.time(|| (self.sync)(&self.file)) {
                folder::note_loss(&self.dir, &error.to_string());
                self.failed = Some(error.to_string());
            }
        }
        self.failed.as_ref().map_or(Ok(()), |why| Err(io::Error::other(why.clone())))
    }

    fn fail(&mut self, error: sled::Error) {
        note_failed_write(&self.dir, &error);
        self.failed = Some(full_or(&self.dir, error.into()).to_string());
    }

    /// Writes the committed index if no later batch took it along.
    fn save_committed(&mut self) {
        let is_left = self.committed.lock().is_some();
        if is_left && let Err(error) = self.write(WriteBatch::default()) {
            tracing::warn!(%error, "the committed index of the metadata log was not saved; the leader tells it again");
        }
    }

    /// Deletes some entries below the first index. Returns whether there may be more.
    fn purge(&mut self) -> bool {
        let (mut batch, mut count) = (WriteBatch::default(), 0);
        let purged = self.db.range(key(0, 0)..key(self.first.load(Ordering::Acquire), 0)).keys().take(PURGE_KEYS);
        for found in purged {
            match found {
                Ok(key) => batch.changes.remove(key),
                Err(error) => {
                    self.fail(error);
                    break;
                }
            }
            count += 1;
        }
        let written = if count > 0 || self.failed.is_some() { self.write(batch) } else { Ok(()) };
        if let Err(error) = &written {
            tracing::error!(%error, "purged entries of the metadata log could not be deleted");
        }
        written.is_ok() && count == PURGE_KEYS
    }
}

/// Notes a failed write as a loss, unless the disk was only full. A full disk takes nothing more, but keeps the data
/// that it took. Any other failure may have lost earlier data.
pub(super) fn note_failed_write(dir: &Path, error: &sled::Error) {
    if let sled::Error::Io(io) = error
        && !disk::is_transient(io)
    {
        folder::note_loss(dir, &io.to_string());
    }
}

/// Replaces the error of a full disk with one that says what to do.
fn full_or(dir: &Path, error: LogStoreError) -> LogStoreError {
    match &error {
        LogStoreError::Sled(sled::Error::Io(e)) | LogStoreError::Io(e) if disk::is_full(e) => {
            LogStoreError::Full(dir.to_path_buf())
        }
        _ => error,
    }
}
