//! Decides whether nodes can stop, from facts that this node has just gathered.

use crate::quorum::describe;
use highwater_admin_api::can_stop::decision::{LedPartition, StopDecision};
use highwater_admin_api::can_stop::roll_call;
use highwater_admin_context::errors;
use highwater_admin_context::parts::AdminParts;
use highwater_doctor::examiner::Examiner;
use highwater_ids::RaftIndex;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer};
use highwater_platform::threads;
use highwater_proto::admin::{DescribeQuorumResponse, FindProblemsResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::Status;

const STEP_TIMEOUT: Duration = Duration::from_secs(2);

type Outcome = Result<Arc<StopDecision>, Status>;

/// Cheap to clone; all clones share their work.
#[derive(Clone)]
pub(crate) struct StopCheck {
    parts: Arc<AdminParts>,
    examiner: Arc<Examiner>,
    /// The newest outcome, with the time at which its roll call began. Callers queue here and share the next outcome,
    /// because the probe is open to everybody, and each decision visits all partitions.
    newest: Arc<Mutex<Option<(Instant, Outcome)>>>,
}

impl StopCheck {
    pub(crate) fn new(parts: Arc<AdminParts>, examiner: Arc<Examiner>) -> StopCheck {
        StopCheck { parts, examiner, newest: Arc::default() }
    }

    /// Returns a decision from facts that are newer than this call. UNAVAILABLE if the node cannot get such facts.
    pub(crate) async fn decide(&self) -> Outcome {
        if let Some(hint) = self.parts.quorum.disconnection_hint() {
            return Err(Status::unavailable(hint));
        }
        let asked = Instant::now();
        let mut newest = self.newest.lock().await;
        if let Some((_, outcome)) = newest.as_ref().filter(|(began, _)| *began > asked) {
            return outcome.clone();
        }
        let began = Instant::now();
        let outcome = self.gather().await;
        *newest = Some((began, outcome.clone()));
        outcome
    }

    async fn gather(&self) -> Outcome {
        let health = self.examiner.examine_anew(false).await.ok_or_else(errors::stopping)?;
        let report = roll_call::take(|| self.report()).await?;
        if !self.parts.quorum.await_applied(RaftIndex(report.committed_index), STEP_TIMEOUT).await {
            return Err(Status::unavailable("this node's metadata is behind the controller's"));
        }
        Ok(Arc::new(threads::blocking(|| decision(&report, &self.parts.image(), health))))
    }

    async fn report(&self) -> Option<DescribeQuorumResponse> {
        match self.parts.controller.submit(Intent::DescribeQuorum, STEP_TIMEOUT).await {
            Ok(IntentAnswer::Quorum(report)) => Some(describe(&report)),
            _ => None,
        }
    }
}

fn decision(report: &DescribeQuorumResponse, image: &Image, health: FindProblemsResponse) -> StopDecision {
    let brokers = image.brokers.iter().map(|(id, broker)| (id.0, broker.is_active())).collect();
    let mut decision = StopDecision::new(report, &brokers);
    decision.consider_disks(health);
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(topic.partitions.iter()).filter(|(_, state)| state.leader.is_some()) {
            let replicas = partition.counted_replicas();
            let min_isr = image.effective_min_isr(&topic.name, replicas);
            decision.add(&LedPartition { topic: &topic.name, number, isr: &partition.isr, replicas, min_isr });
        }
    }
    decision
}
