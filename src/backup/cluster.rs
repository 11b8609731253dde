//! Sends the calls between nodes of the `Tier` service, or serves them on this node.

use highwater_admin_context::local_tier::LocalTier;
use highwater_admin_context::nodes::{Nodes, failure_of};
use highwater_admin_context::parts::{AdminParts, LocalGroups};
use highwater_admin_context::peers::MESSAGE_BYTES_MAX;
use highwater_admin_context::progress::refused;
use highwater_ids::BrokerId;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_proto::admin::tier_client::TierClient;
use highwater_proto::admin::*;
use highwater_tier::bucket::BucketError;
use highwater_tier::probe;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tonic::transport::Channel;

pub const DESCRIBE_WAIT: Duration = Duration::from_secs(5);
const PROBE_WAIT: Duration = Duration::from_secs(30);
const PROBE_POLL: Duration = Duration::from_millis(100);

/// Cheap to clone.
#[derive(Clone)]
pub struct TierCluster {
    pub quorum: Quorum,
    pub controller: Arc<dyn ControllerChannel>,
    pub groups: LocalGroups,
    pub nodes: Nodes,
    pub local: LocalTier,
}

pub fn client(channel: Channel) -> TierClient<Channel> {
    TierClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl TierCluster {
    pub fn new(parts: &AdminParts, nodes: Nodes) -> TierCluster {
        let (quorum, controller, groups) = (parts.quorum.clone(), parts.controller.clone(), parts.groups.clone());
        TierCluster { quorum, controller, groups, nodes, local: LocalTier::new(parts) }
    }

    pub fn controller_node(&self) -> Option<BrokerId> {
        self.quorum.leadership().borrow().leader.map(|leader| leader.node)
    }

    /// Fails unless this node may write to the bucket. A node that has just started first gets time for its probe.
    pub async fn until_writable(&self) -> Result<(), Status> {
        let deadline = clock::now() + PROBE_WAIT;
        loop {
            let (bucket, image) = (self.local.bucket()?, self.quorum.image());
            match bucket.check_writable(&image) {
                Err(BucketError::NotProbed) if clock::now() < deadline => tokio::time::sleep(PROBE_POLL).await,
                Err(error @ BucketError::NotProbed) => {
                    return Err(refused(format!("{error}; `highwater tier status` tells why")));
                }
                Err(error) => return Err(refused(error)),
                Ok(()) => return probe::confirm_directory(bucket, image.tiers.bucket.store_id).await.map_err(refused),
            }
        }
    }

    pub async fn describe_node(&self, node: BrokerId, topic: String) -> Result<TierNode, Status> {
        if node == self.nodes.me {
            return self.local.describe(topic).await;
        }
        let request = DescribeTierRequest { topic, with_disks: false };
        let call = |channel| async move { client(channel).describe_node(request).await };
        self.nodes.call(node, DESCRIBE_WAIT, call).await.map_err(|status| failure_of(node, &status))
    }

    pub async fn upload(&self, node: BrokerId, targets: Vec<UploadTarget>) -> Result<TierNode, Status> {
        if node == self.nodes.me {
            return self.local.upload(targets).await;
        }
        let call = |channel| async move { client(channel).upload(UploadRequest { targets }).await };
        self.nodes.call(node, DESCRIBE_WAIT, call).await.map_err(|status| failure_of(node, &status))
    }

    pub async fn write_checkpoint(&self) -> Result<TierCheckpoint, Status> {
        let node = self.controller_node().ok_or_else(|| Status::unavailable("the cluster has no controller"))?;
        if node == self.nodes.me {
            return self.local.write_checkpoint().await;
        }
        let wait = DESCRIBE_WAIT + self.local.bucket()?.config().store.timeout;
        let call = |channel| async move { client(channel).write_checkpoint(WriteCheckpointRequest {}).await };
        self.nodes.call(node, wait, call).await.map_err(|status| failure_of(node, &status))
    }
}
