//! Retention: removes segments that are too old, or beyond the topic's size.

use super::Partition;
use super::state::PartitionState;
use highwater_ids::Offset;
use highwater_log::partition::log::PartitionLog;
use highwater_platform::bugs::{self, Bug};
use std::io;

impl Partition {
    /// Removes expired segments and returns the bytes freed. Waits for the disk, mostly without the lock.
    /// The leader of a tiered partition then has the topic's retention applied to the bucket too.
    pub(crate) fn apply_retention(&self, now_ms: i64) -> io::Result<u64> {
        self.update(|state, actions| {
            if let Some(tier) = &mut state.tier {
                (tier.is_retention_due, actions.tier) = (true, true);
            }
        });
        self.apply_local_retention(now_ms, Offset::ZERO)
    }

    /// No segment of a tiered partition leaves the disk before the bucket is seen to have it. The caller has just seen
    /// the records below `confirmed_end` there. Further segments that are due are noted for such a look.
    pub(super) fn apply_local_retention(&self, now_ms: i64, confirmed_end: Offset) -> io::Result<u64> {
        let upper = |state: &PartitionState| match &state.tier {
            Some(_) if bugs::is(Bug::DropBeforeUpload) => state.high_watermark,
            Some(tier) => self.droppable_end(state, now_ms).min(confirmed_end.max(tier.deleted_end())),
            // A mirror follows its source's log start instead, so that it never lacks a record that the source has.
            None if state.is_read_only_mirror() => {
                state.log.as_ref().map_or(state.high_watermark, PartitionLog::log_start)
            }
            None => state.high_watermark,
        };
        let reader = self.state.lock().log.as_ref().map(PartitionLog::reader);
        if let Some(reader) = reader {
            reader.load_segment_times();
        }
        let due = {
            let guard = self.state.lock();
            let log = guard.log.as_ref().filter(|log| !log.is_offline());
            log.map_or(Ok(None), |log| log.log_start_after_retention(now_ms, upper(&guard)))?
        };
        if let Some(start) = due {
            // An error occurs again below, where it is handled.
            let _ = start.note();
        }
        self.update(|state, actions| {
            let (upper, droppable_end) = (upper(state), self.droppable_end(state, now_ms));
            let Some(log) = state.log.as_mut().filter(|log| !log.is_offline()) else { return Ok(0) };
            let freed = log.apply_retention(now_ms, upper)?;
            actions.flush = log.has_unsynced_segments();
            if let Some(tier) = &mut state.tier {
                let expired = log.log_start_after_retention(now_ms, droppable_end)?;
                tier.expired_local_end = expired.map_or(Offset::ZERO, |start| start.offset());
                actions.tier = tier.expired_local_end > log.log_start();
            }
            // Damaged records may be among the removed ones.
            state.update_gauge_flags(actions);
            Ok(freed)
        })
    }
}
