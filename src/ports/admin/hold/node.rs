//! Counts all that this broker would delete without the hold.

use crate::context::errors;
use crate::tier::cluster::TierCluster;
use futures::{FutureExt, StreamExt, stream};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::hold::HoldPart;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::image::topics::Topic;
use highwater_platform::{clock, threads};
use highwater_proto::admin::{DescribeHoldRequest, HeldTopic, HoldReport};
use highwater_tier::objects::uncached::Objects;
use highwater_tier::partition::retention::Retention;
use std::sync::Arc;
use tonic::Status;

pub(super) const NAMED_GROUPS_MAX: usize = 20;
/// Partitions that are counted at a time. Each may hold its list of segments in memory.
const PARTITIONS_AT_ONCE: usize = 8;

/// Returns the held parts among the named topics, or else all parts. Each has the time of its beginning.
pub(super) fn selected(image: &Image, names: &[String]) -> Result<Vec<(HoldPart, i64)>, Status> {
    if let Some(unknown) = names.iter().find(|name| image.topic_by_name(name).is_none()) {
        return Err(Status::not_found(format!("topic '{unknown}' does not exist")));
    }
    let is_named = |part: &HoldPart| matches!(part, HoldPart::Topic(id) if image.topic(*id).is_some_and(|topic| names.contains(&topic.name)));
    Ok(image.unreleased_parts().filter(|(part, _)| names.is_empty() || is_named(part)).collect())
}

pub(super) fn topics(image: &Image, parts: &[(HoldPart, i64)]) -> Vec<Arc<Topic>> {
    let topic =
        |(part, _): &(HoldPart, i64)| if let HoldPart::Topic(id) = part { image.topic(*id).cloned() } else { None };
    parts.iter().filter_map(topic).collect()
}

pub(super) async fn describe(cluster: &TierCluster, request: DescribeHoldRequest) -> Result<HoldReport, Status> {
    // The operator may have corrected a config just now.
    let (image, node) = (cluster.parts.current_image().await?, &cluster.parts.config);
    let (parts, mut report, mut work) = (selected(&image, &request.topics)?, HoldReport::default(), Vec::new());
    for (place, topic) in topics(&image, &parts).into_iter().enumerate() {
        let config = ConfigLayers::new(&image.configs, &node.kafka, node.node_id).topic_config(&topic.name);
        // A mirror follows its source's log start instead.
        let retention = match config.delete && !image.mirrors.is_read_only(topic.id) {
            true => Retention { ms: config.retention_ms, bytes: config.retention_bytes },
            false => Retention { ms: -1, bytes: -1 },
        };
        report.topics.push(HeldTopic { name: topic.name.clone(), compacts: config.compact, ..HeldTopic::default() });
        for (number, _) in (0..).zip(&topic.partitions).filter(|(_, it)| it.leader == Some(node.node_id)) {
            let id = TopicPartition::new(topic.id, number);
            work.push((place, id, image.tiers.partitions.get(&id).copied().unwrap_or_default(), retention));
        }
    }
    let counting = |(place, id, entry, retention): (usize, TopicPartition, TieredPartition, Retention)| {
        let cluster = cluster.clone();
        async move { (place, count(&cluster, id, entry, retention).await) }.boxed()
    };
    let mut counts = stream::iter(work).map(counting).buffer_unordered(PARTITIONS_AT_ONCE).boxed();
    while let Some((place, counted)) = counts.next().await {
        let Some((expired, all)) = counted else { continue };
        let topic = &mut report.topics[place];
        topic.expired_records += expired;
        topic.records += all;
        topic.counted_partitions += 1;
    }
    if parts.iter().any(|(part, _)| *part == HoldPart::Cluster) {
        let strays = cluster.parts.local_partitions.stray_totals();
        (report.stray_directories, report.stray_bytes) = (strays.folders as u64, strays.bytes);
        let groups = cluster.parts.groups.get().cloned();
        let counting = threads::spawn_blocking(move || groups?.expired_offsets(NAMED_GROUPS_MAX));
        match counting.await.map_err(|_| errors::stopping())? {
            Some(expired) => (report.expired_offsets, report.expired_groups) = expired,
            None => report.unknown.push(format!("broker {} has not loaded all its groups", node.node_id)),
        }
    }
    Ok(report)
}

/// Returns the expired records of a partition, and all its records. Returns `None` if they cannot be counted here.
async fn count(
    cluster: &TierCluster,
    id: TopicPartition,
    entry: TieredPartition,
    retention: Retention,
) -> Option<(u64, u64)> {
    let partition = cluster.local.partition(id)?;
    let status = Some(partition.status()).filter(|status| status.is_leader)?;
    let looking = threads::spawn_blocking(move || {
        let pending_bytes = partition.tier_status().map_or(0, |tier| tier.pending_bytes);
        Some((partition.expired_end(retention.ms, retention.bytes, clock::wall_ms())?, pending_bytes))
    });
    let (on_disk, pending_bytes) = looking.await.ok()??;
    let in_bucket = expired_in_bucket(cluster, id, entry, retention, pending_bytes).await?;
    let end = if in_bucket < entry.end() { in_bucket } else { in_bucket.max(on_disk) };
    let below = |end: Offset| u64::try_from(end.0 - status.log_start.0).unwrap_or(0);
    Some((below(end), below(status.high_watermark.max(end))))
}

/// Returns the end of the expired segments in the bucket. The disks have `pending_bytes` behind the last one.
async fn expired_in_bucket(
    cluster: &TierCluster,
    id: TopicPartition,
    entry: TieredPartition,
    retention: Retention,
    pending_bytes: u64,
) -> Option<Offset> {
    let (now_ms, bytes, end) = (clock::wall_ms(), entry.bytes().saturating_add(pending_bytes), entry.start);
    let oldest = entry.stored.and_then(|stored| stored.oldest).filter(|_| entry.has_records());
    if oldest
        .is_none_or(|it| it.end > end && !retention.has_passed(it.newest_ms, bytes.saturating_sub(it.bytes), now_ms))
    {
        return Some(end);
    }
    let objects = Objects::new(cluster.local.bucket().ok()?.client(), id);
    let manifest = objects.manifest(entry.manifest()?).await.ok()?;
    let segments = objects.segments(&manifest).await.ok()?;
    Some(retention.expired(&segments, end, bytes, now_ms).last().map_or(end, |last| last.end.max(end)))
}
