//! Holds a change until its result is known. A client cannot avoid the log by hanging up.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use highwater_metadata::image::Image;
use std::sync::Arc;

/// A request or an intent that changes something.
pub(crate) trait Change: Clone {
    type Response;

    fn is_audited(&self, _: &RequestContext) -> bool {
        true
    }

    /// Losses go to the log even on a node without an audit log.
    fn has_losses(&self) -> bool {
        false
    }

    /// Writes one line for each item. `before` has the names of topics that the change deletes. `response` is `None`
    /// if the client has left.
    fn write_lines(&self, context: &RequestContext, before: &Image, response: Option<&Self::Response>);
}

/// A change under way. Dropping it writes its lines without a result.
pub(crate) struct Pending<'a, C: Change> {
    context: &'a RequestContext,
    /// `None` if no lines are due.
    change: Option<(C, Arc<Image>)>,
}

impl<'a, C: Change> Pending<'a, C> {
    pub(crate) fn begin(context: &'a RequestContext, change: &C) -> Pending<'a, C> {
        let services = &context.services;
        let is_audited = services.audit.is_some() && !context.is_replica_listener && change.is_audited(context);
        Pending {
            context,
            change: (is_audited || change.has_losses()).then(|| (change.clone(), services.quorum.image())),
        }
    }

    pub(crate) fn finish(mut self, response: C::Response) -> C::Response {
        self.write_lines(Some(&response));
        response
    }

    fn write_lines(&mut self, response: Option<&C::Response>) {
        if let Some((change, before)) = self.change.take() {
            change.write_lines(self.context, &before, response);
        }
    }
}

impl<C: Change> Drop for Pending<'_, C> {
    fn drop(&mut self) {
        self.write_lines(None);
    }
}

/// Runs the handler of a request that changes something without the controller.
pub(crate) async fn audited<Q: Change, F: Future<Output = Q::Response>>(
    context: &RequestContext,
    authorized: Authorized<Q>,
    handler: impl FnOnce(Authorized<Q>) -> F,
) -> Q::Response {
    let pending = Pending::begin(context, &authorized.request);
    pending.finish(handler(authorized).await)
}
