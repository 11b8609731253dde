//! The log store and the state machine against openraft's own suite, and against the disk.
#![allow(clippy::disallowed_methods, reason = "looks at the folder from outside")]

use super::applied_times::AppliedTimes;
use super::key_value::{KeyValueStore, Pairs, WriteBatch};
use super::log_reader::{LogReader, key};
use super::log_store::{LogStore, LogStoreError};
use super::reserve::Reserve;
use super::sled_store::{SledStore, SyncFile};
use super::snapshot_body::SnapshotBody;
use super::state_machine::StateMachine;
use super::types::*;
use crate::command::Command;
use crate::publisher::Publisher;
use highwater_ids::*;
use highwater_platform::clock;
use highwater_platform::disk::File;
use highwater_platform::disk::faults::{self, Fault, Operation};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StorageError};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;

struct Builder;

fn open(folder: &Path, publisher: Arc<Publisher>) -> StateMachine {
    let times = Arc::new(AppliedTimes::open(folder, RaftIndex(0)));
    StateMachine::open(folder, Reserve::none(folder), publisher, times).unwrap()
}

fn machine(folder: &Path) -> StateMachine {
    open(folder, Arc::new(Publisher::new()))
}

impl StoreBuilder<RaftTypes, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<RaftTypes>> {
        let folder = tempfile::tempdir().unwrap();
        let log = LogStore::open(folder.path()).unwrap();
        let machine = machine(folder.path());
        Ok((folder, log, machine))
    }
}

#[tokio::test]
async fn openrafts_own_suite() {
    Suite::test_all(Builder).await.unwrap();
}

async fn apply(machine: &mut StateMachine, entries: impl IntoIterator<Item = Entry>) {
    let entries = Vec::from_iter(entries.into_iter().map(|entry| Ok((entry, None))));
    machine.apply(futures::stream::iter(entries)).await.unwrap();
}

fn log_id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: RaftNodeId::from(1) }, index)
}

/// An entry whose command takes about `bytes`.
fn entry(index: u64, bytes: usize) -> Entry {
    let name = (0..bytes).map(|at| char::from(b'a' + ((at as u64 * 7 + index) % 26) as u8)).collect();
    Entry {
        log_id: log_id(index),
        payload: EntryPayload::Normal(Command::FinalizeFeature { name, level: (index % 100) as i16 }),
    }
}

fn blobs(folder: &Path) -> usize {
    std::fs::read_dir(folder.join("blobs")).map_or(0, |found| found.count())
}

#[tokio::test]
async fn everything_is_there_after_reopening() {
    let folder = tempfile::tempdir().unwrap();
    let vote = Vote::new(3, RaftNodeId::from(2));
    {
        let mut log = LogStore::open(folder.path()).unwrap();
        log.save_vote(&vote).await.unwrap();
        let sizes = [0, 1, 3_900, 4_000, 4_100, 8_000, 100_000, COMMAND_BYTES_MAX - 100];
        log.blocking_append((0..).zip(sizes).map(|(index, bytes)| entry(index, bytes))).await.unwrap();
        log.blocking_append((8..20).map(|index| entry(index, 10))).await.unwrap();
        log.save_committed(Some(log_id(12))).await.unwrap();
        log.truncate_after(Some(log_id(14))).await.unwrap();
        log.blocking_append([entry(15, 5_000)]).await.unwrap();
        log.purge(log_id(2)).await.unwrap();
    }
    let mut log = LogStore::open(folder.path()).unwrap();
    assert_eq!(log.reader().read_vote().await.unwrap(), Some(vote));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(12)));
    let state = log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(2)), Some(log_id(15))));
    let entries = log.reader().try_get_log_entries(0..).await.unwrap();
    assert_eq!(entries.iter().map(|e| e.log_id.index).collect::<Vec<_>>(), (3..=15).collect::<Vec<_>>());
    assert!(entries[4] == entry(7, COMMAND_BYTES_MAX - 100), "the largest came back whole");
    assert!(entries[12] == entry(15, 5_000), "the one after the truncation is there");
}

