//! The `Cluster` service: nodes, controller and quorum.

mod partition_map;

use super::brokers::liveness;
use crate::context::errors::Reply;
use crate::context::parts::AdminParts;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_ids::BrokerId;
use highwater_metadata::command::Endpoint;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::quorum::status::QuorumStatus;
use highwater_platform::address::host_and_port;
use highwater_platform::threads;
use highwater_proto::admin::cluster_server::Cluster;
use highwater_proto::admin::{
    DescribeClusterRequest, DescribeClusterResponse, Listener, Node, PartitionCounts, QuorumMember,
};
use highwater_proto::admin::{ListPartitionsRequest, ListPartitionsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response};

pub(crate) struct ClusterService {
    pub parts: Arc<AdminParts>,
}

impl Cluster for ClusterService {
    async fn describe(&self, request: Request<DescribeClusterRequest>) -> Reply<DescribeClusterResponse> {
        let (acls, image) = (CallerAcls::of(&request), self.parts.image());
        let damaged = if acls.sees_totals() { self.parts.local_partitions.gauges().damaged() } else { 0 };
        let damaged = i32::try_from(damaged).unwrap_or(i32::MAX);
        // Live pages call both methods several times a second, and each call visits all partitions.
        let mut answer =
            threads::blocking(|| describe(self.parts.me(), &image, &self.parts.quorum.status(), damaged, &acls));
        answer.image_hash = (request.into_inner().image_hash && acls.sees_totals()).then(|| image.hash());
        answer.stale_ms = self.parts.quorum.stale_ms();
        Ok(Response::new(answer))
    }

    async fn list_partitions(&self, request: Request<ListPartitionsRequest>) -> Reply<ListPartitionsResponse> {
        let (acls, image, limit) = (CallerAcls::of(&request), self.parts.image(), request.into_inner().limit);
        Ok(Response::new(threads::blocking(|| partition_map::list(&image, limit, &acls))))
    }
}

/// `damaged` is the number of damaged replicas on the node that answers.
fn describe(
    answered_by: BrokerId,
    image: &Image,
    status: &QuorumStatus,
    damaged: i32,
    acls: &CallerAcls,
) -> DescribeClusterResponse {
    let mut nodes: BTreeMap<BrokerId, Node> =
        image.brokers.iter().map(|(id, broker)| (*id, node_of(*id, broker))).collect();
    for member in &status.members {
        let node = nodes.entry(member.node.node).or_insert_with(|| Node {
            id: member.node.node.0,
            directory_id: member.node.directory.to_string(),
            cluster_address: member.address.clone(),
            ..Node::default()
        });
        node.controller |= member.voter;
    }
    let partitions = PartitionCounts { damaged, ..count_partitions(image, &mut nodes, acls) };
    DescribeClusterResponse {
        cluster_id: image.cluster_id.to_string(),
        answered_by: answered_by.0,
        nodes: nodes.into_values().collect(),
        controller: status.leadership.leader.map(|leader| leader.node.0),
        term: status.leadership.term,
        last_log_index: status.last_log_index.0,
        commit_index: status.committed.0,
        applied_index: status.applied.0,
        snapshot_index: status.snapshot.0,
        quorum: status
            .members
            .iter()
            .map(|member| QuorumMember {
                node: member.node.node.0,
                directory_id: member.node.directory.to_string(),
                address: member.address.clone(),
                voter: member.voter,
                matched_index: member.matched.map(|index| index.0),
            })
            .collect(),
        partitions: Some(partitions),
        image_index: image.index.0,
        image_hash: None,
        stale_ms: None,
    }
}

fn node_of(id: BrokerId, broker: &Broker) -> Node {
    let registration = &broker.registration;
    let liveness = liveness(broker);
    let address = |endpoint: &Endpoint| host_and_port(&endpoint.host, endpoint.port);
    Node {
        id: id.0,
        broker: true,
        controller: false,
        liveness: liveness.into(),
        broker_epoch: Some(broker.epoch.0),
        directory_id: registration.directory.to_string(),
        rack: registration.rack.clone(),
        version: registration.version.clone(),
        kafka_listeners: registration
            .kafka_endpoints
            .iter()
            .map(|endpoint| Listener { name: endpoint.listener.clone(), address: address(endpoint) })
            .collect(),
        replica_address: address(&registration.replica_endpoint),
        cluster_address: address(&registration.cluster_endpoint),
        admin_address: address(&registration.admin_endpoint),
        leaders: 0,
        replicas: 0,
        in_sync: 0,
        draining: broker.draining,
    }
}

