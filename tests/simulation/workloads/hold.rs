//! The operator who ends the hold on deletions after a recovery or a restore.

use crate::cluster::node::Node;
use crate::run::within;
use highwater_proto::admin::hold_client::HoldClient;
use highwater_proto::admin::{DescribeHoldRequest, ReleaseHoldRequest};
use std::time::Duration;
use tonic::Status;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RELEASE_MAX: Duration = Duration::from_secs(120);

pub async fn release(node: &Node) {
    within(RELEASE_MAX, "the hold was not released", async || {
        attempt(node).await.map_err(|status| status.message().to_string())
    })
    .await;
}

async fn attempt(node: &Node) -> Result<(), Status> {
    let mut client = HoldClient::new(node.admin(CALL_TIMEOUT));
    let since_ms = client.describe(DescribeHoldRequest::default()).await?.into_inner().since_ms.unwrap_or_default();
    client.release(ReleaseHoldRequest { since_ms, allow_unknown: false, topics: Vec::new() }).await.map(drop)
}
