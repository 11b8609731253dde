//! Waits until all live brokers have applied a change of users, delegation tokens, ACLs or quotas.
//!
//! Clients treat a refused login or a denial as final. So a new user or ACL must hold on every broker before its
//! creation is answered.

use super::node::ClusterMember;
use super::peers::Pool;
use super::proto::AwaitAppliedRequest;
use crate::ids::{BrokerId, RaftIndex};
use crate::platform::address::host_and_port;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for one broker. All brokers are asked at the same time.
pub const CONFIRMATION_WAIT: Duration = Duration::from_secs(3);
/// The pause after a failed call.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Resolves once every live broker has applied `index`, or has had its time. It never fails, because the change is
/// committed.
pub async fn wait_for_brokers(node: &ClusterMember, pool: &Pool, index: RaftIndex) {
    let image = node.quorum.image();
    let confirmations = image.brokers.keys().map(|broker| async move {
        if timeout(CONFIRMATION_WAIT, confirm(node, pool, *broker, index)).await.is_err() {
            tracing::warn!(
                %broker,
                "a broker has not confirmed a change of users, tokens, ACLs or quotas, and may still follow the old \
                 ones; check that it runs and reaches the controller"
            );
        }
    });
    join_all(confirmations).await;
}

/// Resolves once the broker has applied `index`, or is fenced.
async fn confirm(node: &ClusterMember, pool: &Pool, broker: BrokerId, index: RaftIndex) {
    while let Some(address) = address_if_alive(node, broker) {
        let has_applied = if broker == node.me.node {
            node.quorum.await_applied(index, CONFIRMATION_WAIT).await
        } else {
            ask(node, pool, &address, index).await
        };
        if has_applied {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn address_if_alive(node: &ClusterMember, broker: BrokerId) -> Option<String> {
    let image = node.quorum.image();
    let endpoint = &image.brokers.get(&broker).filter(|broker| !broker.fenced)?.registration.cluster_endpoint;
    Some(host_and_port(&endpoint.host, endpoint.port))
}

async fn ask(node: &ClusterMember, pool: &Pool, address: &str, index: RaftIndex) -> bool {
    let Ok(mut client) = pool.get(node.quorum.connector(), address) else { return false };
    let request = AwaitAppliedRequest { cluster_id: node.cluster.text(), raft_index: index.0 };
    client.await_applied(request).await.inspect_err(|_| pool.forget(address)).is_ok()
}
