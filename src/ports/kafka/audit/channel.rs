//! The way to the controller, closed to all but the audit log.

use highwater_metadata::intent::ControllerChannel;
use std::sync::Arc;

/// A channel that handlers can use only through `RequestContext::controller`.
pub struct AuditedChannel(pub(super) Arc<dyn ControllerChannel>);

impl AuditedChannel {
    pub fn new(channel: Arc<dyn ControllerChannel>) -> AuditedChannel {
        AuditedChannel(channel)
    }
}
