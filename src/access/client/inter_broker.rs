//! Sends requests to the replica ports of brokers, in a version that the broker has said it serves.

use super::broker_name;
use super::connection::{ClientError, Connection, Pool};
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::address::host_and_port;
use highwater_platform::tls::connector::Connector;
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long another broker may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The most idle connections that are kept for one broker.
const IDLE_MAX: usize = 16;
/// How often a waiting call checks whether its broker was fenced.
const FENCE_CHECK: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("broker {0} is fenced or unknown")]
    Gone(BrokerId),
    #[error("broker {broker} serves no known version of API {key}; upgrade it")]
    Unsupported { broker: BrokerId, key: i16 },
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A broker serves one request of a connection at a time, so each call has a connection to itself.
pub struct Peers {
    connector: Connector,
    image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    idle: Mutex<BTreeMap<BrokerId, Pool<IDLE_MAX>>>,
}

impl Peers {
    pub fn new(connector: Connector, image: impl Fn() -> Arc<Image> + Send + Sync + 'static) -> Peers {
        Peers { connector, image: Box::new(image), idle: Mutex::default() }
    }

    pub fn of(quorum: Quorum) -> Peers {
        Peers::new(quorum.connector().clone(), move || quorum.image())
    }

    pub fn image(&self) -> Arc<Image> {
        (self.image)()
    }

    /// Sends `request` in the highest of `versions` that the broker serves. The broker may get it twice.
    pub async fn call<T: Request>(
        &self,
        broker: BrokerId,
        versions: RangeInclusive<i16>,
        request: &T,
    ) -> Result<T::Response, PeerError> {
        let (epoch, address) = self.registration(broker).ok_or(PeerError::Gone(broker))?;
        let call = async {
            let idle = self.idle.lock().get_mut(&broker).and_then(|pool| pool.take(&address));
            if let Some(connection) = idle {
                match self.call_on(broker, connection, &versions, request).await {
                    outcome @ (Ok(_) | Err(PeerError::Client(ClientError::Timeout { .. }))) => return outcome,
                    // The broker has restarted, or has closed its idle connections.
                    Err(_) => drop(self.idle.lock().remove(&broker)),
                }
            }
            let client_id = broker_name::of(broker_name::COORDINATOR, &self.image());
            let mut connection = Connection::open_with(&self.connector, &address, &client_id, DIAL_TIMEOUT).await?;
            connection.negotiate(DIAL_TIMEOUT).await?;
            self.call_on(broker, connection, &versions, request).await
        };
        // A paused broker breaks no connection, but its partitions soon have other leaders.
        let fenced = async {
            while self.registration(broker).is_some_and(|(now, _)| now == epoch) {
                tokio::time::sleep(FENCE_CHECK).await;
            }
        };
        tokio::select! {
            outcome = call => outcome,
            () = fenced => {
                self.idle.lock().remove(&broker);
                Err(PeerError::Gone(broker))
            }
        }
    }

    async fn call_on<T: Request>(
        &self,
        broker: BrokerId,
        mut connection: Connection,
        versions: &RangeInclusive<i16>,
        request: &T,
    ) -> Result<T::Response, PeerError> {
        let version = connection.highest_version(T::KEY, versions.clone());
        let version = version.ok_or(PeerError::Unsupported { broker, key: T::KEY })?;
        let response = connection.call(version, request, CALL_TIMEOUT).await?;
        self.idle.lock().entry(broker).or_default().keep(connection);
        Ok(response)
    }

    fn registration(&self, broker: BrokerId) -> Option<(BrokerEpoch, String)> {
        let image = self.image();
        let broker = image.brokers.get(&broker).filter(|broker| !broker.fenced)?;
        let endpoint = &broker.registration.replica_endpoint;
        Some((broker.epoch, host_and_port(&endpoint.host, endpoint.port)))
    }
}
