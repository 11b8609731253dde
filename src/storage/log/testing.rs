//! Batches and logs for this crate's tests.

use super::config::LogConfig;
use super::disk::folder::LogFolder;
use super::partition::compaction::error::CompactionError;
use super::partition::log::PartitionLog;
use bytes::Bytes;
use highwater_ids::*;
use highwater_records::batch::{BatchAt, BatchHeader, compute_crc};
use highwater_records::builder::BatchBuilder;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use tempfile::TempDir;
use uuid::Uuid;

pub(super) fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 30,
        segment_ms: -1,
        segment_jitter_ms: 0,
        segment_index_bytes: 10 << 20,
        preallocate: false,
        flush_messages: i64::MAX,
        flush_ms: i64::MAX,
        retention_bytes: -1,
        retention_ms: -1,
        ages_from_write: false,
        compact: false,
        delete: true,
        min_compaction_lag_ms: 0,
        max_compaction_lag_ms: i64::MAX,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 86_400_000,
        index_interval_bytes: 4096,
        max_message_bytes: 1 << 24,
        log_append_time: false,
        producer_id_expiration_ms: 86_400_000,
        producers_max: 100_000,
        // Few, so that small logs have such files too.
        aborted_block_rows: 3,
    }
}

/// Opens a log directory in a new temporary one. `clean` says that the last stop was clean.
pub(super) fn new_folder(clean: bool) -> (TempDir, LogFolder) {
    let data = tempfile::tempdir().unwrap();
    let folder = LogFolder::open(data.path(), clean).unwrap();
    (data, folder)
}

/// The log of the one partition that most tests use.
pub(super) fn open(folder: &LogFolder, config: LogConfig) -> PartitionLog {
    folder.log(TopicPartition::new(TopicId(Uuid::from_u128(1)), 0), "t", config).unwrap()
}

/// An uncompressed batch with records of one value.
#[derive(Clone)]
pub(super) struct Batch {
    base: i64,
    epoch: i32,
    records: i32,
    first_ms: i64,
    step_ms: i64,
    value: Vec<u8>,
    producer: (i64, i16, i32),
    attributes: i16,
}

impl Batch {
    pub(crate) fn at(base: i64) -> Batch {
        Batch {
            base,
            epoch: 0,
            records: 1,
            first_ms: 1000,
            step_ms: 1,
            value: b"value".to_vec(),
            producer: (-1, -1, -1),
            attributes: 0,
        }
    }
    pub(crate) fn epoch(self, epoch: i32) -> Batch {
        Batch { epoch, ..self }
    }
    pub(crate) fn records(self, records: i32) -> Batch {
        Batch { records, ..self }
    }
    pub(crate) fn timestamps(self, first_ms: i64, step_ms: i64) -> Batch {
        Batch { first_ms, step_ms, ..self }
    }
    pub(crate) fn value(self, value: Vec<u8>) -> Batch {
        Batch { value, ..self }
    }
    pub(crate) fn producer(self, id: i64, epoch: i16, sequence: i32) -> Batch {
        Batch { producer: (id, epoch, sequence), ..self }
    }
    pub(crate) fn transactional(self) -> Batch {
        Batch { attributes: self.attributes | 0x10, ..self }
    }
    pub(crate) fn append_time(self) -> Batch {
        Batch { attributes: self.attributes | 8, ..self }
    }
    pub(crate) fn control(self) -> Batch {
        Batch { attributes: self.attributes | 0x20, ..self }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut records = Vec::new();
        for i in 0..i64::from(self.records) {
            let mut record = vec![0];
            varint(&mut record, i * self.step_ms);
            varint(&mut record, i);
            varint(&mut record, -1);
            varint(&mut record, self.value.len() as i64);
            record.extend_from_slice(&self.value);
            varint(&mut record, 0);
            varint(&mut records, record.len() as i64);
            records.extend(record);
        }
        let mut covered = Vec::new();
        covered.extend_from_slice(&self.attributes.to_be_bytes());
        covered.extend_from_slice(&(self.records - 1).to_be_bytes());
        covered.extend_from_slice(&self.first_ms.to_be_bytes());
        covered.extend_from_slice(&(self.first_ms + i64::from(self.records - 1) * self.step_ms).to_be_bytes());
        covered.extend_from_slice(&self.producer.0.to_be_bytes());
        covered.extend_from_slice(&self.producer.1.to_be_bytes());
        covered.extend_from_slice(&self.producer.2.to_be_bytes());
        covered.extend_from_slice(&self.records.to_be_bytes());
        covered.extend(records);
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &covered) as u32;
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&self.base.to_be_bytes());
        bytes.extend_from_slice(&(covered.len() as i32 + 9).to_be_bytes());
        bytes.extend_from_slice(&self.epoch.to_be_bytes());
        bytes.push(2);
        bytes.extend_from_slice(&crc.to_be_bytes());
        bytes.extend(covered);
        bytes
    }
}

