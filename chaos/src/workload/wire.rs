//! Sends single Kafka requests, for the clients that librdkafka cannot play.

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ProducerId, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, UNIX_EPOCH};

const CONNECT_WAIT: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub fn connect(address: &str, response_wait: Duration) -> Option<TcpStream> {
    let stream = TcpStream::connect_timeout(&address.parse().ok()?, CONNECT_WAIT).ok()?;
    stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(response_wait))).ok()?;
    Some(stream)
}

pub fn exchange<R: Request>(stream: &mut TcpStream, version: i16, request: &R) -> anyhow::Result<R::Response> {
    stream.write_all(&frame(StrBytes::default(), version, request)?)?;
    receive::<R>(stream, version)
}

pub fn frame<R: Request>(client_id: StrBytes, version: i16, request: &R) -> anyhow::Result<Vec<u8>> {
    let mut bytes = BytesMut::new();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    header.with_client_id(Some(client_id)).encode(&mut bytes, R::header_version(version))?;
    request.encode(&mut bytes, version)?;
    with_length(&bytes)
}

pub fn with_length(request: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok([&u32::try_from(request.len())?.to_be_bytes()[..], request].concat())
}

pub fn receive<R: Request>(stream: &mut TcpStream, version: i16) -> anyhow::Result<R::Response> {
    let mut response = read_frame(stream)?;
    ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
    R::Response::decode(&mut response, version).context("a damaged response")
}

pub fn read_frame(stream: &mut TcpStream) -> anyhow::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    ensure!(length <= RESPONSE_BYTES_MAX, "a response of {length} bytes");
    let mut response = vec![0; length];
    stream.read_exact(&mut response)?;
    Ok(response.into())
}

/// Returns a batch of one record.
pub fn batch((id, epoch): (ProducerId, i16), sequence: i32, transactional: bool, value: Vec<u8>) -> Bytes {
    let record = Record {
        transactional,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: id.0,
        producer_epoch: epoch,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence,
        timestamp: UNIX_EPOCH.elapsed().map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(0)),
        key: None,
        value: Some(value.into()),
        headers: Default::default(),
    };
    let (mut batch, options) = (BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
    RecordBatchEncoder::encode(&mut batch, [&record], &options).expect("one small record makes a valid batch");
    batch.freeze()
}
