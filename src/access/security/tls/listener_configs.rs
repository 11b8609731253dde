//! Applies the TLS configs that were changed while the broker runs to the handshakes of a Kafka listener.

use super::algorithms;
use super::credentials::Credentials;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_config::tls::{CLIENT_AUTH, ClientAuth, PROTOCOLS, SUITES};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::quorum::Quorum;
use highwater_platform::log_limit::LogLimit;
use rustls::ServerConfig;
use std::sync::Arc;

pub struct ListenerConfigs {
    node: Arc<NodeConfig>,
    quorum: Quorum,
    /// `None` if the listener follows `ssl.client.auth`.
    own_client_auth: Option<ClientAuth>,
    log_limit: LogLimit,
}

impl ListenerConfigs {
    pub fn new(node: Arc<NodeConfig>, quorum: Quorum, listener: &ListenerConfig) -> ListenerConfigs {
        let own_client_auth = (!listener.inherits_client_auth).then_some(listener.client_auth);
        ListenerConfigs { node, quorum, own_client_auth, log_limit: LogLimit::default() }
    }

    /// Returns the config for one handshake. A listener without a CA that requires certificates refuses all clients.
    pub(super) fn server(&self, credentials: &Credentials) -> Arc<ServerConfig> {
        let (image, me) = (self.quorum.image(), self.node.node_id);
        let changed = image.configs.overrides.get(&ConfigResource::Broker(me));
        if !changed
            .is_some_and(|changed| [CLIENT_AUTH, PROTOCOLS, SUITES].iter().any(|key| changed.contains_key(key.name())))
        {
            return credentials.server.clone();
        }
        let layers = ConfigLayers::new(&image.configs, &self.node.kafka, me);
        let inherited =
            || ClientAuth::parse(CLIENT_AUTH.name(), &layers.text(CLIENT_AUTH)).unwrap_or(ClientAuth::Required);
        let client_auth = self.own_client_auth.unwrap_or_else(inherited);
        let algorithms = algorithms::allowed(|key| layers.get(key)).inspect_err(|error| {
            if let Some(left_out) = self.log_limit.admit() {
                logging::warn!(%error, left_out, "the TLS versions and suites of the node's file stay in use");
            }
        });
        let config = credentials.server_with(algorithms.as_ref().ok(), client_auth);
        Arc::new(config.expect("allowed algorithms have a suite for one of their versions"))
    }
}
