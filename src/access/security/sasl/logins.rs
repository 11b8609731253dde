//! The settings and resources that all logins of a node share.

use super::issuer::{self, IssuerRules};
use super::jwks::{self, IssuerKeys};
use super::keys;
use super::mechanism::Mechanism;
use super::rules::{LoginRules, configs_in_force};
use super::tokens::TokenRules;
use super::users_file::{self, Users};
use super::workers::Workers;
use arc_swap::ArcSwap;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::{ConfigError, items};
use highwater_config::node::NodeConfig;
use highwater_config::sasl::{
    BEARER_REQUEST_BYTES_MAX, FAILED_LOGIN_DELAY, INITIAL_USERS_FILE, JWKS_URL, LOGIN_TIMEOUT, MECHANISMS, REAUTH_MS,
    TOKEN_CHECK_INTERVAL,
};
use highwater_config::secret::Secret;
use highwater_config::sign_on::ADMIN_LOGINS;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::quorum::Quorum;
use highwater_platform::stop::stopped;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

/// Clients convert a session's lifetime to nanoseconds, and a much longer one would overflow there.
const SESSION_MS_MAX: i64 = 365 * 24 * 3_600_000;

pub struct Logins {
    /// The mechanisms of all listeners at the node's start.
    pub(super) mechanisms: Vec<Mechanism>,
    /// The lists of the listeners that do not follow `sasl.enabled.mechanisms`.
    own_mechanisms: BTreeMap<String, String>,
    /// The users of the listeners that have their own for PLAIN.
    pub(super) plain_users: BTreeMap<String, BTreeMap<String, Secret>>,
    pub timeout: Duration,
    pub failure_delay: Duration,
    pub bearer_request_bytes_max: usize,
    pub tokens: Option<TokenRules>,
    pub(super) token_check_interval: Duration,
    file: BrokerConfigs,
    rules: ArcSwap<LoginRules>,
    quorum: OnceLock<Quorum>,
    pub(super) first_users: Users,
    session_ms: Option<i64>,
    pub workers: Workers,
}

impl Logins {
    /// Checks the settings, and reads the first users and the issuer's keys.
    pub async fn open(config: &NodeConfig) -> Result<Logins, ConfigError> {
        let configs = &config.kafka;
        let mechanisms = check(config)?;
        let rules = first_rules(configs, mechanisms.contains(&Mechanism::OAuthBearer)).await?;
        let mut first_users = match configs.text(INITIAL_USERS_FILE) {
            "" => Vec::new(),
            path => users_file::read(path)?,
        };
        first_users.retain(|(name, _)| !config.initial_users.contains_key(name));
        let derive = |(name, password): (&String, &Secret)| (name.clone(), keys::for_all_mechanisms(password.text()));
        first_users.extend(config.initial_users.iter().map(derive));
        let listeners = || config.client_listeners();
        let cores = highwater_platform::process::cores();
        Ok(Logins {
            mechanisms,
            own_mechanisms: listeners()
                .filter_map(|one| Some((one.name.clone(), one.sasl_mechanisms.clone()?)))
                .collect(),
            plain_users: listeners()
                .filter(|one| !one.plain_users.is_empty())
                .map(|one| (one.name.clone(), one.plain_users.clone()))
                .collect(),
            timeout: configs.get(LOGIN_TIMEOUT),
            failure_delay: configs.get(FAILED_LOGIN_DELAY),
            bearer_request_bytes_max: configs.get(BEARER_REQUEST_BYTES_MAX),
            tokens: TokenRules::of(configs)?,
            token_check_interval: configs.get(TOKEN_CHECK_INTERVAL),
            file: configs.clone(),
            rules: ArcSwap::from_pointee(rules),
            quorum: OnceLock::new(),
            first_users,
            session_ms: Some(configs.get(REAUTH_MS)).filter(|ms| *ms > 0),
            workers: Workers::new((cores / 2).max(1)),
        })
    }

    pub fn rules(&self) -> Arc<LoginRules> {
        self.rules.load_full()
    }

    /// Returns `None` until the node follows the cluster's settings.
    pub fn image(&self) -> Option<Arc<Image>> {
        self.quorum.get().map(Quorum::image)
    }

