//! Exchanges the states of replicas: answers for those on this node, and asks other nodes for theirs.

use super::disk_space;
use super::node::{ClusterMember, parse_uuid};
use highwater_client::peers;
use highwater_config::broker::BrokerConfigs;
use highwater_controller::replica_states::{
    FoldersFuture, FollowerProgress, ReplicaState, ReplicaStates, StatesFuture,
};
use highwater_group::coordinator::Coordinator;
use highwater_ids::*;
use highwater_platform::address::host_and_port;
use highwater_platform::threads;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc::ChannelPool;
use highwater_proto::cluster as proto;
use highwater_proto::cluster::cluster_client::ClusterClient;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_share::manager::Shares;
use highwater_telemetry::health::HealthFactsSource;
use highwater_tier::backup::checkpoint::supplement::{self, SavedConfigs};
use highwater_tier::bucket::handle::Bucket;
use highwater_wire::grpc_error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tonic::Status;
use tonic::transport::Channel;

/// Partitions in one request, so that the answer stays well under gRPC's 4 MiB.
const PARTITIONS_MAX: usize = 1_000;
/// Time for one request and its answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The replicas on this node, once its logs are open. Cheap to clone.
#[derive(Clone, Default)]
pub struct LocalReplicas {
    local_partitions: Arc<OnceLock<LocalPartitions>>,
    /// The groups that this node coordinates, once it is a broker.
    pub groups: Arc<OnceLock<Coordinator>>,
    /// The share partitions that this node leads, once it is a broker.
    pub shares: Arc<OnceLock<Shares>>,
    pub health_facts: HealthFactsSource,
    pub(super) saved_configs: Arc<SavedConfigs>,
    /// The node's bucket, if it has one, once it is in the cluster.
    pub bucket: Arc<OnceLock<Option<Bucket>>>,
}

impl LocalReplicas {
    /// `file` holds the configs that the node was started with.
    pub fn new(file: &BrokerConfigs) -> LocalReplicas {
        LocalReplicas { saved_configs: Arc::new(supplement::saved_configs(file)), ..LocalReplicas::default() }
    }

    /// Sets the replicas. Called once, when the logs are open.
    pub fn set(&self, local_partitions: LocalPartitions) {
        // Ignore a second call, which would set the same value.
        let _ = self.local_partitions.set(local_partitions);
    }

    pub(super) fn local_partitions(&self) -> Option<LocalPartitions> {
        self.local_partitions.get().cloned()
    }

    /// Reads the states on a thread that may block. A follower's lag comes from an index on the disk, and the calling
    /// thread also runs Raft.
    async fn states(&self, partitions: Vec<TopicPartition>) -> Vec<ReplicaState> {
        let Some(local_partitions) = self.local_partitions() else { return Vec::new() };
        let looked = threads::spawn_blocking(move || states_in(&local_partitions, &partitions));
        // The task fails only while the node stops, and then the answer is empty.
        looked.await.unwrap_or_default()
    }

    pub(crate) async fn answer(
        &self,
        node: &ClusterMember,
        request: &proto::PartitionStatesRequest,
    ) -> Result<proto::PartitionStatesAnswer, Status> {
        if request.partitions.len() > PARTITIONS_MAX {
            return Err(Status::invalid_argument(format!(
                "at most {PARTITIONS_MAX} partitions may be asked at a time"
            )));
        }
        let ids: Vec<TopicPartition> = request.partitions.iter().map(partition_of).collect::<Result<_, _>>()?;
        let states = self.states(ids).await.iter().map(encode_state).collect();
        Ok(proto::PartitionStatesAnswer { cluster_id: node.cluster.text(), states })
    }
}

