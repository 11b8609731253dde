//! The `Brokers` service: drains brokers and removes them from the cluster.

use super::can_stop::StopCheck;
use highwater_admin_context::{errors, intents, log_folders};
use highwater_ids::BrokerId;
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError};
use highwater_metadata::quorum::Quorum;
use highwater_platform::process;
use highwater_proto::admin::brokers_server::Brokers;
use highwater_proto::admin::{
    BrokerSummary, ListBrokersRequest, ListBrokersResponse, ListLogFoldersRequest, ListLogFoldersResponse, Liveness,
    MoveAwayRequest, MoveAwayResponse, SetDrainingRequest, SetDrainingResponse, StopBrokerRequest, StopBrokerResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use highwater_proto::admin::{CanStopRequest, CanStopResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct BrokersService {
    pub node: BrokerId,
    pub folders: FolderSet,
    pub quorum: Quorum,
    pub controller: Arc<dyn ControllerChannel>,
    pub stop_check: StopCheck,
}

impl Brokers for BrokersService {
    async fn list(&self, _request: Request<ListBrokersRequest>) -> Result<Response<ListBrokersResponse>, Status> {
        let mut brokers = summaries(&self.quorum.image());
        // Without a quorum no broker is fenced or unfenced, so the image does not tell which of them run.
        if self.quorum.stale_ms().is_some() {
            brokers.iter_mut().for_each(|broker| broker.set_liveness(Liveness::Unspecified));
        }
        Ok(Response::new(ListBrokersResponse { brokers }))
    }

    async fn list_log_folders(
        &self,
        _request: Request<ListLogFoldersRequest>,
    ) -> Result<Response<ListLogFoldersResponse>, Status> {
        Ok(Response::new(ListLogFoldersResponse { node: self.node.0, folders: log_folders::describe(&self.folders) }))
    }

    async fn set_draining(
        &self,
        request: Request<SetDrainingRequest>,
    ) -> Result<Response<SetDrainingResponse>, Status> {
        let SetDrainingRequest { broker, draining } = request.into_inner();
        let refusals = self.submit(Intent::SetDraining { broker: BrokerId(broker), draining }).await?;
        refusals.first().map_or(Ok(Response::new(SetDrainingResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn move_away(&self, request: Request<MoveAwayRequest>) -> Result<Response<MoveAwayResponse>, Status> {
        let broker = BrokerId(request.into_inner().broker);
        let refusals = self.submit(Intent::MoveAway { broker }).await?;
        // A partition that changed meanwhile is skipped. Its move begins when the client sends the request again.
        let stale =
            |error: &&IntentError| matches!(error, IntentError::Metadata(MetadataError::StalePartitionEpoch { .. }));
        let refused = refusals.iter().find(|error| !stale(error));
        refused.map_or(Ok(Response::new(MoveAwayResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn unregister(
        &self,
        request: Request<UnregisterBrokerRequest>,
    ) -> Result<Response<UnregisterBrokerResponse>, Status> {
        let UnregisterBrokerRequest { broker, force } = request.into_inner();
        let refusals = self.submit(Intent::UnregisterBroker { broker: BrokerId(broker), force }).await?;
        refusals.first().map_or(Ok(Response::new(UnregisterBrokerResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn can_stop(&self, request: Request<CanStopRequest>) -> Result<Response<CanStopResponse>, Status> {
        let CanStopRequest { node, allow_downtime } = request.into_inner();
        self.stop_check.decide().await?.response(node, allow_downtime).map(Response::new)
    }

    async fn stop(&self, request: Request<StopBrokerRequest>) -> Result<Response<StopBrokerResponse>, Status> {
        let broker = BrokerId(request.into_inner().broker);
        if broker != self.node {
            return Err(Status::not_found(format!("this is node {}; send the call to broker {broker}", self.node)));
        }
        let verdict = self.stop_check.decide().await?.response(broker.0, false)?;
        let image = self.quorum.image();
        if !image.is_draining(broker) || image.partitions_on(broker).next().is_some() {
            return Err(Status::failed_precondition(format!(
                "broker {broker} is not drained and empty; `highwater broker remove {broker}` empties it"
            )));
        }
        if !verdict.can_stop {
            let reasons = verdict.reasons.join("; ");
            return Err(Status::failed_precondition(format!("broker {broker} cannot stop: {reasons}")));
        }
        logging::info!("an operator removes this broker, which is empty; the node stops");
        process::request_stop();
        Ok(Response::new(StopBrokerResponse {}))
    }
}

impl BrokersService {
    /// Submits an intent and returns the refusals.
    async fn submit(&self, intent: Intent) -> Result<Vec<IntentError>, Status> {
        match intents::submit(&*self.controller, intent).await? {
            IntentAnswer::Done => Ok(Vec::new()),
            IntentAnswer::Results(results) => Ok(results.into_iter().filter_map(Result::err).collect()),
            IntentAnswer::Topics(_)
            | IntentAnswer::Isr(_)
            | IntentAnswer::ProducerIds { .. }
            | IntentAnswer::Quorum(_)
            | IntentAnswer::Voters(_)
            | IntentAnswer::Balance(_)
            | IntentAnswer::Barrier(_) => Err(errors::of_mismatch()),
        }
    }
}

pub(super) fn liveness(broker: &Broker) -> Liveness {
    if broker.fenced {
        Liveness::Fenced
    } else if broker.shutting_down {
        Liveness::ShuttingDown
    } else {
        Liveness::Alive
    }
}

fn summaries(image: &Image) -> Vec<BrokerSummary> {
    let summary = |(id, broker): (&BrokerId, &Broker)| {
        let mut row = BrokerSummary {
            id: id.0,
            liveness: liveness(broker).into(),
            draining: broker.draining,
            rack: broker.registration.rack.clone(),
            ..BrokerSummary::default()
        };
        for partition in image.partitions_on(*id).filter_map(|place| image.partition(place)) {
            row.replicas += 1;
            row.leaders += i32::from(partition.leader == Some(*id));
            row.arriving += i32::from(partition.adding().contains(id));
            row.leaving += i32::from(partition.removing().contains(id));
        }
        row
    };
    image.brokers.iter().map(summary).collect()
}
