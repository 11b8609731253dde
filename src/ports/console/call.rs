//! A call of the admin API, and its response.

use bytes::Bytes;
use highwater_admin::gate::visitor::Visitor;
use prost::Message;
use tonic::Status;

#[derive(Clone)]
pub(crate) struct Call {
    /// The name under which templates find the response.
    pub name: &'static str,
    /// The service and its method, such as `Topics/List`.
    pub method: &'static str,
    pub request: Bytes,
}

/// The encoded response to a call, or its refusal.
pub(crate) struct Reply {
    pub name: &'static str,
    pub method: &'static str,
    pub response: Result<Bytes, Status>,
}

impl Call {
    pub(crate) fn new(name: &'static str, method: &'static str, request: &impl Message) -> Call {
        Call { name, method, request: request.encode_to_vec().into() }
    }

    pub(crate) async fn perform(&self, visitor: &Visitor, is_refresh: bool) -> Reply {
        self.reply(visitor.call(self.method, self.request.clone(), is_refresh).await)
    }

    pub(crate) fn reply(&self, response: Result<Bytes, Status>) -> Reply {
        Reply { name: self.name, method: self.method, response }
    }
}
