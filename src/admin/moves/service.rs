//! The methods of the `Moves` service.

use super::removal::Removal;
use super::survey::Survey;
use super::topic;
use crate::brokers::BrokersService;
use crate::cluster::ClusterService;
use crate::quorum::QuorumService;
use crate::reassignments;
use highwater_admin_context::nodes::Nodes;
use highwater_admin_context::parts::AdminParts;
use highwater_admin_context::progress::{self, Progress, ProgressStream};
use highwater_admin_context::{errors, intents};
use highwater_backup::leaving;
use highwater_backup::service::TierService;
use highwater_controller::replica_states::ReplicaStates;
use highwater_doctor::examiner::Examiner;
use highwater_ids::BrokerId;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, ReassignmentWish};
use highwater_metadata::quorum::Quorum;
use highwater_platform::threads;
use highwater_proto::admin::moves_server::Moves;
use highwater_proto::admin::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Partitions in one intent.
const WISHES_MAX: usize = 10_000;

#[derive(Clone)]
pub struct MovesService {
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    replicas: Arc<dyn ReplicaStates>,
    tier: TierService,
    removal: Arc<Removal>,
}

impl Moves for MovesService {
    type MoveTopicStream = ProgressStream<MoveTopicResponse>;

    async fn describe_topic_plan(&self, request: Request<MoveTopicRequest>) -> Result<Response<MovePlan>, Status> {
        Ok(Response::new(self.plan(&request.into_inner()).await?.0))
    }

    async fn move_topic(&self, request: Request<MoveTopicRequest>) -> Result<Response<Self::MoveTopicStream>, Status> {
        Ok(progress::start(|progress| self.clone().begin_moves(request.into_inner(), progress)))
    }

    async fn cancel(&self, request: Request<CancelMovesRequest>) -> Result<Response<CancelMovesResponse>, Status> {
        let CancelMovesRequest { topic, broker } = request.into_inner();
        if topic.is_some() == broker.is_some() {
            return Err(Status::invalid_argument("name either a topic or a broker"));
        }
        let image = self.current_image().await?;
        if let Some(name) = &topic {
            image.topic_by_name(name).ok_or_else(|| errors::no_topic(name))?;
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

    async fn describe_removal(&self, request: Request<RemovalRequest>) -> Result<Response<MovePlan>, Status> {
        let image = self.current_image().await?;
        self.removal.plan(&image, &*self.replicas, request.into_inner().broker).await.map(Response::new)
    }

    async fn begin_removal(&self, request: Request<RemovalRequest>) -> Result<Response<MoveAwayResponse>, Status> {
        self.removal.begin(request.into_inner().broker).await.map(|()| Response::new(MoveAwayResponse {}))
    }

    async fn stop_broker(&self, request: Request<RemovalRequest>) -> Result<Response<StopBrokerResponse>, Status> {
        self.removal.stop(request.into_inner().broker).await.map(Response::new)
    }

    async fn finish_removal(
        &self,
        request: Request<RemovalRequest>,
    ) -> Result<Response<FinishRemovalResponse>, Status> {
        let (removal, broker) = (self.removal.clone(), request.into_inner().broker);
        // The task outlives a closed browser tab, which would otherwise leave a dead voter behind.
        let finished = tokio::spawn(async move { removal.finish(broker).await }).await;
        finished.map_err(|_| Status::unavailable("the node is stopping"))?.map(Response::new)
    }
}

impl MovesService {
    pub fn new(
        parts: &AdminParts,
        nodes: Nodes,
        brokers: BrokersService,
        tier: TierService,
        examiner: Arc<Examiner>,
    ) -> MovesService {
        let (quorum, controller) = (parts.quorum.clone(), parts.controller.clone());
        let cluster =
            ClusterService { node: nodes.me, quorum: quorum.clone(), local_partitions: parts.local_partitions.clone() };
        let removal = Arc::new(Removal {
            brokers,
            cluster,
            voters: QuorumService { controller: controller.clone() },
            nodes,
            examiner,
        });
        MovesService { quorum, controller, replicas: parts.replicas.clone(), tier, removal }
    }

    async fn begin_moves(
        self,
        request: MoveTopicRequest,
        progress: Progress<MoveTopicResponse>,
    ) -> Result<MoveTopicResponse, Status> {
        let (plan, wishes) = self.plan(&request).await?;
        if self.quorum.image().configs.is_tiered(&request.topic) {
            leaving::check(&self.tier, &request.topic, &plan.moves, &progress).await?;
        }
        self.submit(&wishes).await?;
        Ok(MoveTopicResponse { plan: Some(plan), ..Default::default() })
    }

    async fn plan(&self, request: &MoveTopicRequest) -> Result<(MovePlan, Vec<ReassignmentWish>), Status> {
        let image = self.current_image().await?;
        let survey =
            Survey::take(&image, &*self.replicas, &self.removal.examiner, &topic::selected(&image, request)?).await;
        let (plan, wishes) = threads::blocking(|| topic::plan(&image, &survey, request))?;
        if request.plan_id.is_some_and(|seen| seen != plan.id) {
            return Err(Status::aborted("nothing was moved, because the plan has changed; check the new one"));
        }
        Ok((plan, wishes))
    }

    async fn current_image(&self) -> Result<Arc<Image>, Status> {
        intents::catch_up(&*self.controller, &self.quorum).await?;
        Ok(self.quorum.image())
    }

    /// Submits all wishes, and returns how many took effect. Fails afterwards if the controller refused some.
    async fn submit(&self, wishes: &[ReassignmentWish]) -> Result<u64, Status> {
        let (mut done, mut refusals) = (0, Vec::new());
        for wishes in wishes.chunks(WISHES_MAX) {
            let intent = Intent::AlterReassignments { wishes: wishes.to_vec(), keep_replication_factor: false };
            let IntentAnswer::Results(results) = intents::submit(&*self.controller, intent).await? else {
                return Err(errors::of_mismatch());
            };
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
        let name = self.quorum.image().topic(id.topic).map(|topic| topic.name.clone()).unwrap_or_default();
        Err(Status::failed_precondition(format!(
            "{done} partitions were changed, and {} refused; {name}-{}: {error}",
            refusals.len(),
            id.partition
        )))
    }
}
