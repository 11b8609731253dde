//! A transactional producer that sends each request as it is told, right or wrong.

use super::librdkafka::DEADLINE;
use super::wire::{Recipient, Wire};
use crate::support::wait_for;
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use std::time::UNIX_EPOCH;

pub type Answer<T = ()> = Result<T, ResponseError>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Protocol {
    /// The producer adds its partitions itself, and keeps its epoch.
    Old,
    /// KIP-890: a write adds its partition, and each end of a transaction raises the epoch.
    New,
}

#[derive(Clone, Copy)]
pub struct RawProducer<'a> {
    pub wire: &'a Wire,
    pub protocol: Protocol,
    pub id: i64,
    pub epoch: i16,
}

impl<'a> RawProducer<'a> {
    pub fn start(wire: &'a Wire, protocol: Protocol) -> RawProducer<'a> {
        RawProducer { wire, protocol, id: -1, epoch: -1 }.restart()
    }

    /// Starts another producer with the same transactional id.
    pub fn restart(self) -> RawProducer<'a> {
        RawProducer { id: -1, epoch: -1, ..self }.init(600_000).expect("the producer gets an id")
    }

    pub fn init(self, timeout_ms: i32) -> Answer<RawProducer<'a>> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.wire.name()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch);
        let version = self.by_protocol(4, 5);
        let answer =
            self.wire.call(Recipient::TransactionCoordinator, version, &request, |answer| answer.error_code)?;
        Ok(RawProducer { id: answer.producer_id.0, epoch: answer.producer_epoch, ..self })
    }

    pub fn by_protocol<T>(self, old: T, new: T) -> T {
        if self.protocol == Protocol::Old { old } else { new }
    }

    /// Writes to partition 0 as a correct client does.
    #[track_caller]
    pub fn write(self, sequence: i32, value: &'static str) {
        if self.protocol == Protocol::Old {
            self.add_partition(0).expect("the partition is added");
        }
        self.produce(0, sequence, value).expect("the record is written");
    }

    pub fn add_partition(self, partition: i32) -> Answer {
        let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default().with_name(self.wire.name());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.wire.name())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![partition])]);
        let code = |answer: &AddPartitionsToTxnResponse| {
            answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.wire.call(Recipient::TransactionCoordinator, 3, &request, code).map(drop)
    }

    pub fn record(self, sequence: i32, value: &'static str) -> Record {
        Record {
            transactional: true,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.id,
            producer_epoch: self.epoch,
            timestamp_type: TimestampType::Creation,
            offset: 0,
            sequence,
            timestamp: i64::try_from(UNIX_EPOCH.elapsed().expect("after 1970").as_millis()).expect("a time"),
            key: None,
            value: Some(Bytes::from_static(value.as_bytes())),
            headers: Default::default(),
        }
    }

    pub fn produce(self, partition: i32, sequence: i32, value: &'static str) -> Answer {
        self.produce_record(partition, &self.record(sequence, value), Some(self.wire.name()))
    }

    pub fn produce_record(self, partition: i32, record: &Record, id: Option<TransactionalId>) -> Answer {
        let request = self.produce_request(partition, record, id);
        let code = |answer: &ProduceResponse| answer.responses[0].partition_responses[0].error_code;
        self.wire.call(Recipient::Leader { partition }, self.by_protocol(11, 12), &request, code).map(drop)
    }

    pub fn produce_request(self, partition: i32, record: &Record, id: Option<TransactionalId>) -> ProduceRequest {
        let mut batch = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut batch, [record], &options).expect("a valid batch");
        let data = produce_request::PartitionProduceData::default().with_index(partition);
        let topic = produce_request::TopicProduceData::default().with_name(self.wire.name());
        ProduceRequest::default()
            .with_transactional_id(id)
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic.with_partition_data(vec![data.with_records(Some(batch.freeze()))])])
    }

    /// Sends TxnOffsetCommit for partition 0, without AddOffsetsToTxn before it.
    pub fn commit_offset(self, offset: i64) -> Answer {
        use txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_committed_offset(offset)];
        let topic = TxnOffsetCommitRequestTopic::default().with_name(self.wire.name()).with_partitions(partitions);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.wire.name())
            .with_group_id(self.wire.name())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        let code = |answer: &TxnOffsetCommitResponse| answer.topics[0].partitions[0].error_code;
        self.wire.call(Recipient::GroupCoordinator, self.by_protocol(4, 5), &request, code).map(drop)
    }

    pub fn commit(self) -> Answer<RawProducer<'a>> {
        self.end(true)
    }

    pub fn abort(self) -> Answer<RawProducer<'a>> {
        self.end(false)
    }

    /// Waits until the coordinator reports this state. EndTxn is answered before the markers are written.
    pub fn wait_for_state(self, state: &str) {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.wire.name()]);
        let code = |answer: &DescribeTransactionsResponse| answer.transaction_states[0].error_code;
        wait_for(&format!("the transaction of {} is in {state}", self.wire.name), DEADLINE, || {
            let answer = self.wire.call(Recipient::TransactionCoordinator, 0, &request, code).expect("described");
            (*answer.transaction_states[0].transaction_state == *state).then_some(())
        });
    }

    pub fn end_request(self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.wire.name())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits)
    }

    /// Returns the producer for the next transaction.
    fn end(self, commits: bool) -> Answer<RawProducer<'a>> {
        let request = self.end_request(commits);
        let version = self.by_protocol(3, 5);
        let answer =
            self.wire.call(Recipient::TransactionCoordinator, version, &request, |answer| answer.error_code)?;
        Ok(self.by_protocol(self, RawProducer { id: answer.producer_id.0, epoch: answer.producer_epoch, ..self }))
    }
}
