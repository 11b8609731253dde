//! Asks the brokers for their reports, and merges their history into this node's.

use super::history::History;
use super::local::LocalTraffic;
use crate::context::nodes::{BRIEF_WAIT, CallError, CallTerms, Cause, Nodes, join_each};
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_proto::admin::{HistoryRequest, NodeReport, NodeReportRequest};
use highwater_proto::rpc;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct FanOut {
    pub local: Arc<LocalTraffic>,
    nodes: Nodes,
    /// The revision of each broker's elections that this node has merged. Bound: the registered brokers.
    elections_revisions: Mutex<BTreeMap<BrokerId, (BrokerEpoch, u64)>>,
}

/// The reports of all brokers that answered, this one included.
#[derive(Default)]
pub(crate) struct Reports {
    pub by_node: BTreeMap<BrokerId, NodeReport>,
    /// Brokers that are not fenced and did not answer.
    pub silent: Vec<i32>,
}

impl FanOut {
    pub(crate) fn new(local: Arc<LocalTraffic>, nodes: Nodes) -> FanOut {
        FanOut { local, nodes, elections_revisions: Mutex::default() }
    }

    /// Asks all brokers side by side.
    pub(crate) async fn ask_all(&self, request: NodeReportRequest) -> Reports {
        let (image, me) = (self.local.quorum.image(), self.local.node);
        let report_of = |broker, request| async move {
            match broker == me {
                true => self.local.clone().report(request).await.ok(),
                false => self.ask(broker, request, BRIEF_WAIT).await.ok(),
            }
        };
        let asked = image.brokers.iter().filter(|(id, broker)| **id == me || !broker.fenced);
        let mut reports = Reports::default();
        for (broker, report) in join_each(asked.map(|(id, _)| (*id, report_of(*id, request.clone())))).await {
            match report {
                Some(report) => drop(reports.by_node.insert(broker, report)),
                None => reports.silent.push(broker.0),
            }
        }
        reports
    }

    /// Asks another broker. If the request has `history`, this node's positions are filled in, and the samples and
    /// elections of the response are merged into this node's.
    pub(crate) async fn ask(
        &self,
        node: BrokerId,
        mut request: NodeReportRequest,
        wait: Duration,
    ) -> Result<NodeReport, CallError> {
        let image = self.local.quorum.image();
        let epoch = image.brokers.get(&node).ok_or(CallError { node, cause: Cause::Fenced })?.epoch;
        let merged = self.elections_revisions.lock().get(&node).copied().filter(|(of_epoch, _)| *of_epoch == epoch);
        let (has_history, elections_revision) = (request.history.is_some(), merged.map_or(0, |(_, revision)| revision));
        let known = || self.local.read_history(History::positions);
        request.history =
            request.history.map(|history| HistoryRequest { known: known(), elections_revision, ..history });
        let terms = CallTerms::wait(wait).large_response();
        let mut report = self.nodes.call(node, rpc::traffic::DESCRIBE_NODE, request, terms).await?;
        self.local.add_series(std::mem::take(&mut report.series));
        self.local.add_elections(std::mem::take(&mut report.elections));
        if has_history {
            let mut revisions = self.elections_revisions.lock();
            revisions.retain(|broker, _| image.brokers.contains_key(broker));
            revisions.insert(node, (epoch, report.elections_revision));
        }
        Ok(report)
    }
}
