//! A small log folder with every kind of file: segments, indexes, snapshots, checkpoints and a journal.

use crate::batches::{abort_marker, sample};
use bytes::BufMut;
use highwater::ids::*;
use highwater::log::config::LogConfig;
use highwater::log::disk::folder::LogFolder;
use highwater::records::builder::BatchBuilder;
use highwater::records::validate::ValidBatches;
use std::fs;
use std::path::{Path, PathBuf};

pub const PARTITION: TopicPartition = TopicPartition { topic: TopicId(uuid::Uuid::from_u128(1)), partition: 0 };
pub const JOURNAL: &str = ".journal-1";
/// The position of the entries of the journal's first frame. Their checksum stands right before them.
pub const JOURNAL_ENTRIES_AT: usize = 4096 + 16;

pub const CONFIG: LogConfig = LogConfig {
    segment_bytes: 700,
    segment_ms: -1,
    segment_jitter_ms: 0,
    segment_index_bytes: 4096,
    preallocate: false,
    flush_messages: i64::MAX,
    flush_ms: i64::MAX,
    retention_bytes: -1,
    retention_ms: -1,
    ages_from_write: false,
    compact: true,
    delete: true,
    min_compaction_lag_ms: 0,
    max_compaction_lag_ms: i64::MAX,
    min_cleanable_dirty_ratio: 0.0,
    delete_retention_ms: 86_400_000,
    index_interval_bytes: 100,
    max_message_bytes: 1 << 20,
    log_append_time: false,
    producer_id_expiration_ms: i64::MAX,
    producers_max: 100_000,
    aborted_block_rows: 2_048,
};

#[derive(Clone)]
pub struct SampleFile {
    /// Relative to the log folder.
    pub path: PathBuf,
    pub bytes: Vec<u8>,
    pub exists: bool,
}

/// Returns the files of a closed log, followed by those that only a crash or a long history leaves.
pub fn files() -> Vec<SampleFile> {
    let root = tempfile::tempdir().expect("a folder");
    let (folder, log) = write_log(root.path());
    let file = |path: &Path, bytes: &[u8], exists| SampleFile {
        path: path.strip_prefix(root.path()).expect("a file of the folder").into(),
        bytes: bytes.into(),
        exists,
    };
    let entries = [&folder, &log].into_iter().flat_map(|path| fs::read_dir(path).expect("a folder"));
    let mut paths: Vec<_> =
        entries.map(|entry| entry.expect("an entry").path()).filter(|path| path.is_file()).collect();
    paths.sort();
    let mut files: Vec<_> = paths.iter().map(|path| file(path, &fs::read(path).expect("a file"), true)).collect();
    let segment = fs::read(log.join("00000000000000000000.log")).expect("the first segment");
    files.extend([
        file(&folder.join(JOURNAL), &journal(&segment[..100]), false),
        file(&log.join("compaction-swap"), b"0\nid 000000ab\nnew 0\nold 0\nend\n", false),
        file(&log.join("00000000000000000000.log.000000ab.tmp"), &segment, false),
        file(&log.join("compaction"), COMPACTION_STATE, false),
        file(&log.join("damage"), b"0\nfrom 4\nto 8\na flipped bit\n", false),
        file(&log.join("00000000000000000003.aborted"), &[1; 33], false),
    ]);
    files
}

const COMPACTION_STATE: &[u8] =
    b"0\nwaiting_tombstones 3 5000\ngaps_end 8\nclean_end 8\ndeletions_end 8\nremoved_tombstones_end 0\n";

/// Writes aborted transactions in several leader epochs. Returns the folder of all logs, and that of this log.
fn write_log(root: &Path) -> (PathBuf, PathBuf) {
    let folder = LogFolder::open(root, false).expect("an empty folder opens");
    let mut log = folder.log(PARTITION, "t", CONFIG).expect("a new log opens");
    for number in 0..5 {
        let (producer, epoch) = (ProducerId(number.into()), LeaderEpoch(number / 2));
        let builder = BatchBuilder::new().producer(producer, ProducerEpoch(0), 0).transactional();
        for batch in [sample(builder, 1_000 * i64::from(number)), abort_marker(producer)] {
            log.append_as_leader(&ValidBatches::from_broker(batch).expect("a valid batch"), epoch, 0)
                .expect("an append");
        }
    }
    folder.store_high_watermarks(&[(PARTITION, log.log_end())].into()).expect("a writable folder");
    log.close().expect("a writable folder");
    (folder.path().into(), log.folder().into())
}

/// Returns a journal with one append to the first segment. The broker's own journal has a random salt, with which an
/// input would not repeat its result.
fn journal(appended: &[u8]) -> Vec<u8> {
    let (lap, salt, mut entry) = (1, u64::MAX, vec![1]);
    entry.put_u128(PARTITION.topic.0.as_u128());
    // The partition, the segment's base offset, and the position.
    entry.put_bytes(0, 4 + 8 + 8);
    entry.put_u32(appended.len() as u32);
    entry.put_slice(appended);
    let mut file = b"HWJRNL01".to_vec();
    file.put_u64(lap);
    file.put_u64(salt);
    file.put_u32(crc32fast::hash(&file));
    file.resize(JOURNAL_ENTRIES_AT - 16, 0);
    file.put_u64(salt);
    file.put_u32(entry.len() as u32);
    file.put_u32(crc32fast::hash(&entry));
    [file, entry].concat()
}
