//! Serves the gRPC service `highwater.cluster.v1.Recovery`.

use super::recoverer::{MESSAGE_BYTES_MAX, Recoverer};
use futures::StreamExt;
use futures::stream::BoxStream;
use highwater_proto::admin::RecoverRequest;
use highwater_proto::cluster::recovery_server::{self, RecoveryServer};
use highwater_proto::cluster::*;
use prost::Message;
use tonic::{Request, Response, Status};

const PIECE_BYTES: usize = 1 << 20;

pub(crate) struct RecoveryService(Recoverer);

impl RecoveryService {
    pub(crate) fn server(recoverer: Recoverer) -> RecoveryServer<RecoveryService> {
        RecoveryServer::new(RecoveryService(recoverer)).max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn check(&self, cluster_id: &str) -> Result<(), Status> {
        match !cluster_id.is_empty() && cluster_id == self.0.greeting().cluster_id {
            true => Ok(()),
            false => Err(Status::unavailable("the node has no metadata of this cluster")),
        }
    }
}

impl recovery_server::Recovery for RecoveryService {
    async fn greet(&self, request: Request<GreetRequest>) -> Result<Response<Greeting>, Status> {
        let GreetRequest { caller, missed_voter } = request.into_inner();
        self.0.hear(&caller.unwrap_or_default(), missed_voter == Some(self.0.node.me.node.0));
        Ok(Response::new(self.0.greeting()))
    }

    async fn examine(&self, request: Request<ExamineRequest>) -> Result<Response<Examination>, Status> {
        self.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.0.examine(request.get_ref().with_replicas).await?))
    }

    async fn lead(&self, request: Request<LeadRequest>) -> Result<Response<LeadAnswer>, Status> {
        self.check(&request.get_ref().cluster_id)?;
        let request = RecoverRequest::decode(&request.get_ref().request[..]);
        let report = self.0.serve(request.map_err(|error| Status::invalid_argument(error.to_string()))?, false).await?;
        Ok(Response::new(LeadAnswer { report: report.encode_to_vec() }))
    }

    async fn freeze(&self, request: Request<Order>) -> Result<Response<FreezeAnswer>, Status> {
        self.check(&request.get_ref().cluster_id)?;
        self.0.accept(request.into_inner()).await?;
        Ok(Response::new(FreezeAnswer {}))
    }

    type ReadSnapshotStream = BoxStream<'static, Result<SnapshotPiece, Status>>;

    async fn read_snapshot(
        &self,
        request: Request<ReadSnapshotRequest>,
    ) -> Result<Response<Self::ReadSnapshotStream>, Status> {
        self.check(&request.get_ref().cluster_id)?;
        let file =
            self.0.node.quorum.snapshot_file().await?.ok_or_else(|| Status::not_found("the node has no snapshot"))?;
        let length = file.len();
        let piece = move |at: usize| Ok(SnapshotPiece { data: file[at..file.len().min(at + PIECE_BYTES)].to_vec() });
        Ok(Response::new(futures::stream::iter((0..length).step_by(PIECE_BYTES).map(piece)).boxed()))
    }
}
