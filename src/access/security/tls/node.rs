//! All TLS of one node: an acceptor for each port, and the connectors to other nodes.

use super::credentials::{Credentials, PortSettings, Purpose};
use super::listener_configs::ListenerConfigs;
use super::mapping::{MappingError, MappingRules};
use super::reload::{Reload, WatchedCredentials};
use super::{algorithms, node_names};
use crate::identity::Identity;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_config::tls::{BetweenNodes, ClientAuth, SecurityProtocol, TlsConfig};
use highwater_config::tls::{HANDSHAKE_TIMEOUT, MAPPING_RULES};
use highwater_platform::clock;
use highwater_platform::threads::worker::{self, Next, Signal};
use highwater_platform::tls::acceptor::{Acceptor, AcceptorSettings, Plaintext};
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::error::TlsError;
use highwater_platform::tls::stream::{Peer, PeerCheck, Recheck};
use highwater_telemetry::metrics;
use highwater_telemetry::metrics_page::Page;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How often the files are read.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);

pub struct NodeTls {
    config: TlsConfig,
    rules: MappingRules,
    handshake_timeout: Duration,
    listeners: Vec<Arc<WatchedCredentials>>,
    admin: Option<Arc<WatchedCredentials>>,
    admin_requires_tls: bool,
    /// Present if `tls.node_names` is set, which TLS between nodes requires.
    nodes: Option<Arc<WatchedCredentials>>,
    handshake_failures: Arc<AtomicU64>,
    reloads: Arc<AtomicU64>,
    reload_failures: AtomicU64,
}

impl NodeTls {
    /// Reads and checks the files of all ports.
    pub fn load(config: &NodeConfig) -> Result<NodeTls, TlsError> {
        let (tls, algorithms) = (&config.tls, algorithms::allowed(|key| config.kafka.get(key))?);
        let load = |listener: &ListenerConfig, purpose| {
            let settings = PortSettings {
                name: listener.name.clone(),
                files: listener.files.clone(),
                crl: tls.crl.clone(),
                algorithms: algorithms.clone(),
                client_auth: listener.client_auth,
                advertised: Some(listener.advertised.clone())
                    .filter(|address| !address.is_empty())
                    .into_iter()
                    .collect(),
                purpose,
            };
            listener.protocol.has_tls().then(|| WatchedCredentials::load(settings))
        };
        let node_ports =
            [&config.cluster_listener].into_iter().chain(config.is_broker.then_some(&config.replica_listener));
        let nodes = PortSettings {
            name: "cluster and replica".into(),
            files: tls.files.clone(),
            crl: tls.crl.clone(),
            algorithms: algorithms.clone(),
            client_auth: ClientAuth::Required,
            advertised: node_ports.map(|listener| listener.advertised.clone()).collect(),
            purpose: Purpose::Nodes { names: tls.node_names.clone() },
        };
        let listeners = config.client_listeners().filter(|_| config.is_broker);
        Ok(NodeTls {
            config: tls.clone(),
            rules: MappingRules::parse(config.kafka.text(MAPPING_RULES))?,
            handshake_timeout: config.kafka.get(HANDSHAKE_TIMEOUT),
            listeners: listeners.filter_map(|listener| load(listener, Purpose::Clients)).collect::<Result<_, _>>()?,
            admin_requires_tls: config.admin_listener.protocol.has_tls(),
            admin: load(&admin_port(config), Purpose::Admin { node_files: Box::new(tls.files.clone()) }).transpose()?,
            nodes: (!tls.node_names.is_empty()).then(|| WatchedCredentials::load(nodes)).transpose()?,
            handshake_failures: Arc::default(),
            reloads: Arc::default(),
            reload_failures: AtomicU64::new(0),
        })
    }

    /// Returns the acceptor of the Kafka listener with this name.
    pub fn client_acceptor(&self, listener: &str, configs: ListenerConfigs) -> Acceptor {
        let credentials = self.listeners.iter().find(|credentials| credentials.settings.name == listener);
        let plaintext = Plaintext::Refused { advice: "set the client's security.protocol to SSL or SASL_SSL" };
        self.acceptor(listener, credentials, plaintext, None, move |credentials| configs.server(credentials))
    }