#[tokio::test]
async fn the_committed_index_never_points_beyond_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    log.blocking_append([entry(0, 1), entry(1, 1)]).await.unwrap();
    log.save_committed(Some(log_id(5))).await.unwrap();
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1)));
}

#[tokio::test]
async fn large_entries_make_no_files_that_nobody_syncs() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    for round in 0..8 {
        let batch = (round * 5..round * 5 + 5).map(|index| entry(index, COMMAND_BYTES_MAX - 100));
        log.blocking_append(batch).await.unwrap();
    }
    log.truncate_after(Some(log_id(29))).await.unwrap();
    log.purge(log_id(20)).await.unwrap();
    log.blocking_append((30..50).map(|index| entry(index, 50_000))).await.unwrap();
    assert_eq!(blobs(folder.path()), 0);
    drop(log);
    let log = LogStore::open(folder.path()).unwrap();
    assert_eq!(log.reader().try_get_log_entries(..).await.unwrap().len(), 29);
    assert_eq!(blobs(folder.path()), 0);
}

#[tokio::test]
async fn one_append_is_bounded_by_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    log.blocking_append((0..20).map(|index| entry(index, COMMAND_BYTES_MAX - 100))).await.unwrap();
    let first = log.reader().limited_get_log_entries(0, 20).await.unwrap();
    assert_eq!(first.len(), 4, "four of 256 KiB are just below 1 MiB");
    let size: u64 = first.iter().map(|e| encoded_size(e).unwrap()).sum();
    assert!(size <= APPEND_BYTES_MAX as u64);
    assert_eq!(log.reader().limited_get_log_entries(19, 20).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_damaged_log_is_an_error_not_a_shorter_log() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    log.blocking_append((0..3).map(|index| entry(index, 10_000))).await.unwrap();
    drop(log);
    let damage = |change: &dyn Fn(&sled::Db)| {
        let deadline = clock::now() + Duration::from_secs(10);
        let db = loop {
            // The lock is released when the disk's thread has ended.
            match sled::Config::new().path(folder.path()).segment_size(1 << 20).open() {
                Ok(db) => break db,
                Err(e) => assert!(clock::now() < deadline, "{e}"),
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        change(&db);
        db.flush().unwrap();
    };
    let part = |index: u64, part: u16| [&b"e"[..], &index.to_be_bytes(), &part.to_be_bytes()].concat();
    damage(&|db| {
        db.remove(part(1, 1)).unwrap().unwrap();
    });
    let log = LogStore::open(folder.path()).unwrap();
    assert_eq!(log.reader().try_get_log_entries(0..1).await.unwrap().len(), 1);
    assert!(log.reader().try_get_log_entries(0..3).await.is_err(), "a part is missing");
    drop(log);
    damage(&|db| {
        db.insert(b"mpurged", &[7u8][..]).unwrap();
    });
    assert!(matches!(LogStore::open(folder.path()), Err(LogStoreError::Meta { .. })));
}

/// A store that loses keys in the middle of a read, once it has returned the first part of entry 1.
struct CutWhileRead {
    db: Arc<dyn KeyValueStore>,
    lost: Vec<[u8; 11]>,
    is_cut: AtomicBool,
}

impl CutWhileRead {
    fn has(&self, key: &[u8]) -> bool {
        !self.is_cut.load(Ordering::Relaxed) || self.lost.iter().all(|lost| lost != key)
    }
}

impl KeyValueStore for CutWhileRead {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, LogStoreError> {
        Ok(self.db.get(key)?.filter(|_| self.has(key)))
    }

    fn range(&self, keys: std::ops::Range<&[u8]>) -> Pairs<'_> {
        Box::new(self.db.range(keys).filter(|pair| {
            let (found, _) = pair.as_ref().unwrap();
            let has = self.has(found);
            self.is_cut.fetch_or(*found == key(1, 0), Ordering::Relaxed);
            has
        }))
    }

    fn write(&self, batch: WriteBatch) -> Result<(), LogStoreError> {
        self.db.write(batch)
    }

    fn keep_space(&self) {}
}

#[tokio::test]
async fn a_truncation_during_a_read_for_a_follower_is_no_damage() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    log.blocking_append((0..3).map(|index| entry(index, 5_000))).await.unwrap();
    let read_losing = async |lost: Vec<[u8; 11]>| {
        let db = Arc::new(CutWhileRead { db: log.reader().db, lost, is_cut: AtomicBool::new(false) });
        LogReader { db, ..log.reader() }.limited_get_log_entries(0, 3).await
    };
    assert_eq!(read_losing(Vec::new()).await.unwrap().len(), 3);
    assert!(read_losing(vec![key(1, 0), key(1, 1), key(2, 0), key(2, 1)]).await.unwrap().is_empty());
    assert!(read_losing(vec![key(1, 1)]).await.is_err(), "the end of the log is there, so this is damage");
}

