//! Tests the table, and the newest versions of some messages from their bytes. `guard/tests.rs` tries all with random bodies.

use super::*;
use crate::codec::{self, CodecError};
use crate::guard::{GuardError, REQUEST_ELEMENTS_MAX};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, Request};
use uuid::Uuid;

fn decode<T: Declared + Request>(version: i16, body: &[u8]) -> Result<T, CodecError> {
    codec::decode_request(T::KEY, version, Bytes::copy_from_slice(body))
}

fn is_cut_off<T>(decoded: Result<T, CodecError>) -> bool {
    matches!(decoded, Err(CodecError::Guard(GuardError::Short { .. })))
}

#[test]
fn the_replica_listener_serves_only_what_brokers_need() {
    let keys: Vec<i16> = served(true).map(|api| api.key).collect();
    let for_transactions = [ADD_PARTITIONS_TO_TXN, WRITE_TXN_MARKERS, DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS];
    let for_shares = [READ_SHARE_GROUP_STATE, WRITE_SHARE_GROUP_STATE];
    assert_eq!(
        keys,
        [&[PRODUCE, FETCH, API_VERSIONS, OFFSET_FOR_LEADER_EPOCH][..], &for_transactions, &for_shares].concat()
    );
    assert!(find(METADATA, true).is_none() && find(READ_SHARE_GROUP_STATE, false).is_none());
    assert!(find(WRITE_TXN_MARKERS, false).is_some());
}

#[test]
fn only_produce_is_advertised_below_its_served_versions() {
    let produce = find(PRODUCE, false).unwrap();
    assert_eq!((produce.advertised_min, produce.max), (0, 13));
    assert!(!produce.serves(2) && produce.serves(3));
    assert!(all().all(|api| api.advertised_min == api.min || api.key == PRODUCE));
}

#[test]
fn names_are_kafkas() {
    for api in all() {
        assert!(ApiKey::try_from(api.key).ok().is_none_or(|known| format!("{known:?}") == api.name), "{}", api.name);
    }
    assert_eq!([52, 88].map(|key| name(key).unwrap()), ["Vote", "StreamsGroupHeartbeat"]);
    assert_eq!([metric_name(FETCH, true), metric_name(-1, false)], ["ReplicaFetch", "Unknown"]);
}

#[test]
fn a_commit_by_topic_id_is_read() {
    let mut body = b"\x02g\x00\x00\x00\x05\x02m\x00\x02".to_vec();
    body.extend([7u8; 16]);
    body.extend(b"\x02\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x2a\x00\x00\x00\x01\x02x\x00\x00\x00");
    let request: OffsetCommitRequest = decode(10, &body).expect("well-formed");
    assert_eq!((request.group_id.as_str(), request.generation_id_or_member_epoch), ("g", 5));
    assert_eq!((&request.group_instance_id, request.retention_time_ms), (&None, -1));
    let topic = &request.topics[0];
    assert_eq!(topic.topic_id, Uuid::from_bytes([7; 16]));
    let partition = &topic.partitions[0];
    assert_eq!((partition.partition_index, partition.committed_offset), (3, 42));
    assert_eq!(partition.committed_leader_epoch, 1);
    assert_eq!(partition.committed_metadata.as_deref(), Some("x"));
    assert!(is_cut_off(decode::<OffsetCommitRequest>(10, &body[..body.len() - 1])));
}

#[test]
fn a_fetch_of_some_and_of_all_topics_is_read() {
    let mut body = b"\x03\x02g\x00\xff\xff\xff\xff\x02".to_vec();
    body.extend([7u8; 16]);
    body.extend(b"\x02\x00\x00\x00\x03\x00\x00\x02h\x02m\x00\x00\x00\x09\x00\x00\x01\x00");
    let request: OffsetFetchRequest = decode(10, &body).expect("well-formed");
    assert!(request.require_stable);
    let topics = request.groups[0].topics.as_ref().expect("some topics");
    assert_eq!(topics[0].partition_indexes, [3]);
    assert_eq!(request.groups[1].topics, None);
    assert_eq!(request.groups[1].member_epoch, 9);
}

#[test]
fn the_elements_of_a_request_are_bounded_over_all_arrays() {
    assert!(is_cut_off(decode::<OffsetFetchRequest>(10, b"\xff\xff\xff\xff\x0f\x00\x00")));
    let fetch = |partitions: usize| {
        let length = partitions + 1;
        let mut body = b"\x02\x02g\0\xff\xff\xff\xff\x02".to_vec();
        body.extend([7u8; 16]);
        body.extend([(length & 0x7f) as u8 | 0x80, (length >> 7 & 0x7f) as u8 | 0x80, (length >> 14) as u8]);
        body.resize(body.len() + 4 * partitions + 4, 0);
        decode::<OffsetFetchRequest>(10, &body)
    };
    // The group and the topic are elements as well.
    assert_eq!(fetch(REQUEST_ELEMENTS_MAX - 2).expect("as many as may be").groups.len(), 1);
    assert!(matches!(fetch(REQUEST_ELEMENTS_MAX - 1), Err(CodecError::Guard(GuardError::TooManyElements { .. }))));
}

#[test]
fn a_voter_to_add_is_read_in_both_versions() {
    let listener = add_raft_voter_request::Listener::default().with_name("CONTROLLER".into()).with_host("h".into());
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some("c".into()))
        .with_timeout_ms(5_000)
        .with_voter_id(4)
        .with_voter_directory_id(Uuid::from_u128(9))
        .with_listeners(vec![listener.with_port(9093)]);
    let mut body = BytesMut::new();
    request.encode(&mut body, 0).unwrap();
    assert_eq!(decode::<AddRaftVoterRequest>(0, &body).unwrap(), request);
    for acknowledged in [0, 1] {
        let v1 = [&body[..body.len() - 1], &[acknowledged, 0]].concat();
        let expected = request.clone().with_ack_when_committed(acknowledged == 1);
        assert_eq!(decode::<AddRaftVoterRequest>(1, &v1).unwrap(), expected);
        assert!(is_cut_off(decode::<AddRaftVoterRequest>(1, &v1[..v1.len() - 1])));
    }
}

#[test]
fn version_5_of_log_directories_adds_a_byte_to_each() {
    let directory = DescribeLogDirsResult::default().with_log_dir("/data".into()).with_usable_bytes(7);
    let response = DescribeLogDirsResponse::default().with_results(vec![directory.clone(); 2]);
    let [four, five] = [4, 5].map(|version| Vec::from(codec::encode_reply(1, version, &response).unwrap()).concat());
    let first_end = four.len() - 1 - directory.compute_size(4).unwrap();
    assert_eq!(five[..4], (four.len() as i32 - 4 + 2).to_be_bytes());
    assert_eq!(five[4..], [&four[4..first_end], &[0], &four[first_end..], &[0]].concat());
}
