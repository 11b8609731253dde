//! Reads the message of a gRPC request ahead of its service, so that the audit log can name the call's object.

use bytes::{Buf, BufMut, Bytes};
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder};
use tonic::{Status, Streaming};

const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the first message, and leaves a body with exactly that message. `None` stands for gRPC's limit of 4 MiB.
pub async fn peek_message(body: &mut Body, bytes_max: Option<usize>) -> Result<Bytes, Status> {
    let mut messages = Streaming::new_request(RawCodec, std::mem::take(body), None, bytes_max);
    let read = tokio::time::timeout(READ_TIMEOUT, messages.message()).await;
    let message = read.map_err(|_| Status::deadline_exceeded("the request did not arrive in time"))??;
    let message = message.ok_or_else(|| Status::invalid_argument("the request has no message"))?;
    *body = Body::new(EncodeBody::new_client(RawCodec, tokio_stream::once(Ok(message.clone())), None, None));
    Ok(message)
}

/// Passes the bytes of a message on as they are.
pub(super) struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawCodec;
    type Decoder = RawCodec;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> RawCodec {
        RawCodec
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(message);
        Ok(())
    }
}
