//! Compacts one partition's log. Reads and writes without the lock, and takes it only to put segments in their place.

use super::Partition;
use super::state::{PartitionState, Role};
use highwater_ids::*;
use highwater_log::partition::compaction::Pace;
use highwater_log::partition::compaction::error::CompactionError;
use highwater_log::partition::compaction::plan::Dirtiness;
use highwater_log::partition::log::PartitionLog;

impl Partition {
    /// Returns the offset below which compaction may have removed tombstones and markers.
    pub fn removed_tombstones_end(&self) -> Offset {
        self.state.lock().log.as_ref().map_or(Offset::ZERO, |log| log.compaction().removed_tombstones_end)
    }

    /// Returns how dirty the log is, if it is due for compaction. Waits for the disk.
    pub(crate) fn compaction_due(&self, now_ms: i64) -> Result<Option<Dirtiness>, CompactionError> {
        // Retention rolls the segments of quiet logs, but by itself it comes too seldom for a short max.compaction.lag.ms.
        let must_roll = self.state.lock().log.as_ref().is_some_and(|log| log.must_roll_for_compaction(now_ms));
        if must_roll {
            self.apply_retention(now_ms)?;
        }
        let (compactable, config, needed_from) = {
            let state = self.state.lock();
            let Some(log) = state.log.as_ref().filter(|log| log.config().compact) else { return Ok(None) };
            let Some(compactable) = log.compactable(state.high_watermark) else { return Ok(None) };
            (compactable, log.config().clone(), tombstones_needed_from(&state, log))
        };
        let dirtiness = compactable.dirtiness(now_ms)?;
        let is_due = dirtiness.is_due(&config) || compactable.has_expired_tombstones(now_ms, needed_from)?;
        Ok(is_due.then_some(dirtiness))
    }

    /// Runs one pass over the log. `map_bytes_max` is the memory for its keys. Waits for the disk. At most one pass of a
    /// partition may be under way.
    pub(crate) fn compact(&self, now_ms: i64, map_bytes_max: usize, pace: Pace<'_>) -> Result<(), CompactionError> {
        let outcome = self.run_pass(now_ms, map_bytes_max, pace);
        if let Err(CompactionError::Damaged(damage)) = &outcome {
            // Only suspected, because the log may have begun anew while the pass read it.
            self.suspect(damage.from);
        }
        outcome
    }

    fn run_pass(&self, now_ms: i64, map_bytes_max: usize, pace: Pace<'_>) -> Result<(), CompactionError> {
        let (compactable, tombstones_needed_from, clean_end) = {
            let state = self.state.lock();
            let Some(log) = state.log.as_ref() else { return Ok(()) };
            let Some(compactable) = log.compactable(state.high_watermark) else { return Ok(()) };
            (compactable, tombstones_needed_from(&state, log), log.compaction().clean_end)
        };
        let pass = compactable.begin_pass(now_ms, map_bytes_max, tombstones_needed_from, pace)?;
        let Some(mut pass) = pass else { return Ok(()) };
        while let Some(rewritten) = pass.rewrite_next(pace)? {
            let is_swapped = self.update(|state, _| match state.log.as_mut() {
                Some(log) => log.swap_compacted(rewritten),
                None => Ok(false),
            })?;
            if !is_swapped {
                return Err(CompactionError::Outdated);
            }
        }
        self.update(|state, actions| {
            // The index lags one pass behind, because a read under way may hold records that this pass removed.
            if let Some(log) = state.log.as_mut() {
                log.forget_aborted_below(clean_end.min(log.compaction().clean_end));
            }
            // Parked fetches of followers look at the partition again, and learn which tombstones may go now.
            actions.high_watermark = true;
        });
        let _no_fetcher = self.node.compacted.send(self.id);
        Ok(())
    }
}

/// Returns the offset below which no replica needs tombstones any more, as far as this replica knows.
fn tombstones_needed_from(state: &PartitionState, log: &PartitionLog) -> Offset {
    match &state.role {
        Role::Leader(leader) => {
            state.tombstones_needed_from.max(leader.compacted_everywhere(log.compaction().clean_end))
        }
        Role::Follower | Role::Stopped => state.tombstones_needed_from,
    }
}

#[cfg(test)]
mod tests;
