//! Sends malformed requests to a node. It must answer with an error or close the connection, keep running, and not use
//! more and more memory.

use crate::support::{Cluster, wait_for};
use bytes::{BufMut, Bytes, BytesMut};
use highwater::records::batch::BatchHeader;
use highwater::records::batch::{HEADER_BYTES, compute_crc};
use highwater::records::builder::BatchBuilder;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const FRAMES: usize = 100_000;

/// A small random number generator (xorshift). The test prints its seed, so that a failure can be repeated.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % (bound.max(1) as u64)).unwrap()
    }
}

fn request<T: Encodable>(key: ApiKey, version: i16, body: &T) -> Option<Vec<u8>> {
    let mut frame = BytesMut::new();
    RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_correlation_id(7)
        .with_client_id(Some(StrBytes::from_static_str("hostile")))
        .encode(&mut frame, key.request_header_version(version))
        .ok()?;
    body.encode(&mut frame, version).ok()?;
    Some(frame.to_vec())
}

/// Returns valid requests of many APIs in every version. The test damages them before it sends them.
fn corpus() -> Vec<Vec<u8>> {
    let name = || TopicName(StrBytes::from_static_str("t"));
    let group = || GroupId(StrBytes::from_static_str("g"));
    let text = StrBytes::from_static_str;
    let mut batch = BytesMut::new();
    batch.put_bytes(0, 61);
    let records: Bytes = batch.freeze();
    let mut all = Vec::new();
    for version in 0..=18 {
        let mut add = |frame: Option<Vec<u8>>| all.extend(frame);
        let produce = produce_request::PartitionProduceData::default().with_records(Some(records.clone()));
        let mut topic = produce_request::TopicProduceData::default().with_partition_data(vec![produce]);
        if version < 13 {
            topic = topic.with_name(name());
        }
        add(request(
            ApiKey::Produce,
            version,
            &ProduceRequest::default().with_acks(-1).with_timeout_ms(10).with_topic_data(vec![topic]),
        ));
        let mut topic = fetch_request::FetchTopic::default()
            .with_partitions(vec![fetch_request::FetchPartition::default().with_partition_max_bytes(1000)]);
        if version < 13 {
            topic = topic.with_topic(name());
        }
        add(request(ApiKey::Fetch, version, &FetchRequest::default().with_max_wait_ms(1).with_topics(vec![topic])));
        let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
        let topic =
            list_offsets_request::ListOffsetsTopic::default().with_name(name()).with_partitions(vec![partition]);
        add(request(ApiKey::ListOffsets, version, &ListOffsetsRequest::default().with_topics(vec![topic])));
        let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(name()));
        add(request(ApiKey::Metadata, version, &MetadataRequest::default().with_topics(Some(vec![topic]))));
        add(request(ApiKey::ApiVersions, version, &ApiVersionsRequest::default()));
        add(request(ApiKey::DescribeCluster, version, &DescribeClusterRequest::default()));
        let find = FindCoordinatorRequest::default();
        let find = if version < 4 { find.with_key(text("g")) } else { find.with_coordinator_keys(vec![text("g")]) };
        add(request(ApiKey::FindCoordinator, version, &find));
        add(request(ApiKey::InitProducerId, version, &InitProducerIdRequest::default()));
        let partition = offset_for_leader_epoch_request::OffsetForLeaderPartition::default();
        let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default()
            .with_topic(name())
            .with_partitions(vec![partition]);
        add(request(
            ApiKey::OffsetForLeaderEpoch,
            version,
            &OffsetForLeaderEpochRequest::default().with_topics(vec![topic]),
        ));
        let topic = create_topics_request::CreatableTopic::default()
            .with_name(name())
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![create_topics_request::CreatableTopicConfig::default().with_name(text("retention.ms"))]);
        add(request(
            ApiKey::CreateTopics,
            version,
            &CreateTopicsRequest::default().with_topics(vec![topic]).with_validate_only(true),
        ));
        let delete = DeleteTopicsRequest::default();
        let delete = if version < 6 {
            delete.with_topic_names(vec![name()])
        } else {
            delete.with_topics(vec![delete_topics_request::DeleteTopicState::default().with_name(Some(name()))])
        };
        add(request(ApiKey::DeleteTopics, version, &delete));
        let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(name()).with_count(2);
        add(request(
            ApiKey::CreatePartitions,
            version,
            &CreatePartitionsRequest::default().with_topics(vec![topic]).with_validate_only(true),
        ));
        let resource = describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("t"));
        add(request(
            ApiKey::DescribeConfigs,
            version,
            &DescribeConfigsRequest::default().with_resources(vec![resource]),
        ));
        let config = incremental_alter_configs_request::AlterableConfig::default().with_name(text("retention.ms"));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("t"))
            .with_configs(vec![config]);
        add(request(
            ApiKey::IncrementalAlterConfigs,
            version,
            &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(true),
        ));
        let protocol = join_group_request::JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(b"abc"));
        add(request(
            ApiKey::JoinGroup,
            version,
            &JoinGroupRequest::default()
                .with_group_id(group())
                .with_session_timeout_ms(6000)
                .with_protocol_type(text("consumer"))
                .with_protocols(vec![protocol]),
        ));
        let assignment = sync_group_request::SyncGroupRequestAssignment::default().with_member_id(text("m"));
        add(request(
            ApiKey::SyncGroup,
            version,
            &SyncGroupRequest::default().with_group_id(group()).with_assignments(vec![assignment]),
        ));
        add(request(ApiKey::Heartbeat, version, &HeartbeatRequest::default().with_group_id(group())));
        let leave = LeaveGroupRequest::default().with_group_id(group());
        let leave = if version < 3 {
            leave.with_member_id(text("m"))
        } else {
            leave.with_members(vec![leave_group_request::MemberIdentity::default().with_member_id(text("m"))])
        };
        add(request(ApiKey::LeaveGroup, version, &leave));
        let partition = offset_commit_request::OffsetCommitRequestPartition::default().with_committed_offset(3);
        let mut topic = offset_commit_request::OffsetCommitRequestTopic::default().with_partitions(vec![partition]);
        if version < 10 {
            topic = topic.with_name(name());
        }
        add(request(
            ApiKey::OffsetCommit,
            version,
            &OffsetCommitRequest::default().with_group_id(group()).with_topics(vec![topic]),
        ));
        let fetch = OffsetFetchRequest::default();
        let fetch = if version < 8 {
            fetch.with_group_id(group())
        } else {
            fetch.with_groups(vec![offset_fetch_request::OffsetFetchRequestGroup::default().with_group_id(group())])
        };
        add(request(ApiKey::OffsetFetch, version, &fetch));
        add(request(ApiKey::DescribeGroups, version, &DescribeGroupsRequest::default().with_groups(vec![group()])));
        add(request(ApiKey::ListGroups, version, &ListGroupsRequest::default()));
        add(request(ApiKey::DeleteGroups, version, &DeleteGroupsRequest::default().with_groups_names(vec![group()])));
    }
    all
}

