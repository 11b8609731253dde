//! The one worker that writes to the store. Each batch is small, and durable before the next one begins: `sled_store`
//! relies on both.

use super::key_value::{KeyValueStore, WriteBatch};
use super::log_reader::{COMMITTED, key};
use highwater_platform::clock;
use highwater_platform::threads::inbox::{Inbox, Taken};
use highwater_platform::threads::worker::{Next, Worker};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Bytes of entries in one batch, unless a single entry is larger: sled writes three quarters of a segment for them.
pub(super) const WRITE_BATCH_BYTES: usize = 128 << 10;
/// Keys that one batch of a purge deletes.
const PURGE_KEYS: usize = 256;
/// The pause between two batches of a purge, so that appends hardly wait for it.
const PURGE_PAUSE: Duration = Duration::from_millis(10);
/// How often the store's disk space is looked after.
const KEEP_SPACE_EVERY: Duration = Duration::from_secs(1);

pub(super) enum Job {
    /// Write these batches in their order, then answer.
    Write(Vec<WriteBatch>, oneshot::Sender<io::Result<()>>),
    /// Delete the entries below the first index, a batch at a time.
    Purge,
}

/// The encoded committed index, if one is known that is newer than the disk's. The next batch takes it along.
pub(super) type Committed = Arc<Mutex<Option<Vec<u8>>>>;

/// The worker. It runs until nobody can send jobs any more.
///
/// After a failed sync nothing is synced again, because Linux forgets the pages that it could not write. The loss is
/// noted for later starts, all later writes fail, the Raft core stops, and the node ends with it.
pub(super) struct DiskWriter {
    dir: PathBuf,
    db: Arc<dyn KeyValueStore>,
    jobs: Inbox<Job>,
    first: Arc<AtomicU64>,
    committed: Committed,
    purge_at: Option<Instant>,
    keep_space_at: Instant,
    pub may_rebuild: Arc<AtomicBool>,
    /// The reason why nothing is written any more.
    failed: Option<String>,
}

impl Worker for DiskWriter {
    fn step(&mut self) -> Next {
        let job = self.jobs.take();
        let is_idle = matches!(job, Taken::Empty);
        match job {
            Taken::Item(Job::Write(batches, answer)) => {
                let _ = answer.send(batches.into_iter().try_for_each(|batch| self.write(batch)));
            }
            Taken::Item(Job::Purge) => self.purge_at = self.purge_at.or_else(|| Some(clock::now())),
            Taken::Empty => {}
            Taken::Closed => {
                self.save_committed();
                return Next::Done;
            }
        }
        if self.purge_at.is_some_and(|at| at <= clock::now()) {
            self.purge_at = self.purge().then(|| clock::now() + PURGE_PAUSE);
        }
        if self.keep_space_at <= clock::now() {
            if self.failed.is_none() {
                self.db.keep_space();
                if is_idle && self.purge_at.is_none() && self.may_rebuild.load(Ordering::Relaxed) {
                    self.failed = self.db.shrink().err().map(|error| error.to_string());
                }
            }
            self.keep_space_at = clock::now() + KEEP_SPACE_EVERY;
        }
        if is_idle { Next::At(self.purge_at.unwrap_or(self.keep_space_at)) } else { Next::Now }
    }
}

impl DiskWriter {
    pub(crate) fn new(
        dir: PathBuf,
        db: Arc<dyn KeyValueStore>,
        jobs: Inbox<Job>,
        first: Arc<AtomicU64>,
        committed: Committed,
    ) -> DiskWriter {
        let keep_space_at = clock::now() + KEEP_SPACE_EVERY;
        DiskWriter {
            dir,
            db,
            jobs,
            first,
            committed,
            purge_at: None,
            keep_space_at,
            may_rebuild: Arc::default(),
            failed: None,
        }
    }

    /// Writes a batch and makes it durable.
    fn write(&mut self, mut batch: WriteBatch) -> io::Result<()> {
        if self.failed.is_none() {
            if let Some(committed) = self.committed.lock().take() {
                batch.insert(COMMITTED, committed);
            }
            self.failed = self.db.write(batch).err().map(|error| error.to_string());
        }
        self.failed.as_ref().map_or(Ok(()), |why| Err(io::Error::other(why.clone())))
    }

    /// Writes the committed index if no later batch took it along.
    fn save_committed(&mut self) {
        let is_left = self.committed.lock().is_some();
        if is_left && let Err(error) = self.write(WriteBatch::default()) {
            logging::warn!(%error, "the committed index of the metadata log was not saved; the leader tells it again");
        }
    }

    /// Deletes some entries below the first index. Returns whether there may be more.
    fn purge(&mut self) -> bool {
        let (mut batch, mut count) = (WriteBatch::default(), 0);
        let first = key(self.first.load(Ordering::Acquire), 0);
        for found in self.db.range(&key(0, 0)[..]..&first[..]).take(PURGE_KEYS) {
            match found {
                Ok((key, _)) => batch.remove(key),
                Err(error) => {
                    self.failed = Some(error.note_failed_write(&self.dir).to_string());
                    break;
                }
            }
            count += 1;
        }
        let written = if count > 0 || self.failed.is_some() { self.write(batch) } else { Ok(()) };
        if let Err(error) = &written {
            logging::error!(%error, "purged entries of the metadata log could not be deleted");
        }
        written.is_ok() && count == PURGE_KEYS
    }
}
