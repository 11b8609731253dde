//! Answers the calls.

use super::{access, views};
use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_metadata::access::acl::Operation;
use highwater_platform::threads;
use highwater_proto::admin::schemas_server::Schemas;
use highwater_proto::admin::*;
use highwater_proto::metadata::SchemasChange;
use highwater_registry::access::Access;
use highwater_registry::content::Entry;
use highwater_registry::copy::{Copied, CopyReport, Origin};
use highwater_registry::error::{ErrorKind, Outcome};
use highwater_registry::names::{Version, qualified};
use highwater_registry::settings::{self, Mode};
use highwater_registry::view::{Found, Shown, View};
use highwater_registry::{Registry, messages, register};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct SchemasService {
    pub parts: Arc<AdminParts>,
}

impl Schemas for SchemasService {
    async fn list(&self, request: Request<ListSubjectsRequest>) -> Reply<ListSubjectsResponse> {
        self.read(request, views::list).await
    }

    async fn describe(&self, request: Request<DescribeSubjectRequest>) -> Reply<DescribeSubjectResponse> {
        self.read(request, views::describe).await
    }

    async fn find(&self, request: Request<FindSchemaRequest>) -> Reply<FindSchemaResponse> {
        self.read(request, views::find).await
    }

    async fn check(&self, request: Request<RegisterSchemaRequest>) -> Reply<CheckSchemaResponse> {
        self.read(request, |view, access, request| {
            let mut request = registration(request.clone())?;
            request.subject = access::resolve(view, access, &request.subject)?;
            access.check_references(view, &request.subject, &request.entry.content.references)?;
            Ok(CheckSchemaResponse {
                breaks: register::test(view, &request, None)?,
                known_version: register::lookup(view, &request, Shown::Live).ok().map(|found| found.version),
                compatibility: view.config(&request.subject).level().to_string(),
                is_new_subject: view.check_subject(&request.subject, Shown::Live).is_err(),
            })
        })
        .await
    }

    async fn register(&self, request: Request<RegisterSchemaRequest>) -> Reply<RegisterSchemaResponse> {
        let access = access::of(&CallerAcls::of(&request));
        let (registry, request) =
            (&self.parts.registry, registration(request.into_inner()).map_err(errors::of_registry)?);
        let (found, is_new) = register_as(registry, access, request).await.map_err(errors::of_registry)?;
        let entry = registry.read(move |view| view.entry(&found)).await.map_err(errors::of_registry)?;
        Ok(Response::new(RegisterSchemaResponse { schema: Some(messages::of_entry(entry)), is_new }))
    }

    async fn delete(&self, request: Request<DeleteSubjectRequest>) -> Reply<DeleteSubjectResponse> {
        let access = access::of(&CallerAcls::of(&request));
        let DeleteSubjectRequest { subject, version, permanent } = request.into_inner();
        let plan = move |view: &View| {
            access.plan_deletion(view, &qualified("", &subject), version.map(Version::Number), permanent)
        };
        let versions = self.parts.registry.change(plan).await.map_err(errors::of_registry)?;
        Ok(Response::new(DeleteSubjectResponse { versions }))
    }

    async fn describe_settings(&self, request: Request<DescribeSchemaSettingsRequest>) -> Reply<SchemaSettingsInForce> {
        self.read(request, |view, access, request| Ok(views::settings(view, access, &qualified("", &request.scope))))
            .await
    }

    async fn alter_settings(&self, request: Request<AlterSchemaSettingsRequest>) -> Reply<SchemaSettingsInForce> {
        let (access, scope) = (access::of(&CallerAcls::of(&request)), qualified("", &request.get_ref().scope));
        let (request, changed) = (request.into_inner(), scope.clone());
        let plan = move |view: &View| Ok((plan_settings(view, &changed, &request)?, ()));
        self.parts.registry.change(plan).await.map_err(errors::of_registry)?;
        Ok(Response::new(views::settings(&self.parts.registry.view(), &access, &scope)))
    }

