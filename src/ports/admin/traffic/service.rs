//! The methods of the `Traffic` service.

use super::cache::{Cache, stopping};
use super::fan_out::{FanOut, Reports};
use super::history::FINE_STEP_MS;
use super::local::LocalTraffic;
use super::topics::Shares;
use super::{clients, copying, lags, recorder, sampler, topics};
use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::context::views;
use crate::context::views::lags::{VisibleLags, is_listed};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_ids::BrokerId;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_platform::stop::stopped;
use highwater_platform::{clock, threads};
use highwater_proto::admin::traffic_server::Traffic;
use highwater_proto::admin::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status};

/// How long the reports of the nodes serve further callers. The time for topics grows with their number.
const FRESH: Duration = Duration::from_millis(400);
const FRESH_PER_TOPIC: Duration = Duration::from_micros(100);
/// The history ends this long before the nodes were asked, so that all of them have taken their last sample.
const SAMPLING_MS: i64 = 500;
const DEFAULT_ELECTIONS: u32 = 20;

pub(crate) struct TrafficService {
    local: Arc<LocalTraffic>,
    fan_out: Arc<FanOut>,
    stop: watch::Receiver<bool>,
    /// The loads of the nodes, and the time up to which this node has their samples.
    loads: Cache<(), (Reports, i64)>,
    /// The figures of topics, and the silent nodes.
    topics: Cache<(), (Shares, Vec<i32>)>,
    lists: Cache<NodeReportRequest, Reports>,
}

impl TrafficService {
    /// Starts the tasks that keep the history. They end when `stop` turns true.
    pub(crate) fn start(parts: &AdminParts, stop: watch::Receiver<bool>) -> TrafficService {
        let local = Arc::new(LocalTraffic::new(parts));
        let fan_out = Arc::new(FanOut::new(local.clone(), parts.nodes.clone()));
        let mut tasks = JoinSet::new();
        tasks.spawn(sampler::run(local.clone()));
        tasks.spawn(recorder::run(local.clone()));
        for place in 0..copying::COPIES {
            tasks.spawn(copying::run(fan_out.clone(), place));
        }
        let mut until = stop.clone();
        tokio::spawn(async move {
            stopped(&mut until).await;
            tasks.shutdown().await;
        });
        let (loads, topics, lists) = (Cache::default(), Cache::default(), Cache::default());
        TrafficService { local, fan_out, stop, loads, topics, lists }
    }

    /// Asks for the loads of all nodes. This also brings the local history and elections up to date.
    async fn loads(&self) -> Result<Arc<(Reports, i64)>, Status> {
        let fan_out = self.fan_out.clone();
        let ask = async move {
            let sampled_ms = clock::wall_ms() - SAMPLING_MS;
            let history = Some(HistoryRequest::default());
            let reports = fan_out.ask_all(NodeReportRequest { history, load: true, ..Default::default() }).await;
            Some((reports, sampled_ms - sampled_ms % FINE_STEP_MS))
        };
        self.loads.get((), FRESH, ask).await
    }

    async fn list(&self, request: NodeReportRequest) -> Result<Arc<Reports>, Status> {
        let fan_out = self.fan_out.clone();
        self.lists.get(request.clone(), FRESH, async move { Some(fan_out.ask_all(request).await) }).await
    }
}

impl Traffic for TrafficService {
    async fn describe(&self, request: Request<DescribeTrafficRequest>) -> Reply<DescribeTrafficResponse> {
        let length_ms = i64::try_from(request.into_inner().history_ms).unwrap_or(i64::MAX);
        let loads = self.loads().await?;
        let (reports, end_ms) = (&loads.0, loads.1);
        Ok(Response::new(self.local.read_history(|history| {
            let nodes = reports.by_node.values().filter_map(|report| report.load.clone());
            let nodes = nodes.map(|load| NodeTraffic { now: Some(history.present(Some(load.node), end_ms)), ..load });
            let (step_ms, past) = history.past(length_ms, end_ms);
            DescribeTrafficResponse {
                now: Some(history.present(None, end_ms)),
                history: past,
                nodes: nodes.collect(),
                silent_nodes: reports.silent.clone(),
                step_ms: step_ms.unsigned_abs(),
            }
        })))
    }

    async fn list_topics(&self, request: Request<ListTopicTrafficRequest>) -> Reply<ListTopicTrafficResponse> {
        let acls = CallerAcls::of(&request);
        let (request, image, fan_out) = (request.into_inner(), self.local.quorum.image(), self.fan_out.clone());
        let key = topics::sort_key(&request.sort)?;
        if !request.name.is_empty() && image.topic_by_name(&request.name).is_none() {
            return Err(errors::no_topic(&request.name));
        }
        let ask = async move {
            let reports = fan_out.ask_all(NodeReportRequest { topics: true, ..Default::default() }).await;
            let sum = move || {
                let mut shares = Shares::new();
                let reported = reports.by_node.into_values().flat_map(|report| report.topics);
                reported.for_each(|share| topics::add(&mut shares, share));
                (shares, reports.silent)
            };
            threads::spawn_blocking(sum).await.ok()
        };
        let fresh = FRESH + FRESH_PER_TOPIC * u32::try_from(image.topics.len()).unwrap_or(u32::MAX);
        let figures = self.topics.get((), fresh, ask).await?;
        let is_stale = self.local.quorum.stale_ms().is_some();
        let page = threads::spawn_blocking(move || {
            let (total, mut topics) = topics::page(&image, &figures.0, &figures.1, &request, key, &acls);
            topics.iter_mut().for_each(|topic| topic.incomplete |= is_stale);
            ListTopicTrafficResponse { topics, total, silent_nodes: figures.1.clone() }
        });
        page.await.map(Response::new).map_err(|_| stopping())
    }

