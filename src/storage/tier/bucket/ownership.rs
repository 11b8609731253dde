//! Decides whether this cluster may write the next checkpoint. The bucket belongs to the writer of the newest one.

use super::error::{BucketError, KeeperError};
use super::handle::Bucket;
use super::probe;
use crate::backup::checkpoint::format::Header;
use crate::backup::checkpoint::storage::{self, Listed};
use crate::objects::name::TOPICS_DIRECTORY;
use crate::objects::verify;
use futures::StreamExt;
use highwater_ids::{BrokerEpoch, ClusterId};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use uuid::Uuid;

/// The next step of a controller that does not know the newest checkpoint as its own.
pub enum Claim {
    /// The cluster owns the bucket, and goes on once most voters have seen it too.
    Renew,
    /// The cluster takes the bucket, if [`prepare_empty`] agrees.
    First,
    /// The image must note that the bucket is another cluster's.
    Yield { to: ClusterId, reason: BucketError },
}

/// Compares the bucket with an image that was read after it. `probed` is the id in the probe object.
pub fn decide(
    bucket: &Bucket,
    image: &Image,
    listing: &[Listed],
    newest: Option<(u64, Header)>,
    probed: Option<Uuid>,
) -> Result<Claim, BucketError> {
    let state = &image.tiers.bucket;
    match (state.ownership, newest) {
        (Ownership::Restoring, _) => Err(BucketError::Restoring),
        (Ownership::Lost { to }, _) => Err(BucketError::lost(image, to)),
        (Ownership::Owned, _) if probed != Some(state.bucket_id) => Err(bucket.other_bucket()),
        (Ownership::Owned, Some((number, header))) if !may_follow(image, number, &header) => {
            Ok(Claim::Yield { to: header.owner, reason: BucketError::lost(image, header.owner) })
        }
        (Ownership::Owned, _) if storage::newest_number(listing) < state.accepted_checkpoint => {
            Err(bucket.older_copy(state.accepted_checkpoint))
        }
        (Ownership::Owned, _) => Ok(Claim::Renew),
        (Ownership::Foreign { owner }, Some((_, header))) if header.owner == owner => Err(BucketError::Foreign(owner)),
        (_, Some((_, Header { owner, .. }))) => Ok(Claim::Yield { to: owner, reason: BucketError::Foreign(owner) }),
        (_, None) => Ok(Claim::First),
    }
}

/// Tells whether `image` may follow a checkpoint. It may not if another cluster wrote it, nor if it is ahead of the
/// image, as after a return to old data directories.
pub(crate) fn may_follow(image: &Image, number: u64, header: &Header) -> bool {
    let state = &image.tiers.bucket;
    number <= state.accepted_checkpoint || (state.writers.contains(&header.writer) && header.index <= image.index)
}

/// Checks that the cluster may use a bucket yet.
pub fn check_brokers(image: &Image) -> Result<(), KeeperError> {
    if image.brokers.is_empty() {
        return Err(KeeperError::Waiting("no broker has registered".to_string()));
    }
    Ok(())
}

/// Checks that a bucket under a new URL has all records. In a bucket that has stayed in its place, a lost object must
/// not stop the other partitions.
pub async fn check_location(bucket: &Bucket, image: &Image) -> Result<(), KeeperError> {
    if probe::is_checked_location(bucket).await? {
        return Ok(());
    }
    // After a restore or a takeover, an operator has just been told what the bucket lacks.
    let state = &image.tiers.bucket;
    if state.inherited_checkpoint == 0 || state.inherited_checkpoint != state.accepted_checkpoint {
        let (mut absent, mut partitions) = (verify::absent_records(bucket.client(), image), 0);
        while let Some(found) = absent.next().await {
            partitions += u64::from(!found?.1.is_empty());
        }
        if partitions > 0 {
            return Err(BucketError::PartialCopy { url: bucket.client().url().to_string(), partitions }.into());
        }
    }
    // After a failure, such as a full bucket, the next claim only repeats the check.
    let _ = probe::note_checked_location(bucket).await;
    Ok(())
}

/// Returns the epoch of the broker that has started last. That broker waits for a checkpoint from after its start.
pub fn newest_registration(image: &Image) -> Option<BrokerEpoch> {
    image.brokers.values().map(|broker| broker.epoch).max()
}

/// Checks that the bucket holds nothing of another cluster, and gives it a probe object. Returns the bucket's id.
pub async fn prepare_empty(bucket: &Bucket, listing: &[Listed]) -> Result<Uuid, KeeperError> {
    if !listing.is_empty() || !bucket.client().directories(TOPICS_DIRECTORY).await?.is_empty() {
        return Err(KeeperError::NotEmpty);
    }
    probe::create(bucket.client()).await?.ok_or(KeeperError::NoConditionalWrites)
}

/// Returns the checkpoints, if this cluster wrote the newest one. A controller that cannot write a checkpoint proves
/// its ownership this way. `image` must have everything that was committed before the call.
pub async fn owned_checkpoints(bucket: &Bucket, image: &Image) -> Result<Vec<Listed>, KeeperError> {
    // `check_writable` would wait for a checkpoint since this node's start.
    bucket.check_probed(image)?;
    let (listing, is_owned) = (storage::list(bucket).await?, image.tiers.bucket.ownership == Ownership::Owned);
    match storage::newest_header(bucket, &listing).await? {
        Some((number, header)) if is_owned && may_follow(image, number, &header) => Ok(listing),
        _ => Err(KeeperError::NumberTaken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;
    use highwater_metadata::bucket_change::BucketChange;
    use highwater_metadata::command::Command;

    #[test]
    fn an_image_follows_only_its_own_older_checkpoints() {
        let (ours, theirs, mut image) = (Uuid::from_u128(1), Uuid::from_u128(2), Image::default());
        let claim = BucketChange::Claim { bucket_id: Uuid::max(), writer: ours, newest_checkpoint: 4 };
        image.apply(RaftIndex(10), &Command::ChangeBucket(claim));
        let follows = |number, writer, index| {
            may_follow(&image, number, &Header { writer, index: RaftIndex(index), ..Header::default() })
        };
        assert!(follows(5, ours, 10) && follows(4, theirs, 99));
        assert!(!follows(5, theirs, 1), "a copy of the data directories has the same cluster id, but another writer");
        assert!(!follows(5, ours, 11), "the data directories are older than the checkpoint");
    }
}
