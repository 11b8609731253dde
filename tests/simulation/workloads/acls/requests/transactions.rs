//! The requests about transactional ids.

use super::probe::{Probe, Probed};
use highwater_client::messages::{text, topic_name};
use highwater_metadata::access::acl::Operation::*;
use highwater_metadata::access::acl::ResourceType;
use highwater_metadata::access::acl::ResourceType::{Group, Topic};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;

impl Probe<'_> {
    /// These requests name a producer that does not exist.
    pub async fn of_transaction(&self, kind: u64) -> Probed {
        let id = TransactionalId(text(self.transactional_id));
        let (group, name, producer) = (GroupId(text(self.group)), topic_name(self.topic), ProducerId(1 << 50));
        let (write, read_group) =
            ((Write, ResourceType::TransactionalId, self.transactional_id), (Read, Group, self.group));
        match kind {
            0 => {
                let request =
                    InitProducerIdRequest::default().with_transactional_id(Some(id)).with_transaction_timeout_ms(5_000);
                self.send(4, request, vec![write], |it| vec![it.error_code]).await
            }
            1 => {
                let request = EndTxnRequest::default().with_transactional_id(id).with_producer_id(producer);
                self.send(4, request, vec![write], |it| vec![it.error_code]).await
            }
            2 => {
                let request = AddOffsetsToTxnRequest::default().with_transactional_id(id).with_producer_id(producer);
                self.send(3, request.with_group_id(group), vec![write, read_group], |it| vec![it.error_code]).await
            }
            3 => {
                let request = AddPartitionsToTxnRequest::default()
                    .with_v3_and_below_transactional_id(id)
                    .with_v3_and_below_producer_id(producer)
                    .with_v3_and_below_topics(vec![
                        AddPartitionsToTxnTopic::default().with_name(name).with_partitions(vec![0]),
                    ]);
                self.send(3, request, vec![write, (Write, Topic, self.topic)], |it| {
                    vec![it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code]
                })
                .await
            }
            4 => {
                let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(self.number as i64);
                let topic = TxnOffsetCommitRequestTopic::default().with_name(name).with_partitions(vec![partition]);
                let request = TxnOffsetCommitRequest::default().with_transactional_id(id).with_producer_id(producer);
                let (request, needs) = (
                    request.with_group_id(group).with_topics(vec![topic]),
                    vec![write, read_group, (Read, Topic, self.topic)],
                );
                self.send(3, request, needs, |it| vec![it.topics[0].partitions[0].error_code]).await
            }
            _ => {
                let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![id]);
                let needs = vec![(Describe, ResourceType::TransactionalId, self.transactional_id)];
                self.send(0, request, needs, |it| vec![it.transaction_states[0].error_code]).await
            }
        }
    }
}
