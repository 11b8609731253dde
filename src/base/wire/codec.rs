//! Encodes and decodes requests and responses. Headers are read by hand; bodies pass the guard before the generated
//! decoders.
//!
//! ```text
//! request frame:  key i16 · version i16 · correlation id i32 · client id · [tagged fields] · body
//! response frame: correlation id i32 · [tagged fields] · body
//! ```

use super::apis::{self, Declared};
use super::guard::{self, GuardError};
use super::lossy;
use super::structs::Output;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use std::collections::VecDeque;

/// A tagged field of our own in a Fetch's partition. A follower sets it to say that records which it was sent from
/// this offset were damaged. The number is far above any tag in Kafka's schemas.
pub const FETCH_REFUSED_TAG: i32 = 10_000;
/// Another tagged field of our own. A follower sets it when its log goes on behind this offset and the fetch fills
/// damage in it. A leader whose log ends there answers that the logs diverge.
pub const FETCH_FILLS_TAG: i32 = 10_001;
/// Set beside that field by a follower that empties its compacted copy if the records do not fit. The leader first makes
/// sure that its own copy is intact.
pub const FETCH_EMPTIES_TAG: i32 = 10_004;
/// A tagged field of our own in a Fetch request: one byte with the lane of the follower's fetcher, unless that is 0.
pub const FETCH_LANE_TAG: i32 = 10_000;
/// A tagged field of DescribeAcls, by which a link asks for the ACLs of subjects too. The response repeats it,
/// with the broker's claim for groups as its value.
pub const SUBJECT_ACLS_TAG: i32 = 10_021;
/// A tagged field of Metadata, by which a link asks for the hold on deletions. The response repeats it in each held topic.
pub const HOLD_TAG: i32 = 10_022;
/// A tagged field of DescribeAcls with the id of a former source. The response repeats the tag, and lists only that
/// cluster's ACLs that were revoked here.
pub const REVOKED_ACLS_TAG: i32 = 10_023;
/// A tagged field of ListGroups, by which a link asks for the groups that may have lost progress. The response repeats it
/// in each of them.
pub const LOST_PROGRESS_TAG: i32 = 10_024;

/// The most tagged fields in a request header. Kafka defines none yet.
const HEADER_TAGS_MAX: u32 = 64;

#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("the request's header is incomplete: the frame has only {0} bytes")]
    ShortHeader(usize),
    #[error("the header is malformed: {0}")]
    BadHeader(&'static str),
    #[error(transparent)]
    Guard(#[from] GuardError),
    #[error("API {key} v{version} does not decode: {reason}")]
    Decode { key: i16, version: i16, reason: String },
    #[error("API {key} v{version} does not encode: {reason}")]
    Encode { key: i16, version: i16, reason: String },
    #[error("API key {0} is unknown")]
    UnknownKey(i16),
}

/// A request header. The key and version are as the client sent them, and may not be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub api_key: i16,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<StrBytes>,
}

/// Takes the header off `frame`, which then holds the body.
///
/// If the key or version is not served, the tagged fields stay in `frame`, since nobody knows whether there are any.
/// The caller answers such a request by its header alone.
pub fn decode_header(frame: &mut Bytes) -> Result<Header, CodecError> {
    if frame.len() < 10 {
        return Err(CodecError::ShortHeader(frame.len()));
    }
    let api_key = frame.get_i16();
    let version = frame.get_i16();
    let correlation_id = frame.get_i32();
    let client_id = match frame.get_i16() {
        -1 => None,
        length => {
            let length = usize::try_from(length).map_err(|_| CodecError::BadHeader("negative client id length"))?;
            if length > frame.len() {
                return Err(CodecError::BadHeader("the client id is cut off"));
            }
            let id = StrBytes::from_utf8(frame.slice(..length));
            let id = id.unwrap_or_else(|_| StrBytes::from_string(lossy::text(&frame[..length]).into_owned()));
            frame.advance(length);
            Some(id)
        }
    };
    if apis::get(api_key).is_some_and(|api| api.serves(version) && api.is_flexible(version)) {
        skip_tagged_fields(frame)?;
    }
    Ok(Header { api_key, version, correlation_id, client_id })
}

