//! Reads the message of a gRPC request ahead of its service, so that the audit log can name the call's object.

use bytes::Bytes;
use highwater_admin_context::raw_codec::RawCodec;
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::{Status, Streaming};

const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the first message, and leaves a body with exactly that message. `None` stands for gRPC's limit of 4 MiB.
pub(crate) async fn peek_message(body: &mut Body, bytes_max: Option<usize>) -> Result<Bytes, Status> {
    let mut messages = Streaming::new_request(RawCodec, std::mem::take(body), None, bytes_max);
    let read = tokio::time::timeout(READ_TIMEOUT, messages.message()).await;
    let message = read.map_err(|_| Status::deadline_exceeded("the request did not arrive in time"))??;
    let message = message.ok_or_else(|| Status::invalid_argument("the request has no message"))?;
    *body = Body::new(EncodeBody::new_client(RawCodec, tokio_stream::once(Ok(message.clone())), None, None));
    Ok(message)
}
