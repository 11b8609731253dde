//! The `Recovery` service: the way out of a lost majority. It needs no controller.

use crate::context::errors::Reply;
use highwater_cluster::recovery::recoverer::Recoverer;
use highwater_proto::admin::{DescribeLastRecoveryRequest, RecoverRequest, RecoveryReport, recovery_server};
use tonic::{Request, Response, Status};

pub(crate) struct RecoveryService(pub Recoverer);

impl recovery_server::Recovery for RecoveryService {
    async fn recover(&self, request: Request<RecoverRequest>) -> Reply<RecoveryReport> {
        self.0.recover(request.into_inner()).await.map(Response::new)
    }

    async fn describe_last(&self, _: Request<DescribeLastRecoveryRequest>) -> Reply<RecoveryReport> {
        let never = || Status::not_found("this node knows of no recovery from a lost majority");
        self.0.describe_last().map(Response::new).ok_or_else(never)
    }
}
