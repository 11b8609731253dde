//! The numbers from which a saved partition goes on. The lost nodes may have used later ones than the checkpoint's.

use highwater_ids::LeaderEpoch;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::checkpoint::contents::SavedPartition;

pub(crate) const REVISION_DISTANCE: u64 = 1_000_000;

/// Returns the highest epoch of the partition and of its uploaded records.
pub(crate) fn last_epoch(saved: &SavedPartition) -> LeaderEpoch {
    let stored = saved.tiered.and_then(|tiered| tiered.stored);
    saved.leader_epoch.max(stored.map(|stored| stored.last_epoch).unwrap_or_default())
}

/// Uploads from after the checkpoint lie below the new revision, and so are collected as garbage.
pub(crate) fn with_raised_revision(old: TieredPartition) -> TieredPartition {
    TieredPartition { revision: old.revision.saturating_add(REVISION_DISTANCE), ..old }
}

/// Whether `later` has come from `entry` by uploads or deletions, with no restore or recovery in between.
pub(crate) fn is_earlier(entry: TieredPartition, later: TieredPartition) -> bool {
    (entry.revision, entry.start) < (later.revision, later.start)
        && later.revision - entry.revision < REVISION_DISTANCE / 2
}
