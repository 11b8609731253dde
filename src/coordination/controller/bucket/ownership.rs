//! Decides whether this cluster may write the next checkpoint. The bucket belongs to the writer of the newest one.

use super::error::KeeperError;
use super::peers::BucketPeers;
use crate::error::{ControllerError, PROPOSE_TIMEOUT};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_ids::BrokerEpoch;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::command::{Answer, Command};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::levels::Feature;
use highwater_metadata::quorum::Quorum;
use highwater_platform::store::StoreErrorKind;
use highwater_tier::bucket::{Bucket, BucketError};
use highwater_tier::checkpoint::format::Header;
use highwater_tier::checkpoint::storage::{self, Listed};
use highwater_tier::{probe, verify};
use std::sync::Arc;
use uuid::Uuid;

/// The directory with the objects of all partitions.
pub const TOPICS_DIRECTORY: &str = "topics";

/// Tells whether `image` may follow a checkpoint. It may not if another cluster wrote it, nor if it is ahead of the
/// image, as after a return to old data directories.
pub fn may_follow(image: &Image, number: u64, header: &Header) -> bool {
    let state = &image.tiers.bucket;
    number <= state.accepted_checkpoint || (state.writers.contains(&header.writer) && header.index <= image.index)
}

/// Checks that the cluster may use a bucket yet.
pub(super) fn check_level(image: &Image) -> Result<(), KeeperError> {
    if image.brokers.is_empty() {
        return Err(KeeperError::Waiting("no broker has registered".to_string()));
    }
    image.require(Feature::Tiering).map_err(|refusal| KeeperError::Waiting(refusal.to_string()))
}

/// Commits `writer` as the cluster's next writer, or else notes in the image that the bucket is another cluster's.
pub(super) async fn claim(
    quorum: &Quorum,
    bucket: &Bucket,
    peers: &dyn BucketPeers,
    listing: &[Listed],
    writer: Uuid,
) -> Result<(), KeeperError> {
    let newest = storage::newest_header(bucket, listing).await?;
    let probed = probe::read(bucket.store()).await?;
    let image = current_image(quorum).await?;
    let state = &image.tiers.bucket;
    let store_id = match (state.ownership, newest) {
        (Ownership::Restoring, _) => return Err(BucketError::Restoring.into()),
        (Ownership::Lost { to }, _) => return Err(BucketError::lost(&image, to).into()),
        (Ownership::Owned, _) if probed != Some(state.store_id) => return Err(bucket.other_store().into()),
        (Ownership::Owned, Some((number, header))) if !may_follow(&image, number, &header) => {
            commit(quorum, BucketChange::Yield { to: header.owner }).await?;
            return Err(BucketError::lost(&image, header.owner).into());
        }
        (Ownership::Owned, _) if storage::newest_number(listing) < state.accepted_checkpoint => {
            return Err(bucket.older_copy(state.accepted_checkpoint).into());
        }
        (Ownership::Owned, _) => check_shared(quorum, bucket, peers).await.map(|()| state.store_id)?,
        (Ownership::Unclaimed | Ownership::Foreign { .. }, Some((_, Header { owner, .. }))) => {
            if state.ownership != (Ownership::Foreign { owner }) {
                commit(quorum, BucketChange::Yield { to: owner }).await?;
            }
            return Err(BucketError::Foreign(owner).into());
        }
        (Ownership::Unclaimed | Ownership::Foreign { .. }, None) => prepare_empty(bucket, listing).await?,
    };
    check_location(bucket, &image).await?;
    commit(quorum, BucketChange::Claim { store_id, writer, newest_checkpoint: storage::newest_number(listing) }).await
}

/// Checks that most voters see this node's store. Otherwise a node with the URL of a copy would make that copy the
/// cluster's bucket by winning an election.
async fn check_shared(quorum: &Quorum, bucket: &Bucket, peers: &dyn BucketPeers) -> Result<(), KeeperError> {
    let mut others = quorum.status().members;
    others.retain(|member| member.voter && member.node != quorum.me());
    let mut needed = others.len().div_ceil(2);
    if needed == 0 {
        return Ok(());
    }
    let mark = match probe::write_mark(bucket.store()).await {
        // The checkpoint fails too, and its error makes the controller free space.
        Err(error) if error.kind == StoreErrorKind::Full => return Ok(()),
        written => written?,
    };
    let (mut answers, mut reasons) = (FuturesUnordered::new(), Vec::new());
    for member in others {
        let (node, finding) = (member.node.node, peers.find_mark(member.address, mark.clone()));
        answers.push(async move { (node, finding.await) });
    }
    let mut has_objection = false;
    while let Some((node, found)) = answers.next().await {
        has_objection |= found == Ok(Some(false));
        match found {
            // A node that cannot tell must not stop the checkpoints for a whole rolling upgrade.
            Ok(Some(true) | None) if needed == 1 => return Ok(()),
            Ok(Some(true) | None) => needed -= 1,
            Ok(Some(false)) => reasons.push(format!("node {node} has another store")),
            Err(error) => reasons.push(format!("node {node} does not tell its store ({error})")),
        }
    }
    reasons.sort();
    let reasons = reasons.join(", ");
    Err(if has_objection { KeeperError::StoreNotShared(reasons) } else { KeeperError::Waiting(reasons) })
}

