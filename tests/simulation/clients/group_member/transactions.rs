//! Commits a member's offsets in transactions (KIP-447).
//!
//! No request is repeated after a failure. The producer takes a new epoch instead, which aborts its transaction and
//! shuts out its late requests. The workload `transactions` judges the errors of the transactions' coordinator.

use super::identity::{Identity, REQUEST_TIMEOUT};
use super::offsets::{Row, deciding_code};
use crate::clients::client::{Client, CoordinatorKind};
use crate::clients::group_coordinator::{GroupCoordinator, Outcome};
use crate::run::within;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError::ConcurrentTransactions;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::Request;
use std::rc::Rc;
use std::time::Duration;

const TRANSACTION_TIMEOUT_MS: i32 = 2_000;
const CREATION_MAX: Duration = Duration::from_secs(30);

pub struct Transactions {
    client: Rc<Client>,
    id: String,
    /// The version of TxnOffsetCommit and of EndTxn. Version 5 adds its partition itself, and raises the epoch.
    version: i16,
    /// The producer's id and epoch between two transactions.
    idle: Option<(i64, i16)>,
    open: Option<(i64, i16)>,
}

/// Creates `__transaction_state`. From then on a coordinator proves that it leads before it gives stable offsets.
pub async fn create_transactions_topic(client: &Client) {
    within(CREATION_MAX, "transactions had no coordinator", async || {
        client.find_coordinator(CoordinatorKind::Transaction, &client.name).await.map_err(|it| it.to_string())
    })
    .await;
}

impl Transactions {
    pub fn new(client: &Rc<Client>, id: String) -> Transactions {
        let version = *client.chance().choose(&[3, 4, 5, 5]);
        Transactions { client: client.clone(), id, version, idle: None, open: None }
    }

    /// Returns whether a transaction has begun, so that [`Transactions::commit`] may be called.
    pub async fn begin(&mut self, group: &str) -> bool {
        self.open = match self.idle.take() {
            None => self.init().await,
            idle => idle,
        };
        let Some((producer, epoch)) = self.open else { return false };
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(producer.into())
            .with_producer_epoch(epoch)
            .with_group_id(text(group).into());
        self.version >= 5 || self.ask(3, &request, |added| added.error_code).await.is_some()
    }

    /// Adds offsets to the transaction. Returns the error code of each row.
    pub async fn commit(&self, member: &Identity, coordinator: &GroupCoordinator, rows: &[Row]) -> Outcome<Vec<i16>> {
        let (producer, epoch) = self.open?;
        let partition = |row: &Row| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(row.partition)
                .with_committed_offset(row.offset)
                .with_committed_leader_epoch(row.leader_epoch.unwrap_or(-1))
                .with_committed_metadata(Some(text(&row.metadata)))
        };
        let topics = rows.chunk_by(|one, next| one.topic == next.topic).map(|rows| {
            let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(&rows[0].topic));
            topic.with_partitions(rows.iter().map(partition).collect())
        });
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(producer.into())
            .with_producer_epoch(epoch)
            .with_group_id(text(coordinator.group).into())
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance.clone())
            .with_generation_id_or_member_epoch(member.epoch)
            .with_topics(topics.collect());
        let codes = |response: &TxnOffsetCommitResponse| {
            Vec::from_iter(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code))
        };
        let code_of = |response: &TxnOffsetCommitResponse| deciding_code(rows, &codes(response));
        let (error, response) = coordinator.attempt(self.version, &request, REQUEST_TIMEOUT, code_of).await?;
        Some((error, codes(&response)))
    }

    /// Commits or aborts. Returns whether the coordinator has confirmed that.
    pub async fn end(&mut self, commits: bool) -> bool {
        let Some((producer, epoch)) = self.open.take() else { return false };
        let request = EndTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(producer.into())
            .with_producer_epoch(epoch)
            .with_committed(commits);
        let ended = self.ask(self.version, &request, |ended| ended.error_code).await;
        self.idle =
            ended.map(|it| if self.version >= 5 { (it.producer_id.0, it.producer_epoch) } else { (producer, epoch) });
        self.idle.is_some()
    }

    async fn init(&self) -> Option<(i64, i16)> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&self.id).into()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        self.ask(5, &request, |given| given.error_code).await.map(|given| (given.producer_id.0, given.producer_epoch))
    }

    /// Returns a response without an error. Waits a little for the end of the previous transaction.
    async fn ask<T: Request>(
        &self,
        version: i16,
        request: &T,
        code_of: fn(&T::Response) -> i16,
    ) -> Option<T::Response> {
        let broker = self.client.find_coordinator(CoordinatorKind::Transaction, &self.id).await.ok()?;
        for _ in 0..3 {
            let response = self.client.call(broker, version, request, REQUEST_TIMEOUT).await.ok()?;
            if code_of(&response) != ConcurrentTransactions.code() {
                return (code_of(&response) == 0).then_some(response);
            }
            self.client.pause(10, 50).await;
        }
        None
    }
}
