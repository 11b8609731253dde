//! The keys of one listener: its addresses, its protocol and its certificates.

use super::definition::ConfigError;
use super::secret::Secret;
use super::tls::{ClientAuth, FlatKeys, SecurityProtocol, TlsFiles, choose};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;

pub(super) const ADDRESS_FIELDS: [&str; 2] = ["bind", "advertised"];
/// The fields of Kafka listeners and the admin port. The ports for other nodes follow `tls.between_nodes` instead.
pub(super) const FIELDS: [&str; 12] = [
    "bind",
    "advertised",
    "protocol",
    "client_auth",
    "certificate",
    "key",
    "ca",
    "store_password",
    "key_password",
    "ca_password",
    "certificate_pem",
    "ca_pem",
];
/// Only Kafka listeners have this field and this table.
pub(super) const MECHANISMS_FIELD: &str = "sasl_mechanisms";
pub(super) const USERS_TABLE: &str = "plain_users";

/// One port of a node. The bind address and the address that is advertised to others are each "host:port".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerConfig {
    pub name: String,
    pub bind: String,
    /// Empty for a schema listener that names none.
    pub advertised: String,
    pub protocol: SecurityProtocol,
    pub client_auth: ClientAuth,
    /// Whether `client_auth` is the default for SSL listeners, and not a key of this one.
    pub inherits_client_auth: bool,
    /// The listener's own files, or else those under `[tls]`. Empty without TLS.
    pub files: TlsFiles,
    /// The listener's own list in place of `sasl.enabled.mechanisms`.
    pub sasl_mechanisms: Option<String>,
    /// Names and passwords. If there are any, only they log in with PLAIN here, and not the cluster's users.
    pub plain_users: BTreeMap<String, Secret>,
}

impl ListenerConfig {
    /// Reads the addresses below `key`.
    pub(super) fn of(flat: &FlatKeys, key: &str, name: &str, default_bind: &str) -> Result<Self, ConfigError> {
        let bind = flat.get(&format!("{key}.bind")).map_or(default_bind, String::as_str).to_string();
        let advertised = flat.get(&format!("{key}.advertised")).unwrap_or(&bind).clone();
        for (field, address) in [("bind", &bind), ("advertised", &advertised)] {
            host_and_port(address).map_err(|error| ConfigError(format!("{key}.{field}: {error}")))?;
        }
        if host_and_port(&advertised).is_ok_and(|(host, _)| matches!(host.as_str(), "0.0.0.0" | "::")) {
            return Err(ConfigError(format!(
                "{key}.advertised is {advertised}, which nobody can connect to: give {key}.advertised the \
                 address that others reach this node by"
            )));
        }
        Ok(ListenerConfig { name: name.to_string(), bind, advertised, ..ListenerConfig::default() })
    }

    /// Reads the schema listener. No node tells its address to clients, so that may be one for all interfaces.
    pub(super) fn for_schemas(
        flat: &FlatKeys,
        shared: &TlsFiles,
        default_auth: ClientAuth,
    ) -> Result<Self, ConfigError> {
        const KEY: &str = "schema_listener";
        let bind = flat.get("schema_listener.bind").map_or("127.0.0.1:8081", String::as_str).to_string();
        host_and_port(&bind).map_err(|error| ConfigError(format!("{KEY}.bind: {error}")))?;
        let listener = match flat.contains_key("schema_listener.advertised") {
            true => ListenerConfig::of(flat, KEY, KEY, &bind)?,
            false => ListenerConfig { name: KEY.to_string(), bind, ..ListenerConfig::default() },
        };
        listener.secured(flat, KEY, shared, default_auth)?.with_logins(flat, KEY)
    }

