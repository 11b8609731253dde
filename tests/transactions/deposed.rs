//! A node that wakes from a pause finds requests in its sockets, and does not know yet that it was deposed.

use super::librdkafka::{COMMITTED, DEADLINE, assert_reads};
use super::raw_producer::{Protocol, RawProducer};
use super::wire::{Recipient, Wire, connect, exchange, receive, send};
use crate::support::{Cluster, leaders, send_signal, wait_for};
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::net::TcpStream;

/// With one partition each, the internal topics have one leader each.
const SETTINGS: [&str; 4] = [
    "transaction.state.log.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "auto.leader.rebalance.enable=false",
];
/// Copies of each request, so that some are read before the news of the election.
const COPIES: usize = 8;

/// A stopped node with open connections, and the cluster as the other nodes show it. Dropping it wakes the node.
struct Paused {
    pid: String,
    streams: Vec<TcpStream>,
    others: Wire,
}

impl Paused {
    fn begin(cluster: &Cluster, wire: &Wire, recipient: Recipient) -> Paused {
        let address = wire.address(recipient);
        let node = (1..=3).find(|node| address.ends_with(&format!(":{}", cluster.kafka_port(*node)))).expect("a node");
        let streams = (0..COPIES).map(|_| served(&address)).collect();
        let others: Vec<_> = wire.bootstrap.split(',').filter(|other| *other != address).collect();
        let others = Wire { bootstrap: others.join(","), ..wire.clone() };
        let paused = Paused { pid: cluster.pid(node).expect("a running node").to_string(), streams, others };
        send_signal("-STOP", &paused.pid).assert_ok("the node is paused");
        wait_for("the other nodes lead everything", DEADLINE, || {
            let is_replaced = |other| {
                let metadata = exchange(other, 12, &MetadataRequest::default().with_topics(None)).expect("metadata");
                let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.all(|partition| ![-1, i32::from(node)].contains(&partition.leader_id.0))
            };
            paused.others.bootstrap.split(',').all(is_replaced).then_some(())
        });
        paused
    }

    /// Wakes the node with the request in its sockets. Each response must be a success or a retriable error.
    #[track_caller]
    fn assert_not_refused<R: Request>(mut self, version: i16, request: &R, code: impl Fn(&R::Response) -> i16) {
        let mut streams = std::mem::take(&mut self.streams);
        streams.iter_mut().for_each(|stream| send(stream, version, request));
        drop(self);
        for mut stream in streams {
            let error = ResponseError::try_from_code(code(&receive::<R>(&mut stream, version).expect("a response")));
            assert!(error.is_none_or(|error| error.is_retriable()), "a final refusal: {error:?}");
        }
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        send_signal("-CONT", &self.pid);
    }
}

/// Returns a connection that the broker has accepted.
fn served(address: &str) -> TcpStream {
    let mut stream = connect(address);
    send(&mut stream, 3, &ApiVersionsRequest::default());
    receive::<ApiVersionsRequest>(&mut stream, 3).expect("the broker's versions");
    stream
}

fn wait_in_sync(cluster: &Cluster) {
    ["deposed", "__transaction_state", "__consumer_offsets"]
        .iter()
        .for_each(|topic| leaders::wait_in_sync(cluster, topic));
}

