//! Reads Kafka's listeners, their protocols, and the addresses of the controllers.

use super::settings::{Setting, Translation};
use crate::definition::{ConfigError, items};
use crate::listener::host_and_port;
use crate::tls::{SecurityProtocol, choose};
use highwater_platform::{address, network};
use std::net::IpAddr;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Address {
    /// Empty for all interfaces.
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// In lower case, as Highwater names listeners.
    pub name: String,
    pub protocol: SecurityProtocol,
    pub bind: Address,
    pub advertised: Address,
}

/// A controller from `controller.quorum.voters`, or without an id from `controller.quorum.bootstrap.servers`.
pub(crate) struct Voter {
    pub id: Option<String>,
    pub address: Address,
}

pub(crate) struct Endpoints {
    /// Empty on a node that is only a controller.
    pub clients: Vec<Endpoint>,
    pub inter_broker: Option<Endpoint>,
    /// `None` on a node that is only a broker. Its advertised address is the one in `voters`, if that lists it.
    pub controller: Option<Endpoint>,
    /// Brokers know the name and protocol of the controllers' listener, too.
    pub controller_name: String,
    pub controller_protocol: SecurityProtocol,
    pub voters: Vec<Voter>,
}

impl Address {
    pub(crate) fn new(host: &str, port: u16) -> Address {
        Address { host: host.to_string(), port }
    }

    fn parse(text: &str) -> Result<Address, ConfigError> {
        match text.strip_prefix(':').and_then(|port| port.parse().ok()) {
            Some(port) => Ok(Address::new("", port)),
            None => host_and_port(text).map(|(host, port)| Address { host, port }),
        }
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.host.is_empty() || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    pub(crate) fn has_host_of(&self, other: &Address) -> bool {
        self.host.eq_ignore_ascii_case(&other.host) || self.is_loopback() && other.is_loopback()
    }

    pub(crate) fn text(&self) -> String {
        address::host_and_port(&self.host, self.port)
    }

    /// Returns the address to listen on, for a port that others know as `advertised`. Java takes IPv4 for `localhost`.
    pub(crate) fn bind_text(&self, advertised: &Address) -> String {
        let host = match self.host.to_lowercase().as_str() {
            "" if advertised.host.contains(':') => "::",
            "" => "0.0.0.0",
            "localhost" => "127.0.0.1",
            _ => &self.host,
        };
        address::host_and_port(host, self.port)
    }
}

impl Endpoints {
    pub(crate) fn take(
        t: &mut Translation<'_>,
        voters: Vec<Voter>,
        id: &str,
        is_broker: bool,
        is_controller: bool,
    ) -> Self {
        let controller_names = t.settings.take_value("controller.listener.names").unwrap_or("controller".into());
        let controller_names: Vec<String> = items(&controller_names).map(str::to_lowercase).collect();
        let controller_name = controller_names.first().cloned().unwrap_or_default();
        let protocols = protocol_map(t);
        let protocol_of = |name: &str| {
            let mapped = protocols.iter().find(|(known, _)| known == name).map(|(_, protocol)| *protocol);
            let named = SecurityProtocol::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name));
            // As in Kafka, the controllers' listener is PLAINTEXT by default only if no other protocol is in the map.
            let is_all_plain = protocols.iter().all(|(_, protocol)| *protocol == SecurityProtocol::Plaintext);
            let is_controllers = controller_names.iter().any(|known| known == name);
            mapped.or(named).or((is_controllers && is_all_plain).then_some(SecurityProtocol::Plaintext))
        };
        let mut all = Vec::new();
        for (name, bind, advertised) in addresses(t, is_broker) {
            let protocol = protocol_of(&name).unwrap_or_else(|| {
                let name = name.to_uppercase();
                t.findings.error(format!("listener.security.protocol.map has no protocol for the listener {name}"));
                SecurityProtocol::Plaintext
            });
            all.push(Endpoint { name, protocol, bind, advertised });
        }
        let (controllers, mut clients): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|endpoint| controller_names.contains(&endpoint.name));
        clients.retain(|_| is_broker);
        if is_broker && clients.is_empty() {
            t.findings.error("listeners has none for clients; add one such as PLAINTEXT://:9092");
        }
        for unused in controllers.iter().filter(|endpoint| endpoint.name != controller_name) {
            t.findings.warn(format!("{} stays closed: a node has one controller listener", unused.name.to_uppercase()));
        }
        let controller_protocol = protocol_of(&controller_name).unwrap_or_default();
        let listed = voters.iter().find(|voter| voter.id.as_deref() == Some(id)).map(|voter| voter.address.clone());
        let controller = is_controller.then(|| {
            let mut endpoint = controllers.into_iter().find(|one| one.name == controller_name).unwrap_or_else(|| {
                // Clients often have 9093 where no controller is named. 9094 and 9095 are for the admin and replica ports.
                let is_free = |port: &u16| clients.iter().all(|client| client.bind.port != *port);
                let port = [9093].into_iter().chain(9096..u16::MAX).find(is_free).unwrap_or(9093);
                let advertised = listed.clone().unwrap_or(Address::new("127.0.0.1", port));
                let bind =
                    if advertised.is_loopback() { advertised.clone() } else { Address::new("", advertised.port) };
                Endpoint { name: controller_name.clone(), protocol: controller_protocol, bind, advertised }
            });
            let is_mine = |voter: &&Voter| {
                let mut hosts = clients.iter().chain([&endpoint]).map(|one| &one.advertised.host);
                voter.id.is_none()
                    && voter.address.port == endpoint.bind.port
                    && (hosts.any(|host| *host == voter.address.host)
                        || voter.address.is_loopback() && voters.len() == 1)
            };
            let listed = listed.or_else(|| voters.iter().find(is_mine).map(|voter| voter.address.clone()));
            endpoint.advertised = listed.unwrap_or(endpoint.advertised.clone());
            endpoint
        });
        let inter_broker = inter_broker(t, &clients);
        Endpoints { clients, inter_broker, controller, controller_name, controller_protocol, voters }
    }

    /// Tells whether this node is the whole cluster, as far as its settings show.
    pub(crate) fn is_alone(&self) -> bool {
        let is_mine = |voter: &Voter| self.controller.as_ref().is_some_and(|own| own.advertised == voter.address);
        self.controller.is_some() && !self.clients.is_empty() && self.voters.iter().all(is_mine)
    }
}

