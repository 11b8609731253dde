//! The rights to get a producer id, to run transactions and to see them.

use super::proof::Scope;
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, take_denied};
use crate::audit::lines;
use crate::errors::Code;
use crate::handlers::transactions::add::FOR_BROKERS;
use crate::refusals;
use highwater_group::topic::is_internal;
use highwater_metadata::access::acl::Operation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use highwater_security::acl::resource::Resource;
use highwater_telemetry::refusals::cause::Cause;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::*;
use serde_json::json;

impl Authorize for InitProducerIdRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<InitProducerIdResponse> {
        let checked = match &self.transactional_id {
            Some(id) => rights.require(Write, Resource::TransactionalId(id)),
            None if rights.permissions.as_ref().is_some_and(|permissions| permissions.writes_some_topic()) => Ok(()),
            None => rights.require(IdempotentWrite, Resource::Cluster),
        };
        Verdict::whole(checked, |code| InitProducerIdResponse::default().with_error_code(code).with_producer_epoch(-1))
    }
}

/// One denied topic refuses all of them.
impl Authorize for AddPartitionsToTxnRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AddPartitionsToTxnResponse> {
        let response = AddPartitionsToTxnResponse::default();
        if rights.context.version >= FOR_BROKERS {
            lines::wrong_listener(rights.context);
            return Verdict::Refused(response.with_error_code(Code::ClusterAuthorizationFailed.code()));
        }
        let whole = rights.require(Write, Resource::TransactionalId(&self.v3_and_below_transactional_id));
        let check = |name: &str| {
            whole?;
            // Otherwise a producer could add an offsets partition without the right to read a group.
            if is_internal(name) {
                lines::denial(rights.context, Code::TopicAuthorizationFailed, name, || json!({ "topic": name }));
                let reason = format_args!("a client may not add the internal topic {name} to a transaction");
                refusals::note(rights.context, Cause::Denied, reason, "");
                Err(Code::TopicAuthorizationFailed)
            } else {
                rights.require(Write, Resource::Topic(name))
            }
        };
        let checked: Vec<_> = self.v3_and_below_topics.iter().map(|topic| check(&topic.name)).collect();
        if whole.is_ok() && checked.iter().all(Result::is_ok) {
            return Verdict::Passed;
        }
        let topics = self.v3_and_below_topics.iter().zip(checked).map(|(topic, checked)| {
            let code = checked.err().unwrap_or(Code::OperationNotAttempted).code();
            let row = AddPartitionsToTxnPartitionResult::default().with_partition_error_code(code);
            let rows = topic.partitions.iter().map(|index| row.clone().with_partition_index(*index));
            AddPartitionsToTxnTopicResult::default()
                .with_name(topic.name.clone())
                .with_results_by_partition(rows.collect())
        });
        Verdict::Refused(response.with_results_by_topic_v3_and_below(topics.collect()))
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AddOffsetsToTxnResponse> {
        let checked = rights
            .require(Write, Resource::TransactionalId(&self.transactional_id))
            .and_then(|()| rights.require(Read, Resource::Group(&self.group_id)));
        Verdict::whole(checked, |code| AddOffsetsToTxnResponse::default().with_error_code(code))
    }
}

impl Authorize for EndTxnRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<EndTxnResponse> {
        Verdict::whole(rights.require(Write, Resource::TransactionalId(&self.transactional_id)), |code| {
            EndTxnResponse::default().with_error_code(code)
        })
    }
}

impl Authorize for WriteTxnMarkersRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<WriteTxnMarkersResponse> {
        if rights.may_quietly(ClusterAction, Resource::Cluster) {
            return Verdict::Passed;
        }
        Verdict::whole(rights.require(Alter, Resource::Cluster), |code| {
            let row = WritableTxnMarkerPartitionResult::default().with_error_code(code);
            let markers = self.markers.iter().map(|marker| {
                let topics = marker.topics.iter().map(|topic| {
                    let rows = topic.partition_indexes.iter().map(|index| row.clone().with_partition_index(*index));
                    WritableTxnMarkerTopicResult::default()
                        .with_name(topic.name.clone())
                        .with_partitions(rows.collect())
                });
                WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics.collect())
            });
            WriteTxnMarkersResponse::default().with_markers(markers.collect())
        })
    }
}

impl Authorize for ListTransactionsRequest {
    fn authorize(&mut self, _: &Rights<'_>) -> Verdict<ListTransactionsResponse> {
        Verdict::amend(|response: &mut ListTransactionsResponse, rights| {
            let listed = &mut response.transaction_states;
            listed.retain(|row| rights.may_quietly(Describe, Resource::TransactionalId(&row.transactional_id)));
        })
    }
}

impl Scope<ListTransactionsRequest> {
    /// Whether the client's pattern may run over this id. Its time would tell something about a hidden one.
    pub(crate) fn sees(&self, transactional_id: &str) -> bool {
        self.allows(Describe, Resource::TransactionalId(transactional_id))
    }
}

impl Authorize for DescribeTransactionsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeTransactionsResponse> {
        let denied = take_denied(
            &mut self.transactional_ids,
            |id| rights.require(Describe, Resource::TransactionalId(id)),
            |id, code| TransactionState::default().with_transactional_id(id.clone()).with_error_code(code),
        );
        Verdict::amend(move |response: &mut DescribeTransactionsResponse, rights| {
            for transaction in &mut response.transaction_states {
                transaction.topics.retain(|topic| rights.sees_topic(&topic.topic));
            }
            response.transaction_states.extend(denied);
        })
    }
}
