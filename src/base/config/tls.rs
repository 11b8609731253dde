//! The protocols of listeners, the node's `[tls]` keys, and the broker configs of TLS.

use super::declare::*;
use super::definition::{Change, ConfigError, Kind, items};
use super::secret::Secret;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The node's keys from all sources, in dotted form.
pub(super) type FlatKeys = BTreeMap<String, String>;

pub(super) const KEYS: [&str; 11] = [
    "tls.certificate",
    "tls.key",
    "tls.ca",
    "tls.crl",
    "tls.between_nodes",
    "tls.node_names",
    "tls.store_password",
    "tls.key_password",
    "tls.ca_password",
    "tls.certificate_pem",
    "tls.ca_pem",
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    #[default]
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

/// Whether a listener asks its clients for certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    #[default]
    None,
    Requested,
    Required,
}

/// The use of mutual TLS on the cluster port and the replica listener. Nodes in neighbouring stages work together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum BetweenNodes {
    #[default]
    Off,
    /// Serves TLS and plaintext, and dials with plaintext.
    Accept,
    /// Serves TLS and plaintext, and dials with TLS.
    Use,
    /// Serves and dials only TLS.
    Require,
}

/// Paths of PEM files, PKCS#12 stores or JKS stores, with their passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    pub certificate: Option<PathBuf>,
    /// `None` if the key is in the certificate's file.
    pub key: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    pub store_password: Option<Secret>,
    pub key_password: Option<Secret>,
    pub ca_password: Option<Secret>,
    /// PEM text in place of a file. Then `certificate` holds the name of this key, for messages.
    pub certificate_pem: Option<Secret>,
    /// The same for `ca`.
    pub ca_pem: Option<Secret>,
}

/// Invariants: `node_names` is empty only if `between_nodes` is off. With names there are a certificate and a CA.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    pub files: TlsFiles,
    /// A PEM file of revocation lists, for all ports.
    pub crl: Option<PathBuf>,
    pub between_nodes: BetweenNodes,
    /// Patterns for the subject alternative names that only the certificates of nodes have.
    pub node_names: Vec<String>,
}

impl SecurityProtocol {
    pub(crate) const ALL: [SecurityProtocol; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }
}

impl ClientAuth {
    pub fn parse(key: &str, value: &str) -> Result<ClientAuth, ConfigError> {
        choose(key, value, &[("none", Self::None), ("requested", Self::Requested), ("required", Self::Required)])
    }
}

impl TlsFiles {
    /// Reads the keys below `prefix`.
    pub(super) fn of(flat: &FlatKeys, prefix: &str) -> Result<TlsFiles, ConfigError> {
        let path = |field| match flat.get(&format!("{prefix}.{field}")).filter(|path| !path.is_empty()) {
            // Later errors name the path, and so would write a key into the log.
            Some(text) if text.contains("-----BEGIN") => {
                Err(ConfigError(format!("{prefix}.{field} must be the path of a PEM file, and not its content")))
            }
            path => Ok(path.map(PathBuf::from)),
        };
        let secret =
            |field: &str| flat.get(&format!("{prefix}.{field}")).filter(|text| !text.is_empty()).cloned().map(Secret);
        let path_or_text = |field: &'static str| match (path(field)?, secret(&format!("{field}_pem"))) {
            (Some(_), Some(_)) => {
                Err(ConfigError(format!("set only one of {prefix}.{field} and {prefix}.{field}_pem")))
            }
            (None, Some(text)) => Ok((Some(PathBuf::from(format!("{prefix}.{field}_pem"))), Some(text))),
            file => Ok(file),
        };
        let ((certificate, certificate_pem), (ca, ca_pem)) = (path_or_text("certificate")?, path_or_text("ca")?);
        let [store_password, key_password, ca_password] = ["store_password", "key_password", "ca_password"].map(secret);
        let key = path("key")?;
        let files =
            TlsFiles { certificate, key, ca, store_password, key_password, ca_password, certificate_pem, ca_pem };
        if files.key.is_some() && files.certificate.is_none() {
            return Err(ConfigError(format!("{prefix}.key is set, so set {prefix}.certificate too")));
        }
        Ok(files)
    }

    /// Takes missing files from `shared`. A certificate and its key always come from the same place.
    pub(super) fn or(&self, shared: &TlsFiles) -> TlsFiles {
        let pair = if self.certificate.is_some() { self } else { shared };
        let TlsFiles { ca, ca_password, ca_pem, .. } = if self.ca.is_some() { self } else { shared }.clone();
        TlsFiles { ca, ca_password, ca_pem, ..pair.clone() }
    }
}

