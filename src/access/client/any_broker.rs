//! Sends requests that any broker can serve, such as CreateTopics.

use super::connection::Connection;
use super::dialer::Dialer;
use highwater_security::client_settings::ClientSettings;
use kafka_protocol::protocol::Request;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(35);
const PAUSE: Duration = Duration::from_millis(100);

/// A connection to one of the bootstrap addresses. It stays with that broker, so that a request sees the changes of the
/// earlier ones.
pub struct AnyBroker {
    bootstrap: Vec<String>,
    dialer: Dialer,
    /// How long one request is retried.
    patience: Duration,
    connection: Option<Connection>,
}

impl AnyBroker {
    pub fn new(bootstrap: Vec<String>, settings: ClientSettings, patience: Duration) -> AnyBroker {
        AnyBroker { bootstrap, dialer: Dialer::new(settings), patience, connection: None }
    }

    /// Returns the response of the first broker that gives one. The request may reach several.
    pub async fn call<T: Request>(&mut self, version: i16, request: &T) -> anyhow::Result<T::Response> {
        let until = Instant::now() + self.patience;
        let mut failure = String::new();
        for address in self.bootstrap.iter().cycle() {
            if self.connection.is_none() {
                match self.dialer.open(address, CONNECT_TIMEOUT).await {
                    Ok(open) => self.connection = Some(open),
                    Err(error) => failure = error.to_string(),
                }
            }
            if let Some(connection) = &mut self.connection {
                match connection.call(version, request, CALL_TIMEOUT.min(self.patience)).await {
                    Ok(response) => return Ok(response),
                    Err(error) => failure = error.to_string(),
                }
                self.connection = None;
            }
            self.dialer.check()?;
            if Instant::now() >= until {
                break;
            }
            sleep(PAUSE).await;
        }
        anyhow::bail!("no broker responded within {:?}: {failure}", self.patience)
    }

    /// Sends the request once to the broker at `address`, with the same credentials.
    pub async fn call_at<T: Request>(&self, address: &str, version: i16, request: &T) -> anyhow::Result<T::Response> {
        self.dialer.call_once(address, version, request, CONNECT_TIMEOUT).await
    }
}
