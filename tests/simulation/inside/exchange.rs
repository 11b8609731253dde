//! A request of a client with the body of its response.

use crate::report;
use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Request};
use std::fmt::Debug;

pub(super) struct Exchange<'a, T> {
    pub version: i16,
    pub request: &'a T,
    pub body: &'a Bytes,
}

impl<T: Request> Exchange<'_, T> {
    /// Calls `check` if the request is one of its API.
    pub(super) fn if_of<Api: Request>(&self, check: impl FnOnce(Api, Api::Response)) {
        let mut bytes = BytesMut::new();
        if Api::KEY == T::KEY
            && self.request.encode(&mut bytes, self.version).is_ok()
            && let Ok(request) = Api::decode(&mut bytes, self.version)
            && let Ok(response) = Api::Response::decode(&mut self.body.clone(), self.version)
        {
            check(request, response);
        }
    }
}

pub(super) fn demand(is_committed: bool, request: &dyn Debug, response: &dyn Debug) {
    if !is_committed {
        report::fail("response before commit", format_args!("{response:?}\n  for {request:?}"));
    }
}