impl TlsConfig {
    pub(super) fn of(flat: &FlatKeys) -> Result<TlsConfig, ConfigError> {
        use BetweenNodes::*;
        let files = TlsFiles::of(flat, "tls")?;
        let stages = [("off", Off), ("accept", Accept), ("use", Use), ("require", Require)];
        let stage = flat.get("tls.between_nodes").map_or("off", String::as_str);
        let between_nodes = choose("tls.between_nodes", stage, &stages)?;
        let names = flat.get("tls.node_names").map_or("", String::as_str);
        let node_names: Vec<String> = items(names).map(str::to_string).collect();
        if between_nodes != Off && node_names.is_empty() {
            return Err(ConfigError(
                "tls.between_nodes needs tls.node_names: list the subject alternative names that only the \
                 certificates of this cluster's nodes have, such as [\"*.kafka.example.com\"]"
                    .into(),
            ));
        }
        if let Some(name) = node_names.iter().find(|name| *name == "*" || name.matches('*').count() > 1) {
            return Err(ConfigError(format!("tls.node_names: '{name}' is too wide; use one * as a part of a name")));
        }
        if !node_names.is_empty() && (files.certificate.is_none() || files.ca.is_none()) {
            return Err(ConfigError("tls.node_names needs tls.certificate and tls.ca: name their PEM files".into()));
        }
        let crl = flat.get("tls.crl").filter(|path| !path.is_empty()).map(PathBuf::from);
        Ok(TlsConfig { files, crl, between_nodes, node_names })
    }
}

/// Returns the meaning of a word, in upper or lower case.
pub(super) fn choose<T: Copy>(key: &str, value: &str, words: &[(&str, T)]) -> Result<T, ConfigError> {
    words.iter().find(|(word, _)| word.eq_ignore_ascii_case(value.trim())).map(|(_, meaning)| *meaning).ok_or_else(
        || {
            let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            ConfigError(format!("invalid value '{value}' for {key}: it must be one of {}", words.join(", ")))
        },
    )
}

configs! {
    BROKER_CONFIGS: Broker;
    // The minimum is high because other nodes take a connection that is cut within 200 ms as a sign of a dying process.
    /// How long a new connection may take to finish its TLS handshake.
    HANDSHAKE_TIMEOUT: Duration = define("highwater.tls.handshake.timeout.ms", "10000", int(500, 600_000));
    /// The allowed cipher suites under Java's names, the preferred one first. Empty allows all, AES-128-GCM first.
    SUITES: String = define("ssl.cipher.suites", "", LIST).changes(Change::PerBroker);
    /// Whether SSL listeners ask for client certificates. A listener's own client_auth overrides it.
    CLIENT_AUTH: String = define("ssl.client.auth", "none", Kind::OneOfAnyCase(&["none", "requested", "required"]))
        .changes(Change::PerBroker);
    /// The TLS versions of all ports.
    PROTOCOLS: String = define("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", Kind::ListOf(&["TLSv1.2", "TLSv1.3"]))
        .changes(Change::PerBroker);
    /// Rules that turn the subject of a client's certificate into a user's name. DEFAULT takes the whole subject.
    MAPPING_RULES: String = define("ssl.principal.mapping.rules", "DEFAULT", TEXT);
}