    async fn import(&self, request: Request<ImportSchemasRequest>) -> Reply<ImportSchemasResponse> {
        let ImportSchemasRequest { versions, scopes, highest_id, dry_run, may_skip, skipped } = request.into_inner();
        let mut copied = Copied { highest_id, may_lack_references: dry_run, ..Copied::default() };
        skipped.into_iter().for_each(|one| _ = copied.add_unreadable(messages::to_skipped(one)));
        let adding = threads::spawn_blocking(move || messages::add_all(&mut copied, versions, scopes).map(|()| copied));
        let copied = Arc::new(adding.await.map_err(|_| errors::stopping())?.map_err(errors::of_registry)?);
        let copy = |is_dry_run| self.parts.registry.copy(copied.clone(), Origin::Import, is_dry_run);
        let mut report = copy(dry_run || !may_skip).await.map_err(errors::of_registry)?;
        if !may_skip && !dry_run && report.skipped_count == 0 {
            report = copy(false).await.map_err(errors::of_registry)?;
        }
        if !may_skip {
            report.conflict_count += std::mem::take(&mut report.skipped_count);
            report.conflicts.extend(report.skipped.drain(..).map(|one| one.to_string()));
        }
        let CopyReport { copied, present, settings, conflicts, conflict_count, warnings, skipped_count, .. } = report;
        let skipped = report.skipped.into_iter().map(messages::of_skipped).collect();
        Ok(Response::new(ImportSchemasResponse {
            copied,
            present,
            settings,
            conflict_count,
            conflicts,
            warnings,
            skipped_count,
            skipped,
        }))
    }

    async fn skip_ids(&self, _: Request<SkipSchemaIdsRequest>) -> Reply<SkipSchemaIdsResponse> {
        let next_id = self.parts.registry.change(settings::plan_skip).await.map_err(errors::of_registry)?;
        Ok(Response::new(SkipSchemaIdsResponse { next_id }))
    }

    async fn export(&self, request: Request<ExportSchemasRequest>) -> Reply<ExportSchemasResponse> {
        // A node without a quorum may lack schemas, and an export that misses some is no export.
        if request.get_ref().from.is_none() {
            self.parts.registry.proven_view().await.map_err(errors::of_registry)?;
        }
        self.read(request, views::export).await
    }
}

impl SchemasService {
    async fn read<R: Send + Sync + 'static, T: Send + 'static>(
        &self,
        request: Request<R>,
        read: fn(&View, &Access, &R) -> Outcome<T>,
    ) -> Result<Response<T>, Status> {
        let access = access::of(&CallerAcls::of(&request));
        let (registry, request) = (&self.parts.registry, request.into_inner());
        registry.refresh().await;
        registry.read(move |view| read(view, &access, &request)).await.map(Response::new).map_err(errors::of_registry)
    }
}

/// Returns the version that has the schema, and whether it is new.
async fn register_as(registry: &Registry, access: Access, request: register::Request) -> Outcome<(Found, bool)> {
    let asked = request.subject.clone();
    let permit = move |view: &View, request: &register::Request, known: Option<&Found>| {
        let as_asked = access::as_asked(view, &access, Operation::Write, &asked);
        access.permit_registration(view, request, known).map_err(as_asked)
    };
    registry.register(request, permit).await
}

fn registration(request: RegisterSchemaRequest) -> Outcome<register::Request> {
    let Entry { subject, content, .. } = messages::to_entry(request.schema.unwrap_or_default())?;
    let (subject, entry) = (qualified("", &subject.unwrap_or_default()), Entry { content, ..Entry::default() });
    Ok(register::Request { subject, entry, normalizes: request.normalize })
}

/// A request that ends a read-only mode may change the config too.
pub(crate) fn plan_settings(view: &View, scope: &str, request: &AlterSchemaSettingsRequest) -> Outcome<SchemasChange> {
    let mode =
        request.mode.as_ref().map(|name| (!name.is_empty()).then(|| Mode::parse(name)).transpose()).transpose()?;
    let of_mode = mode.map(|mode| settings::plan_mode(view, scope, mode, request.force)).transpose()?;
    if request.config.is_empty() {
        return of_mode
            .ok_or_else(|| ErrorKind::InvalidConfig.because("The request changes neither the config nor the mode."));
    }
    let fields = serde_json::from_str(&request.config)
        .map_err(|error| ErrorKind::InvalidConfig.because(format!("Invalid config: {error}")))?;
    let of_config = settings::plan_config(view, scope, Some(&fields)).or_else(|error| match &of_mode {
        Some(change) => settings::plan_config(&view.after(change)?, scope, Some(&fields)),
        None => Err(error),
    })?;
    Ok(match of_mode {
        Some(first) => SchemasChange { edits: [first.edits, of_config.edits].concat(), ..first },
        None => of_config,
    })
}
