//! Keeps an open page current with server-sent events. A part is rendered only when the connection has room, and sent
//! only when it changed.

use super::call::Call;
use super::offers::PermissionsStamp;
use super::pages::{Part, PartKind, RECORD, RECORDS};
use super::record_tail::RecordTail;
use super::view::View;
use axum::response::sse::Event;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use highwater_platform::clock;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The browser takes a node for lost when these events stop.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// A part pauses this many times as long as it took, so that pages put little load on a busy or large cluster.
const PAUSE_PER_WORK: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often a waiting part looks for a change of the visitor's permissions.
const PERMISSIONS_EVERY: Duration = Duration::from_secs(1);

/// Returns the events for a page. The stream ends when the visitor is no longer admitted.
pub(crate) fn events(view: View, parts: Vec<&'static Part>) -> impl Stream<Item = Event> + Send + 'static {
    let view = Arc::new(view);
    let heartbeats = stream::unfold(Duration::ZERO, |pause| async move {
        sleep(pause).await;
        Some((Event::default().retry(Duration::from_millis(500)).data("{}"), HEARTBEAT_EVERY))
    });
    let changes = parts.into_iter().map(|part| changes(view.clone(), part));
    let all = stream::select_all(changes.chain([heartbeats.boxed()]));
    all.take_while(move |_| std::future::ready(view.visitor.caller().is_admitted()))
}

struct Refresher {
    view: Arc<View>,
    part: &'static Part,
    tail: RecordTail,
    sent: Option<String>,
    pause: Duration,
    /// This field and `is_allowed` are those of the last turn.
    permissions: PermissionsStamp,
    is_allowed: bool,
}

fn changes(view: Arc<View>, part: &'static Part) -> BoxStream<'static, Event> {
    let (permissions, tail) = (PermissionsStamp::of(&view.visitor), RecordTail::default());
    let refresher = Refresher { view, part, tail, sent: None, pause: Duration::ZERO, permissions, is_allowed: false };
    stream::unfold(refresher, |mut refresher| async move { Some((refresher.next_change().await, refresher)) }).boxed()
}

impl Refresher {
    async fn next_change(&mut self) -> Event {
        let shows_records = std::ptr::eq(self.part, &RECORDS);
        let is_tail = shows_records && self.view.fields.is_set("live");
        let stands_still = (shows_records && !is_tail) || std::ptr::eq(self.part, &RECORD);
        loop {
            self.wait(stands_still || self.part.kind == PartKind::Controls).await;
            self.permissions = PermissionsStamp::of(&self.view.visitor);
            let allowed_call = self.allowed_call();
            let was_allowed = std::mem::replace(&mut self.is_allowed, allowed_call.is_some());
            if stands_still && self.sent.is_some() && was_allowed == self.is_allowed {
                continue;
            }
            let began = clock::now();
            let html = match allowed_call.filter(|_| is_tail) {
                Some(newest) => self.view.show(self.part, vec![self.tail.advance(&self.view, &newest).await]).await,
                // Records that appear after a grant are a new read for the audit log.
                None => self.view.render_part(self.part, self.sent.is_some() && was_allowed >= self.is_allowed).await,
            };
            self.pause = ((clock::now() - began) * PAUSE_PER_WORK).min(PAUSE_MAX);
            if self.sent.as_ref() != Some(&html) {
                let event = Event::default().data(json!({ "part": self.part.name, "html": html }).to_string());
                self.sent = Some(html);
                return event;
            }
        }
    }

    /// Waits until the part is due, or until the visitor's permissions have changed.
    async fn wait(&self, is_never_due: bool) {
        if self.sent.is_none() {
            return;
        }
        let due = clock::now() + self.part.refresh;
        sleep(self.pause.max(self.part.refresh.min(PERMISSIONS_EVERY))).await;
        while (is_never_due || clock::now() < due) && PermissionsStamp::of(&self.view.visitor) == self.permissions {
            sleep(PERMISSIONS_EVERY).await;
        }
    }

    /// Returns the part's first call, unless the gate would refuse it.
    fn allowed_call(&self) -> Option<Call> {
        let call = (self.part.calls)(&self.view.fields).ok()?.into_iter().next()?;
        self.view.check(&call).is_ok().then_some(call)
    }
}
