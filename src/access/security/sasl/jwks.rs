//! Keeps the public keys of the issuer of bearer tokens up to date (a JSON Web Key Set, RFC 7517).
//!
//! While the issuer's server is down, a token with an unknown key id gets its connection closed instead of a refusal.
//! The client then retries, whereas Java's would give up after a refused login.

use super::counts;
use super::error::Refusal;
use super::key_set::{self, PublicKey};
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::ConfigError;
use highwater_config::sasl::{JWKS_BACKOFF, JWKS_BACKOFF_MAX, JWKS_REFRESH, JWKS_URL};
use highwater_platform::backoff::Backoff;
use highwater_platform::{clock, disk, http, threads};
use jsonwebtoken::{DecodingKey, Header};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// The most keys against which one token is checked. Several keys fit a token that names none.
const CANDIDATES_MAX: usize = 8;
/// The most skipped keys of one set that get a line in the log.
const SKIPPED_LINES_MAX: usize = 100;
/// How long a download may take, and how long a login waits for new keys.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest pause between reads that logins cause. Anybody can present a token with an unknown key id.
const READ_PAUSE: Duration = Duration::from_secs(2);
/// How often a file is read.
const FILE_INTERVAL: Duration = Duration::from_millis(500);

/// The issuer's keys. A task refreshes them until all clones are dropped.
#[derive(Clone)]
pub(crate) struct IssuerKeys {
    known: watch::Receiver<KnownKeys>,
    refresh: mpsc::Sender<()>,
}

#[derive(Default)]
struct KnownKeys {
    keys: Vec<PublicKey>,
    /// When the last read began; `None` if it failed.
    read_at: Option<Instant>,
    /// The last read has failed. Before the first read has ended, this is false too.
    has_failed: bool,
}

impl IssuerKeys {
    /// Reads the keys for the first time. An unusable file is an error. A server that fails is asked again later,
    /// because brokers must be able to restart while the issuer is down.
    pub(crate) async fn open(configs: &BrokerConfigs) -> Result<IssuerKeys, ConfigError> {
        let url = configs.text(JWKS_URL);
        check_url(url)?;
        let (publisher, known) = watch::channel(KnownKeys::default());
        let mut reader = Reader { url: url.into(), document: None, publisher };
        let first = reader.refresh().await;
        let unusable = |reason: String| ConfigError(format!("cannot use {JWKS_URL} {url}: {reason}"));
        match (file_path(url), &first) {
            (Some(_), Err(error)) => return Err(unusable(error.to_string())),
            (Some(_), Ok(())) if known.borrow().keys.is_empty() => {
                return Err(unusable("it has no public key for signatures".into()));
            }
            _ => {}
        }
        let (refresh, requests) = mpsc::channel(1);
        tokio::spawn(reader.keep_fresh(configs.clone(), first, requests));
        Ok(IssuerKeys { known, refresh })
    }

    /// Like [`IssuerKeys::open`], but reads in the background. Logins wait for the first read.
    pub(crate) fn start(configs: &BrokerConfigs) -> IssuerKeys {
        let (publisher, known) = watch::channel(KnownKeys::default());
        let mut reader = Reader { url: configs.get(JWKS_URL), document: None, publisher };
        let ((refresh, requests), configs) = (mpsc::channel(1), configs.clone());
        tokio::spawn(async move {
            let first = reader.refresh().await;
            reader.keep_fresh(configs, first, requests).await;
        });
        IssuerKeys { known, refresh }
    }

    /// Whether the last read has failed, and no earlier one has left a key.
    pub(crate) fn are_missing(&self) -> bool {
        let known = self.known.borrow();
        known.has_failed && known.keys.is_empty()
    }

    /// Returns the keys that may have signed a token. If its key id is unknown, the issuer may have a new key. Only a
    /// read that began after this call can then prove the token wrong, so this waits for one.
    pub(crate) async fn candidates(&self, header: &Header) -> Result<Vec<DecodingKey>, Refusal> {
        let (mut known, asked_at) = (self.known.clone(), clock::now());
        let is_named = |key: &PublicKey| header.kid.is_none() || key.id == header.kid;
        let is_decided =
            |known: &KnownKeys| known.keys.iter().any(is_named) || known.read_at.is_some_and(|at| at >= asked_at);
        if !is_decided(&known.borrow()) {
            // A full queue means that a refresh is due already.
            let _ = self.refresh.try_send(());
            let _ = timeout(READ_TIMEOUT, known.wait_for(|known| is_decided(known) || known.has_failed)).await;
        }
        let known = known.borrow();
        if !is_decided(&known) {
            return Err(Refusal::IssuerUnavailable);
        }
        let fits = |key: &&PublicKey| {
            is_named(key)
                && key.key.family() == header.alg.family()
                && key.algorithm.is_none_or(|only| only == header.alg)
        };
        Ok(known.keys.iter().filter(fits).take(CANDIDATES_MAX).map(|key| key.key.clone()).collect())
    }
}