fn count_partitions(image: &Image, nodes: &mut BTreeMap<BrokerId, Node>, acls: &CallerAcls) -> PartitionCounts {
    let mut counts = PartitionCounts::default();
    let visible = image.topics.values().filter(|topic| acls.sees_topic(&topic.name));
    for partition in visible.flat_map(|topic| topic.partitions.iter()) {
        counts.total += 1;
        counts.without_leader += i32::from(partition.leader.is_none());
        counts.under_replicated += i32::from(partition.is_under_replicated());
        if let Some(node) = partition.leader.and_then(|leader| nodes.get_mut(&leader)) {
            node.leaders += 1;
        }
        for replica in &partition.replicas {
            if let Some(node) = nodes.get_mut(replica) {
                node.replicas += 1;
                node.in_sync += i32::from(partition.isr.contains(replica));
            }
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;
    use highwater_metadata::command::BrokerRegistration;
    use highwater_metadata::image::topics::{Partition, Topic};
    use highwater_metadata::quorum::status::{Leadership, QuorumMember};
    use highwater_metadata::raft::types::RaftNodeId;
    use highwater_proto::admin::Liveness;
    use std::sync::Arc;

    fn endpoint(port: u16) -> Endpoint {
        Endpoint { listener: "plain".into(), host: "127.0.0.1".into(), port }
    }

    fn broker(id: i32, fenced: bool) -> Broker {
        let registration = BrokerRegistration {
            broker: BrokerId(id),
            directory: DirectoryId::default(),
            incarnation: IncarnationId::default(),
            boot_id: String::new(),
            clean_stop: true,
            data_lost: false,
            kafka_endpoints: vec![endpoint(9092)],
            replica_endpoint: endpoint(9095),
            cluster_endpoint: endpoint(9093),
            admin_endpoint: endpoint(9094),
            rack: None,
            version: "1".into(),
        };
        Broker { registration, epoch: BrokerEpoch(7), fenced, shutting_down: false, draining: false }
    }

    #[test]
    fn nodes_are_brokers_and_voters_with_what_they_lead_and_hold() {
        let mut image = Image::default();
        image.brokers.insert(BrokerId(1), broker(1, false));
        image.brokers.insert(BrokerId(2), broker(2, true));
        let id = TopicId::default();
        let partition = Partition {
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(1)],
            elr: vec![],
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(3),
            partition_epoch: PartitionEpoch(4),
            unclean_epoch: None,
            reassignment: None,
        };
        image
            .topics
            .insert(id, Arc::new(Topic { id, name: "t".into(), partitions: [partition].into_iter().collect() }));
        let voter = |node: i32| QuorumMember {
            node: RaftNodeId { node: BrokerId(node), directory: DirectoryId::default() },
            address: format!("c:{node}"),
            voter: true,
            ..QuorumMember::default()
        };
        let status = QuorumStatus {
            leadership: Leadership { leader: Some(voter(9).node), term: 5, is_controller: false },
            members: vec![voter(1), voter(9)],
            ..QuorumStatus::default()
        };
        let answer = describe(BrokerId(1), &image, &status, 2, &CallerAcls::default());
        assert_eq!(answer.nodes.iter().map(|node| node.id).collect::<Vec<_>>(), [1, 2, 9]);
        assert!(answer.nodes[0].controller && !answer.nodes[1].controller && !answer.nodes[2].broker);
        assert_eq!((answer.nodes[0].leaders, answer.nodes[1].replicas, answer.nodes[1].in_sync), (1, 1, 0));
        assert_eq!(answer.nodes[1].liveness(), Liveness::Fenced);
        assert_eq!((answer.controller, answer.term), (Some(9), 5));
        let partitions = answer.partitions.unwrap();
        assert_eq!((partitions.total, partitions.under_replicated, partitions.damaged), (1, 1, 2));
    }
}
