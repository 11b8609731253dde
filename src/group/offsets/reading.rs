//! Reads an offsets partition below its high watermark: all of it for a new coordinator, and later its new markers.
//!
//! A load costs as much as the log holds. Compaction keeps that near the number of live offsets.

use super::committed::Offsets;
use super::loaded::LoadedOffsets;
use super::records::{self, TransactionEnd};
use crate::group::error::{GroupError, OffsetRecordError};
use crate::group::names::Names;
use crate::group::settings::{LOAD_BYTES_MAX, LOADS_AT_ONCE};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::reader::Remaining;
use crate::platform::disk::Reach;
use crate::replica::error::PartitionError;
use crate::replica::partition::Partition;
use crate::replica::request::ReadRequest;
use crate::replica::watcher::Watcher;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Limits how many partitions are loaded at the same time. Reading and decoding occupies a core, and a broker that
/// takes over many partitions needs its cores for its other new work too.
static LOADING: Semaphore = Semaphore::const_new(LOADS_AT_ONCE);

/// The markers in a part of the log, in their order.
pub struct Markers {
    pub found: Vec<TransactionEnd>,
    /// The end of that part.
    pub end: Offset,
}

/// Loads a partition. A new leader's high watermark may be below the log end, and reads stop at it, because records
/// above it are not known to be committed. So loading waits for it to advance.
pub async fn load(
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    names: Arc<Names>,
) -> Result<LoadedOffsets, GroupError> {
    let changes = Changes::of(&partition);
    let mut load = Load::new(partition.clone(), epoch, names);
    while !load.is_done() {
        let turn = LOADING.acquire().await.map_err(|_closed| GroupError::NotCoordinator)?;
        let reading = tokio::task::spawn_blocking(move || {
            while !load.is_done() && load.step()? {}
            Ok::<_, GroupError>(load)
        });
        load = reading.await.map_err(|_stopping| GroupError::NotCoordinator)??;
        drop(turn);
        if !load.is_done() {
            changes.wait().await;
        }
    }
    load.loaded.groups.values_mut().for_each(Offsets::shrink);
    Ok(load.loaded)
}

/// Waits until the high watermark is above `from`, and returns the markers in the next batches.
pub async fn markers(partition: Arc<Partition>, epoch: LeaderEpoch, from: Offset) -> Result<Markers, GroupError> {
    let changes = Changes::of(&partition);
    loop {
        let mut found = read(&partition, epoch, from, Reach::PageCache)?;
        if matches!(found, Found::OnDisk) {
            let partition = partition.clone();
            let reading = tokio::task::spawn_blocking(move || read(&partition, epoch, from, Reach::Disk));
            found = reading.await.map_err(|_stopping| GroupError::NotCoordinator)??;
        }
        match found {
            Found::Batches(chunk) => {
                let mut found = Vec::new();
                let end = end_of_chunk(&partition, from, records::visit_markers(&chunk, |end| found.push(end)))?;
                return Ok(Markers { found, end });
            }
            Found::LostUpTo(end) => return Ok(Markers { found: vec![TransactionEnd::lost(end)], end }),
            Found::NothingYet | Found::OnDisk => changes.wait().await,
        }
    }
}

/// The progress of loading one partition.
struct Load {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    names: Arc<Names>,
    log_end: Offset,
    /// Compaction had removed tombstones and markers up to here when the load began.
    removed_end: Offset,
    loaded: LoadedOffsets,
}

impl Load {
    fn new(partition: Arc<Partition>, epoch: LeaderEpoch, names: Arc<Names>) -> Load {
        let (status, removed_end) = (partition.status(), partition.removed_tombstones_end());
        let loaded = LoadedOffsets { end: status.log_start, ..LoadedOffsets::default() };
        Load { partition, epoch, names, log_end: status.log_end, removed_end, loaded }
    }

    fn is_done(&self) -> bool {
        self.loaded.end >= self.log_end
    }

    /// Reads one chunk, and blocks the thread for that. Returns false if the high watermark must advance first.
    fn step(&mut self) -> Result<bool, GroupError> {
        let from = self.loaded.end;
        self.loaded.end = match read(&self.partition, self.epoch, from, Reach::Disk)? {
            Found::Batches(chunk) => end_of_chunk(&self.partition, from, self.loaded.apply_chunk(&chunk, &self.names))?,
            Found::LostUpTo(end) => {
                self.loaded.end_transaction(&TransactionEnd::lost(end));
                end
            }
            Found::NothingYet | Found::OnDisk => return Ok(false),
        };
        // Begin again if compaction may have removed the tombstone or the marker of a record that is loaded already.
        if self.partition.removed_tombstones_end() > self.removed_end.max(from) {
            *self = Load::new(self.partition.clone(), self.epoch, self.names.clone());
        }
        Ok(true)
    }
}

