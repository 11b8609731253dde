//! The parts of the node that all copies share, and its limits on their bandwidth and memory.

use crate::source::client::Source;
use crate::source::credentials::CredentialsDir;
use highwater_budget::{Portion, Share, pool};
use highwater_config::mirror::THROTTLED_RATE;
use highwater_config::node::NodeConfig;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::mirrors::Link;
use highwater_metadata::intent::{ControllerChannel, Intent};
use highwater_metadata::mirror_change::MirrorChange;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_replica::deletion;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::throttle::TokenBucket;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The most that one response may hold. At 100 ms of round trip, one connection then carries about 100 MB/s.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// A response is in memory twice, because it is copied before its append.
pub(crate) const RESPONSE_COPIES: usize = 2;
const RESPONSE_BYTES_MIN: usize = 16 << 10;
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct CopyContext {
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub credentials: CredentialsDir,
    /// Notified when a copy has something to report to the controller.
    pub findings: Notify,
    /// The number of running fetchers.
    pub fetchers: AtomicUsize,
    /// The memory of their responses. They wait only for each other, because a comparison may take hours.
    pub responses: Portion,
    throttle: Mutex<TokenBucket>,
    /// By the names of their links.
    sources: Mutex<BTreeMap<String, Source>>,
}

impl CopyContext {
    pub(crate) fn new(
        config: Arc<NodeConfig>,
        quorum: Quorum,
        local_partitions: LocalPartitions,
        controller: Arc<dyn ControllerChannel>,
    ) -> CopyContext {
        CopyContext {
            credentials: CredentialsDir::of(&config),
            config,
            quorum,
            local_partitions,
            controller,
            findings: Notify::new(),
            fetchers: AtomicUsize::new(0),
            responses: Portion::of(Share::Mirroring, 1),
            throttle: Mutex::new(TokenBucket::new(clock::now())),
            sources: Mutex::default(),
        }
    }

    pub(crate) fn source(&self, link: &Link) -> Source {
        self.close_unused_sources(&self.quorum.image());
        let mut sources = self.sources.lock();
        if let Some(source) = sources.get(&link.name).filter(|it| it.is_for(&link.settings, &link.source_cluster_id)) {
            return source.clone();
        }
        let source = Source::new(link.settings.clone(), Some(link.source_cluster_id.clone()), self.credentials.clone());
        sources.insert(link.name.clone(), source.clone());
        source
    }

    pub(crate) fn close_unused_sources(&self, image: &Image) {
        self.sources.lock().retain(|name, _| image.mirrors.links.contains_key(name));
    }

    pub(crate) fn configs<'a>(&'a self, image: &'a Image) -> ConfigLayers<'a> {
        ConfigLayers::new(&image.configs, &self.config.kafka, self.config.node_id)
    }

    /// Returns how many bytes a fetcher may ask for now, or else when to ask again.
    pub(crate) fn allowance(&self) -> Result<usize, Instant> {
        let rate = self.configs(&self.quorum.image()).get(THROTTLED_RATE);
        if let Some(later) = self.throttle.lock().wait(rate, clock::now()) {
            return Err(later);
        }
        // A response is paid for after it came, so all fetchers together may overdraw by half a second.
        let all =
            (pool(Share::Mirroring).limit() / RESPONSE_COPIES).min(usize::try_from(rate / 2).unwrap_or(usize::MAX));
        Ok((all / self.fetchers.load(Ordering::Relaxed).max(1)).clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX))
    }

    pub(crate) fn note_fetched(&self, bytes: usize) {
        self.throttle.lock().take(bytes);
    }

    pub(crate) async fn store_purges(&self, purges: &[Position]) {
        if let Err(error) = deletion::store(&*self.controller, purges, clock::now() + REPORT_TIMEOUT).await {
            logging::debug!(%error, "cannot store the log starts of mirror partitions; trying again");
        }
    }

    /// Sends changes to the controller once. The sender repeats those that the image does not show.
    pub(crate) async fn report(&self, changes: Vec<MirrorChange>) {
        if !changes.is_empty()
            && let Err(error) = self.controller.submit(Intent::ChangeMirrors(changes), REPORT_TIMEOUT).await
        {
            logging::debug!(%error, "cannot report the state of mirror partitions; trying again");
        }
    }
}
