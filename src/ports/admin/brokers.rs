//! The `Brokers` service: drains brokers and removes them from the cluster.

use super::stop_check::StopCheck;
use crate::context::errors::{self, Reply};
use crate::context::log_folders;
use crate::context::parts::AdminParts;
use highwater_ids::BrokerId;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError};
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
pub(crate) struct BrokersService {
    pub parts: Arc<AdminParts>,
    pub stop_check: StopCheck,
}

impl Brokers for BrokersService {
    async fn list(&self, _request: Request<ListBrokersRequest>) -> Reply<ListBrokersResponse> {
        let mut brokers = summaries(&self.parts.image());
        // Without a quorum no broker is fenced or unfenced, so the image does not tell which of them run.
        if self.parts.quorum.stale_ms().is_some() {
            brokers.iter_mut().for_each(|broker| broker.set_liveness(Liveness::Unspecified));
        }
        Ok(Response::new(ListBrokersResponse { brokers }))
    }

    async fn list_log_folders(&self, _request: Request<ListLogFoldersRequest>) -> Reply<ListLogFoldersResponse> {
        let folders = log_folders::describe(self.parts.local_partitions.folders());
        Ok(Response::new(ListLogFoldersResponse { node: self.parts.me().0, folders }))
    }

    async fn set_draining(&self, request: Request<SetDrainingRequest>) -> Reply<SetDrainingResponse> {
        let SetDrainingRequest { broker, draining } = request.into_inner();
        let refusals = self.submit(Intent::SetDraining { broker: BrokerId(broker), draining }).await?;
        refusals.first().map_or(Ok(Response::new(SetDrainingResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn move_away(&self, request: Request<MoveAwayRequest>) -> Reply<MoveAwayResponse> {
        let broker = BrokerId(request.into_inner().broker);
        let refusals = self.submit(Intent::MoveAway { broker }).await?;
        // A partition that changed meanwhile is skipped. Its move begins when the client sends the request again.
        let stale =
            |error: &&IntentError| matches!(error, IntentError::Metadata(MetadataError::StalePartitionEpoch { .. }));
        let refused = refusals.iter().find(|error| !stale(error));
        refused.map_or(Ok(Response::new(MoveAwayResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn unregister(&self, request: Request<UnregisterBrokerRequest>) -> Reply<UnregisterBrokerResponse> {
        let UnregisterBrokerRequest { broker, force } = request.into_inner();
        let refusals = self.submit(Intent::UnregisterBroker { broker: BrokerId(broker), force }).await?;
        refusals.first().map_or(Ok(Response::new(UnregisterBrokerResponse {})), |error| Err(errors::of_intent(error)))
    }

    async fn can_stop(&self, request: Request<CanStopRequest>) -> Reply<CanStopResponse> {
        let CanStopRequest { node, allow_downtime } = request.into_inner();
        self.stop_check.decide().await?.response(node, allow_downtime).map(Response::new)
    }

    async fn stop(&self, request: Request<StopBrokerRequest>) -> Reply<StopBrokerResponse> {
        let broker = BrokerId(request.into_inner().broker);
        if broker != self.parts.me() {
            return Err(Status::not_found(format!(
                "this is node {}; send the call to broker {broker}",
                self.parts.me()
            )));
        }
        let verdict = self.stop_check.decide().await?.response(broker.0, false)?;
        let image = self.parts.image();
        if !image.is_draining(broker) || image.partitions_on(broker).next().is_some() {
            return Err(Status::failed_precondition(format!(
                "broker {broker} is not drained and empty; `highwater broker remove {broker}` empties it"
            )));
        }
        require_can_stop(broker.0, &verdict)?;
        logging::info!("an operator removes this broker, which is empty; the node stops");
        process::request_stop();
        Ok(Response::new(StopBrokerResponse {}))
    }
}

impl BrokersService {
    /// Submits an intent and returns the refusals.
    async fn submit(&self, intent: Intent) -> Result<Vec<IntentError>, Status> {
        self.parts.proven_image().await?;
        match self.parts.submit(intent).await? {
            IntentAnswer::Done => Ok(Vec::new()),
            IntentAnswer::Results(results) => Ok(results.into_iter().filter_map(Result::err).collect()),
            _ => Err(errors::of_mismatch()),
        }
    }
}

fn require_can_stop(broker: i32, verdict: &CanStopResponse) -> Result<(), Status> {
    match verdict.can_stop {
        true => Ok(()),
        false => {
            Err(Status::failed_precondition(format!("broker {broker} cannot stop: {}", verdict.reasons.join("; "))))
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
