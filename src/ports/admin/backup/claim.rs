//! Takes a bucket from another cluster for a restore.

use crate::context::progress::refused;
use crate::tier::cluster::TierCluster;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::intent::Intent;
use highwater_platform::random;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::backup::draft::contact;
use highwater_tier::backup::restore::source::Source;
use highwater_tier::bucket::probe;
use std::sync::Arc;
use tonic::Status;

pub(crate) async fn submit(cluster: &TierCluster, change: BucketChange) -> Result<(), Status> {
    cluster.parts.submit_one(Intent::ChangeBucket(change)).await
}

/// Writes the checkpoint again under the next number, with this cluster as its owner. The former owner then
/// stops. Another writer may be faster, so the caller must read the newest checkpoint again.
pub(crate) async fn for_restore(cluster: &TierCluster, source: &Source) -> Result<(), Status> {
    let (bucket, writer) = (cluster.local.bucket()?, random::uuid());
    let bucket_id = match probe::read(bucket.client()).await.map_err(refused)? {
        Some(id) => id,
        None => probe::replace(bucket.client(), random::uuid()).await.map_err(refused)?,
    };
    submit(cluster, BucketChange::BeginRestore { bucket_id, writer }).await?;
    let claim =
        Arc::new(source.as_claim(cluster.parts.image().cluster_id, writer, contact(&cluster.parts.quorum, bucket)));
    storage::create(bucket, source.highest_number() + 1, claim).await.map(drop).map_err(refused)
}
