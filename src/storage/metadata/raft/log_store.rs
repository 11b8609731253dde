//! The Raft log, the vote and the committed index as keys and values.
//!
//! ```text
//! key                        value
//! 'e' index(8) part(2)       entry, cut into parts; part 0 begins with the entry's length (4)
//! 'm' "vote" | "committed" | "purged"
//!
//! LogStore ── batches ──► log_writer ──► key_value (sled_store) ──► log_reader ──► entries
//! ```

use super::change::LogStoreChange;
use super::flush_time::FlushTime;
use super::key_value::{KeyValueStore, WriteBatch};
pub use super::log_error::LogStoreError;
pub use super::log_reader::LogReader;
use super::log_reader::{COMMITTED, PART_BYTES, PURGED, VOTE, index_of, key, read_meta};
use super::log_writer::{Committed, DiskWriter, Job, WRITE_BATCH_BYTES};
use super::reserve::Reserve;
use super::simulated_store::SimulatedStore;
use super::sled_store::SledStore;
pub use super::sled_store::SyncFile;
use super::snapshot::StoredEnd;
use super::types::*;
use highwater_platform::simulated;
use highwater_platform::threads::inbox::{self, Sender};
use highwater_platform::threads::worker;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogIdOptionExt, LogState};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{oneshot, watch};

/// Jobs that may wait for the disk. The Raft core waits for each write before the next, so it has one or two here.
const WAITING_MAX: usize = 64;

/// The log store that the Raft core owns. The disk writer ends when the store is dropped.
pub struct LogStore {
    reader: LogReader,
    disk: Sender<Job>,
    committed: Committed,
    /// While this is set, the writer may copy the log into a smaller file.
    pub(crate) may_rebuild: Arc<AtomicBool>,
    /// `None` in tests of the log alone.
    snapshot_end: Option<watch::Receiver<StoredEnd>>,
}

impl LogStore {
    /// As [`LogStore::open_with`], without a reserve.
    #[cfg(test)]
    pub(crate) fn open(dir: &Path) -> Result<LogStore, LogStoreError> {
        LogStore::open_with(dir, Reserve::none(dir), Box::new(highwater_platform::disk::File::sync_data))
    }

    /// Opens or creates the store in `dir`. Blocks until an earlier holder lets go of the lock. Refuses a folder in
    /// which an earlier run could not write or sync.
    pub fn open_with(dir: &Path, reserve: Arc<Reserve>, mut sync: SyncFile) -> Result<LogStore, LogStoreError> {
        let flushes = Arc::new(FlushTime::default());
        let measured = flushes.clone();
        let sync: SyncFile =
            Box::new(move |file| measured.measure(|| sync(file).inspect(|()| simulated::let_others_run())));
        let db: Arc<dyn KeyValueStore> = match simulated::is_running() {
            false => Arc::new(SledStore::open(dir, reserve, sync)?),
            true => Arc::new(SimulatedStore::open(dir, reserve, sync)?),
        };
        let purged: Option<LogId> = read_meta(&*db, "purged index", PURGED)?;
        let first = Arc::new(AtomicU64::new(purged.map_or(0, |id| id.index + 1)));
        let (disk, jobs) = inbox::bounded(WAITING_MAX);
        let committed = Committed::default();
        let writer = DiskWriter::new(dir.to_path_buf(), db.clone(), jobs, first.clone(), committed.clone());
        let may_rebuild = writer.may_rebuild.clone();
        worker::start("raft-log", disk.signal(), writer)?;
        let reader = LogReader { db, first, flushes };
        let store = LogStore { reader, disk, committed, may_rebuild, snapshot_end: None };
        // An earlier run may have ended before it had deleted everything.
        store.send(Job::Purge)?;
        Ok(store)
    }

    /// Lets each purge wait until the snapshot on disk covers its entries.
    pub(crate) fn purging_behind(self, snapshot_end: watch::Receiver<StoredEnd>) -> LogStore {
        LogStore { snapshot_end: Some(snapshot_end), ..self }
    }

    fn send(&self, job: Job) -> Result<(), LogStoreError> {
        if self.disk.send(job) { Ok(()) } else { Err(LogStoreError::Stopped) }
    }

