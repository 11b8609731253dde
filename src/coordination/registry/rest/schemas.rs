//! The routes below `/schemas`.

use super::call::Call;
use super::response::{Reply, body};
use crate::Registry;
use crate::error::{ErrorKind, Outcome};
use crate::names::{Version, context_label, context_of, is_context};
use crate::view::{Found, Shown, View};
use highwater_budget::{Share, pool};
use highwater_schema::framing::SchemaId;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A larger schema is unpacked and printed on a blocking thread.
const AT_ONCE_BYTES_MAX: usize = 32 << 10;
const LISTED_MAX: usize = 1_000;
const LISTED_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SchemaPart {
    Whole,
    Text,
    Subjects,
    Versions,
    Ids,
}

pub(crate) async fn get(registry: Registry, call: Arc<Call>, part: SchemaPart) -> Reply {
    let id = call.path.id.expect("the route has an id");
    if let Some(body) = at_once(&registry.view(), &call, id, part) {
        return Ok(body);
    }
    if !is_lasting(part) || find_certainly(&registry.view(), &call, id).is_none() {
        registry.refresh().await;
    }
    Ok(registry.read(move |view| by_id(view, &call, id, part)).await?)
}

fn is_lasting(part: SchemaPart) -> bool {
    matches!(part, SchemaPart::Whole | SchemaPart::Text)
}

/// Serves the usual lookup by id on the serving thread. Returns `None` if it needs more work, or would fail.
fn at_once(view: &View, call: &Call, id: SchemaId, part: SchemaPart) -> Option<Vec<u8>> {
    let found = find_certainly(view, call, id).filter(|_| is_lasting(part) && call.all("format").next().is_none())?;
    (found.bytes() <= AT_ONCE_BYTES_MAX && call.access.lists(&found.subject))
        .then(|| schema(view, call, &found, part).ok())?
}

/// Returns `None` also if the request names a subject that lacks the id. The subject of that name in another context
/// may just have got it for another schema.
fn find_certainly(view: &View, call: &Call, id: SchemaId) -> Option<Found> {
    let scope = scope(view, call);
    view.by_id(id, &scope).ok().filter(|found| is_context(&scope) || *found.subject == *scope)
}

fn by_id(view: &View, call: &Call, id: SchemaId, part: SchemaPart) -> Outcome<Vec<u8>> {
    let readable = call.access.by_id(view, id, &scope(view, call))?;
    let uses = view.uses_like(id, &readable);
    let listed = uses.iter().filter(|found| call.access.lists(&found.subject));
    let shown = listed.clone().filter(|found| call.shown().has(found.is_deleted));
    Ok(match part {
        SchemaPart::Whole | SchemaPart::Text => schema(view, call, &readable, part)?,
        SchemaPart::Subjects => {
            body(Vec::from_iter(call.page(BTreeSet::from_iter(shown.map(|found| &*found.subject)))))
        }
        SchemaPart::Versions => body(Vec::from_iter(
            call.page(shown).map(|found| json!({ "subject": &*found.subject, "version": found.version })),
        )),
        SchemaPart::Ids => {
            let ids = BTreeSet::from_iter(listed.map(|found| (context_label(context_of(&found.subject)), found.id)));
            body(Vec::from_iter(call.page(ids).map(|(context, id)| json!({ "context": context, "id": id }))))
        }
    })
}

pub(crate) fn list(view: &View, call: &Call) -> Outcome<Vec<u8>> {
    let (prefix, shown, only_latest) =
        (call.prefix(), if call.flag("deleted") { Shown::All } else { Shown::Live }, call.flag("latestOnly"));
    let versions = view.subjects(&prefix, shown).filter(|subject| call.access.lists(subject)).flat_map(|subject| {
        let latest = only_latest.then(|| view.version(subject, Version::Latest, shown).ok()).flatten();
        latest.into_iter().chain((!only_latest).then(|| view.versions(subject, shown)).into_iter().flatten())
    });
    let page = Vec::from_iter(call.page(versions).take(LISTED_MAX));
    let bytes_max = LISTED_BYTES_MAX.min(pool(Share::Responses).capacity() / 2);
    if page.len() > 1 && page.iter().map(Found::bytes).sum::<usize>() > bytes_max {
        return Err(ErrorKind::TooLarge.because("These schemas are too large for one response. Give a lower limit."));
    }
    // Each schema is unpacked only while it is printed.
    let mut list = vec![b'['];
    for (place, found) in page.iter().enumerate() {
        list.extend((place > 0).then_some(b','));
        list.extend(body(call.entry(view, found)?));
    }
    list.push(b']');
    Ok(list)
}

fn scope(view: &View, call: &Call) -> String {
    view.resolve_alias(&call.scope("subject"))
}

fn schema(view: &View, call: &Call, found: &Found, part: SchemaPart) -> Outcome<Vec<u8>> {
    let entry = call.usable_entry(view, found)?;
    Ok(if part == SchemaPart::Text { entry.content.text.into() } else { body(entry) })
}
