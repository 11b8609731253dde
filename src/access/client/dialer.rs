//! Opens connections to brokers with the client settings: TLS first, then the login.

use super::connection::{ClientError, Connection};
use super::login::{LoginError, log_in};
use anyhow::anyhow;
use highwater_security::client_settings::ClientSettings;
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CLIENT_ID: &str = "highwater-cli";
/// Brokers delay their answer to a failed login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Refusals are final only after this time, because a new user reaches some brokers a moment later than others.
const REFUSALS_GRACE: Duration = Duration::from_secs(1);
const REFUSAL_PAUSE: Duration = Duration::from_millis(400);

pub(crate) struct Dialer {
    settings: ClientSettings,
    failures: Mutex<Failures>,
}

#[derive(Default)]
struct Failures {
    last: Option<String>,
    refused_since: Option<Instant>,
    final_refusal: Option<String>,
}

impl Dialer {
    pub(crate) fn new(settings: ClientSettings) -> Dialer {
        Dialer { settings, failures: Mutex::default() }
    }

    pub(crate) async fn open(&self, address: &str, timeout: Duration) -> Result<Connection, LoginError> {
        let opened = self.connect(address, timeout).await;
        match &opened {
            Ok(_) => self.failures.lock().refused_since = None,
            Err(error) if is_refusal(error) => {
                self.note_refusal(error);
                sleep(REFUSAL_PAUSE).await;
            }
            Err(error) => self.note_failure(error),
        }
        opened
    }

    /// Sends one request over a new connection. `timeout` applies to the dial, and again to the request.
    pub(crate) async fn call_once<T: Request>(
        &self,
        address: &str,
        version: i16,
        request: &T,
        timeout: Duration,
    ) -> anyhow::Result<T::Response> {
        Ok(self.open(address, timeout).await?.call(version, request, timeout).await?)
    }

    pub(crate) fn note_failure(&self, error: &dyn std::error::Error) {
        self.failures.lock().last = Some(error.to_string());
    }

    /// Returns the last failure and advice, as further lines of an error.
    pub(crate) fn explanation(&self) -> String {
        let last = self.failures.lock().last.clone();
        last.map(|last| format!("\n  {last}\n{}", self.settings.advice())).unwrap_or_default()
    }

    /// Fails once retries are pointless, because the login or the certificates keep being refused.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let refusal = self.failures.lock().final_refusal.clone();
        refusal.map_or(Ok(()), |refusal| Err(anyhow!("{refusal}\n{}", self.settings.advice())))
    }

    async fn connect(&self, address: &str, timeout: Duration) -> Result<Connection, LoginError> {
        let mut connection = Connection::open_with(&self.settings.kafka_connector, address, CLIENT_ID, timeout).await?;
        if let Some(login) = &self.settings.login {
            log_in(&mut connection, login, LOGIN_TIMEOUT).await?;
        }
        Ok(connection)
    }

    fn note_refusal(&self, error: &LoginError) {
        self.note_failure(error);
        let mut failures = self.failures.lock();
        if failures.refused_since.get_or_insert_with(Instant::now).elapsed() >= REFUSALS_GRACE {
            failures.final_refusal = Some(error.to_string());
        }
    }
}

fn is_refusal(error: &LoginError) -> bool {
    match error {
        LoginError::Connection(ClientError::Connect { source, .. }) => source.kind() == io::ErrorKind::InvalidData,
        LoginError::Connection(_) => false,
        _ => true,
    }
}