#[test]
fn a_node_that_wakes_from_a_pause_gives_no_final_refusal() {
    let cluster = Cluster::start_for_failover("transactions-deposed", 3, &SETTINGS);
    let wire = Wire::new(&cluster.bootstrap(), "deposed".into());
    let producer = RawProducer::start(&wire, Protocol::New);
    wire.address(Recipient::GroupCoordinator);

    // The marker goes to the successor, so the old leader still sees the first transaction open.
    wait_in_sync(&cluster);
    producer.write(0, "first");
    let paused = Paused::begin(&cluster, &wire, Recipient::Leader { partition: 0 });
    let epoch = RawProducer { wire: &paused.others, ..producer }.commit().expect("committed").epoch;
    let producer = RawProducer { epoch, ..producer };
    let request = producer.produce_request(0, &producer.record(0, "second"), Some(wire.name()));
    paused.assert_not_refused(12, &request, |response| response.responses[0].partition_responses[0].error_code);
    wait_in_sync(&cluster);
    producer.write(0, "second");
    let producer = producer.commit().expect("committed");
    producer.wait_for_state("CompleteCommit");

    // The leader adds the partition at the successor, so the old coordinator sees no open transaction.
    let paused = Paused::begin(&cluster, &wire, Recipient::TransactionCoordinator);
    RawProducer { wire: &paused.others, ..producer }.write(0, "third");
    paused.assert_not_refused(5, &producer.end_request(true), |response| response.error_code);
    wait_in_sync(&cluster);
    producer.commit().expect("committed");
    assert_reads(&wire.bootstrap, ("deposed", 0), COMMITTED, "first second third");

    // The member joins at the successor, so the old coordinator does not know it.
    let paused = Paused::begin(&cluster, &wire, Recipient::GroupCoordinator);
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name("p".into());
    let join = JoinGroupRequest::default().with_group_id(wire.name()).with_protocol_type("other".into());
    let join = join.with_session_timeout_ms(60_000).with_rebalance_timeout_ms(60_000).with_protocols(vec![protocol]);
    let joined =
        paused.others.call(Recipient::GroupCoordinator, 3, &join, |response| response.error_code).expect("a member");
    let topic = OffsetCommitRequestTopic::default().with_name(wire.name());
    let commit = OffsetCommitRequest::default()
        .with_group_id(wire.name())
        .with_member_id(joined.member_id)
        .with_generation_id_or_member_epoch(joined.generation_id)
        .with_topics(vec![topic.with_partitions(vec![OffsetCommitRequestPartition::default()])]);
    paused.assert_not_refused(8, &commit, |response| response.topics[0].partitions[0].error_code);
}

/// KafkaJS keeps one connection to each broker, and does not repeat an EndTxn whose connection was closed.
#[test]
fn a_new_coordinator_takes_an_end_on_a_connection_from_before_its_time() {
    let cluster = Cluster::start("transactions-moved", 3, &SETTINGS);
    let wire = Wire::new(&cluster.bootstrap(), "moved".into());
    let producer = RawProducer::start(&wire, Protocol::Old);
    producer.write(0, "kept");
    wire.address(Recipient::GroupCoordinator);
    for topic in ["moved", "__transaction_state", "__consumer_offsets"] {
        leaders::wait_in_sync(&cluster, topic);
    }
    let mut connections: Vec<_> = wire.bootstrap.split(',').map(|address| (address, served(address))).collect();
    let former = wire.address(Recipient::TransactionCoordinator);
    let killed = leaders::transaction_coordinator(&cluster, "moved");
    cluster.kill(killed);
    connections.retain(|(address, _)| *address != former);

    let code = wait_for("a coordinator ends the transaction", DEADLINE, || {
        connections.iter_mut().find_map(|(_, stream)| {
            send(stream, 3, &producer.end_request(true));
            let code = receive::<EndTxnRequest>(stream, 3).expect("the connection stays open").error_code;
            ResponseError::try_from_code(code).is_none_or(|error| !error.is_retriable()).then_some(code)
        })
    });
    assert_eq!(code, 0);
    let alive: Vec<_> = connections.iter().map(|(address, _)| *address).collect();
    assert_reads(&alive.join(","), ("moved", 0), COMMITTED, "kept");

    // The last node cannot prove that its offsets are current. librdkafka asks again only after NOT_COORDINATOR.
    let others = Wire { bootstrap: alive.join(","), ..wire.clone() };
    let fetch = OffsetFetchRequest::default().with_group_id(wire.name()).with_topics(None).with_require_stable(true);
    others.call(Recipient::GroupCoordinator, 7, &fetch, |response| response.error_code).expect("offsets");
    let coordinator = others.address(Recipient::GroupCoordinator);
    let is_follower =
        |node: &u16| *node != killed && !coordinator.ends_with(&format!(":{}", cluster.kafka_port(*node)));
    cluster.kill((1..=3).find(is_follower).expect("another node"));
    assert_eq!(exchange(&coordinator, 7, &fetch).expect("a response").error_code, NotCoordinator.code());
}
