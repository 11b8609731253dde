//! The files beside the `.log` files, as entries of named fields: rows of an index, or the content of a small file.

use super::error::InspectError;
use super::file_kind::{FileKind, FileName};
use crate::damage::Damage;
use crate::disk::folder::high_watermarks;
use crate::disk::journal::entry::Entry as JournalEntry;
use crate::disk::journal::lap::{Frame, Lap};
use crate::partition::checkpoint::Content;
use crate::partition::compaction::state::CompactionState;
use crate::partition::compaction::swap::Swap;
use crate::partition::epochs::Epochs;
use crate::partition::producer_snapshot;
use crate::partition::producers::producer::{Producer, SentBatch};
use crate::partition::recovery_point::file::RecoveryPoint;
use crate::partition::transactions::aborted_file;
use crate::partition::transactions::types::AbortedTransaction;
use crate::segment::offset_index::OffsetIndexRow;
use crate::segment::table::Row;
use crate::segment::time_index::TimeIndexRow;
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use std::io;
use std::marker::PhantomData;
use std::path::Path;

/// Largest size of a file that is read as a whole. The node's own ones stay far below.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 20;
/// Rows of an index that are read at once.
const BLOCK_ROWS: u64 = 4096;
/// The first two bytes of a producer snapshot of Apache Kafka, its version. Highwater's begins with one byte.
const KAFKAS_SNAPSHOT: [u8; 2] = [0, 1];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    Number(i64),
    Text(String),
}

