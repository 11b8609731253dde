//! Tells the other nodes this node's IP address while DNS caches may hold a former one.
//!
//! Raft's leader calls its followers by name. Without this, a restarted voter would be missing from the quorum until the
//! leader's cache expires.

use super::node::ClusterMember;
use futures::future::join_all;
use highwater_client::peers;
use highwater_config::node::NodeConfig;
use highwater_platform::tls::grpc::ChannelPool;
use highwater_platform::{clock, network, told_addresses};
use highwater_proto::cluster::TellAddressRequest;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

const TELL_INTERVAL: Duration = Duration::from_secs(1);
const _: () = assert!(told_addresses::KEPT_FOR.as_secs() >= 3 * TELL_INTERVAL.as_secs());

/// Ends when the caches have expired.
pub async fn tell_all(node: ClusterMember, config: Arc<NodeConfig>, caches_expire_at: Instant) {
    let (own, pool) = (&config.cluster_listener.advertised, peers::pool(node.quorum.connector()));
    let Some((host, _)) = own.rsplit_once(':') else { return };
    // A port that is bound to one address may not listen on the address from which the calls come.
    if !config.cluster_listener.bind.parse().is_ok_and(|bind: SocketAddr| bind.ip().is_unspecified()) {
        return;
    }
    while clock::now() < caches_expire_at {
        let members = node.quorum.status().members.into_iter().map(|member| member.address);
        let listed = config.controllers.iter().map(|(_, address)| address).chain(&config.bootstrap_controllers);
        let all: BTreeSet<String> = members.chain(listed.cloned()).collect();
        // A node that is down or of release 0.5 fails the call, and finds this node through DNS.
        let calls = all.iter().map(|peer| tokio::time::timeout(TELL_INTERVAL, tell(&node, &pool, peer, host)));
        tokio::join!(join_all(calls), tokio::time::sleep(TELL_INTERVAL));
    }
}

async fn tell(node: &ClusterMember, pool: &ChannelPool, peer: &str, host: &str) -> Option<()> {
    let ip = network::source_towards(peer).await.ok()?.to_string();
    let request = TellAddressRequest { cluster_id: node.cluster.text(), host: host.to_string(), ip };
    peers::pooled_client(pool, peer).ok()?.tell_address(request).await.ok().map(drop)
}

/// Takes the address only if the call came from it. Behind a NAT or a proxy, neither end knows the right one.
pub(crate) fn accept(request: &TellAddressRequest, source: IpAddr) {
    if request.ip.parse() == Ok(source.to_canonical()) {
        told_addresses::remember(&request.host, source.to_canonical());
    }
}
