//! The methods of the `Mirrors` service.

use super::links::{self, Links};
use super::{changes, common_ends, promotion, setup, status, takeover, verify};
use crate::context::audit_notes::RefusedItems;
use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::groups::GroupsService;
use crate::transactions::TransactionsService;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_metadata::access::acl::Operation::{self, Alter, Delete, Describe};
use highwater_proto::admin::mirrors_server::Mirrors;
use highwater_proto::admin::{
    ChangeMirrorRequest, ChangeMirrorResponse, CopyMirrorOffsetsRequest, CopyMirrorOffsetsResponse,
    CreateMirrorRequest, DeleteMirrorRequest, DescribeMirrorsRequest, DescribeMirrorsResponse,
    FindMirrorCommonEndsRequest, FindMirrorCommonEndsResponse, FindMirrorDifferencesRequest,
    FindMirrorDifferencesResponse, MirrorReport, MirrorSeverity, PromoteMirrorRequest, ReverseMirrorRequest,
    VerifyMirrorMetadataRequest, VerifyMirrorMetadataResponse,
};
use highwater_security::acl::resource::Resource;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

const COMPARISONS_MAX: usize = 4;
/// Promotions and failovers that one node runs at a time. They outlive their calls.
const TAKEOVERS_MAX: usize = 16;

pub(crate) struct MirrorsService {
    links: Links,
    comparisons: Semaphore,
    metadata_comparisons: Semaphore,
    takeovers: Arc<Semaphore>,
}

impl Mirrors for MirrorsService {
    async fn check(&self, request: Request<CreateMirrorRequest>) -> Reply<MirrorReport> {
        setup::check(&self.links, request.into_inner(), false).await.map(Response::new)
    }

    async fn create(&self, request: Request<CreateMirrorRequest>) -> Reply<MirrorReport> {
        setup::check(&self.links, request.into_inner(), true).await.map(report_response)
    }

    async fn describe(&self, request: Request<DescribeMirrorsRequest>) -> Reply<DescribeMirrorsResponse> {
        let acls = CallerAcls::of(&request);
        Ok(visible_part(&acls, status::of_cluster(&self.links, request.into_inner()).await?))
    }

    async fn find_differences(
        &self,
        request: Request<FindMirrorDifferencesRequest>,
    ) -> Reply<FindMirrorDifferencesResponse> {
        verify::records::step(&self.links, &self.comparisons, request.into_inner()).await.map(Response::new)
    }

    async fn verify_metadata(
        &self,
        request: Request<VerifyMirrorMetadataRequest>,
    ) -> Reply<VerifyMirrorMetadataResponse> {
        self.permit(CallerAcls::of(&request), Describe, &request.get_ref().name, &request.get_ref().topics).await?;
        let _turn = self.metadata_comparisons.acquire().await;
        verify::metadata::compare(&self.links, request.into_inner()).await.map(Response::new)
    }

