//! The `Transactions` service. Any broker can ask all coordinators, but only a partition's leader knows the
//! transactions that are open in its log.

use futures::future::join_all;
use highwater_admin_context::errors;
use highwater_admin_context::parts::{LocalTransactions, TransactionParts};
use highwater_admin_context::peers::{self, forwarded};
use highwater_admin_context::transaction_views;
use highwater_ids::{BrokerId, Offset, RaftIndex};
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use highwater_proto::admin::transactions_client::TransactionsClient;
use highwater_proto::admin::transactions_server::Transactions;
use highwater_proto::admin::*;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

const SILENCE: &str = "the broker did not answer in time; retry";
/// How long a search waits for the metadata that the asking node has.
const CATCH_UP_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct TransactionsService {
    pub node: BrokerId,
    pub quorum: Quorum,
    pub connector: Connector,
    pub transactions: LocalTransactions,
}

impl TransactionsService {
    fn local(&self) -> Result<&TransactionParts, Status> {
        self.transactions.get().ok_or_else(|| Status::unavailable(format!("broker {} is starting; retry", self.node)))
    }

    /// Returns a broker to answer in place of this node, if this one is only a controller or is starting.
    fn substitute(&self, is_forwarded: bool) -> Result<Option<TransactionsClient<Channel>>, Status> {
        if is_forwarded || self.transactions.get().is_some() {
            return Ok(None);
        }
        let image = self.quorum.image();
        let alive = image.brokers.iter().find(|(id, broker)| **id != self.node && !broker.fenced);
        let (broker, _) = alive.ok_or_else(|| Status::unavailable("no broker is alive; start one and retry"))?;
        client(&self.connector, &image, *broker).map(Some)
    }

    /// Searches the partitions that one broker leads.
    async fn hanging_at(&self, broker: BrokerId, request: FindHangingRequest) -> Result<FindHangingResponse, Status> {
        if broker != self.node {
            let mut client = client(&self.connector, &self.quorum.image(), broker)?;
            return Ok(forwarded(client.find_hanging(request), SILENCE).await?.into_inner());
        }
        if !self.quorum.await_applied(RaftIndex(request.image_index), CATCH_UP_WAIT).await {
            return Err(Status::unavailable("the broker's metadata is behind the controller's; retry"));
        }
        let report = self.local()?.hanging.find(Duration::from_millis(request.older_than_ms)).await;
        Ok(transaction_views::report(&report.map_err(|error| errors::of_hanging(&error))?, broker))
    }
}

fn client(connector: &Connector, image: &Image, broker: BrokerId) -> Result<TransactionsClient<Channel>, Status> {
    let channel = peers::channel(connector, image, broker)
        .ok_or_else(|| Status::unavailable(format!("the admin address of broker {broker} is not known; retry")))?;
    Ok(TransactionsClient::new(channel).max_decoding_message_size(peers::MESSAGE_BYTES_MAX))
}

impl Transactions for TransactionsService {
    async fn list(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        let request = request.into_inner();
        let filter = transaction_views::Filter::of(&request)?;
        if let Some(mut broker) = self.substitute(request.forwarded)? {
            return forwarded(broker.list(ListTransactionsRequest { forwarded: true, ..request }), SILENCE).await;
        }
        let listing = self.local()?.coordinator.list_all().await;
        Ok(Response::new(transaction_views::list(&listing, &filter, clock::wall_ms())))
    }

    async fn describe(
        &self,
        request: Request<DescribeTransactionRequest>,
    ) -> Result<Response<DescribeTransactionResponse>, Status> {
        let request = request.into_inner();
        if let Some(mut broker) = self.substitute(request.forwarded)? {
            return forwarded(broker.describe(DescribeTransactionRequest { forwarded: true, ..request }), SILENCE)
                .await;
        }
        let id = &request.transactional_id;
        let found = self.local()?.coordinator.describe_anywhere(id).await;
        Ok(Response::new(transaction_views::describe(
            &found.map_err(|error| errors::of_transaction(id, error))?,
            clock::wall_ms(),
        )))
    }

    async fn find_hanging(
        &self,
        request: Request<FindHangingRequest>,
    ) -> Result<Response<FindHangingResponse>, Status> {
        let request = request.into_inner();
        if request.local_only {
            return self.hanging_at(self.node, request).await.map(Response::new);
        }
        let (image, mut response) = (self.quorum.image(), FindHangingResponse::default());
        let request = FindHangingRequest { local_only: true, image_index: image.index.0, ..request };
        let mut leaders = BTreeSet::new();
        for partition in image.topics.values().flat_map(|topic| topic.partitions.iter()) {
            leaders.extend(partition.leader);
            response.partitions_without_leader += u32::from(partition.leader.is_none());
        }
        let answers = join_all(leaders.iter().map(|leader| self.hanging_at(*leader, request))).await;
        for (leader, answer) in leaders.into_iter().zip(answers) {
            match answer {
                Ok(found) => {
                    response.transactions.extend(found.transactions);
                    response.failures.extend(found.failures);
                }
                Err(status) => {
                    response.failures.push(SearchFailure { broker: leader.0, reason: status.message().into() })
                }
            }
        }
        response.transactions.sort_by_cached_key(|found| (found.topic.clone(), found.partition, found.start_offset));
        Ok(Response::new(response))
    }

    async fn abort(
        &self,
        request: Request<AbortTransactionRequest>,
    ) -> Result<Response<AbortTransactionResponse>, Status> {
        let (request, image) = (request.into_inner(), self.quorum.image());
        let name = format!("{}-{}", request.topic, request.partition);
        let unknown = || Status::not_found(format!("there is no partition {name}"));
        let topic = image.topic_by_name(&request.topic).ok_or_else(unknown)?;
        let partition = usize::try_from(request.partition).ok().and_then(|number| topic.partitions.get(number));
        match partition.ok_or_else(unknown)?.leader {
            Some(leader) if leader == self.node => {
                let partition = highwater_ids::TopicPartition::new(topic.id, request.partition);
                let aborted = self.local()?.hanging.abort(partition, Offset(request.start_offset)).await;
                let aborted = transaction_views::hanging(&aborted.map_err(|error| errors::of_hanging(&error))?, leader);
                Ok(Response::new(AbortTransactionResponse { aborted: Some(aborted) }))
            }
            Some(leader) if !request.forwarded => {
                let silence = format!("the leader of {name} did not answer; check whether the transaction still hangs");
                let request = AbortTransactionRequest { forwarded: true, ..request };
                forwarded(client(&self.connector, &image, leader)?.abort(request), &silence).await
            }
            _ => Err(Status::unavailable(format!("{name} has no leader right now; retry"))),
        }
    }
}
