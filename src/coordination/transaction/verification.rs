//! A leader's question to another broker's coordinator, as a part of AddPartitionsToTxn.

use super::types::{Verification, by_topic};
use highwater_client::batcher::Question;
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_client::messages::text;
use highwater_ids::BrokerId;
use kafka_protocol::messages::AddPartitionsToTxnRequest;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};

impl Question for Verification {
    /// An error code for each partition.
    type Answer = Vec<i16>;

    fn bytes(&self) -> usize {
        16 + self.transactional_id.len() + self.partitions.iter().map(|name| 4 + name.topic.len()).sum::<usize>()
    }

    async fn send(peers: &Peers, broker: BrokerId, questions: Vec<Verification>) -> Result<Vec<Vec<i16>>, PeerError> {
        let request = AddPartitionsToTxnRequest::default().with_transactions(questions.iter().map(encode).collect());
        let answers = peers.call(broker, 4..=5, &request).await?.results_by_transaction.into_iter().map(|answer| {
            let partitions = answer.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
            partitions.map(|partition| partition.partition_error_code).collect()
        });
        Ok(answers.collect())
    }
}

fn encode(question: &Verification) -> AddPartitionsToTxnTransaction {
    let topic =
        |(name, numbers)| AddPartitionsToTxnTopic::default().with_name(text(name).into()).with_partitions(numbers);
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(text(&question.transactional_id).into())
        .with_producer_id(question.producer.id.0.into())
        .with_producer_epoch(question.producer.epoch.0)
        .with_verify_only(!question.adds)
        .with_topics(by_topic(&question.partitions).map(topic).collect())
}
