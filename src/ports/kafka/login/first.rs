//! Serves a new connection until its client has logged in.
//!
//! This loop takes one small request at a time and never reads ahead. It cannot reach any handler but ApiVersions.

use super::conversation::Conversation;
use super::error::LoginFailure;
use super::session::Session;
use crate::audit::logins;
use crate::authorize::verdict;
use crate::context::RequestContext;
use crate::handlers::cluster::api_versions;
use crate::outcome::{CloseReason, Outcome};
use crate::reply::Reply;
use bytes::Bytes;
use highwater_platform::stop::stopped;
use highwater_security::sasl::counts;
use highwater_wire::apis::{self, API_VERSIONS, SASL_AUTHENTICATE, SASL_HANDSHAKE};
use highwater_wire::codec::{self, Header};
use highwater_wire::frame::FrameError;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// A client needs five requests at most: ApiVersions twice, the handshake, and the two messages of SCRAM.
const REQUESTS_MAX: usize = 8;
/// The answers fit into the socket's buffer, so a write takes no time unless the connection is broken.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a refused client has to close the connection itself. kafka-python drops an answer that arrives together
/// with the close, and its user would never learn why the login failed.
const CLOSE_WAIT_MAX: Duration = Duration::from_millis(250);

/// Waits for the login if the listener has SASL, and puts its identity into `context`. Returns `None` if the node stops.
pub(crate) async fn run(
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
    context: &mut RequestContext,
    mut stop: watch::Receiver<bool>,
) -> Result<Option<Session>, CloseReason> {
    let listeners = &context.services.config.kafka_listeners;
    let is_open = listeners.iter().any(|listener| *listener.name == *context.listener && !listener.protocol.has_sasl());
    if is_open || context.is_replica_listener {
        return Ok(Some(Session::without_login()));
    }
    tokio::select! {
        // The box keeps the login's state out of the connection's task, which lives much longer.
        session = Box::pin(log_in(reader, writer, context)) => session.map(Some),
        () = stopped(&mut stop) => Ok(None),
    }
}

async fn log_in(
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
    context: &mut RequestContext,
) -> Result<Session, CloseReason> {
    let mut conversation = Conversation::new(context.services.clone(), context.listener.clone(), context.peer.ip());
    let allowed = context.services.logins.timeout;
    let deadline = Instant::now() + allowed;
    for _ in 0..REQUESTS_MAX {
        let outcome = match timeout_at(deadline, answer_next(reader, context, &mut conversation)).await {
            Ok(answered) => answered.unwrap_or_else(Outcome::Close),
            Err(_) => Outcome::Close(LoginFailure::Timeout(allowed).into()),
        };
        logins::note_outcome(context, &outcome);
        conversation.delay_failure(&outcome).await;
        match outcome {
            Outcome::Reply(reply) => write(writer, reply).await.map_err(CloseReason::Write)?,
            Outcome::Silence => {}
            Outcome::LastReply(reply, reason) => {
                // The log must tell of the failed login even if the client has not waited for the answer.
                let _ = write(writer, reply).await;
                let _closed_or_time_up = timeout(CLOSE_WAIT_MAX, reader.read_u8()).await;
                return Err(reason);
            }
            Outcome::Close(reason) => return Err(reason),
        }
        if let Some(login) = &conversation.login {
            logging::debug!(peer = %context.peer, principal = %login.identity.principal, "a client logged in");
            context.identity = login.identity.clone();
            return Ok(Session::after(conversation));
        }
    }
    counts::LOGIN_FAILURES.increment();
    let reason = LoginFailure::OutOfOrder("the client sent too many requests before its login").into();
    logins::failed_login(context, &reason);
    Err(reason)
}

async fn answer_next(
    reader: &mut (impl AsyncRead + Unpin),
    context: &RequestContext,
    conversation: &mut Conversation,
) -> Result<Outcome, CloseReason> {
    let length = reader.read_u32().await.map_err(FrameError::Io)?;
    conversation.check_size(length as usize)?;
    // The buffer grows only with the bytes that arrive.
    let mut frame = Vec::new();
    if reader.take(length.into()).read_to_end(&mut frame).await.map_err(FrameError::Io)? < length as usize {
        return Err(FrameError::Truncated(frame.len()).into());
    }
    if conversation.expects_bare_messages {
        return conversation.answer_bare(&frame).await;
    }
    let mut body = Bytes::from(frame);
    let header = codec::decode_header(&mut body)?;
    context.traffic.set_client_id(header.client_id.as_deref().unwrap_or_default());
    match header.api_key {
        API_VERSIONS => answer_api_versions(context, header, body).await,
        SASL_HANDSHAKE | SASL_AUTHENTICATE => conversation.answer(&header, body).await,
        other => Err(LoginFailure::NotLoggedIn(other).into()),
    }
}

async fn answer_api_versions(context: &RequestContext, header: Header, body: Bytes) -> Result<Outcome, CloseReason> {
    let version = header.version;
    if !apis::find(API_VERSIONS, false).is_some_and(|api| api.serves(version)) {
        return Ok(Outcome::reply(&Header { version: 0, ..header }, &api_versions::unsupported(false)));
    }
    let request = codec::decode_request(API_VERSIONS, version, body)?;
    let context = RequestContext { version, ..context.clone() };
    let response = verdict::answer(&context, request, |request| api_versions::handle(&context, request)).await;
    Ok(Outcome::reply(&header, &response))
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), reply: Reply) -> io::Result<()> {
    let written = async {
        for segment in &reply.segments {
            writer.write_all(segment).await?;
        }
        writer.flush().await
    };
    timeout(WRITE_TIMEOUT, written).await?
}
