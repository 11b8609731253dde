//! The methods of the `Tier` service.

use super::cluster::TierCluster;
use super::{copies, disable, repair, status, takeover, verify};
use crate::backup::{restore, sync, topic_restore};
use crate::context::errors::Reply;
use crate::context::parts::AdminParts;
use crate::context::progress::{self, ProgressStream};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_proto::admin::tier_server::Tier;
use highwater_proto::admin::*;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};

/// Syncs, checks and restores that run on one node at a time. Each holds objects in memory.
const LONG_CALLS_MAX: usize = 4;

#[derive(Clone)]
pub(crate) struct TierService {
    cluster: TierCluster,
    long_calls: Arc<Semaphore>,
}

impl TierService {
    pub(crate) fn new(parts: Arc<AdminParts>) -> TierService {
        TierService { cluster: TierCluster::new(parts), long_calls: Arc::new(Semaphore::new(LONG_CALLS_MAX)) }
    }

    fn admit(&self) -> Result<(TierCluster, OwnedSemaphorePermit), Status> {
        let busy = |_| {
            Status::resource_exhausted(format!("this node runs {LONG_CALLS_MAX} such commands already; wait for one"))
        };
        Ok((self.cluster.clone(), self.long_calls.clone().try_acquire_owned().map_err(busy)?))
    }
}

async fn holding<T>(_permit: OwnedSemaphorePermit, work: impl Future<Output = T>) -> T {
    work.await
}

fn visible_part(acls: &CallerAcls, mut node: TierNode) -> Response<TierNode> {
    node.partitions.retain(|partition| acls.sees_topic(&partition.topic));
    Response::new(node)
}

impl Tier for TierService {
    type SyncStream = ProgressStream<SyncTierResponse>;
    type VerifyStream = ProgressStream<VerifyTierResponse>;
    type TakeBucketStream = ProgressStream<TakeBucketResponse>;
    type RepairStream = ProgressStream<RepairTierResponse>;
    type DisableStream = ProgressStream<DisableTierResponse>;
    type RestoreStream = ProgressStream<RestoreResponse>;

    async fn describe(&self, request: Request<DescribeTierRequest>) -> Reply<DescribeTierResponse> {
        let (acls, DescribeTierRequest { topic, with_disks }) = (CallerAcls::of(&request), request.into_inner());
        let mut described = status::describe(&self.cluster, &topic).await?;
        described.partitions.retain(|partition| acls.sees_topic(&partition.topic));
        if with_disks {
            described.disks = status::disks(&self.cluster, &topic).await?;
        }
        Ok(Response::new(described))
    }

    async fn sync(&self, _request: Request<SyncTierRequest>) -> Reply<Self::SyncStream> {
        let (cluster, permit) = self.admit()?;
        Ok(progress::start(|progress| holding(permit, sync::run(cluster, progress))))
    }

    async fn verify(&self, request: Request<VerifyTierRequest>) -> Reply<Self::VerifyStream> {
        let (cluster, permit) = self.admit()?;
        Ok(progress::start(|progress| holding(permit, verify::run(cluster, request.into_inner(), progress))))
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Reply<Self::RestoreStream> {
        let (cluster, permit) = self.admit()?;
        let request = request.into_inner();
        if request.topic.is_empty() {
            return Ok(progress::start(|progress| holding(permit, restore::run(cluster, request, progress))));
        }
        Ok(progress::start(|progress| holding(permit, topic_restore::run(cluster, request, progress))))
    }

    async fn take_bucket(&self, request: Request<TakeBucketRequest>) -> Reply<Self::TakeBucketStream> {
        let (cluster, permit) = self.admit()?;
        Ok(progress::start(|_| holding(permit, takeover::run(cluster, request.into_inner()))))
    }

    async fn claim(&self, _request: Request<ClaimBucketRequest>) -> Reply<ClaimBucketResponse> {
        let (cluster, _permit) = self.admit()?;
        Ok(Response::new(ClaimBucketResponse { url: takeover::run(cluster, TakeBucketRequest::default()).await?.url }))
    }

    async fn repair(&self, request: Request<RepairTierRequest>) -> Reply<Self::RepairStream> {
        let (cluster, permit) = self.admit()?;
        Ok(progress::start(|progress| holding(permit, repair::all::run(cluster, request.into_inner(), progress))))
    }

    async fn disable(&self, request: Request<DisableTierRequest>) -> Reply<Self::DisableStream> {
        let (cluster, permit) = self.admit()?;
        Ok(progress::start(|progress| holding(permit, disable::run(cluster, request.into_inner(), progress))))
    }

    async fn repair_partition(&self, request: Request<RepairPartitionRequest>) -> Reply<RepairTierResponse> {
        let (cluster, _permit) = self.admit()?;
        repair::leader::run(cluster, request.into_inner()).await.map(Response::new)
    }

    async fn describe_copies(&self, request: Request<DescribeCopiesRequest>) -> Reply<DescribeCopiesResponse> {
        copies::describe(&self.cluster, request.into_inner()).await.map(Response::new)
    }

    async fn upload_copy(&self, request: Request<UploadCopyRequest>) -> Reply<UploadedCopy> {
        let (cluster, _permit) = self.admit()?;
        copies::upload(&cluster, request.into_inner()).await.map(Response::new)
    }

    async fn describe_node(&self, request: Request<DescribeTierRequest>) -> Reply<TierNode> {
        let acls = CallerAcls::of(&request);
        Ok(visible_part(&acls, self.cluster.local.describe(request.into_inner().topic).await?))
    }

    async fn upload(&self, request: Request<UploadRequest>) -> Reply<TierNode> {
        let acls = CallerAcls::of(&request);
        Ok(visible_part(&acls, self.cluster.local.upload(request.into_inner().targets).await?))
    }

    async fn write_checkpoint(&self, _request: Request<WriteCheckpointRequest>) -> Reply<TierCheckpoint> {
        self.cluster.local.write_checkpoint().await.map(Response::new)
    }

    async fn restore_offsets(&self, request: Request<RestoreOffsetsRequest>) -> Reply<RestoreOffsetsResponse> {
        restore::offsets::commit_here(&self.cluster, request.into_inner()).await.map(Response::new)
    }
}
