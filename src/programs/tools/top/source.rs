//! Reads snapshots from one node, and turns to another one if that node fails or has no quorum.

use super::state::{CLIENT_SORTS, Query, TOPIC_SORTS};
use highwater_cli::cluster_access::{AdminChannel, ClusterAccess, ClusterClient, MESSAGE_BYTES_MAX, call_error};
use highwater_cli::doctor;
use highwater_proto::admin::traffic_client::TrafficClient;
use highwater_proto::admin::*;
use std::time::Duration;
use tonic::Status;

/// A node answers within three seconds even if others are silent, so one that takes this long is paused or cut off.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const MINUTES_MS: u64 = 300_000;
const HOUR_MS: u64 = 3_600_000;

#[derive(Default)]
pub(crate) struct Snapshot {
    pub health: FindProblemsResponse,
    pub cluster: DescribeClusterResponse,
    pub traffic: DescribeTrafficResponse,
    pub topics: ListTopicTrafficResponse,
    pub groups: ListLagsResponse,
    pub clients: ListClientsResponse,
    pub elections: ListElectionsResponse,
}

impl Snapshot {
    /// Tells whether the present load covers all brokers.
    pub(crate) fn knows_load(&self) -> bool {
        self.cluster.stale_ms.is_none() && self.traffic.silent_nodes.is_empty()
    }
}

pub(crate) struct Source {
    /// Its admin addresses are tried in order: the given ones, and then those that the cluster advertises.
    access: ClusterAccess,
    given: Vec<String>,
    channel: Option<AdminChannel>,
    /// The advertised address of the node that answered last.
    current: Option<String>,
}

impl Source {
    pub(crate) fn new(access: &ClusterAccess) -> Source {
        Source { access: access.clone(), given: access.admin.clone(), channel: None, current: None }
    }

    pub(crate) async fn read(&mut self, query: &Query) -> anyhow::Result<Snapshot> {
        if let Some(channel) = self.channel.take() {
            if let Ok(snapshot) = self.read_from(channel, query).await {
                return Ok(snapshot);
            }
            // A paused node takes long to fail again, so it is tried last.
            self.access.admin.sort_by_key(|address| Some(address) == self.current.as_ref());
        }
        let channel = self.access.admin().await?;
        self.read_from(channel, query).await
    }

    async fn read_from(&mut self, channel: AdminChannel, query: &Query) -> anyhow::Result<Snapshot> {
        let snapshot = match tokio::time::timeout(READ_TIMEOUT, ask(channel.clone(), query)).await {
            Ok(answer) => answer.map_err(call_error)?,
            Err(_) => anyhow::bail!("the node did not answer within {} s", READ_TIMEOUT.as_secs()),
        };
        let cluster = &snapshot.cluster;
        let advertised = cluster.nodes.iter().filter(|node| node.broker).map(|node| &node.admin_address);
        let others = advertised.filter(|address| !self.given.contains(address));
        self.access.admin = self.given.iter().chain(others).cloned().collect();
        let answering = cluster.nodes.iter().find(|node| node.id == cluster.answered_by);
        self.current = answering.map(|node| node.admin_address.clone());
        // A new connection prefers a node that is ready.
        self.channel = cluster.stale_ms.is_none().then_some(channel);
        Ok(snapshot)
    }
}

async fn ask(channel: AdminChannel, query: &Query) -> Result<Snapshot, Status> {
    let client = || TrafficClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let Query { filter, topic, limit, .. } = query.clone();
    let history = DescribeTrafficRequest { history_ms: if query.shows_hour { HOUR_MS } else { MINUTES_MS } };
    let sort = TOPIC_SORTS[query.topic_sort].to_string();
    let topics =
        ListTopicTrafficRequest { filter: filter.clone(), name: topic.clone(), sort, limit, ..Default::default() };
    let groups = ListLagsRequest { filter, topic: topic.clone(), limit, ..Default::default() };
    let clients = ListClientsRequest { topic, sort: CLIENT_SORTS[query.client_sort].to_string(), limit };
    let (health, cluster, traffic, topics, groups, clients, elections) = tokio::try_join!(
        async { Ok(doctor::health(channel.clone()).await) },
        async { ClusterClient::new(channel.clone()).describe(DescribeClusterRequest::default()).await },
        async { client().describe(history).await },
        async { client().list_topics(topics).await },
        async { client().list_lags(groups).await },
        async { client().list_clients(clients).await },
        async { client().list_elections(ListElectionsRequest { limit }).await },
    )?;
    Ok(Snapshot {
        health,
        cluster: cluster.into_inner(),
        traffic: traffic.into_inner(),
        topics: topics.into_inner(),
        groups: groups.into_inner(),
        clients: clients.into_inner(),
        elections: elections.into_inner(),
    })
}
