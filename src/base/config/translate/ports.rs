//! Chooses the addresses of the cluster port, the replica port and the admin port. Kafka has only the first, and only on
//! controllers.
//!
//! Other nodes reach these ports at the advertised host of the inter-broker listener, or else at the node's entry in
//! the list of controllers, or at its host name. A single node with secured clients binds its cluster port and its
//! replica port to loopback.

use super::endpoints::{Address, Endpoint, Endpoints};
use super::settings::Translation;
use crate::listener::host_and_port;
use highwater_platform::network;
use std::net::IpAddr;

/// Distances from the node's first Kafka port, for a port whose default may be taken. Nodes on one machine have
/// different first ports, and people rarely choose those at such odd distances.
const ADMIN_DISTANCE: u16 = 1_111;
const REPLICA_DISTANCE: u16 = 2_222;
const CLUSTER_DISTANCE: u16 = 3_333;

/// Writes the three listeners. `is_secured` tells whether clients need TLS, a login or ACLs.
pub(crate) fn write(t: &mut Translation<'_>, endpoints: &Endpoints, is_secured: bool) {
    let has_own = |prefix: &str| t.own.keys().any(|key| key.starts_with(prefix));
    let is_closed =
        is_secured && endpoints.is_alone() && !has_own("tls.between_nodes") && !has_own("cluster_listener.");
    let is_admin_closed = is_secured && !has_own("admin_listener.");
    let (bind, known_as) = host_for_nodes(endpoints, t.settings.is_container);
    let loopback = if known_as.is_loopback() { known_as.clone() } else { Address::new("127.0.0.1", 0) };
    let (bind, known_as) = if is_closed { (loopback.clone(), loopback.clone()) } else { (bind, known_as) };
    let mut chooser = PortChooser::new(endpoints, &known_as);
    let mut chosen = Vec::new();
    let mut add = |t: &mut Translation<'_>, name: &str, bind: &Address, port: u16| {
        let own_bind = t.own.get(&format!("{name}_listener.bind")).cloned();
        let port = own_bind.as_ref().and_then(|own| host_and_port(own).ok()).map_or(port, |(_, port)| port);
        let bind = Address::new(&bind.host, port).bind_text(&known_as);
        if own_bind.is_none() {
            chosen.push(format!("{name} {bind}"));
        }
        t.put(format!("{name}_listener.bind"), bind);
        t.put(format!("{name}_listener.advertised"), Address::new(&known_as.host, port).text());
    };
    let admin_port = chooser.choose(9094, ADMIN_DISTANCE);
    // In a container, a listener on the container's name is as open as one on all interfaces.
    let is_open = |one: &Endpoint| one.bind.is_wildcard() || t.settings.is_container && !one.bind.is_loopback();
    let admin_bind = match endpoints.clients.iter().chain(&endpoints.controller).any(is_open) {
        _ if is_admin_closed => loopback,
        true => Address::new("", 0),
        false => bind.clone(),
    };
    add(t, "admin", &admin_bind, admin_port);
    if !endpoints.clients.is_empty() {
        add(t, "replica", &bind, chooser.choose(9095, REPLICA_DISTANCE));
    }
    match &endpoints.controller {
        Some(controller) if is_closed => add(t, "cluster", &bind, controller.bind.port),
        Some(controller) => {
            t.put("cluster_listener.bind", controller.bind.bind_text(&controller.advertised));
            t.put("cluster_listener.advertised", controller.advertised.text());
        }
        None => add(t, "cluster", &bind, chooser.choose(9093, CLUSTER_DISTANCE)),
    }
    if !chosen.is_empty() {
        t.findings.note(format!("this node has ports that Kafka does not have: {}", chosen.join(", ")));
    }
    if is_closed {
        // The default is this node alone, at its cluster port.
        t.keys.retain(|key, _| key != "controllers" && key != "bootstrap_controllers");
        let key = t.spelling("tls.between_nodes");
        t.findings.note(format!(
            "clients are secured, so the ports for other nodes listen only on loopback; set {key} before \
             you add nodes"
        ));
    }
    if is_admin_closed {
        let key = t.spelling("admin_listener.protocol");
        t.findings.warn(format!(
            "the security of clients does not apply on the admin port, so it listens only on loopback, and other nodes and \
             Prometheus cannot reach it; to open it, set {key}=SSL and tokens, as docs/operate/security/admin.md describes"
        ));
    }
}

/// Returns the host to bind, and the host under which other nodes reach this one.
fn host_for_nodes(endpoints: &Endpoints, is_container: bool) -> (Address, Address) {
    let (inter_broker, controller) = (endpoints.inter_broker.as_ref(), endpoints.controller.as_ref());
    let both = |endpoint: &Endpoint| (endpoint.bind.clone(), endpoint.advertised.clone());
    if endpoints.voters.iter().all(|voter| voter.address.is_loopback()) {
        let mut known = controller.into_iter().chain(inter_broker).map(|endpoint| endpoint.advertised.clone());
        let host = known.find(Address::is_loopback).unwrap_or(Address::new("127.0.0.1", 0));
        return (host.clone(), host);
    }
    // An address that leads through the ports that a container publishes does not lead to our additional ports.
    let is_direct = |endpoint: &&Endpoint| {
        let Endpoint { bind, advertised, .. } = endpoint;
        let is_docker_host = advertised.host.ends_with(".internal") && advertised.host.starts_with("host.")
            || is_container && controller.is_some() && advertised.host.parse::<IpAddr>().is_ok();
        !advertised.is_loopback() && advertised.port == bind.port && !is_docker_host
    };
    let bound = inter_broker.map(|endpoint| &endpoint.bind).filter(|bind| !bind.is_wildcard() && !bind.is_loopback());
    let direct = inter_broker.filter(is_direct).or(controller).map(both);
    direct
        .or_else(|| bound.map(|bind| (bind.clone(), bind.clone())))
        .unwrap_or_else(|| (Address::new("", 0), Address::new(&network::host_name(), 0)))
}

struct PortChooser {
    first: u16,
    taken: Vec<u16>,
    /// Whether other nodes may run on this machine, and want the default ports too.
    shares_machine: bool,
}

impl PortChooser {
    fn new(endpoints: &Endpoints, host: &Address) -> PortChooser {
        let taken: Vec<u16> = endpoints.clients.iter().chain(&endpoints.controller).map(|one| one.bind.port).collect();
        let own = endpoints.controller.as_ref().map(|controller| &controller.advertised);
        let mut others = endpoints.voters.iter().map(|voter| &voter.address).filter(|voter| Some(*voter) != own);
        let has_neighbour =
            others.any(|other| other.has_host_of(host) || own.is_some_and(|own| other.has_host_of(own)));
        let is_only_controller_here = host.is_loopback() && endpoints.clients.is_empty();
        PortChooser {
            first: taken.first().copied().unwrap_or(9092),
            shares_machine: has_neighbour || is_only_controller_here,
            taken,
        }
    }

    fn choose(&mut self, default: u16, distance: u16) -> u16 {
        let aside = self.first.checked_add(distance).unwrap_or_else(|| self.first - distance);
        let mut candidates = (!self.shares_machine).then_some(default).into_iter().chain(aside..=u16::MAX);
        let port = candidates.find(|port| !self.taken.contains(port)).unwrap_or(aside);
        self.taken.push(port);
        port
    }
}
