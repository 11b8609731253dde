//! The routes below `/config`, `/mode` and `/contexts`. Every caller may read the settings of a context.

use super::call::Call;
use super::response::{Changed, body};
use crate::error::{ErrorKind, Outcome};
use crate::names::{context_label, is_context};
use crate::settings::{self, Config, Mode};
use crate::view::{Shown, View};
use crate::{Registry, deletion};
use highwater_metadata::access::acl::Operation;
use hyper::Method;
use serde_json::{Map, Value, json};
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Setting {
    Config,
    Mode,
}

pub(crate) fn get(view: &View, call: &Call, setting: Setting) -> Outcome<Vec<u8>> {
    let scope = &call.path.subject;
    if !is_context(scope) {
        call.access.require(Operation::Describe, scope)?;
    }
    shown(view, setting, scope, call.flag("defaultToGlobal")).map(body)
}

pub(crate) async fn change(registry: Registry, call: Arc<Call>, setting: Setting, method: Method) -> Changed {
    let scope = call.path.subject.clone();
    call.access.require(Operation::AlterConfigs, &scope)?;
    let code = if setting == Setting::Config { 42_203 } else { 42_204 };
    let fields: Option<Map<String, Value>> = (method == Method::PUT).then(|| call.json(code)).transpose()?;
    let plain = fields.iter().flatten().filter(|(_, value)| !value.is_object());
    let told = Vec::from_iter(plain.map(|(name, value)| format!("{name}={value}")).take(20));
    let made = json!({ "scope": scope, "fields": told });
    let plan = move |view: &View| match (setting, &fields) {
        (Setting::Config, Some(fields)) => {
            let change = settings::plan_config(view, &scope, Some(fields))?;
            Ok((change, settings::changed(Config::default(), fields)?.as_request()))
        }
        (Setting::Mode, Some(fields)) => {
            let mode = Mode::parse(fields.get("mode").and_then(Value::as_str).unwrap_or_default())?;
            // An imported id is taken from the whole context.
            if mode == Mode::Import {
                call.access.require(Operation::AlterConfigs, "")?;
            }
            Ok((settings::plan_mode(view, &scope, Some(mode), call.flag("force"))?, json!({ "mode": mode.name() })))
        }
        (Setting::Config, None) => {
            shown(view, setting, &scope, false).and_then(|old| Ok((settings::plan_config(view, &scope, None)?, old)))
        }
        (Setting::Mode, None) => shown(view, setting, &scope, false)
            .and_then(|old| Ok((settings::plan_mode(view, &scope, None, false)?, old))),
    };
    Ok((body(registry.change(plan).await?), Some(made)))
}

pub(crate) fn contexts(view: &View, call: &Call) -> Outcome<Vec<u8>> {
    let is_visible = |context: &&str| {
        context.is_empty()
            || call.access.allows(Operation::Describe, context)
            || view.subjects(context, Shown::All).any(|subject| call.access.lists(subject))
    };
    Ok(body(Vec::from_iter(call.page(view.contexts().into_iter().filter(is_visible)).map(context_label))))
}

pub(crate) async fn delete_context(registry: Registry, call: Arc<Call>) -> Changed {
    let context = call.path.subject.clone();
    call.access.require(Operation::AlterConfigs, &context)?;
    let made = json!({ "context": context });
    registry.change(move |view| Ok((deletion::plan_context(view, &context)?, ()))).await?;
    Ok((body(json!({})), Some(made)))
}

/// The default context always shows the setting in force.
fn shown(view: &View, setting: Setting, scope: &str, inherits: bool) -> Outcome<Value> {
    let inherits = inherits || scope.is_empty();
    let lacking = |kind: ErrorKind, noun: &str| {
        kind.because(format!("Subject '{scope:.300}' does not have subject-level {noun} configured"))
    };
    match setting {
        Setting::Config if inherits => Ok(json!(view.config(scope))),
        Setting::Config => {
            view.own_config(scope).map(|own| json!(own)).ok_or_else(|| lacking(ErrorKind::NoConfig, "compatibility"))
        }
        Setting::Mode => {
            let mode = if inherits { Some(view.mode(scope)) } else { view.own_mode(scope) };
            mode.map(|mode| json!({ "mode": mode.name() })).ok_or_else(|| lacking(ErrorKind::NoMode, "mode"))
        }
    }
}
