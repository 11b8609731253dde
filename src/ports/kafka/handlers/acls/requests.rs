//! Answers the three requests about ACLs.

use super::fields;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::{catch_up, submit_valid};
use crate::names::text;
use bytes::Bytes;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::acl::{Acl, ResourceType};
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use highwater_platform::threads;
use highwater_security::acl::filter::AclFilter;
use highwater_wire::codec::{REVOKED_ACLS_TAG, SUBJECT_ACLS_TAG};
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use std::time::Duration;

/// The requests carry no timeout of their own.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The most ACLs that one request creates or deletes, as in Kafka. It also limits the filters of a request.
const CHANGES_MAX: usize = 10_000;

type Selection = Result<Vec<Acl>, ErrorReply>;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeAclsRequest>,
) -> DescribeAclsResponse {
    let with_subjects = request.unknown_tagged_fields.contains_key(&SUBJECT_ACLS_TAG);
    let former_source = request.unknown_tagged_fields.get(&REVOKED_ACLS_TAG).cloned();
    let claim = || Bytes::from(context.services.logins.rules().configs.get(GROUPS_CLAIM));
    let tags = [
        with_subjects.then(|| (SUBJECT_ACLS_TAG, claim())),
        former_source.is_some().then(|| (REVOKED_ACLS_TAG, Bytes::new())),
    ];
    let selected = match (admit(context, 1), former_source, fields::describe_filter(request)) {
        (Err(error), ..) => Err(error),
        (Ok(()), _, None) => Ok(Vec::new()),
        (Ok(()), Some(cluster_id), _) => Ok(revoked(&context.services.quorum.image(), &cluster_id)),
        (Ok(()), None, Some(filter)) => {
            select(context, vec![Ok(filter)], usize::MAX, with_subjects).await.pop().expect("each filter has a result")
        }
    };
    let (code, message) = error_fields(&selected);
    let acls = selected.unwrap_or_default();
    let resources = acls.chunk_by(|one, next| one.pattern == next.pattern).map(|acls| {
        let entries = acls.iter().map(|Acl { entry, .. }| {
            AclDescription::default()
                .with_principal(text(&entry.principal.to_string()))
                .with_host(text(&entry.host))
                .with_operation(entry.operation as i8)
                .with_permission_type(entry.permission as i8)
        });
        let pattern = &acls[0].pattern;
        DescribeAclsResource::default()
            .with_resource_type(pattern.resource_type as i8)
            .with_resource_name(text(&pattern.name))
            .with_pattern_type(pattern.pattern_type as i8)
            .with_acls(entries.collect())
    });
    DescribeAclsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resources(resources.collect())
        .with_unknown_tagged_fields(tags.into_iter().flatten().collect())
}

/// Returns the ACLs that links from this source have seen in force here, and that are gone.
fn revoked(image: &Image, cluster_id: &[u8]) -> Vec<Acl> {
    let links = image.mirrors.links.values().filter(|link| link.source_cluster_id.as_bytes() == cluster_id);
    let is_gone = |acl: &Acl| image.access.acls.get(&acl.pattern).is_none_or(|entries| !entries.contains(&acl.entry));
    links.flat_map(|link| link.seen_acls()).filter(is_gone).collect()
}

pub(crate) async fn create(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<CreateAclsRequest>,
) -> CreateAclsResponse {
    let row = |(code, message)| AclCreationResult::default().with_error_code(code).with_error_message(message);
    let admitted = admit(context, request.creations.len());
    if admitted.is_err() {
        return CreateAclsResponse::default().with_results(vec![row(error_fields(&admitted)); request.creations.len()]);
    }
    let changes = request.creations.iter().map(|given| fields::new_acl(given).map(AccessChange::AddAcl)).collect();
    CreateAclsResponse::default().with_results(submit(context, changes).await.into_iter().map(row).collect())
}

