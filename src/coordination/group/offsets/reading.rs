//! Reads an offsets partition below its high watermark: all of it for a new coordinator, and later its new markers.

use super::committed::Offsets;
use super::loaded::{LoadContext, LoadedOffsets};
use super::records::{self, TransactionEnd};
use crate::error::GroupError;
use crate::names::Names;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::threads;
use highwater_replica::partition::Partition;
use highwater_replica::replay::{Replayed, follow, replay};
use std::sync::Arc;

/// Loads the offsets of all groups. Waits until the high watermark has reached the present end of the log.
pub(crate) async fn load(
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    names: Arc<Names>,
    context: LoadContext,
) -> Result<LoadedOffsets, GroupError> {
    let loaded = LoadedOffsets { context, ..LoadedOffsets::default() };
    let mut loaded = replay(&partition, epoch, Load { names, loaded }).await?.loaded;
    // Records below the start were deleted on purpose.
    loaded.skipped_end.take_if(|end| *end <= partition.status().log_start);
    if !loaded.patches.is_empty() {
        let patched = threads::spawn_blocking(move || {
            loaded.apply_patches();
            loaded
        });
        loaded = patched.await.map_err(|_| GroupError::NotCoordinator)?;
    }
    loaded.groups.values_mut().for_each(Offsets::shrink);
    Ok(loaded)
}

/// Waits until the high watermark is above `from`, and returns the markers in the next batches.
pub(crate) async fn markers(
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    from: Offset,
) -> Result<Markers, GroupError> {
    Ok(follow(&partition, epoch, from, Markers { found: Vec::new(), end: from }).await?)
}

#[derive(Default)]
struct Load {
    names: Arc<Names>,
    loaded: LoadedOffsets,
}

impl Replayed for Load {
    fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset> {
        self.loaded.end = self.loaded.apply_chunk(from, chunk, &self.names).ok()??;
        Some(self.loaded.end)
    }

    fn skip_to(&mut self, end: Offset) {
        self.loaded.end_transaction(&TransactionEnd::lost(end));
        (self.loaded.end, self.loaded.skipped_end) = (end, Some(end));
        self.loaded.skipped_digest = self.loaded.skipped_digest.rotate_left(17) ^ end.0.unsigned_abs();
    }
}

/// The markers in a part of the log, in their order.
pub(crate) struct Markers {
    pub found: Vec<TransactionEnd>,
    /// The end of that part.
    pub end: Offset,
}

impl Replayed for Markers {
    fn take(&mut self, _: Offset, chunk: &[u8]) -> Option<Offset> {
        self.end = records::visit_markers(chunk, |end| self.found.push(end)).ok()??;
        Some(self.end)
    }

    fn skip_to(&mut self, end: Offset) {
        self.found.push(TransactionEnd::lost(end));
        self.end = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::records::{OffsetKey, OffsetRecord};
    use crate::offsets::requests::Committed;
    use highwater_config::topic::Durability;
    use highwater_replica::replay::ReplayError;
    use highwater_replica::testing::{Alone, alone};

    fn write(log: &Alone, group: &str, offset: Option<i64>) {
        let key = OffsetKey { group: group.into(), topic: "t".into(), partition: 0 };
        let value = offset.map(|offset| Committed { offset, ..Committed::default() });
        let batches = records::encode_batches(&[OffsetRecord { key, value }], None, 1, 1_000).unwrap();
        log.partition.append(&batches, 1).unwrap();
    }

    /// A load with so many passes of compaction after its first read.
    struct Disturbed(Load, Arc<Alone>, i64);

    impl Replayed for Disturbed {
        fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset> {
            let Disturbed(load, log, passes) = self;
            for _ in 0..std::mem::take(passes) {
                (0..3).for_each(|offset| write(log, "other", Some(offset)));
                log.compact();
            }
            load.take(from, chunk)
        }
    }

    #[tokio::test]
    async fn kafka_19862_compaction_may_run_during_a_load() {
        // The first pass removes the deleted offset, and the second one its tombstone.
        for passes in [1, 2] {
            let log = Arc::new(alone(Durability::PageCache));
            log.compact();
            write(&log, "deleted", Some(1));
            (0..=8).for_each(|offset| write(&log, "kept", Some(offset)));
            write(&log, "deleted", None);
            let loaded =
                match replay(&log.partition, LeaderEpoch(0), Disturbed(Load::default(), log.clone(), passes)).await {
                    Err(ReplayError::Overtaken) if passes == 2 => {
                        load(log.partition.clone(), LeaderEpoch(0), Arc::default(), Default::default()).await.unwrap()
                    }
                    outcome => outcome.unwrap().0.loaded,
                };
            assert_eq!(log.partition.removed_tombstones_end() > Offset::ZERO, passes == 2);
            assert_eq!(loaded.groups["kept"].get("t", 0).unwrap().offset, 8);
            assert!(!loaded.groups.contains_key("deleted"), "with {passes} passes");
        }
    }
}
