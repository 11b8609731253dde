//! Calls to the brokers of one source, over pooled connections.

use super::connection::{METADATA_VERSIONS, SourceAccess};
use super::credentials::CredentialsDir;
use super::error::SourceError;
use super::floor_rises::FloorRises;
use super::metadata::SourceMetadata;
use bytes::Bytes;
use highwater_client::connection::{Connection, Pool};
use highwater_client::messages::metadata_of_topics;
use highwater_ids::{BrokerId, TopicId};
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_platform::clock;
use highwater_wire::codec::HOLD_TAG;
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a call that another broker could serve, too.
const ANY_TIMEOUT: Duration = Duration::from_secs(10);
/// A call to any broker begins no further attempt after this time.
const ATTEMPTS_END: Duration = Duration::from_secs(20);
const IDLE_CONNECTIONS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Any,
    Broker(BrokerId),
}

/// The client of one source. Cheap to clone.
#[derive(Clone)]
pub struct Source {
    pub(crate) access: Arc<SourceAccess>,
    /// This cluster's claim for groups, from the time when the engine handed out this clone. Empty if it had none.
    pub(crate) groups_claim_here: Arc<str>,
    known: Arc<Mutex<KnownBrokers>>,
    /// Bound: the mirror topics of this cluster.
    pub(super) floor_rises: Arc<Mutex<BTreeMap<TopicId, FloorRises>>>,
}

#[derive(Default)]
struct KnownBrokers {
    addresses: BTreeMap<BrokerId, String>,
    /// The place among all addresses at which a call to any broker begins.
    turn: usize,
    idle: Pool<IDLE_CONNECTIONS_MAX>,
}

impl Source {
    /// With a `cluster_id`, connections to any other cluster fail.
    pub(crate) fn new(settings: LinkSettings, cluster_id: Option<String>, credentials: CredentialsDir) -> Source {
        let access = SourceAccess { settings, credentials, cluster_id, last_login: Mutex::default() };
        Source {
            access: Arc::new(access),
            groups_claim_here: Arc::default(),
            known: Arc::default(),
            floor_rises: Arc::default(),
        }
    }

    pub(crate) fn with_claim_here(self, groups_claim_here: Arc<str>) -> Source {
        Source { groups_claim_here, ..self }
    }

    /// Whether ACLs for `Group:` principals have an effect on this cluster.
    pub(crate) fn has_groups_here(&self) -> bool {
        !self.groups_claim_here.is_empty()
    }

    /// Whether this client was made with these arguments.
    pub(crate) fn is_for(&self, settings: &LinkSettings, cluster_id: &str) -> bool {
        let own = &self.access;
        (&own.settings.bootstrap, &own.settings.credentials) == (&settings.bootstrap, &settings.credentials)
            && own.cluster_id.as_deref() == Some(cluster_id)
    }

    /// Describes the named topics, or all that the link's user may see.
    pub async fn metadata(&self, names: Option<&[String]>) -> Result<SourceMetadata, SourceError> {
        let mut request = metadata_of_topics(names.unwrap_or_default());
        request.unknown_tagged_fields.insert(HOLD_TAG, Bytes::from_static(&[1]));
        let request = if names.is_some() { request } else { request.with_topics(None) };
        let (_, response) = self.call_any(METADATA_VERSIONS, &|_| request.clone()).await?;
        let metadata = SourceMetadata::of(response)?;
        self.known.lock().addresses.clone_from(&metadata.brokers);
        Ok(metadata)
    }

    /// Lets another broker serve the next call to any broker, because the last one may have stale metadata.
    pub(crate) fn turn_to_next_broker(&self) {
        self.known.lock().turn += 1;
    }

    /// Sends a request in the highest of `versions` that the broker serves. The request may arrive twice.
    pub(crate) async fn call<R: Request + Clone + Sync>(
        &self,
        target: Target,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, SourceError> {
        Ok(self.call_with(target, versions, |_| request.clone()).await?.1)
    }

    /// Like [`Source::call`], for a request whose fields depend on its version. Also returns that version.
    pub(crate) async fn call_with<R: Request>(
        &self,
        target: Target,
        versions: RangeInclusive<i16>,
        request: impl Fn(i16) -> R,
    ) -> Result<(i16, R::Response), SourceError> {
        match target {
            Target::Any => self.call_any(versions, &request).await,
            Target::Broker(id) => self.call_at(&self.address_of(id).await?, versions, &request, CALL_TIMEOUT).await,
        }
    }

    /// Opens a connection that belongs to the caller alone.
    pub(crate) async fn connect(&self, broker: BrokerId) -> Result<Connection, SourceError> {
        self.access.open(&self.address_of(broker).await?).await
    }

    async fn address_of(&self, broker: BrokerId) -> Result<String, SourceError> {
        let known = self.known.lock().addresses.get(&broker).cloned();
        match known {
            Some(address) => Ok(address),
            None => self
                .metadata(Some(&[]))
                .await?
                .brokers
                .remove(&broker)
                .ok_or_else(|| SourceError::Unreachable(format!("its broker {broker} is not alive"))),
        }
    }

    /// Tries each address once. Returns the first error that says more than "unreachable", if there is one.
    async fn call_any<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &impl Fn(i16) -> R,
    ) -> Result<(i16, R::Response), SourceError> {
        let (addresses, turn) = self.addresses();
        let began = clock::now();
        let mut failure: Option<SourceError> = None;
        for place in (turn..).take(addresses.len()).map(|place| place % addresses.len()) {
            match self.call_at(&addresses[place], versions.clone(), request, ANY_TIMEOUT).await {
                Ok(response) => return Ok(response),
                Err(error @ SourceError::Credentials(_)) => return Err(error),
                Err(error) if failure.as_ref().is_none_or(|it| matches!(it, SourceError::Unreachable(_))) => {
                    failure = Some(error);
                }
                Err(_) => {}
            }
            self.known.lock().turn = place + 1;
            if clock::now().saturating_duration_since(began) > ATTEMPTS_END {
                break;
            }
        }
        Err(failure.unwrap_or_else(|| SourceError::Unreachable("give at least one address as HOST:PORT".into())))
    }

    fn addresses(&self) -> (Vec<String>, usize) {
        let (known, bootstrap) = (self.known.lock(), &self.access.settings.bootstrap);
        let others = known.addresses.values().filter(|address| !bootstrap.contains(address));
        (bootstrap.iter().chain(others).cloned().collect(), known.turn)
    }

    async fn call_at<R: Request>(
        &self,
        address: &str,
        versions: RangeInclusive<i16>,
        request: &impl Fn(i16) -> R,
        timeout: Duration,
    ) -> Result<(i16, R::Response), SourceError> {
        let began = clock::now();
        let mut idle = self.known.lock().idle.take(address);
        loop {
            let was_idle = idle.is_some();
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => self.access.open(address).await?,
            };
            match self.access.call(&mut connection, versions.clone(), request, timeout).await {
                Ok(response) => {
                    self.known.lock().idle.keep(connection);
                    return Ok(response);
                }
                // The broker may have closed the connection while it was idle.
                Err(SourceError::Unreachable(_)) if was_idle && clock::now().duration_since(began) < timeout => {}
                Err(error) => return Err(error),
            }
        }
    }
}
