//! The routes below `/subjects` and `/compatibility`. Each takes a subject that is an alias for the one that it stands
//! for.

use super::call::Call;
use super::response::{Changed, Failure, Reply, body};
use crate::Registry;
use crate::content::Entry;
use crate::error::{ErrorKind, Outcome};
use crate::names::Version;
use crate::register::{self, Request};
use crate::view::{Found, IMPORTS_MAX, Shown, View};
use highwater_metadata::access::acl::Operation;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum VersionPart {
    Whole,
    Text,
    Referrers,
}

pub(crate) fn list(view: &View, call: &Call) -> Outcome<Vec<u8>> {
    let prefix = call.prefix();
    let subjects = view.subjects(&prefix, call.shown()).filter(|subject| call.access.lists(subject));
    Ok(body(Vec::from_iter(call.page(subjects).map(|subject| &**subject))))
}

pub(crate) fn versions(view: &View, call: &Call) -> Outcome<Vec<u8>> {
    let subject = view.resolve_alias(&call.path.subject);
    call.access.require(Operation::Describe, &subject)?;
    view.check_subject(&subject, call.shown())?;
    Ok(body(Vec::from_iter(call.page(view.versions(&subject, call.shown())).map(|found| found.version))))
}

pub(crate) async fn get(registry: Registry, call: Arc<Call>, part: VersionPart) -> Reply {
    let version = call.path.version.expect("the route has a version");
    if version == Version::Latest || part == VersionPart::Referrers {
        registry.refresh().await;
    }
    Ok(registry.read(move |view| part_of_version(view, &call, version, part)).await?)
}

fn part_of_version(view: &View, call: &Call, version: Version, part: VersionPart) -> Outcome<Vec<u8>> {
    let subject = view.resolve_alias(&call.path.subject);
    let shown = if part == VersionPart::Referrers { Shown::All } else { call.shown() };
    let found = call.access.reveal(view, &subject, view.version(&subject, version, shown))?;
    Ok(match part {
        VersionPart::Whole => body(call.usable_entry(view, &found)?),
        VersionPart::Text => call.usable_entry(view, &found)?.content.text.into(),
        VersionPart::Referrers => {
            let referrers = view.referrers(&found).filter(|one| !one.is_deleted && call.access.lists(&one.subject));
            body(Vec::from_iter(call.page(BTreeSet::from_iter(referrers.map(|one| one.id)))))
        }
    })
}

/// Finds the newest version whose metadata has all the given properties.
pub(crate) fn with_metadata(view: &View, call: &Call) -> Outcome<Vec<u8>> {
    let subject = view.resolve_alias(&call.path.subject);
    call.access.require(Operation::Describe, &subject)?;
    view.check_subject(&subject, call.shown())?;
    for found in view.versions(&subject, call.shown()).rev() {
        let content = view.content(&found)?;
        let has = |(key, value): (&str, &str)| {
            content.metadata.as_ref().and_then(|it| it.properties.get(key)).is_some_and(|own| own == value)
        };
        if call.all("key").zip(call.all("value")).all(has) {
            return Ok(body(call.entry(view, &found)?));
        }
    }
    Err(ErrorKind::NoSchema.because("Schema not found"))
}

pub(crate) async fn lookup(registry: Registry, call: Arc<Call>) -> Reply {
    let request = request(&call)?;
    let read = move |view: &View| {
        let request = Request { subject: view.resolve_alias(&request.subject), ..request.clone() };
        let found =
            check_references(view, &call, &request).and_then(|()| register::lookup(view, &request, call.shown()));
        Ok(body(call.entry(view, &call.access.reveal(view, &request.subject, found)?)?))
    };
    Ok(registry.read(read).await?)
}

pub(crate) async fn test(registry: Registry, call: Arc<Call>) -> Reply {
    let request = request(&call)?;
    let read = move |view: &View| {
        let request = Request { subject: view.resolve_alias(&request.subject), ..request.clone() };
        call.access.require(Operation::Describe, &request.subject)?;
        check_references(view, &call, &request)?;
        let breaks = register::test(view, &request, call.path.version)?;
        let mut verdict = json!({ "is_compatible": breaks.is_empty() });
        if call.flag("verbose") {
            verdict["messages"] = breaks.into();
        }
        Ok(body(verdict))
    };
    registry.refresh().await;
    Ok(registry.read(read).await?)
}

pub(crate) async fn register(registry: Registry, call: Arc<Call>) -> Changed {
    let (request, asking) = (request(&call)?, call.clone());
    let permit = move |view: &View, request: &Request, known: Option<&Found>| {
        asking.access.permit_registration(view, request, known)
    };
    let (found, is_new) = registry.register(request, permit).await?;
    let made = is_new.then(|| json!({ "subject": &*found.subject, "version": found.version, "id": found.id }));
    let entry = registry.read(move |view| call.entry(view, &found)).await?;
    Ok((body(Entry { subject: None, registered_ms: None, deleted: None, ..entry }), made))
}

pub(crate) async fn delete(registry: Registry, call: Arc<Call>) -> Changed {
    let (subject, version, is_permanent) = (call.path.subject.clone(), call.path.version, call.flag("permanent"));
    let plan = move |view: &View| call.access.plan_deletion(view, &view.resolve_alias(&subject), version, is_permanent);
    let numbers = registry.change(plan).await?;
    let made = json!({ "versions": numbers.len(), "last": numbers.last(), "permanent": is_permanent });
    Ok((if version.is_some() { body(numbers.first()) } else { body(numbers) }, Some(made)))
}

fn request(call: &Call) -> Result<Request, Failure> {
    let entry: Entry = call.json(42_201)?;
    if entry.content.references.len() > IMPORTS_MAX {
        return Err(Failure::new(42_201, format!("Invalid schema: it has more than {IMPORTS_MAX} references")));
    }
    Ok(Request { subject: call.path.subject.clone(), entry, normalizes: call.flag("normalize") })
}

fn check_references(view: &View, call: &Call, request: &Request) -> Outcome<()> {
    call.access.check_references(view, &request.subject, &request.entry.content.references)
}