    /// Returns once all batches are durable. If one fails, those before it may be durable.
    async fn write(&self, batches: Vec<WriteBatch>) -> Result<(), LogStoreError> {
        let (answer, written) = oneshot::channel();
        self.send(Job::Write(batches, answer))?;
        Ok(written.await.map_err(|_| LogStoreError::Stopped)??)
    }

    async fn write_meta<T: serde::Serialize>(
        &self,
        what: &'static str,
        key: &[u8],
        value: &T,
    ) -> Result<(), LogStoreError> {
        let value = encode(value, PART_BYTES).map_err(|source| LogStoreError::Meta { what, source })?;
        let mut batch = WriteBatch { bytes: value.len(), ..WriteBatch::default() };
        batch.insert(key, value);
        self.write(vec![batch]).await
    }

    /// Returns a batch that removes the last entries, and whether it leaves none at `from` or above.
    fn next_truncation(&self, from: u64) -> Result<(WriteBatch, bool), LogStoreError> {
        let (mut batch, mut index) = (WriteBatch::default(), u64::MAX);
        for found in self.reader.db.range(&key(from, 0)[..]..&key(u64::MAX, u16::MAX)[..]).rev() {
            let (key, value) = found?;
            if index_of(&key) != index && batch.bytes >= WRITE_BATCH_BYTES {
                return Ok((batch, false));
            }
            index = index_of(&key);
            batch.bytes += value.len();
            batch.remove(key);
        }
        Ok((batch, true))
    }

    pub(crate) fn reader(&self) -> LogReader {
        self.reader.clone()
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let purged: Option<LogId> = read_meta(&*self.reader.db, "purged index", PURGED)?;
        Ok(LogState { last_purged_log_id: purged, last_log_id: self.reader.last_log_id()? })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write_meta("vote", VOTE, vote).await?;
        simulated::observe(self, || LogStoreChange::VoteSaved(*vote));
        Ok(())
    }

    /// Keeps the committed index in memory until the next write. If it is lost, the leader tells it again.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let encoded = encode(&committed, PART_BYTES);
        let encoded = encoded.map_err(|source| LogStoreError::Meta { what: "committed index", source })?;
        *self.committed.lock() = Some(encoded);
        Ok(())
    }

    /// Never returns an index beyond the log's end. Entries that the disk did not keep cannot be applied yet.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let pending = self.committed.lock().clone();
        let committed: Option<Option<LogId>> = match pending {
            Some(bytes) => decode(&bytes, PART_BYTES)
                .map(Some)
                .map_err(|source| LogStoreError::Meta { what: "committed index", source })?,
            None => read_meta(&*self.reader.db, "committed index", COMMITTED)?,
        };
        let last = self.get_log_state().await?.last_log_id;
        Ok(committed.flatten().min(last))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let batches = batches(entries)?;
        self.write(batches).await?;
        callback.io_completed(Ok(()));
        simulated::observe(self, || LogStoreChange::Appended(self.reader.last_log_id().ok().flatten()));
        Ok(())
    }

    /// Deletes whole entries from the end. Wherever the deletion is cut short, the rest is still a log.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        loop {
            let (batch, is_last) = self.next_truncation(last.next_index())?;
            self.write(vec![batch]).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Waits for the snapshot on disk, whatever order openraft keeps. After a crash between the two, neither the log nor
    /// a snapshot would have these entries, and the node could not start.
    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        if let Some(snapshot_end) = &mut self.snapshot_end {
            let is_decided =
                |end: &StoredEnd| end.as_ref().map_or(true, |end| end.is_some_and(|end| end.index >= log_id.index));
            let end = snapshot_end.wait_for(is_decided).await.map(|end| end.clone());
            let end = end.map_err(|_| LogStoreError::Stopped)?;
            end.map_err(io::Error::other)?;
        }
        self.write_meta("purged index", PURGED, &log_id).await?;
        self.reader.first.fetch_max(log_id.index + 1, Ordering::AcqRel);
        simulated::observe(self, || LogStoreChange::Purged(log_id));
        Ok(self.send(Job::Purge)?)
    }
}