pub(crate) async fn delete(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DeleteAclsRequest>,
) -> DeleteAclsResponse {
    let row = |(code, message)| DeleteAclsFilterResult::default().with_error_code(code).with_error_message(message);
    let admitted = match admit(context, request.filters.len()) {
        Ok(()) => catch_up(context).await,
        refused => refused,
    };
    if admitted.is_err() {
        let rows = vec![row(error_fields(&admitted)); request.filters.len()];
        return DeleteAclsResponse::default().with_filter_results(rows);
    }
    let filters = request.filters.iter().map(fields::delete_filter).collect();
    let selected = select(context, filters, CHANGES_MAX, false).await;
    let changes = selected.iter().flatten().flatten().map(|acl| Ok(AccessChange::RemoveAcl(acl.clone()))).collect();
    let mut outcomes = submit(context, changes).await.into_iter();
    let rows = selected.iter().map(|selection| {
        let acls = selection.iter().flatten().zip(&mut outcomes).map(|(Acl { pattern, entry }, (code, message))| {
            DeleteAclsMatchingAcl::default()
                .with_error_code(code)
                .with_error_message(message)
                .with_resource_type(pattern.resource_type as i8)
                .with_resource_name(text(&pattern.name))
                .with_pattern_type(pattern.pattern_type as i8)
                .with_principal(text(&entry.principal.to_string()))
                .with_host(text(&entry.host))
                .with_operation(entry.operation as i8)
                .with_permission_type(entry.permission as i8)
        });
        row(error_fields(selection)).with_matching_acls(acls.collect())
    });
    DeleteAclsResponse::default().with_filter_results(rows.collect())
}

/// Checks that ACLs are on, and that the request is not too large.
fn admit(context: &RequestContext, items: usize) -> Result<(), ErrorReply> {
    if context.services.state.authorizer.is_none() {
        return Err(ErrorReply::new(Code::SecurityDisabled, "ACLs are off; set authorizer.class.name=standard"));
    }
    if items > CHANGES_MAX { Err(too_many()) } else { Ok(()) }
}

fn too_many() -> ErrorReply {
    ErrorReply::new(Code::PolicyViolation, format!("a request may change {CHANGES_MAX} ACLs at most; split it"))
}

/// Returns the ACLs of each filter, `acls_max` in all. Each filter visits all patterns, so this runs on its own thread.
async fn select(
    context: &RequestContext,
    filters: Vec<Result<AclFilter, ErrorReply>>,
    acls_max: usize,
    with_subjects: bool,
) -> Vec<Selection> {
    let (image, count, mut found) = (context.services.quorum.image(), filters.len(), 0);
    let select_one = move |filter: Result<AclFilter, ErrorReply>| {
        let mut acls = if found > acls_max { Vec::new() } else { filter?.select(&image.access) };
        // Kafka's clients refuse a response with a resource type that they do not know.
        acls.retain(|acl| match acl.pattern.resource_type {
            ResourceType::Subject => with_subjects,
            other => other != ResourceType::Role,
        });
        found += acls.len();
        if found > acls_max { Err(too_many()) } else { Ok(acls) }
    };
    let selected = threads::spawn_blocking(move || filters.into_iter().map(select_one).collect()).await;
    selected.unwrap_or_else(|_| vec![Err(ErrorReply::new(Code::RequestTimedOut, "the broker is stopping")); count])
}

/// Returns the error code and the message of each change.
async fn submit(
    context: &RequestContext,
    changes: Vec<Result<AccessChange, ErrorReply>>,
) -> Vec<(i16, Option<StrBytes>)> {
    let controller = context.controller();
    let results =
        submit_valid(changes, async |changes| controller.submit(Intent::ChangeAccess(changes), TIMEOUT).await);
    results.await.iter().map(error_fields).collect()
}

fn error_fields<T>(result: &Result<T, ErrorReply>) -> (i16, Option<StrBytes>) {
    result.as_ref().err().map_or((0, None), |error| (error.code.code(), Some(text(&error.message))))
}
