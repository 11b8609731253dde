//! Answers the calls.

use super::{apply, state, verify};
use crate::losses::finder::Finder;
use highwater_admin_api::role::CallerRole;
use highwater_admin_context::audit_notes::NotedLosses;
use highwater_admin_context::errors::Reply;
use highwater_metadata::sets::{MEMBERS_PER_CHANGE, SetChange, unpack};
use highwater_proto::admin::declared_server::Declared;
use highwater_proto::admin::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// All new schemas of a plan are verified in one call, because they may refer to each other.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 20;

pub(crate) struct DeclaredService(pub Arc<Finder>);

impl Declared for DeclaredService {
    async fn describe(&self, request: Request<DescribeDeclaredRequest>) -> Reply<DescribeDeclaredResponse> {
        state::describe(&self.0.parts, CallerRole::of(&request)).await.map(Response::new)
    }

    async fn verify(&self, request: Request<VerifyDeclaredRequest>) -> Reply<VerifyDeclaredResponse> {
        let verdicts = verify::verify(&self.0, CallerRole::of(&request), request.into_inner().changes).await?;
        Ok(Response::new(VerifyDeclaredResponse { verdicts }))
    }

    async fn apply(&self, request: Request<ApplyDeclaredRequest>) -> Reply<ApplyDeclaredResponse> {
        let (role, noted) = (CallerRole::of(&request), NotedLosses::of(&request));
        apply::apply(&self.0, role, noted, request.into_inner()).await
    }

    async fn alter_set(&self, request: Request<AlterSetRequest>) -> Reply<AlterSetResponse> {
        let AlterSetRequest { name, expected_run, run, added, removed, is_last } = request.into_inner();
        let count = unpack(&added).count() + unpack(&removed).count();
        if run == 0 || count > MEMBERS_PER_CHANGE || 16 * count != added.len() + removed.len() {
            return Err(Status::invalid_argument(format!(
                "give a run other than 0, and at most {MEMBERS_PER_CHANGE} members of 16 bytes"
            )));
        }
        let change = SetChange { name, expected_run, run, added, removed, pruned_topics: Vec::new(), is_last };
        self.0.parts.proven_image().await?;
        apply::change_set(&self.0.parts, change).await.map(|()| Response::new(AlterSetResponse {}))
    }
}