/// Decodes a whole request body. `key` is the header's and must be that of `T`.
pub fn decode_request<T: Declared + Request>(key: i16, version: i16, body: Bytes) -> Result<T, CodecError> {
    if key != T::KEY {
        return Err(CodecError::UnknownKey(key));
    }
    let mut body = guard::decodable_request(key, version, body)?;
    let decoded = match T::OWN_CODEC {
        Some(own) => (own.take)(&mut body, version),
        None => T::decode(&mut body, version),
    };
    decoded.map_err(|error| decode_error(key, version, error))
}

/// Takes the response header off `frame`, which then holds the body. Returns the correlation id.
pub fn decode_response_header(key: i16, version: i16, frame: &mut Bytes) -> Result<i32, CodecError> {
    if frame.len() < 4 {
        return Err(CodecError::ShortHeader(frame.len()));
    }
    let correlation_id = frame.get_i32();
    if response_header_version(key, version)? >= 1 {
        skip_tagged_fields(frame)?;
    }
    Ok(correlation_id)
}

/// Decodes a whole response body. Bytes inside it, such as a Fetch answer's records, are slices of `body`.
pub fn decode_response<T: Request>(version: i16, body: Bytes) -> Result<T::Response, CodecError> {
    let mut body = guard::decodable_response(T::KEY, version, body)?;
    T::Response::decode(&mut body, version).map_err(|error| decode_error(T::KEY, version, error))
}

/// Encodes a whole response frame in any served version. Large records stay pieces of their own and are not copied.
pub fn encode_reply<R: Declared>(correlation_id: i32, version: i16, body: &R) -> Result<VecDeque<Bytes>, CodecError> {
    match R::OWN_CODEC {
        Some(own) => {
            let mut out = Output::for_response(correlation_id);
            (own.put)(body, &mut out, version);
            with_length(out.into_pieces(), R::API.key, version)
        }
        None => Ok(VecDeque::from([encode_response(correlation_id, R::API.key, version, body)?])),
    }
}

/// Encodes a whole response frame, including its 4-byte length.
pub fn encode_response<R: Encodable>(
    correlation_id: i32,
    key: i16,
    version: i16,
    body: &R,
) -> Result<Bytes, CodecError> {
    let mut frame = start_response(correlation_id, key, version, body.compute_size(version))?;
    let encoded = body.encode(&mut frame, version);
    finish_frame(frame, key, version, encoded)
}

/// Overwrites the throttle time of an encoded response, if it has one. `frame` begins with the 4-byte length, and may
/// end anywhere after that field.
pub fn set_throttle_time(key: i16, version: i16, frame: &mut Bytes, time_ms: i32) {
    let Ok(header_version) = response_header_version(key, version) else { return };
    let body_at = 8 + usize::from(header_version >= 1);
    if let Some(at) = frame.get(body_at..).and_then(|body| guard::find_throttle_time(key, version, body)) {
        let mut changed = BytesMut::from(std::mem::take(frame));
        changed[body_at + at..][..4].copy_from_slice(&time_ms.to_be_bytes());
        *frame = changed.freeze();
    }
}

/// Encodes a whole request frame, including its 4-byte length.
pub fn encode_request<T: Request>(
    correlation_id: i32,
    client_id: &str,
    version: i16,
    request: &T,
) -> Result<Bytes, CodecError> {
    let flexible = T::header_version(version) >= 2;
    let mut frame = start_request(correlation_id, client_id, T::KEY, version, flexible, request.compute_size(version))?;
    let encoded = request.encode(&mut frame, version);
    finish_frame(frame, T::KEY, version, encoded)
}

/// Returns 1 if tagged fields follow the correlation id, else 0. It is always 0 for ApiVersions, because the client
/// does not know the server's versions before it has read that answer.
fn response_header_version(key: i16, version: i16) -> Result<i16, CodecError> {
    ApiKey::try_from(key).map(|api| api.response_header_version(version)).map_err(|()| CodecError::UnknownKey(key))
}

// The functions below take the results of a message's methods, so that they are not compiled again for each message.

