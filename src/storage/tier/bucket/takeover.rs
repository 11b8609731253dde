//! Decides whether `highwater tier claim` may make this cluster the owner of the bucket that it had before, or of an
//! empty one.
//!
//! The owner deletes every object that its own checkpoints do not need. So a claim also compares the bucket with the
//! image in both directions, and needs the operator's consent to a loss.

use super::error::{BucketError, KeeperError};
use super::handle::Bucket;
use super::ownership::{may_follow, prepare_empty};
use super::probe;
use crate::backup::checkpoint::format::Header;
use crate::backup::checkpoint::storage::{self, Listed};
use crate::error::TierError;
use crate::objects::name::ObjectKind;
use crate::objects::uncached::Objects;
use crate::objects::verify;
use highwater_ids::Offset;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_text::words::named;
use std::collections::BTreeSet;
use std::ops::Range;
use uuid::Uuid;

/// The bucket as a claim has found it.
pub struct Takeover {
    pub listing: Vec<Listed>,
    /// The header of the newest checkpoint, unless this cluster may follow it.
    pub other_writer: Option<Header>,
    /// The cluster owns a bucket that this one is not, or is behind. So this node alone may have a wrong URL.
    pub may_be_wrong_bucket: bool,
    is_same_bucket: bool,
    has_lost_probe: bool,
}

impl Takeover {
    pub async fn look(bucket: &Bucket, image: &Image) -> Result<Takeover, KeeperError> {
        let (state, refuse) = (&image.tiers.bucket, |reason: &str| Err(KeeperError::CannotClaim(reason.to_string())));
        if state.ownership.is_new() {
            return refuse(
                "this cluster never owned a bucket. It claims an empty one by itself, and takes another cluster's only \
                 with `highwater cluster restore`",
            );
        }
        if state.ownership == Ownership::Restoring {
            return Err(BucketError::of_restore(image).into());
        }
        let listing = storage::list(bucket).await?;
        let newest = storage::newest_header(bucket, &listing).await?;
        let probed = probe::read(bucket.client()).await?;
        let has_lost_probe =
            probed.is_none() && newest.is_some_and(|(_, header)| state.writers.contains(&header.writer));
        let is_same_bucket = probed == Some(state.bucket_id) || has_lost_probe;
        if !is_same_bucket && newest.is_some() {
            return refuse("the bucket holds another cluster, and was never this one's; correct highwater.tier.url");
        }
        if !is_same_bucket && image.tiers.partitions.values().any(|entry| entry.stored.is_some()) {
            return refuse(&records_elsewhere(image));
        }
        let is_behind = storage::newest_number(&listing) < state.accepted_checkpoint;
        let may_be_wrong_bucket = state.ownership == Ownership::Owned && (!is_same_bucket || is_behind);
        let other_writer = newest.filter(|(number, header)| !may_follow(image, *number, header)).map(|(_, it)| it);
        Ok(Takeover { listing, other_writer, may_be_wrong_bucket, is_same_bucket, has_lost_probe })
    }

    /// Writes the objects by which nodes recognize the bucket, and returns its id.
    pub async fn prepare(&self, bucket: &Bucket, image: &Image) -> Result<Uuid, KeeperError> {
        let id = match (self.is_same_bucket, self.has_lost_probe) {
            (true, false) => image.tiers.bucket.bucket_id,
            (true, true) => probe::replace(bucket.client(), image.tiers.bucket.bucket_id).await?,
            (false, _) => prepare_empty(bucket, &self.listing).await?,
        };
        probe::note_checked_location(bucket).await?;
        Ok(id)
    }
}

/// Returns the reason why the cluster cannot take an empty bucket, and the way out if the old one is gone.
fn records_elsewhere(image: &Image) -> String {
    let stored = image.tiers.partitions.iter().filter(|(_, entry)| entry.stored.is_some());
    let names = stored.filter_map(|(id, _)| image.topic(id.topic)).map(|topic| topic.name.as_str());
    format!(
        "the records of {} are in another bucket; correct highwater.tier.url. If that bucket is lost for good, turn \
         their tiering off, claim this bucket, and turn it on again. `highwater tier disable` does that for a topic \
         whose disks have all its records",
        named("topic", &Vec::from_iter(BTreeSet::from_iter(names)))
    )
}

/// Returns the offsets of another writer's entry that a claim turns into garbage.
pub async fn only_theirs(
    objects: &Objects,
    ours: &TieredPartition,
    theirs: &TieredPartition,
) -> Result<Vec<Range<Offset>>, TierError> {
    let (kept, other) = (verify::inventory(objects, ours).await?, verify::inventory(objects, theirs).await?);
    let clean_end = ours.stored.map_or(Offset::ZERO, |stored| stored.compaction.clean_end);
    let lost = other.segments.into_iter().filter(|segment| {
        let is_compacted_here = segment.id.revision <= ours.revision && segment.end <= clean_end;
        !kept.objects.contains(&(segment.id, ObjectKind::Segment)) && !is_compacted_here
    });
    Ok(verify::joined(lost.map(|segment| segment.base.max(ours.start).max(theirs.start)..segment.end)))
}
