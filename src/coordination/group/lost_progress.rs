//! Follows the groups whose partition of `__consumer_offsets` has lost records (docs/internals/history.md).
//!
//! A missing offset or share state of such a group does not mean "never read", so the group begins at the oldest record.
//! The image marks the groups at a fork. The coordinator adds those for which it has skipped damaged records.
//!
//! The mark covers all topics, even one that the group has never read. To know a group's topics, each first commit
//! would have to go through Raft.

use super::handle::GroupHandle;
use super::offsets_partition::OffsetsPartition;
use super::runtime::GroupRuntime;
use highwater_metadata::history::{HistoryChange, ProgressReport};
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use std::sync::{Arc, Weak};
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Keeps a command well below the 256 KiB that one Raft entry may have.
const REPORTS_BYTES_MAX: usize = 64 << 10;
/// The size of a report without its group's id.
const REPORT_BYTES: usize = 24;

impl GroupRuntime {
    /// Marks groups before they are served. `groups` tells for each one in the image whether the log has any progress.
    pub(super) fn note_losses<'a>(
        &self,
        partition: &OffsetsPartition,
        groups: impl Iterator<Item = (&'a String, bool)>,
        skipped_damage: Option<u64>,
        image: &Image,
    ) {
        // Below level 6 the image has no marks, so a loss counts for the groups that look as if it had hit them.
        let unmarked_loss = image.last_loss(partition.id).filter(|_| !image.allows(Feature::Forks));
        // The damage stays in the log, but has taken nothing from the groups that came later.
        let is_new_damage = skipped_damage.is_some_and(|digest| !is_marked(image, partition, digest));
        for (group, has_progress) in groups {
            let is_empty = || image.groups.groups.get(group).is_some_and(|stored| stored.members.is_empty());
            let is_hit = unmarked_loss.is_some_and(|epoch| {
                epoch == partition.epoch || (!has_progress && (image.share_group(group).is_some() || is_empty()))
            });
            let is_new = is_new_damage || is_hit;
            if is_new {
                partition.unstored_losses.lock().insert(group.clone());
            }
            if is_new || image.history.lost_progress.get(group) == Some(&0) {
                logging::warn!(
                    group,
                    "a group may have lost progress, and begins at the oldest record where it has none; \
                     `highwater group reset-offsets` chooses another place"
                );
            }
        }
        *partition.skipped_damage.lock() = skipped_damage;
    }

    /// Stores new marks, and the times at which marked groups have gone on, until the coordinator is gone.
    pub(super) async fn report_losses(runtime: Weak<GroupRuntime>) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let Some(runtime) = runtime.upgrade() else { return };
            runtime.note_open_forks(runtime.timers.now());
            runtime.store_deferred_groups();
            let change = runtime.due_reports();
            if change != HistoryChange::default() {
                let _stored_or_repeated =
                    runtime.controller.submit(change.into(), runtime.settings.assignment_timeout).await;
            }
        }
    }

    pub(super) fn due_reports(&self) -> HistoryChange {
        let (image, mut reports, mut change) = (self.image(), Vec::new(), HistoryChange::default());
        if !image.allows(Feature::Forks) {
            return change;
        }
        let marks = &image.history.lost_progress;
        let report = |partition: &OffsetsPartition, group: &String, resumed_ms| ProgressReport {
            group: group.clone(),
            leader_epoch: partition.epoch.0,
            resumed_ms,
        };
        for partition in self.partitions() {
            let damage = partition.skipped_damage.lock().filter(|digest| !is_marked(&image, &partition, *digest));
            let mut unstored = partition.unstored_losses.lock();
            unstored.retain(|group| image.groups.groups.contains_key(group) && marks.get(group) != Some(&0));
            reports.extend(unstored.iter().map(|group| report(&partition, group, 0)));
            if let Some(digest) = damage.filter(|_| unstored.is_empty()) {
                change.marked_damage.insert(partition.id.partition, digest);
            }
        }
        for (group, _) in marks.iter().filter(|(_, resumed_ms)| **resumed_ms == 0) {
            let resumed_ms = |handle: Arc<GroupHandle>| {
                let state = handle.lock();
                state
                    .is_resumed
                    .then(|| if state.inherited_ms == 0 { clock::wall_ms().max(1) } else { state.inherited_ms })
            };
            if let Ok(partition) = self.partition_of(group)
                && let Some(resumed_ms) = partition.group(group).ok().flatten().and_then(resumed_ms)
            {
                reports.push(report(&partition, group, resumed_ms));
            }
        }
        let mut bytes = 0;
        reports.retain(|report| {
            let fits = bytes < REPORTS_BYTES_MAX;
            bytes += REPORT_BYTES + report.group.len();
            fits
        });
        HistoryChange { groups: reports, ..change }
    }
}

fn is_marked(image: &Image, partition: &OffsetsPartition, damage: u64) -> bool {
    image.history.marked_damage.get(&partition.id.partition) == Some(&damage)
}
