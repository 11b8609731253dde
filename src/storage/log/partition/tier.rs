//! Reads a log for an upload, and holds the producers at the tiered end.
//!
//! The log knows nothing of the bucket. Its log start is the partition's *local* start, and the caller bounds its
//! retention by the tiered end.

use super::producer_snapshot::{self, Snapshots, rebuild_producers};
use super::producers::Producers;
use super::reader::LogReader;
use crate::config::LogConfig;
use crate::error::ReadError;
use highwater_ids::*;
use highwater_records::batch::{self, BatchHeader};
use highwater_records::control::marker_in;

/// The producers of a partition at one offset, apart from any log.
#[derive(Clone, Debug, Default)]
pub struct DetachedProducers(pub(super) Producers);

/// Reads a log for an upload, without the log's lock.
#[derive(Clone)]
pub struct UploadSource {
    pub(super) reader: LogReader,
    pub(super) snapshots: Snapshots,
    pub(super) removed_markers_end: Offset,
}

impl DetachedProducers {
    /// Decodes a producer snapshot. The error says how it is damaged.
    pub fn decode(bytes: &[u8]) -> Result<DetachedProducers, String> {
        producer_snapshot::decode(bytes).map(DetachedProducers).map_err(|error| error.to_string())
    }

    pub fn take_in(&mut self, header: &BatchHeader, batch: &[u8], now_ms: i64) {
        self.0.remember(header, marker_in(header, batch), now_ms);
        self.0.bound_history();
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
            rebuild_producers(&mut producers, &view.segments, None, from, offset, now_ms, |it, _| it.bound_history())?;
            Ok(DetachedProducers(producers))
        })
    }
}
