//! Extensions of a call that tell the audit log more than its status does.

use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

/// The number of items that a successful call refused.
#[derive(Clone, Copy)]
pub(crate) struct RefusedItems(pub usize);

impl RefusedItems {
    pub(crate) fn with<T>(self, message: T) -> Response<T> {
        let mut response = Response::new(message);
        response.extensions_mut().insert(self);
        response
    }
}

/// The losses of a change, for people. This extends the request, because a caller who leaves gets no response.
#[derive(Clone, Default)]
pub(crate) struct NotedLosses(Arc<Mutex<Vec<String>>>);

impl NotedLosses {
    pub(crate) fn of<T>(request: &Request<T>) -> NotedLosses {
        request.extensions().get::<NotedLosses>().cloned().unwrap_or_default()
    }

    pub(crate) fn replace(&self, losses: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut *self.0.lock(), losses)
    }
}

/// The result of a streaming call. The headers of its response say Ok before its work has begun.
#[derive(Clone)]
pub(crate) struct StreamResult(watch::Receiver<Option<Status>>);

/// Dropping this without a result says that the caller has left.
pub(crate) struct StreamResultSender(watch::Sender<Option<Status>>);

impl StreamResult {
    pub(crate) fn channel() -> (StreamResultSender, StreamResult) {
        let (sender, receiver) = watch::channel(None);
        (StreamResultSender(sender), StreamResult(receiver))
    }

    /// Returns `None` if the work was abandoned.
    pub(crate) async fn wait(mut self) -> Option<Status> {
        let result = self.0.wait_for(Option::is_some).await.ok()?;
        Option::clone(&result)
    }
}

impl StreamResultSender {
    pub(crate) fn send<T>(self, result: &Result<T, Status>) {
        self.0.send_replace(Some(result.as_ref().err().cloned().unwrap_or_else(|| Status::ok(""))));
    }
}
