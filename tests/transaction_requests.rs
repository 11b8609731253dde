//! Sends single requests to the transaction coordinator of a real node: every version, and those that no client sends.

use crate::support::{Cluster, wait_for};
use highwater::client::connection::{ClientError, Connection, call_once};
use highwater::ids::LeaderEpoch;
use highwater::wire::error_code::{self, ErrorCode};
use highwater::wire::markers::set_leader_epochs;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

const DEADLINE: Duration = Duration::from_secs(90);
const TIMEOUT_MS: i32 = 900_000;

type Producer = (ProducerId, i16);

fn text<T: From<StrBytes>>(value: &str) -> T {
    StrBytes::from_string(value.to_string()).into()
}

/// Stands for success.
const NONE: ErrorCode = ErrorCode::Unknown(0);

fn code(number: i16) -> ErrorCode {
    ErrorCode::try_from_code(number).unwrap_or(NONE)
}

fn start(name: &str, sets: &[&str]) -> Cluster {
    let small = ["transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"];
    let cluster = Cluster::start(name, 1, &[&small, sets].concat());
    cluster.create_topic("t", 2, 1, &[]);
    cluster
}

/// One connection, for the transactional id "a" unless a method takes another.
struct Client {
    connection: Connection,
    runtime: Runtime,
}

impl Client {
    fn connect(cluster: &Cluster) -> Client {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let open = || runtime.block_on(Connection::open(&cluster.bootstrap(), "test", DEADLINE)).ok();
        let mut client = Client { connection: wait_for("a connection", DEADLINE, open), runtime };
        let find = FindCoordinatorRequest::default().with_key(text("a")).with_key_type(1);
        client.call(3, &find, |answer| answer.error_code);
        client
    }

    fn send<T: Request>(&mut self, version: i16, request: &T) -> Result<T::Response, ClientError> {
        self.runtime.block_on(self.connection.call(version, request, DEADLINE))
    }

    /// Repeats a request while its error is temporary.
    fn call<T: Request>(&mut self, version: i16, request: &T, error: fn(&T::Response) -> i16) -> T::Response {
        use ErrorCode::*;
        let temporary = [CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, ConcurrentTransactions];
        wait_for("the coordinator's answer", DEADLINE, || {
            Some(self.send(version, request).expect("an answer")).filter(|it| !temporary.contains(&code(error(it))))
        })
    }

    fn init(&mut self, version: i16, id: &str, timeout_ms: i32) -> Result<Producer, ErrorCode> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(id)))
            .with_transaction_timeout_ms(timeout_ms);
        let answer = self.call(version, &request, |answer| answer.error_code);
        if answer.error_code == 0 {
            Ok((answer.producer_id, answer.producer_epoch))
        } else {
            Err(code(answer.error_code))
        }
    }

    fn add(&mut self, version: i16, (id, epoch): Producer, partitions: &[i32]) -> Vec<ErrorCode> {
        fn codes(answer: &AddPartitionsToTxnResponse) -> Vec<ErrorCode> {
            let rows = &answer.results_by_topic_v3_and_below[0].results_by_partition;
            rows.iter().map(|row| code(row.partition_error_code)).collect()
        }
        let topic = AddPartitionsToTxnTopic::default().with_name(text("t")).with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text("a"))
            .with_v3_and_below_producer_id(id)
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        codes(&self.call(version, &request, |answer| codes(answer)[0].code()))
    }

    fn end(&mut self, version: i16, producer: Producer, commits: bool) -> ErrorCode {
        code(self.call(version, &end_request(producer, commits), |answer| answer.error_code).error_code)
    }

    fn describe(&mut self, id: &str) -> TransactionState {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id)]);
        self.call(0, &request, |answer| answer.transaction_states[0].error_code).transaction_states.remove(0)
    }

    fn await_state(&mut self, state: &str) -> TransactionState {
        wait_for(state, DEADLINE, || Some(self.describe("a")).filter(|found| *found.transaction_state == *state))
    }

    fn list(&mut self, version: i16, request: ListTransactionsRequest) -> String {
        let answer = self.call(version, &request, |answer| answer.error_code);
        let ids: Vec<&str> = answer.transaction_states.iter().map(|row| row.transactional_id.as_str()).collect();
        if answer.error_code == 0 { ids.join(" ") } else { error_code::name_or_unknown(answer.error_code) }
    }
}

fn end_request((id, epoch): Producer, commits: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(text("a"))
        .with_producer_id(id)
        .with_producer_epoch(epoch)
        .with_committed(commits)
}

#[test]
fn every_version_commits_and_fences() {
    let cluster = start("txn-versions", &[]);
    let mut client = Client::connect(&cluster);
    for version in 0..=5 {
        let zombie = client.init(version, "a", TIMEOUT_MS).unwrap();
        let producer = client.init(version, "a", TIMEOUT_MS).unwrap();
        assert_eq!(client.add(version.min(3), producer, &[0, 1]), [NONE; 2]);
        let offsets = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text("a"))
            .with_producer_id(producer.0)
            .with_producer_epoch(producer.1)
            .with_group_id(text("g"));
        assert_eq!(client.call(version.min(4), &offsets, |answer| answer.error_code).error_code, 0);
        assert_eq!(client.await_state("Ongoing").topics.len(), 2);
        let fenced = if version < 2 { ErrorCode::InvalidProducerEpoch } else { ErrorCode::ProducerFenced };
        assert_eq!(client.add(version.min(3), zombie, &[0]), [fenced]);
        assert_eq!(client.end(version, zombie, false), fenced);
        assert_eq!(client.end(version, producer, true), NONE);
        assert_eq!(client.end(version, producer, false), ErrorCode::InvalidTxnState);
        assert_eq!(client.await_state("CompleteCommit").producer_epoch, producer.1 + i16::from(version == 5));
    }
    let other = client.init(5, "ab", TIMEOUT_MS).unwrap();
    let all = ListTransactionsRequest::default;
    assert_eq!(client.list(0, all()), "a ab");
    assert_eq!(client.list(0, all().with_state_filters(vec![text("CompleteCommit"), text("Odd")])), "a");
    assert_eq!(client.list(0, all().with_producer_id_filters(vec![other.0])), "ab");
    assert_eq!(client.list(1, all().with_duration_filter(i64::MAX)), "");
    assert_eq!(client.list(2, all().with_transactional_id_pattern(Some(text("[a-z]")))), "a");
    assert_eq!(client.list(2, all().with_transactional_id_pattern(Some(text("(")))), "INVALID_REGULAR_EXPRESSION");
}