#[tokio::test]
async fn the_state_machine_returns_to_its_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = machine(folder.path());
    apply(&mut first, (1..=3).map(|index| entry(index, 5))).await;
    let mut builder = first.get_snapshot_builder().await;
    apply(&mut first, [entry(4, 5)]).await;
    let snapshot = builder.build_snapshot().await.unwrap();
    assert_eq!(snapshot.meta.last_log_id, Some(log_id(3)), "as it was when the builder was made");
    drop(first);

    let publisher = Arc::new(Publisher::new());
    let mut updates = publisher.subscribe();
    let mut second = open(folder.path(), publisher.clone());
    assert_eq!(second.applied_state().await.unwrap().0, Some(log_id(3)));
    assert!(updates.try_recv().unwrap().resync, "a snapshot tells no events");
    assert_eq!(publisher.image().features.len(), 3);
    assert!(publisher.events_since(RaftIndex(0)).is_err(), "what led to a snapshot is gone");

    apply(&mut second, [entry(4, 5)]).await;
    let update = updates.try_recv().unwrap();
    assert_eq!((update.events.len(), update.resync, update.image.index), (1, false, RaftIndex(4)));
    assert_eq!(publisher.events_since(RaftIndex(3)).map(|e| e.len()), Ok(1));
}

const SEGMENT_BYTES: u64 = 1 << 20;

/// A segment in sled's file, as its header describes it.
#[derive(Clone, Copy, Default)]
struct SledSegment {
    file_offset: u64,
    log_offset: i64,
    /// The log was stable up to here when the segment began.
    stable: i64,
}

impl SledSegment {
    fn list(db: &File) -> Vec<SledSegment> {
        let read = |file_offset: u64| {
            let mut header = [0; 20];
            db.read_at(&mut header, file_offset).ok().filter(|count| *count == 20)?;
            let number = |at: usize| i64::from_le_bytes(header[at..at + 8].try_into().unwrap()) ^ i64::MAX;
            let is_whole = header[..4] == (crc32fast::hash(&header[4..]) ^ u32::MAX).to_le_bytes();
            is_whole.then(|| SledSegment { file_offset, log_offset: number(4), stable: number(12) })
        };
        (0..db.len().unwrap()).step_by(SEGMENT_BYTES as usize).filter_map(read).collect()
    }

    fn content(self, db: &File) -> Vec<u8> {
        let mut bytes = vec![0; SEGMENT_BYTES as usize];
        let count = db.read_at(&mut bytes, self.file_offset).unwrap();
        bytes.truncate(count);
        bytes
    }
}

