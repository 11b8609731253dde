//! Tells refusals of clients from ordinary errors and closes, and reports them to `telemetry/refusals`.

use super::context::RequestContext;
use super::errors::Code;
use super::login::error::LoginFailure;
use super::outcome::CloseReason;
use highwater_telemetry::refusals::cause::{Cause, Refusal};
use highwater_telemetry::refusals::report;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use highwater_wire::codec::{CodecError, Header};
use highwater_wire::frame::FrameError;
use highwater_wire::guard::GuardError;
use highwater_wire::{apis, error_code};
use std::io::ErrorKind;
use std::net::SocketAddr;

const UPGRADE: &str = "upgrade the client, or remove a setting that pins it to an old broker version";

/// Reports the refusal of the request of `context`.
pub(crate) fn note(context: &RequestContext, cause: Cause, reason: impl ToString, advice: &'static str) {
    report::note(Refusal {
        client_id: context.client_id.clone(),
        principal: context.identity.principal.to_string(),
        request: request_name(context.api_key, Some(context.version)),
        advice,
        ..Refusal::at(context.peer, &context.listener, cause, reason)
    });
}

/// Reports a request whose version gets an error, and keeps its connection.
pub(crate) fn note_old_version(context: &RequestContext, header: &Header) {
    let Header { api_key: key, version, .. } = *header;
    note_close(context.peer, &context.listener, &context.traffic, &CloseReason::UnknownVersion { key, version });
}

/// Reports an error code in a response, unless it is ordinary. A denial is reported where it is decided.
pub(crate) fn note_code(context: &RequestContext, code: Code) {
    if let Some((cause, advice)) = verdict_on_code(code).filter(|_| !context.is_replica_listener) {
        let name = error_code::name(code.code()).unwrap_or_else(|| code.to_string());
        note(context, cause, format_args!("the response has the error {name}"), advice);
    }
}

/// Reports the end of a connection, unless it is ordinary.
pub(crate) fn note_close(peer: SocketAddr, listener: &str, traffic: &ConnectionTraffic, reason: &CloseReason) {
    if reason.is_ordinary() {
        return logging::debug!(%peer, %reason, "connection closed");
    }
    let request = match *reason {
        CloseReason::UnknownApi(key) | CloseReason::Login(LoginFailure::NotLoggedIn(key)) => request_name(key, None),
        CloseReason::UnknownVersion { key, version }
        | CloseReason::Codec(CodecError::Decode { key, version, .. } | CodecError::Encode { key, version, .. }) => {
            request_name(key, Some(version))
        }
        // The guard's errors name their request themselves.
        _ => String::new(),
    };
    let ((cause, advice), client) = (verdict_on_close(reason), traffic.client());
    let (client_id, principal) = (client.client_id.to_string(), client.principal.to_string());
    report::note(Refusal { client_id, principal, request, advice, ..Refusal::at(peer, listener, cause, reason) });
}

fn request_name(key: i16, version: Option<i16>) -> String {
    let name = apis::name(key).unwrap_or_else(|| format!("API {key}"));
    version.map_or(name.clone(), |version| format!("{name} v{version}"))
}

/// Returns the cause and the advice for a code, or `None` if clients meet it in their ordinary work.
pub(crate) fn verdict_on_code(code: Code) -> Option<(Cause, &'static str)> {
    use Code::*;
    Some(match code {
        UnsupportedVersion | UnsupportedForMessageFormat | UnsupportedCompressionType => (Cause::Unsupported, UPGRADE),
        IllegalSaslState => (Cause::Login, "this listener takes no logins; check the port and security.protocol"),
        // Clients retry these, mostly in vain.
        CorruptMessage => (Cause::Records, ""),
        ShareSessionLimitReached => (Cause::Request, "raise group.share.max.share.sessions, or run fewer members"),
        _ if code.is_retriable() => return None,
        TopicAuthorizationFailed
        | GroupAuthorizationFailed
        | ClusterAuthorizationFailed
        | TransactionalIdAuthorizationFailed
        | DelegationTokenAuthorizationFailed => return None,
        // Steps of a group's protocol.
        RebalanceInProgress
        | MemberIdRequired
        | UnknownMemberId
        | IllegalGeneration
        | FencedMemberEpoch
        | StaleMemberEpoch
        | InvalidRecordState
        | UnknownSubscriptionId => return None,
        // Clients recover from these after a failover or a deletion.
        OffsetOutOfRange
        | OffsetMovedToTieredStorage
        | OutOfOrderSequenceNumber
        | DuplicateSequenceNumber
        | UnknownProducerId
        | ConcurrentTransactions
        | OperationNotAttempted
        | BrokerNotAvailable => return None,
        // These only tell whether something exists.
        TopicAlreadyExists
        | GroupIdNotFound
        | ResourceNotFound
        | TransactionalIdNotFound
        | NoReassignmentInProgress
        | SecurityDisabled => return None,
        InconsistentGroupProtocol | UnsupportedAssignor => {
            (Cause::Request, "give all members of the group one protocol and assignor")
        }
        InvalidSessionTimeout => (Cause::Request, "see group.min.session.timeout.ms and group.max.session.timeout.ms"),
        InvalidTransactionTimeout => (Cause::Request, "see transaction.max.timeout.ms"),
        OffsetMetadataTooLarge => (Cause::Request, "see offset.metadata.max.bytes"),
        FencedInstanceId | UnreleasedInstanceId => (Cause::Request, "give each member its own group.instance.id"),
        ProducerFenced | InvalidProducerEpoch => {
            (Cause::Request, "another producer has its transactional.id, or its transaction has timed out")
        }
        _ => (Cause::Request, "the client's own log may have the whole message"),
    })
}

