//! Keeps a move from deleting the last good copy of tiered records. The disks of a partition's replicas differ, because
//! a new replica begins at the tiered end.

use super::service::TierService;
use crate::context::errors;
use crate::context::progress::{Progress, refused};
use futures::StreamExt;
use highwater_admin_api::ranges::in_words;
use highwater_proto::admin::tier_server::Tier;
use highwater_proto::admin::*;
use highwater_text::quoting::operand;
use std::collections::BTreeMap;
use tonic::{Request, Status};

/// Fails unless the bucket has the records that only the leaving replicas have on their disks. It checks the moves
/// without a new replica, because those complete at once, and the partitions in which a replica knows of a fault.
pub(crate) async fn check(
    tier: &TierService,
    topic: &str,
    moves: &[ReplicaMove],
    progress: &Progress<MoveTopicResponse>,
) -> Result<(), Status> {
    let request = DescribeTierRequest { topic: topic.to_string(), with_disks: true };
    let offsets = doubtful_offsets(tier.describe(Request::new(request)).await?.get_ref(), moves);
    if offsets.is_empty() {
        return Ok(());
    }
    let refusal = format!("nothing was moved, because no remaining replica has {}", in_words(&offsets));
    let unchecked =
        |status: Status| refused(format!("{refusal}, and the bucket cannot be checked: {}", status.message()));
    let request = VerifyTierRequest { topic: topic.to_string(), deep: true, offsets };
    let mut reports = tier.verify(Request::new(request)).await.map_err(unchecked)?.into_inner();
    while let Some(report) = reports.next().await {
        let VerifyTierResponse { segments, segments_total, problems, is_complete, .. } = report.map_err(unchecked)?;
        if let Some(first) = problems.first() {
            return Err(refused(format!(
                "{refusal}, and the bucket's copy is not whole ({}); run `highwater tier repair --deep {}` first",
                first.problem,
                operand(topic)
            )));
        }
        if is_complete {
            return Ok(());
        }
        progress.send(MoveTopicResponse { segments, segments_total, plan: None }).await;
    }
    Err(unchecked(errors::stopping()))
}

fn doubtful_offsets(described: &DescribeTierResponse, moves: &[ReplicaMove]) -> Vec<TierRange> {
    let targets = BTreeMap::from_iter(moves.iter().map(|one| (one.partition, &one.to)));
    let partitions = described.partitions.iter().zip(described.disks.chunk_by(|a, b| a.partition == b.partition));
    partitions.filter_map(|(one, disks)| only_on_leaving(one, disks, targets.get(&one.partition)?)).collect()
}

/// A replica that does not respond counts as empty, because removing a dead one must stay possible.
fn only_on_leaving(partition: &TierPartition, disks: &[TierDisk], target: &[i32]) -> Option<TierRange> {
    let lowest_start = |stays: bool| {
        disks.iter().filter(|disk| target.contains(&disk.node) == stays).filter_map(|disk| disk.start).min()
    };
    let adds_none = target.iter().all(|node| disks.iter().any(|disk| disk.node == *node));
    let start = lowest_start(false)?.max(partition.start);
    let end = lowest_start(true).unwrap_or(i64::MAX).min(partition.tiered_end);
    let (topic, partition) = (partition.topic.clone(), partition.partition);
    let is_doubtful = adds_none || disks.iter().any(|disk| disk.has_last_copy);
    (is_doubtful && start < end).then_some(TierRange { topic, partition, start, end })
}
