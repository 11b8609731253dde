//! Members and brokers for the tests of this crate.

use highwater_ids::*;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::quorum::status::QuorumMember;
use highwater_metadata::raft::types::RaftNodeId;
use uuid::Uuid;

pub(crate) fn id(node: i32, directory: u128) -> RaftNodeId {
    RaftNodeId { node: BrokerId(node), directory: DirectoryId(Uuid::from_u128(directory)) }
}

pub(crate) fn member(node: RaftNodeId, voter: bool, matched: u64) -> QuorumMember {
    let address = format!("node-{}:9093", node.node);
    QuorumMember { node, address, voter, matched: Some(RaftIndex(matched)), ..Default::default() }
}

pub(crate) fn registered(id: RaftNodeId, fenced: bool) -> Broker {
    let listener = || Endpoint { listener: "x".into(), host: "x".into(), port: 1 };
    let registration = BrokerRegistration {
        broker: id.node,
        directory: id.directory,
        incarnation: IncarnationId::default(),
        boot_id: String::new(),
        clean_stop: false,
        data_lost: false,
        kafka_endpoints: Vec::new(),
        replica_endpoint: listener(),
        cluster_endpoint: listener(),
        admin_endpoint: listener(),
        rack: None,
        version: String::new(),
    };
    Broker { registration, epoch: BrokerEpoch(1), fenced, shutting_down: false, draining: false }
}
