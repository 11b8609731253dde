//! The responses of a link's source, from their bytes to the batches that a mirror would store.
//!
//! The first two bytes are the API key and the version, as in `requests`.

use crate::batches::{abort_marker, correct_checksums, sample};
use bytes::{Bytes, BytesMut};
use highwater::ids::{LeaderEpoch, Offset, ProducerId};
use highwater::mirror::records::batches::{continues, lacks_records, stamped, whole_batches};
use highwater::mirror::source::metadata::SourceMetadata;
use highwater::mirror::verify::compare::compare;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use highwater::records::validate::ValidBatches;
use highwater::wire::{codec, guard};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::metadata_response::*;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, Request};

const OUR_EPOCH: LeaderEpoch = LeaderEpoch(100_000);

/// The other calls of a link, each with a version that it uses.
const OTHER_CALLS: [(ApiKey, i16); 11] = [
    (ApiKey::ApiVersions, 0),
    (ApiKey::ListOffsets, 7),
    (ApiKey::OffsetForLeaderEpoch, 4),
    (ApiKey::ListGroups, 4),
    (ApiKey::OffsetFetch, 8),
    (ApiKey::DescribeConfigs, 4),
    (ApiKey::DescribeAcls, 3),
    (ApiKey::CreateAcls, 3),
    (ApiKey::DeleteAcls, 3),
    (ApiKey::DescribeClientQuotas, 1),
    (ApiKey::DescribeUserScramCredentials, 0),
];

pub fn run(input: &[u8]) {
    let [key, version, body @ ..] = input else { return };
    let (version, body) = (i16::from(*version), Bytes::copy_from_slice(body));
    match i16::from(*key) {
        MetadataRequest::KEY => codec::decode_response::<MetadataRequest>(version, body).into_iter().for_each(metadata),
        FetchRequest::KEY => {
            let topics = codec::decode_response::<FetchRequest>(version, body).unwrap_or_default().responses;
            topics.into_iter().flat_map(|topic| topic.partitions).for_each(partition);
        }
        _ => crate::requests::run(input),
    }
}

/// Each leader that a link finds must have an address.
fn metadata(response: MetadataResponse) {
    let Ok(metadata) = SourceMetadata::of(response) else { return };
    for (name, topic) in &metadata.topics {
        topic.origin();
        for (leader, _) in (-1..4).filter_map(|partition| metadata.leader(name, partition).ok()) {
            assert!(metadata.brokers.contains_key(&leader));
        }
    }
}

/// The batches that a mirror stores must be valid for its followers, and `verify` must find them equal.
fn partition(data: PartitionData) {
    let mut records = data.records.unwrap_or_default().to_vec();
    correct_checksums(&mut records);
    let all = Offset::ZERO..Offset(i64::MAX);
    for is_compacted in [false, true] {
        compare(&records, &sample(BatchBuilder::new(), 1_000), all.clone(), is_compacted);
    }
    let Ok(Some(theirs)) = whole_batches(records.into()) else { return };
    let end = Offset(data.log_start_offset.max(0));
    lacks_records(&theirs.batches, end);
    let Ok(ours) = stamped(&theirs.bytes, &theirs.batches, (end, LeaderEpoch::NONE), OUR_EPOCH) else { return };
    let stored = ValidBatches::from_leader(ours.bytes.clone()).expect("a follower accepts the copy");
    assert!(stored.headers().eq(ours.headers()));
    let (our_last, their_last) = ours.headers().last().zip(theirs.headers().last()).expect("there is a batch");
    assert!(continues(our_last, their_last));
    assert_eq!(compare(&theirs.bytes, &ours.bytes, all, false).0.difference, None);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(1)).with_leader_epoch(3);
    let topic =
        MetadataResponseTopic::default().with_name(Some(TopicName("t".into()))).with_partitions(vec![partition]);
    let broker = MetadataResponseBroker::default().with_node_id(BrokerId(1)).with_host("host".into()).with_port(9092);
    let metadata = MetadataResponse::default()
        .with_cluster_id(Some("id".into()))
        .with_brokers(vec![broker])
        .with_topics(vec![topic]);
    let fetch = |records: Bytes| {
        let data = PartitionData::default().with_high_watermark(20).with_records(Some(records));
        FetchResponse::default().with_responses(vec![FetchableTopicResponse::default().with_partitions(vec![data])])
    };
    let at = |offset| sample(BatchBuilder::new().base_offset(Offset(offset)), 1_000);
    let compressed = sample(BatchBuilder::new().compression(Compression::Snappy), 1_000);
    let mut seeds = vec![
        encoded(ApiKey::Metadata, 9, &metadata),
        encoded(ApiKey::Metadata, 12, &metadata),
        encoded(ApiKey::Fetch, 12, &fetch([at(0), at(10), at(13).slice(..70)].concat().into())),
        encoded(ApiKey::Fetch, 16, &fetch([compressed, at(1 << 32)].concat().into())),
        encoded(ApiKey::Fetch, 16, &fetch(abort_marker(ProducerId(1)))),
    ];
    seeds.extend(OTHER_CALLS.map(|(key, version)| any_valid(key, version)));
    seeds
}

fn encoded(key: ApiKey, version: i16, response: &impl Encodable) -> Vec<u8> {
    let mut bytes = BytesMut::from(&[key as u8, version as u8][..]);
    response.encode(&mut bytes, version).expect("the version has these fields");
    bytes.to_vec()
}

/// In a flexible version, a one is an empty string or array, and a zero an empty number or the end of the tagged fields.
fn any_valid(key: ApiKey, version: i16) -> Vec<u8> {
    let mut bodies = (0..16).rev().flat_map(|ones| (0..16).map(move |zeros| [vec![1; ones], vec![0; zeros]].concat()));
    let valid = bodies.find(|body| guard::check_response(key as i16, version, body).is_ok());
    [vec![key as u8, version as u8], valid.unwrap_or_default()].concat()
}
