//! Sends single requests to the broker that is responsible for them.

use super::librdkafka::DEADLINE;
use crate::support::wait_for;
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Errors after which each client sends its request again.
const PASSING: [ResponseError; 7] = [
    ConcurrentTransactions,
    CoordinatorLoadInProgress,
    CoordinatorNotAvailable,
    NotCoordinator,
    NotEnoughReplicas,
    NotLeaderOrFollower,
    RequestTimedOut,
];

#[derive(Clone, Copy, Debug)]
pub enum Recipient {
    Leader { partition: i32 },
    GroupCoordinator,
    TransactionCoordinator,
}

/// A cluster, and one name in it that serves for a topic, a group and a transactional id.
#[derive(Clone)]
pub struct Wire {
    pub bootstrap: String,
    pub name: StrBytes,
}

impl Wire {
    /// Creates the topic, with two partitions.
    pub fn new(bootstrap: &str, name: String) -> Wire {
        let wire = Wire { bootstrap: bootstrap.to_string(), name: name.into() };
        let topic = create_topics_request::CreatableTopic::default().with_name(wire.name());
        let topics = vec![topic.with_num_partitions(2).with_replication_factor(-1)];
        let created = exchange(wire.any_broker(), 7, &CreateTopicsRequest::default().with_topics(topics));
        assert_eq!(created.expect("an answer").topics[0].error_code, 0, "cannot create the topic {}", wire.name);
        for broker in bootstrap.split(',') {
            wait_for(&format!("{broker} knows the topic"), DEADLINE, || wire.leader(broker, 1));
        }
        wire
    }

    pub fn name<T: From<StrBytes>>(&self) -> T {
        self.name.clone().into()
    }

    /// Sends the request until its answer is final. `code` finds the error code in the answer.
    pub fn call<R: Request>(
        &self,
        recipient: Recipient,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ResponseError> {
        wait_for(&format!("{recipient:?} gives a final answer to API {}", R::KEY), DEADLINE, || {
            let answer = exchange(&self.address(recipient), version, request).expect("the broker answers");
            match ResponseError::try_from_code(code(&answer)) {
                None => Some(Ok(answer)),
                Some(error) => (!PASSING.contains(&error)).then_some(Err(error)),
            }
        })
    }

    pub fn address(&self, recipient: Recipient) -> String {
        wait_for(&format!("{recipient:?} of {} is known", self.name), DEADLINE, || match recipient {
            Recipient::Leader { partition } => self.leader(self.any_broker(), partition),
            Recipient::GroupCoordinator => self.coordinator(0),
            Recipient::TransactionCoordinator => self.coordinator(1),
        })
    }

    fn any_broker(&self) -> &str {
        self.bootstrap.split(',').next().expect("an address")
    }

    fn leader(&self, asked_broker: &str, partition: i32) -> Option<String> {
        let metadata = exchange(asked_broker, 12, &MetadataRequest::default().with_topics(None))?;
        let topic = metadata.topics.iter().find(|topic| topic.name == Some(self.name()))?;
        let leader = topic.partitions.iter().find(|found| found.partition_index == partition)?.leader_id;
        let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader)?;
        Some(format!("{}:{}", broker.host, broker.port))
    }

    fn coordinator(&self, key_type: i8) -> Option<String> {
        let request = FindCoordinatorRequest::default().with_key(self.name()).with_key_type(key_type);
        let found = exchange(self.any_broker(), 3, &request)?;
        (found.error_code == 0).then(|| format!("{}:{}", found.host, found.port))
    }
}

/// Sends one request over a new connection. Returns `None` if the broker closes the connection instead of answering.
pub fn exchange<R: Request>(address: &str, version: i16, request: &R) -> Option<R::Response> {
    let mut stream = connect(address);
    send(&mut stream, version, request);
    receive::<R>(&mut stream, version)
}

pub fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the broker listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a valid timeout");
    stream
}

pub fn send<R: Request>(stream: &mut TcpStream, version: i16, request: &R) {
    let mut frame = BytesMut::new();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    header.encode(&mut frame, R::header_version(version)).expect("a valid header");
    request.encode(&mut frame, version).expect("a valid request");
    let length = u32::try_from(frame.len()).expect("a small request").to_be_bytes();
    stream.write_all(&[&length[..], &frame[..]].concat()).expect("sent");
}

pub fn receive<R: Request>(stream: &mut TcpStream, version: i16) -> Option<R::Response> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut answer = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut answer).expect("a whole answer");
    let mut answer = Bytes::from(answer);
    ResponseHeader::decode(&mut answer, R::Response::header_version(version)).expect("a valid header");
    Some(R::Response::decode(&mut answer, version).expect("a valid answer"))
}
