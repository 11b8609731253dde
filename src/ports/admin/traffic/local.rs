//! This node's figures, and its report to the node that answers a call.

use super::cache::{Cache, stopping};
use super::elections::Elections;
use super::history::History;
use super::lags::LagTrends;
use super::rates::{Reading, Readings};
use super::topics::{self, LocalSizes};
use super::{clients, counters};
use crate::context::log_folders;
use crate::context::parts::{AdminParts, LocalGroups};
use crate::context::views;
use highwater_group::lag::Lags;
use highwater_ids::BrokerId;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_proto::admin::*;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_telemetry::traffic::totals;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;

/// How long a request for history waits for news.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(20);
/// How long measured sizes are used. The time grows with the replicas, so that their visits take a fixed share of it.
const SIZES_FRESH: Duration = Duration::from_millis(200);
const SIZES_FRESH_PER_REPLICA: Duration = Duration::from_micros(40);

pub(crate) struct LocalTraffic {
    pub node: BrokerId,
    pub quorum: Quorum,
    pub partitions: LocalPartitions,
    pub groups: LocalGroups,
    history: Mutex<History>,
    elections: Mutex<Elections>,
    readings: Mutex<Readings>,
    trends: Mutex<LagTrends>,
    sizes: Cache<(), LocalSizes>,
    /// Changes with each own sample and each election.
    news: watch::Sender<()>,
}

impl LocalTraffic {
    pub(crate) fn new(parts: &AdminParts) -> LocalTraffic {
        let (node, now_ms) = (parts.config.node_id, clock::wall_ms());
        LocalTraffic {
            node,
            quorum: parts.quorum.clone(),
            partitions: parts.local_partitions.clone(),
            groups: parts.groups.clone(),
            history: Mutex::new(History::new(node.0, counters::sample(now_ms - now_ms % 1_000))),
            elections: Mutex::new(Elections::new(now_ms.unsigned_abs())),
            readings: Mutex::default(),
            trends: Mutex::default(),
            sizes: Cache::default(),
            news: watch::Sender::new(()),
        }
    }

    /// Computes the parts of a report that the request asks for, but for `history`.
    pub(crate) async fn report(self: Arc<Self>, request: NodeReportRequest) -> Result<NodeReport, Status> {
        if !request.load
            && !request.topics
            && request.clients.is_none()
            && request.lags.is_none()
            && !request.topic_lags
        {
            return Ok(NodeReport::default());
        }
        let sizes = if request.load || request.topics { self.sizes().await? } else { Arc::default() };
        threads::spawn_blocking(move || self.compute(&request, &sizes)).await.map_err(|_| stopping())?
    }

    fn compute(&self, request: &NodeReportRequest, sizes: &LocalSizes) -> Result<NodeReport, Status> {
        let (image, window) = (self.quorum.image(), self.readings.lock().window());
        let mut report = NodeReport::default();
        if request.load {
            report.load = Some(NodeTraffic {
                node: self.node.0,
                now: None,
                connections: totals::read().connections,
                size_bytes: sizes.bytes,
                folders: log_folders::describe(self.partitions.folders()),
            });
        }
        if request.topics {
            let mut shares = sizes.led.clone();
            window.topics().for_each(|share| topics::add(&mut shares, share));
            report.topics = shares.into_values().collect();
        }
        if let Some(request) = &request.clients {
            report.clients = clients::local(&window, &image, request, clients::sort_key(&request.sort)?);
        }
        if let (Some(request), Some(coordinator)) = (&request.lags, self.groups.get()) {
            let now_ms = clock::wall_ms();
            let groups = views::groups::local(coordinator, &image, self.node, now_ms);
            (report.groups_total, report.groups) =
                self.trends.lock().list(groups, &coordinator.lags(), request, now_ms);
        }
        if let Some(coordinator) = self.groups.get().filter(|_| request.topic_lags) {
            report.topic_lags = views::lags::by_topic(coordinator, clock::wall_ms());
        }
        Ok(report)
    }

    async fn sizes(&self) -> Result<Arc<LocalSizes>, Status> {
        let (partitions, replicas) = (self.partitions.clone(), self.partitions.count());
        let fresh = SIZES_FRESH + SIZES_FRESH_PER_REPLICA * u32::try_from(replicas).unwrap_or(u32::MAX);
        let measure =
            async { threads::spawn_blocking(move || topics::measure(&partitions, clock::wall_ms())).await.ok() };
        self.sizes.get((), fresh, measure).await
    }

    /// Adds the samples and elections that another node lacks to its report, after a wait for some if it asks for that.
    pub(crate) async fn add_news(&self, request: &HistoryRequest, report: &mut NodeReport) {
        let mut news = self.news.subscribe();
        if !self.fill(request, report) && request.wait && tokio::time::timeout(WAIT_MAX, news.changed()).await.is_ok() {
            self.fill(request, report);
        }
    }

    /// Returns whether there is any news.
    fn fill(&self, request: &HistoryRequest, report: &mut NodeReport) -> bool {
        report.series = self.history.lock().after(&request.known, clock::wall_ms());
        let elections = self.elections.lock();
        report.elections_revision = elections.revision();
        if report.elections_revision != request.elections_revision {
            report.elections = elections.all();
        }
        !report.series.is_empty() || !report.elections.is_empty()
    }

    /// Returns whether the totals have changed.
    pub(crate) fn add_sample(&self, sample: CounterSample) -> bool {
        let is_new = self.history.lock().record(sample);
        if is_new {
            self.news.send_replace(());
        }
        is_new
    }

    pub(crate) fn add_series(&self, series: Vec<CounterSeries>) {
        self.history.lock().merge(series);
    }

    pub(crate) fn add_elections(&self, elections: impl IntoIterator<Item = Election>) {
        for election in elections {
            if self.elections.lock().merge(election) {
                self.news.send_replace(());
            }
        }
    }

    pub(crate) fn add_reading(&self, reading: Option<Reading>) {
        self.readings.lock().push(clock::now(), reading);
    }

    pub(crate) fn add_lags(&self, lags: &Lags) {
        self.trends.lock().record(lags, clock::wall_ms());
    }

    pub(crate) fn prune_history(&self) {
        self.history.lock().prune(clock::wall_ms());
    }

    pub(crate) fn read_history<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.history.lock())
    }

    pub(crate) fn newest_elections(&self, limit: usize) -> Vec<Election> {
        self.elections.lock().newest(limit)
    }
}
