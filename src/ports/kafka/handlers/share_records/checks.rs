//! The checks and error codes that ShareFetch and ShareAcknowledge have in common.

use crate::authorize::fetch::FetchGate;
use crate::endpoints::{ListenerRef, NamedLeaders, newest_leader};
use crate::errors::{self, Code, ErrorReply};
use crate::handlers::fetch::session::TopicKey;
use crate::names::text;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_share::error::{SessionError, ShareError};
use highwater_share::sessions::SessionKey;
use kafka_protocol::protocol::StrBytes;

/// Kafka's limit, which fits a UUID.
const MEMBER_ID_CHARS_MAX: usize = 36;
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// Copies the ids, because the request's own strings keep its whole frame in memory.
pub(crate) fn session_key(group: Option<&str>, member: Option<&str>) -> Result<SessionKey, ErrorReply> {
    let group = group.filter(|group| group.len() <= GROUP_ID_BYTES_MAX);
    let group = group.ok_or_else(|| invalid("the group id is missing or too long"))?;
    let member = member.filter(|member| (1..=MEMBER_ID_CHARS_MAX).contains(&member.chars().count()));
    let member = member.ok_or_else(|| invalid("the member id must have 1 to 36 characters"))?;
    Ok(SessionKey { group: group.into(), member: member.into() })
}

/// Checks that the partition exists, and that the client may read it.
pub(crate) fn check_partition(gate: &mut FetchGate<'_>, image: &Image, id: TopicPartition) -> Result<(), ErrorReply> {
    let of_code = |code: Code| ErrorReply::new(code, "");
    gate.topic(image, &TopicKey::Id(id.topic)).map_err(of_code)?;
    image.partition(id).map(drop).ok_or_else(|| of_code(Code::UnknownTopicOrPartition))
}

pub(crate) fn invalid(message: &str) -> ErrorReply {
    ErrorReply::new(Code::InvalidRequest, message)
}

/// Returns the fields `error_code` and `error_message`.
pub(crate) fn error_fields(error: Option<&ErrorReply>) -> (i16, Option<StrBytes>) {
    let Some(error) = error else { return (0, None) };
    (error.code.code(), (!error.message.is_empty()).then(|| text(&error.message)))
}

/// Returns the id and epoch of the leader that a response names after this error (KIP-951), or −1 for both.
pub(crate) fn current_leader(
    image: &Image,
    id: TopicPartition,
    error: Option<&ErrorReply>,
    listener: ListenerRef<'_>,
    named: &mut NamedLeaders,
) -> (i32, i32) {
    let hint = error.filter(|error| errors::wants_leader(error.code)).and_then(|_| newest_leader(image, id, None));
    let Some(hint) = hint else { return (-1, -1) };
    (hint.leader.filter(|leader| named.name(image, *leader, listener)).map_or(-1, |leader| leader.0), hint.epoch.0)
}

impl From<ShareError> for ErrorReply {
    fn from(error: ShareError) -> ErrorReply {
        // Java's consumer fails on most codes in a fetch's partition. It retries those that a fetch can get here.
        let code = match error {
            ShareError::NotLeader | ShareError::Unloaded => Code::NotLeaderOrFollower,
            ShareError::NotLoaded | ShareError::UnknownPartition => Code::UnknownTopicOrPartition,
            ShareError::Unreadable(_) | ShareError::NoMemory(_) => Code::KafkaStorageError,
            ShareError::NotStored => Code::CoordinatorNotAvailable,
            ShareError::Malformed(_) | ShareError::NeverAcquired(_) => Code::InvalidRequest,
            ShareError::NotHeld(_) | ShareError::RenewDisabled => Code::InvalidRecordState,
        };
        ErrorReply::new(code, error.to_string())
    }
}

impl From<SessionError> for ErrorReply {
    fn from(error: SessionError) -> ErrorReply {
        let code = match error {
            SessionError::NotFound => Code::ShareSessionNotFound,
            SessionError::WrongEpoch => Code::InvalidShareSessionEpoch,
            SessionError::LimitReached => Code::ShareSessionLimitReached,
        };
        ErrorReply::new(code, error.to_string())
    }
}
