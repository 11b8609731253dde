//! Exchanges the facts that the controller needs for a backup: the offsets of groups, log ends, and the configs
//! of nodes.

use crate::states::{LocalReplicas, ReplicaClient};
use futures::future::BoxFuture;
use highwater_client::peers;
use highwater_controller::backup::peers::BackupPeers;
use highwater_controller::replica_states::{ReplicaState, ReplicaStates};
use highwater_ids::*;
use highwater_metadata::raft::types::{decode_message, encode_message};
use highwater_platform::threads;
use highwater_proto::cluster as proto;
use highwater_tier::backup::checkpoint::offsets::TopicOffsets;
use highwater_tier::backup::checkpoint::supplement::SavedConfigs;
use highwater_tier::bucket::probe;
use highwater_wire::grpc_error;
use std::time::Duration;
use tonic::Status;

/// Time for one page of offsets.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for another node to read one small object.
const MARK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pages of one offsets partition, each of about 1 MiB. More would not fit into a checkpoint.
const PAGES_MAX: usize = 1_024;

impl LocalReplicas {
    pub(crate) fn answer_saved_configs(&self) -> proto::SavedConfigs {
        proto::SavedConfigs { values: SavedConfigs::clone(&self.saved_configs).into_iter().collect() }
    }

    /// Reads a page on a thread that may block, because the calling thread also runs Raft.
    pub(crate) async fn answer_group_offsets(
        &self,
        request: proto::GroupOffsetsRequest,
    ) -> Result<proto::GroupOffsetsAnswer, Status> {
        let groups = self.groups.get().cloned().ok_or_else(|| Status::unavailable("the broker is starting"))?;
        let reading = threads::spawn_blocking(move || {
            let after =
                request.after.as_ref().map(|after| (after.group.as_str(), after.topic.as_str(), after.partition));
            let exported = groups.export_offsets(request.partition, LeaderEpoch(request.leader_epoch), after);
            let (page, has_more) = exported.map_err(|error| Status::unavailable(error.to_string()))?;
            let offsets = encode_message(&page).map_err(|error| Status::internal(error.to_string()))?;
            Ok(proto::GroupOffsetsAnswer { cluster_id: request.cluster_id.clone(), offsets, has_more })
        });
        reading.await.map_err(|_| Status::unavailable("the broker is stopping"))?
    }

    pub(crate) async fn answer_find_mark(
        &self,
        request: proto::FindMarkRequest,
    ) -> Result<proto::FindMarkAnswer, Status> {
        let bucket = self.bucket.get().ok_or_else(|| Status::unavailable("the node is starting"))?;
        let Some(bucket) = bucket else { return Ok(proto::FindMarkAnswer { is_found: None }) };
        let found = probe::has_mark(bucket.client(), &request.mark).await;
        Ok(proto::FindMarkAnswer { is_found: Some(found.map_err(|error| Status::unavailable(error.to_string()))?) })
    }
}

impl ReplicaClient {
    async fn ask_offsets_page(
        &self,
        broker: BrokerId,
        request: proto::GroupOffsetsRequest,
    ) -> Result<proto::GroupOffsetsAnswer, Status> {
        if self.is_here(broker) {
            return self.local().answer_group_offsets(request).await;
        }
        let replica_client = self.clone();
        let asking = self.runtime().spawn(async move {
            let address = replica_client.address(broker)?;
            let mut client = replica_client.client(&address)?;
            let answer = tokio::time::timeout(ASK_TIMEOUT, client.group_offsets(request)).await;
            let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
            Ok(answer.inspect_err(|_| replica_client.forget(&address))?.into_inner())
        });
        asking.await.map_err(|_| Status::unavailable("this node is stopping"))?
    }
}

impl BackupPeers for ReplicaClient {
    fn group_offsets(
        &self,
        leader: BrokerId,
        partition: i32,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<Vec<TopicOffsets>, String>> {
        let client = self.clone();
        Box::pin(async move {
            let mut all: Vec<TopicOffsets> = Vec::new();
            for _ in 0..PAGES_MAX {
                let after = all.last().map(|last| proto::OffsetKey {
                    group: last.group.clone(),
                    topic: last.topic.clone(),
                    partition: last.partitions.iter().last().map_or(0, |offset| offset.partition),
                });
                let request = proto::GroupOffsetsRequest {
                    cluster_id: client.cluster_id(),
                    partition,
                    leader_epoch: epoch.0,
                    after,
                };
                let answer = client.ask_offsets_page(leader, request).await;
                let answer = answer.map_err(|status| format!("broker {leader}: {}", grpc_error::reason(&status)))?;
                all.extend(decode_message::<Vec<TopicOffsets>>(&answer.offsets).map_err(|error| error.to_string())?);
                if !answer.has_more {
                    return Ok(all);
                }
            }
            Err("it has too many offsets".to_string())
        })
    }

    fn find_mark(&self, address: String, mark: String) -> BoxFuture<'static, Result<Option<bool>, String>> {
        let (connector, request) = (self.connector(), proto::FindMarkRequest { cluster_id: self.cluster_id(), mark });
        Box::pin(async move {
            let mut client = peers::client(&connector, &address).map_err(|status| grpc_error::reason(&status))?;
            match tokio::time::timeout(MARK_TIMEOUT, client.find_mark(request)).await {
                Ok(Ok(answer)) => Ok(answer.into_inner().is_found),
                Ok(Err(status)) => Err(grpc_error::reason(&status)),
                Err(_) => Err("no response".to_string()),
            }
        })
    }

    fn replica_states(
        &self,
        broker: BrokerId,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'static, Vec<ReplicaState>> {
        let client = self.clone();
        Box::pin(async move { client.ask(broker, partitions).await.unwrap_or_default() })
    }

    fn saved_configs(&self, node: BrokerId) -> BoxFuture<'static, Result<SavedConfigs, String>> {
        let client = self.clone();
        Box::pin(async move {
            if client.is_here(node) {
                return Ok(SavedConfigs::clone(&client.local().saved_configs));
            }
            let address = client.node_address(node).map_err(|status| grpc_error::reason(&status))?;
            let described = peers::describe(&client.connector(), &address, client.cluster_id()).await;
            let described = described.map_err(|status| grpc_error::reason(&status))?;
            Ok(described.saved_configs.ok_or("it does not tell its configs")?.values.into_iter().collect())
        })
    }

    fn cluster_at(&self, address: String) -> BoxFuture<'static, Result<Option<String>, String>> {
        let connector = self.connector();
        Box::pin(async move {
            match peers::describe(&connector, &address, String::new()).await {
                Ok(node) => Ok(Some(node.cluster_id)),
                Err(status) if peers::is_connection_refused(&status) => Ok(None),
                Err(status) => Err(grpc_error::reason(&status)),
            }
        })
    }
}