#[test]
fn wrong_and_late_requests_store_nothing() {
    let cluster = start("txn-wrong", &[]);
    let (mut replaced, mut client) = (Client::connect(&cluster), Client::connect(&cluster));
    for timeout_ms in [-1, 0, TIMEOUT_MS + 1] {
        assert_eq!(client.init(5, "a", timeout_ms), Err(ErrorCode::InvalidTransactionTimeout));
    }
    assert_eq!(client.init(5, "", 1), Err(ErrorCode::InvalidRequest));
    let long = InitProducerIdRequest::default().with_transactional_id(Some(text(&"x".repeat(40_000))));
    let answer = Client::connect(&cluster).send(5, &long.with_transaction_timeout_ms(1));
    assert!(!answer.is_ok_and(|answer| answer.error_code == 0), "the id does not fit into a record's key");
    assert_eq!(client.list(0, ListTransactionsRequest::default()), "");

    let producer = client.init(5, "a", TIMEOUT_MS).unwrap();
    let before = client.describe("a");
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(client.add(3, producer, &[0, 2, -1]), [ErrorCode::OperationNotAttempted, unknown, unknown]);
    assert_eq!(client.add(3, (ProducerId(-7), 0), &[0]), [ErrorCode::InvalidProducerIdMapping]);
    assert_eq!(client.add(3, (producer.0, i16::MAX), &[0]), [ErrorCode::ProducerFenced]);
    let as_broker = client.send(4, &AddPartitionsToTxnRequest::default()).unwrap();
    assert_eq!(code(as_broker.error_code), ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(client.describe("a"), before);

    // KAFKA-17754, for a client that keeps its epoch.
    assert_eq!(client.add(3, producer, &[0]), [NONE]);
    assert!(replaced.send(3, &end_request(producer, true)).is_err(), "the older connection is closed");
    assert_eq!(client.end(3, producer, false), NONE);
}

#[test]
fn a_compacted_state_log_is_loaded_after_a_kill() {
    let cluster = start("txn-compacted", &["transaction.state.log.segment.bytes=1024", "log.cleaner.backoff.ms=50"]);
    let mut client = Client::connect(&cluster);
    let producer = client.init(5, "a", TIMEOUT_MS).unwrap();
    assert_eq!(client.add(3, producer, &[0, 1]), [NONE; 2]);
    wait_for("a compaction", DEADLINE, || {
        client.init(5, "b", TIMEOUT_MS).unwrap();
        crate::support::metrics::sum(&cluster, &[1], "highwater_compactions_total").filter(|passes| *passes >= 3.0)
    });
    let before = ["a", "b"].map(|id| client.describe(id));
    cluster.kill(1);
    cluster.start_node(1);
    let mut client = Client::connect(&cluster);
    assert_eq!(["a", "b"].map(|id| client.describe(id)), before);
    assert_eq!(client.end(5, producer, true), NONE);
    client.await_state("CompleteCommit");
}

#[test]
fn an_abandoned_transaction_times_out_and_its_id_expires() {
    let sets = ["transactional.id.expiration.ms=1000", "transaction.remove.expired.transaction.cleanup.interval.ms=50"];
    let cluster = start("txn-expiry", &sets);
    let mut client = Client::connect(&cluster);
    let producer = wait_for("an open transaction", DEADLINE, || {
        client.init(5, "a", 1).ok().filter(|producer| client.add(3, *producer, &[0]) == [NONE])
    });
    let expired = || (code(client.describe("a").error_code) == ErrorCode::TransactionalIdNotFound).then_some(());
    wait_for("the id's expiry", DEADLINE, expired);
    assert!(cluster.log(1).contains("aborting a transaction that timed out"));
    assert_eq!(client.end(5, producer, true), ErrorCode::InvalidProducerIdMapping);
}

#[test]
fn a_marker_from_before_the_leaders_return_is_refused() {
    let cluster = start("txn-late-marker", &[]);
    let mut topic = WritableTxnMarkerTopic::default().with_name(text("t")).with_partition_indexes(vec![0]);
    set_leader_epochs(&mut topic, &[LeaderEpoch(0)]);
    let marker = WritableTxnMarker::default().with_producer_id(ProducerId(1)).with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let (runtime, replica_port) = (Runtime::new().unwrap(), format!("127.0.0.1:{}", cluster.kafka_port(1) + 3));
    let await_answer = |expected: ErrorCode| {
        wait_for(&expected.to_string(), DEADLINE, || {
            let answer = runtime.block_on(call_once(&replica_port, "test", 1, &request, DEADLINE)).ok()?;
            (answer.markers[0].topics[0].partitions[0].error_code == expected.code()).then_some(())
        })
    };
    await_answer(NONE);
    cluster.kill(1);
    cluster.start_node(1);
    await_answer(ErrorCode::FencedLeaderEpoch);
}
