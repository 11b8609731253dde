//! The store of the Raft log in a simulation, where sled cannot run: a map in memory, and a file of all its batches.
//!
//! It treats a full disk and a failed sync as `sled_store` does. A build that cannot simulate has none of this code.

use super::folder;
use super::key_value::{KeyValueStore, Pairs, WriteBatch};
use super::log_error::LogStoreError;
use super::pair_map::PairMap;
use super::reserve::Reserve;
use super::sled_store::SyncFile;
use highwater_platform::disk::{self, File};
use highwater_platform::simulated;
use parking_lot::Mutex;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Blocks allocated behind the end of the file, so that a write succeeds even if others have just filled the disk.
const AHEAD_BYTES: u64 = 2 << 20;

type Changes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

pub(super) struct SimulatedStore {
    dir: PathBuf,
    map: PairMap,
    /// Each batch is its changes and their CRC-32, in bincode.
    file: File,
    sync: Mutex<SyncFile>,
    reserve: Arc<Reserve>,
}

impl SimulatedStore {
    pub(super) fn open(dir: &Path, reserve: Arc<Reserve>, sync: SyncFile) -> Result<SimulatedStore, LogStoreError> {
        folder::create(dir)?;
        if let Some(why) = folder::noted_loss(dir)? {
            return Err(LogStoreError::Lossy(why));
        }
        let file = File::open_or_create(&dir.join("db"))?;
        let bytes = disk::read_file(&dir.join("db"))?.unwrap_or_default();
        let store = SimulatedStore { dir: dir.into(), map: PairMap::default(), file, sync: Mutex::new(sync), reserve };
        let mut rest = &bytes[..];
        while let Some((changes, after)) = decode(rest) {
            store.apply(changes);
            rest = after;
        }
        // A torn batch goes. A killed process may have left the others in the page cache.
        let cut = store.file.set_len((bytes.len() - rest.len()) as u64);
        let synced = cut.and_then(|()| folder::sync_inherited(dir, &store.file)).and_then(|()| disk::sync_dir(dir));
        synced.inspect_err(|error| folder::note_loss(dir, &error.to_string()))?;
        store.file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
        Ok(store)
    }

    fn apply(&self, changes: Changes) {
        self.map.apply(changes.into_iter().map(|(key, value)| (key.into(), value.map(Into::into))));
    }

    fn append(&self, changes: &Changes) -> io::Result<()> {
        let encoded = bincode::serialize(changes).map_err(io::Error::other)?;
        let batch = bincode::serialize(&(&encoded, crc32fast::hash(&encoded))).map_err(io::Error::other)?;
        self.reserve.make_room(batch.len() as u64);
        self.file.write_at(&batch, self.file.len()?)
    }
}

/// Returns the first batch and the bytes behind it, unless it is torn.
fn decode(bytes: &[u8]) -> Option<(Changes, &[u8])> {
    let batch: (&[u8], u32) = bincode::deserialize(bytes).ok()?;
    let (encoded, crc) = batch;
    let rest = &bytes[bincode::serialized_size(&batch).ok()? as usize..];
    (crc32fast::hash(encoded) == crc).then_some((bincode::deserialize(encoded).ok()?, rest))
}

impl KeyValueStore for SimulatedStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, LogStoreError> {
        Ok(self.map.get(key))
    }

    fn range(&self, keys: Range<&[u8]>) -> Pairs<'_> {
        self.map.range(keys)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), LogStoreError> {
        self.append(&batch.changes).map_err(|error| LogStoreError::Io(error).note_failed_write(&self.dir))?;
        // Readers see a batch before it is durable, as in sled.
        self.apply(batch.changes);
        simulated::let_others_run();
        let synced = (self.sync.lock())(&self.file);
        Ok(synced.inspect_err(|error| folder::note_loss(&self.dir, &error.to_string()))?)
    }

    fn keep_space(&self) {
        self.reserve.adjust();
        self.file.allocate_ahead(AHEAD_BYTES / 2, AHEAD_BYTES);
    }
}