/// Splits the entries into batches of at most [`WRITE_BATCH_BYTES`], or of a single larger entry.
fn batches(entries: impl IntoIterator<Item = Entry>) -> Result<Vec<WriteBatch>, LogStoreError> {
    let mut batches: Vec<WriteBatch> = Vec::new();
    for entry in entries {
        let index = entry.log_id.index;
        let bytes = encode(&entry, ENTRY_BYTES_MAX).map_err(|source| LogStoreError::Codec { index, source })?;
        if batches.last().is_none_or(|batch| batch.bytes + bytes.len() > WRITE_BATCH_BYTES) {
            batches.push(WriteBatch::default());
        }
        let batch = batches.last_mut().expect("one is always there");
        batch.bytes += bytes.len();
        for (number, part) in (0..).zip(bytes.chunks(PART_BYTES)) {
            if number == 0 {
                let length = u32::try_from(bytes.len()).expect("an entry is far below 4 GiB");
                batch.insert(&key(index, number), [&length.to_be_bytes(), part].concat());
            } else {
                batch.insert(&key(index, number), part.to_vec());
            }
        }
    }
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::super::folder;
    use super::*;
    use highwater_platform::disk;

    fn purged_id() -> LogId {
        LogId::new(LeaderId { term: 0, node_id: RaftNodeId::default() }, 0)
    }

    async fn open_and_write(dir: &Path) -> Result<LogStore, LogStoreError> {
        let store = LogStore::open(dir)?;
        store.write_meta("purged index", PURGED, &purged_id()).await?;
        Ok(store)
    }

    /// Leaves the files of a process that was killed while sled made a snapshot. One is longer than the snapshot that
    /// replaces it.
    #[tokio::test]
    async fn a_snapshot_that_a_killed_start_left_half_made_is_no_snapshot() {
        let data = tempfile::tempdir().unwrap();
        drop(open_and_write(data.path()).await.unwrap());
        for round in 0..3 {
            let opened = open_and_write(data.path()).await;
            drop(opened.unwrap_or_else(|error| panic!("opened with a snapshot half made, {round}: {error}")));
            let names = disk::list(data.path()).unwrap().into_iter().map(|entry| entry.name);
            let made = names.filter(|name| name.starts_with("snap.")).max().expect("sled made one");
            for (name, length) in [("snap.FFFFFFFFFFFFFFFF".to_string(), 40), (made, 9_000)] {
                let half_made = data.path().join(format!("{name}.generating"));
                disk::write_atomic_unsynced(&half_made, &vec![1; length]).unwrap();
            }
        }
    }

    /// At the first start sled writes this file in two pieces, and the process dies between them.
    #[tokio::test]
    async fn a_configuration_that_a_killed_start_left_half_made_is_written_anew() {
        let data = tempfile::tempdir().unwrap();
        let conf = data.path().join(folder::SLED_CONFIGURATION);
        drop(open_and_write(data.path()).await.unwrap());
        folder::remove_half_made(data.path()).unwrap();
        let whole = disk::read_file(&conf).unwrap().expect("what is whole is left alone");
        for length in 0..whole.len() {
            disk::write_atomic_unsynced(&conf, &whole[..length]).unwrap();
            let store = LogStore::open(data.path()).unwrap_or_else(|error| panic!("{length} bytes: {error}"));
            assert_eq!(read_meta(&*store.reader.db, "purged index", PURGED).unwrap(), Some(purged_id()));
            drop(store);
            assert_eq!(disk::read_file(&conf).unwrap(), Some(whole.clone()), "{length} bytes");
        }
    }

    #[test]
    fn a_failed_write_is_noted_and_a_full_disk_is_not() {
        let data = tempfile::tempdir().unwrap();
        for passing in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            LogStoreError::from(sled::Error::Io(passing.into())).note_failed_write(data.path());
        }
        drop(LogStore::open(data.path()).unwrap());
        LogStoreError::from(sled::Error::Io(io::Error::other("the first"))).note_failed_write(data.path());
        LogStoreError::from(sled::Error::Io(io::Error::other("the second"))).note_failed_write(data.path());
        match LogStore::open(data.path()) {
            Err(LogStoreError::Lossy(why)) => assert_eq!(why, "the first"),
            other => panic!("{:?}", other.map(drop)),
        }
    }
}
