//! Compares version 1 with the crate's encoder. `guard/tests.rs` tries both versions with random bodies.

use super::*;
use crate::codec;
use bytes::Bytes;
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::protocol::StrBytes;

#[test]
fn a_response_in_pieces_has_the_bytes_of_the_crates_encoder() {
    let text = StrBytes::from_static_str;
    let row = |bytes: usize| {
        PartitionData::default()
            .with_partition_index(3)
            .with_error_code(6)
            .with_acknowledge_error_code(121)
            .with_acknowledge_error_message(Some(text("not held")))
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(2).with_leader_epoch(9))
            .with_records(Some(Bytes::from(vec![7; bytes])))
            .with_acquired_records(vec![AcquiredRecords::default().with_last_offset(4).with_delivery_count(2)])
    };
    let response = ShareFetchResponse {
        throttle_time_ms: 5,
        acquisition_lock_timeout_ms: 30_000,
        responses: vec![ShareFetchableTopicResponse::default().with_partitions([0, 100_000, 127].map(row).into()); 2],
        node_endpoints: vec![NodeEndpoint::default().with_host(text("broker")).with_port(9092)],
        ..ShareFetchResponse::default()
    };
    let of_crate = kafka_protocol::messages::ShareFetchResponse::default()
        .with_throttle_time_ms(5)
        .with_acquisition_lock_timeout_ms(30_000)
        .with_responses(response.responses.clone())
        .with_node_endpoints(response.node_endpoints.clone());
    let expected = codec::encode_response(8, 78, 1, &of_crate).unwrap();
    assert_eq!(codec::encode_response(8, 78, 2, &response).unwrap(), expected);
    let pieces = Vec::from(codec::encode_reply(8, 2, &response).unwrap());
    assert_eq!(pieces.concat(), expected);
    let records = response.responses[0].partitions[1].records.as_ref().unwrap();
    assert!(pieces.iter().any(|piece| piece.as_ptr() == records.as_ptr()), "large records are not copied");
}
