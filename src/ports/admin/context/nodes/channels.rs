//! Finds the admin address of a node, and keeps one connection to it.

use super::error::Cause;
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::quorum::Quorum;
use highwater_platform::address::host_and_port;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tonic::codegen::BoxFuture;
use tonic::transport::{Channel, Endpoint};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Asks the node at a cluster address for its admin address. The image has only those of brokers.
pub type AdminAddressLookup = Arc<dyn Fn(String) -> BoxFuture<String, Status> + Send + Sync>;

pub(crate) struct Channels {
    quorum: Quorum,
    connector: Connector,
    admin_address_of: AdminAddressLookup,
    /// One channel for each node of the cluster, with the address that it was made for.
    open: Mutex<BTreeMap<BrokerId, (KnownAddress, Channel)>>,
}

#[derive(Clone, PartialEq, Eq)]
enum KnownAddress {
    /// A channel serves one registration of a broker, because the same name may lead to another machine in the next.
    Admin(String, BrokerEpoch),
    Cluster(String),
}

impl Channels {
    pub(crate) fn new(quorum: Quorum, connector: Connector, admin_address_of: AdminAddressLookup) -> Channels {
        Channels { quorum, connector, admin_address_of, open: Mutex::default() }
    }

    /// Returns the brokers and the members of the quorum.
    pub(crate) fn known_nodes(&self) -> BTreeSet<BrokerId> {
        let members = self.quorum.status().members.into_iter().map(|member| member.node.node);
        self.quorum.image().brokers.keys().copied().chain(members).collect()
    }

    pub(crate) fn is_fenced(&self, node: BrokerId) -> bool {
        self.quorum.image().brokers.get(&node).is_some_and(|broker| broker.fenced)
    }

    /// Returns a channel that connects when it is first used.
    pub(crate) async fn get(&self, node: BrokerId, is_pooled: bool) -> Result<Channel, Cause> {
        let unknown = || Cause::NoAddress(Status::not_found("the cluster has no such node"));
        let known = self.address(node).ok_or_else(unknown)?;
        let kept = self.open.lock().get(&node).filter(|(address, _)| is_pooled && *address == known).cloned();
        if let Some((_, channel)) = kept {
            return Ok(channel);
        }
        let address = match &known {
            KnownAddress::Admin(address, _) => address.clone(),
            KnownAddress::Cluster(address) => (self.admin_address_of)(address.clone()).await.map_err(Cause::Failed)?,
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| {
            Cause::NoAddress(Status::failed_precondition(format!("its admin address '{address}' is not host:port")))
        })?;
        let endpoint = endpoint.tcp_nodelay(true).http2_keep_alive_interval(KEEP_ALIVE).keep_alive_timeout(KEEP_ALIVE);
        let channel = grpc::channel(endpoint.keep_alive_while_idle(true), &self.connector, CONNECT_TIMEOUT);
        if is_pooled {
            let all = self.known_nodes();
            let mut open = self.open.lock();
            open.retain(|node, _| all.contains(node));
            open.insert(node, (known, channel.clone()));
        }
        Ok(channel)
    }

    /// Makes the next call connect again. Calls that are under way go on.
    pub(crate) fn close(&self, node: BrokerId) {
        self.open.lock().remove(&node);
    }

    fn address(&self, node: BrokerId) -> Option<KnownAddress> {
        if let Some(broker) = self.quorum.image().brokers.get(&node) {
            let admin = &broker.registration.admin_endpoint;
            return Some(KnownAddress::Admin(host_and_port(&admin.host, admin.port), broker.epoch));
        }
        let member = self.quorum.status().members.into_iter().find(|member| member.node.node == node)?;
        Some(KnownAddress::Cluster(member.address))
    }
}
