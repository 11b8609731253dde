//! Looks at the disks of all replicas of a tiered topic. They differ, because a new replica begins at the tiered end.

use crate::cluster_access::{ClusterAccess, call_error};
use highwater_proto::admin::{DescribeTierRequest, TierDisk, TierPartition};
use tonic::Code;

/// Returns the partitions with their disks; none if the topic is not tiered, or does not exist. A node of release 0.4
/// tells no disks.
pub(crate) async fn describe(
    access: &ClusterAccess,
    topic: &str,
) -> anyhow::Result<Vec<(TierPartition, Vec<TierDisk>)>> {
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