    async fn list_clients(&self, request: Request<ListClientsRequest>) -> Reply<ListClientsResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let key = clients::sort_key(&request.sort)?;
        let reports = self.list(NodeReportRequest { clients: Some(request.clone()), ..Default::default() }).await?;
        let reported = reports.by_node.values().flat_map(|report| report.clients.iter().cloned()).collect();
        let mut clients = clients::merge(reported, &request, key);
        clients.iter_mut().for_each(|client| client.topics.retain(|topic| acls.sees_topic(topic)));
        Ok(Response::new(ListClientsResponse { clients, silent_nodes: reports.silent.clone() }))
    }

    async fn list_lags(&self, request: Request<ListLagsRequest>) -> Reply<ListLagsResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        // The coordinators do not know the caller, so their pages could lack groups that belong on this one.
        let (is_limited, all) = (acls.is_limited(), ListLagsRequest { skip: 0, limit: u32::MAX, ..request.clone() });
        let lags = Some(if is_limited { all } else { request.clone() });
        let reports = self.list(NodeReportRequest { lags, topic_lags: is_limited, ..Default::default() }).await?;
        let mut groups: Vec<_> = reports.by_node.values().flat_map(|report| report.groups.iter().cloned()).collect();
        let mut total = reports.by_node.values().map(|report| report.groups_total).fold(0, u32::saturating_add);
        let image = self.local.quorum.image();
        let incomplete = self.local.quorum.stale_ms().is_some()
            || image.topic_by_name(OFFSETS_TOPIC).is_some_and(|topic| topics::lacks_a_leader(topic, &reports.silent));
        // The metadata knows the groups of missing and silent coordinators, but not their lag.
        if request.topic.is_empty() && incomplete {
            let mut stored = Vec::new();
            views::groups::add_unanswered(&mut stored, &image);
            for group in stored.into_iter().filter(|group| lags::is_named(&request, &group.name)) {
                if group.coordinator.is_none_or(|node| !reports.by_node.contains_key(&BrokerId(node))) {
                    groups.push(GroupTrend { group: Some(group), ..GroupTrend::default() });
                    total = total.saturating_add(1);
                }
            }
        }
        if is_limited {
            let visible = VisibleLags::new(&acls, reports.by_node.values().flat_map(|report| &report.topic_lags));
            let only_topic = !request.topic.is_empty();
            let limited = groups.into_iter().filter_map(|mut trend| {
                let mut group = trend.group.take()?;
                let is_shown = if only_topic { acls.sees_group(&group.name) } else { is_listed(&acls, &group.name) };
                let trend = if visible.limit(&mut group, only_topic) { trend } else { GroupTrend::default() };
                is_shown.then_some(GroupTrend { group: Some(group), ..trend })
            });
            groups = limited.collect();
            total = u32::try_from(groups.len()).unwrap_or(u32::MAX);
        }
        let groups = lags::page(groups, &request);
        Ok(Response::new(ListLagsResponse { groups, total, incomplete, silent_nodes: reports.silent.clone() }))
    }

    async fn list_elections(&self, request: Request<ListElectionsRequest>) -> Reply<ListElectionsResponse> {
        let acls = CallerAcls::of(&request);
        let limit = Some(request.into_inner().limit).filter(|limit| *limit > 0).unwrap_or(DEFAULT_ELECTIONS);
        self.loads().await?;
        let mut elections = self.local.newest_elections(limit as usize);
        let is_visible =
            |partition: &String| partition.rsplit_once('-').is_none_or(|(topic, _)| acls.sees_topic(topic));
        elections.iter_mut().for_each(|election| election.examples.retain(is_visible));
        Ok(Response::new(ListElectionsResponse { elections }))
    }

    async fn describe_node(&self, request: Request<NodeReportRequest>) -> Reply<NodeReport> {
        if CallerAcls::of(&request).is_limited() {
            return Err(Status::permission_denied("only nodes call this method; use the other methods of Traffic"));
        }
        let (mut request, mut stop) = (request.into_inner(), self.stop.clone());
        let history = request.history.take();
        let mut report = self.local.clone().report(request).await?;
        if let Some(history) = history {
            tokio::select! {
                () = self.local.add_news(&history, &mut report) => {}
                () = stopped(&mut stop) => return Err(stopping()),
            }
        }
        Ok(Response::new(report))
    }
}
