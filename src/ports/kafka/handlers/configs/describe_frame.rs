//! Encodes the response to DescribeConfigs a few resources at a time. Tools ask for all topics at once, and a decoded
//! row takes five times its encoded size.

use super::describe;
use crate::authorize::verdict;
use crate::context::RequestContext;
use crate::error_counts::count_errors;
use crate::errors::Code;
use crate::repeated::first_of_each;
use crate::wording::responses::KafkaWording;
use bytes::{BufMut, Bytes};
use highwater_budget::Piece;
use highwater_wire::apis::DESCRIBE_CONFIGS;
use highwater_wire::codec::CodecError;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::protocol::{Encodable, StrBytes};
use std::collections::VecDeque;

const STEP_RESOURCES: usize = 32;
const FIRST_FLEXIBLE_VERSION: i16 = 4;
const TOO_LARGE: &str = "too many configs for this broker's memory; ask for fewer resources at a time";

pub(crate) async fn build(
    context: &RequestContext,
    correlation_id: i32,
    mut request: DescribeConfigsRequest,
) -> Result<VecDeque<Bytes>, CodecError> {
    let (version, all) = (context.version, std::mem::take(&mut request.resources));
    let all = first_of_each(all, |resource| (resource.resource_type, resource.resource_name.clone()));
    let is_large = all.len() > STEP_RESOURCES;
    let _turn = if is_large { context.pools().listing_turn(DESCRIBE_CONFIGS).await } else { None };
    let (mut segments, mut bytes, mut count) = (VecDeque::new(), 0, 0);
    for resources in all.chunks(STEP_RESOURCES) {
        let step = request.clone().with_resources(resources.to_vec());
        let mut response =
            verdict::answer(context, step, |step| describe::handle(context, step)).await.in_kafkas_words();
        let mut encoded = Vec::new();
        for row in &mut response.results {
            if bytes > Piece::Message.bytes_max().min(1 << 30) && row.error_code == 0 {
                (row.configs, row.error_code) = (Vec::new(), Code::InvalidRequest.code());
                row.error_message = Some(StrBytes::from_static_str(TOO_LARGE));
            }
            row.encode(&mut encoded, version).map_err(|error| CodecError::Encode {
                key: DESCRIBE_CONFIGS,
                version,
                reason: error.to_string(),
            })?;
        }
        count_errors(context, &response);
        (bytes, count) = (bytes + encoded.len(), count + response.results.len());
        segments.push_back(Bytes::copy_from_slice(&encoded));
        if is_large {
            tokio::task::yield_now().await;
        }
    }

    let no_tags: &[u8] = if version >= FIRST_FLEXIBLE_VERSION { &[0] } else { &[] };
    let throttle_time = [0; 4];
    let mut head = [&correlation_id.to_be_bytes(), no_tags, &throttle_time].concat();
    match no_tags {
        [] => head.put_u32(count as u32),
        _ => prost::encoding::encode_varint(count as u64 + 1, &mut head),
    }
    let length = (head.len() + bytes + no_tags.len()) as u32;
    segments.push_front([&length.to_be_bytes()[..], &head].concat().into());
    segments.push_back(Bytes::from_static(no_tags));
    Ok(segments)
}
