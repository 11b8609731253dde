//! Keeps the records of a former owner of the bucket out of a repair.
//!
//! A restore gives the offsets behind its checkpoint to new records. The old cluster's objects with those offsets stay
//! in the bucket for a while, and look like this cluster's own.

use super::rebuild::OwnHistory;
use crate::backup::checkpoint::error::CheckpointError;
use crate::backup::checkpoint::storage;
use crate::backup::restore::partitions::abandoned_revisions;
use crate::bucket::handle::Bucket;
use crate::error::TierError;
use highwater_ids::{RaftIndex, TopicPartition};
use highwater_metadata::image::Image;
use highwater_platform::bucket::RequestErrorKind;
use std::sync::Arc;

/// Whether the bucket may hold other records at the partition's offsets, after a restore, a claim or a fork.
pub fn may_have_left_records(image: &Image, id: TopicPartition) -> bool {
    image.tiers.bucket.inherited_checkpoint > 0 || image.partition(id).is_some_and(|it| it.unclean_epoch.is_some())
}

/// The image has the revisions that this cluster has skipped from level 6 on. Those of an earlier restore are known
/// while its first checkpoint is kept.
pub async fn own_history(bucket: &Bucket, image: Arc<Image>, id: TopicPartition) -> Result<OwnHistory, TierError> {
    let (mut cluster, mut abandoned) = (image.cluster_id, image.skipped_revisions(id));
    let mut listing = storage::list(bucket).await?;
    listing.retain(|kept| kept.number <= image.tiers.bucket.inherited_checkpoint);
    for kept in listing.into_iter().rev() {
        match storage::read(bucket, kept.number).await {
            Err(CheckpointError::Request(error)) if error.kind != RequestErrorKind::NotFound => {
                return Err(error.into());
            }
            // Only the checkpoint with which a restore takes the bucket has no Raft index.
            Ok(first) if first.header.owner == cluster && first.header.index == RaftIndex(0) => {
                let saved = first.contents.tiered_partitions().find(|(saved, _)| *saved == id);
                abandoned.extend(saved.map(|(_, entry)| abandoned_revisions(entry)));
                cluster = first.contents.cluster;
            }
            _ => {}
        }
    }
    Ok(OwnHistory { image, abandoned })
}