fn start_request(
    correlation_id: i32,
    client_id: &str,
    key: i16,
    version: i16,
    flexible: bool,
    body_size: anyhow::Result<usize>,
) -> Result<BytesMut, CodecError> {
    let id_length = i16::try_from(client_id.len()).map_err(|_| CodecError::BadHeader("the client id is too long"))?;
    let mut frame = start_frame(10 + client_id.len() + usize::from(flexible), key, version, body_size)?;
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.put_i16(id_length);
    frame.put_slice(client_id.as_bytes());
    if flexible {
        frame.put_u8(0);
    }
    Ok(frame)
}

fn start_response(id: i32, key: i16, version: i16, body_size: anyhow::Result<usize>) -> Result<BytesMut, CodecError> {
    let flexible = response_header_version(key, version)? >= 1;
    let mut frame = start_frame(4 + usize::from(flexible), key, version, body_size)?;
    frame.put_i32(id);
    if flexible {
        // No tagged fields.
        frame.put_u8(0);
    }
    Ok(frame)
}

fn start_frame(
    header: usize,
    key: i16,
    version: i16,
    body_size: anyhow::Result<usize>,
) -> Result<BytesMut, CodecError> {
    let size = header + body_size.map_err(|error| CodecError::Encode { key, version, reason: error.to_string() })?;
    let length = frame_length(size, key, version)?;
    let mut frame = BytesMut::with_capacity(4 + size);
    frame.put_i32(length);
    Ok(frame)
}

fn finish_frame(frame: BytesMut, key: i16, version: i16, encoded: anyhow::Result<()>) -> Result<Bytes, CodecError> {
    let encode = |reason: String| CodecError::Encode { key, version, reason };
    encoded.map_err(|error| encode(error.to_string()))?;
    let written = frame.len() - 4;
    let claimed = usize::try_from(i32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]])).unwrap_or(usize::MAX);
    // A wrong length would make the peer misread everything after this frame.
    if written != claimed {
        return Err(encode(format!("the encoder wrote {written} bytes, but had computed {claimed}")));
    }
    Ok(frame.freeze())
}

fn with_length(mut pieces: VecDeque<Bytes>, key: i16, version: i16) -> Result<VecDeque<Bytes>, CodecError> {
    let length = frame_length(pieces.iter().map(Bytes::len).sum(), key, version)?;
    pieces.push_front(Bytes::copy_from_slice(&length.to_be_bytes()));
    Ok(pieces)
}

fn frame_length(size: usize, key: i16, version: i16) -> Result<i32, CodecError> {
    let reason = || format!("a message of {size} bytes does not fit into a frame");
    i32::try_from(size).map_err(|_| CodecError::Encode { key, version, reason: reason() })
}

fn decode_error(key: i16, version: i16, error: anyhow::Error) -> CodecError {
    CodecError::Decode { key, version, reason: error.to_string() }
}

fn skip_tagged_fields(frame: &mut Bytes) -> Result<(), CodecError> {
    let count = header_varint(frame)?;
    if count > HEADER_TAGS_MAX {
        return Err(CodecError::BadHeader("too many tagged fields"));
    }
    for _ in 0..count {
        header_varint(frame)?;
        let size = header_varint(frame)? as usize;
        if size > frame.len() {
            return Err(CodecError::BadHeader("a tagged field is cut off"));
        }
        frame.advance(size);
    }
    Ok(())
}