/// Checks that a bucket under a new URL has all records. In a bucket that has stayed in its place, a lost object must
/// not stop the other partitions.
async fn check_location(bucket: &Bucket, image: &Image) -> Result<(), KeeperError> {
    if probe::is_checked_location(bucket).await? {
        return Ok(());
    }
    // After a restore or a takeover, an operator has just been told what the bucket lacks.
    let state = &image.tiers.bucket;
    if state.inherited_checkpoint == 0 || state.inherited_checkpoint != state.accepted_checkpoint {
        let (mut absent, mut partitions) = (verify::absent_records(bucket.store(), image), 0);
        while let Some(found) = absent.next().await {
            partitions += u64::from(!found?.1.is_empty());
        }
        if partitions > 0 {
            return Err(BucketError::PartialCopy { url: bucket.store().url().to_string(), partitions }.into());
        }
    }
    // After a failure, such as a full store, the next claim only repeats the check.
    let _ = probe::note_checked_location(bucket).await;
    Ok(())
}

/// Tells all nodes of a new checkpoint, so that each looks for it in its own store.
pub(super) async fn announce(quorum: &Quorum, writer: Uuid, newest_checkpoint: u64) -> Result<(), KeeperError> {
    let store_id = quorum.image().tiers.bucket.store_id;
    commit(quorum, BucketChange::Claim { store_id, writer, newest_checkpoint }).await
}

/// Returns the epoch of the broker that has started last. That broker waits for a checkpoint from after its start.
pub(super) fn newest_registration(image: &Image) -> Option<BrokerEpoch> {
    image.brokers.values().map(|broker| broker.epoch).max()
}

/// Checks that the bucket holds nothing of another cluster, and gives it a probe object. Returns the store's id.
pub async fn prepare_empty(bucket: &Bucket, listing: &[Listed]) -> Result<Uuid, KeeperError> {
    if !listing.is_empty() || !bucket.store().directories(TOPICS_DIRECTORY).await?.is_empty() {
        return Err(KeeperError::NotEmpty);
    }
    probe::create(bucket.store()).await?.ok_or(KeeperError::NoConditionalWrites)
}

/// Returns the checkpoints and a current image, if this cluster wrote the newest checkpoint. A controller that cannot
/// write a checkpoint proves its ownership this way.
pub(super) async fn owned_checkpoints(
    quorum: &Quorum,
    bucket: &Bucket,
) -> Result<(Vec<Listed>, Arc<Image>), KeeperError> {
    let image = current_image(quorum).await?;
    // `check_writable` would wait for a checkpoint since this node's start.
    bucket.check_probed(&image)?;
    let (listing, is_owned) = (storage::list(bucket).await?, image.tiers.bucket.ownership == Ownership::Owned);
    match storage::newest_header(bucket, &listing).await? {
        Some((number, header)) if is_owned && may_follow(&image, number, &header) => Ok((listing, image)),
        _ => Err(KeeperError::NumberTaken),
    }
}

/// Returns an image with everything that was committed before the call. Fails on a deposed controller.
pub(super) async fn current_image(quorum: &Quorum) -> Result<Arc<Image>, KeeperError> {
    // Nodes of every release can apply this command.
    let barrier = Command::ChangeGroups { changes: Vec::new() };
    quorum.propose(barrier, PROPOSE_TIMEOUT).await.map_err(ControllerError::from)?;
    Ok(quorum.image())
}

async fn commit(quorum: &Quorum, change: BucketChange) -> Result<(), KeeperError> {
    match quorum.propose(Command::ChangeBucket(change), PROPOSE_TIMEOUT).await.map_err(ControllerError::from)? {
        (_, Answer::Refused(error)) => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;

    #[test]
    fn an_image_follows_only_its_own_older_checkpoints() {
        let (ours, theirs, mut image) = (Uuid::from_u128(1), Uuid::from_u128(2), Image::default());
        let claim = BucketChange::Claim { store_id: Uuid::max(), writer: ours, newest_checkpoint: 4 };
        image.apply(RaftIndex(10), &Command::ChangeBucket(claim));
        let follows = |number, writer, index| {
            may_follow(&image, number, &Header { writer, index: RaftIndex(index), ..Header::default() })
        };
        assert!(follows(5, ours, 10) && follows(4, theirs, 99));
        assert!(!follows(5, theirs, 1), "a copy of the data directories has the same cluster id, but another writer");
        assert!(!follows(5, ours, 11), "the data directories are older than the checkpoint");
    }
}