/// Returns a sync that fails if a header calls a segment whole although sled has written to it since the last sync.
fn checking_sync(syncs: Arc<AtomicUsize>) -> SyncFile {
    let (mut synced, mut synced_content) = (SledSegment::default(), Vec::new());
    Box::new(move |db| {
        let segments = SledSegment::list(db);
        let stable = segments.iter().map(|segment| segment.stable).fold(0, i64::max);
        let is_unchanged = synced.content(db) == synced_content;
        let durable = synced.log_offset + i64::from(is_unchanged) * SEGMENT_BYTES as i64;
        // Everything before the segment that `stable` is in has to be durable.
        if stable - stable % SEGMENT_BYTES as i64 > durable {
            return Err(std::io::Error::other(format!("stable to {stable}, and durable to {durable} at least")));
        }
        synced = segments.into_iter().max_by_key(|segment| segment.log_offset).unwrap_or_default();
        synced_content = synced.content(db);
        syncs.fetch_add(1, Ordering::Relaxed);
        db.sync_data()
    })
}

/// An opening after a power cut relies on this: see `sled_store`.
#[tokio::test]
async fn no_segment_header_covers_a_segment_that_is_not_durable() {
    let (folder, syncs) = (tempfile::tempdir().unwrap(), Arc::new(AtomicUsize::new(0)));
    let sync = checking_sync(syncs.clone());
    let mut log = LogStore::open_with(folder.path(), Reserve::none(folder.path()), sync).unwrap();
    // A follower catches up, a snapshot is taken, and the log goes on while it is purged.
    for from in (0..11_000).step_by(1_000) {
        log.blocking_append((from..from + 1_000).map(|index| entry(index, 400))).await.unwrap();
        log.save_committed(Some(log_id(from))).await.unwrap();
    }
    log.purge(log_id(10_000)).await.unwrap();
    for index in 11_000..11_500 {
        log.blocking_append([entry(index, 400)]).await.unwrap();
    }
    // A single scan of all these entries would make sled write several segments.
    let large = entry(0, COMMAND_BYTES_MAX - 100);
    log.blocking_append((11_500..11_700).map(|index| Entry { log_id: log_id(index), ..large.clone() })).await.unwrap();
    log.truncate_after(Some(log_id(11_199))).await.unwrap();
    assert_eq!(log.reader().last_log_id().unwrap(), Some(log_id(11_199)));
    log.blocking_append((11_200..11_300).map(|index| entry(index, 400))).await.unwrap();
    assert!(syncs.load(Ordering::Relaxed) > 500);
}

/// sled closes a segment that a flush fills to within 32 bytes. The next batch first writes the header of the next
/// segment alone, so the headers after that cover the closed segment.
#[test]
fn a_segment_that_is_full_at_a_sync_gets_no_later_write() {
    let has_filled_a_segment = |attempt: usize| {
        let folder = tempfile::tempdir().unwrap();
        let store =
            SledStore::open(folder.path(), Reserve::none(folder.path()), checking_sync(Arc::default())).unwrap();
        let (db, mut keys) = (File::open(&folder.path().join("db")).unwrap(), 0_u32..);
        let mut write = |count: usize, value_bytes: usize| {
            let changes = keys.by_ref().take(count).map(|key| (key.to_be_bytes().to_vec(), Some(vec![7; value_bytes])));
            store.write(WriteBatch { changes: changes.collect(), bytes: 0 }).unwrap();
        };
        while let Some(left @ 1..) = SEGMENT_BYTES.checked_sub(db.len().unwrap()) {
            write(1, (left as usize / 50).clamp(attempt, 4_000));
        }
        let is_full = db.len().unwrap() == SEGMENT_BYTES;
        write(500, 4_000);
        is_full && SledSegment::list(&db).iter().any(|segment| segment.stable == SEGMENT_BYTES as i64 + 19)
    };
    assert!((1..100).any(has_filled_a_segment));
}

/// The first sync covers the pages that sled has merged. Votes and entries do not pay for it.
#[test]
fn only_a_removal_has_a_sync_before_it() {
    const VALUE: &[u8] = b"a value of the batch";
    for (removals, expected) in [(0, vec![true]), (1, vec![false, true])] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("db");
        let (report, has_batch_at_sync) = std::sync::mpsc::channel();
        let sync = move |_: &File| {
            report.send(std::fs::read(&path)?.windows(VALUE.len()).any(|bytes| bytes == VALUE)).unwrap();
            Ok(())
        };
        let store = SledStore::open(folder.path(), Reserve::none(folder.path()), Box::new(sync)).unwrap();
        let mut batch = WriteBatch::default();
        (1..20).for_each(|key| batch.insert(&[key], VALUE.to_vec()));
        (0..removals).for_each(|key| batch.remove(vec![key]));
        store.write(batch).unwrap();
        assert_eq!(has_batch_at_sync.try_iter().collect::<Vec<_>>(), expected, "{removals} removals");
    }
}