fn varint(into: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        into.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    into.push(rest as u8);
}

/// Returns the result that validation would have for these bytes, which are whole batches one after the other.
pub(super) fn valid(bytes: Vec<u8>) -> ValidBatches {
    ValidBatches { batches: batches_in(&bytes), bytes: Bytes::from(bytes) }
}

/// The batches in bytes that hold nothing else.
pub(super) fn batches_in(bytes: &[u8]) -> Vec<BatchAt> {
    let mut batches = Vec::new();
    let mut position = 0;
    while position < bytes.len() {
        let header = BatchHeader::parse(&bytes[position..]).unwrap();
        let size = header.batch_length as usize + 12;
        assert!(position + size <= bytes.len(), "a partial batch");
        batches.push(BatchAt { header, position, size });
        position += size;
    }
    batches
}

/// Returns a batch of records with these keys and values, as a client sends it. No value makes a tombstone.
pub(super) fn keyed(builder: BatchBuilder, records: &[(&str, Option<&str>)]) -> ValidBatches {
    let mut builder = builder;
    for (key, value) in records {
        builder.append(1_000, Some(key.as_bytes()), value.map(str::as_bytes), &[("h", None), ("h", Some(b"x"))]);
    }
    valid(builder.build().unwrap().to_vec())
}

/// Makes everything durable that the log holds now.
pub(super) fn flush(log: &mut PartitionLog) {
    log.flush_now().unwrap();
}

/// Moves the recovery point to the log's end, unless the active segment is empty.
pub(super) fn store_recovery_point(log: &mut PartitionLog) {
    let Some(point) = log.begin_recovery_point().unwrap() else { return };
    if let Some(task) = log.begin_journaled_flush().or_else(|| log.begin_flush()) {
        log.end_flush(&task, &task.sync());
    }
    assert!(log.confirms(&point));
    point.write().unwrap();
    log.publish_recovery_point(&point).unwrap();
}

/// Compacts all closed segments, with memory for `keys_max` keys. Returns the number of swaps; `None` if nothing was
/// dirty.
pub(super) fn compact(log: &mut PartitionLog, now_ms: i64, keys_max: usize) -> Result<Option<usize>, CompactionError> {
    let Some(compactable) = log.compactable(log.log_end()) else { return Ok(None) };
    // Some slots of the map always stay free.
    let map_bytes = (keys_max + keys_max / 9 + 1) * 24;
    let mut pace = |_| true;
    let Some(mut pass) = compactable.begin_pass(now_ms, map_bytes, Offset(i64::MAX), &mut pace)? else {
        return Ok(None);
    };
    let mut swaps = 0;
    while let Some(rewritten) = pass.rewrite_next(&mut pace)? {
        assert!(log.swap_compacted(rewritten)?, "nobody else changes the log");
        swaps += 1;
    }
    Ok(Some(swaps))
}

/// A record as a consumer gets it: its offset, key and value.
pub(super) type KeyedRecord = (i64, String, Option<String>);

/// Reads all records from the log start on, as a consumer does.
pub(super) fn records_of(log: &PartitionLog) -> Vec<KeyedRecord> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let (mut from, mut found) = (log.log_start(), Vec::new());
    while from < log.log_end() {
        let chunk = log.reader().read(from, 500, log.log_end(), true).unwrap().bytes;
        assert!(!chunk.is_empty(), "a consumer reaches the end of the log, not only offset {from}");
        for batch in batches_in(&chunk) {
            assert!(batch.header.base_offset >= from || found.is_empty(), "batches come in their order");
            assert_eq!(compute_crc(batch.of(&chunk)), batch.header.crc);
            let records = Records::open(batch.of(&chunk), 1 << 20).unwrap();
            let read = records.iter().map(Result::unwrap).filter(|record| record.offset >= log.log_start());
            found.extend(read.map(|record| {
                assert_eq!(record.headers().count(), 2, "repeated headers stay");
                (record.offset.0, text(record.key.unwrap()), record.value.map(text))
            }));
            from = batch.header.end_offset();
        }
    }
    found
}
