//! Runs long work for as long as its caller reads the stream of its progress.

use crate::context::audit_notes::StreamResult;
use highwater_proto::admin::RestoreResponse;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

const MESSAGES_MAX: usize = 16;

pub(crate) type ProgressStream<T> = ReceiverStream<Result<T, Status>>;

pub(crate) struct Progress<T>(mpsc::Sender<Result<T, Status>>);

impl<T> Progress<T> {
    pub(crate) async fn send(&self, message: T) {
        // The work is dropped as soon as the caller is gone.
        let _ = self.0.send(Ok(message)).await;
    }
}

impl Progress<RestoreResponse> {
    pub(crate) async fn step(&self, step: &str, done: usize, total: usize) {
        self.send(RestoreResponse { step: step.to_string(), done: done as u64, total: total as u64, summary: None })
            .await;
    }
}

/// Starts `work`. Its result is the last message of the stream.
pub(crate) fn start<T, F>(work: impl FnOnce(Progress<T>) -> F) -> Response<ProgressStream<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
    let work = work(Progress(sender.clone()));
    let (audited, result) = StreamResult::channel();
    tokio::spawn(async move {
        let last = tokio::select! {
            last = work => last,
            () = sender.closed() => return,
        };
        audited.send(&last);
        let _caller_may_be_gone = sender.send(last).await;
    });
    let mut response = Response::new(ReceiverStream::new(receiver));
    response.extensions_mut().insert(result);
    response
}

/// Returns the status for a failure of the store, or a state that forbids the call.
pub(crate) fn refused(error: impl ToString) -> Status {
    Status::failed_precondition(error.to_string())
}
