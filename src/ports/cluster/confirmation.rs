//! Waits until all live brokers have applied a change that a client relies on as soon as it is answered.
//!
//! Clients treat a refused login or a denial as final, and many calls do not retry an unknown topic. So new users, ACLs,
//! topics and configs must hold on every broker before their change is answered.

use super::node::ClusterMember;
use super::states::LocalReplicas;
use futures::future::join_all;
use highwater_client::peers;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::UpgradeRequest;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_platform::address::host_and_port;
use highwater_platform::tls::grpc::ChannelPool;
use highwater_proto::cluster::AwaitAppliedRequest;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for one broker. All brokers are asked at the same time.
pub const CONFIRMATION_WAIT: Duration = Duration::from_secs(3);
/// The pause after a failed call.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The kind of a change that every broker confirms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Users, delegation tokens, ACLs, quotas or the feature level. The image is enough for them.
    Access,
    /// Topics or configs. The broker's replicas must have followed the image too.
    Topics,
}

impl Change {
    pub(crate) fn of(intent: &Intent) -> Option<Change> {
        match intent {
            Intent::ChangeAccess(_) | Intent::Upgrade(UpgradeRequest::Finalize) => Some(Change::Access),
            Intent::CreateTopics { validate_only: false, .. }
            | Intent::CreatePartitions { validate_only: false, .. }
            | Intent::SetConfigs { validate_only: false, .. }
            | Intent::DeleteTopics { .. } => Some(Change::Topics),
            // The reports of leaders are many, and no client waits for them.
            Intent::ChangeMirrors(changes) if !matches!(changes.first(), Some(MirrorChange::Report { .. })) => {
                Some(Change::Topics)
            }
            _ => None,
        }
    }
}

/// One committed change, and the means to ask for it.
pub(crate) struct Confirmation<'a> {
    pub node: &'a ClusterMember,
    pub replicas: &'a LocalReplicas,
    pub pool: &'a ChannelPool,
    pub change: Change,
    pub index: RaftIndex,
}

impl Confirmation<'_> {
    /// Resolves once every live broker has applied the change, or after `wait`. It never fails, because the change is
    /// committed.
    pub(crate) async fn wait_for_brokers(&self, wait: Duration) {
        let image = self.node.quorum.image();
        let confirmations = image.brokers.keys().map(|broker| async move {
            if timeout(wait, self.confirm(*broker)).await.is_ok() {
                return;
            }
            match self.change {
                Change::Access => logging::warn!(
                    %broker,
                    "a broker has not confirmed a change of users, tokens, ACLs or quotas, and may still follow the \
                     old ones; check that it runs and reaches the controller"
                ),
                Change::Topics => {
                    logging::info!(%broker, "a broker has not confirmed a change of topics or configs yet")
                }
            }
        });
        join_all(confirmations).await;
    }

    /// Resolves once the broker has applied the change, or is fenced.
    async fn confirm(&self, broker: BrokerId) {
        let with_replicas = self.change == Change::Topics;
        let applied = async {
            while let Some(address) = self.address_if_alive(broker) {
                let has_applied = match broker == self.node.me.node {
                    true => has_applied(self.node, with_replicas.then_some(self.replicas), self.index).await,
                    false => self.ask(&address, with_replicas).await,
                };
                if has_applied {
                    return;
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        // A paused broker leaves the call unanswered.
        let fenced = async {
            while self.address_if_alive(broker).is_some() {
                sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            () = applied => {}
            () = fenced => {}
        }
    }

    fn address_if_alive(&self, broker: BrokerId) -> Option<String> {
        let image = self.node.quorum.image();
        let endpoint = &image.brokers.get(&broker).filter(|broker| !broker.fenced)?.registration.cluster_endpoint;
        Some(host_and_port(&endpoint.host, endpoint.port))
    }

    async fn ask(&self, address: &str, with_replicas: bool) -> bool {
        let Ok(mut client) = peers::pooled_client(self.pool, address) else { return false };
        let request =
            AwaitAppliedRequest { cluster_id: self.node.cluster.text(), raft_index: self.index.0, with_replicas };
        match client.await_applied(request).await {
            Ok(_) => true,
            Err(_) => {
                self.pool.forget(address);
                false
            }
        }
    }
}

/// Waits until this node has applied `index`, and until `replicas` have followed. Returns false at the deadline.
pub(crate) async fn has_applied(node: &ClusterMember, replicas: Option<&LocalReplicas>, index: RaftIndex) -> bool {
    match replicas.and_then(LocalReplicas::local_partitions) {
        Some(partitions) => timeout(CONFIRMATION_WAIT, partitions.until_followed(index)).await.is_ok(),
        None => node.quorum.await_applied(index, CONFIRMATION_WAIT).await,
    }
}
