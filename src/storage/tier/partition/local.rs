//! Decides the steps that write no object: a new log start, a trim, a restart at the tiered end, and its lost markers.

use super::retention::expired_end;
use super::steps::LocalStep;
use super::{LocalCopy, Restart, TierState};
use highwater_ids::*;

impl TierState {
    /// Has the leader commit a higher log start, after which the replicas drop their records.
    pub fn raise_start(&mut self, start: Offset) {
        self.wanted_start = self.wanted_start.max(start);
    }

    /// Has the leader apply the topic's retention to the bucket.
    pub fn ask_for_retention(&mut self) {
        self.is_retention_due = true;
    }

    /// Returns the next step that writes no object.
    pub fn next_local_step(&mut self, copy: LocalCopy<'_>, me: BrokerId, now_ms: i64) -> Option<LocalStep> {
        let (log, epoch) = (Some(copy.log).filter(|log| !log.is_offline())?, copy.epoch);
        if self.is_trim_due || self.trim_target(copy) > log.log_start() {
            return Some(LocalStep::Trim);
        }
        let Some(leader) = copy.leader else {
            let (entry, is_elected) = (self.entry?, copy.elected == Some(me));
            let is_due = match self.restart {
                Restart::Shortcut => true,
                Restart::Needed(start) => entry.covered_end() >= start,
                Restart::No | Restart::Declined => false,
            };
            return is_due.then_some(LocalStep::Restart { epoch, entry, is_elected });
        };
        let Some(entry) = self.entry else {
            return Some(LocalStep::RaiseStart { epoch, start: self.wanted_start.max(log.log_start()) });
        };
        if self.is_retention_due && leader.knows_high_watermark() {
            let expired_end = expired_end(self, &entry, log, now_ms, copy.high_watermark);
            self.is_retention_due = expired_end > entry.start;
            self.raise_start(expired_end);
        }
        // The log has begun again above the bucket, so the list must too.
        if log.log_start() > entry.covered_end() {
            self.raise_start(log.log_start());
        }
        if self.wanted_start > entry.start {
            return Some(LocalStep::RaiseStart { epoch, start: self.wanted_start });
        }
        let oldest_open = log.open_transactions().next()?;
        let state = entry.stored?.state.filter(|_| self.has_lost_marker(log, oldest_open.id))?;
        Some(LocalStep::EndTransactions { epoch, state })
    }
}
