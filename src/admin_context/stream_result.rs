//! Tells the audit log how a streaming call has ended. The headers of its response say Ok before its work has begun.

use tokio::sync::watch;
use tonic::Status;

/// The result of a call's work, as an extension of its response.
#[derive(Clone)]
pub struct StreamResult(watch::Receiver<Option<Status>>);

/// Dropping this without a result says that the caller has left.
pub struct StreamResultSender(watch::Sender<Option<Status>>);

impl StreamResult {
    pub fn channel() -> (StreamResultSender, StreamResult) {
        let (sender, receiver) = watch::channel(None);
        (StreamResultSender(sender), StreamResult(receiver))
    }

    /// Returns `None` if the work was abandoned.
    pub async fn wait(mut self) -> Option<Status> {
        let result = self.0.wait_for(Option::is_some).await.ok()?;
        Option::clone(&result)
    }
}

impl StreamResultSender {
    pub fn send<T>(self, result: &Result<T, Status>) {
        self.0.send_replace(Some(result.as_ref().err().cloned().unwrap_or_else(|| Status::ok(""))));
    }
}
