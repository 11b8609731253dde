//! Decides which topics a restore creates, and the numbers from which their partitions go on. The lost nodes may have
//! used later numbers than the checkpoint's.

use crate::backup::checkpoint::contents::{Contents, SavedPartition, SavedTopic};
use highwater_ids::{BrokerId, LeaderEpoch};
use highwater_metadata::bucket_change::RestoredPartition;
use highwater_metadata::image::tiers::TieredPartition;
use std::ops::Range;

const REVISION_DISTANCE: u64 = 1_000_000;

/// Clients ignore metadata with a lower leader epoch than one that they have seen, and the old cluster may have held
/// elections after its last checkpoint.
const EPOCH_DISTANCE: i32 = 10_000;

/// Returns the topics that a restore creates. A mirror without tiered records is left to a new link.
pub fn topics(contents: &Contents) -> impl Iterator<Item = &SavedTopic> {
    contents.topics.iter().filter(|topic| !topic.is_left_to_link())
}

pub fn restored(saved: &SavedPartition, replicas: Vec<BrokerId>) -> RestoredPartition {
    let leader_epoch = LeaderEpoch(last_epoch(saved).0.saturating_add(EPOCH_DISTANCE));
    RestoredPartition { replicas, leader_epoch, tiered: saved.tiered.map(with_raised_revision) }
}

/// Returns the revisions that the restore of `saved` skips. The old cluster may have written other records in them.
pub(crate) fn abandoned_revisions(saved: TieredPartition) -> Range<u64> {
    saved.revision.saturating_add(1)..saved.revision.saturating_add(REVISION_DISTANCE + 1)
}

/// Returns the highest epoch of the partition and of its uploaded records.
pub fn last_epoch(saved: &SavedPartition) -> LeaderEpoch {
    let stored = saved.tiered.and_then(|tiered| tiered.stored);
    saved.leader_epoch.max(stored.map(|stored| stored.last_epoch).unwrap_or_default())
}

/// Uploads from after the checkpoint lie below the new revision, and so are collected as garbage.
pub fn with_raised_revision(old: TieredPartition) -> TieredPartition {
    TieredPartition { revision: old.revision.saturating_add(REVISION_DISTANCE), ..old }
}

/// Whether `later` has come from `entry` by uploads or deletions, with no restore or recovery in between.
pub fn is_earlier(entry: TieredPartition, later: TieredPartition) -> bool {
    (entry.revision, entry.start) < (later.revision, later.start)
        && later.revision - entry.revision < REVISION_DISTANCE / 2
}
