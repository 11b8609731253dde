//! Producers that write one record under a new producer id.

use super::visitor::{KeyType, TOPIC_NAME, Visitor};
use crate::cluster::layout::Port;
use crate::workload::wire;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;

const VALUE_BYTES: usize = 8 << 10;
const TIMEOUT_MS: i32 = 3_000;

pub fn idempotent(visitor: &mut Visitor) -> anyhow::Result<()> {
    write_once(visitor, TOPIC_NAME)
}

pub fn write_once(visitor: &mut Visitor, topic: TopicName) -> anyhow::Result<()> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let producer = visitor.any(Port::Kafka)?.call(5, &request, |given| Some(given.error_code))?;
    write(visitor, topic, &producer, None)
}

/// Commits, aborts, or leaves the transaction to its timeout.
pub fn transactional(visitor: &mut Visitor) -> anyhow::Result<()> {
    let (id, mut coordinator) = (TransactionalId(visitor.name.clone()), visitor.coordinator(KeyType::Transaction)?);
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(TIMEOUT_MS);
    let producer = coordinator.call(5, &request, |given| Some(given.error_code))?;
    write(visitor, TOPIC_NAME, &producer, Some(id.clone()))?;
    if visitor.chance.one_in(5) {
        return Ok(());
    }
    let request = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(visitor.chance.one_in(2));
    coordinator.call(5, &request, |ended| Some(ended.error_code)).map(drop)
}

fn write(
    visitor: &mut Visitor,
    topic: TopicName,
    producer: &InitProducerIdResponse,
    id: Option<TransactionalId>,
) -> anyhow::Result<()> {
    let batch = wire::batch((producer.producer_id, producer.producer_epoch), 0, id.is_some(), vec![1; VALUE_BYTES]);
    let data = PartitionProduceData::default().with_index(visitor.partition).with_records(Some(batch));
    let request =
        ProduceRequest::default().with_transactional_id(id).with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(
            vec![TopicProduceData::default().with_name(topic.clone()).with_partition_data(vec![data])],
        );
    let (mut leader, _) = visitor.leader(topic)?;
    leader.call(12, &request, |all| Some(all.responses.first()?.partition_responses.first()?.error_code)).map(drop)
}
