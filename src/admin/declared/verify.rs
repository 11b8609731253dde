//! Tells what declared changes would do.

use super::requests::{self, Batch};
use crate::losses::finder::Finder;
use crate::schemas::service::plan_settings;
use futures::future::join_all;
use highwater_admin_api::role::CallerRole;
use highwater_admin_context::errors;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentError};
use highwater_metadata::losses::LossyChange;
use highwater_platform::clock;
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::*;
use highwater_registry::declared::{self, Step};
use highwater_registry::error::Outcome;
use highwater_registry::names::{Version, qualified};
use highwater_registry::view::View;
use highwater_registry::{deletion, messages};
use highwater_security::sasl::keys::are_equal;
use highwater_security::sasl::mechanism::Mechanism;
use highwater_text::words::named;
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
        Ok(()) => ChangeVerdict { is_needless: has_password(&image, kind), ..ChangeVerdict::default() },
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
    let searches = lossy.chunks(per_search.max(1)).map(|changes| finder.search(changes, DRY_RUN_WAIT, false));
    let found = join_all(Vec::from_iter(searches)).await.into_iter().flatten();
    for ((verdict, change), losses) in open.iter_mut().zip(&lossy).zip(found) {
        let later =
            later_loss(finder, &image, change).filter(|later| losses.iter().all(|loss| loss.kind != later.kind));
        verdict.losses = later.into_iter().chain(losses).collect();
    }
    Ok(verdicts)
}

fn refused(reason: &str) -> ChangeVerdict {
    ChangeVerdict { refusal: Some(reason.to_string()), ..ChangeVerdict::default() }
}

/// Describes a change that deletes no record now. Its need for consent must not depend on the moment of the plan.
fn later_loss(finder: &Finder, image: &Image, change: &LossyChange) -> Option<Loss> {
    let (kind, description) = match change {
        LossyChange::Configs(change) => {
            let stricter = image.stricter_retentions(&finder.parts.config.kafka, change);
            let names = Vec::from_iter(stricter.iter().map(|(topic, _)| &topic.name));
            let compacted = image.earlier_compactions(&finder.parts.config.kafka, change, |name| !is_internal(name));
            let sentences = [
                (!names.is_empty())
                    .then(|| format!("{} will keep fewer records; none of them is due yet", named("topic", &names))),
                (!compacted.is_empty()).then(|| {
                    format!("compaction will delete old values or tombstones of {} earlier", named("topic", &compacted))
                }),
            ];
            (LossKind::Retention, sentences.into_iter().flatten().reduce(|one, other| format!("{one}; {other}"))?)
        }
        LossyChange::Delete(id) => {
            (LossKind::Records, format!("this deletes topic {}, which has no records now", image.topic(*id)?.name))
        }
        LossyChange::Purge(..) => return None,
    };
    Some(Loss { kind: kind.into(), records: Some(0), description })
}

/// Tells whether a user has a key for SCRAM-SHA-512, and each of its keys is among the given ones. Only admins get this far.
fn has_password(image: &Image, kind: &Kind) -> bool {
    let Kind::SetPassword(request) = kind else { return false };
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
    kinds.iter().map(verdict).collect()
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
