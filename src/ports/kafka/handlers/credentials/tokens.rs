//! Creates, renews, expires and describes delegation tokens (KIP-48, KIP-373).

use crate::audit::lines;
use crate::authorize::proof::{Authorized, Permitted};
use crate::context::RequestContext;
use crate::errors::Code;
use crate::handlers::intents::{catch_up, outcomes};
use crate::names::text;
use bytes::Bytes;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::credential::DelegationToken;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::intent::Intent;
use highwater_platform::clock;
use highwater_security::identity::Proof;
use highwater_security::sasl::keys;
use highwater_security::sasl::tokens::TokenRules;
use highwater_wire::lossy;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use std::collections::HashSet;
use std::time::Duration;

/// From this version on, a token's requester may differ from its owner.
const WITH_REQUESTER: i16 = 3;
const RENEWERS_MAX: usize = 32;
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(25);

pub(crate) async fn create(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<CreateDelegationTokenRequest>,
) -> CreateDelegationTokenResponse {
    let response = CreateDelegationTokenResponse::default();
    match issue(context, &request).await {
        Ok(token) => response
            .with_principal_type(token.principal_type)
            .with_principal_name(token.principal_name)
            .with_token_requester_principal_type(token.token_requester_principal_type)
            .with_token_requester_principal_name(token.token_requester_principal_name)
            .with_issue_timestamp_ms(token.issue_timestamp)
            .with_expiry_timestamp_ms(token.expiry_timestamp)
            .with_max_timestamp_ms(token.max_timestamp)
            .with_token_id(token.token_id)
            .with_hmac(token.hmac),
        Err(code) => response.with_error_code(code.code()),
    }
}

pub(crate) async fn renew(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<RenewDelegationTokenRequest>,
) -> RenewDelegationTokenResponse {
    let renewed = async {
        let token = find_managed(context, request.hmac).await?;
        let expiry_ms = rules(context)?.renewed_expiry_ms(&token, request.renew_period_ms, clock::wall_ms());
        set_expiry(context, token, expiry_ms).await
    };
    let (code, expiry_ms) = code_and_expiry(renewed.await);
    RenewDelegationTokenResponse::default().with_error_code(code).with_expiry_timestamp_ms(expiry_ms)
}

/// Lets a token expire after a period, but no later than a renewal could. A negative period removes it at once.
pub(crate) async fn expire(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ExpireDelegationTokenRequest>,
) -> ExpireDelegationTokenResponse {
    let expired = async {
        let token = find_managed(context, request.hmac).await?;
        let now_ms = clock::wall_ms();
        if request.expiry_time_period_ms < 0 {
            return submit(context, AccessChange::RemoveToken { id: token.into_inner().id }).await.map(|()| now_ms);
        }
        let latest_ms = rules(context)?.renewed_expiry_ms(&token, i64::MAX, now_ms);
        let expiry_ms = latest_ms.min(now_ms.saturating_add(request.expiry_time_period_ms));
        set_expiry(context, token, expiry_ms).await
    };
    let (code, expiry_ms) = code_and_expiry(expired.await);
    ExpireDelegationTokenResponse::default().with_error_code(code).with_expiry_timestamp_ms(expiry_ms)
}

pub(crate) async fn describe(
    context: &RequestContext,
    authorized: Authorized<DescribeDelegationTokenRequest>,
) -> DescribeDelegationTokenResponse {
    let own = context.clone();
    let listed = context.services.logins.workers.run(context.peer.ip(), move || list(&own, &authorized)).await;
    match listed.unwrap_or(Err(Code::RequestTimedOut)) {
        Ok(tokens) => DescribeDelegationTokenResponse::default().with_tokens(tokens),
        Err(code) => DescribeDelegationTokenResponse::default().with_error_code(code.code()),
    }
}

/// Returns the rules, if this client may ask about tokens. The holder of a token may not, or it could stay for ever.
pub(crate) fn rules(context: &RequestContext) -> Result<&TokenRules, Code> {
    match context.identity.proof {
        Proof::None | Proof::DelegationToken => {
            lines::denial(context, Code::DelegationTokenRequestNotAllowed, (), || serde_json::Value::Null);
            Err(Code::DelegationTokenRequestNotAllowed)
        }
        Proof::Certificate | Proof::Sasl => {
            context.services.logins.tokens.as_ref().ok_or(Code::DelegationTokenAuthDisabled)
        }
    }
}

