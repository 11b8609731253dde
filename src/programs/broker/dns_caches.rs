//! Keeps clients from waiting for a node's former address. A restarted node stays hidden until DNS caches have
//! forgotten that address.
//!
//! A client that cannot reach a leader stalls, and cannot turn to another replica. Clients hear nothing of a fenced
//! broker, so the broker stays fenced meanwhile. It also stays unready, so that a rolling restart stops no further node.

use highwater_cluster::new_address;
use highwater_cluster::node::ClusterMember;
use highwater_config::general::DNS_CACHE;
use highwater_config::node::NodeConfig;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_telemetry::health::Health;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Clients dial a closed port a few more times, and a Service needs about a second to drop a pod.
const REFUSAL_TIME: Duration = Duration::from_secs(3);

/// Keeps the process alive after its ports have closed, if its address ends with it.
///
/// A refused client turns to another broker at once. One that dials a vanished address gets no response, and librdkafka
/// then waits for 30 seconds, even if the broker has returned meanwhile.
pub(crate) async fn refuse_last_calls(config: &NodeConfig, health: &Health) {
    if !config.kafka.get(DNS_CACHE).is_zero() {
        health.stopping("keeping this address for a moment, so that clients get a refusal instead of silence");
        tokio::time::sleep(REFUSAL_TIME).await;
    }
}

#[derive(Clone, Copy)]
pub(crate) struct DnsCaches {
    node: BrokerId,
    expire_at: Instant,
    /// The node has been in the cluster before, so others may know a former address.
    is_returning: bool,
}

impl DnsCaches {
    /// Call this at the start of the process.
    pub(crate) fn new(config: &NodeConfig, has_data: bool) -> DnsCaches {
        let expire_at = clock::now() + config.kafka.get(DNS_CACHE);
        DnsCaches { node: config.node_id, expire_at, is_returning: has_data }
    }

    /// Lets the other nodes reach this one at once.
    pub(crate) fn bypass_between_nodes(self, node: &ClusterMember, config: &Arc<NodeConfig>, runtime: &Handle) {
        if clock::now() < self.expire_at {
            runtime.spawn(new_address::tell_all(node.clone(), config.clone(), self.expire_at));
        }
    }

    /// Call this before the broker registers. A broker that has lost its disk returns too.
    pub(crate) fn consider(self, image: &Image) -> DnsCaches {
        DnsCaches { is_returning: self.is_returning || image.brokers.contains_key(&self.node), ..self }
    }

    /// Resolves when the caches have expired, or when a partition cannot take records without this node.
    pub(crate) async fn wait(self, quorum: &Quorum, health: &Health) {
        let left = self.expire_at.saturating_duration_since(clock::now());
        if !self.is_returning || left.is_zero() {
            return;
        }
        health.starting(format!(
            "waiting {} s, until DNS caches no longer hold this node's former address ({DNS_CACHE})",
            left.as_secs() + 1
        ));
        while clock::now() < self.expire_at {
            // Without a controller the image may be outdated, and nobody could unfence the broker.
            if quorum.disconnection_hint().is_none() && threads::blocking(|| self.is_needed(&quorum.image())) {
                return logging::info!("a partition or the clients need this broker, so it waits no longer");
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn is_needed(self, image: &Image) -> bool {
        let is_only_broker = image.brokers.contains_key(&self.node) && !image.brokers.values().any(|it| it.is_active());
        is_only_broker
            || image.partitions_on(self.node).any(|id| {
                image.topic(id.topic).zip(image.partition(id)).is_some_and(|(topic, partition)| {
                    let min_isr = image.effective_min_isr(&topic.name, partition.counted_replicas());
                    partition.leader.is_none() || partition.isr.len() < min_isr
                })
            })
    }
}
