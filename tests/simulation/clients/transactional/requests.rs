//! The requests to the coordinators of transactions and groups.

use super::strays::Stray;
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::slow_proxy::{Delay, LateRequests, Role, SlowProxy};
use crate::machine;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, OffsetFetchRequest,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// A producer id and its epoch.
pub(super) type Identity = (i64, i16);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The producer adds its partitions, and keeps its epoch over many transactions.
    Classic,
    /// The leaders add the partitions, and each end raises the epoch.
    Kip890,
}

/// The final response to a request.
pub(super) struct Reply<T> {
    pub outcome: Result<T, ResponseError>,
    pub retries: u32,
    /// The attempts that got no response, and the copies that the proxy took.
    pub strays: Vec<Stray>,
}

/// The way to the coordinator of one key. Calls come one after another, so it has one connection to each broker.
#[derive(Clone)]
pub(super) struct Coordinator {
    client: Rc<Client>,
    kind: CoordinatorKind,
    key: String,
    broker: Cell<Option<i32>>,
    /// Brokers wait for up to five seconds, so some requests are still at work when the client gives up on them.
    patience: Duration,
    proxy: Option<Rc<SlowProxy>>,
    /// If set, only the proxy sends the request, and the caller gets REQUEST_TIMED_OUT at once.
    abandons_with: Option<Delay>,
}

impl Coordinator {
    pub fn new(client: &Rc<Client>, kind: CoordinatorKind, key: &str, proxy: Option<Rc<SlowProxy>>) -> Coordinator {
        let patience = Duration::from_millis(*client.chance().choose(&[700, 2_500, 6_000]));
        Coordinator {
            client: client.clone(),
            kind,
            key: key.into(),
            broker: Cell::new(None),
            patience,
            proxy,
            abandons_with: None,
        }
    }

    pub fn abandoning(&self, delay: Delay) -> Coordinator {
        Coordinator { abandons_with: Some(delay), ..self.clone() }
    }

