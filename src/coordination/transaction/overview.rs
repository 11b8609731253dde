//! Lists, describes and counts transactions: those of this broker, and those of the whole cluster.

use super::coordinator::Coordinator;
use super::error::TransactionError;
use super::machine::Transaction;
use super::messages::{self, result_of};
use super::types::{Counts, Description, Listing, PartitionName, Producer, State};
use futures::future::join_all;
use highwater_client::messages::text;
use highwater_ids::{BrokerId, ProducerId, TopicPartition};
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_platform::{clock, threads};
use kafka_protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest, TransactionalId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most ids in one DescribeTransactions to another broker.
const DESCRIBED_AT_ONCE: usize = 1_000;

/// The transactions that one broker found, and the state partitions that it searched.
type Found = (Vec<Description>, Vec<i32>);

impl Coordinator {
    /// Describes an id that this broker coordinates.
    pub async fn describe(&self, id: &str) -> Result<Description, TransactionError> {
        let state = self.state_of(id, &self.peers().image())?;
        let (found, end) = state.inspect(|table| {
            (table.get(id).map(|entry| describe(self.broker, id, &entry.transaction)), table.end_of(id))
        });
        state.committed(end).await?;
        found.ok_or(TransactionError::NotFound)
    }

    /// Lists the wanted ids that this broker coordinates. Fails while it loads any of its state partitions.
    pub async fn list(
        &self,
        is_wanted: impl Fn(&Description) -> bool + Send + Sync + 'static,
    ) -> Result<Found, TransactionError> {
        let (image, is_wanted) = (self.peers().image(), Arc::new(is_wanted));
        let (mut found, mut searched) = Found::default();
        let Some(topic) = image.topic_by_name(TRANSACTIONS_TOPIC) else { return Ok((found, searched)) };
        for number in (0..).take(topic.partitions.len()) {
            let state = match self.state_partition(TopicPartition::new(topic.id, number), &image) {
                Err(TransactionError::NotCoordinator) => continue,
                state => state?,
            };
            let (broker, searching, is_wanted) = (self.broker, state.clone(), is_wanted.clone());
            // A client's pattern may be slow, so it runs neither on a serving thread nor under the table's lock.
            let search = threads::spawn_blocking(move || {
                let (mut all, end): (Vec<_>, _) = searching.inspect(|table| {
                    (table.all().map(|(id, entry)| describe(broker, id, &entry.transaction)).collect(), table.end)
                });
                all.retain(&*is_wanted);
                (all, end)
            });
            let (wanted, end) = search.await.map_err(|_stopping| TransactionError::NotAvailable)?;
            state.committed(end).await.map_err(|_| TransactionError::NotAvailable)?;
            found.extend(wanted);
            searched.push(number);
        }
        Ok((found, searched))
    }

    pub fn counts(&self) -> Counts {
        let (mut counts, now_ms) = (*self.shared.totals.lock(), clock::wall_ms());
        for state in self.led.loaded() {
            state.inspect(|table| {
                counts.ids += table.all().len() as u64;
                for transaction in table.unfinished().map(|(_, entry)| &entry.transaction) {
                    counts.open += u64::from(transaction.state == State::Ongoing);
                    counts.completing += u64::from(transaction.state.is_completing());
                    let age_ms = u64::try_from(now_ms.saturating_sub(transaction.start_ms)).unwrap_or(0);
                    counts.oldest_open_ms = counts.oldest_open_ms.max(age_ms);
                }
            });
        }
        counts
    }

    /// Describes an id that any broker coordinates.
    pub async fn describe_anywhere(&self, id: &str) -> Result<Description, TransactionError> {
        self.peers().image().topic_by_name(TRANSACTIONS_TOPIC).ok_or(TransactionError::NotFound)?;
        self.describe_at(self.coordinator_of(id)?, vec![text(id).into()]).await?.pop().ok_or(TransactionError::NotFound)
    }

    /// Lists all transactional ids of the cluster.
    pub async fn list_all(&self) -> Listing {
        self.of_producers(&[]).await
    }

    /// Asks all coordinators for the transactional ids of these producers. An empty list means all producers.
    pub(crate) async fn of_producers(&self, producers: &[ProducerId]) -> Listing {
        let image = self.peers().image();
        let Some(topic) = image.topic_by_name(TRANSACTIONS_TOPIC) else {
            return Listing { is_complete: true, ..Listing::default() };
        };
        let brokers: BTreeSet<BrokerId> = topic.partitions.iter().filter_map(|partition| partition.leader).collect();
        let request = ListTransactionsRequest::default()
            .with_producer_id_filters(producers.iter().map(|id| id.0.into()).collect());
        let answers = join_all(brokers.iter().map(|broker| self.list_at(*broker, &request))).await;
        let (mut listing, mut searched) = (Listing::default(), Vec::new());
        for (broker, answer) in brokers.into_iter().zip(answers) {
            match answer {
                Ok((found, partitions)) => {
                    listing.transactions.extend(found);
                    searched.extend(partitions);
                }
                Err(_) => listing.unanswered.push(broker),
            }
        }
        listing.transactions.sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
        searched.sort_unstable();
        listing.is_complete = searched.into_iter().eq((0..).take(topic.partitions.len()));
        listing
    }

    async fn list_at(&self, broker: BrokerId, request: &ListTransactionsRequest) -> Result<Found, TransactionError> {
        let response = self.peers().call(broker, 0..=2, request).await.map_err(|_| TransactionError::NotAvailable)?;
        result_of(response.error_code)?;
        let mut found = Vec::new();
        for rows in response.transaction_states.chunks(DESCRIBED_AT_ONCE) {
            let ids = rows.iter().map(|row| row.transactional_id.clone()).collect();
            found.extend(self.describe_at(broker, ids).await?);
        }
        Ok((found, messages::searched(&response)))
    }

    /// Unknown ids are left out.
    async fn describe_at(
        &self,
        broker: BrokerId,
        ids: Vec<TransactionalId>,
    ) -> Result<Vec<Description>, TransactionError> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
        let response = self.peers().call(broker, 0..=0, &request).await.map_err(|_| TransactionError::NotAvailable)?;
        let mut found = Vec::new();
        for row in response.transaction_states {
            match result_of(row.error_code) {
                Err(TransactionError::NotFound) => continue,
                result => result?,
            }
            found.push(Description {
                transactional_id: row.transactional_id.to_string(),
                coordinator: broker,
                producer: Producer::new(row.producer_id.0, row.producer_epoch),
                state: State::named(&row.transaction_state).ok_or(TransactionError::NotAvailable)?,
                timeout_ms: row.transaction_timeout_ms,
                start_ms: row.transaction_start_time_ms,
                partitions: row.topics.iter().flat_map(|row| PartitionName::all(&row.topic, &row.partitions)).collect(),
            });
        }
        Ok(found)
    }
}

fn describe(coordinator: BrokerId, id: &str, transaction: &Transaction) -> Description {
    let Transaction { producer, state, timeout_ms, start_ms, .. } = *transaction;
    let partitions = transaction.partitions.clone();
    Description { transactional_id: id.to_string(), coordinator, producer, state, timeout_ms, start_ms, partitions }
}
