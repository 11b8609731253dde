//! A made-up source with one topic, whose records have the format of Kafka 0.10.

use super::support::*;
use crate::support::Cluster;
use crate::support::ports::listen;
use bytes::Bytes;
use highwater::wire::codec::{Header, decode_header, decode_request, encode_response};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsResponse, BrokerId, DescribeConfigsResponse, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
const DESCRIBE_CONFIGS: i16 = 32;

/// Runs `mirror create` against a source that serves Fetch up to this version. The command must fail with `reason`.
pub fn assert_old_source_refused(here: &Cluster, fetch_version_max: i16, reason: &str) {
    let ((listener, port), is_done) = (listen(), AtomicBool::new(false));
    let address = format!("127.0.0.1:{port}");
    let created = std::thread::scope(|scope| {
        scope.spawn(|| {
            for stream in listener.incoming().flatten().take_while(|_| !is_done.load(Ordering::SeqCst)) {
                std::thread::spawn(move || serve(stream, port, fetch_version_max));
            }
        });
        let created = mirror(here, &["create", "old", "--source", &address, "--topics", "ancient", "--no-acls"]);
        is_done.store(true, Ordering::SeqCst);
        TcpStream::connect(&address).expect("the last connection wakes the listener");
        created
    });
    assert_refused(&created, reason);
}

/// Serves until the client closes the connection.
fn serve(mut stream: TcpStream, port: u16, fetch_version_max: i16) -> Option<()> {
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut frame).ok()?;
        let mut body = Bytes::from(frame);
        let header = decode_header(&mut body).ok()?;
        stream.write_all(&respond(&header, body, port, fetch_version_max)?).ok()?;
    }
}

fn respond(header: &Header, body: Bytes, port: u16, fetch_version_max: i16) -> Option<Bytes> {
    let (id, key, version) = (header.correlation_id, header.api_key, header.version);
    let name = TopicName(StrBytes::from_static_str("ancient"));
    let encoded = match key {
        API_VERSIONS => {
            let served = [(FETCH, fetch_version_max), (LIST_OFFSETS, 6), (METADATA, 9), (DESCRIBE_CONFIGS, 3)];
            let served = served.map(|(key, max)| ApiVersion::default().with_api_key(key).with_max_version(max));
            encode_response(id, key, version, &ApiVersionsResponse::default().with_api_keys(served.to_vec()))
        }
        METADATA => {
            let host = StrBytes::from_static_str("127.0.0.1");
            let broker = MetadataResponseBroker::default().with_node_id(BrokerId(1)).with_host(host);
            let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(1));
            let topic = MetadataResponseTopic::default().with_name(Some(name)).with_partitions(vec![partition]);
            let response = MetadataResponse::default()
                .with_cluster_id(Some(StrBytes::from_static_str("an-old-cluster")))
                .with_brokers(vec![broker.with_port(i32::from(port))])
                .with_topics(vec![topic]);
            encode_response(id, key, version, &response)
        }
        LIST_OFFSETS => {
            let request = decode_request::<ListOffsetsRequest>(key, version, body).ok()?;
            let asks_for_end = request.topics[0].partitions[0].timestamp == -1;
            let partition = ListOffsetsPartitionResponse::default().with_offset(i64::from(asks_for_end));
            let topic = ListOffsetsTopicResponse::default().with_name(name).with_partitions(vec![partition]);
            encode_response(id, key, version, &ListOffsetsResponse::default().with_topics(vec![topic]))
        }
        FETCH => {
            // A message of 22 bytes with magic 1, an empty key and an empty value.
            let mut message = vec![0u8; 34];
            (message[11], message[16]) = (22, 1);
            let partition = PartitionData::default().with_high_watermark(1).with_records(Some(Bytes::from(message)));
            let topic = FetchableTopicResponse::default().with_topic(name).with_partitions(vec![partition]);
            encode_response(id, key, version, &FetchResponse::default().with_responses(vec![topic]))
        }
        _ => encode_response(id, key, version, &DescribeConfigsResponse::default()),
    };
    encoded.ok()
}
