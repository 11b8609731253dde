//! Encodes a ShareFetch response as a frame in pieces, so that records are passed on and not copied.

use super::fields::{Field, write_varint};
use super::messages::{ShareFetchRequest, ShareFetchResponse};
use crate::codec::CodecError;
use anyhow::Result;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::Request;
use std::collections::VecDeque;

/// Records up to this size are cheaper to copy than to pass on as a piece of their own.
const COPIED_BYTES_MAX: usize = 4096;
const NO_TAGGED_FIELDS: u8 = 0;

/// Encodes a whole response frame, including its 4-byte length. Both versions have the same form.
pub fn encode_fetch_response(
    correlation_id: i32,
    version: i16,
    response: &ShareFetchResponse,
) -> Result<VecDeque<Bytes>, CodecError> {
    let key = ShareFetchRequest::KEY;
    pieces(correlation_id, response).map_err(|error| CodecError::Encode { key, version, reason: error.to_string() })
}

fn pieces(correlation_id: i32, response: &ShareFetchResponse) -> Result<VecDeque<Bytes>> {
    let (mut pieces, out) = (VecDeque::new(), &mut BytesMut::with_capacity(256));
    out.put_i32(correlation_id);
    out.put_u8(NO_TAGGED_FIELDS);
    out.put_i32(response.throttle_time_ms);
    out.put_i16(response.error_code);
    response.error_message.write(out)?;
    out.put_i32(response.acquisition_lock_timeout_ms);
    write_varint(out, response.responses.len() + 1);
    for topic in &response.responses {
        out.put_slice(topic.topic_id.as_bytes());
        write_varint(out, topic.partitions.len() + 1);
        for partition in &topic.partitions {
            out.put_i32(partition.partition_index);
            out.put_i16(partition.error_code);
            partition.error_message.write(out)?;
            out.put_i16(partition.acknowledge_error_code);
            partition.acknowledge_error_message.write(out)?;
            out.put_i32(partition.current_leader.leader_id);
            out.put_i32(partition.current_leader.leader_epoch);
            out.put_u8(NO_TAGGED_FIELDS);
            let records = partition.records.clone().unwrap_or_default();
            write_varint(out, records.len() + 1);
            if records.len() <= COPIED_BYTES_MAX {
                out.put_slice(&records);
            } else {
                pieces.extend([out.split().freeze(), records]);
            }
            partition.acquired_records.write(out)?;
            out.put_u8(NO_TAGGED_FIELDS);
        }
        out.put_u8(NO_TAGGED_FIELDS);
    }
    response.node_endpoints.write(out)?;
    out.put_u8(NO_TAGGED_FIELDS);
    pieces.push_back(out.split().freeze());
    let length = i32::try_from(pieces.iter().map(Bytes::len).sum::<usize>())?;
    pieces.push_front(Bytes::copy_from_slice(&length.to_be_bytes()));
    Ok(pieces)
}
