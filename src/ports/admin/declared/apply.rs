//! Makes a batch of declared changes.

use super::requests::{self, Batch};
use crate::access::AccessService;
use crate::context::audit_notes::NotedLosses;
use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::losses::finder::Finder;
use crate::schemas::service::SchemasService;
use highwater_admin_api::access::acl_message::CHANGES_MAX;
use highwater_admin_api::role::CallerRole;
use highwater_metadata::intent::IntentAnswer;
use highwater_metadata::sets::{SetChange, SetRefusal, pack};
use highwater_platform::clock;
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::schemas_server::Schemas;
use highwater_proto::admin::users_server::Users;
use highwater_proto::admin::*;
use highwater_registry::copy::Origin;
use highwater_registry::declared::{self, Step};
use highwater_registry::error::Outcome;
use highwater_registry::messages;
use highwater_telemetry::limits;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(super) async fn apply(
    finder: &Finder,
    role: CallerRole,
    noted: NotedLosses,
    ApplyDeclaredRequest { changes, set, run, pruned }: ApplyDeclaredRequest,
) -> Reply<ApplyDeclaredResponse> {
    let (parts, kinds) = (&finder.parts, requests::kinds(changes)?);
    // The audit log names this many items of a call.
    if kinds.len() > CHANGES_MAX {
        return Err(Status::invalid_argument(format!("one call makes at most {CHANGES_MAX} changes")));
    }
    let (image, mut batch) = (parts.proven_image().await?, Batch::default());
    kinds.iter().try_for_each(|kind| batch.add(parts, &image, role, kind))?;
    let making = async {
        // The search for losses has taken time, so this looks at the sets again.
        let sets = parts.image().sets.clone();
        if !set.is_empty() && sets.0.get(&set).is_none_or(|stored| stored.run != run) {
            return Err(of_refusal(SetRefusal::Overtaken(set)));
        }
        sets.check_unshared(&set, &pruned).map_err(of_refusal)?;
        if !batch.pruned.is_empty() {
            let pruned_topics = pack(batch.pruned.iter().map(|id| &id.0));
            change_set(parts, SetChange { name: set, expected_run: run, run, pruned_topics, ..Default::default() })
                .await?;
        }
        if !batch.access.is_empty() {
            AccessService { parts: parts.clone() }.submit(batch.access.clone()).await?;
        }
        let results = batch.submit_topics(parts, false).await?.into_iter().collect::<Result<Vec<_>, _>>();
        let created = results.map_err(|error| errors::of_intent(&error))?;
        for kind in kinds {
            make_single(parts, kind).await?;
        }
        Ok(Response::new(ApplyDeclaredResponse { created_topics: pack(created.iter().flatten().map(|id| &id.0)) }))
    };
    finder.noting_all(noted, &batch.lossy_changes(), making).await
}

/// Commits a change of a set. This node's image must be current.
pub(super) async fn change_set(parts: &AdminParts, change: SetChange) -> Result<(), Status> {
    let check = || parts.image().sets.after(&change).map(drop).map_err(of_refusal);
    check()?;
    match parts.submit(change.clone().into()).await? {
        IntentAnswer::Done => Ok(()),
        // The image has applied the refused command, and tells whether another run was the reason.
        IntentAnswer::Results(mut refusal) => {
            check().and(refusal.pop().ok_or_else(errors::of_mismatch)?.map_err(|error| errors::of_intent(&error)))
        }
        _ => Err(errors::of_mismatch()),
    }
}

fn of_refusal(refusal: SetRefusal) -> Status {
    match refusal {
        SetRefusal::Name => Status::invalid_argument(refusal.to_string()),
        SetRefusal::Full => {
            limits::SETS.note_refusal(&refusal);
            Status::failed_precondition(refusal.to_string())
        }
        SetRefusal::Overtaken(_) | SetRefusal::Shared(_) | SetRefusal::Foreign(_) => {
            Status::aborted(refusal.to_string())
        }
    }
}

/// Changes a user or a schema.
async fn make_single(parts: &Arc<AdminParts>, kind: Kind) -> Result<(), Status> {
    let (users, schemas) = (AccessService { parts: parts.clone() }, SchemasService { parts: parts.clone() });
    match kind {
        Kind::SetPassword(request) => users.create(Request::new(request)).await.map(drop),
        Kind::DeleteUser(request) => users.delete(Request::new(request)).await.map(drop),
        Kind::AddSchema(version) => add_schema(parts, version).await.map_err(errors::of_registry),
        Kind::AlterSchemaSettings(request) => schemas.alter_settings(Request::new(request)).await.map(drop),
        Kind::DeleteSubject(request) => {
            schemas.delete(Request::new(DeleteSubjectRequest { permanent: false, ..request })).await.map(drop)
        }
        _ => Ok(()),
    }
}

async fn add_schema(parts: &AdminParts, version: SchemaVersion) -> Outcome<()> {
    let (registry, entry) = (&parts.registry, messages::to_entry(version)?);
    match registry.read(move |view| Ok(declared::step(view, &entry, clock::wall_ms())?.0)).await? {
        Step::Nothing => Ok(()),
        Step::Register(request) => registry.register(*request, |_, _, _| Ok(())).await.map(drop),
        Step::Import(copied) => registry.copy(Arc::new(copied), Origin::Import, false).await.map(drop),
    }
}