pub(crate) fn take_voters(t: &mut Translation<'_>) -> Vec<Voter> {
    let (fixed, servers) = ("controller.quorum.voters", "controller.quorum.bootstrap.servers");
    let (list, has_ids) = match (t.settings.take(fixed), t.settings.take(servers)) {
        (Some(list), _) => (list, true),
        (None, Some(list)) => (list, false),
        (None, None) => return Vec::new(),
    };
    let voter = |item: &str| {
        let (id, address) = match item.split_once('@') {
            Some((id, address)) if has_ids => (Some(id.trim().to_string()), address),
            None if has_ids => return Err(ConfigError(format!("'{item}' is not of the form id@host:port"))),
            _ => (None, item.split_once("://").map_or(item, |(_, address)| address)),
        };
        let address = Address::parse(address)?;
        // Dialling all interfaces reaches this machine.
        Ok(Voter { id, address: if address.is_wildcard() { Address::new("127.0.0.1", address.port) } else { address } })
    };
    parse_list(t, &list, voter)
}

fn parse_list<T>(t: &mut Translation<'_>, list: &Setting, parse: impl Fn(&str) -> Result<T, ConfigError>) -> Vec<T> {
    let located = |error| ConfigError(format!("{}: {error}", list.origin));
    items(&list.value).filter_map(|item| t.findings.keep(parse(item).map_err(located))).collect()
}

fn protocol_map(t: &mut Translation<'_>) -> Vec<(String, SecurityProtocol)> {
    let Some(map) = t.settings.take("listener.security.protocol.map") else { return Vec::new() };
    parse_list(t, &map, |pair| {
        let (name, protocol) = pair.split_once(':').unwrap_or((pair, ""));
        let protocol = choose(name, protocol, &SecurityProtocol::ALL.map(|protocol| (protocol.name(), protocol)))?;
        Ok((name.trim().to_lowercase(), protocol))
    })
}

fn take_urls(t: &mut Translation<'_>, name: &str) -> Option<Vec<(String, Address)>> {
    let list = t.settings.take(name)?;
    let urls = parse_list(t, &list, |url| {
        let wrong = || ConfigError(format!("'{url}' in {name} is not of the form NAME://host:port"));
        let (name, address) = url.split_once("://").filter(|(name, _)| !name.is_empty()).ok_or_else(wrong)?;
        Ok((name.to_lowercase(), Address::parse(address).map_err(|_| wrong())?))
    });
    for (place, (listener, _)) in urls.iter().enumerate() {
        if urls[..place].iter().any(|(other, _)| other == listener) {
            t.findings.error(format!("{}: {name} has {} twice", list.origin, listener.to_uppercase()));
        }
    }
    Some(urls)
}

/// Returns the name, the bind address and the advertised address of each listener.
fn addresses(t: &mut Translation<'_>, is_broker: bool) -> Vec<(String, Address, Address)> {
    let advertised = take_urls(t, "advertised.listeners").unwrap_or_default();
    let bound = take_urls(t, "listeners").unwrap_or_else(|| {
        // The images of Apache and Confluent listen on the advertised ports.
        if t.settings.is_container && !t.settings.is_bitnami && !advertised.is_empty() {
            return advertised.iter().map(|(name, address)| (name.clone(), Address::new("", address.port))).collect();
        }
        is_broker.then(|| ("plaintext".to_string(), Address::new("", 9092))).into_iter().collect()
    });
    for (name, _) in advertised.iter().filter(|(name, _)| is_broker && !bound.iter().any(|(known, _)| known == name)) {
        t.findings.error(format!("advertised.listeners has {}, but listeners does not", name.to_uppercase()));
    }
    let host = t.settings.take_value("advertised.host.name").unwrap_or_else(network::host_name);
    let with_advertised = |(name, bind): (String, Address)| {
        let given = advertised.iter().find(|(known, _)| *known == name).map_or(&bind, |(_, address)| address);
        let advertised = if given.is_wildcard() { Address::new(&host, given.port) } else { given.clone() };
        (name, bind, advertised)
    };
    bound.into_iter().map(with_advertised).collect()
}

fn inter_broker(t: &mut Translation<'_>, clients: &[Endpoint]) -> Option<Endpoint> {
    let by_protocol = t.settings.take("security.inter.broker.protocol");
    let wanted = t.settings.take("inter.broker.listener.name").or(by_protocol);
    let name = wanted.as_ref().map_or("plaintext".into(), |setting| setting.value.to_lowercase());
    let found = clients.iter().find(|endpoint| endpoint.name == name);
    if let (Some(setting), None, false) = (wanted, found, clients.is_empty()) {
        t.findings
            .error(format!("{}: listeners has no {} for the traffic between brokers", setting.origin, setting.value));
    }
    found.or(clients.first()).cloned()
}
