//! Gathers the facts of the whole cluster. It asks all nodes at the same time, and then the controller.
//!
//! A node is asked at its admin port, and at its cluster port if that fails.

use super::facts::{Examined, Facts, NodeState};
use super::local::LocalNode;
use crate::context::nodes::{CallError, CallTerms, Cause, Nodes, join_each};
use crate::context::parts::HealthFactsLookup;
use highwater_ids::BrokerId;
use highwater_metadata::command::{ElectionReason, FenceReason};
use highwater_metadata::event::Event;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::quorum::Quorum;
use highwater_metadata::raft::contacts::CUT_OFF_AFTER;
use highwater_metadata::voters::report::QuorumReport;
use highwater_platform::clock;
use highwater_proto::admin::{DescribeNodeRequest, NodeFacts};
use highwater_proto::rpc;
use highwater_telemetry::health::HealthState;
use prost::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Code;

const THOROUGH_WAIT: Duration = Duration::from_secs(3);
/// A node that is only busy must not count as silent.
const BRIEF_WAIT: Duration = Duration::from_millis(1_500);
/// The wait at the cluster port, after the admin port has used up the whole wait.
const SECOND_WAIT: Duration = Duration::from_millis(400);
/// The time in which a node that has just started may still hold the metadata of its last run.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

pub(crate) struct Gatherer {
    pub quorum: Quorum,
    pub controller: Arc<dyn ControllerChannel>,
    pub nodes: Nodes,
    pub over_cluster_port: HealthFactsLookup,
    pub local: Arc<LocalNode>,
    pub state: watch::Receiver<HealthState>,
    pub started: Instant,
}

impl Gatherer {
    pub(crate) async fn facts(&self, thorough: bool) -> Facts {
        let wait = if thorough { THOROUGH_WAIT } else { BRIEF_WAIT };
        let unsettled = self.unsettled();
        let states =
            join_each(self.nodes.all().into_iter().map(|node| (node, self.state_of(node, thorough, wait)))).await;
        // The rest comes last, because a failure that began just before the wait has shown by now.
        let report = self.report(wait).await;
        if let Some(report) = &report {
            // A node that was paused or cut off may not know of its own fence yet. The checks notice if it stays behind.
            self.quorum.await_applied(report.committed, wait).await;
        }
        Facts {
            me: self.nodes.me.0,
            now_ms: clock::wall_ms(),
            image: self.quorum.image(),
            // A controller that has just stepped down follows nobody for a moment.
            stale_ms: self.quorum.stale_ms().filter(|ms| Duration::from_millis(*ms) >= CUT_OFF_AFTER),
            is_recovering: self.quorum.pending_order().is_some(),
            members: self.quorum.status().members,
            report,
            unsettled: unsettled.or_else(|| self.unsettled()),
            failures: self.quorum.events_matching(is_failure),
            nodes: states.into_iter().collect(),
        }
    }

    fn unsettled(&self) -> Option<String> {
        let state = self.state.borrow();
        let is_new = !state.is_ready() && !self.quorum.is_frozen() && clock::now() - self.started < SETTLES_WITHIN;
        (is_new || matches!(*state, HealthState::Stopping(_))).then(|| state.to_string())
    }

    async fn report(&self, wait: Duration) -> Option<QuorumReport> {
        if self.quorum.stale_ms().is_some() {
            return None;
        }
        match timeout(wait, self.controller.submit(Intent::DescribeQuorum, wait)).await {
            Ok(Ok(IntentAnswer::Quorum(report))) => Some(report),
            _ => None,
        }
    }

    async fn state_of(&self, node: BrokerId, thorough: bool, wait: Duration) -> NodeState {
        if node == self.nodes.me {
            return match timeout(wait, self.local.clone().facts(thorough)).await {
                Ok(Some(facts)) => NodeState::Examined(Box::new(Examined { facts, ..Examined::default() })),
                _ => NodeState::Silent { reason: format!("its disks did not respond within {wait:?}") },
            };
        }
        let (request, terms) = (DescribeNodeRequest { thorough }, CallTerms::wait(wait).skip_fenced());
        let sent_ms = clock::wall_ms();
        let (reason, wait) = match self.nodes.call(node, rpc::doctor::DESCRIBE_NODE, request, terms).await {
            Ok(facts) if facts.node != node.0 => (format!("its admin address leads to node {}", facts.node), wait),
            Ok(facts) => return examined(facts, sent_ms, None),
            Err(CallError { cause: Cause::Fenced, .. }) => return NodeState::Fenced,
            Err(error) => {
                let reason = error.reason();
                (reason.message().into(), if reason.code() == Code::DeadlineExceeded { SECOND_WAIT } else { wait })
            }
        };
        let encoded = timeout(wait, (self.over_cluster_port)(node, thorough)).await.ok().flatten();
        match encoded.and_then(|bytes| NodeFacts::decode(&bytes[..]).ok()).filter(|facts| facts.node == node.0) {
            Some(facts) if facts.is_blocked => NodeState::Blocked,
            Some(facts) => examined(facts, sent_ms, Some(reason)),
            None => NodeState::Silent { reason },
        }
    }
}

fn examined(facts: NodeFacts, sent_ms: i64, admin_failure: Option<String>) -> NodeState {
    // The node read its clock at some moment of the call.
    let clock_error_ms = (clock::wall_ms() - sent_ms).abs() / 2;
    let clock_offset_ms = facts.now_ms.saturating_sub(sent_ms + clock_error_ms);
    NodeState::Examined(Box::new(Examined { facts, clock_offset_ms, clock_error_ms, admin_failure }))
}

fn is_failure(event: &Event) -> bool {
    match event {
        Event::BrokerFenced { reason, .. } => *reason != FenceReason::Shutdown,
        Event::LeaderElected { reason, .. } => *reason == ElectionReason::Unclean,
        _ => false,
    }
}
