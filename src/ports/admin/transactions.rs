//! The `Transactions` service. Any broker can ask all coordinators, but only a partition's leader knows the
//! transactions that are open in its log.

use crate::context::errors::{self, Reply};
use crate::context::nodes::FORWARDED;
use crate::context::parts::{AdminParts, TransactionParts};
use crate::context::views;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_ids::{BrokerId, Offset, RaftIndex};
use highwater_platform::clock;
use highwater_proto::admin::transactions_server::Transactions;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

const SILENCE: &str = "the broker did not answer in time; retry";
/// How long a search waits for the metadata that the asking node has.
const CATCH_UP_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct TransactionsService {
    pub parts: Arc<AdminParts>,
}

impl TransactionsService {
    fn local(&self) -> Result<&TransactionParts, Status> {
        let starting = || Status::unavailable(format!("broker {} is starting; retry", self.parts.me()));
        self.parts.transactions.get().ok_or_else(starting)
    }

    /// Returns a broker to answer in place of this node, if this one is only a controller or is starting.
    fn substitute(&self, is_forwarded: bool) -> Result<Option<BrokerId>, Status> {
        if is_forwarded || self.parts.transactions.get().is_some() {
            return Ok(None);
        }
        let image = self.parts.image();
        let alive = image.brokers.iter().find(|(id, broker)| **id != self.parts.me() && !broker.fenced);
        let (broker, _) = alive.ok_or_else(|| Status::unavailable("no broker is alive; start one and retry"))?;
        Ok(Some(*broker))
    }

    /// Searches the partitions that this broker leads.
    async fn hanging_here(&self, request: FindHangingRequest) -> Result<FindHangingResponse, Status> {
        if !self.parts.quorum.await_applied(RaftIndex(request.image_index), CATCH_UP_WAIT).await {
            return Err(Status::unavailable("the broker's metadata is behind the controller's; retry"));
        }
        let report = self.local()?.hanging.find(Duration::from_millis(request.older_than_ms)).await;
        Ok(views::transactions::report(&report.map_err(|error| errors::of_hanging(&error))?, self.parts.me()))
    }
}

impl Transactions for TransactionsService {
    async fn list(&self, request: Request<ListTransactionsRequest>) -> Reply<ListTransactionsResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let filter = views::transactions::Filter::of(&request)?;
        let mut response = if let Some(broker) = self.substitute(request.forwarded)? {
            let request = ListTransactionsRequest { forwarded: true, ..request };
            self.parts.nodes.forward(broker, rpc::transactions::LIST, request, SILENCE).await?
        } else {
            let _turn = self.parts.listings.acquire().await;
            let listing = self.local()?.coordinator.list_all().await;
            Response::new(views::transactions::list(&listing, &filter, clock::wall_ms()))
        };
        response.get_mut().transactions.retain(|found| acls.sees(Resource::TransactionalId(&found.transactional_id)));
        Ok(response)
    }

    async fn describe(&self, request: Request<DescribeTransactionRequest>) -> Reply<DescribeTransactionResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let mut response = if let Some(broker) = self.substitute(request.forwarded)? {
            let request = DescribeTransactionRequest { forwarded: true, ..request };
            self.parts.nodes.forward(broker, rpc::transactions::DESCRIBE, request, SILENCE).await?
        } else {
            let id = &request.transactional_id;
            let found = self.local()?.coordinator.describe_anywhere(id).await;
            let found = found.map_err(|error| errors::of_transaction(id, error))?;
            Response::new(views::transactions::describe(&found, clock::wall_ms()))
        };
        response.get_mut().partitions.retain(|partition| acls.sees_topic(&partition.topic));
        Ok(response)
    }

    async fn find_hanging(&self, request: Request<FindHangingRequest>) -> Reply<FindHangingResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let visible_part = |mut response: FindHangingResponse| {
            response.transactions.retain(|found| acls.sees_topic(&found.topic));
            Response::new(response)
        };
        if request.local_only {
            return self.hanging_here(request).await.map(visible_part);
        }
        let (image, mut response) = (self.parts.image(), FindHangingResponse::default());
        let request = FindHangingRequest { local_only: true, image_index: image.index.0, ..request };
        let mut leaders = BTreeSet::new();
        for partition in image.topics.values().flat_map(|topic| topic.partitions.iter()) {
            leaders.extend(partition.leader);
            response.partitions_without_leader += u32::from(partition.leader.is_none());
        }
        let requests = leaders.into_iter().map(|leader| (leader, request));
        let here = |request| self.hanging_here(request);
        let answers = self.parts.nodes.ask_all(requests, rpc::transactions::FIND_HANGING, FORWARDED, here).await;
        for (leader, answer) in answers {
            match answer.map_err(|error| error.forwarded(SILENCE)) {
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
        Ok(visible_part(response))
    }

    async fn abort(&self, request: Request<AbortTransactionRequest>) -> Reply<AbortTransactionResponse> {
        let (request, image) = (request.into_inner(), self.parts.image());
        let name = format!("{}-{}", request.topic, request.partition);
        let unknown = || Status::not_found(format!("there is no partition {name}"));
        let topic = image.topic_by_name(&request.topic).ok_or_else(unknown)?;
        let partition = usize::try_from(request.partition).ok().and_then(|number| topic.partitions.get(number));
        match partition.ok_or_else(unknown)?.leader {
            Some(leader) if leader == self.parts.me() => {
                let partition = highwater_ids::TopicPartition::new(topic.id, request.partition);
                let aborted = self.local()?.hanging.abort(partition, Offset(request.start_offset)).await;
                let aborted =
                    views::transactions::hanging(&aborted.map_err(|error| errors::of_hanging(&error))?, leader);
                Ok(Response::new(AbortTransactionResponse { aborted: Some(aborted) }))
            }
            Some(leader) if !request.forwarded => {
                let silence = format!("the leader of {name} did not answer; check whether the transaction still hangs");
                let request = AbortTransactionRequest { forwarded: true, ..request };
                self.parts.nodes.forward(leader, rpc::transactions::ABORT, request, &silence).await
            }
            _ => Err(Status::unavailable(format!("{name} has no leader right now; retry"))),
        }
    }
}