fn header_varint(frame: &mut Bytes) -> Result<u32, CodecError> {
    let mut value = 0u32;
    for shift in [0, 7, 14, 21, 28] {
        if frame.is_empty() {
            return Err(CodecError::BadHeader("the tagged fields are cut off"));
        }
        let byte = frame.get_u8();
        value |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(CodecError::BadHeader("a varint of more than 32 bits"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, HeartbeatRequest, HeartbeatResponse};
    use proptest::prelude::*;

    fn body_of(frame: &Bytes) -> Bytes {
        let length = i32::from_be_bytes(frame[..4].try_into().unwrap());
        assert_eq!(length as usize, frame.len() - 4);
        frame.slice(4..)
    }

    #[test]
    fn a_request_survives_the_round_trip_in_both_header_forms() {
        for version in 0..=4 {
            let request = HeartbeatRequest::default().with_member_id(StrBytes::from_static_str("m"));
            let mut frame = body_of(&encode_request(7, "client", version, &request).unwrap());
            let header = decode_header(&mut frame).unwrap();
            assert_eq!((header.api_key, header.version, header.correlation_id), (12, version, 7));
            assert_eq!(header.client_id.as_deref(), Some("client"));
            assert_eq!(decode_request::<HeartbeatRequest>(12, version, frame).unwrap(), request);
        }
    }

    #[test]
    fn a_response_carries_tagged_fields_from_the_first_flexible_version_on() {
        for version in 0..=4 {
            let mut frame = body_of(&encode_response(9, 12, version, &HeartbeatResponse::default()).unwrap());
            let expected = 4 + if version >= 1 { 6 } else { 2 } + if version >= 4 { 2 } else { 0 };
            assert_eq!(frame.len(), expected, "version {version}");
            assert_eq!(decode_response_header(12, version, &mut frame).unwrap(), 9);
            decode_response::<HeartbeatRequest>(version, frame).unwrap();
        }
    }

    #[test]
    fn the_answer_to_api_versions_has_the_oldest_header_at_every_version() {
        for version in 0..=4 {
            let frame = body_of(&encode_response(1, 18, version, &ApiVersionsResponse::default()).unwrap());
            // The error code stands right after the correlation id, without tagged fields.
            let body = frame.slice(4..);
            decode_response::<ApiVersionsRequest>(version, body).unwrap();
        }
    }

    #[test]
    fn a_version_from_the_future_still_yields_its_header() {
        // Key 18, version 99, correlation id 5, client id "x", then a body nobody knows.
        let mut frame = Bytes::from_static(&[0, 18, 0, 99, 0, 0, 0, 5, 0, 1, b'x', 0xff, 0xff]);
        let header = decode_header(&mut frame).unwrap();
        assert_eq!((header.version, header.correlation_id), (99, 5));
        assert!(decode_request::<ApiVersionsRequest>(18, 99, frame).is_err());
    }

    #[test]
    fn headers_of_flexible_versions_lose_their_tagged_fields() {
        let body = b"\x02\x02g\0\xff\xff\xff\xff\0\0\x01\0";
        for key in [8, 9] {
            let header = [0, key, 0, 10, 0, 0, 0, 1, 0xff, 0xff, 0];
            let mut frame = Bytes::from([&header[..], &body[..]].concat());
            let header = decode_header(&mut frame).unwrap();
            assert_eq!((header.api_key, header.version, header.correlation_id), (key.into(), 10, 1));
            assert_eq!(&frame[..], body);
        }
    }

    #[test]
    fn a_client_id_in_latin_1_is_read_with_replacements() {
        let mut frame = Bytes::from_static(b"\0\x0c\0\x04\0\0\0\x01\0\x04b\xfcro\0body");
        assert_eq!(decode_header(&mut frame).unwrap().client_id.as_deref(), Some("b\u{fffd}ro"));
        assert_eq!(frame, "body");
    }

    #[test]
    fn short_and_lying_headers_are_typed_errors() {
        for length in 0..10 {
            let mut frame = Bytes::from(vec![0; length]);
            assert!(matches!(decode_header(&mut frame), Err(CodecError::ShortHeader(_))));
        }
        let lying = [&[0u8, 12, 0, 4, 0, 0, 0, 1][..], &[0x7f, 0xff]].concat();
        assert!(matches!(decode_header(&mut Bytes::from(lying)), Err(CodecError::BadHeader(_))));
        let negative = [&[0u8, 12, 0, 4, 0, 0, 0, 1][..], &[0xff, 0xfe]].concat();
        assert!(matches!(decode_header(&mut Bytes::from(negative)), Err(CodecError::BadHeader(_))));
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_header_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..64),
            key in 0u8..80,
            version in 0u8..20,
        ) {
            let mut frame = bytes.clone();
            if frame.len() > 4 {
                (frame[0], frame[1], frame[2], frame[3]) = (0, key, 0, version);
            }
            let _ = decode_header(&mut Bytes::from(frame));
        }
    }
}
