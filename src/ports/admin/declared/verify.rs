//! Tells what declared changes would do.

use super::requests::{self, Batch};
use super::risks;
use crate::context::errors;
use crate::losses::finder::Finder;
use crate::schemas::service::plan_settings;
use futures::future::join_all;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::CallerRole;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentError};
use highwater_platform::{clock, threads};
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::*;
use highwater_registry::declared::{self, Step};
use highwater_registry::error::Outcome;
use highwater_registry::names::{Version, qualified};
use highwater_registry::view::View;
use highwater_registry::{deletion, messages};
use highwater_security::sasl::keys::are_equal;
use highwater_security::sasl::mechanism::Mechanism;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

/// The changes of one call, unless they concern schemas.
const CHANGES_MAX: usize = 1_000;
const DRY_RUN_WAIT: Duration = Duration::from_secs(10);
/// One search asks about its changes of configs in turn, so a call runs this many searches side by side.
const SEARCHES_MAX: usize = 10;

pub(super) async fn verify(
    finder: &Finder,
    role: CallerRole,
    acls: &CallerAcls,
    changes: Vec<DeclaredChange>,
) -> Result<Vec<ChangeVerdict>, Status> {
    let (parts, kinds) = (&finder.parts, requests::kinds(changes)?);
    if kinds.first().is_some_and(requests::is_of_schemas) {
        return parts.registry.read(move |view| Ok(of_schemas(view, &kinds))).await.map_err(errors::of_registry);
    }
    if kinds.len() > CHANGES_MAX {
        return Err(Status::invalid_argument(format!("one call verifies at most {CHANGES_MAX} changes")));
    }
    let (image, mut batch) = (parts.image(), Batch::default());
    let mut verdicts = Vec::from_iter(kinds.iter().map(|kind| match batch.add(parts, &image, role, kind) {
        Ok(()) => of_password(&image, kind).unwrap_or_default(),
        Err(status) => refused(status.message()),
    }));
    // The batch has one item for each of these.
    let mut open = Vec::from_iter(verdicts.iter_mut().filter(|verdict| verdict.refusal.is_none()));
    for (verdict, change) in open.iter_mut().zip(&batch.configs) {
        verdict.is_needless = change.set.is_empty();
    }
    for (verdict, change) in open.iter_mut().zip(&batch.access) {
        let lacking = Intent::ChangeAccess(vec![change.clone()]).feature().and_then(|it| image.require(it).err());
        verdict.refusal = lacking.map(|refusal| refusal.to_string());
    }
    for (verdict, result) in open.iter_mut().zip(batch.submit_topics(parts, true).await?) {
        verdict.may_pass_later = matches!(result, Err(IntentError::InvalidReplicationFactor(_)));
        verdict.refusal = result.err().map(|error| error.to_string());
    }
    let lossy = batch.lossy_changes();
    let per_search = if batch.pruned.is_empty() { lossy.len().div_ceil(SEARCHES_MAX) } else { lossy.len() };
    let searches =
        lossy.chunks(per_search.max(1)).map(|changes| finder.search(changes, DRY_RUN_WAIT, false, acls.clone()));
    let found = join_all(Vec::from_iter(searches)).await.into_iter().flatten();
    threads::blocking(|| {
        for ((verdict, change), losses) in open.iter_mut().zip(&lossy).zip(found) {
            verdict.losses = risks::of_change(&image, &parts.config.kafka, change);
            verdict.losses.retain(|later| losses.iter().all(|loss| loss.kind != later.kind));
            verdict.losses.extend(losses);
        }
        for (verdict, change) in open.iter_mut().zip(&batch.configs).filter(|(verdict, _)| verdict.refusal.is_none()) {
            verdict.refusal = risks::stopped_writes(&image, change);
            verdict.may_pass_later = verdict.refusal.is_some();
        }
    });
    Ok(verdicts)
}

fn refused(reason: &str) -> ChangeVerdict {
    ChangeVerdict { refusal: Some(reason.to_string()), ..ChangeVerdict::default() }
}

/// Only admins get this far.
fn of_password(image: &Image, kind: &Kind) -> Option<ChangeVerdict> {
    let Kind::SetPassword(request) = kind else { return None };
    Some(match has_password(image, request) {
        true => ChangeVerdict { is_needless: true, ..ChangeVerdict::default() },
        false => {
            ChangeVerdict { losses: Vec::from_iter(risks::of_password(image, &request.name)), ..Default::default() }
        }
    })
}

/// Tells whether a user has a key for SCRAM-SHA-512, and each of its keys is among the given ones.
fn has_password(image: &Image, request: &CreateUserRequest) -> bool {
    image.access.users.get(&request.name).is_some_and(|stored| {
        stored.iter().any(|(mechanism, _)| Mechanism::Scram(*mechanism).name() == "SCRAM-SHA-512")
            && stored.iter().all(|(mechanism, credential)| {
                let given = request.keys.iter().find(|keys| keys.mechanism == Mechanism::Scram(*mechanism).name());
                given.is_some_and(|given| are_equal(&given.stored_key, &credential.stored_key))
            })
    })
}

/// Tries the changes in turn on a copy of the registry.
fn of_schemas(view: &View, kinds: &[Kind]) -> Vec<ChangeVerdict> {
    let mut view = view.clone();
    let verdict = |kind| match after(&view, kind) {
        Ok(None) => ChangeVerdict { is_needless: true, ..ChangeVerdict::default() },
        Ok(Some(changed)) => {
            view = changed;
            ChangeVerdict::default()
        }
        Err(error) => refused(&error.message),
    };
    let mut verdicts = Vec::from_iter(kinds.iter().map(verdict));
    let last_of_subjects = BTreeMap::from_iter(kinds.iter().enumerate().filter_map(|(at, kind)| match kind {
        Kind::AddSchema(version) => Some((&version.subject, (at, version))),
        _ => None,
    }));
    for (at, version) in last_of_subjects.into_values() {
        let is_superseded = || messages::to_entry(version.clone()).is_ok_and(|it| declared::is_superseded(&view, &it));
        verdicts[at].is_superseded = verdicts[at].is_needless && is_superseded();
    }
    verdicts
}

/// Returns `None` if the change is needless.
fn after(view: &View, kind: &Kind) -> Outcome<Option<View>> {
    let change = match kind {
        Kind::AddSchema(version) => {
            let (step, after) = declared::step(view, &messages::to_entry(version.clone())?, clock::wall_ms())?;
            return Ok((!matches!(step, Step::Nothing)).then_some(after));
        }
        Kind::AlterSchemaSettings(request) => plan_settings(view, &qualified("", &request.scope), request)?,
        Kind::DeleteSubject(request) => {
            deletion::plan(view, &qualified("", &request.subject), request.version.map(Version::Number), false)?.0
        }
        _ => return Ok(None),
    };
    view.check_open()?;
    view.after(&change).map(Some)
}
