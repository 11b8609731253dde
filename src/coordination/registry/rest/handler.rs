//! Passes each route to its function.
//!
//! A schema that is found never changes, so its read asks no other node. Lists, settings and latest versions do change,
//! so their reads catch up with the controller first.

use super::call::Call;
use super::response::{Reply, body};
use super::route::{Route, Verb, VersionPart};
use super::{schemas, settings, subjects};
use crate::Registry;
use crate::error::Outcome;
use crate::names::Version;
use crate::view::View;
use serde_json::{Value, json};
use std::sync::Arc;

/// Also returns a description of the change, if the request has made one.
pub(crate) async fn handle(registry: &Registry, route: Route, call: Arc<Call>) -> (Reply, Option<Value>) {
    let changed = match route {
        Route::Register(subject) => subjects::register(registry, subject, call).await,
        Route::Delete(subject, version) => subjects::delete(registry, subject, version, call).await,
        Route::DeleteContext(context) => settings::delete_context(registry, context, call).await,
        Route::Setting(setting, verb @ (Verb::Put | Verb::Delete), scope) => {
            settings::change(registry, setting, verb, scope, call).await
        }
        other => return (read(registry, other, call).await, None),
    };
    changed.map_or_else(|failure| (Err(failure), None), |(body, made)| (Ok(body), made))
}

type Read = Box<dyn Fn(&View, &Call) -> Outcome<Vec<u8>> + Send + Sync>;

async fn read(registry: &Registry, route: Route, call: Arc<Call>) -> Reply {
    let mut is_lasting = matches!(
        route,
        Route::Lookup(_) | Route::Version(_, Version::Number(_), VersionPart::Whole | VersionPart::Text)
    ) || matches!(route, Route::Schema(_, part) if schemas::is_lasting(part));
    let read: Read = match route {
        Route::Fixed(text) => return Ok(text.into()),
        Route::Release => return Ok(body(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "highwater" }))),
        Route::ClusterId => {
            let id = registry.view().image.cluster_id.to_string();
            let clusters = json!({ "kafka-cluster": id, "schema-registry-cluster": "schema-registry" });
            return Ok(body(json!({ "scope": { "path": [], "clusters": clusters } })));
        }
        Route::Schema(id, part) => match schemas::at_once(&registry.view(), &call, id, part) {
            Some(body) => return Ok(body),
            None => {
                is_lasting &= schemas::find_certainly(&registry.view(), &call, id).is_some();
                Box::new(move |view, call| schemas::by_id(view, call, id, part))
            }
        },
        Route::NextId => Box::new(|view, _| Ok(body(json!({ "nextId": view.image.schemas.id_above_all() })))),
        Route::Schemas => Box::new(schemas::list),
        Route::Contexts => Box::new(settings::contexts),
        Route::Subjects => Box::new(subjects::list),
        Route::Versions(subject) => Box::new(move |view, call| subjects::versions(view, call, &subject)),
        Route::Version(subject, version, part) => {
            Box::new(move |view, call| subjects::version(view, call, &subject, version, part))
        }
        Route::WithMetadata(subject) => Box::new(move |view, call| subjects::with_metadata(view, call, &subject)),
        Route::Lookup(subject) => {
            let request = subjects::request(&call, subject)?;
            Box::new(move |view, call| subjects::lookup(view, call, &request))
        }
        Route::Test(subject, version) => {
            let request = subjects::request(&call, subject)?;
            Box::new(move |view, call| subjects::test(view, call, &request, version))
        }
        Route::Setting(setting, _, scope) => Box::new(move |view, call| settings::get(view, call, setting, &scope)),
        Route::Register(_) | Route::Delete(..) | Route::DeleteContext(_) => unreachable!("changes are handled above"),
    };
    if !is_lasting {
        registry.refresh().await;
    }
    Ok(registry.read(move |view| read(view, &call)).await?)
}