async fn issue(
    context: &RequestContext,
    request: &CreateDelegationTokenRequest,
) -> Result<DescribedDelegationToken, Code> {
    let (rules, requester) = (rules(context)?, &context.identity.principal);
    // A delegation token has no groups, so its holder would escape their denials.
    if !context.identity.groups.is_empty() {
        lines::denial(context, Code::DelegationTokenRequestNotAllowed, (), || serde_json::Value::Null);
        return Err(Code::DelegationTokenRequestNotAllowed);
    }
    let passwords = || context.services.quorum.image().access.users.get(&requester.name).cloned();
    let passwords_before = passwords();
    let owner = owner_of(context, request)?;
    if request.renewers.len() > RENEWERS_MAX {
        return Err(Code::InvalidRequest);
    }
    let renewers = request
        .renewers
        .iter()
        .map(|renewer| user(&renewer.principal_type, &renewer.principal_name))
        .collect::<Result<_, _>>()?;
    let token = rules.issue(owner, requester.clone(), renewers, request.max_lifetime_ms, clock::wall_ms());
    submit(context, AccessChange::AddToken(token.clone())).await?;
    // A deletion of the user that was committed meanwhile has not seen this token.
    if passwords() != passwords_before {
        submit(context, AccessChange::RemoveToken { id: token.id }).await?;
        return Err(Code::DelegationTokenRequestNotAllowed);
    }
    logging::info!(id = token.id, owner = %token.owner, by = %requester, peer = %context.peer, "created a delegation token");
    Ok(described(&token, rules, context.version))
}

/// Returns the principal that is to own a new token.
pub(crate) fn owner_of(context: &RequestContext, request: &CreateDelegationTokenRequest) -> Result<Principal, Code> {
    match request.owner_principal_name.as_deref() {
        None | Some("") => Ok(context.identity.principal.clone()),
        Some(name) => user(request.owner_principal_type.as_deref().unwrap_or_default(), name),
    }
}

fn user(kind: &str, name: &str) -> Result<Principal, Code> {
    if kind != Principal::USER {
        return Err(Code::InvalidPrincipalType);
    }
    if lossy::is_ambiguous(name) {
        return Err(Code::InvalidRequest);
    }
    keys::check_user_name(name).map(|()| Principal::user(name)).map_err(|_| Code::InvalidRequest)
}

async fn find_managed(context: &RequestContext, hmac: Bytes) -> Result<Permitted<DelegationToken>, Code> {
    let rules = rules(context)?.clone();
    catch_up(context).await.map_err(|error| error.code)?;
    let image = context.services.quorum.image();
    let found =
        context.services.logins.workers.run(context.peer.ip(), move || rules.find(&image.access, &hmac).cloned()).await;
    let token = found.ok_or(Code::RequestTimedOut)?.ok_or(Code::DelegationTokenNotFound)?;
    Permitted::managed(context, token)
}

async fn set_expiry(context: &RequestContext, token: Permitted<DelegationToken>, expiry_ms: i64) -> Result<i64, Code> {
    let token = token.into_inner();
    if token.expiry_ms <= clock::wall_ms() {
        return Err(Code::DelegationTokenExpired);
    }
    submit(context, AccessChange::SetTokenExpiry { id: token.id, expiry_ms }).await.map(|()| expiry_ms)
}

fn code_and_expiry(result: Result<i64, Code>) -> (i16, i64) {
    result.map_or_else(|code| (code.code(), -1), |expiry_ms| (0, expiry_ms))
}

/// Logs the reason of a failure, because the answers about tokens have no field for a message.
async fn submit(context: &RequestContext, change: AccessChange) -> Result<(), Code> {
    let answer = context.controller().submit(Intent::ChangeAccess(vec![change]), SUBMIT_TIMEOUT).await;
    let Some(error) = outcomes(answer, 1).into_iter().find_map(Result::err) else { return Ok(()) };
    if let Some(left_out) = context.services.state.log_limit.admit() {
        logging::warn!(by = %context.identity.principal, reason = error.message, left_out, "cannot store a delegation token");
    }
    Err(error.code)
}

fn list(
    context: &RequestContext,
    Authorized { request, scope }: &Authorized<DescribeDelegationTokenRequest>,
) -> Result<Vec<DescribedDelegationToken>, Code> {
    let (rules, image) = (rules(context)?, context.services.quorum.image());
    let owners = request.owners.iter().flatten();
    let wanted: HashSet<_> =
        owners.filter_map(|owner| user(&owner.principal_type, &owner.principal_name).ok()).collect();
    let is_wanted = |token: &&DelegationToken| {
        let mut managers = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
        request.owners.is_none() || managers.any(|manager| wanted.contains(manager))
    };
    let tokens = scope.visible_tokens(context, &image.access).filter(is_wanted);
    Ok(tokens.map(|token| described(token, rules, context.version)).collect())
}

fn described(token: &DelegationToken, rules: &TokenRules, version: i16) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(&renewer.kind))
            .with_principal_name(text(&renewer.name))
    });
    let mut described = DescribedDelegationToken::default()
        .with_principal_type(text(&token.owner.kind))
        .with_principal_name(text(&token.owner.name))
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expiry_ms)
        .with_max_timestamp(token.expiry_max_ms)
        .with_token_id(text(&token.id))
        .with_hmac(rules.hmac(&token.id).into())
        .with_renewers(renewers.collect());
    if version >= WITH_REQUESTER {
        described.token_requester_principal_type = text(&token.requester.kind);
        described.token_requester_principal_name = text(&token.requester.name);
    }
    described
}
