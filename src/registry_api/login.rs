//! Finds the principal of a request: from its header `Authorization` on a SASL listener, or else from its certificate.

use super::response::Failure;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::clock;
use highwater_platform::tls::stream::Peer;
use highwater_security::identity::Identity;
use highwater_security::sasl::counts;
use highwater_security::sasl::error::Refusal;
use highwater_security::sasl::exchange::{Basis, Exchange, Step};
use highwater_security::sasl::logins::Logins;
use highwater_security::sasl::mechanism::Mechanism;
use highwater_security::tls::node::NodeTls;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most logins that are remembered. A full table is emptied.
const KNOWN_MAX: usize = 4_096;
/// A login is checked again after this time, so that a token whose key its issuer has withdrawn does not last.
const KNOWN_FOR_MS: i64 = 300_000;

pub(crate) struct Doorman {
    pub config: Arc<NodeConfig>,
    pub listener: ListenerConfig,
    pub tls: Arc<NodeTls>,
    pub logins: Arc<Logins>,
    /// Successful logins by the hash of their header. Every request has one, and a password takes milliseconds.
    pub known: Mutex<BTreeMap<Vec<u8>, Arc<Login>>>,
}

pub(crate) struct Login {
    identity: Identity,
    basis: Basis,
    until_ms: i64,
}

/// A refused login, with the reason for the node's own logs.
pub(crate) struct Refused {
    pub failure: Failure,
    pub reason: String,
}

impl Doorman {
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
        let (key, now_ms) = (digest(&SHA256, header).as_ref().to_vec(), clock::wall_ms());
        let is_valid = |login: &Arc<Login>| {
            now_ms < login.until_ms && !login.basis.is_withdrawn(image, &login.identity.principal.name)
        };
        if let Some(login) = self.known.lock().get(&key).cloned().filter(is_valid) {
            return Ok(login.identity.clone());
        }
        let (identity, basis) = match self.verify(image, peer, header).await {
            Ok(verified) => verified,
            Err(refusal) => {
                counts::LOGIN_FAILURES.increment();
                tokio::time::sleep(self.logins.failure_delay).await;
                let failure = Failure::new(if refusal.is_temporary() { 503 } else { 401 }, refusal.for_client());
                return Err(Refused { failure, reason: refusal.to_string() });
            }
        };
        counts::LOGINS.increment();
        let until_ms = basis.expiry_ms().unwrap_or(i64::MAX).min(now_ms + KNOWN_FOR_MS);
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(key, Arc::new(Login { identity: identity.clone(), basis, until_ms }));
        Ok(identity)
    }

    /// Words the header as the message of a SASL mechanism, so that both kinds of listener apply the same rules.
    async fn verify(&self, image: &Image, peer: &Peer, header: &[u8]) -> Result<(Identity, Basis), Refusal> {
        let malformed = || Refusal::Malformed("the header Authorization must hold Basic or Bearer credentials");
        let (scheme, value) =
            str::from_utf8(header).ok().and_then(|text| text.trim().split_once(' ')).ok_or_else(malformed)?;
        let offered = self
            .logins
            .offered(&self.listener.name, &ConfigLayers::new(&image.configs, &self.config.kafka, self.config.node_id));
        let (mechanism, message) = if scheme.eq_ignore_ascii_case("bearer") {
            offered
                .contains(&Mechanism::OAuthBearer)
                .then_some(())
                .ok_or(Refusal::InvalidBearer("OAUTHBEARER is off"))?;
            (Mechanism::OAuthBearer, format!("n,,\x01auth=Bearer {}\x01\x01", value.trim()))
        } else if scheme.eq_ignore_ascii_case("basic") && offered.iter().any(|one| *one != Mechanism::OAuthBearer) {
            let pair = STANDARD.decode(value.trim()).map_err(|_| malformed())?;
            // Older clients send Latin-1.
            let pair = String::from_utf8(pair)
                .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
            let (user, password) = pair.split_once(':').ok_or_else(malformed)?;
            (Mechanism::Plain, format!("\0{user}\0{password}"))
        } else {
            return Err(Refusal::Malformed("this listener does not take this kind of credentials"));
        };
        match Exchange::new(mechanism)
            .step(&self.logins, &self.listener.name, peer.address.ip(), image, message.as_bytes())
            .await?
        {
            Step::LoggedIn { identity, basis, .. } => Ok((identity, basis)),
            Step::Continue { .. } => Err(malformed()),
        }
    }
}