    /// Asks for a new epoch. Without `caller` that fences all other producers of the id.
    pub async fn init(&self, caller: Option<Identity>, timeout: Duration) -> Reply<Identity> {
        let (id, epoch) = caller.unwrap_or((-1, -1));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&self.key).into()))
            .with_transaction_timeout_ms(timeout.as_millis() as i32)
            .with_producer_id(id.into())
            .with_producer_epoch(epoch);
        let version = self.client.versions.init_producer_id.max(if caller.is_some() { 3 } else { 0 });
        self.call(version, &request, |given| (given.error_code, (given.producer_id.0, given.producer_epoch))).await
    }

    pub async fn add_partitions(&self, (id, epoch): Identity, topic: &str, partitions: Vec<i32>) -> Reply<()> {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&self.key).into())
            .with_v3_and_below_producer_id(id.into())
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.call(self.client.versions.add_partitions_to_txn, &request, |added| {
            let results = added.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
            (results.map(|result| result.partition_error_code).find(|code| *code != 0).unwrap_or(0), ())
        })
        .await
    }

    pub async fn add_offsets(&self, (id, epoch): Identity, group: &str) -> Reply<()> {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(&self.key).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_group_id(text(group).into());
        self.call(self.client.versions.add_offsets_to_txn, &request, |added| (added.error_code, ())).await
    }

    /// Returns the identity with which the producer goes on.
    pub async fn end(&self, protocol: Protocol, (id, epoch): Identity, commits: bool) -> Reply<Identity> {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(&self.key).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_committed(commits);
        match protocol {
            Protocol::Classic => {
                self.call(self.client.versions.end_txn, &request, |ended| (ended.error_code, (id, epoch))).await
            }
            Protocol::Kip890 => {
                self.call(5, &request, |next| (next.error_code, (next.producer_id.0, next.producer_epoch))).await
            }
        }
    }

    /// Adds an offset of this coordinator's group to a transaction.
    pub async fn commit_offset(
        &self,
        protocol: Protocol,
        transactional_id: &str,
        (id, epoch): Identity,
        (topic, partition): (&str, i32),
        offset: i64,
    ) -> Reply<()> {
        let partition =
            TxnOffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset);
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(transactional_id).into())
            .with_group_id(text(&self.key).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_topics(vec![topic]);
        let version = if protocol == Protocol::Kip890 { 5 } else { self.client.versions.txn_offset_commit };
        self.call(version, &request, |committed| (committed.topics[0].partitions[0].error_code, ())).await
    }

    /// Waits until no transaction has an offset of the partition pending. Returns -1 if the group has none.
    pub async fn fetch_offset(&self, topic: &str, partition: i32) -> Reply<i64> {
        let topic =
            OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![partition]);
        let request = OffsetFetchRequest::default()
            .with_group_id(text(&self.key).into())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        self.call(7, &request, |fetched| match fetched.error_code {
            0 => (fetched.topics[0].partitions[0].error_code, fetched.topics[0].partitions[0].committed_offset),
            code => (code, -1),
        })
        .await
    }

    /// Repeats a request until it succeeds or is refused for good. `read` returns the error code and the result.
    async fn call<R: Request + Clone + 'static, T>(
        &self,
        version: i16,
        request: &R,
        read: impl Fn(R::Response) -> (i16, T),
    ) -> Reply<T> {
        use ResponseError::{ConcurrentTransactions, CoordinatorNotAvailable, NotCoordinator};
        let (mut retries, mut strays) = (0, Vec::new());
        if let Some(delay) = self.abandons_with {
            strays.extend(self.leave_to_proxy(self.find().await, version, request, delay).await);
            return Reply { outcome: Err(ResponseError::RequestTimedOut), retries, strays };
        }
        loop {
            let broker = self.find().await;
            if let Some(proxy) = &self.proxy
                && let Some(delay) = proxy.step().await
            {
                strays.extend(self.leave_to_proxy(broker, version, request, delay).await);
            }
            // A slow cluster needs more time for each attempt.
            let patience = self.patience + Duration::from_millis(200) * strays.len().min(25) as u32;
            let response = self.client.call(broker, version, request, patience).await.map(&read);
            match response.and_then(|(code, result)| check(code).map(|()| result)) {
                Ok(result) => return Reply { outcome: Ok(result), retries, strays },
                Err(Failure::NoResponse) => {
                    strays.push(Stray::default());
                    self.broker.set(None);
                }
                Err(Failure::Refused(NotCoordinator | CoordinatorNotAvailable)) => self.broker.set(None),
                Err(Failure::Refused(error)) if error.is_retriable() || error == ConcurrentTransactions => {}
                Err(Failure::Refused(error)) => return Reply { outcome: Err(error), retries, strays },
            }
            retries += 1;
            self.client.pause(20, 200).await;
        }
    }

    async fn leave_to_proxy<R: Request + Clone + 'static>(
        &self,
        broker: i32,
        version: i16,
        request: &R,
        delay: Delay,
    ) -> Option<Stray> {
        // Only its older connection tells a classic EndTxn from that of the next transaction, so it stays there.
        let is_classic_end = R::KEY == EndTxnRequest::KEY && version < 5;
        let role = (!is_classic_end).then(|| Role::Coordinator(self.kind, self.key.clone()));
        let (late, stray) =
            (LateRequests { broker, role, version, requests: vec![request.clone()], delay }, Stray::default());
        let own = stray.clone();
        self.proxy
            .as_ref()?
            .hold(&self.client, late, move |responses| own.set(responses.first().map(|_| machine::now())))
            .await;
        Some(stray)
    }

    async fn find(&self) -> i32 {
        loop {
            if let Some(broker) = self.broker.get() {
                return broker;
            }
            match self.client.find_coordinator(self.kind, &self.key).await {
                Ok(broker) => self.broker.set(Some(broker)),
                Err(failure) => self.client.retry_after(failure, "FindCoordinator").await,
            }
        }
    }
}
