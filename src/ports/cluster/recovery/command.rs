//! Serves the operator's command: shows the plan, begins the recovery, and tells how far it is.

use super::recoverer::Recoverer;
use super::report;
use highwater_controller::recovery::plan::{self, Plan, PlanFacts};
use highwater_controller::recovery::roster::{self, Roster, RosterRefusal};
use highwater_metadata::levels::Level;
use highwater_metadata::raft::contacts::CUT_OFF_AFTER;
use highwater_platform::{clock, random, threads};
use highwater_proto::admin::{RecoverRequest, RecoveryReport};
use highwater_proto::cluster::{LeadRequest, Order};
use highwater_text::words::named;
use highwater_text::{amounts, times};
use highwater_wire::grpc_error;
use prost::Message;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::{Code, Status};

/// The pause between two surveys while a survivor has not noticed the loss yet.
const SURVEY_PAUSE: Duration = Duration::from_millis(200);

impl Recoverer {
    /// Serves `Recovery/Recover` of the admin API.
    pub async fn recover(&self, request: RecoverRequest) -> Result<RecoveryReport, Status> {
        self.serve(request, true).await
    }

    /// Returns the recovery under way, or else the last one.
    pub fn describe_last(&self) -> Option<RecoveryReport> {
        let me = self.greeting();
        let image = self.node.quorum.image();
        me.pending.map(|order| report::running(&order, me.step)).or_else(|| report::last(&image, false))
    }

    pub(super) async fn serve(&self, request: RecoverRequest, may_forward: bool) -> Result<RecoveryReport, Status> {
        let lost = BTreeSet::from_iter(request.lost.iter().copied());
        if let Some(known) = self.progress(&request.token, &lost) {
            return Ok(known);
        }
        let roster = self.roster(&lost, !request.token.is_empty()).await?;
        if roster.source.directory_id != self.node.me.directory.to_string() {
            return match may_forward {
                true => self.forward(&roster, request).await,
                false => Err(Status::unavailable("the survivors disagree on whose metadata is the newest")),
            };
        }
        let facts = self.plan_facts(roster.clone()).await?;
        self.check_checkpoints(&facts)?;
        let (checkpoint, lineage) = (facts.bucket.newest_number(), facts.image.lineage());
        let level = (facts.level > Level::OLDEST).then_some(facts.level.0.into());
        let Plan { recovery, .. } = make_plan(facts).await?;
        if request.token.is_empty() {
            return Ok(report::planned(&recovery));
        }
        if request.token != recovery.token {
            // The same command may have begun meanwhile, and its order is part of the new plan.
            let stale = "the cluster has changed since this plan was made, or the token is wrong; look at the new plan";
            return self.progress(&request.token, &lost).ok_or_else(|| Status::aborted(stale));
        }
        let order = Order {
            cluster_id: lineage.cluster.to_string(),
            lineage: lineage.to_string(),
            id: random::uuid().to_string(),
            token: recovery.token,
            source: Some(roster.source),
            survivors: roster.survivors,
            lost: lost.iter().copied().collect(),
            replaces: roster.pending.into_iter().collect(),
            checkpoint,
            level,
        };
        let accepted = self.accept(order).await;
        self.progress(&request.token, &lost).ok_or_else(|| match accepted {
            Err(status) if status.code() == Code::Unavailable => status,
            Err(status) => Status::aborted(format!("the recovery has not begun on this node: {}", status.message())),
            Ok(()) => Status::unavailable("the recovery has just been replaced or given up"),
        })
    }

    /// Returns the state of the recovery that the request means, if it has begun.
    fn progress(&self, token: &str, lost: &BTreeSet<i32>) -> Option<RecoveryReport> {
        let (me, image) = (self.greeting(), self.node.quorum.image());
        let is_meant = |order: &Order| order.token == token || (token.is_empty() && order.lost.iter().eq(lost));
        let is_last = image.last_recovery().is_some_and(|recovery| recovery.token == token);
        let running = me.pending.filter(is_meant).map(|order| report::running(&order, me.step));
        running.or_else(|| is_last.then(|| report::last(&image, true)).flatten())
    }

