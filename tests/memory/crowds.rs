//! Crowds of greedy, stuck and leaking clients meet a small node.

use crate::support::{Cluster, HIGHWATER, metrics, run, wait_for};
use bytes::Bytes;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const SMALL: &str = "highwater.memory.max.bytes=268435456";
const DEADLINE: Duration = Duration::from_secs(60);
const PARTITIONS: i32 = 12;
const MESSAGE_TOO_LARGE: i16 = 10;

fn connect(cluster: &Cluster) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", cluster.kafka_port(1))).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream
}

fn frame(key: ApiKey, version: i16, body: &impl Encodable) -> Vec<u8> {
    let header = RequestHeader::default().with_request_api_key(key as i16).with_request_api_version(version);
    let mut frame = vec![0; 4];
    header.with_client_id(Some("crowd".into())).encode(&mut frame, key.request_header_version(version)).unwrap();
    body.encode(&mut frame, version).unwrap();
    let length = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

/// The version must have flexible headers.
fn response<R: Decodable>(stream: &mut TcpStream, version: i16) -> std::io::Result<R> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut bytes)?;
    Ok(R::decode(&mut Bytes::from(bytes).slice(5..), version).unwrap())
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("t"))
}

fn batch(codec: Compression, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new().compression(codec);
    builder.append(1_000_000, None, Some(value), &[]);
    builder.build().unwrap()
}

fn produce(partition: i32, records: &Bytes) -> Vec<u8> {
    let data =
        produce_request::PartitionProduceData::default().with_index(partition).with_records(Some(records.clone()));
    let topic = produce_request::TopicProduceData::default().with_name(topic()).with_partition_data(vec![data]);
    frame(
        ApiKey::Produce,
        9,
        &ProduceRequest::default().with_acks(1).with_timeout_ms(60_000).with_topic_data(vec![topic]),
    )
}

fn error_code_of(stream: &mut TcpStream, produce: &[u8]) -> std::io::Result<i16> {
    stream.write_all(produce)?;
    Ok(response::<ProduceResponse>(stream, 9)?.responses[0].partition_responses[0].error_code)
}

pub(super) fn peak_mib(cluster: &Cluster) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pid(1).unwrap())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
}

#[test]
fn stuck_consumers_take_little_memory_and_get_their_records_when_they_read_again() {
    let cluster = Cluster::start("stuck-consumers", 1, &[SMALL]);
    cluster.create_topic("t", PARTITIONS, 1, &["retention.ms=-1"]);
    let (records, mut producer) = (batch(Compression::None, &b"0123456789abc".repeat(70_000)), connect(&cluster));
    for partition in 0..PARTITIONS {
        assert_eq!(error_code_of(&mut producer, &produce(partition, &records)).unwrap(), 0);
    }
    let partition =
        |index| fetch_request::FetchPartition::default().with_partition(index).with_partition_max_bytes(1 << 20);
    let all = fetch_request::FetchTopic::default()
        .with_topic(topic())
        .with_partitions((0..PARTITIONS).map(partition).collect());
    let fetch = frame(
        ApiKey::Fetch,
        12,
        &FetchRequest::default().with_max_bytes(50 << 20).with_min_bytes(1).with_topics(vec![all]),
    );

    let before = peak_mib(&cluster);
    let mut crowd: Vec<_> = (0..200).map(|_| connect(&cluster)).collect();
    crowd.iter_mut().for_each(|stream| stream.write_all(&fetch).unwrap());
    crowd.iter().for_each(|stream| assert_eq!(stream.peek(&mut [0]).unwrap(), 1, "each response begins"));
    let grown = peak_mib(&cluster) - before;
    assert!(grown < 100, "200 unread responses took {grown} MiB");
    let samples = metrics::scrape(&cluster, 1).unwrap();
    assert!(samples[r#"highwater_memory_waits_total{share="responses"}"#] > 0.0);
    assert!(samples.keys().any(|key| key.starts_with("highwater_memory_client_bytes") && key.contains("crowd")));

    for stream in &mut crowd {
        let fetched = response::<FetchResponse>(stream, 12).unwrap().responses.remove(0).partitions.remove(0);
        // The leader has stamped the first 16 bytes.
        assert!(fetched.records.unwrap()[16..] == records[16..]);
    }
}

#[test]
fn batches_that_grow_much_take_turns_or_are_refused() {
    let cluster = Cluster::start("growing-batches", 1, &[SMALL]);
    cluster.create_topic("t", 1, 1, &["compression.type=lz4"]);
    let [fitting, huge] = [4 << 20, 60 << 20].map(|bytes| produce(0, &batch(Compression::Zstd, &vec![0; bytes])));
    let before = peak_mib(&cluster);
    std::thread::scope(|scope| {
        for (request, expected) in [(&fitting, 0), (&huge, MESSAGE_TOO_LARGE)].repeat(3) {
            let mut stream = connect(&cluster);
            scope.spawn(move || assert_eq!(error_code_of(&mut stream, request).unwrap(), expected));
        }
    });
    assert!(peak_mib(&cluster) - before < 100);
}

#[test]
fn a_small_node_refuses_a_batch_that_its_readers_could_not_afford() {
    let cluster = Cluster::start("large-batches", 1, &[SMALL]);
    cluster.create_topic("t", 1, 1, &["max.message.bytes=16000000"]);
    let send = |bytes| error_code_of(&mut connect(&cluster), &produce(0, &batch(Compression::None, &vec![0; bytes])));
    assert_eq!([5 << 20, 6 << 20].map(|bytes| send(bytes).unwrap()), [0, MESSAGE_TOO_LARGE]);
}

#[test]
fn a_client_that_leaks_connections_takes_neither_the_last_descriptors_nor_the_places_of_others() {
    let cluster = Cluster::reserve("leaked-connections", 1);
    let start = r#"ulimit -n 400 && exec "$0" dev --nodes 1 --port "$1" --dir "$2" --detach"#;
    let (port, directory) = (cluster.port.to_string(), cluster.dir.to_str().unwrap());
    run("sh", &["-c", start, HIGHWATER, &port, directory]).assert_ok("dev --detach");
    let _leaked: Vec<_> = (0..450).map(|_| connect(&cluster)).collect();
    cluster.cli(1, &["topic", "create", "t"]).assert_ok("topic create");
    let request = produce(0, &batch(Compression::None, b"value"));
    wait_for("a new client is served", DEADLINE, || {
        (error_code_of(&mut connect(&cluster), &request).ok()? == 0).then_some(())
    });
    assert!(metrics::scrape(&cluster, 1).unwrap()["highwater_process_open_files"] < 300.0);
}
