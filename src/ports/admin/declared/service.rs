//! Answers the calls.

use super::{apply, state, verify, visible};
use crate::context::audit_notes::NotedLosses;
use crate::context::errors::{self, Reply};
use crate::losses::finder::Finder;
use crate::routing;
use crate::schemas::access;
use crate::schemas::service::plan_settings;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::CallerRole;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::sets::{MEMBERS_PER_CHANGE, SetChange, unpack};
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::declared_server::Declared;
use highwater_proto::admin::*;
use highwater_registry::names::{context_of, qualified};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// All new schemas of a plan are verified in one call, because they may refer to each other.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 20;

pub(crate) struct DeclaredService(pub Arc<Finder>);

impl Declared for DeclaredService {
    async fn describe(&self, request: Request<DescribeDeclaredRequest>) -> Reply<DescribeDeclaredResponse> {
        let mut described = state::describe(&self.0.parts, CallerRole::of(&request)).await?;
        let acls = CallerAcls::of(&request);
        if acls.is_limited() {
            visible::limit(&acls, &self.0.parts.registry.view(), &mut described);
        }
        Ok(Response::new(described))
    }

    async fn verify(&self, request: Request<VerifyDeclaredRequest>) -> Reply<VerifyDeclaredResponse> {
        let (role, acls) = (CallerRole::of(&request), CallerAcls::of(&request));
        self.check_found_names(&acls, &request.get_ref().changes).await?;
        let verdicts = verify::verify(&self.0, role, &acls, request.into_inner().changes).await?;
        Ok(Response::new(VerifyDeclaredResponse { verdicts }))
    }

    async fn apply(&self, request: Request<ApplyDeclaredRequest>) -> Reply<ApplyDeclaredResponse> {
        let (role, noted) = (CallerRole::of(&request), NotedLosses::of(&request));
        self.check_found_names(&CallerAcls::of(&request), &request.get_ref().changes).await?;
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

impl DeclaredService {
    /// Checks the ACLs of the topics and subjects that the changes reach without naming them.
    async fn check_found_names(&self, acls: &CallerAcls, changes: &[DeclaredChange]) -> Result<(), Status> {
        if !acls.is_limited() {
            return Ok(());
        }
        let (parts, access) = (&self.0.parts, access::of(acls));
        parts.proven_image().await?;
        let mut view = parts.registry.view();
        for kind in changes.iter().flat_map(|change| &change.kind) {
            match kind {
                Kind::AlterConfigs(request) => routing::check_dead_letters(parts, acls, request).await?,
                // A later change of the same call may use the alias.
                Kind::AlterSchemaSettings(request) => {
                    let planned = plan_settings(&view, &qualified("", &request.scope), request);
                    view = planned.and_then(|change| view.after(&change)).unwrap_or(view);
                }
                Kind::AddSchema(version) => {
                    let subject = view.resolve_alias(&qualified("", &version.subject));
                    access.require(Operation::Write, &subject).map_err(errors::of_registry)?;
                    // An alias may lead to another context, where the references mean other subjects.
                    let imported = version.references.iter().map(|it| qualified(context_of(&subject), &it.subject));
                    for subject in imported {
                        access.require(Operation::Describe, &subject).map_err(errors::of_registry)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
