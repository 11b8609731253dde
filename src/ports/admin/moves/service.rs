//! The methods of the `Moves` service.

use super::removal::Removal;
use super::survey::Survey;
use super::topic;
use crate::brokers::BrokersService;
use crate::cluster::ClusterService;
use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::context::progress::{self, Progress, ProgressStream};
use crate::doctor::examiner::Examiner;
use crate::quorum::QuorumService;
use crate::reassignments;
use crate::tier::leaving;
use crate::tier::service::TierService;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_ids::BrokerId;
use highwater_metadata::command::MetadataError;
use highwater_metadata::intent::{Intent, IntentError, ReassignmentWish};
use highwater_platform::threads;
use highwater_proto::admin::moves_server::Moves;
use highwater_proto::admin::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Partitions in one intent.
const WISHES_MAX: usize = 10_000;

#[derive(Clone)]
pub(crate) struct MovesService {
    parts: Arc<AdminParts>,
    tier: TierService,
    removal: Arc<Removal>,
}

impl Moves for MovesService {
    type MoveTopicStream = ProgressStream<MoveTopicResponse>;

    async fn describe_topic_plan(&self, request: Request<MoveTopicRequest>) -> Reply<MovePlan> {
        Ok(Response::new(self.plan(&request.into_inner()).await?.0))
    }

    async fn move_topic(&self, request: Request<MoveTopicRequest>) -> Reply<Self::MoveTopicStream> {
        Ok(progress::start(|progress| self.clone().begin_moves(request.into_inner(), progress)))
    }

    async fn cancel(&self, request: Request<CancelMovesRequest>) -> Reply<CancelMovesResponse> {
        let CancelMovesRequest { topic, broker } = request.into_inner();
        if topic.is_some() == broker.is_some() {
            return Err(Status::invalid_argument("name either a topic or a broker"));
        }
        let image = self.parts.proven_image().await?;
        if let Some(name) = &topic {
            errors::find_topic(&image, name)?;
        }
        let mut wishes = Vec::new();
        for (_, id, partition) in reassignments::moving(&image, &ListReassignmentsRequest { topic, broker }) {
            if broker.is_none_or(|broker| partition.removing().contains(&BrokerId(broker))) {
                wishes.push(ReassignmentWish { partition: id, replicas: None });
            }
        }
        let cancelled = self.submit(&wishes).await?;
        if let Some(broker) = broker {
            self.removal.set_draining(broker, false).await?;
        }
        Ok(Response::new(CancelMovesResponse { cancelled }))
    }

    async fn describe_removal(&self, request: Request<RemovalRequest>) -> Reply<MovePlan> {
        let image = self.parts.current_image().await?;
        let (acls, mut plan) = (CallerAcls::of(&request), self.removal.plan(&image, request.get_ref().broker).await?);
        plan.moves.retain(|planned| acls.sees_topic(&planned.topic));
        Ok(Response::new(plan))
    }

    async fn begin_removal(&self, request: Request<RemovalRequest>) -> Reply<MoveAwayResponse> {
        self.removal.begin(request.into_inner().broker).await.map(|()| Response::new(MoveAwayResponse {}))
    }

    async fn stop_broker(&self, request: Request<RemovalRequest>) -> Reply<StopBrokerResponse> {
        self.removal.stop(request.into_inner().broker).await.map(Response::new)
    }

    async fn finish_removal(&self, request: Request<RemovalRequest>) -> Reply<FinishRemovalResponse> {
        let (removal, broker) = (self.removal.clone(), request.into_inner().broker);
        // The task outlives a closed browser tab, which would otherwise leave a dead voter behind.
        let finished = tokio::spawn(async move { removal.finish(broker).await }).await;
        finished.map_err(|_| errors::stopping())?.map(Response::new)
    }
}

impl MovesService {
    pub(crate) fn new(
        parts: Arc<AdminParts>,
        brokers: BrokersService,
        tier: TierService,
        examiner: Arc<Examiner>,
    ) -> Self {
        let (cluster, voters) = (ClusterService { parts: parts.clone() }, QuorumService { parts: parts.clone() });
        let removal = Arc::new(Removal { parts: parts.clone(), brokers, cluster, voters, examiner });
        MovesService { parts, tier, removal }
    }

    async fn begin_moves(
        self,
        request: MoveTopicRequest,
        progress: Progress<MoveTopicResponse>,
    ) -> Result<MoveTopicResponse, Status> {
        self.parts.proven_image().await?;
        let (plan, wishes) = self.plan(&request).await?;
        if self.parts.image().configs.is_tiered(&request.topic) {
            leaving::check(&self.tier, &request.topic, &plan.moves, &progress).await?;
        }
        self.submit(&wishes).await?;
        Ok(MoveTopicResponse { plan: Some(plan), ..Default::default() })
    }

    async fn plan(&self, request: &MoveTopicRequest) -> Result<(MovePlan, Vec<ReassignmentWish>), Status> {
        let image = self.parts.current_image().await?;
        let survey =
            Survey::take(&image, &*self.parts.replicas, &self.removal.examiner, &topic::selected(&image, request)?)
                .await;
        let (plan, wishes) = threads::blocking(|| topic::plan(&image, &survey, request))?;
        if request.plan_id.is_some_and(|seen| seen != plan.id) {
            return Err(Status::aborted("nothing was moved, because the plan has changed; check the new one"));
        }
        Ok((plan, wishes))
    }

    /// Submits all wishes, and returns how many took effect. Fails afterwards if the controller refused some.
    async fn submit(&self, wishes: &[ReassignmentWish]) -> Result<u64, Status> {
        let (mut done, mut refusals) = (0, Vec::new());
        for wishes in wishes.chunks(WISHES_MAX) {
            let intent = Intent::AlterReassignments { wishes: wishes.to_vec(), keep_replication_factor: false };
            let results = self.parts.submit_items(intent).await?;
            for (wish, result) in wishes.iter().zip(results) {
                match result {
                    Ok(()) => done += 1,
                    // The move completed just before its cancellation.
                    Err(IntentError::Metadata(MetadataError::NoReassignment)) => {}
                    Err(error) => refusals.push((wish.partition, error)),
                }
            }
        }
        let Some((id, error)) = refusals.first() else { return Ok(done) };
        let name = self.parts.image().topic(id.topic).map(|topic| topic.name.clone()).unwrap_or_default();
        Err(Status::failed_precondition(format!(
            "{done} partitions were changed, and {} refused; {name}-{}: {error}",
            refusals.len(),
            id.partition
        )))
    }
}
