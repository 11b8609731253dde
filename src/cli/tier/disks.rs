//! Looks at the disks of all replicas of a tiered topic. They differ, because a new replica begins at the tiered end.

use super::check;
use crate::admin::doctor::finding::operand;
use crate::admin::proto::{
    DescribeTierRequest, ReassignmentChange, TierDisk, TierPartition, TierRange, VerifyTierRequest,
};
use crate::admin::tier::ranges::in_words;
use crate::cli::cluster_access::{ClusterAccess, call_error};
use crate::cli::output::Format;
use anyhow::{Context, bail};
use std::collections::BTreeMap;
use tonic::Code;

/// Returns the partitions with their disks; none if the topic is not tiered, or does not exist. A node of release 0.4
/// tells no disks.
pub async fn describe(access: &ClusterAccess, topic: &str) -> anyhow::Result<Vec<(TierPartition, Vec<TierDisk>)>> {
    let request = DescribeTierRequest { topic: topic.to_string(), with_disks: true };
    let described = match access.tier().await?.describe(request).await {
        Ok(described) => described.into_inner(),
        Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound | Code::Unimplemented) => {
            return Ok(Vec::new());
        }
        Err(status) => return Err(call_error(status)),
    };
    let by_partition = described.disks.chunk_by(|a, b| a.partition == b.partition).map(<[_]>::to_vec);
    Ok(described.partitions.into_iter().zip(by_partition.chain(std::iter::repeat(Vec::new()))).collect())
}

/// Fails unless the bucket has the records that only the leaving replicas have on their disks. It checks the moves
/// without a new replica, because those complete at once, and the partitions in which a replica knows of a fault.
pub async fn check_leaving(
    access: &ClusterAccess,
    topic: &str,
    changes: &[ReassignmentChange],
    format: Format,
) -> anyhow::Result<()> {
    let targets = BTreeMap::from_iter(changes.iter().map(|change| (change.partition, &change.replicas)));
    let partitions = describe(access, topic).await?.into_iter();
    let offsets = partitions.filter_map(|(one, disks)| only_on_leaving(&one, &disks, targets.get(&one.partition)?));
    let offsets = Vec::from_iter(offsets);
    if offsets.is_empty() {
        return Ok(());
    }
    let refusal = format!("nothing was moved, because no remaining replica has {}", in_words(&offsets));
    let request = VerifyTierRequest { topic: topic.to_string(), deep: true, offsets };
    let checked = check::run(request, access, format).await;
    let (_, problems) = checked.with_context(|| format!("{refusal}, and the bucket cannot be checked"))?;
    if let Some(first) = problems.first() {
        bail!(
            "{refusal}, and the bucket's copy is not whole ({}); run `highwater tier repair --deep {}` first",
            first.problem,
            operand(topic)
        );
    }
    Ok(())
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
