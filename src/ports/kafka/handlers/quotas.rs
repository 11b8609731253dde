//! DescribeClientQuotas and AlterClientQuotas.

use super::intents::submit_valid;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::names::text;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::quota::QuotaEntity;
use highwater_metadata::intent::{Intent, IntentAnswer};
use highwater_quota::entity::{self, Filter, InvalidQuota, NameMatch};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    alter_client_quotas_request as asked, alter_client_quotas_response as altered,
    describe_client_quotas_response as described,
};
use std::collections::HashSet;
use std::time::Duration;

/// How long a change waits for the controller. The request has no timeout of its own.
const TIMEOUT: Duration = Duration::from_secs(30);

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeClientQuotasRequest>,
) -> DescribeClientQuotasResponse {
    let response = DescribeClientQuotasResponse::default().with_error_message(None).with_entries(None);
    let filter = filter(&request).map_err(|error| match error {
        // Kafka's code: a later version may know the type.
        InvalidQuota::UnknownType(ref name) if !name.is_empty() => {
            ErrorReply::new(Code::UnsupportedVersion, error.to_string())
        }
        _ => invalid(error),
    });
    let filter = match filter {
        Ok(filter) => filter,
        Err(error) => {
            return response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message)));
        }
    };
    let image = context.services.quorum.image();
    let entries = image.access.quotas.iter().filter(|(entity, _)| filter.matches(entity)).map(|(entity, values)| {
        let parts = entity::parts(entity).map(|(entity_type, name)| {
            described::EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text))
        });
        let values =
            values.iter().map(|(key, value)| described::ValueData::default().with_key(text(key)).with_value(*value));
        described::EntryData::default().with_entity(parts.collect()).with_values(values.collect())
    });
    response.with_entries(Some(entries.collect()))
}

fn filter(request: &DescribeClientQuotasRequest) -> Result<Filter<'_>, InvalidQuota> {
    let components = request.components.iter().map(|component| {
        let wanted = match (component.match_type, component._match.as_deref()) {
            (MATCH_EXACT, Some(name)) => NameMatch::Exact(name.into()),
            (MATCH_DEFAULT, None | Some("")) => NameMatch::Default,
            (MATCH_ANY, None | Some("")) => NameMatch::Any,
            _ => return Err(InvalidQuota::Match),
        };
        Ok((component.entity_type.as_str(), wanted))
    });
    Filter::new(components.collect::<Result<_, _>>()?, request.strict)
}

pub(crate) async fn alter(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AlterClientQuotasRequest>,
) -> AlterClientQuotasResponse {
    let mut seen = HashSet::new();
    let changes = request.entries.iter().map(|entry| change(entry, &mut seen).map_err(invalid));
    let results = submit_valid(changes.collect(), async |changes| {
        if request.validate_only {
            return Ok(IntentAnswer::Done);
        }
        context.controller().submit(Intent::ChangeAccess(changes), TIMEOUT).await
    })
    .await;
    let rows = request.entries.into_iter().zip(results).map(|(entry, result)| {
        let parts = entry.entity.into_iter().map(|part| {
            altered::EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
        });
        let row = altered::EntryData::default().with_entity(parts.collect());
        match result {
            Ok(_) => row.with_error_message(None),
            Err(error) => row.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        }
    });
    AlterClientQuotasResponse::default().with_entries(rows.collect())
}

fn change(entry: &asked::EntryData, seen: &mut HashSet<QuotaEntity>) -> Result<AccessChange, InvalidQuota> {
    let parts: Vec<_> =
        entry.entity.iter().map(|part| (part.entity_type.as_str(), part.entity_name.as_deref())).collect();
    let entity = entity::parse(&parts)?;
    let values: Vec<_> = entry.ops.iter().map(|op| (op.key.to_string(), (!op.remove).then_some(op.value))).collect();
    entity::check_values(&entity, &values)?;
    if !seen.insert(entity.clone()) {
        return Err(InvalidQuota::Repeated("this entity".into()));
    }
    Ok(AccessChange::SetQuotas { entity, values })
}

fn invalid(error: InvalidQuota) -> ErrorReply {
    ErrorReply::new(Code::InvalidRequest, error.to_string())
}
