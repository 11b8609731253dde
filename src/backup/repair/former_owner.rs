//! Keeps the records of a former owner of the bucket out of a repair.
//!
//! A restore gives the offsets behind its checkpoint to new records. The old cluster's objects with those offsets stay
//! in the bucket for a while, and look like this cluster's own.

use highwater_controller::bucket::restore;
use highwater_ids::{RaftIndex, TopicPartition};
use highwater_metadata::image::Image;
use highwater_platform::store::StoreErrorKind;
use highwater_tier::bucket::Bucket;
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::checkpoint::storage;
use highwater_tier::error::TierError;
use std::ops::Range;

/// Whether this cluster has got its bucket by a restore or a claim.
pub(crate) fn exists(image: &Image) -> bool {
    image.tiers.bucket.inherited_checkpoint > 0
}

/// Returns the revisions that the restores of this cluster and of its ancestors have skipped. Those of a restore are
/// known while its first checkpoint is kept.
pub(crate) async fn abandoned_revisions(
    bucket: &Bucket,
    image: &Image,
    id: TopicPartition,
) -> Result<Vec<Range<u64>>, TierError> {
    let (mut cluster, mut abandoned) = (image.cluster_id, Vec::new());
    let mut listing = storage::list(bucket).await?;
    listing.retain(|kept| kept.number <= image.tiers.bucket.inherited_checkpoint);
    for kept in listing.into_iter().rev() {
        match storage::read(bucket, kept.number).await {
            Err(CheckpointError::Store(error)) if error.kind != StoreErrorKind::NotFound => return Err(error.into()),
            // Only the checkpoint with which a restore takes the bucket has no Raft index.
            Ok(first) if first.header.owner == cluster && first.header.index == RaftIndex(0) => {
                let saved = first.contents.tiered_partitions().find(|(saved, _)| *saved == id);
                abandoned.extend(saved.map(|(_, entry)| restore::abandoned_revisions(entry)));
                cluster = first.contents.cluster;
            }
            _ => {}
        }
    }
    Ok(abandoned)
}
