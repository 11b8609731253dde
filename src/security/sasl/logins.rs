//! The settings and resources that all logins of a node share.

use super::bearer::BearerRules;
use super::mechanism::Mechanism;
use super::tokens::TokenRules;
use super::users_file::{self, Users};
use super::workers::Workers;
use crate::config::definition::{ConfigError, items};
use crate::config::node::NodeConfig;
use crate::metadata::image::config_layers::ConfigLayers;
use std::time::Duration;

pub const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// Clients convert a session's lifetime to nanoseconds, and a much longer one would overflow there.
const SESSION_MS_MAX: i64 = 365 * 24 * 3_600_000;

pub struct Logins {
    /// The mechanisms at the node's start.
    pub(super) mechanisms: Vec<Mechanism>,
    pub timeout: Duration,
    pub failure_delay: Duration,
    pub bearer_request_bytes_max: usize,
    pub tokens: Option<TokenRules>,
    pub(super) token_check_interval: Duration,
    pub(super) bearer: Option<BearerRules>,
    pub(super) first_users: Users,
    session_ms: Option<i64>,
    pub workers: Workers,
}

impl Logins {
    /// Checks the settings, and reads the first users and the issuer's keys.
    pub async fn open(config: &NodeConfig) -> Result<Logins, ConfigError> {
        let configs = &config.kafka;
        let has_sasl = config.is_broker && config.kafka_listeners.iter().any(|listener| listener.protocol.has_sasl());
        let mechanisms = if has_sasl { parse_mechanisms(configs.text(MECHANISMS))? } else { Vec::new() };
        let has_bearer = mechanisms.contains(&Mechanism::OAuthBearer);
        let bearer = if has_bearer { Some(BearerRules::open(configs).await?) } else { None };
        let first_users = match configs.text("highwater.initial.users.file") {
            "" => Vec::new(),
            path => users_file::read(path)?,
        };
        let millis = |name| Duration::from_millis(configs.int(name).unsigned_abs());
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(Logins {
            mechanisms,
            timeout: millis("highwater.login.timeout.ms"),
            failure_delay: millis("connection.failed.authentication.delay.ms"),
            bearer_request_bytes_max: usize::try_from(configs.int("sasl.server.max.receive.size")).unwrap_or(0),
            tokens: TokenRules::of(configs)?,
            token_check_interval: millis("delegation.token.expiry.check.interval.ms"),
            bearer,
            first_users,
            session_ms: Some(configs.int("connections.max.reauth.ms")).filter(|ms| *ms > 0),
            workers: Workers::new((cores / 2).max(1)),
        })
    }

    /// Returns the mechanisms of new connections. OAUTHBEARER needs the issuer's keys, which only a start can set up.
    pub fn offered(&self, configs: &ConfigLayers<'_>) -> Vec<Mechanism> {
        let is_usable = |mechanism: &Mechanism| *mechanism != Mechanism::OAuthBearer || self.bearer.is_some();
        items(&configs.text(MECHANISMS)).filter_map(Mechanism::parse).filter(is_usable).collect()
    }

    /// Returns how long a session lasts that begins now, if it has an end. It never outlasts its token.
    pub fn session_lifetime_ms(&self, token_expiry_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        let token_ms = token_expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(now_ms));
        token_ms.into_iter().chain(self.session_ms).min().map(|ms| ms.clamp(1, SESSION_MS_MAX))
    }
}

pub fn parse_mechanisms(list: &str) -> Result<Vec<Mechanism>, ConfigError> {
    let mechanisms: Option<Vec<_>> = items(list).map(Mechanism::parse).collect();
    mechanisms.filter(|mechanisms| !mechanisms.is_empty()).ok_or_else(|| {
        let known = Mechanism::ALL.map(Mechanism::name).join(", ");
        ConfigError(format!("invalid value '{list}' for sasl.enabled.mechanisms: it must list some of {known}"))
    })
}
