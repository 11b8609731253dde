//! Opens connections to the brokers of a source. Each is logged in, and belongs to the expected cluster.

use super::credentials::CredentialsDir;
use super::error::{SourceError, printable};
use highwater_budget::Piece;
use highwater_client::connection::{ClientError, Connection};
use highwater_client::login::log_in;
use highwater_client::messages::metadata_of_cluster;
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_security::sasl::client::Login;
use highwater_wire::frame::FrameError;
use kafka_protocol::messages::{ApiKey, FetchRequest, MetadataRequest};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Version 12 is the first with the last fetched epoch, and 13 the first with topic ids.
pub(crate) const FETCH_VERSIONS: RangeInclusive<i16> = 12..=16;
pub(crate) const METADATA_VERSIONS: RangeInclusive<i16> = 9..=12;

const CLIENT_ID: &str = "highwater-mirror";
/// Time for each step of opening a connection.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The facts that every connection to one source needs.
pub(crate) struct SourceAccess {
    pub settings: LinkSettings,
    pub credentials: CredentialsDir,
    /// `None` accepts any cluster, because no link exists yet.
    pub cluster_id: Option<String>,
    /// The last login, with its token or its AWS credentials.
    pub last_login: Mutex<Option<Login>>,
}

impl SourceAccess {
    pub(crate) async fn open(&self, address: &str) -> Result<Connection, SourceError> {
        let client = self.credentials.load(&self.settings).await?;
        // A source sends a whole batch, however little was asked for.
        let bytes_max = Piece::Message.bytes_max();
        let mut connection =
            Connection::open_bounded(&client.kafka_connector, address, CLIENT_ID, STEP_TIMEOUT, bytes_max).await?;
        connection.negotiate(STEP_TIMEOUT).await.map_err(|error| {
            advised(error.into(), "check that this is a Kafka port, and whether it needs credentials with TLS")
        })?;
        version_of(&connection, FetchRequest::KEY, FETCH_VERSIONS)?;
        if let Some(login) = &client.login {
            log_in(&mut connection, &self.shared(login), STEP_TIMEOUT).await?;
        }

        let version = version_of(&connection, MetadataRequest::KEY, METADATA_VERSIONS)?;
        let response = connection.call(version, &metadata_of_cluster(), STEP_TIMEOUT).await;
        let response = response.map_err(|error| match client.login {
            None => advised(error.into(), "if this port needs a login, give the link credentials"),
            Some(_) => error.into(),
        })?;
        let found = response.cluster_id.as_ref().map_or("", |id| id.as_str());
        if found.is_empty() {
            return Err(SourceError::malformed(format!("{address} names no cluster id")));
        }
        match self.cluster_id.clone().filter(|expected| expected != found) {
            Some(expected) => {
                Err(SourceError::Replaced { address: printable(address), found: printable(found), expected })
            }
            None => Ok(connection),
        }
    }

    /// Makes one call in the highest of `versions` that the broker serves, on a new connection if a login is due.
    /// Also returns that version. The connection is of no use after an error.
    pub(crate) async fn call<R: Request>(
        &self,
        connection: &mut Connection,
        versions: RangeInclusive<i16>,
        request: impl FnOnce(i16) -> R,
        timeout: Duration,
    ) -> Result<(i16, R::Response), SourceError> {
        // A broker refuses a second login on a connection under another name. New credentials may have one, such as the
        // next session of an IAM role (aws-msk-iam-auth#104).
        if connection.is_login_due() {
            *connection = self.open(connection.address()).await?;
        }
        let version = version_of(connection, R::KEY, versions)?;
        match connection.call(version, &request(version), timeout).await {
            Err(ClientError::Frame { source: FrameError::TooLarge { length, max }, .. }) => {
                Err(SourceError::TooLarge { length, max })
            }
            response => Ok((version, response?)),
        }
    }

    /// Whether the last login was one to Amazon MSK with IAM.
    pub(crate) fn uses_iam(&self) -> bool {
        matches!(*self.last_login.lock(), Some(Login::MskIam(_)))
    }

    /// Lets all connections share a token or AWS credentials, for as long as the file names the same endpoint or region.
    fn shared(&self, new: &Login) -> Login {
        let mut last = self.last_login.lock();
        last.take_if(|known| match (known, new) {
            (Login::Endpoint(known), Login::Endpoint(new)) => known.endpoint != new.endpoint,
            (Login::MskIam(known), Login::MskIam(new)) => known.region() != new.region(),
            _ => true,
        });
        last.get_or_insert_with(|| new.clone()).clone()
    }
}

/// Returns the highest of `wanted` that the broker serves.
fn version_of(connection: &Connection, key: i16, wanted: RangeInclusive<i16>) -> Result<i16, SourceError> {
    connection.highest_version(key, wanted.clone()).ok_or_else(|| {
        let api = ApiKey::try_from(key).map_or_else(|_| format!("API {key}"), |api| format!("{api:?}"));
        SourceError::Unsupported(format!(
            "{} does not serve {api} in versions {} to {}; the source must be Kafka 2.7 or later, or Highwater",
            printable(connection.address()),
            wanted.start(),
            wanted.end()
        ))
    })
}

fn advised(error: SourceError, advice: &str) -> SourceError {
    match error {
        SourceError::Unreachable(reason) => SourceError::Unreachable(format!("{reason}; {advice}")),
        SourceError::Malformed(reason) => SourceError::Malformed(format!("{reason}; {advice}")),
        other => other,
    }
}
