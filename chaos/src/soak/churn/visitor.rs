//! One short-lived client. Its name serves as its client id, group, transactional id, topic or subject.

use crate::admin::NewTopic;
use crate::chance::Random;
use crate::cluster::layout::{Layout, NodeId, Port};
use crate::workload::wire;
use anyhow::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

/// This topic lasts for the whole run, so its partitions meet all producers.
pub const TOPIC: NewTopic = NewTopic {
    name: "churn",
    partitions: 6,
    configs: &[("min.insync.replicas", "2"), ("segment.bytes", "262144"), ("retention.ms", "20000")],
};
pub const TOPIC_NAME: TopicName = TopicName(StrBytes::from_static_str(TOPIC.name));
const RESPONSE_WAIT: Duration = Duration::from_secs(3);

pub enum KeyType {
    Group = 0,
    Transaction = 1,
}

pub struct Visitor<'a> {
    pub layout: &'a Layout,
    pub name: StrBytes,
    /// The visitor's partition of [`TOPIC`].
    pub partition: i32,
    pub chance: Random,
    /// A connection that stays open after the visit.
    pub kept: Option<TcpStream>,
}

pub struct Connection {
    pub stream: TcpStream,
    client_id: StrBytes,
}

impl<'a> Visitor<'a> {
    pub fn new(layout: &'a Layout, kind: &str, number: u64) -> Visitor<'a> {
        let (name, partition) = (format!("churn-{kind}-{number}").into(), (number % TOPIC.partitions as u64) as i32);
        Visitor { layout, name, partition, chance: Random::new(number), kept: None }
    }

    pub fn any_node(&mut self) -> NodeId {
        *self.chance.choose(&self.layout.ids().collect::<Vec<_>>())
    }

    pub fn any_address(&mut self, port: Port) -> String {
        self.layout.address(self.any_node(), port)
    }

    pub fn any(&mut self, port: Port) -> anyhow::Result<Connection> {
        let node = self.any_node();
        self.connect(node, port)
    }

    pub fn coordinator(&mut self, key_type: KeyType) -> anyhow::Result<Connection> {
        let request = FindCoordinatorRequest::default().with_key(self.name.clone()).with_key_type(key_type as i8);
        let found = self.any(Port::Kafka)?.call(3, &request, |found| Some(found.error_code))?;
        self.connect(found.node_id.0.try_into()?, Port::Kafka)
    }

    /// Connects to the leader of the visitor's partition.
    pub fn leader(&mut self, topic: TopicName) -> anyhow::Result<(Connection, MetadataResponseTopic)> {
        let request =
            MetadataRequest::default().with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic))]));
        let topic =
            self.any(Port::Kafka)?.call(12, &request, |all| Some(all.topics.first()?.error_code))?.topics.remove(0);
        let partition = topic.partitions.iter().find(|one| one.partition_index == self.partition);
        let leader = partition.and_then(|one| one.leader_id.0.try_into().ok()).context("no leader")?;
        Ok((self.connect(leader, Port::Kafka)?, topic))
    }

    fn connect(&self, node: NodeId, port: Port) -> anyhow::Result<Connection> {
        let stream = wire::connect(&self.layout.address(node, port), RESPONSE_WAIT).context("cannot connect")?;
        stream.set_write_timeout(Some(RESPONSE_WAIT))?;
        Ok(Connection { stream, client_id: self.name.clone() })
    }
}

impl Connection {
    /// Fails unless the error code that `code` finds in the response is 0.
    pub fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> Option<i16>,
    ) -> anyhow::Result<R::Response> {
        self.send(version, request)?;
        let response = wire::receive::<R>(&mut self.stream, version)?;
        check(R::KEY, code(&response).context("an empty response")?).map(|()| response)
    }

    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<()> {
        Ok(self.stream.write_all(&wire::frame(self.client_id.clone(), version, request)?)?)
    }
}

pub fn check(api_key: i16, code: i16) -> anyhow::Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), Err).with_context(|| format!("API {api_key}"))
}

/// Returns the code, or 0 if it is the expected error.
pub fn unless(expected: ResponseError, code: i16) -> i16 {
    if code == expected.code() { 0 } else { code }
}
