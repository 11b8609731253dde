//! Takes a bucket from another cluster for a restore.

use super::cluster::TierCluster;
use super::progress::refused;
use crate::admin::intents;
use crate::ids::RaftIndex;
use crate::metadata::bucket_change::BucketChange;
use crate::metadata::image::Image;
use crate::metadata::image::bucket::Ownership;
use crate::metadata::intent::Intent;
use crate::platform::random;
use crate::tier::checkpoint::format::{Checkpoint, Header};
use crate::tier::checkpoint::storage::{self, Listed};
use crate::tier::probe;
use std::sync::Arc;
use tonic::Status;

/// The checkpoint that a restore uses.
pub struct Source {
    pub number: u64,
    pub checkpoint: Arc<Checkpoint>,
    pub listing: Vec<Listed>,
    /// The operator has named the checkpoint. Otherwise all newer ones are damaged.
    pub is_chosen: bool,
}

impl Source {
    /// Reads the chosen checkpoint, or else the newest. Once this cluster has claimed the bucket, the claim counts.
    pub async fn read(cluster: &TierCluster, chosen: Option<u64>) -> Result<Source, Status> {
        let bucket = cluster.local.bucket()?;
        let listing = storage::list(bucket).await.map_err(refused)?;
        let (number, checkpoint) = storage::newest(bucket, &listing).await.map_err(refused)?.ok_or_else(|| {
            refused(format!("{} has no readable checkpoint; check highwater.tier.url", bucket.store().url()))
        })?;
        let (newest, image) =
            (Source { number, checkpoint: Arc::new(checkpoint), listing, is_chosen: false }, cluster.quorum.image());
        let is_claimed = image.tiers.bucket.ownership == Ownership::Restoring && newest.is_ours(&image);
        let Some(number) = chosen.filter(|_| !is_claimed) else { return Ok(newest) };
        if !newest.listing.iter().any(|kept| kept.number == number) {
            return Err(Status::not_found(format!("checkpoint {number} is not kept; --dry-run shows those that are")));
        }
        let checkpoint = Arc::new(storage::read(bucket, number).await.map_err(refused)?);
        Ok(Source { number, checkpoint, is_chosen: true, ..newest })
    }

    pub fn highest_number(&self) -> u64 {
        storage::newest_number(&self.listing)
    }

    /// Tells whether this is the newest checkpoint, and was written by the cluster of `image`.
    pub fn is_ours(&self, image: &Image) -> bool {
        self.number == self.highest_number() && image.tiers.bucket.writers.contains(&self.checkpoint.header.writer)
    }
}

pub async fn submit(cluster: &TierCluster, change: BucketChange) -> Result<(), Status> {
    intents::submit_one(&*cluster.controller, Intent::ChangeBucket(change)).await
}

/// Writes the checkpoint again under the next number, with this cluster as its owner. The former owner then
/// stops. Another writer may be faster, so the caller must read the newest checkpoint again.
pub async fn for_restore(cluster: &TierCluster, source: &Source) -> Result<(), Status> {
    let (bucket, writer) = (cluster.local.bucket()?, random::uuid());
    let store_id = match probe::read(bucket.store()).await.map_err(refused)? {
        Some(id) => id,
        None => probe::replace(bucket.store(), random::uuid()).await.map_err(refused)?,
    };
    submit(cluster, BucketChange::BeginRestore { store_id, writer }).await?;
    let owner = cluster.quorum.image().cluster_id;
    let header = Header { owner, writer, index: RaftIndex(0), ..source.checkpoint.header };
    let claim = Arc::new(Checkpoint { header, ..Checkpoint::clone(&source.checkpoint) });
    storage::create(bucket, source.highest_number() + 1, claim).await.map(drop).map_err(refused)
}