fn mutate(frame: &[u8], chance: &mut Random) -> Vec<u8> {
    let mut bytes = frame.to_vec();
    for _ in 0..=chance.below(3) {
        let length = bytes.len();
        match chance.below(6) {
            0 => bytes.truncate(chance.below(length)),
            1 if length > 0 => bytes[chance.below(length)] = chance.next() as u8,
            2 if length > 4 => {
                // Write a wrong length field: the largest, a negative one, or any.
                let value = [i32::MAX, -1, i32::MIN, chance.next() as i32][chance.below(4)];
                let at = chance.below(length - 4);
                bytes[at..at + 4].copy_from_slice(&value.to_be_bytes());
            }
            3 if length > 5 => {
                let at = chance.below(length - 5);
                bytes[at..at + 5].copy_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x07]);
            }
            4 => {
                let at = chance.below(length + 1);
                let extra: Vec<u8> = (0..chance.below(40)).map(|_| chance.next() as u8).collect();
                bytes.splice(at..at, extra);
            }
            _ if length > 8 => {
                // Flip a bit after the first bytes of the header, because a broken header is refused early.
                let at = 8 + chance.below(length - 8);
                bytes[at] ^= 1 << chance.below(8);
            }
            _ => {}
        }
    }
    bytes
}

fn connect(port: u16) -> TcpStream {
    let stream = wait_for("the node accepts", Duration::from_secs(10), || TcpStream::connect(("127.0.0.1", port)).ok());
    stream.set_read_timeout(Some(Duration::from_millis(15))).expect("a timeout");
    stream.set_nodelay(true).expect("nodelay");
    stream
}

