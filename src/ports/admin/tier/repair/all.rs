//! Has the leaders repair their partitions, one after the other, and then writes a checkpoint.

use super::leader;
use crate::context::nodes::CallTerms;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use crate::tier::status::tiered_topics;
use highwater_ids::TopicPartition;
use highwater_proto::admin::{RepairPartitionRequest, RepairTierRequest, RepairTierResponse};
use highwater_proto::rpc;
use std::time::Duration;
use tonic::Status;

/// A deep check downloads the whole partition. The connection's keep-alive notices a leader that is gone.
const LEADER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(7 * 86_400));

pub(crate) async fn run(
    cluster: TierCluster,
    request: RepairTierRequest,
    progress: Progress<RepairTierResponse>,
) -> Result<RepairTierResponse, Status> {
    let image = cluster.parts.proven_image().await?;
    cluster.until_writable().await?;
    let mut wanted = Vec::new();
    for topic in tiered_topics(&image, &request.topic)? {
        let ids = (0..).take(topic.partitions.len()).map(|number| TopicPartition::new(topic.id, number));
        let is_stored = |id: &TopicPartition| image.tiers.partitions.get(id).is_some_and(|it| it.stored.is_some());
        wanted.extend(ids.filter(is_stored).map(|id| (topic.name.clone(), id)));
    }
    if wanted.is_empty() {
        return Err(refused("nothing was checked, because no such partition has records in the bucket"));
    }
    let (partitions_total, mut partitions, mut has_changed) = (wanted.len() as u64, 0, false);
    for (topic, id) in wanted {
        let name = format!("{topic}-{}", id.partition);
        let skip =
            request.skip.iter().filter(|it| it.topic == topic && it.partition == id.partition).cloned().collect();
        let call = RepairPartitionRequest { topic, partition: id.partition, deep: request.deep, skip };
        let leader = cluster.parts.image().partition(id).and_then(|partition| partition.leader);
        let here = |request| leader::run(cluster.clone(), request);
        let outcome = match leader {
            Some(leader) => cluster
                .parts
                .nodes
                .ask(leader, rpc::tier::REPAIR_PARTITION, call, LEADER_CALL, here)
                .await
                .map_err(Status::from),
            None => Err(Status::unavailable("it has no leader")),
        };
        let mut report = outcome.unwrap_or_else(|status| RepairTierResponse {
            problems: vec![status.message().to_string()],
            ..RepairTierResponse::default()
        });
        report.problems.iter_mut().for_each(|problem| *problem = format!("{name}: {problem}"));
        has_changed |= report.revisions > 0;
        partitions += 1;
        progress.send(RepairTierResponse { partitions, partitions_total, ..report }).await;
    }
    let mut last = RepairTierResponse { partitions, partitions_total, is_complete: true, ..Default::default() };
    // The newest checkpoint still leads to the damaged objects.
    if has_changed && let Err(status) = cluster.write_checkpoint().await {
        last.problems
            .push(format!("no checkpoint has the repairs yet: {}; run `highwater tier sync`", status.message()));
    }
    Ok(last)
}
