//! One page, as one visitor sees it.

use super::call::{Call, Reply};
use super::fields::Fields;
use super::offers;
use super::pages::{self, Part, PartKind};
use super::templates::{self, Context, Templates};
use futures::future::join_all;
use highwater_admin::gate::caller::Credential;
use highwater_admin::gate::visitor::Visitor;
use highwater_admin_api::role::Role;
use highwater_platform::clock;
use minijinja::value::Serde;
use minijinja::{Value, context};
use std::time::Duration;
use tonic::{Code, Status};

/// How long a page waits for its parts. A slower part follows on the page's live stream.
const FIRST_PAINT: Duration = Duration::from_millis(400);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct View {
    pub templates: Templates,
    pub visitor: Visitor,
    pub page: String,
    /// The query string of a page, or the form of an action.
    pub fields: Fields,
    pub is_dev: bool,
}

impl View {
    pub(crate) async fn render_page(&self, parts: &[&'static Part]) -> String {
        let rendered = join_all(parts.iter().filter(|part| part.kind != PartKind::Controls).map(|part| async {
            let html = tokio::time::timeout(FIRST_PAINT, self.render_part(part, false)).await.ok();
            (part.name, Value::from(html.map(Value::from_safe_string)))
        }));
        let parts = Value::from_pairs(rendered.await);
        let mut context = self.context();
        context.insert("parts", parts);
        self.templates.render(format!("pages/{}.html", self.page), context, Vec::new()).await
    }

    pub(crate) async fn render_part(&self, part: &Part, is_refresh: bool) -> String {
        // Templates page some lists themselves, and need a number for it.
        let calls = match self.fields.number::<u32>("skip").and_then(|_| (part.calls)(&self.fields)) {
            Ok(calls) => calls,
            Err(_) if part.kind == PartKind::Controls => Vec::new(),
            Err(reason) => return templates::failure(&Status::invalid_argument(reason)),
        };
        let replies = join_all(calls.iter().enumerate().map(|(place, call)| async move {
            let is_asked_for = place == 0 && part.kind == PartKind::Main;
            match self.check(call) {
                Err(denied) if !is_asked_for => call.reply(Err(denied)),
                _ => self.read(call, is_refresh).await,
            }
        }));
        let replies = replies.await;
        match replies.first().and_then(|reply| reply.response.as_ref().err()).map(Status::code) {
            Some(Code::PermissionDenied | Code::NotFound) if part.kind == PartKind::Extra => String::new(),
            _ => self.show(part, replies).await,
        }
    }

    /// Tells whether the gate would allow a call, without a line in the audit log.
    pub(crate) fn check(&self, call: &Call) -> Result<(), Status> {
        self.visitor.check(call.method, Some(&call.request))
    }

    pub(crate) async fn show(&self, part: &Part, replies: Vec<Reply>) -> String {
        self.templates.render(format!("parts/{}.html", part.name), self.context(), replies).await
    }

    /// Makes a call for a page. A refresh that would be denied is not made, because it would fill the audit log.
    pub(crate) async fn read(&self, call: &Call, is_refresh: bool) -> Reply {
        if is_refresh && let Err(denied) = self.check(call) {
            return call.reply(Err(denied));
        }
        let reply = tokio::time::timeout(CALL_TIMEOUT, call.perform(&self.visitor, is_refresh)).await;
        reply.unwrap_or_else(|_| call.reply(Err(Status::deadline_exceeded("the cluster did not answer in time"))))
    }

    /// Returns the names that every template can use.
    pub(crate) fn context(&self) -> Context {
        let (caller, visitor) = (self.visitor.caller(), self.visitor.clone());
        let visitor_facts = context! {
            name => caller.login.as_ref().map_or(&caller.name, |login| &login.identity.principal.name),
            is_admitted => caller.is_admitted(),
            is_anonymous => caller.credential == Credential::None,
            role => caller.role.map(Role::name),
            is_limited_by_acls => caller.acls.permissions().is_some(),
            can_sign_out => matches!(caller.credential, Credential::Token | Credential::Session),
            can_sign_in => self.visitor.takes_tokens() || self.visitor.sign_in_ways().takes_passwords,
            takes_tokens => self.visitor.takes_tokens(),
        };
        Context::from([
            ("page", Value::from(self.page.as_str())),
            ("fields", Value::from(Serde(&self.fields))),
            ("visitor", visitor_facts),
            ("may", Value::from_function(move |method: String, fields| offers::may(&visitor, &method, fields))),
            ("dev", Value::from(self.is_dev && caller.role == Some(Role::Admin))),
            ("stale", Value::from(self.visitor.is_stale())),
            ("now_ms", Value::from(clock::wall_ms())),
            ("rows", Value::from(pages::ROWS)),
            ("version", Value::from(env!("CARGO_PKG_VERSION"))),
        ])
    }
}
