//! Sends requests that are wrong or late. Each must get Apache Kafka's error code, and must store nothing.
//!
//! `KAFKA=127.0.0.1:9092 cargo test --test integration apache_kafka -- --ignored` checks the expected codes against a
//! running Apache Kafka.

use super::librdkafka::{COMMITTED, UNCOMMITTED, assert_reads, stable_offset};
use super::raw_producer::Protocol::{self, New, Old};
use super::raw_producer::{Answer, RawProducer};
use super::wire::{Recipient, Wire};
use crate::support::Cluster;
use bytes::Bytes;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use kafka_protocol::records::Record;
use rdkafka::topic_partition_list::Offset;

type Case = (&'static str, &'static [Protocol], fn(RawProducer<'_>));

const AS_IN_KAFKA: &[Case] = &[
    ("timeouts", &[Old, New], timeouts_out_of_range),
    ("forged", &[Old, New], forged_ids_and_epochs),
    ("outside", &[Old], writes_outside_the_transaction),
    ("disguised", &[Old, New], batches_of_the_wrong_kind),
    ("gaps", &[Old, New], sequence_gaps_and_repeats),
    ("twins", &[Old, New], two_producers_with_one_id),
    ("reversal", &[Old, New], an_end_cannot_be_reversed),
    ("late-write", &[Old, New], a_late_write_opens_no_transaction),
    ("late-end", &[New], a_late_end_does_not_decide_the_next_transaction),
];
/// Apache Kafka takes any marker from a client that its ACLs allow, and takes a reused sequence for a duplicate.
const STRICTER_THAN_KAFKA: &[Case] =
    &[("markers", &[New], markers_from_a_client), ("reuse", &[Old], a_sequence_of_an_aborted_transaction_is_refused)];

#[test]
fn wrong_requests_are_refused_and_store_nothing() {
    let cluster = Cluster::start("transactions-bad-input", 3, &[]);
    play(&cluster.bootstrap(), &[AS_IN_KAFKA, STRICTER_THAN_KAFKA].concat());
}

/// A restored cluster has had no transaction, but the producers of the lost one may still run.
#[test]
fn a_producer_from_before_the_first_transaction_is_refused_for_good() {
    let cluster = Cluster::start("transactions-no-topic", 1, &[]);
    let wire = Wire::new(&cluster.bootstrap(), "restored".into());
    let producer = RawProducer { wire: &wire, protocol: Protocol::New, id: 7, epoch: 0 };
    assert_eq!(producer.produce(0, 0, "lost"), Err(InvalidProducerIdMapping));
}

#[test]
#[ignore = "needs a running Apache Kafka"]
fn apache_kafka_gives_the_same_answers() {
    play(&std::env::var("KAFKA").expect("KAFKA holds the address of a broker"), AS_IN_KAFKA);
}

/// Runs each case in a thread with its name, so that one run shows all failures.
fn play(bootstrap: &str, cases: &[Case]) {
    std::thread::scope(|scope| {
        for (name, protocols, case) in cases {
            for protocol in *protocols {
                let name = format!("{name}-{protocol:?}-{}", std::process::id());
                let thread = std::thread::Builder::new().name(name.clone());
                let run = move || case(RawProducer::start(&Wire::new(bootstrap, name), *protocol));
                thread.spawn_scoped(scope, run).expect("a thread");
            }
        }
    });
}

#[track_caller]
fn assert_refused<T>(answer: Answer<T>, expected: ResponseError) {
    assert_eq!(answer.err(), Some(expected));
}

/// Checks the committed values and all values of partition 0. Partition 1 and the group must have nothing.
#[track_caller]
fn assert_stored(producer: RawProducer<'_>, committed: &str, all: &str) {
    let (bootstrap, name) = (producer.wire.bootstrap.as_str(), producer.wire.name.as_str());
    assert_reads(bootstrap, (name, 0), COMMITTED, committed);
    assert_reads(bootstrap, (name, 0), UNCOMMITTED, all);
    assert_reads(bootstrap, (name, 1), UNCOMMITTED, "");
    assert_eq!(stable_offset(bootstrap, name, name), Offset::Invalid);
}

fn timeouts_out_of_range(producer: RawProducer<'_>) {
    producer.write(0, "good");
    for timeout_ms in [900_001, i32::MAX, 0, -1] {
        assert_refused(RawProducer { id: -1, epoch: -1, ..producer }.init(timeout_ms), InvalidTransactionTimeout);
    }
    producer.commit().expect("a refused producer fences no other");
    assert_stored(producer, "good", "good");
}

fn forged_ids_and_epochs(producer: RawProducer<'_>) {
    producer.write(0, "good");
    for epoch in [producer.epoch + 1, i16::MAX] {
        let forged = RawProducer { epoch, ..producer };
        assert_refused(forged.add_partition(1), ProducerFenced);
        assert_refused(forged.produce(0, 0, "forged"), InvalidProducerEpoch);
        assert_refused(forged.produce(1, 0, "forged"), InvalidProducerEpoch);
        assert_refused(forged.commit_offset(7), InvalidProducerEpoch);
        assert_refused(forged.abort(), ProducerFenced);
    }
    let forged = RawProducer { id: producer.id + 1_000_000, ..producer };
    assert_refused(forged.add_partition(1), InvalidProducerIdMapping);
    assert_refused(forged.produce(0, 0, "forged"), InvalidProducerIdMapping);
    assert_refused(forged.commit_offset(7), InvalidProducerIdMapping);
    assert_refused(forged.abort(), InvalidProducerIdMapping);
    assert_refused(forged.init(60_000), ProducerFenced);
    producer.commit().expect("the real producer goes on");
    assert_stored(producer, "good", "good");
}

fn writes_outside_the_transaction(producer: RawProducer<'_>) {
    assert_refused(producer.produce(0, 0, "early"), TransactionAbortable);
    producer.write(0, "good");
    assert_refused(producer.produce(1, 0, "outside"), TransactionAbortable);
    assert_refused(producer.commit_offset(7), TransactionAbortable);
    assert_refused(producer.add_partition(2), UnknownTopicOrPartition);
    producer.commit().expect("committed");
    assert_stored(producer, "good", "good");
}

fn batches_of_the_wrong_kind(producer: RawProducer<'_>) {
    producer.write(0, "good");
    let abort_key = Some(Bytes::from_static(&[0; 4]));
    let marker = Record { control: true, key: abort_key, ..producer.record(1, "\0\0\0\0\0\0") };
    assert_refused(producer.produce_record(0, &marker, Some(producer.wire.name())), InvalidRecord);
    let plain = Record { transactional: false, ..producer.record(1, "plain") };
    assert_refused(producer.produce_record(0, &plain, None), InvalidTxnState);
    let nameless = producer.record(0, "nameless");
    assert_refused(producer.produce_record(1, &nameless, None), TransactionalIdAuthorizationFailed);
    producer.commit().expect("committed");
    assert_stored(producer, "good", "good");
}

fn sequence_gaps_and_repeats(producer: RawProducer<'_>) {
    producer.write(0, "first");
    producer.write(0, "first");
    assert_refused(producer.produce(0, 2, "gap"), OutOfOrderSequenceNumber);
    assert_refused(producer.produce(0, -1, "unnumbered"), InvalidRecord);
    producer.write(1, "second");
    let next = producer.commit().expect("committed");
    if next.protocol == New {
        // Each epoch begins with sequence 0, in known and in new partitions.
        assert_refused(next.produce(0, 2, "gap"), OutOfOrderSequenceNumber);
        assert_refused(next.produce(1, 2, "gap"), OutOfOrderSequenceNumber);
    }
    next.write(next.by_protocol(2, 0), "third");
    next.commit().expect("committed");
    assert_stored(producer, "first second third", "first second third");
}

fn two_producers_with_one_id(first: RawProducer<'_>) {
    first.write(0, "first");
    let second = first.restart();
    second.write(0, "second");
    assert_refused(first.produce(0, 1, "zombie"), InvalidProducerEpoch);
    assert_refused(first.produce(1, 0, "zombie"), InvalidProducerEpoch);
    assert_refused(first.add_partition(1), ProducerFenced);
    assert_refused(first.commit_offset(7), InvalidProducerEpoch);
    assert_refused(first.commit(), ProducerFenced);
    assert_refused(first.abort(), ProducerFenced);
    second.commit().expect("committed");
    assert_refused(first.init(60_000), ProducerFenced);
    assert_stored(first, "second", "first second");
}

fn an_end_cannot_be_reversed(producer: RawProducer<'_>) {
    assert_refused(producer.commit(), InvalidTxnState);
    producer.write(0, "aborted");
    let next = producer.abort().expect("aborted");
    assert_eq!(producer.abort().expect("an abort may be repeated").epoch, next.epoch);
    assert_refused(producer.commit(), InvalidTxnState);
    assert_refused(next.commit(), InvalidTxnState);
    next.write(next.by_protocol(1, 0), "committed");
    next.commit().expect("committed");
    next.commit().expect("a commit may be repeated");
    assert_refused(next.abort(), InvalidTxnState);
    assert_stored(producer, "committed", "aborted committed");
}

/// A write behind its transaction's marker would hang, or become part of the next transaction.
fn a_late_write_opens_no_transaction(producer: RawProducer<'_>) {
    producer.write(0, "aborted");
    let next = producer.abort().expect("aborted");
    // A write that overtakes the marker is accepted, and is aborted with its transaction.
    producer.wait_for_state("CompleteAbort");
    assert_refused(producer.produce(0, 1, "late"), producer.by_protocol(TransactionAbortable, InvalidProducerEpoch));
    assert_refused(producer.commit_offset(7), producer.by_protocol(TransactionAbortable, InvalidProducerEpoch));
    next.write(next.by_protocol(1, 0), "next");
    next.commit().expect("committed");
    assert_stored(producer, "next", "aborted next");
}

/// KAFKA-17754. The old protocol needs another defence, which tests/transaction_requests.rs covers.
fn a_late_end_does_not_decide_the_next_transaction(first: RawProducer<'_>) {
    first.write(0, "first");
    let second = first.commit().expect("committed");
    second.write(0, "second");
    assert_refused(first.commit(), ProducerFenced);
    let third = second.abort().expect("the transaction was still open");
    third.write(0, "third");
    assert_refused(second.abort(), ProducerFenced);
    third.write(1, "whole");
    third.commit().expect("the transaction was still open");
    assert_stored(first, "first third whole", "first second third whole");
}

fn markers_from_a_client(producer: RawProducer<'_>) {
    producer.write(0, "good");
    let topic = WritableTxnMarkerTopic::default().with_name(producer.wire.name()).with_partition_indexes(vec![0]);
    let abort = WritableTxnMarker::default()
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch + 1)
        .with_coordinator_epoch(i32::MAX)
        .with_topics(vec![topic]);
    for (marker, refusal) in [(abort.clone(), InvalidTxnState), (abort.with_transaction_result(true), InvalidRequest)] {
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let code = |answer: &WriteTxnMarkersResponse| answer.markers[0].topics[0].partitions[0].error_code;
        assert_refused(producer.wire.call(Recipient::Leader { partition: 0 }, 1, &request, code), refusal);
    }
    producer.commit().expect("committed");
    assert_stored(producer, "good", "good");
}

/// librdkafka does this if it aborts while a batch waits to be sent again.
fn a_sequence_of_an_aborted_transaction_is_refused(producer: RawProducer<'_>) {
    producer.write(0, "aborted");
    producer.abort().expect("aborted");
    producer.add_partition(0).expect("the next transaction begins");
    assert_refused(producer.produce(0, 0, "other"), UnknownProducerId);
    let next = producer.init(60_000).expect("a new epoch");
    next.write(0, "other");
    next.commit().expect("committed");
    assert_stored(producer, "other", "aborted other");
}
