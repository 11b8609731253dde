//! Reading the Raft log: how entries lie in the store, and how they are put together again.

use super::flush_time::FlushTime;
use super::key_value::KeyValueStore;
use super::log_error::LogStoreError;
use super::types::*;
use crate::encoding::decode_from;
use openraft::RaftLogReader;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Bytes of an entry in one value. With the entry's length before part 0, a value stays below 4 KiB.
pub(super) const PART_BYTES: usize = 4_000;

pub(super) const VOTE: &[u8] = b"mvote";
pub(super) const COMMITTED: &[u8] = b"mcommitted";
pub(super) const PURGED: &[u8] = b"mpurged";

/// Reads entries beside the writer. Each replication stream has a reader of its own.
#[derive(Clone)]
pub struct LogReader {
    pub(super) db: Arc<dyn KeyValueStore>,
    /// The first index that is not purged. Invariant: entries below it are never read, though some may still be there.
    pub(super) first: Arc<AtomicU64>,
    pub(super) flushes: Arc<FlushTime>,
}

impl LogReader {
    /// Returns how long a flush takes, by recent flushes.
    pub(crate) fn flush_time(&self, now: Instant) -> Duration {
        self.flushes.recent(now)
    }

    /// Returns how long a flush takes, or zero if nothing can be waiting for one now.
    pub(crate) fn flush_delay(&self, now: Instant) -> Duration {
        self.flushes.delay(now)
    }

    /// Returns the id of the log's last entry, even if that entry is purged.
    pub(crate) fn last_log_id(&self) -> Result<Option<LogId>, LogStoreError> {
        let purged: Option<LogId> = read_meta(&*self.db, "purged index", PURGED)?;
        let Some(found) = self.db.range(&key(0, 0)[..]..&key(u64::MAX, u16::MAX)[..]).next_back() else {
            return Ok(purged);
        };
        let index = index_of(&found?.0);
        if index < self.first.load(Ordering::Acquire) {
            return Ok(purged);
        }
        let (_, entry) = self.scan(index, index + 1, usize::MAX)?.pop().ok_or(LogStoreError::Torn(index))?;
        Ok(Some(entry.log_id))
    }

    /// Returns the entries from `start` on that are not purged.
    pub(crate) fn entries_from(&self, start: u64) -> Result<Vec<Entry>, LogStoreError> {
        self.scan(start, u64::MAX, usize::MAX).map(entries_of)
    }

    /// Returns the id of an entry that is not purged. The id stands at the beginning of the entry's bytes.
    fn log_id_at(&self, index: u64) -> Result<Option<LogId>, LogStoreError> {
        let part = self.db.get(&key(index, 0))?.filter(|_| index >= self.first.load(Ordering::Acquire));
        let id = part.map(|part| decode_from(&mut part.get(4..).unwrap_or_default(), PART_BYTES as u64));
        id.transpose().map_err(|source| LogStoreError::Codec { index, source })
    }

    /// Returns the entries in `start..end` that exist, with their encoded sizes. Stops before they exceed `bytes_max`
    /// together, but not before the first entry.
    fn scan(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<(usize, Entry)>, LogStoreError> {
        let start = start.max(self.first.load(Ordering::Acquire));
        let mut entries = Vec::new();
        let mut total = 0;
        let mut parts = self.db.range(&key(start, 0)[..]..&key(end.max(start), 0)[..]);
        while let Some(part) = parts.next() {
            let (part_key, value) = part?;
            let index = index_of(&part_key);
            let (length, head) = value.split_first_chunk::<4>().ok_or(LogStoreError::Torn(index))?;
            let length = u32::from_be_bytes(*length) as usize;
            if part_key != key(index, 0) || length > ENTRY_BYTES_MAX {
                return Err(LogStoreError::Torn(index));
            }
            if !entries.is_empty() && total + length > bytes_max {
                break;
            }
            let mut bytes = Vec::with_capacity(length);
            bytes.extend_from_slice(head);
            for number in 1.. {
                if bytes.len() >= length {
                    break;
                }
                let (part_key, value) = parts.next().ok_or(LogStoreError::Torn(index))??;
                if part_key != key(index, number) || value.is_empty() {
                    return Err(LogStoreError::Torn(index));
                }
                bytes.extend_from_slice(&value);
            }
            if bytes.len() != length {
                return Err(LogStoreError::Torn(index));
            }
            let entry = decode(&bytes, ENTRY_BYTES_MAX).map_err(|source| LogStoreError::Codec { index, source })?;
            total += length;
            entries.push((length, entry));
        }
        Ok(entries)
    }
}

pub(super) fn key(index: u64, part: u16) -> [u8; 11] {
    let mut key = [b'e'; 11];
    key[1..9].copy_from_slice(&index.to_be_bytes());
    key[9..].copy_from_slice(&part.to_be_bytes());
    key
}

pub(super) fn index_of(key: &[u8]) -> u64 {
    key.get(1..9).and_then(|bytes| bytes.try_into().ok()).map_or(u64::MAX, u64::from_be_bytes)
}

pub(super) fn read_meta<T: serde::de::DeserializeOwned>(
    db: &dyn KeyValueStore,
    what: &'static str,
    key: &[u8],
) -> Result<Option<T>, LogStoreError> {
    let Some(bytes) = db.get(key)? else { return Ok(None) };
    decode(&bytes, PART_BYTES).map(Some).map_err(|source| LogStoreError::Meta { what, source })
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(n) => *n,
        Bound::Excluded(n) => n.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(n) => n.saturating_add(1),
        Bound::Excluded(n) => *n,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

fn entries_of(scanned: Vec<(usize, Entry)>) -> Vec<Entry> {
    scanned.into_iter().map(|(_, entry)| entry).collect()
}

impl RaftLogReader<RaftTypes> for LogReader {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(&range);
        Ok(entries_of(self.scan(start, end, usize::MAX)?))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(read_meta(&*self.db, "vote", VOTE)?)
    }

    /// Returns as many entries as one AppendEntries takes. A leader that was just deposed may read while its log is
    /// truncated, and openraft then drops the entries. A truncation begins at the end of the log.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let last_id = || self.log_id_at(end.saturating_sub(1));
        let last = last_id()?;
        match self.scan(start, end, APPEND_BYTES_MAX) {
            Err(_) if last.is_none() || last_id()? != last => Ok(Vec::new()),
            scanned => Ok(entries_of(scanned?)),
        }
    }
}
