//! The calls that a tiered partition needs of its log.
//!
//! The log knows nothing of the bucket. Its log start is the partition's *local* start, and the caller bounds its
//! retention by the tiered end.

use super::log::PartitionLog;
use super::producer_snapshot::{self, Snapshots, rebuild_producers};
use super::producers::Producers;
use super::reader::LogReader;
use super::retention;
use crate::config::LogConfig;
use crate::error::ReadError;
use highwater_ids::*;
use highwater_records::batch::{self, BatchHeader};
use highwater_records::control::marker_in;
use std::io;

/// The producers of a partition at one offset, apart from any log.
#[derive(Clone, Debug, Default)]
pub struct DetachedProducers(Producers);

/// Reads a log for an upload, without the log's lock.
#[derive(Clone)]
pub struct UploadSource {
    reader: LogReader,
    snapshots: Snapshots,
    removed_markers_end: Offset,
}

impl DetachedProducers {
    /// Decodes a producer snapshot. The error says how it is damaged.
    pub fn decode(bytes: &[u8]) -> Result<DetachedProducers, String> {
        producer_snapshot::decode(bytes).map(DetachedProducers).map_err(|error| error.to_string())
    }

    pub fn take_in(&mut self, header: &BatchHeader, batch: &[u8], now_ms: i64) {
        self.0.remember(header, marker_in(header, batch), now_ms);
    }

    /// Returns the first offset and the producer of each open transaction.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> + '_ {
        self.0.unstable.open.iter().copied()
    }

    /// Returns a snapshot for a log that begins here, or `None` if there is no producer. It leaves out expired
    /// producers, and the transactions that have ended.
    pub fn into_snapshot(mut self, config: &LogConfig, now_ms: i64) -> Option<Vec<u8>> {
        self.0.expire(now_ms, config.producer_id_expiration_ms);
        if self.0.len() > config.producers_max {
            self.0.forget_longest_silent(self.0.len() - config.producers_max);
        }
        self.0.unstable.forget_replicated(Offset(i64::MAX));
        self.0.aborted = None;
        (!self.0.is_empty()).then(|| producer_snapshot::encode(&self.0))
    }
}

impl UploadSource {
    /// Reads about `max_bytes` from the batch that holds `from`, and passes each batch to `visit` once it is checked.
    /// Returns the offset behind the last batch.
    pub fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        mut visit: impl FnMut(&BatchHeader, &[u8]) -> Result<(), ReadError>,
    ) -> Result<Offset, ReadError> {
        let (chunk, view) = (self.reader.read(from, max_bytes, upper, true)?, self.reader.published.view());
        let mut next = from;
        for found in batch::batches(&chunk.bytes) {
            let damaged = |reason: &str| ReadError::Damaged(format!("the batch behind offset {next}: {reason}"));
            let found = found.map_err(|error| damaged(&error.to_string()))?;
            let (header, bytes) = (&found.header, found.of(&chunk.bytes));
            let is_behind_gap = header.base_offset > next && header.base_offset > chunk.gaps_end;
            if is_behind_gap || header.end_offset() <= next || (found.position > 0 && header.base_offset < next) {
                return Err(damaged("its offset is wrong"));
            }
            if batch::compute_crc(bytes) != header.crc {
                return Err(damaged("its CRC does not match"));
            }
            view.check_epoch(header).map_err(ReadError::Damaged)?;
            visit(header, bytes)?;
            next = header.end_offset();
        }
        Ok(next)
    }

    /// Returns the producers to which the batches below `offset` lead.
    pub fn producers_at(&self, offset: Offset, now_ms: i64) -> Result<DetachedProducers, ReadError> {
        self.reader.published.read_consistently(|view, _| {
            let (from, mut producers) = self.snapshots.load(offset, self.removed_markers_end);
            rebuild_producers(&mut producers, &view.segments, None, from, offset, now_ms)?;
            Ok(DetachedProducers(producers))
        })
    }
}

impl PartitionLog {
    pub fn upload_source(&self) -> UploadSource {
        let removed_markers_end = self.compaction().removed_tombstones_end;
        UploadSource { reader: self.reader(), snapshots: self.snapshots.clone(), removed_markers_end }
    }

    /// Returns the end of the last sealed segment that ends at or below `upper`, or else the first segment's base.
    pub fn sealed_end(&self, upper: Offset) -> Offset {
        self.segments[self.segments.count_below(upper)].base
    }

    /// Returns the end of the oldest segments whose records are older than `age_ms`, or behind which the log has `bytes`.
    /// A negative limit is none. The result lies between the log start and `upper`.
    pub fn expired_end(&self, age_ms: i64, bytes: i64, now_ms: i64, upper: Offset) -> io::Result<Offset> {
        self.end_beyond((age_ms, bytes), false, now_ms, upper)
    }

    /// As [`expired_end`](PartitionLog::expired_end), but a segment is at least as old as its last write. So a record
    /// from the future delays no upload.
    pub fn lagging_end(&self, age_ms: i64, bytes: i64, now_ms: i64, upper: Offset) -> io::Result<Offset> {
        self.end_beyond((age_ms, bytes), true, now_ms, upper)
    }

    fn end_beyond(
        &self,
        (age_ms, bytes): (i64, i64),
        from_write: bool,
        now_ms: i64,
        upper: Offset,
    ) -> io::Result<Offset> {
        let (mut expired_end, mut bytes_behind) = (self.log_start(), self.size_bytes());
        for (index, segment) in self.segments.iter().enumerate().filter(|(_, segment)| segment.size() > 0) {
            let next = self.segments.get(index + 1);
            let end = next.map_or(self.log_end(), |next| next.base);
            let newest_ms = retention::newest_ms(segment, from_write)?;
            bytes_behind -= segment.size();
            let is_old = age_ms >= 0 && now_ms.saturating_sub(newest_ms) > age_ms;
            let is_far = next.is_some() && u64::try_from(bytes).is_ok_and(|bytes| bytes_behind >= bytes);
            if end > expired_end && (end > upper || !(is_old || is_far)) {
                break;
            }
            expired_end = expired_end.max(end);
        }
        Ok(expired_end)
    }

    /// Whether the log was emptied by [`restart_at`](PartitionLog::restart_at), so that it knows no producers from
    /// before its start.
    pub fn has_lost_producers(&self) -> bool {
        self.size_bytes() == 0 && !self.snapshots.contains(self.log_end())
    }

    /// Drops all records, and begins at `offset` with these producers, durably. After a crash on the way the log is
    /// shorter than `offset`, or [`has_lost_producers`](PartitionLog::has_lost_producers).
    pub fn restart_with(&mut self, offset: Offset, producers: DetachedProducers) -> io::Result<()> {
        self.restart_at(offset)?;
        let written = self.snapshots.write(offset, &producers.0, &self.context.free_space, true);
        written.inspect_err(|error| self.go_offline_unless_transient(error))?;
        self.producers = producers.0;
        Ok(())
    }
}
