//! The sender of a request about metrics.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_config::client_metrics::SELECTORS;
use highwater_platform::random;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// The id of one producer, consumer or admin client. The first broker assigns it, and the client keeps it until it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct InstanceId(pub Uuid);

impl InstanceId {
    /// Returns an id whose text does not begin with a dash, which a command line would take for a flag.
    pub fn random() -> InstanceId {
        loop {
            let id = InstanceId(random::uuid());
            if !id.to_string().starts_with('-') {
                return id;
            }
        }
    }

    /// Kafka reserves the ids 0 and 1.
    pub(crate) fn is_reserved(self) -> bool {
        self.0.as_u128() <= 1
    }
}

/// Writes the id as Java's client logs it.
impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0.as_bytes()))
    }
}

/// A client as its connection shows it. Each text has 256 bytes at most.
#[derive(Clone, Debug)]
pub struct Client {
    pub instance: InstanceId,
    pub client_id: String,
    pub principal: String,
    pub software_name: String,
    pub software_version: String,
    pub address: SocketAddr,
    pub(super) connection: Weak<ConnectionTraffic>,
}

impl Client {
    pub fn new(instance: InstanceId, address: SocketAddr, connection: &Arc<ConnectionTraffic>) -> Client {
        let (key, (software_name, software_version)) = (connection.client(), connection.software());
        Client {
            instance,
            client_id: key.client_id.to_string(),
            principal: key.principal.to_string(),
            software_name,
            software_version,
            address: SocketAddr::new(address.ip().to_canonical(), address.port()),
            connection: Arc::downgrade(connection),
        }
    }

    pub fn is_connected(&self) -> bool {
        self.connection.strong_count() > 0
    }

    pub(crate) fn shares_connection(&self, other: &Client) -> bool {
        self.connection.ptr_eq(&other.connection)
    }

    /// Returns the client's value for each of [`SELECTORS`].
    pub(crate) fn selected(&self) -> [String; SELECTORS.len()] {
        [
            self.instance.to_string(),
            self.client_id.clone(),
            self.software_name.clone(),
            self.software_version.clone(),
            self.address.ip().to_string(),
            self.address.port().to_string(),
        ]
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.client_id.len() + self.principal.len() + self.software_name.len() + self.software_version.len()
    }
}