    /// Returns the acceptor of the schema listener with this name.
    pub fn schema_acceptor(&self, listener: &str) -> Acceptor {
        let credentials = self.listeners.iter().find(|credentials| credentials.settings.name == listener);
        let plaintext = Plaintext::Refused { advice: "begin the registry's URL with https://" };
        self.acceptor(listener, credentials, plaintext, None, |credentials| credentials.server.clone())
    }

    /// Returns the acceptor of the admin port. If that has a CA of its own, `tls.ca` admits only nodes there.
    pub fn admin_acceptor(self: &Arc<Self>) -> Acceptor {
        let advice = "use https://, or give the command line the cluster's CA";
        let plaintext = if self.admin_requires_tls { Plaintext::Refused { advice } } else { Plaintext::Served };
        let tls = self.clone();
        let check: PeerCheck = Arc::new(move |peer| match &tls.admin {
            Some(admin) if !peer.certificates.is_empty() && !tls.is_node(peer) => {
                admin.current().verify(&peer.certificates)
            }
            _ => Ok(()),
        });
        self.acceptor("admin", self.admin.as_ref(), plaintext, Some(check), |credentials| credentials.server.clone())
    }

    /// Returns an acceptor for the cluster port or the replica listener.
    pub fn node_acceptor(&self, listener: &str) -> Acceptor {
        let plaintext = match self.config.between_nodes {
            BetweenNodes::Off => return Acceptor::default(),
            BetweenNodes::Accept | BetweenNodes::Use => Plaintext::Served,
            BetweenNodes::Require => Plaintext::Refused { advice: "a node needs tls.between_nodes = use or require" },
        };
        self.acceptor(listener, self.nodes.as_ref(), plaintext, Some(self.node_check()), |credentials| {
            credentials.server.clone()
        })
    }

    /// Returns the connector to the cluster ports and replica listeners of other nodes.
    pub fn node_connector(&self) -> Connector {
        match self.nodes.clone().filter(|_| self.config.between_nodes >= BetweenNodes::Use) {
            Some(nodes) => {
                let recheck = self.recheck(&nodes);
                Connector::tls(move || nodes.current().client.clone(), Some(self.node_check())).with_recheck(recheck)
            }
            None => Connector::default(),
        }
    }

    /// Returns the connector to the admin ports of other nodes. It shows this node's certificate.
    pub fn admin_connector(&self) -> Connector {
        let uses_tls = self.admin_requires_tls || self.config.between_nodes >= BetweenNodes::Use;
        let Some(admin) = self.admin.clone().filter(|_| uses_tls) else { return Connector::default() };
        let (nodes, recheck) = (self.nodes.clone(), self.recheck(&admin));
        let config = move || {
            let mut config = ClientConfig::clone(&admin.current().client);
            if let Some(nodes) = &nodes {
                config.client_auth_cert_resolver = nodes.current().client.client_auth_cert_resolver.clone();
            }
            Arc::new(config)
        };
        Connector::tls(config, None).with_recheck(recheck)
    }

    /// Tells whether a peer of any port is a node. Its chain is verified again, because that port may trust other CAs.
    pub fn is_node(&self, peer: &Peer) -> bool {
        node_names::check(&self.config.node_names, &peer.certificates).is_ok()
            && self.nodes.as_ref().is_some_and(|nodes| nodes.current().verify(&peer.certificates).is_ok())
    }

    /// Returns the identity that a peer's certificate proves. A peer without a certificate is anonymous.
    pub fn identity(&self, peer: &Peer) -> Result<Identity, MappingError> {
        self.rules.identity(peer)
    }

    /// Starts a worker that reloads changed files for as long as this value exists.
    pub fn watch_files(self: &Arc<Self>) -> io::Result<()> {
        if self.all().next().is_none() {
            return Ok(());
        }
        let weak = Arc::downgrade(self);
        let watch = move || match weak.upgrade().inspect(|tls| tls.reload()) {
            Some(_) => Next::At(clock::now() + RELOAD_INTERVAL),
            None => Next::Done,
        };
        worker::start("tls-reload", &Signal::default(), watch).map(drop)
    }

