//! Finds the principal of a request: from its header `Authorization` on a SASL listener, or else from its certificate.

use super::response::Failure;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::tls::stream::Peer;
use highwater_security::doorman::Doorman;
use highwater_security::identity::Identity;
use highwater_security::tls::node::NodeTls;
use std::sync::Arc;

pub(crate) struct Entrance {
    pub config: Arc<NodeConfig>,
    pub listener: ListenerConfig,
    pub tls: Arc<NodeTls>,
    pub doorman: Doorman,
}

/// A refused login, with the reason for the node's own logs.
pub(crate) struct Refused {
    pub failure: Failure,
    pub reason: String,
}

impl Entrance {
    pub(crate) async fn identify(
        &self,
        image: &Image,
        peer: &Peer,
        header: Option<&[u8]>,
    ) -> Result<Identity, Refused> {
        let refuse = |reason: String| Refused { failure: Failure::unauthenticated(&reason), reason };
        match header.filter(|_| self.listener.protocol.has_sasl()) {
            Some(header) => self.log_in(image, peer, header).await,
            None if self.listener.protocol.has_sasl() && peer.certificates.is_empty() => {
                Err(refuse("This registry needs a user and a password, or a bearer token.".into()))
            }
            None => self.tls.identity(peer).map_err(|error| refuse(error.to_string())),
        }
    }

    async fn log_in(&self, image: &Image, peer: &Peer, header: &[u8]) -> Result<Identity, Refused> {
        let configs = ConfigLayers::new(&image.configs, &self.config.kafka, self.config.node_id);
        let offered = || self.doorman.logins.offered(&self.listener.name, &configs);
        let login = self.doorman.log_in(image, peer.address.ip(), header, offered).await;
        login.map(|login| login.identity.clone()).map_err(|refusal| Refused {
            failure: Failure::new(if refusal.is_temporary() { 503 } else { 401 }, refusal.for_client()),
            reason: refusal.to_string(),
        })
    }
}
