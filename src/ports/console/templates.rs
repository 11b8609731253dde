//! Renders templates, away from the threads that serve clients.

use super::call::Reply;
use super::{files, filters, values};
use highwater_platform::threads;
use highwater_text::escape::escaped;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value, escape_formatter};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;
use tonic::{Code, Status};

/// Bounds the processor time that all visitors together can take from the node.
const RENDERINGS_MAX: usize = 2;

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(environment);

/// The names that a template can use.
pub(crate) type Context = BTreeMap<&'static str, Value>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Templates {
    turns: Arc<Semaphore>,
}

impl Templates {
    pub(crate) fn new() -> Templates {
        Templates { turns: Arc::new(Semaphore::new(RENDERINGS_MAX)) }
    }

    /// Renders a template with the responses in its context. If the first call failed, the result shows that failure
    /// instead. The response to any other failed call is `none`.
    pub(crate) async fn render(&self, name: String, context: Context, replies: Vec<Reply>) -> String {
        let turn = self.turns.clone().acquire_owned().await;
        let rendered = threads::spawn_blocking(move || {
            let _turn = turn;
            render(&name, context, replies)
        });
        rendered.await.unwrap_or_default()
    }
}

fn render(name: &str, mut context: Context, replies: Vec<Reply>) -> String {
    for (place, reply) in replies.into_iter().enumerate() {
        let decoded = |bytes: bytes::Bytes| values::of_response(reply.method, &bytes).map_err(Status::internal);
        match reply.response.and_then(decoded) {
            Err(status) if place == 0 => return failure(&status),
            result => context.insert(reply.name, Value::from(result.ok())),
        };
    }
    fill(name, context).unwrap_or_else(|error| {
        logging::debug!(template = name, "cannot render: {error:#}");
        failure(&Status::internal(format!("the console has a bug: {error}")))
    })
}

/// Returns the HTML that tells of a failure.
pub(crate) fn failure(status: &Status) -> String {
    let kind = match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => "denied",
        Code::Internal => "bug",
        _ => "failed",
    };
    let context = Context::from([("kind", kind.into()), ("message", status.message().into())]);
    fill("failure.html", context).unwrap_or_default()
}

fn fill(name: &str, context: Context) -> Result<String, minijinja::Error> {
    let fresh = files::sources().map(|_| environment());
    let template = fresh.as_ref().unwrap_or_else(|| &ENVIRONMENT).get_template(name)?;
    template.render(Value::from_pairs(context))
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_loader(|name| Ok(files::template(name)));
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    // Every value passes here, so no template can forget the escapes. Safe values are HTML that has passed already.
    environment.set_formatter(|out, state, value| match value.as_str().filter(|_| !value.is_safe()).map(escaped) {
        Some(Cow::Owned(text)) => escape_formatter(out, state, &Value::from(text)),
        _ => escape_formatter(out, state, value),
    });
    // A misspelt field is an error. Only conditions may ask for something undefined.
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.remove_filter("safe");
    environment.remove_filter("tojson");
    filters::register(&mut environment);
    environment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_compiles_and_has_no_inline_code() {
        let names = files::template_names();
        assert!(names.len() > 20, "{names:?}");
        for name in names {
            let template = ENVIRONMENT.get_template(name).unwrap_or_else(|error| panic!("{error:#}"));
            for forbidden in [" style=", " onclick=", "<style", "autoescape"] {
                assert!(!template.source().contains(forbidden), "{name} has {forbidden}");
            }
        }
    }

    #[test]
    fn a_failure_shows_its_message_as_text() {
        let html = failure(&Status::not_found("there is no topic '<script>'"));
        assert!(html.contains("&lt;script&gt;") && !html.contains("<script"), "{html}");
    }
}
