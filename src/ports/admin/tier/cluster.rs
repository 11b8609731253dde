//! The cluster as the commands of the `Tier` service see it: its nodes, its controller, and this node's bucket.

use super::local::LocalTier;
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use crate::context::progress::refused;
use highwater_ids::BrokerId;
use highwater_platform::clock;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use highwater_tier::bucket::error::BucketError;
use highwater_tier::bucket::probe;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

const NODE_WAIT: Duration = Duration::from_secs(5);
pub(crate) const NODE_CALL: CallTerms = CallTerms::wait(NODE_WAIT);
const PROBE_WAIT: Duration = Duration::from_secs(30);
const PROBE_POLL: Duration = Duration::from_millis(100);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct TierCluster {
    pub parts: Arc<AdminParts>,
    pub local: LocalTier,
}

impl TierCluster {
    /// Stops the slower of two restores, which would undo the changes that clients have made since the other one ended.
    pub(crate) fn check_restoring(&self) -> Result<(), Status> {
        match self.parts.image().tiers.bucket.is_restoring() {
            true => Ok(()),
            false => Err(Status::already_exists("another command has completed the restore")),
        }
    }

    pub(crate) fn new(parts: Arc<AdminParts>) -> TierCluster {
        TierCluster { local: LocalTier::new(&parts), parts }
    }

    pub(crate) fn controller_node(&self) -> Option<BrokerId> {
        self.parts.quorum.leadership().borrow().leader.map(|leader| leader.node)
    }

    /// Fails unless this node may write to the bucket. A node that has just started first gets time for its probe.
    pub(crate) async fn until_writable(&self) -> Result<(), Status> {
        let deadline = clock::now() + PROBE_WAIT;
        loop {
            let (bucket, image) = (self.local.bucket()?, self.parts.image());
            match bucket.check_writable(&image) {
                Err(BucketError::NotProbed) if clock::now() < deadline => tokio::time::sleep(PROBE_POLL).await,
                Err(error @ BucketError::NotProbed) => {
                    return Err(refused(format!("{error}; `highwater tier status` tells why")));
                }
                Err(error) => return Err(refused(error)),
                Ok(()) => return probe::confirm_directory(bucket, image.tiers.bucket.bucket_id).await.map_err(refused),
            }
        }
    }

    pub(crate) async fn write_checkpoint(&self) -> Result<TierCheckpoint, Status> {
        let node = self.controller_node().ok_or_else(|| Status::unavailable("the cluster has no controller"))?;
        if node == self.parts.me() {
            return self.local.write_checkpoint().await;
        }
        let terms = CallTerms::wait(NODE_WAIT + self.local.bucket()?.config().bucket.timeout);
        Ok(self.parts.nodes.call(node, rpc::tier::WRITE_CHECKPOINT, WriteCheckpointRequest {}, terms).await?)
    }
}
