//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::{catch_up, submit_valid};
use crate::names::text;
use crate::wording::sentences::with_advice;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_metadata::image::access::Access;
use highwater_metadata::intent::Intent;
use highwater_platform::threads;
use highwater_security::sasl::keys::{self, InvalidCredential};
use highwater_wire::lossy;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(25);

/// The code of a mechanism, and its new password. `None` deletes the password.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeUserScramCredentialsRequest>,
) -> DescribeUserScramCredentialsResponse {
    let response = DescribeUserScramCredentialsResponse::default().with_error_message(None);
    let image = context.services.quorum.image();
    let mut mentions = BTreeMap::<&str, usize>::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(user.name.as_str()).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(image.access.users.keys().map(|user| (user.as_str(), 1)));
    }
    response.with_results(mentions.into_iter().map(|(user, count)| describe_user(&image.access, user, count)).collect())
}

fn describe_user(access: &Access, user: &str, mentions: usize) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(text(user)).with_error_message(None);
    let (code, message) = match access.users.get(user) {
        _ if mentions > 1 => (Code::DuplicateResource, "the request names this user twice"),
        None => (Code::ResourceNotFound, "the user does not exist"),
        Some(credentials) => {
            let infos = credentials.iter().map(|(mechanism, credential)| {
                CredentialInfo::default()
                    .with_mechanism(*mechanism as i8)
                    .with_iterations(credential.iterations.cast_signed())
            });
            return result.with_credential_infos(infos.collect());
        }
    };
    result.with_error_code(code.code()).with_error_message(Some(message.into()))
}