    /// Reads the protocol and the TLS keys below `key`. As in Kafka, `default_auth` does not apply to SASL_SSL.
    pub(super) fn secured(
        mut self,
        flat: &FlatKeys,
        key: &str,
        shared: &TlsFiles,
        default_auth: ClientAuth,
    ) -> Result<Self, ConfigError> {
        if let Some((key, value)) = flat.get_key_value(&format!("{key}.protocol")) {
            self.protocol = choose(key, value, &SecurityProtocol::ALL.map(|protocol| (protocol.name(), protocol)))?;
        }
        let own_auth = flat.get_key_value(&format!("{key}.client_auth"));
        self.inherits_client_auth = own_auth.is_none() && self.protocol == SecurityProtocol::Ssl;
        self.client_auth = match own_auth {
            Some((key, value)) => ClientAuth::parse(key, value)?,
            None if self.inherits_client_auth => default_auth,
            None => ClientAuth::None,
        };
        let (own, protocol) = (TlsFiles::of(flat, key)?, self.protocol.name());
        if !self.protocol.has_tls() {
            if own == TlsFiles::default() && self.client_auth == ClientAuth::None {
                return Ok(self);
            }
            return Err(ConfigError(format!(
                "{key} has TLS settings, but speaks {protocol}: set {key}.protocol, or remove them"
            )));
        }
        self.files = own.or(shared);
        if self.files.certificate.is_none() {
            return Err(ConfigError(format!(
                "{key} speaks {protocol}, so set tls.certificate and tls.key; `highwater security init` makes them"
            )));
        }
        if self.files.ca.is_none() && self.client_auth != ClientAuth::None {
            return Err(ConfigError(format!("{key} asks for client certificates, so set tls.ca to their CA's file")));
        }
        Ok(self)
    }

    /// Reads the SASL keys below `key`.
    pub(super) fn with_logins(mut self, flat: &FlatKeys, key: &str) -> Result<Self, ConfigError> {
        self.sasl_mechanisms = flat.get(&format!("{key}.{MECHANISMS_FIELD}")).cloned();
        self.plain_users = secrets_below(flat, &format!("{key}.{USERS_TABLE}"))?;
        if !self.protocol.has_sasl() && (self.sasl_mechanisms.is_some() || !self.plain_users.is_empty()) {
            let protocol = self.protocol.name();
            return Err(ConfigError(format!(
                "{key} has SASL settings, but speaks {protocol}: set {key}.protocol, or remove them"
            )));
        }
        Ok(self)
    }

    /// Like [`secured`](Self::secured), for the admin port. That asks for client certificates if it has a CA.
    pub(super) fn secured_admin(self, flat: &FlatKeys, shared: &TlsFiles) -> Result<Self, ConfigError> {
        const KEY: &str = "admin_listener";
        let has_ca = TlsFiles::of(flat, KEY)?.or(shared).ca.is_some();
        let admin = self.secured(flat, KEY, shared, if has_ca { ClientAuth::Requested } else { ClientAuth::None })?;
        if admin.protocol.has_sasl() {
            return Err(ConfigError(format!("{KEY}.protocol must be PLAINTEXT or SSL: this port has no SASL")));
        }
        Ok(admin)
    }
}

/// Returns the users of a table with their passwords.
pub(super) fn secrets_below(flat: &FlatKeys, table: &str) -> Result<BTreeMap<String, Secret>, ConfigError> {
    let prefix = format!("{table}.");
    let users = flat.iter().filter_map(|(key, password)| Some((key.strip_prefix(&prefix)?, password)));
    let checked = |(name, password): (&str, &String)| match password.is_empty() {
        true => Err(ConfigError(format!("{table}: the user {name} has an empty password"))),
        false => Ok((name.to_string(), Secret(password.clone()))),
    };
    users.map(checked).collect()
}

/// Splits "host:port". An IPv6 host may be in brackets.
pub fn host_and_port(address: &str) -> Result<(String, u16), ConfigError> {
    let refuse = |advice: &str| ConfigError(format!("'{address}' is not an address of the form host:port{advice}"));
    if address.contains(',') {
        return Err(refuse("; give one address, and each further Kafka listener a table [listeners.NAME]"));
    }
    if let Some((scheme, _)) = address.split_once("://") {
        return Err(refuse(&format!("; leave out {scheme}://, because a listener's protocol has the key `protocol`")));
    }
    let (host, port) = address.rsplit_once(':').ok_or_else(|| refuse(""))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if !is_host(host) {
        return Err(refuse(""));
    }
    Ok((host.to_string(), port.parse().map_err(|_| refuse(""))?))
}

/// Tells whether the text is a host name or an IP address. An IPv6 address may have a zone, as in `fe80::1%eth0`.
fn is_host(host: &str) -> bool {
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_'));
    is_name || host.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
}