/// Sends one frame and reads the answer. Returns false if the connection cannot be used again, because it was closed or
/// the answer did not come in time.
fn exchange(stream: &mut TcpStream, body: &[u8]) -> bool {
    let mut frame = u32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    frame.extend_from_slice(body);
    if stream.write_all(&frame).is_err() {
        return false;
    }
    let mut length = [0u8; 4];
    if stream.read_exact(&mut length).is_err() {
        return false;
    }
    let mut answer = vec![0u8; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut answer).is_ok()
}

fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the node runs");
    let line = status.lines().find(|line| line.starts_with("VmRSS")).expect("VmRSS");
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

fn assert_serves(cluster: &Cluster) {
    let answer = cluster.cli(1, &["topic", "list"]);
    answer.assert_ok("the node still answers");
    let listed =
        crate::support::run(crate::support::HIGHWATER, &["topic", "describe", "t", "--admin", &cluster.admin(1)]);
    listed.assert_ok("the topic is still there");
}

#[test]
fn mutated_frames_leave_the_node_up() {
    send_mutated_frames(FRAMES / 20);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_hundred_thousand_mutated_frames_leave_the_node_up_and_its_memory_flat() {
    send_mutated_frames(FRAMES);
}

fn send_mutated_frames(count: usize) {
    let cluster = Cluster::start("hostile", 1, &["auto.create.topics.enable=false", "delete.topic.enable=false"]);
    cluster.create_topic("t", 1, 1, &[]);
    let corpus = corpus();
    assert!(corpus.len() > 120, "only {} requests to mutate", corpus.len());
    let (pid, port) = (cluster.pid(1).expect("a pid"), cluster.kafka_port(1));
    let seed = std::env::var("HOSTILE_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(0x5eed_1234_u64);
    eprintln!("HOSTILE_SEED={seed} repeats this run");
    let sent = AtomicUsize::new(0);
    let send = |thread: u64, frames: usize| {
        let mut chance = Random(seed ^ (thread + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut stream = connect(port);
        for _ in 0..frames {
            let body = mutate(&corpus[chance.below(corpus.len())], &mut chance);
            if !exchange(&mut stream, &body) {
                stream = connect(port);
            }
            sent.fetch_add(1, Ordering::Relaxed);
        }
    };
    send(99, count / 20); // Fills caches and pools before the first measurement.
    let before = resident_kib(pid);
    std::thread::scope(|scope| {
        for thread in 0..8 {
            scope.spawn(move || send(thread, count / 8));
        }
    });
    assert!(sent.load(Ordering::Relaxed) >= count);
    assert_eq!(cluster.pid(1), Some(pid));
    let after = resident_kib(pid);
    assert!(after < before + 96 * 1024, "memory grew from {before} KiB to {after} KiB (seed {seed})");
    assert_serves(&cluster);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn announced_bytes_take_no_memory_and_a_partial_frame_has_a_deadline() {
    let cluster = Cluster::start("announced", 1, &[]);
    cluster.create_topic("t", 1, 1, &[]);
    let (pid, port) = (cluster.pid(1).expect("a pid"), cluster.kafka_port(1));
    for length in [u32::MAX, 0x8000_0000, 0x7fff_ffff, 0] {
        let mut stream = connect(port);
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        stream.write_all(&length.to_be_bytes()).unwrap();
        stream.write_all(b"garbage").unwrap();
        let closed = matches!(stream.read(&mut [0u8; 64]), Ok(0) | Err(_));
        assert!(closed, "a frame of length {length:#x} is refused by closing");
    }
    let before = resident_kib(pid);
    let waiting: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = connect(port);
            stream.write_all(&(90u32 << 20).to_be_bytes()).unwrap();
            stream.write_all(&[0; 10]).unwrap();
            stream
        })
        .collect();
    assert_serves(&cluster);
    let after = resident_kib(pid);
    assert!(after < before + 32 * 1024, "200 announcements of 90 MiB cost {} KiB", after - before);
    for mut stream in waiting.into_iter().take(3) {
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert!(matches!(stream.read(&mut [0u8; 1]), Ok(0)), "the unfinished frame's connection is closed");
    }
    assert_serves(&cluster);
}

/// Builds a batch of two records and lets `change` modify its header and body. The length and the CRC are correct.
fn batch(change: impl FnOnce(&mut BatchHeader, &mut Vec<u8>)) -> Bytes {
    let mut builder = BatchBuilder::new();
    for _ in 0..2 {
        builder.append(1_000_000, Some(b"key"), Some(b"value"), &[]);
    }
    let good = builder.build().expect("a batch");
    let mut header = BatchHeader::parse(&good).expect("a header");
    let mut body = good[HEADER_BYTES..].to_vec();
    change(&mut header, &mut body);
    header.batch_length = (HEADER_BYTES - 12 + body.len()) as i32;
    let mut bytes = [&header.encode()[..], &body].concat();
    header.crc = compute_crc(&bytes);
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    Bytes::from(bytes)
}

/// Sends one request and decodes its answer. The version must have flexible headers, because five bytes are skipped.
fn ask<R: Decodable>(stream: &mut TcpStream, key: ApiKey, version: i16, body: &impl Encodable) -> R {
    let frame = request(key, version, body).expect("the request encodes");
    stream.write_all(&u32::try_from(frame.len()).unwrap().to_be_bytes()).expect("sent");
    stream.write_all(&frame).expect("sent");
    let mut length = [0u8; 4];
    stream.read_exact(&mut length).expect("an answer");
    let mut answer = vec![0u8; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut answer).expect("the whole answer");
    R::decode(&mut Bytes::from(answer).slice(5..), version).expect("the answer decodes")
}

#[test]
fn a_batch_that_consumers_cannot_read_is_refused_and_a_wrong_timestamp_is_corrected() {
    let cluster = Cluster::start("records", 1, &[]);
    cluster.create_topic("t", 1, 1, &[]);
    let mut stream = connect(cluster.kafka_port(1));
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    let mut produce = |records: Bytes| {
        let data = produce_request::PartitionProduceData::default().with_records(Some(records));
        let topic = produce_request::TopicProduceData::default()
            .with_name(TopicName(StrBytes::from_static_str("t")))
            .with_partition_data(vec![data]);
        let body = ProduceRequest::default().with_acks(-1).with_timeout_ms(9_000).with_topic_data(vec![topic]);
        let response: ProduceResponse = ask(&mut stream, ApiKey::Produce, 9, &body);
        let row = response.responses[0].partition_responses[0].clone();
        (row.error_code, row.base_offset, row.error_message.map(|text| text.to_string()).unwrap_or_default())
    };
    // Batches of this size are decompressed on a separate thread, so this tests the errors found there.
    let large = vec![b'x'; 300_000];
    for codec in 1..=4 {
        for garbage in [b"never compressed".to_vec(), large.clone()] {
            let (code, _, message) = produce(batch(|header, body| {
                header.attributes = codec;
                *body = garbage;
            }));
            assert_eq!(code, 87, "codec {codec}: {message}");
        }
    }
    let (code, _, message) = produce(batch(|header, _| {
        header.record_count = 3;
        header.last_offset_delta = 2;
    }));
    assert!(code == 87 && message.contains("record 2 of 3"), "{code}: {message}");
    let (code, offset, message) = produce(batch(|header, _| header.max_timestamp_ms = -1));
    assert_eq!((code, offset), (0, 0), "{message}");

    let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(999_999);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_partitions(vec![partition]);
    let body = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let found: ListOffsetsResponse = ask(&mut stream, ApiKey::ListOffsets, 7, &body);
    let found = &found.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset, found.timestamp), (0, 0, 1_000_000));
}