pub(crate) async fn alter(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AlterUserScramCredentialsRequest>,
) -> AlterUserScramCredentialsResponse {
    let mut by_user = BTreeMap::<&str, Vec<Alteration>>::new();
    for deletion in &request.deletions {
        by_user.entry(deletion.name.as_str()).or_default().push((deletion.mechanism, None));
    }
    for upsertion in &request.upsertions {
        by_user.entry(upsertion.name.as_str()).or_default().push((upsertion.mechanism, Some(upsertion)));
    }
    let changes = if !request.deletions.is_empty()
        && let Err(error) = catch_up(context).await
    {
        vec![Err(error); by_user.len()]
    } else {
        let image = context.services.quorum.image();
        threads::blocking(|| {
            let access = &image.access;
            let mut changes = Vec::from_iter(by_user.iter().map(|(user, wanted)| change_of(access, user, wanted)));
            // One intent holds the users and their tokens, because the caller may hang up while it waits.
            let deleted = changes.iter().flatten().filter_map(|change| user_deleted_by(access, change)).collect();
            let removals = token_removals(access, &deleted);
            changes.extend(removals);
            changes
        })
    };
    let mut outcomes = submit(context, changes).await;
    for (user, outcome) in by_user.keys().zip(&mut outcomes) {
        if outcome.is_ok()
            && let Err(error) = remove_tokens_if_deleted(context, user).await
        {
            let message = format!("the user is deleted, but expire its delegation tokens yourself: {}", error.message);
            *outcome = Err(ErrorReply::new(Code::UnknownServerError, message));
        }
    }
    let results = by_user.into_keys().zip(outcomes).map(|(user, outcome)| {
        let result = AlterUserScramCredentialsResult::default().with_user(text(user));
        match outcome {
            Ok(_) => {
                logging::info!(user, by = %context.identity.principal, peer = %context.peer, "changed a user's passwords");
                result.with_error_message(None)
            }
            Err(error) => result.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        }
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Removes the delegation tokens that a user still has after its deletion, such as those issued meanwhile.
async fn remove_tokens_if_deleted(context: &RequestContext, user: &str) -> Result<(), ErrorReply> {
    let image = context.services.quorum.image();
    if image.access.users.contains_key(user) {
        return Ok(());
    }
    let removals = threads::blocking(|| token_removals(&image.access, &BTreeSet::from([user])));
    submit(context, removals).await.into_iter().collect()
}

/// Returns the user of a change that leaves it without any credential.
fn user_deleted_by<'a>(access: &Access, change: &'a AccessChange) -> Option<&'a str> {
    let AccessChange::SetCredentials { user, credentials } = change else { return None };
    let removes_all = access.users.get(user)?.keys().all(|mechanism| credentials.contains(&(*mechanism, None)));
    (removes_all && credentials.iter().all(|(_, new)| new.is_none())).then_some(user)
}

/// Returns the changes that remove the delegation tokens which these users own or have requested.
fn token_removals(access: &Access, users: &BTreeSet<&str>) -> Vec<Result<AccessChange, ErrorReply>> {
    let tokens = access.tokens.values();
    let theirs = tokens.filter(|token| users.contains(&*token.owner.name) || users.contains(&*token.requester.name));
    theirs.map(|token| Ok(AccessChange::RemoveToken { id: token.id.clone() })).collect()
}

async fn submit(
    context: &RequestContext,
    changes: Vec<Result<AccessChange, ErrorReply>>,
) -> Vec<Result<(), ErrorReply>> {
    let controller = context.controller();
    let outcomes =
        submit_valid(changes, async |valid| controller.submit(Intent::ChangeAccess(valid), SUBMIT_TIMEOUT).await);
    outcomes.await.into_iter().map(|outcome| outcome.map(drop)).collect()
}

/// Turns all alterations of one user into one change, so that they succeed or fail together.
fn change_of(access: &Access, user: &str, alterations: &[Alteration]) -> Result<AccessChange, ErrorReply> {
    let unacceptable = |error: InvalidCredential| ErrorReply::new(Code::UnacceptableCredential, error.to_string());
    keys::check_user_name(user).map_err(unacceptable)?;
    if lossy::is_ambiguous(user) && alterations.iter().any(|(_, upsertion)| upsertion.is_some()) {
        return Err(ErrorReply::new(Code::UnacceptableCredential, "the user's name is not UTF-8; send it in UTF-8"));
    }
    let mut credentials = BTreeMap::new();
    for (code, upsertion) in alterations {
        let mechanism = match code {
            1 => ScramMechanism::Sha256,
            2 => ScramMechanism::Sha512,
            _ => return Err(ErrorReply::new(Code::UnsupportedSaslMechanism, "the SCRAM mechanism is unknown")),
        };
        let credential = upsertion
            .map(|new| credential_of(mechanism, new).map_err(|error| refused_credential(new, &error)))
            .transpose()?;
        if credentials.insert(mechanism, credential).is_some() {
            return Err(ErrorReply::new(Code::DuplicateResource, "the request changes one password twice"));
        }
    }
    let exists = |mechanism| access.users.get(user).is_some_and(|stored| stored.contains_key(mechanism));
    if credentials.iter().any(|(mechanism, new)| new.is_none() && !exists(mechanism)) {
        return Err(ErrorReply::new(Code::ResourceNotFound, "the user has no password for this mechanism"));
    }
    Ok(AccessChange::SetCredentials { user: user.into(), credentials: credentials.into_iter().collect() })
}

fn refused_credential(new: &ScramCredentialUpsertion, error: &InvalidCredential) -> ErrorReply {
    let has_few = new.iterations < keys::ITERATIONS.start().cast_signed();
    let message = match error {
        InvalidCredential::Iterations if has_few => with_advice("Too few iterations", &error.to_string()),
        InvalidCredential::Iterations => with_advice("Too many iterations", &error.to_string()),
        _ => error.to_string(),
    };
    ErrorReply::new(Code::UnacceptableCredential, message)
}

fn credential_of(
    mechanism: ScramMechanism,
    new: &ScramCredentialUpsertion,
) -> Result<ScramCredential, InvalidCredential> {
    keys::check_length(mechanism, &new.salted_password)?;
    let iterations = u32::try_from(new.iterations).map_err(|_| InvalidCredential::Iterations)?;
    let credential = keys::from_salted_password(mechanism, &new.salted_password, &new.salt, iterations);
    keys::check(mechanism, &credential)?;
    Ok(credential)
}
