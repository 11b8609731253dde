//! Takes a bucket from another cluster for a restore.

use super::cluster::TierCluster;
use super::source::Source;
use crate::context::progress::refused;
use highwater_controller::bucket::writer::contact;
use highwater_ids::RaftIndex;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::intent::Intent;
use highwater_platform::random;
use highwater_tier::checkpoint::format::{Checkpoint, Header};
use highwater_tier::checkpoint::storage;
use highwater_tier::checkpoint::supplement::Supplement;
use highwater_tier::probe;
use std::sync::Arc;
use tonic::Status;

pub(crate) async fn submit(cluster: &TierCluster, change: BucketChange) -> Result<(), Status> {
    cluster.parts.submit_one(Intent::ChangeBucket(change)).await
}

/// Writes the checkpoint again under the next number, with this cluster as its owner. The former owner then
/// stops. Another writer may be faster, so the caller must read the newest checkpoint again.
pub(crate) async fn for_restore(cluster: &TierCluster, source: &Source) -> Result<(), Status> {
    let (bucket, writer) = (cluster.local.bucket()?, random::uuid());
    let store_id = match probe::read(bucket.store()).await.map_err(refused)? {
        Some(id) => id,
        None => probe::replace(bucket.store(), random::uuid()).await.map_err(refused)?,
    };
    submit(cluster, BucketChange::BeginRestore { store_id, writer }).await?;
    let owner = cluster.parts.image().cluster_id;
    let header = Header { owner, writer, index: RaftIndex(0), ..source.checkpoint.header };
    let supplement = Some(Supplement {
        owner: contact(&cluster.parts.quorum, bucket),
        restored_from: Some(source.number),
        next_schema_id: source.first_schema_id(),
        untiered_ends: None,
        mirrors: None,
        forks: Vec::new(),
        ..source.checkpoint.supplement.clone().unwrap_or_default()
    });
    let claim = Arc::new(Checkpoint { header, supplement, ..Checkpoint::clone(&source.checkpoint) });
    storage::create(bucket, source.highest_number() + 1, claim).await.map(drop).map_err(refused)
}
