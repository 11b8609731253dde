//! Claims the bucket through Raft, or yields it, as `tier/bucket/ownership.rs` decides.

use super::peers::BackupPeers;
use crate::error::{ControllerError, PROPOSE_TIMEOUT};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::command::{Answer, Command};
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::bucket::RequestErrorKind;
use highwater_tier::backup::checkpoint::storage::{self, Listed};
use highwater_tier::bucket::error::KeeperError;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::bucket::ownership::{self, Claim};
use highwater_tier::bucket::probe;
use std::sync::Arc;
use uuid::Uuid;

/// Commits `writer` as the cluster's next writer, or else notes in the image that the bucket is another cluster's.
pub(super) async fn claim(
    quorum: &Quorum,
    bucket: &Bucket,
    peers: &dyn BackupPeers,
    listing: &[Listed],
    writer: Uuid,
) -> Result<(), KeeperError> {
    let newest = storage::newest_header(bucket, listing).await?;
    let probed = probe::read(bucket.client()).await?;
    let image = current_image(quorum).await?;
    let bucket_id = match ownership::decide(bucket, &image, listing, newest, probed)? {
        Claim::Renew => check_shared(quorum, bucket, peers).await.map(|()| image.tiers.bucket.bucket_id)?,
        Claim::First => ownership::prepare_empty(bucket, listing).await?,
        Claim::Yield { to, reason } => {
            commit(quorum, BucketChange::Yield { to }).await?;
            return Err(reason.into());
        }
    };
    ownership::check_location(bucket, &image).await?;
    commit(quorum, BucketChange::Claim { bucket_id, writer, newest_checkpoint: storage::newest_number(listing) }).await
}

/// Checks that most voters see the same bucket. Otherwise a node with the URL of a copy would make that copy the
/// cluster's bucket by winning an election.
async fn check_shared(quorum: &Quorum, bucket: &Bucket, peers: &dyn BackupPeers) -> Result<(), KeeperError> {
    let mut others = quorum.status().members;
    others.retain(|member| member.voter && member.node != quorum.me());
    let mut needed = others.len().div_ceil(2);
    if needed == 0 {
        return Ok(());
    }
    let mark = match probe::write_mark(bucket.client()).await {
        // The checkpoint fails too, and its error makes the controller free space.
        Err(error) if error.kind == RequestErrorKind::Full => return Ok(()),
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
            // A node without a bucket has no other one either.
            Ok(Some(true) | None) if needed == 1 => return Ok(()),
            Ok(Some(true) | None) => needed -= 1,
            Ok(Some(false)) => reasons.push(format!("node {node} has another bucket")),
            Err(error) => reasons.push(format!("node {node} does not tell its bucket ({error})")),
        }
    }
    reasons.sort();
    let reasons = reasons.join(", ");
    Err(if has_objection { KeeperError::BucketNotShared(reasons) } else { KeeperError::Waiting(reasons) })
}

/// Tells all nodes of a new checkpoint, so that each looks for it under its own URL.
pub(super) async fn announce(quorum: &Quorum, writer: Uuid, newest_checkpoint: u64) -> Result<(), KeeperError> {
    let bucket_id = quorum.image().tiers.bucket.bucket_id;
    commit(quorum, BucketChange::Claim { bucket_id, writer, newest_checkpoint }).await
}

/// Returns an image with everything that was committed before the call. Fails on a deposed controller, which
/// therefore never takes its successor for another cluster.
pub(super) async fn current_image(quorum: &Quorum) -> Result<Arc<Image>, KeeperError> {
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

impl From<ControllerError> for KeeperError {
    fn from(error: ControllerError) -> KeeperError {
        KeeperError::Controller(error.to_string())
    }
}
