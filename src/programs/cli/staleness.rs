//! Notices responses from a node without a quorum, so that every command can warn that its view is old.

use super::output;
use highwater_proto::admin::STALE_HEADER;
use highwater_text::amounts;
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::{Channel, Error};

/// The warning about the latest response, if that was stale. Cheap to clone; all clones share it.
#[derive(Clone, Default)]
pub struct Staleness(Arc<Mutex<Option<String>>>);

impl Staleness {
    pub(crate) fn observe(&self, channel: Channel, address: &str) -> ObservedChannel {
        ObservedChannel { channel, address: address.into(), staleness: self.clone() }
    }

    /// Prints the warning, if there is one.
    pub fn warn(&self) {
        if let Some(warning) = self.take() {
            output::note(&format!("warning: {warning}"));
        }
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.0.lock().is_some()
    }

    pub(crate) fn take(&self) -> Option<String> {
        self.0.lock().take()
    }
}

/// Says that a node has no quorum, how old its view is, and what to do.
pub(crate) fn explanation(node: &str, stale_ms: u64) -> String {
    format!(
        "{node} has no quorum, so its view is at least {} old. Start a majority of the controllers, or ask another \
         node with --admin",
        amounts::duration(stale_ms)
    )
}

/// A channel that notes for each response whether it is stale.
#[derive(Clone)]
pub(crate) struct ObservedChannel {
    channel: Channel,
    address: Arc<str>,
    staleness: Staleness,
}

impl Service<Request<Body>> for ObservedChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<Response<Body>, Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Service::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let responding = Service::call(&mut self.channel, request);
        let (address, staleness) = (self.address.clone(), self.staleness.clone());
        Box::pin(async move {
            let response = responding.await?;
            let stale_ms = response.headers().get(STALE_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
            *staleness.0.lock() = stale_ms.map(|stale_ms| explanation(&format!("the node at {address}"), stale_ms));
            Ok(response)
        })
    }
}
