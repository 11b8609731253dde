//! Decides whether nodes can stop, from facts that this node has just gathered.

use crate::context::errors;
use crate::context::parts::AdminParts;
use crate::doctor::examiner::Examiner;
use crate::quorum::describe;
use highwater_admin_api::can_stop::decision::{LedPartition, StopDecision};
use highwater_admin_api::can_stop::roll_call;
use highwater_ids::{RaftIndex, TopicPartition};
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
/// The probes are open to everybody, so the checks of one node write no more often than this.
const WRITE_EVERY: Duration = Duration::from_secs(5);

pub(crate) type Outcome = Result<Arc<StopDecision>, Status>;
/// The newest outcome, with the time at which its check began. Callers queue here and share the next outcome, because
/// the probes are open to everybody, and each decision visits many partitions.
type Newest = Arc<Mutex<Option<(Instant, Outcome)>>>;

/// Cheap to clone; all clones share their work.
#[derive(Clone)]
pub(crate) struct StopCheck {
    parts: Arc<AdminParts>,
    examiner: Arc<Examiner>,
    newest: Newest,
    newest_brief: Newest,
    written_at: Arc<Mutex<Option<Instant>>>,
}

impl StopCheck {
    pub(crate) fn new(parts: Arc<AdminParts>, examiner: Arc<Examiner>) -> StopCheck {
        StopCheck { parts, examiner, newest: Arc::default(), newest_brief: Arc::default(), written_at: Arc::default() }
    }

    /// Returns a decision from facts that are newer than this call. UNAVAILABLE if the node cannot get such facts.
    pub(crate) async fn decide(&self) -> Outcome {
        self.share(&self.newest, self.gather()).await
    }

    /// Returns a decision that is valid only for this node. It asks only the controller, so it overlooks bad disks, and
    /// nodes that have died in the last two seconds.
    pub(crate) async fn decide_briefly(&self) -> Outcome {
        self.share(&self.newest_brief, self.gather_briefly()).await
    }

    async fn share(&self, newest: &Newest, gathering: impl Future<Output = Outcome>) -> Outcome {
        if let Some(hint) = self.parts.quorum.disconnection_hint() {
            return Err(Status::unavailable(hint));
        }
        let asked = Instant::now();
        let mut newest = newest.lock().await;
        if let Some((_, outcome)) = newest.as_ref().filter(|(began, _)| *began > asked) {
            return outcome.clone();
        }
        let began = Instant::now();
        let outcome = gathering.await;
        *newest = Some((began, outcome.clone()));
        outcome
    }

    async fn gather_briefly(&self) -> Outcome {
        let report = self.report().await.ok_or_else(|| Status::unavailable("the controller does not respond"))?;
        let (image, me) = (self.parts.image(), self.parts.quorum.me().node);
        Ok(Arc::new(threads::blocking(|| decision(&report, &image, None, image.partitions_on(me)))))
    }

    async fn gather(&self) -> Outcome {
        let health = self.examiner.examine_anew(false).await.ok_or_else(errors::stopping)?;
        self.make_voters_write().await;
        let report = roll_call::take(|| self.report()).await?;
        if !self.parts.quorum.await_applied(RaftIndex(report.committed_index), STEP_TIMEOUT).await {
            return Err(Status::unavailable("this node's metadata is behind the controller's"));
        }
        let image = self.parts.image();
        let all = (image.topics.iter())
            .flat_map(|(id, topic)| (0..).take(topic.partitions.len()).map(|number| TopicPartition::new(*id, number)));
        Ok(Arc::new(threads::blocking(|| decision(&report, &image, Some(health), all))))
    }

    /// A voter whose disk hangs responds until it has to store an entry. The roll call then finds it silent.
    async fn make_voters_write(&self) {
        let mut written_at = self.written_at.lock().await;
        if written_at.is_none_or(|at| at.elapsed() > WRITE_EVERY) {
            let _the_roll_call_judges = self.parts.controller.submit(Intent::Barrier, STEP_TIMEOUT).await;
            *written_at = Some(Instant::now());
        }
    }

    async fn report(&self) -> Option<DescribeQuorumResponse> {
        match self.parts.controller.submit(Intent::DescribeQuorum, STEP_TIMEOUT).await {
            Ok(IntentAnswer::Quorum(report)) => Some(describe(&report)),
            _ => None,
        }
    }
}

fn decision(
    report: &DescribeQuorumResponse,
    image: &Image,
    health: Option<FindProblemsResponse>,
    partitions: impl Iterator<Item = TopicPartition>,
) -> StopDecision {
    let brokers = image.brokers.iter().map(|(id, broker)| (id.0, broker.is_active())).collect();
    let mut decision = StopDecision::new(report, &brokers);
    if let Some(health) = health {
        decision.consider_disks(health);
    }
    for id in partitions {
        let led = image.partition(id).filter(|state| state.leader.is_some());
        let Some((topic, partition)) = image.topic(id.topic).zip(led) else { continue };
        let (number, replicas) = (id.partition, partition.counted_replicas());
        let min_isr = image.effective_min_isr(&topic.name, replicas);
        decision.add(&LedPartition { topic: &topic.name, number, isr: &partition.isr, replicas, min_isr });
    }
    decision
}