#[tokio::test]
async fn a_purge_waits_until_the_received_snapshot_is_on_disk() {
    let (of_leader, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut leader = machine(of_leader.path());
    apply(&mut leader, (1..=5).map(|index| entry(index, 10))).await;
    let snapshot = leader.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let mut follower = machine(folder.path());
    let mut log = LogStore::open(folder.path()).unwrap().purging_behind(follower.stored_end());

    assert!(futures::poll!(std::pin::pin!(log.purge(log_id(5)))).is_pending());
    // The writer works in order, so it would have stored the purge before this vote.
    log.save_vote(&Vote::new(1, RaftNodeId::from(1))).await.unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, None);

    let (purged, installed) =
        tokio::join!(log.purge(log_id(5)), follower.install_snapshot(&snapshot.meta, snapshot.snapshot));
    purged.and(installed).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, Some(log_id(5)));

    let empty = SnapshotBody::Received { bytes: Vec::new(), _lease: None };
    let (purged, installed) = tokio::join!(log.purge(log_id(9)), follower.install_snapshot(&snapshot.meta, empty));
    assert!(purged.is_err() && installed.is_err(), "an empty snapshot cannot be decoded");
}

#[tokio::test]
async fn a_snapshot_needs_no_new_file_at_first_and_then_waits_for_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut machine = machine(folder.path());
    let fault = Fault { operation: Operation::Create, kind: std::io::ErrorKind::QuotaExceeded, bytes_left: 0 };
    let shortage = faults::arm(folder.path(), fault);
    apply(&mut machine, [entry(1, 100_000)]).await;
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    apply(&mut machine, [entry(2, 10)]).await;
    let mut builder = machine.get_snapshot_builder().await;
    let mut building = std::pin::pin!(builder.build_snapshot());
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut building).await.is_err());
    assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta.last_log_id, Some(log_id(1)));
    drop(shortage);
    assert_eq!(building.await.unwrap().meta.last_log_id, Some(log_id(2)));
}

#[test]
fn a_rebuild_shortens_the_file_and_may_end_at_any_step() {
    for steps in 0.. {
        let folder = tempfile::tempdir().unwrap();
        let open = || SledStore::open(folder.path(), Reserve::none(folder.path()), Box::new(|_| Ok(()))).unwrap();
        let write = |store: &SledStore, keys: std::ops::Range<u16>, value: Option<Vec<u8>>| {
            let changes = keys.map(|key| (key.to_be_bytes().to_vec(), value.clone())).collect();
            store.write(WriteBatch { changes, bytes: 0 }).unwrap();
        };
        let file_bytes = || std::fs::metadata(folder.path().join("db")).unwrap().len();
        write(&open(), 0..1_100, Some(vec![7; 4_000]));
        // sled writes an index of its file when it opens it again.
        let store = open();
        write(&store, 0..1_090, None);
        assert!(file_bytes() > 4 << 20);
        let end = faults::end_after(folder.path(), steps);
        let is_complete = store.shrink().is_ok();
        drop(end);
        if is_complete {
            write(&store, 0..1, Some(vec![7; 4_000]));
        }
        drop(store);
        let store = open();
        let values = Vec::from_iter(store.range(&[0][..]..&[255][..]).map(|pair| pair.unwrap().1));
        assert!(values == vec![vec![7; 4_000]; 10 + usize::from(is_complete)], "after {steps} steps");
        if is_complete {
            assert!(steps >= 3 && file_bytes() <= 2 << 20, "{steps} steps, {} bytes", file_bytes());
            return;
        }
    }
}