    /// Takes over the cluster's settings now, and follows their changes until `stop` turns true. A starting node calls
    /// this once it has the current users and ACLs.
    pub fn follow(self: &Arc<Self>, quorum: &Quorum, mut stop: watch::Receiver<bool>) {
        let (logins, quorum, mut updates) = (self.clone(), quorum.clone(), quorum.subscribe());
        let inputs = |image: &Image| (image.level(), image.configs.of(&ConfigResource::BrokerDefault));
        let image = quorum.image();
        let mut known = inputs(&image);
        self.adopt(&image);
        self.quorum.get_or_init(|| quorum.clone());
        let following = async move {
            while !matches!(updates.recv().await, Err(RecvError::Closed)) {
                let image = quorum.image();
                if std::mem::replace(&mut known, inputs(&image)) != known {
                    logins.adopt(&image);
                }
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                () = following => {}
                () = stopped(&mut stop) => {}
            }
        });
    }

    fn adopt(&self, image: &Image) {
        let configs = configs_in_force(&self.file, image);
        let is_wanted = self.mechanisms.contains(&Mechanism::OAuthBearer)
            || configs.get(ADMIN_LOGINS)
            || configs.text(JWKS_URL) != self.file.text(JWKS_URL);
        self.rules.store(Arc::new(self.rules().next(configs, is_wanted)));
    }

    /// Returns the mechanisms of new connections. OAUTHBEARER needs an issuer.
    pub fn offered(&self, listener: &str, configs: &ConfigLayers<'_>) -> Vec<Mechanism> {
        let is_usable =
            |mechanism: &Mechanism| *mechanism != Mechanism::OAuthBearer || self.rules.load().issuer.is_some();
        let shared = configs.text(MECHANISMS);
        items(self.own_mechanisms.get(listener).map_or(&*shared, String::as_str))
            .filter_map(Mechanism::parse)
            .filter(is_usable)
            .collect()
    }

    /// Returns how long a session lasts that begins now, if it has an end. It never outlasts its token.
    pub fn session_lifetime_ms(&self, token_expiry_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        let token_ms = token_expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(now_ms));
        token_ms.into_iter().chain(self.session_ms).min().map(|ms| ms.clamp(1, SESSION_MS_MAX))
    }
}

/// Returns the rules of the node's file. With `has_bearer`, a listener offers OAUTHBEARER.
async fn first_rules(file: &BrokerConfigs, has_bearer: bool) -> Result<LoginRules, ConfigError> {
    let (configs, missing) = (configs_in_force(file, &Image::default()), issuer::missing_settings(file));
    if !has_bearer {
        if file.get(ADMIN_LOGINS) && missing.is_empty() {
            jwks::check_url(file.text(JWKS_URL))?;
        }
        return Ok(LoginRules { configs, issuer: None });
    }
    let issuer = IssuerRules::new(&configs, IssuerKeys::open(&configs).await?);
    Ok(LoginRules { configs, issuer: Some(Arc::new(issuer)) })
}

/// Checks the mechanisms and the users of the configuration. Returns the mechanisms of all listeners.
pub fn check(config: &NodeConfig) -> Result<Vec<Mechanism>, ConfigError> {
    let mut all = Vec::new();
    for listener in config.client_listeners().filter(|listener| config.is_broker && listener.protocol.has_sasl()) {
        all.extend(parse_mechanisms(listener.sasl_mechanisms.as_deref().unwrap_or(config.kafka.text(MECHANISMS)))?);
    }
    let missing = issuer::missing_settings(&config.kafka).join(" and ");
    if all.contains(&Mechanism::OAuthBearer) && !missing.is_empty() {
        return Err(ConfigError(format!(
            "OAUTHBEARER cannot tell which tokens are meant for this cluster; set {missing} in this node's file, even \
             if the cluster stores them"
        )));
    }
    for name in config.kafka_listeners.iter().flat_map(|one| one.plain_users.keys()).chain(config.initial_users.keys())
    {
        keys::check_user_name(name).map_err(|error| ConfigError(format!("invalid user '{name}': {error}")))?;
    }
    if config.initial_users.len() > users_file::USERS_MAX {
        return Err(ConfigError(format!("initial_users may hold at most {} users", users_file::USERS_MAX)));
    }
    Ok(all)
}

pub fn parse_mechanisms(list: &str) -> Result<Vec<Mechanism>, ConfigError> {
    let mechanisms: Option<Vec<_>> = items(list).map(Mechanism::parse).collect();
    mechanisms.filter(|mechanisms| !mechanisms.is_empty()).ok_or_else(|| {
        let known = Mechanism::ALL.map(Mechanism::name).join(", ");
        ConfigError(format!("invalid value '{list}' for sasl.enabled.mechanisms: it must list some of {known}"))
    })
}