struct Reader {
    url: String,
    /// The document from which the published keys come.
    document: Option<Vec<u8>>,
    publisher: watch::Sender<KnownKeys>,
}

impl Reader {
    async fn keep_fresh(
        mut self,
        configs: BrokerConfigs,
        mut outcome: io::Result<()>,
        mut requests: mpsc::Receiver<()>,
    ) {
        let is_file = file_path(&self.url).is_some();
        let pause_max = if is_file { FILE_INTERVAL } else { Duration::MAX };
        let pause = |key| pause_max.min(configs.get(key));
        let interval = pause(JWKS_REFRESH);
        let backoff_first = pause(JWKS_BACKOFF);
        let backoff_max = pause(JWKS_BACKOFF_MAX);
        let (mut backoff, mut reported) = (Backoff::new(backoff_first, backoff_max), None);
        loop {
            match outcome.map_err(|error| error.to_string()) {
                Ok(()) => {
                    backoff.reset();
                    reported = None;
                    sleep(READ_PAUSE.min(interval)).await;
                    let _ = timeout(interval.saturating_sub(READ_PAUSE), requests.recv()).await;
                }
                Err(error) => {
                    counts::JWKS_FAILURES.increment();
                    if !is_file || reported.as_ref() != Some(&error) {
                        let url = &self.url;
                        logging::warn!(
                            url,
                            error,
                            "cannot read the issuer's keys; keeping the known ones and trying again"
                        );
                    }
                    reported = Some(error);
                    sleep(backoff.next_pause()).await;
                }
            }
            if self.publisher.is_closed() {
                return;
            }
            outcome = self.refresh().await;
        }
    }

    /// Reads the keys and publishes the outcome. After a failure the known keys stay.
    async fn refresh(&mut self) -> io::Result<()> {
        let began = clock::now();
        let outcome = read(self.url.clone()).await.and_then(|document| self.publish(document));
        self.publisher.send_modify(|known| {
            (known.read_at, known.has_failed) = (outcome.is_ok().then_some(began), outcome.is_err());
        });
        outcome
    }

    fn publish(&mut self, document: Vec<u8>) -> io::Result<()> {
        if self.document.as_ref() == Some(&document) {
            return Ok(());
        }
        let (set, url) = (key_set::parse(&document)?, &self.url);
        for (key_id, reason) in set.skipped.iter().take(SKIPPED_LINES_MAX) {
            logging::warn!(url, key_id, reason, "skipping a key of the issuer");
        }
        if set.keys.is_empty() {
            logging::warn!(url, "the issuer has no public key for signatures; all bearer tokens are refused");
        }
        self.publisher.send_modify(|known| known.keys = set.keys);
        self.document = Some(document);
        Ok(())
    }
}

pub(crate) fn check_url(url: &str) -> Result<(), ConfigError> {
    let names_user = |rest: &str| rest.split('/').next().is_some_and(|host| host.contains('@'));
    match url.split_once("://") {
        _ if file_path(url).is_some() => {}
        Some((_, rest)) if names_user(rest) => {
            return Err(ConfigError(format!("{JWKS_URL} must not hold a user or a password")));
        }
        Some(("https", _)) => {}
        Some(("http", _)) => logging::warn!(url, "the issuer's keys could be replaced on their way here; use https"),
        _ => return Err(ConfigError(format!("{JWKS_URL} must begin with https://, http:// or file://"))),
    }
    Ok(())
}

fn file_path(url: &str) -> Option<&Path> {
    url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")).map(Path::new)
}

async fn read(url: String) -> io::Result<Vec<u8>> {
    let work = move || match file_path(&url) {
        Some(path) if disk::len(path)? > DOCUMENT_BYTES_MAX => Err(io::ErrorKind::FileTooLarge.into()),
        Some(path) => disk::read_file(path)?.ok_or_else(|| io::ErrorKind::NotFound.into()),
        None => http::get(&url, DOCUMENT_BYTES_MAX, READ_TIMEOUT),
    };
    threads::spawn_blocking(work).await?
}