    pub fn write_metrics(&self, page: &Page) {
        let expiry = self.all().map(|credentials| credentials.current().expiry_seconds).min().unwrap_or(0);
        page.set(&metrics::TLS_EXPIRY, u64::try_from(expiry).unwrap_or(0));
        page.set(&metrics::TLS_RELOADS, self.reloads.load(Ordering::Relaxed));
        page.set(&metrics::TLS_RELOAD_FAILURES, self.reload_failures.load(Ordering::Relaxed));
        page.set(&metrics::TLS_HANDSHAKE_FAILURES, self.handshake_failures.load(Ordering::Relaxed));
    }

    fn reload(&self) {
        for credentials in self.all() {
            let counter = match credentials.reload() {
                Reload::Unchanged => continue,
                Reload::Done => &*self.reloads,
                Reload::Failed => &self.reload_failures,
            };
            counter.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns the credentials of all ports that have TLS.
    pub fn all(&self) -> impl Iterator<Item = &Arc<WatchedCredentials>> {
        self.listeners.iter().chain(&self.admin).chain(&self.nodes)
    }

    fn node_check(&self) -> PeerCheck {
        let names = self.config.node_names.clone();
        Arc::new(move |peer| node_names::check(&names, &peer.certificates))
    }

    /// Returns the check that ends the open connections of a revoked certificate.
    fn recheck(&self, credentials: &Arc<WatchedCredentials>) -> Option<Recheck> {
        let credentials = credentials.clone();
        let check: PeerCheck = Arc::new(move |peer| credentials.current().trust.revocations.check(&peer.certificates));
        self.config.crl.is_some().then(|| Recheck::new(self.reloads.clone(), check))
    }

    fn acceptor(
        &self,
        listener: &str,
        credentials: Option<&Arc<WatchedCredentials>>,
        plaintext: Plaintext,
        check: Option<PeerCheck>,
        server: impl Fn(&Credentials) -> Arc<ServerConfig> + Send + Sync + 'static,
    ) -> Acceptor {
        let Some(credentials) = credentials.cloned() else { return Acceptor::default() };
        Acceptor::tls(AcceptorSettings {
            listener: listener.to_string(),
            recheck: self.recheck(&credentials),
            config: Box::new(move || server(&credentials.current())),
            check,
            plaintext,
            handshake_timeout: self.handshake_timeout,
            failures: self.handshake_failures.clone(),
        })
    }
}

/// Returns the TLS settings of the admin port. With TLS between nodes, a PLAINTEXT admin port serves TLS as well. So
/// nodes reach each other's admin ports while these change their protocol one by one.
fn admin_port(config: &NodeConfig) -> ListenerConfig {
    let port = config.admin_listener.clone();
    if port.protocol.has_tls() || config.tls.between_nodes == BetweenNodes::Off {
        return port;
    }
    let files = config.tls.files.clone();
    ListenerConfig { protocol: SecurityProtocol::Ssl, client_auth: ClientAuth::Requested, files, ..port }
}

/// Warns of settings that protect less than they seem to.
pub fn warn_of_open_ports(config: &NodeConfig) {
    let authenticates = |one: &ListenerConfig| one.protocol.has_sasl() || one.client_auth != ClientAuth::None;
    let is_guarded = config.kafka_listeners.iter().chain([&config.admin_listener]).any(authenticates);
    let mode = config.tls.between_nodes;
    if mode != BetweenNodes::Require && (is_guarded || mode != BetweenNodes::Off) {
        logging::warn!(
            cluster = config.cluster_listener.bind,
            replica = config.replica_listener.bind,
            "the ports for other nodes are open: anybody who reaches them can read and change all data without a \
             login; bring tls.between_nodes to require, as docs/operate/secure.md describes"
        );
    }
    if let Some(open) = config.schema_listener.as_ref().filter(|one| !authenticates(one) && !config.kafka.has_acls())
        && is_guarded
    {
        logging::warn!(
            address = open.bind,
            "the schema listener is open: anybody who reaches it can change and delete schemas; set \
             schema_listener.protocol = SASL_SSL"
        );
    }
    for listener in &config.kafka_listeners {
        let name = listener.name.to_lowercase();
        if !listener.protocol.has_tls() && (name.contains("ssl") || name.contains("tls")) {
            logging::warn!(listener = listener.name, "this listener has no TLS despite its name; set its protocol");
        }
    }
}