/// The result of one read.
enum Found {
    Batches(Bytes),
    /// The records up to this offset were deleted, or are damaged on all replicas.
    LostUpTo(Offset),
    /// The high watermark must advance first.
    NothingYet,
    /// The page cache does not have the records.
    OnDisk,
}

fn read(partition: &Partition, epoch: LeaderEpoch, offset: Offset, reach: Reach) -> Result<Found, GroupError> {
    let request = ReadRequest {
        offset,
        max_bytes: LOAD_BYTES_MAX,
        at_least_one: true,
        current_leader_epoch: epoch,
        read_committed: false,
        any_replica: false,
        follower: None,
    };
    Ok(match partition.read_within(reach, &request).map(|outcome| outcome.chunk) {
        Ok(chunk) if !chunk.bytes.is_empty() => Found::Batches(chunk.bytes),
        Ok(chunk) if chunk.rest == Remaining::OnDisk => Found::OnDisk,
        Err(PartitionError::OutOfRange { start, .. }) if start > offset => Found::LostUpTo(start),
        // No other replica has these records. The groups continue with the offsets that are left.
        Err(PartitionError::Damaged { from, to, alone: true }) if to > offset => {
            tracing::error!(
                %from,
                %to,
                partition = partition.id.partition,
                "skipping damaged committed offsets, because no replica has intact copies"
            );
            Found::LostUpTo(to)
        }
        Ok(_) | Err(PartitionError::OffsetNotAvailable | PartitionError::OutOfRange { .. }) => Found::NothingYet,
        Err(error) => return Err(error.into()),
    })
}

/// Returns the end of the chunk that was read at `from`. Has the log checked if the chunk made no sense.
fn end_of_chunk(
    partition: &Partition,
    from: Offset,
    visited: Result<Option<Offset>, OffsetRecordError>,
) -> Result<Offset, GroupError> {
    let end = visited.inspect_err(|error| tracing::error!(%error, "cannot read an offsets partition"));
    end.ok().flatten().filter(|end| *end > from).ok_or_else(|| {
        partition.suspect(from);
        GroupError::NotAvailable
    })
}

/// Watches the high watermark and the leader of a partition until it is dropped.
struct Changes<'a> {
    partition: &'a Partition,
    watcher: Arc<Watcher>,
}

impl Changes<'_> {
    fn of(partition: &Partition) -> Changes<'_> {
        let watcher = Watcher::of_consumer();
        partition.watch(&watcher, 0);
        Changes { partition, watcher }
    }

    /// Waits until the partition changes. The time limit only guards against a change that marks no watcher.
    async fn wait(&self) {
        let _changed_or_not = tokio::time::timeout(Duration::from_millis(200), self.watcher.marked()).await;
        let _marks = self.watcher.take();
    }
}

impl Drop for Changes<'_> {
    fn drop(&mut self) {
        self.partition.unwatch(&self.watcher);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic::Durability;
    use crate::group::offsets::records::{OffsetKey, OffsetRecord};
    use crate::group::offsets::requests::Committed;
    use crate::replica::testing::alone;

    #[tokio::test]
    async fn kafka_19862_compaction_may_run_at_any_step_of_a_load() {
        for steps in 0..5 {
            let log = alone(Durability::PageCache);
            log.compact();
            let write = |group: &str, offset: Option<i64>| {
                let key = OffsetKey { group: group.into(), topic: "t".into(), partition: 0 };
                let value = offset.map(|offset| Committed { offset, ..Committed::default() });
                let batches = records::encode_batches(&[OffsetRecord { key, value }], None, 1, 1_000).unwrap();
                log.partition.append(&batches, 1).unwrap();
            };
            write("deleted", Some(1));
            (0..=8).for_each(|offset| write("kept", Some(offset)));
            write("deleted", None);
            let mut load = Load::new(log.partition.clone(), LeaderEpoch(0), Arc::default());
            (0..steps).for_each(|_| assert!(load.step().unwrap()));
            for offset in 0..6 {
                write("other", Some(offset));
                log.compact();
            }
            assert!(log.partition.removed_tombstones_end() > Offset::ZERO, "the tombstone is gone");
            while !load.is_done() {
                assert!(load.step().unwrap());
            }
            assert_eq!(load.loaded.groups["kept"].get("t", 0).unwrap().offset, 8);
            assert!(!load.loaded.groups.contains_key("deleted"), "after {steps} steps");
        }
    }
}
