//! The services that a handler may call, and the facts that it has about the request.

use super::audit::channel::AuditedChannel;
use super::memory::Pools;
use super::state::KafkaState;
use super::throttle_state::ThrottleState;
use highwater_client_metrics::collector::Collector;
use highwater_config::node::NodeConfig;
use highwater_metadata::leadership_proof::LeadershipProof;
use highwater_metadata::losses::LossFinder;
use highwater_metadata::quorum::Quorum;
use highwater_registry::Registry;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_security::audit::log::AuditLog;
use highwater_security::identity::Identity;
use highwater_security::sasl::logins::Logins;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use highwater_telemetry::traffic::requests::Api;
use highwater_transaction::hanging::Hanging;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The lower rooms that handlers call.
pub struct Services {
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: AuditedChannel,
    /// `None` if this node writes no audit log.
    pub audit: Option<AuditLog>,
    pub losses: Arc<dyn LossFinder>,
    pub groups: highwater_group::coordinator::Coordinator,
    pub transactions: highwater_transaction::coordinator::Coordinator,
    pub shares: highwater_share::manager::Shares,
    pub hanging: Hanging,
    pub leadership: LeadershipProof,
    pub logins: Arc<Logins>,
    pub registry: Registry,
    pub client_metrics: Arc<Collector>,
    /// State that this crate keeps between requests; made by [`KafkaState::new`].
    pub state: KafkaState,
}

/// The context of one request. Handlers are `async fn name(&RequestContext, Authorized<XRequest>) -> XResponse` with
/// kafka-protocol's structs. They set fields by `version`, because encoding fails if the version lacks a field.
#[derive(Clone)]
pub(crate) struct RequestContext {
    pub services: Arc<Services>,
    /// Name of the listener that the request came in on. Answers name brokers by their endpoints on it.
    pub listener: Arc<str>,
    /// True on the replica listener, the only one that takes follower fetches.
    pub is_replica_listener: bool,
    pub peer: SocketAddr,
    /// The principal that the connection has proved, by its certificate or its login.
    pub identity: Arc<Identity>,
    /// A connection that was accepted later has a higher number, on any listener.
    pub connection: u64,
    pub client_id: String,
    pub api_key: i16,
    pub version: i16,
    /// Shared by all requests of the connection. True once a request has come that only producers send.
    pub is_producers: Arc<AtomicBool>,
    pub throttle: Arc<ThrottleState>,
    pub traffic: Arc<ConnectionTraffic>,
}

impl RequestContext {
    pub(crate) fn pools(&self) -> &Pools {
        let state = &self.services.state;
        if self.is_replica_listener { &state.broker_pools } else { &state.client_pools }
    }

    /// Returns the API under which the metrics count this request.
    pub(crate) fn api(&self) -> Api {
        Api { key: self.api_key, is_from_broker: self.is_replica_listener }
    }
}