fn verdict_on_close(reason: &CloseReason) -> (Cause, &'static str) {
    const READ_SOONER: &str = "look for long pauses of the client, and for losses in its network";
    match reason {
        CloseReason::Frame(FrameError::TooLarge { length, .. }) => verdict_on_length(*length).unwrap_or((
            Cause::Request,
            "lower the client's max.request.size, or raise socket.request.max.bytes and the node's memory",
        )),
        CloseReason::Login(LoginFailure::TooLarge { bytes, .. }) => {
            verdict_on_length(*bytes).unwrap_or((Cause::Login, ""))
        }
        CloseReason::Login(LoginFailure::Refused { .. }) => (Cause::Login, "check the client's credentials"),
        CloseReason::Login(_) | CloseReason::FailedRelogin => (Cause::Login, ""),
        CloseReason::Frame(FrameError::Slow(_)) | CloseReason::NotReading(_) => (Cause::Slow, READ_SOONER),
        CloseReason::Frame(FrameError::Io(error)) | CloseReason::Write(error) => match error.kind() {
            // A TLS alert, or a certificate that was revoked meanwhile.
            ErrorKind::InvalidData | ErrorKind::PermissionDenied => (Cause::Tls, ""),
            _ => (Cause::Connections, ""),
        },
        CloseReason::UnknownApi(key) if apis::get(*key).is_some() => {
            (Cause::Unsupported, "this API is off, or belongs to another listener; check the client's port")
        }
        CloseReason::UnknownApi(_) => (Cause::Unsupported, "the manual's page on compatibility lists the served APIs"),
        CloseReason::UnknownVersion { key, version } if apis::get(*key).is_some_and(|api| *version > api.max) => {
            (Cause::Unsupported, "let the client ask for the broker's versions, instead of pinning a newer one")
        }
        CloseReason::UnknownVersion { .. } => (Cause::Unsupported, UPGRADE),
        CloseReason::Codec(CodecError::Guard(GuardError::TooManyElements { .. } | GuardError::LongText { .. })) => {
            (Cause::Request, "send smaller requests")
        }
        CloseReason::Codec(CodecError::Encode { .. }) => {
            (Cause::Request, "if the request was a usual one, report a bug")
        }
        CloseReason::Frame(_) | CloseReason::Codec(_) => {
            (Cause::Malformed, "check that the peer is a Kafka client, and its security.protocol")
        }
        CloseReason::NoRoomForReply(_)
        | CloseReason::Shortage(_)
        | CloseReason::SlowInShortage(_)
        | CloseReason::TooManyElements(_) => (Cause::Memory, ""),
        CloseReason::Displaced => (Cause::Connections, ""),
        CloseReason::ForeignBroker(_) => (Cause::Denied, ""),
        CloseReason::Unacknowledged(_) | CloseReason::LateEndTxn | CloseReason::RecordsGone => (Cause::Request, ""),
    }
}

/// Recognizes the first bytes of another protocol in the length of a frame.
fn verdict_on_length(length: usize) -> Option<(Cause, &'static str)> {
    match &u32::try_from(length).ok()?.to_be_bytes() {
        [0x16, 3, ..] => {
            Some((Cause::Tls, "the client speaks TLS, but this listener does not; check its security.protocol"))
        }
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"PRI " => {
            Some((Cause::Malformed, "the peer speaks HTTP, but this is a Kafka listener; check its port"))
        }
        _ => None,
    }
}
