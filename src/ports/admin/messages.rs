//! Counts the messages of the admin port while a caller sends or takes them.
//!
//! Small messages always pass, so probes and most commands never wait. While the memory is used up, large requests and
//! the large responses of reads are refused, and the connections that hold it for long are closed.

use super::gate::methods::{self, Effect};
use bytes::Bytes;
use futures::StreamExt;
use highwater_budget::{LeasedBytes, Portion, Share, pool};
use highwater_platform::tls::connections::ConnectionInfo;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Method, Request, Response, StatusCode, header};

/// The memory of a connection covers messages up to this size.
const UNCOUNTED_BYTES_MAX: usize = 2 << 10;
const SMALL_BYTES_MAX: usize = 32 << 10;

/// The memory of one call.
#[derive(Clone)]
pub(crate) struct CallMemory {
    all_calls: Portion,
    /// The connection counts as busy while this lives.
    connection: ConnectionInfo,
    /// The caller of a change must learn its outcome, so only a read may lose its response.
    is_read: bool,
}

impl CallMemory {
    pub(crate) fn of(request: &Request<Body>, all_calls: &Portion) -> Option<CallMemory> {
        let connection = request.extensions().get::<ConnectionInfo>()?.for_call();
        let is_read = request.method() == Method::GET
            || methods::of(request.uri().path()).is_none_or(|method| method.effect != Effect::Change);
        Some(CallMemory { all_calls: all_calls.clone(), connection, is_read })
    }

    pub(crate) fn count_request(self, body: Body) -> Body {
        if body.size_hint().upper().is_some_and(|bytes| bytes <= UNCOUNTED_BYTES_MAX as u64) {
            return body;
        }
        let (mut received, mut held) = (0, None);
        Body::new(StreamBody::new(BodyStream::new(body).map(move |frame| {
            let (frame, before) = (frame?, received);
            received += frame.data_ref().map_or(0, Bytes::len);
            if received > SMALL_BYTES_MAX && self.all_calls.is_full_beside(before) {
                return Err(shortage());
            }
            if received > UNCOUNTED_BYTES_MAX {
                held.get_or_insert_with(|| self.all_calls.hold_for_peer(0, self.connection.closer()))
                    .0
                    .resize(received);
            }
            Ok(frame)
        })))
    }

    pub(crate) fn count_response(self, mut response: Response<Body>) -> Response<Body> {
        if let Some(bytes) = response.body().size_hint().exact() {
            if bytes <= UNCOUNTED_BYTES_MAX as u64 {
                return response;
            }
            if self.refuses(bytes as usize) {
                let mut refusal = Response::new(Body::new(format!("{}\n", shortage().message())));
                *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                return refusal;
            }
            response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
        }
        let is_stream = response.body().size_hint().exact().is_none();
        let count = move |frame: Frame<Bytes>| match frame.data_ref().map_or(0, Bytes::len) {
            ..=UNCOUNTED_BYTES_MAX => frame,
            bytes if is_stream && self.refuses(bytes) => {
                let mut trailers = HeaderMap::new();
                let _always_valid = shortage().add_header(&mut trailers);
                Frame::trailers(trailers)
            }
            bytes => {
                let held = self.all_calls.hold_for_peer(bytes, self.connection.closer());
                frame.map_data(|data| Bytes::from_owner(LeasedBytes(data, held)))
            }
        };
        response.map(|body| Body::new(body.map_frame(count)))
    }

    fn refuses(&self, bytes: usize) -> bool {
        self.is_read && bytes > SMALL_BYTES_MAX && self.all_calls.is_full_beside(0)
    }
}

fn shortage() -> Status {
    Status::unavailable(pool(Share::Admin).refuse().to_string())
}
