//! Asks other brokers for their reports, over connections that stay open.

use super::history::History;
use super::local::LocalTraffic;
use futures::future::join_all;
use highwater_admin_context::peers;
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use highwater_proto::admin::traffic_client::TrafficClient;
use highwater_proto::admin::{HistoryRequest, NodeReport, NodeReportRequest};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;
use tonic::transport::Channel;

/// How long a caller waits for the other nodes.
const ASK_TIMEOUT: Duration = Duration::from_millis(700);
/// A connection on which calls have only failed for this long is replaced, because its other end may have vanished.
const FAILING_MAX: Duration = Duration::from_secs(10);
/// Size limit of one report: the whole history of some hundred nodes.
const REPORT_BYTES_MAX: usize = 64 << 20;

pub struct FanOut {
    pub local: Arc<LocalTraffic>,
    connector: Connector,
    /// Bound: the registered brokers.
    peers: Mutex<BTreeMap<BrokerId, Peer>>,
}

struct Peer {
    epoch: BrokerEpoch,
    channel: Channel,
    failing_since: Option<Instant>,
    /// The revision of the peer's elections that this node has merged.
    elections_revision: u64,
}

/// The reports of all brokers that answered, this one included.
#[derive(Default)]
pub struct Reports {
    pub by_node: BTreeMap<BrokerId, NodeReport>,
    /// Brokers that are not fenced and did not answer.
    pub silent: Vec<i32>,
}

impl FanOut {
    pub fn new(local: Arc<LocalTraffic>, connector: Connector) -> FanOut {
        FanOut { local, connector, peers: Mutex::default() }
    }

    /// Asks all brokers side by side.
    pub async fn ask_all(&self, request: NodeReportRequest) -> Reports {
        let (image, me) = (self.local.quorum.image(), self.local.node);
        let asked = image.brokers.iter().filter(|(id, broker)| **id == me || !broker.fenced);
        let asked: Vec<BrokerId> = asked.map(|(id, _)| *id).collect();
        let answers = asked.into_iter().map(|broker| {
            let request = request.clone();
            async move {
                if broker == me {
                    (broker, self.local.clone().report(request).await)
                } else {
                    (broker, self.ask(broker, request, ASK_TIMEOUT).await)
                }
            }
        });
        let mut reports = Reports::default();
        for (broker, answer) in join_all(answers).await {
            match answer {
                Ok(report) => drop(reports.by_node.insert(broker, report)),
                Err(_) => reports.silent.push(broker.0),
            }
        }
        reports
    }

    /// Asks another broker. If the request has `history`, this node's positions are filled in, and the samples and
    /// elections of the response are merged into this node's.
    pub async fn ask(
        &self,
        broker: BrokerId,
        mut request: NodeReportRequest,
        timeout: Duration,
    ) -> Result<NodeReport, Status> {
        let (channel, elections_revision) = self.connection(broker)?;
        let wait = request.history.as_ref().map(|history| history.wait);
        let known = || self.local.read_history(History::positions);
        request.history = wait.map(|wait| HistoryRequest { known: known(), elections_revision, wait });
        let mut client = TrafficClient::new(channel).max_decoding_message_size(REPORT_BYTES_MAX);
        let answer = tokio::time::timeout(timeout, client.describe_node(request)).await;
        let mut answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer"))).map(|r| r.into_inner());
        if let Ok(report) = &mut answer {
            self.local.add_series(std::mem::take(&mut report.series));
            self.local.add_elections(std::mem::take(&mut report.elections));
        }
        if let Some(peer) = self.peers.lock().get_mut(&broker) {
            peer.failing_since = answer.is_err().then(|| peer.failing_since.unwrap_or_else(clock::now));
            if let (Ok(report), Some(_)) = (&answer, wait) {
                peer.elections_revision = report.elections_revision;
            }
        }
        answer
    }

    fn connection(&self, broker: BrokerId) -> Result<(Channel, u64), Status> {
        let (image, now) = (self.local.quorum.image(), clock::now());
        let unknown = || Status::unavailable("the broker has no admin address");
        let registered = image.brokers.get(&broker).ok_or_else(unknown)?;
        // A node of an older release would write each of these calls into its audit log.
        if registered.registration.release() < Some((0, 3)) {
            return Err(Status::unimplemented("the broker is not upgraded yet"));
        }
        let mut peers = self.peers.lock();
        let works = |peer: &&Peer| {
            peer.epoch == registered.epoch
                && peer.failing_since.is_none_or(|since| now.saturating_duration_since(since) < FAILING_MAX)
        };
        if let Some(peer) = peers.get(&broker).filter(works) {
            return Ok((peer.channel.clone(), peer.elections_revision));
        }
        let channel = peers::channel(&self.connector, &image, broker).ok_or_else(unknown)?;
        peers.retain(|id, _| image.brokers.contains_key(id));
        let epoch = registered.epoch;
        peers.insert(broker, Peer { epoch, channel: channel.clone(), failing_since: None, elections_revision: 0 });
        Ok((channel, 0))
    }
}
