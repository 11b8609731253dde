//! Keeps the groups that existed before a topic's restore from skipping its records (docs/internals/history.md).

use crate::tier::cluster::TierCluster;
use highwater_ids::TopicId;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::history::{FormerReaders, HistoryChange, former_readers, group_digests};
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_tier::backup::checkpoint::supplement::MarkedGroup;
use std::collections::BTreeSet;
use tonic::Status;

pub(super) const UNMARKED: &str = "until the upgrade is finalized, groups that begin at the latest record skip the restored \
    ones; use `highwater group reset-offsets` before you start their consumers";

/// Stores these groups and the present ones. The topic must come later, because running consumers begin it at once.
///
/// Beyond `FORMER_READERS_MAX` groups, every group counts, also a later one. Backups and links do not carry this list,
/// which is why groups with saved progress also get the mark of lost progress.
pub(super) async fn mark(
    cluster: &TierCluster,
    topic: TopicId,
    readers: &BTreeSet<MarkedGroup>,
    keeps_name: bool,
) -> Result<(), Status> {
    let mut groups = BTreeSet::from_iter(readers.iter().map(|group| group.name.clone()));
    let with_progress = if keeps_name { group_digests(&groups) } else { Vec::new() };
    let image = cluster.parts.image();
    groups.extend(image.groups.groups.keys().cloned());
    groups.extend(image.configs.overrides.keys().filter_map(|resource| match resource {
        ConfigResource::Group(name) => Some(name.clone()),
        _ => None,
    }));
    let former_readers =
        former_readers(topic, &groups, clock::wall_ms()).map(|all| FormerReaders { with_progress, ..all });
    if former_readers.is_none() || !image.allows(Feature::Forks) || image.topic(topic).is_some() {
        return Ok(());
    }
    cluster.parts.submit(Intent::from(HistoryChange { former_readers, ..HistoryChange::default() })).await.map(drop)
}