    async fn pause(&self, request: Request<ChangeMirrorRequest>) -> Reply<ChangeMirrorResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        changes::pause(&self.links, request.into_inner()).await.map(Response::new)
    }

    async fn resume(&self, request: Request<ChangeMirrorRequest>) -> Reply<ChangeMirrorResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        changes::resume(&self.links, request.into_inner()).await.map(Response::new)
    }

    async fn promote(&self, request: Request<PromoteMirrorRequest>) -> Reply<ChangeMirrorResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        self.run_to_end(takeover::promote(self.links.clone(), request.into_inner())).await
    }

    async fn failover(&self, request: Request<ChangeMirrorRequest>) -> Reply<ChangeMirrorResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        self.run_to_end(takeover::fail_over(self.links.clone(), request.into_inner())).await
    }

    async fn reverse(&self, request: Request<ReverseMirrorRequest>) -> Reply<MirrorReport> {
        let (acls, ReverseMirrorRequest { topics, cut_tail, cut_head, .. }) =
            (CallerAcls::of(&request), request.get_ref());
        // Without names, only the other cluster knows which topics are meant.
        let names =
            if topics.is_empty() { self.links.image().topic_ids.keys().cloned().collect() } else { topics.clone() };
        require_all(&acls, Alter, &names)?;
        if *cut_tail || *cut_head {
            require_all(&acls, Delete, &names)?;
        }
        setup::reverse(&self.links, &self.comparisons, request.into_inner()).await.map(report_response)
    }

    async fn delete(&self, request: Request<DeleteMirrorRequest>) -> Reply<ChangeMirrorResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        if request.get_ref().delete_copies {
            self.permit(CallerAcls::of(&request), Delete, &request.get_ref().name, &request.get_ref().topics).await?;
        }
        changes::delete(&self.links, &self.comparisons, request.into_inner()).await.map(Response::new)
    }

    async fn describe_node(&self, request: Request<DescribeMirrorsRequest>) -> Reply<DescribeMirrorsResponse> {
        Ok(visible_part(&CallerAcls::of(&request), status::of_node(&self.links, request.get_ref())))
    }

    async fn find_common_ends(
        &self,
        request: Request<FindMirrorCommonEndsRequest>,
    ) -> Reply<FindMirrorCommonEndsResponse> {
        common_ends::find(&self.links, &self.comparisons, request.into_inner()).await.map(Response::new)
    }

    async fn copy_offsets(&self, request: Request<CopyMirrorOffsetsRequest>) -> Reply<CopyMirrorOffsetsResponse> {
        self.permit(CallerAcls::of(&request), Alter, &request.get_ref().name, &request.get_ref().topics).await?;
        promotion::copy_offsets(&self.links, request.into_inner()).await.map(Response::new)
    }
}

impl MirrorsService {
    pub(crate) fn new(parts: Arc<AdminParts>) -> MirrorsService {
        let groups = GroupsService { parts: parts.clone() };
        let transactions = TransactionsService { parts: parts.clone() };
        let links = Links { copier: parts.mirror_copier.clone(), parts, groups, transactions };
        let takeovers = Arc::new(Semaphore::new(TAKEOVERS_MAX));
        let [comparisons, metadata_comparisons] = [COMPARISONS_MAX; 2].map(Semaphore::new);
        MirrorsService { links, comparisons, metadata_comparisons, takeovers }
    }

    /// Refuses a call if an ACL denies the operation on one of the named topics, or else on any topic of the link.
    async fn permit(&self, acls: CallerAcls, operation: Operation, link: &str, names: &[String]) -> Result<(), Status> {
        if !acls.is_limited() || !names.is_empty() {
            return require_all(&acls, operation, names);
        }
        let topics = links::topics(&*self.links.parts.proven_image().await?, link, &[])?;
        require_all(&acls, operation, &Vec::from_iter(topics.into_keys()))
    }

    /// Runs the work in a task of its own, so that a caller who leaves does not stop it half-way.
    async fn run_to_end(
        &self,
        work: impl Future<Output = Result<ChangeMirrorResponse, Status>> + Send + 'static,
    ) -> Reply<ChangeMirrorResponse> {
        let busy = |_| Status::resource_exhausted(format!("this node runs {TAKEOVERS_MAX} promotions already"));
        let turn = self.takeovers.clone().try_acquire_owned().map_err(busy)?;
        let task = tokio::spawn(async move {
            let _turn = turn;
            work.await
        });
        task.await.map_err(|_| errors::stopping())?.map(Response::new)
    }
}

fn require_all(acls: &CallerAcls, operation: Operation, topics: &[String]) -> Result<(), Status> {
    if !topics.iter().all(|topic| acls.sees_topic(topic)) {
        return Err(Status::permission_denied("the ACLs hide some of these topics from you; name the other topics"));
    }
    topics.iter().try_for_each(|topic| acls.require(operation, Resource::Topic(topic), Some(Role::Operator)))
}

fn visible_part(acls: &CallerAcls, mut described: DescribeMirrorsResponse) -> Response<DescribeMirrorsResponse> {
    for link in &mut described.links {
        link.topics.retain(|topic| acls.sees_topic(&topic.name));
        link.groups.retain(|group| acls.sees_group(&group.name));
    }
    Response::new(described)
}

/// Lets the audit log tell a refusal from a change, although both are reports.
fn report_response(report: MirrorReport) -> Response<MirrorReport> {
    let errors = report.findings.iter().filter(|finding| finding.severity() == MirrorSeverity::Error).count();
    RefusedItems(errors).with(report)
}
