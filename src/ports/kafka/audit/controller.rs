//! Sends the intents of a client to the controller, and audits them.

use super::losses;
use super::pending::Pending;
use crate::context::RequestContext;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, SubmitError, SubmitFuture};
use std::time::Duration;

/// The channel to the controller, in the name of one request's client.
pub(crate) struct ClientChannel(RequestContext);

impl RequestContext {
    pub(crate) fn controller(&self) -> ClientChannel {
        ClientChannel(self.clone())
    }
}

impl ClientChannel {
    pub(crate) async fn submit(&self, intent: Intent, timeout: Duration) -> Result<IntentAnswer, SubmitError> {
        let intent = losses::of_intent(&self.0, intent, timeout).await;
        let pending = Pending::begin(&self.0, &intent);
        pending.finish(self.0.services.controller.0.submit(intent.change, timeout).await)
    }
}

impl ControllerChannel for ClientChannel {
    fn submit(&self, intent: Intent, timeout: Duration) -> SubmitFuture<'_> {
        Box::pin(ClientChannel::submit(self, intent, timeout))
    }
}