fn states_in(local_partitions: &LocalPartitions, partitions: &[TopicPartition]) -> Vec<ReplicaState> {
    let state = |id: &TopicPartition| {
        if local_partitions.folders().is_replica_offline(*id) {
            return Some(ReplicaState::offline(*id));
        }
        let partition = local_partitions.get(*id)?;
        let status = partition.open_status()?;
        let follower = |(broker, end): (BrokerId, Option<Offset>)| FollowerProgress {
            broker,
            end,
            lag_bytes: end.and_then(|end| partition.bytes_from(end)),
        };
        Some(ReplicaState {
            partition: *id,
            is_leader: status.is_leader,
            leader_epoch: status.leader_epoch,
            last_epoch: status.last_epoch,
            log_start: status.log_start,
            log_end: status.log_end,
            durable_end: status.durable_end,
            high_watermark: status.high_watermark,
            size_bytes: status.size_bytes,
            followers: status.followers.into_iter().map(follower).collect(),
        })
    };
    partitions.iter().filter_map(state).collect()
}

pub(super) fn partition_of(id: &proto::PartitionId) -> Result<TopicPartition, Status> {
    Ok(TopicPartition::new(TopicId(parse_uuid(&id.topic_id)?), id.partition))
}

pub(super) fn id_of(id: TopicPartition) -> proto::PartitionId {
    proto::PartitionId { topic_id: id.topic.to_string(), partition: id.partition }
}

fn encode_state(state: &ReplicaState) -> proto::PartitionState {
    proto::PartitionState {
        partition: Some(id_of(state.partition)),
        is_leader: state.is_leader,
        leader_epoch: state.leader_epoch.0,
        last_epoch: state.last_epoch.0,
        log_start: state.log_start.0,
        log_end: state.log_end.0,
        durable_end: state.durable_end.0,
        high_watermark: state.high_watermark.0,
        size_bytes: i64::try_from(state.size_bytes).unwrap_or(i64::MAX),
        followers: state
            .followers
            .iter()
            .map(|follower| proto::FollowerState {
                broker: follower.broker.0,
                end: follower.end.map(|end| end.0),
                lag_bytes: follower.lag_bytes,
            })
            .collect(),
    }
}

fn decode_state(state: proto::PartitionState) -> Result<ReplicaState, Status> {
    let partition = state.partition.ok_or_else(|| Status::invalid_argument("a state names no partition"))?;
    Ok(ReplicaState {
        partition: partition_of(&partition)?,
        is_leader: state.is_leader,
        leader_epoch: LeaderEpoch(state.leader_epoch),
        last_epoch: LeaderEpoch(state.last_epoch),
        log_start: Offset(state.log_start),
        log_end: Offset(state.log_end),
        durable_end: Offset(state.durable_end),
        high_watermark: Offset(state.high_watermark),
        size_bytes: u64::try_from(state.size_bytes).unwrap_or(0),
        followers: state
            .followers
            .into_iter()
            .map(|f| FollowerProgress { broker: BrokerId(f.broker), end: f.end.map(Offset), lag_bytes: f.lag_bytes })
            .collect(),
    })
}

/// Asks brokers for the states of their replicas, over the cluster port; reads those of this node directly. Cheap to
/// clone.
#[derive(Clone)]
pub struct ReplicaClient {
    node: ClusterMember,
    local: LocalReplicas,
    pool: Arc<ChannelPool>,
    /// The runtime that drives the connections.
    runtime: Handle,
}

impl ReplicaClient {
    pub fn new(node: ClusterMember, local: LocalReplicas, runtime: Handle) -> ReplicaClient {
        ReplicaClient { pool: Arc::new(peers::pool(node.quorum.connector())), node, local, runtime }
    }

    pub fn local_replicas(&self) -> LocalReplicas {
        self.local.clone()
    }

    /// Returns the address of a broker's cluster port.
    pub(super) fn address(&self, broker: BrokerId) -> Result<String, Status> {
        let image = self.node.quorum.image();
        let unknown = || Status::not_found(format!("broker {broker} is not registered"));
        let endpoint = &image.brokers.get(&broker).ok_or_else(unknown)?.registration.cluster_endpoint;
        Ok(host_and_port(&endpoint.host, endpoint.port))
    }

    /// As [`ReplicaClient::address`], also for a node that is only a controller.
    pub(super) fn node_address(&self, node: BrokerId) -> Result<String, Status> {
        self.address(node).or_else(|unknown| {
            let member = self.node.quorum.status().members.into_iter().find(|member| member.node.node == node);
            member.map(|member| member.address).ok_or(unknown)
        })
    }

