//! Carries out the purges that the image stores. Only a leader does so, and its followers take over its log start.

use super::Partition;
use super::cleanup::deletable;
use super::state::PartitionState;
use crate::error::PartitionError;
use crate::truncation::Epochs;
use highwater_ids::*;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;

impl Partition {
    /// Returns the purge of the records below `before`, or else below the high watermark. Changes nothing.
    pub(crate) fn plan_purge(&self, before: Option<Offset>) -> Result<Position, PartitionError> {
        let state = self.state.lock();
        Ok(Position {
            partition: self.id,
            epoch: state.role.epoch(),
            offset: deletable(&state, before, LeaderEpoch::NONE)?,
        })
    }

    /// Carries out a purge of this leader that was stored only after its request had timed out.
    pub(super) fn finish_late_purge(&self) {
        let newest = self.node.image.load().purges.of(self.id).last().copied();
        if let Some(purge) = newest.filter(|purge| purge.offset > self.status().log_start) {
            let _unless_deposed = self.delete(Some(purge.offset), purge.epoch);
        }
    }

    /// Deletes the purged records that this replica still has. Called before it leads.
    ///
    /// The log's own epochs tell which records a purge means, because the fork of this very election is still open.
    pub(super) fn repeat_purges(&self, state: &mut PartitionState, image: &Image) {
        let Some(log) = state.log.as_mut() else { return };
        let end_of = |purge: &Position| Some(Epochs::end_of_epoch(&*log, purge.epoch)?.1.min(purge.offset));
        let start = image.purges.of(self.id).iter().filter_map(end_of).max();
        let Some(start) = start.filter(|start| *start > log.log_start()) else { return };
        // The start of a tiered partition is committed before a purge is confirmed, and its disks follow that start.
        if state.tier.as_ref().is_some_and(|tier| tier.covered_end() > Offset::ZERO) {
            return;
        }
        match log.advance_log_start(start) {
            Ok(()) => logging::info!(partition = ?self, %start, "carried out a purge that this replica had missed"),
            Err(error) => logging::error!(partition = ?self, %error, "cannot delete purged records; check the disk"),
        }
        state.watermarks.fit(log);
    }
}
