//! The outcomes of a request: an answer, silence, or the end of the connection.

use super::login::error::LoginFailure;
use super::reply::{HandlerTiming, Reply};
use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_budget::Shortage;
use highwater_wire::apis::Declared;
use highwater_wire::codec::{self, CodecError, Header};
use highwater_wire::frame::FrameError;
use std::collections::VecDeque;
use std::io;
use std::time::Duration;

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Outcome {
    Reply(Reply),
    /// The connection closes once this reply is written.
    LastReply(Reply, CloseReason),
    /// A produce with acks=0 that succeeded: nothing is sent.
    Silence,
    Close(CloseReason),
}

impl Outcome {
    pub(crate) fn reply(header: &Header, response: &impl Declared) -> Outcome {
        Outcome::encoded(codec::encode_reply(header.correlation_id, header.version, response))
    }

    /// A response that cannot be encoded is a bug here, and closes the connection.
    pub(crate) fn encoded(frame: Result<VecDeque<Bytes>, CodecError>) -> Outcome {
        match frame {
            Ok(segments) => Outcome::Reply(Reply::of_segments(segments)),
            Err(error) => Outcome::Close(error.into()),
        }
    }

    pub(crate) fn with_timing(mut self, timing: HandlerTiming) -> Outcome {
        if let Outcome::Reply(reply) = &mut self {
            reply.timing = timing;
        }
        self
    }
}

/// A request that has begun.
pub(crate) enum Started {
    Ready(Outcome),
    Later(BoxFuture<'static, Outcome>),
    /// A produce before its appends. No later request of the connection begins until this resolves.
    Appending(BoxFuture<'static, Started>),
}

/// The reason why this broker closes a connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("cannot read a request: {0}")]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Login(#[from] LoginFailure),
    #[error("the client failed to log in again, which is reported already")]
    FailedRelogin,
    #[error("cannot write a reply: {0}")]
    Write(#[source] io::Error),
    #[error("the client read none of its replies for {0:?}")]
    NotReading(Duration),
    #[error("a reply of {0} bytes does not fit, because clients have left too many replies unread")]
    NoRoomForReply(usize),
    #[error(transparent)]
    Shortage(#[from] Shortage),
    #[error("the client is slow to send a request or to read a response, and {0}")]
    SlowInShortage(Shortage),
    #[error("a request with {0} elements is too large for this node; send smaller ones, or give the node more memory")]
    TooManyElements(usize),
    #[error("the log has changed while the client left a response unread")]
    RecordsGone,
    #[error("the node has no room for more connections, and this address has the most; does its client leak them?")]
    Displaced,
    #[error("API key {0} is not served here")]
    UnknownApi(i16),
    #[error("version {version} of API key {key} is not served")]
    UnknownVersion { key: i16, version: i16 },
    #[error("a produce with acks=0 failed, and only a closed connection tells its producer: {0}")]
    Unacknowledged(String),
    #[error("an EndTxn on this old connection may be a delayed one; a waiting producer sends it again")]
    LateEndTxn,
    #[error("{0:?} is a broker of another cluster, or was lost in a recovery; check its addresses, or stop it")]
    ForeignBroker(String),
}

impl CloseReason {
    /// Whether an operator can ignore this: the peer went away, the protocol asks for the close, or its cause is
    /// reported already.
    pub(crate) fn is_ordinary(&self) -> bool {
        let gone = |error: &io::Error| {
            use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof};
            matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof)
        };
        match self {
            CloseReason::Frame(FrameError::Idle(_) | FrameError::Truncated(_)) | CloseReason::Unacknowledged(_) => true,
            CloseReason::Frame(FrameError::Io(error)) | CloseReason::Write(error) => gone(error),
            CloseReason::LateEndTxn | CloseReason::RecordsGone | CloseReason::FailedRelogin => true,
            _ => false,
        }
    }
}