/// One row or line of a file.
pub type Entry = Vec<(&'static str, Field)>;

/// The entries of a file that is no segment. An index is read while the entries are taken.
pub fn entries(path: &Path, name: FileName) -> Result<Box<dyn Iterator<Item = io::Result<Entry>>>, InspectError> {
    let base = name.base.unwrap_or(Offset::ZERO);
    let failed = |source| InspectError::Io { path: path.to_path_buf(), source };
    match name.kind {
        FileKind::OffsetIndex => {
            let entry = move |row: OffsetIndexRow| {
                vec![number("offset", base.0 + i64::from(row.relative)), number("position", row.position.into())]
            };
            Ok(Box::new(IndexRows::open(path).map_err(failed)?.map(move |row| row.map(entry))))
        }
        FileKind::TimeIndex => {
            let entry = move |row: TimeIndexRow| {
                vec![number("timestamp", row.timestamp_ms), number("offset", base.0 + i64::from(row.relative))]
            };
            Ok(Box::new(IndexRows::open(path).map_err(failed)?.map(move |row| row.map(entry))))
        }
        kind => {
            let bytes = read_small(path)?;
            let damaged = |reason| InspectError::Damaged { path: path.to_path_buf(), reason };
            if is_kafkas_snapshot(kind, &bytes) {
                return Err(InspectError::OfKafka { path: path.to_path_buf() });
            }
            Ok(Box::new(decode(kind, &bytes).map_err(damaged)?.into_iter().map(Ok)))
        }
    }
}

/// Reads a file that is small unless it is no file of a log.
pub(super) fn read_small(path: &Path) -> Result<Vec<u8>, InspectError> {
    let failed = |source| InspectError::Io { path: path.to_path_buf(), source };
    let length = disk::len(path).map_err(failed)?;
    if length > SMALL_FILE_BYTES_MAX {
        let reason = format!("its {length} bytes are far more than a file of this name has");
        return Err(InspectError::Damaged { path: path.to_path_buf(), reason });
    }
    let bytes = disk::read_file(path).map_err(failed)?;
    bytes.ok_or_else(|| failed(io::ErrorKind::NotFound.into()))
}

pub(super) fn is_kafkas_snapshot(kind: FileKind, bytes: &[u8]) -> bool {
    kind == FileKind::ProducerSnapshot && bytes.starts_with(&KAFKAS_SNAPSHOT)
}

/// Decodes a small file. The error says what is wrong with it.
pub(super) fn decode(kind: FileKind, bytes: &[u8]) -> Result<Vec<Entry>, String> {
    let torn = || "it is torn, or not written by this program".to_string();
    Ok(match kind {
        FileKind::Epochs => {
            let epochs = Epochs::decode(bytes).map_err(|error| error.to_string())?;
            let entry = |(epoch, start): &(LeaderEpoch, Offset)| {
                vec![number("epoch", epoch.0.into()), number("start_offset", start.0)]
            };
            epochs.entries().iter().map(entry).collect()
        }
        FileKind::Checkpoint => {
            let Content { recovery_point, log_start, has_producers } = Content::decode(bytes).ok_or_else(torn)?;
            vec![vec![
                number("recovery_point", recovery_point.0),
                number("log_start", log_start.0),
                number("producers", has_producers.into()),
            ]]
        }
        FileKind::RecoveryPoint => {
            let RecoveryPoint { prefix, producers, .. } = RecoveryPoint::decode(bytes).ok_or_else(torn)?;
            vec![vec![
                number("segment", prefix.base.0),
                number("position", prefix.bytes as i64),
                number("offset", prefix.end.0),
                number("producers", producers.len() as i64),
            ]]
        }
        FileKind::Compaction => {
            let state = CompactionState::decode(bytes).ok_or_else(torn)?;
            vec![state.fields().map(|(name, offset)| number(name, offset.0)).into()]
        }
        FileKind::Swap => {
            let Swap { id, new, old } = Swap::decode(bytes).ok_or_else(torn)?;
            let entry = |segments, base: &Offset| {
                vec![text("id", format!("{id:08x}")), text("segments", segments), number("base_offset", base.0)]
            };
            let new = new.iter().map(|base| entry("new".to_string(), base));
            new.chain(old.iter().map(|base| entry("old".to_string(), base))).collect()
        }
        FileKind::DamageNote => {
            let Damage { from, to, reason, .. } = Damage::decode(bytes).ok_or_else(torn)?;
            vec![vec![number("from", from.0), number("to", to.0), text("reason", reason)]]
        }
        FileKind::HighWatermarks => {
            let marks = high_watermarks::decode(bytes).ok_or_else(torn)?;
            let entry = |(id, mark): (TopicPartition, Offset)| {
                vec![
                    text("topic_id", id.topic.to_string()),
                    number("partition", id.partition.into()),
                    number("high_watermark", mark.0),
                ]
            };
            marks.into_iter().map(entry).collect()
        }
        FileKind::ProducerSnapshot => {
            let producers = producer_snapshot::decode(bytes).map_err(|error| error.to_string())?;
            let aborted = producers.aborted.iter().flat_map(|index| &index.recent).map(aborted_entry);
            producers.iter().flat_map(|(id, producer)| producer_entries(id, &producer)).chain(aborted).collect()
        }
        FileKind::AbortedTransactions => {
            aborted_file::decode(bytes).ok_or_else(torn)?.1.iter().map(aborted_entry).collect()
        }
        FileKind::Journal => journal_entries(bytes).ok_or("bytes have changed after they were synced")?,
        FileKind::Segment | FileKind::OffsetIndex | FileKind::TimeIndex => {
            unreachable!("segments and indexes are never read as a whole")
        }
    })
}

/// Returns `None` if the file is damaged.
fn journal_entries(bytes: &[u8]) -> Option<Vec<Entry>> {
    let of = |action: &str, log: TopicPartition| {
        let topic = text("topic_id", log.topic.to_string());
        vec![text("action", action.to_string()), topic, number("partition", log.partition.into())]
    };
    let mut entries = Vec::new();
    for frame in Some(Lap::parse(bytes, &[])).filter(|lap| !lap.is_damaged)?.frames {
        let Frame::Intact(frame) = frame else { return None };
        let mut rest = &frame[..];
        while !rest.is_empty() {
            entries.push(match JournalEntry::decode(&mut rest)? {
                JournalEntry::Release(log) => of("release", log),
                JournalEntry::Append { segment, position, bytes } => {
                    let (position, size) = (i64::try_from(position).ok()?, i64::try_from(bytes.len()).ok()?);
                    let place = [number("segment", segment.base.0), number("position", position), number("size", size)];
                    of("append", segment.log).into_iter().chain(place).collect()
                }
            });
        }
    }
    Some(entries)
}

/// Returns an entry for each batch that the snapshot remembers, or one alone.
fn producer_entries(id: ProducerId, producer: &Producer) -> Vec<Entry> {
    let of_batch = |batch: Option<&SentBatch>| {
        let of = |number: fn(&SentBatch) -> i64| batch.map_or(-1, number);
        vec![
            number("producer_id", id.0),
            number("producer_epoch", producer.epoch.0.into()),
            number("last_seen_ms", producer.seen_ms),
            number("open_transaction_offset", producer.open_transaction.map_or(-1, |offset| offset.0)),
            number("first_sequence", of(|batch| batch.first_sequence.into())),
            number("last_sequence", of(|batch| batch.last_sequence.into())),
            number("base_offset", of(|batch| batch.base_offset.0)),
            number("last_offset", of(|batch| batch.last_offset.0)),
        ]
    };
    match producer.batches() {
        [] => vec![of_batch(None)],
        batches => batches.iter().map(|batch| of_batch(Some(batch))).collect(),
    }
}

fn aborted_entry(row: &AbortedTransaction) -> Entry {
    vec![
        number("aborted_producer_id", row.producer.0),
        number("first_offset", row.first_offset.0),
        number("marker_offset", row.marker_offset.0),
    ]
}

fn number(name: &'static str, value: i64) -> (&'static str, Field) {
    (name, Field::Number(value))
}

fn text(name: &'static str, value: String) -> (&'static str, Field) {
    (name, Field::Text(value))
}

/// The rows of an index file, read block by block. A row that a crash has cut off does not count.
pub(super) struct IndexRows<R> {
    file: File,
    /// Rows of the file that were not read yet.
    unread: std::ops::Range<u64>,
    block: Vec<u8>,
    /// Where the next row begins in the block.
    at: usize,
    row: PhantomData<R>,
}

impl<R: Row> IndexRows<R> {
    pub(crate) fn open(path: &Path) -> io::Result<IndexRows<R>> {
        let file = File::open_to_read(path)?;
        let rows = file.len()? / R::BYTES as u64;
        Ok(IndexRows { file, unread: 0..rows, block: Vec::new(), at: 0, row: PhantomData })
    }
}

impl<R: Row> Iterator for IndexRows<R> {
    type Item = io::Result<R>;

    fn next(&mut self) -> Option<io::Result<R>> {
        if self.at == self.block.len() {
            let count = (self.unread.end - self.unread.start).min(BLOCK_ROWS);
            if count == 0 {
                return None;
            }
            match self.file.read_vec_at(count as usize * R::BYTES, self.unread.start * R::BYTES as u64) {
                // The file may have been cut meanwhile.
                Ok(bytes) if bytes.len() < count as usize * R::BYTES => self.unread = 0..0,
                Ok(bytes) => {
                    self.unread.start += count;
                    (self.block, self.at) = (bytes, 0);
                }
                Err(error) => {
                    self.unread = 0..0;
                    return Some(Err(error));
                }
            }
        }
        let row = self.block.get(self.at..self.at + R::BYTES)?;
        self.at += R::BYTES;
        Some(Ok(R::decode(row)))
    }
}
