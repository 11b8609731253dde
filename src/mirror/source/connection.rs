//! One connection to a broker of the source. It is logged in, and belongs to the expected cluster.

use super::credentials::CredentialsDir;
use super::error::{SourceError, printable};
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_platform::clock;
use highwater_security::sasl::client::{Login, log_in};
use highwater_security::sasl::token_endpoint::TokenSource;
use highwater_wire::client::Connection;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, FetchRequest, MetadataRequest};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Version 12 is the first with the last fetched epoch, and 13 the first with topic ids.
pub const FETCH_VERSIONS: RangeInclusive<i16> = 12..=16;
pub const METADATA_VERSIONS: RangeInclusive<i16> = 9..=12;

const CLIENT_ID: &str = "highwater-mirror";
/// Time for each step of opening a connection.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The facts that every connection to one source needs.
pub struct SourceAccess {
    pub settings: LinkSettings,
    pub credentials: CredentialsDir,
    /// `None` accepts any cluster, because no link exists yet.
    pub cluster_id: Option<String>,
    /// The token endpoint of the last login, with its token.
    pub tokens: Mutex<Option<TokenSource>>,
}

impl SourceAccess {
    /// Lets all connections share one token for as long as the credentials name the same endpoint.
    fn with_shared_token(&self, login: &Login) -> Login {
        let Login::Endpoint(new) = login else { return login.clone() };
        let mut tokens = self.tokens.lock();
        tokens.take_if(|known| known.endpoint != new.endpoint);
        Login::Endpoint(tokens.get_or_insert_with(|| new.clone()).clone())
    }
}

pub struct SourceConnection {
    connection: Connection,
    access: Arc<SourceAccess>,
    /// The versions that the broker serves, by API key.
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    /// Half of the session has passed at this time (KIP-368).
    log_in_again_at: Option<Instant>,
}

impl SourceConnection {
    pub async fn open(access: &Arc<SourceAccess>, address: &str) -> Result<SourceConnection, SourceError> {
        let client = access.credentials.load(&access.settings).await?;
        let mut connection = Connection::open_with(&client.kafka_connector, address, CLIENT_ID, STEP_TIMEOUT).await?;
        let served = connection.call(0, &ApiVersionsRequest::default(), STEP_TIMEOUT).await;
        let served = served.map_err(|error| {
            advised(error.into(), "check that this is a Kafka port, and whether it needs credentials with TLS")
        })?;
        let versions = served.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        let mut opened = SourceConnection { connection, access: access.clone(), versions, log_in_again_at: None };
        opened.version_of::<FetchRequest>(FETCH_VERSIONS)?;
        opened.log_in(client.login.as_ref()).await?;

        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let response =
            opened.connection.call(opened.version_of::<MetadataRequest>(METADATA_VERSIONS)?, &request, STEP_TIMEOUT);
        let response = response.await.map_err(|error| match client.login {
            None => advised(error.into(), "if this port needs a login, give the link credentials"),
            Some(_) => error.into(),
        })?;
        let found = response.cluster_id.as_ref().map_or("", |id| id.as_str());
        if found.is_empty() {
            return Err(SourceError::malformed(format!("{address} names no cluster id")));
        }
        match access.cluster_id.clone().filter(|expected| expected != found) {
            Some(expected) => {
                Err(SourceError::Replaced { address: printable(address), found: printable(found), expected })
            }
            None => Ok(opened),
        }
    }

    pub fn address(&self) -> &str {
        self.connection.address()
    }

    /// Returns the highest of `wanted` that the broker serves.
    pub fn version_of<R: Request>(&self, wanted: RangeInclusive<i16>) -> Result<i16, SourceError> {
        let served = self.versions.get(&R::KEY);
        wanted.clone().rev().find(|version| served.is_some_and(|served| served.contains(version))).ok_or_else(|| {
            let api = ApiKey::try_from(R::KEY).map_or_else(|_| format!("API {}", R::KEY), |api| format!("{api:?}"));
            SourceError::Unsupported(format!(
                "{} does not serve {api} in versions {} to {}; the source must be Kafka 2.7 or later, or Highwater",
                printable(self.address()),
                wanted.start(),
                wanted.end()
            ))
        })
    }

    /// Makes one call, after a new login if one is due. The connection is of no use after an error.
    pub async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, SourceError> {
        if self.log_in_again_at.is_some_and(|at| at <= clock::now()) {
            let client = self.access.credentials.load(&self.access.settings).await?;
            self.log_in(client.login.as_ref()).await?;
        }
        Ok(self.connection.call(version, request, timeout).await?)
    }

    async fn log_in(&mut self, login: Option<&Login>) -> Result<(), SourceError> {
        let Some(login) = login else { return Ok(()) };
        let (login, began) = (self.access.with_shared_token(login), clock::now());
        let session = log_in(&mut self.connection, &login, STEP_TIMEOUT).await?;
        self.log_in_again_at = session.and_then(|session| began.checked_add(session / 2));
        Ok(())
    }
}

fn advised(error: SourceError, advice: &str) -> SourceError {
    match error {
        SourceError::Unreachable(reason) => SourceError::Unreachable(format!("{reason}; {advice}")),
        SourceError::Malformed(reason) => SourceError::Malformed(format!("{reason}; {advice}")),
        other => other,
    }
}