    /// A survivor notices the loss of its quorum only after some seconds, so this waits for that. A surviving
    /// controller notices it first, and its followers as much later again.
    async fn roster(&self, lost: &BTreeSet<i32>, is_confirmed: bool) -> Result<Roster, Status> {
        let deadline = clock::now() + CUT_OFF_AFTER * 3;
        loop {
            let responses = self.ask_members().await?;
            match roster::decide(&self.greeting(), &responses, lost) {
                Ok(roster) => return Ok(roster),
                Err(RosterRefusal::HasQuorum(_)) if clock::now() < deadline => tokio::time::sleep(SURVEY_PAUSE).await,
                Err(refusal @ (RosterRefusal::NoMetadata | RosterRefusal::OtherHistory(_))) => {
                    return Err(Status::unavailable(refusal.to_string()));
                }
                // The source restarts before it tells the other survivors.
                Err(RosterRefusal::NotNamed { missing, .. }) if is_confirmed => {
                    let silent = named("node", &missing);
                    return Err(Status::unavailable(format!("waiting for {silent}, which --lost does not name")));
                }
                Err(refusal) => return Err(Status::failed_precondition(self.explained(&refusal))),
            }
        }
    }

    fn explained(&self, refusal: &RosterRefusal) -> String {
        match (refusal, self.node.quorum.image().last_recovery()) {
            (RosterRefusal::MajorityResponds(_), Some(last)) => {
                format!(
                    "{refusal}. `highwater cluster recover --last` shows the recovery of {}",
                    times::shown(last.at_ms)
                )
            }
            _ => refusal.to_string(),
        }
    }

    async fn forward(&self, roster: &Roster, request: RecoverRequest) -> Result<RecoveryReport, Status> {
        let source = &roster.source;
        let request = LeadRequest { cluster_id: self.greeting().cluster_id, request: request.encode_to_vec() };
        match self.client(&source.address)?.lead(request).await {
            Ok(answer) => RecoveryReport::decode(&answer.get_ref().report[..])
                .map_err(|error| Status::internal(error.to_string())),
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::Aborted) => {
                Err(Status::new(status.code(), status.message()))
            }
            Err(status) => {
                self.forget(&source.address);
                Err(Status::unavailable(format!(
                    "node {} has the newest metadata: {}",
                    source.node_id,
                    grpc_error::reason(&status)
                )))
            }
        }
    }

    /// Refuses while the lost nodes seem to run. The times of two clocks can only delay a recovery here.
    fn check_checkpoints(&self, facts: &PlanFacts) -> Result<(), Status> {
        let interval =
            self.replicas.bucket.get().and_then(Option::as_ref).map(|bucket| bucket.config().checkpoint_interval);
        let Some((at_ms, interval)) = facts.bucket.unseen_at_ms().zip(interval) else { return Ok(()) };
        let (age, quiet) = (Duration::from_millis(clock::wall_ms().abs_diff(at_ms)), interval * 2);
        match quiet.checked_sub(age) {
            Some(left) => Err(Status::failed_precondition(format!(
                "a controller has written a checkpoint to the bucket at {}, after the last contact, so the other nodes \
                 may still run. Make sure that they are gone, and try again in {}",
                times::shown(at_ms),
                amounts::duration((left.as_secs() + 1) * 1_000)
            ))),
            None => Ok(()),
        }
    }
}

/// Plans on a thread that may block, because the calling one may also run Raft.
pub(super) async fn make_plan(facts: PlanFacts) -> Result<Plan, Status> {
    threads::spawn_blocking(move || plan::make(facts)).await.map_err(|_| Status::unavailable("the node is stopping"))
}