    /// Returns a pooled connection. To be called on the runtime that drives connections.
    pub(super) fn client(&self, address: &str) -> Result<ClusterClient<Channel>, Status> {
        peers::pooled_client(&self.pool, address)
    }

    /// Drops a connection that failed.
    pub(super) fn forget(&self, address: &str) {
        self.pool.forget(address);
    }

    pub(super) fn connector(&self) -> Connector {
        self.node.quorum.connector().clone()
    }

    pub(super) fn cluster_id(&self) -> String {
        self.node.cluster.text()
    }

    pub(super) fn is_here(&self, broker: BrokerId) -> bool {
        broker == self.node.me.node
    }

    pub(super) fn local(&self) -> &LocalReplicas {
        &self.local
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    async fn ask_remote(&self, broker: BrokerId, partitions: &[TopicPartition]) -> Result<Vec<ReplicaState>, Status> {
        let address = self.address(broker)?;
        let mut states = Vec::with_capacity(partitions.len());
        for chunk in partitions.chunks(PARTITIONS_MAX) {
            let mut client = self.client(&address)?;
            let request = proto::PartitionStatesRequest {
                cluster_id: self.node.cluster.text(),
                partitions: chunk.iter().map(|id| id_of(*id)).collect(),
            };
            let answer = tokio::time::timeout(ASK_TIMEOUT, client.partition_states(request)).await;
            let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
            let answer = answer.inspect_err(|_| self.pool.forget(&address))?.into_inner();
            for state in answer.states {
                states.push(decode_state(state)?);
            }
        }
        Ok(states)
    }

    async fn ask_folders(&self, broker: BrokerId) -> Result<Vec<proto::FolderSpace>, Status> {
        if self.is_here(broker) {
            return disk_space::of_local(self.local.local_partitions());
        }
        let address = self.address(broker)?;
        let (mut client, request) = (self.client(&address)?, proto::DiskSpaceRequest { cluster_id: self.cluster_id() });
        let answer = tokio::time::timeout(ASK_TIMEOUT, client.disk_space(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        Ok(answer.inspect_err(|_| self.forget(&address))?.into_inner().folders)
    }
}

impl ReplicaStates for ReplicaClient {
    fn ask(&self, broker: BrokerId, partitions: Vec<TopicPartition>) -> StatesFuture<'_> {
        if broker == self.node.me.node {
            return Box::pin(async move { Ok(self.local.states(partitions).await) });
        }
        let replica_client = self.clone();
        let work = self.runtime.spawn(async move { replica_client.ask_remote(broker, &partitions).await });
        Box::pin(async move {
            match work.await {
                Ok(answer) => answer.map_err(|status| grpc_error::reason(&status)),
                Err(_) => Err("this node is stopping".to_string()),
            }
        })
    }

    fn folders(&self, broker: BrokerId) -> FoldersFuture<'_> {
        let replica_client = self.clone();
        let work = self.runtime.spawn(async move { replica_client.ask_folders(broker).await });
        Box::pin(async move {
            let answer = work.await.map_err(|_| "this node is stopping".to_string())?;
            Ok(answer.map_err(|status| grpc_error::reason(&status))?.into_iter().map(disk_space::decode).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_state_survives_the_wire() {
        let state = ReplicaState {
            partition: TopicPartition::new(TopicId(Uuid::from_u128(7)), 3),
            is_leader: true,
            leader_epoch: LeaderEpoch(5),
            last_epoch: LeaderEpoch(-1),
            log_start: Offset(1),
            log_end: Offset(9),
            durable_end: Offset(8),
            high_watermark: Offset(7),
            size_bytes: 4096,
            followers: vec![
                FollowerProgress { broker: BrokerId(2), end: Some(Offset(6)), lag_bytes: Some(300) },
                FollowerProgress { broker: BrokerId(4), end: None, lag_bytes: None },
            ],
        };
        assert_eq!(decode_state(encode_state(&state)).unwrap(), state);
        assert!(decode_state(proto::PartitionState::default()).is_err());
    }
}
