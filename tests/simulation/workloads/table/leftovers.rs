//! Checks that a quiet log keeps one record of each key, and no tombstone or aborted record.
//!
//! The age of a segment and the horizon of a tombstone are times of a wall clock. A clock that was ahead leaves times
//! that are minutes away, and no broker can tell them from right ones.

use super::shared::Shared;
use crate::checks::replicas::Log;
use crate::cluster::clocks;
use crate::machine;
use crate::machine::host::{FIRST_WALL_MS, Host};
use chaos_checker::history::table::{Content, Row};
use std::collections::BTreeSet;
use std::time::Duration;

/// A time that is only this far ahead comes soon enough to wait for it.
const AWAITED_MS: i64 = 20_000;

pub struct Replica {
    pub name: String,
    pub host: Host,
    pub log: Log,
    /// The committed records, by their offsets.
    pub rows: Vec<(i64, Row)>,
}

/// Checks the replicas of one partition, which has been quiet since `began`. Returns the excuses that they need.
pub fn check(shared: &Shared, replicas: &[Replica], began: Duration) -> Result<Vec<&'static str>, String> {
    let ends = Vec::from_iter(replicas.iter().map(|replica| replica.rolled_end(shared, began)));
    // A tombstone stays until all replicas are compacted up to it.
    let common_end = ends.iter().copied().fold(i64::MAX, i64::min);
    let mut excuses = Vec::new();
    for (replica, end) in replicas.iter().zip(ends) {
        if replica.check_below(i64::MAX, i64::MAX).is_err() {
            // The last pass may also have noted a distant time for the markers, which no batch shows.
            let (tombstones_end, excuse) = match () {
                () if end < i64::MAX => (0, "segment begun on a clock that was ahead"),
                () if replica.has_distant_horizon(shared, began) => (0, "delete horizon from a clock that was ahead"),
                () => (common_end, "tombstone kept for a replica whose clock was ahead"),
            };
            replica.check_below(end, tombstones_end).map_err(|why| format!("{}: {why}", replica.name))?;
            excuses.push(excuse);
        }
    }
    Ok(excuses)
}

impl Replica {
    fn check_below(&self, end: i64, tombstones_end: i64) -> Result<(), String> {
        let (mut keys, closed) = (BTreeSet::new(), &self.rows[..self.rows.partition_point(|(at, _)| *at < end)]);
        for (offset, Row { key, content }) in closed {
            if !keys.insert(key) {
                return Err(format!("key {key} has a second record at offset {offset}"));
            }
            if *content == Content::Tombstone && *offset < tombstones_end {
                return Err(format!("the tombstone at offset {offset} is still there"));
            }
        }
        let batches = self.log.range(..end).map(|(_, (header, _))| header).filter(|header| !header.is_control());
        match batches.map(|header| header.record_count as usize).sum::<usize>() - closed.len() {
            0 => Ok(()),
            count => Err(format!("{count} records that were not committed are still there")),
        }
    }

    /// Returns the offset below which the segments must have been rolled. That is all of them, unless the node's clock
    /// was far ahead at a time at which its last segment can have begun.
    fn rolled_end(&self, shared: &Shared, began: Duration) -> i64 {
        let (mut end, mut tail_bytes) = (i64::MAX, 0);
        for (base, (_, bytes)) in self.log.iter().rev() {
            tail_bytes += bytes.len();
            if tail_bytes > shared.segment_bytes {
                break;
            }
            end = *base;
        }
        // Only the timestamps of records come from a right clock.
        let before = self.log.range(..end).rev().map(|(_, (header, _))| header).find(|header| !header.is_control());
        let since = Duration::from_millis(before.map_or(0, |it| it.max_timestamp_ms - FIRST_WALL_MS).max(0) as u64);
        if self.is_distant(clocks::latest_shown_ms(&[self.host], since), began) { end } else { i64::MAX }
    }

    /// A log's tombstones wait for its latest horizon. Its own node has set that, or a leader from which it has copied.
    fn has_distant_horizon(&self, shared: &Shared, began: Duration) -> bool {
        let shown_ms = clocks::latest_shown_ms(&clocks::of_brokers(&shared.run.cluster), Duration::ZERO);
        let possible_ms = shown_ms + shared.delete_retention.as_millis() as i64;
        let mut horizons = self.log.values().filter_map(|(header, _)| header.delete_horizon_ms());
        horizons.any(|horizon_ms| self.is_distant(horizon_ms, began) && horizon_ms <= possible_ms + 1)
    }

    /// Whether a time was far ahead of the node's clock when the log fell quiet, and has not come since.
    fn is_distant(&self, time_ms: i64, began: Duration) -> bool {
        let (now_ms, waited_ms) = (clocks::wall_ms(self.host), (machine::now() - began).as_millis() as i64);
        time_ms > now_ms.max(now_ms - waited_ms + AWAITED_MS)
    }
}
