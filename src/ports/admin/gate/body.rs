//! Reads the message of a gRPC request ahead of its service, so that the audit log can name the call's object.
//! Ends the response of a long call whose caller has lost the permission.

use crate::context::raw_codec::RawCodec;
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::codegen::http::HeaderMap;
use tonic::{Status, Streaming};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// Returns the first message, and leaves a body with exactly that message. `None` stands for gRPC's limit of 4 MiB.
pub(crate) async fn peek_message(body: &mut Body, bytes_max: Option<usize>) -> Result<Bytes, Status> {
    let mut messages = Streaming::new_request(RawCodec, std::mem::take(body), None, bytes_max);
    let read = tokio::time::timeout(READ_TIMEOUT, messages.message()).await;
    let message = read.map_err(|_| Status::deadline_exceeded("the request did not arrive in time"))??;
    let message = message.ok_or_else(|| Status::invalid_argument("the request has no message"))?;
    *body = Body::new(EncodeBody::new_client(RawCodec, tokio_stream::once(Ok(message.clone())), None, None));
    Ok(message)
}

/// Passes on a stream of progress until `recheck` fails. It then drops the stream, which stops the call's work.
pub(super) fn while_allowed(body: Body, recheck: impl Fn() -> Result<(), Status> + Send + 'static) -> Body {
    let frames = futures::stream::unfold(Some((body, recheck)), |state| async move {
        let (mut body, recheck) = state?;
        loop {
            let next = tokio::time::timeout(RECHECK_EVERY, body.frame()).await;
            match (next, recheck()) {
                (Ok(None), _) => return None,
                (Ok(Some(frame)), _) if !frame.as_ref().is_ok_and(Frame::is_data) => return Some((frame, None)),
                (_, Err(status)) => {
                    let mut trailers = HeaderMap::new();
                    return Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None));
                }
                (Ok(Some(frame)), Ok(())) => return Some((frame, Some((body, recheck)))),
                (Err(_), Ok(())) => {}
            }
        }
    });
    Body::new(StreamBody::new(futures::StreamExt::fuse(frames)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_stream_ends_with_the_refusal_and_its_work_stops() {
        let (work, progress) = tokio::sync::mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
        let body = Body::new(StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(progress)));
        let ended = while_allowed(body, || Err(Status::permission_denied("gone"))).collect().await.unwrap();
        assert_eq!(Status::from_header_map(ended.trailers().unwrap()).unwrap().message(), "gone");
        assert!(work.is_closed());
    }
}
