//! Calls the admin ports of the cluster's other nodes, also of those that are only controllers.

use crate::parts::{AdminAddressLookup, AdminParts};
use highwater_ids::BrokerId;
use highwater_metadata::quorum::Quorum;
use highwater_platform::address::host_and_port;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc;
use highwater_wire::grpc_error;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

/// The wait for one node in a call that a person watches.
pub const BRIEF_WAIT: Duration = Duration::from_millis(700);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Cheap to clone; all clones share their connections.
#[derive(Clone)]
pub struct Nodes {
    pub me: BrokerId,
    quorum: Quorum,
    connector: Connector,
    admin_address_of: AdminAddressLookup,
    /// One channel for each node, with the address that it was made for.
    channels: Arc<Mutex<BTreeMap<BrokerId, (KnownAddress, Channel)>>>,
}

#[derive(Clone, PartialEq, Eq)]
enum KnownAddress {
    Admin(String),
    Cluster(String),
}

impl Nodes {
    pub fn new(parts: &AdminParts) -> Nodes {
        Nodes {
            me: parts.config.node_id,
            quorum: parts.quorum.clone(),
            connector: parts.tls.admin_connector(),
            admin_address_of: parts.admin_address_of.clone(),
            channels: Arc::default(),
        }
    }

    /// Returns the brokers, the members of the quorum, and this node.
    pub fn all(&self) -> BTreeSet<BrokerId> {
        let members = self.quorum.status().members.into_iter().map(|member| member.node.node);
        self.quorum.image().brokers.keys().copied().chain(members).chain([self.me]).collect()
    }

    pub fn is_fenced(&self, node: BrokerId) -> bool {
        self.quorum.image().brokers.get(&node).is_some_and(|broker| broker.fenced)
    }

    /// Makes a call to another node. A node of an older release gives UNIMPLEMENTED.
    pub async fn call<T, F>(&self, node: BrokerId, wait: Duration, call: impl FnOnce(Channel) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let calling = async {
            let channel = self.channel(node).await?;
            call(channel).await
        };
        let status = match tokio::time::timeout(wait, calling).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => status,
            // The connection stays, because its handshake may only be slow.
            Err(_) => return Err(Status::deadline_exceeded(format!("no response within {wait:?}"))),
        };
        Err(match status.code() {
            Code::Unimplemented => Status::unimplemented("it runs an older release"),
            // The first caller's credentials were accepted here, so this refusal must not be blamed on them.
            Code::Unauthenticated | Code::PermissionDenied => {
                Status::failed_precondition("it does not accept this node's certificate; check its tls.node_names")
            }
            code => {
                self.channels.lock().remove(&node);
                Status::new(code, grpc_error::reason(&status))
            }
        })
    }

    async fn channel(&self, node: BrokerId) -> Result<Channel, Status> {
        let known = self.address(node).ok_or_else(|| Status::not_found("the cluster has no such node"))?;
        let kept = self.channels.lock().get(&node).filter(|(address, _)| *address == known).cloned();
        if let Some((_, channel)) = kept {
            return Ok(channel);
        }
        let address = match &known {
            KnownAddress::Admin(address) => address.clone(),
            KnownAddress::Cluster(address) => (self.admin_address_of)(address.clone()).await?,
        };
        if address.is_empty() {
            return Err(Status::unimplemented(""));
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|_| Status::failed_precondition(format!("its admin address '{address}' is not host:port")))?;
        let endpoint = endpoint.tcp_nodelay(true).http2_keep_alive_interval(KEEP_ALIVE).keep_alive_timeout(KEEP_ALIVE);
        let channel = grpc::channel(endpoint.keep_alive_while_idle(true), &self.connector, CONNECT_TIMEOUT);
        let all = self.all();
        let mut channels = self.channels.lock();
        channels.retain(|node, _| all.contains(node));
        channels.insert(node, (known, channel.clone()));
        Ok(channel)
    }

    fn address(&self, node: BrokerId) -> Option<KnownAddress> {
        if let Some(broker) = self.quorum.image().brokers.get(&node) {
            let (admin, cluster) = (&broker.registration.admin_endpoint, &broker.registration.cluster_endpoint);
            // The admin port of an older release would refuse the new methods, and audit each attempt. Its cluster port
            // shows whether it runs.
            return Some(match broker.registration.release() >= Some((0, 3)) {
                true => KnownAddress::Admin(host_and_port(&admin.host, admin.port)),
                false => KnownAddress::Cluster(host_and_port(&cluster.host, cluster.port)),
            });
        }
        let member = self.quorum.status().members.into_iter().find(|member| member.node.node == node)?;
        Some(KnownAddress::Cluster(member.address))
    }

    /// Returns the refusal of a forwarded call that was meant for another node.
    pub fn misdirected(&self) -> Status {
        Status::failed_precondition(format!(
            "its admin address leads to node {}; correct admin_listener.advertised",
            self.me
        ))
    }
}

/// Names the node in the failure of a call to it.
pub fn failure_of(node: BrokerId, status: &Status) -> Status {
    Status::new(status.code(), format!("cannot ask node {node}: {}", status.message()))
}
