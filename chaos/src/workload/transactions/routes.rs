//! Sends single requests as Java's client does: to the broker that it knew last, until that broker fails or says no.

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Longer than most pauses of a node, so that the node answers when it wakes.
const RESPONSE_WAIT: Duration = Duration::from_secs(7);
const LOOKUP_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recipient {
    Leader(TopicName, i32),
    Coordinator(StrBytes),
}

pub struct Routes {
    bootstrap: Vec<String>,
    connections: BTreeMap<Recipient, TcpStream>,
    /// Counts the requests that may still arrive although the client has given them up.
    pub unanswered: u64,
}

impl Routes {
    pub fn new(bootstrap: &str) -> Routes {
        Routes {
            bootstrap: bootstrap.split(',').map(String::from).collect(),
            connections: BTreeMap::new(),
            unanswered: 0,
        }
    }

    /// Sends the request until it succeeds or is refused for good. `code` finds the error code in a response.
    pub fn call<R: Request>(
        &mut self,
        recipient: &Recipient,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response, ResponseError> {
        loop {
            if let Some(mut stream) = self.connections.remove(recipient).or_else(|| self.find(recipient)) {
                match exchange(&mut stream, version, request) {
                    Ok(response) => match ResponseError::try_from_code(code(&response).unwrap_or(-1)) {
                        None => {
                            self.connections.insert(recipient.clone(), stream);
                            return Ok(response);
                        }
                        Some(error) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => {}
                        Some(error) => return Err(error),
                    },
                    Err(_) => self.unanswered += 1,
                }
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Asks the next broker of the bootstrap list for the recipient, and connects to it.
    fn find(&mut self, recipient: &Recipient) -> Option<TcpStream> {
        self.bootstrap.rotate_left(1);
        let mut asked = connect(self.bootstrap.first()?, LOOKUP_WAIT)?;
        let (host, port) = match recipient {
            Recipient::Coordinator(id) => {
                let request = FindCoordinatorRequest::default().with_key(id.clone()).with_key_type(1);
                let found = exchange(&mut asked, 3, &request).ok()?;
                (found.host, found.port)
            }
            Recipient::Leader(topic, index) => {
                let topics = vec![MetadataRequestTopic::default().with_name(Some(topic.clone()))];
                let metadata = exchange(&mut asked, 12, &MetadataRequest::default().with_topics(Some(topics))).ok()?;
                let partition = metadata.topics.first()?.partitions.iter().find(|one| one.partition_index == *index)?;
                let leader = metadata.brokers.iter().find(|broker| broker.node_id == partition.leader_id)?;
                (leader.host.clone(), leader.port)
            }
        };
        connect(&format!("{host}:{port}"), RESPONSE_WAIT)
    }
}

fn connect(address: &str, response_wait: Duration) -> Option<TcpStream> {
    let stream = TcpStream::connect_timeout(&address.parse().ok()?, LOOKUP_WAIT).ok()?;
    stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(response_wait))).ok()?;
    Some(stream)
}

fn exchange<R: Request>(stream: &mut TcpStream, version: i16, request: &R) -> anyhow::Result<R::Response> {
    let mut frame = BytesMut::new();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    header.encode(&mut frame, R::header_version(version))?;
    request.encode(&mut frame, version)?;
    let mut length = u32::try_from(frame.len())?.to_be_bytes();
    stream.write_all(&[&length[..], &frame[..]].concat())?;

    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    ensure!(length <= RESPONSE_BYTES_MAX, "a response of {length} bytes");
    let mut response = vec![0; length];
    stream.read_exact(&mut response)?;
    let mut response = Bytes::from(response);
    ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
    R::Response::decode(&mut response, version).context("a damaged response")
}
