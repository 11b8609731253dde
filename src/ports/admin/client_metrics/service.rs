//! The methods of the `ClientMetrics` service.

use super::instances::{self, Order};
use super::subscriptions;
use crate::context::errors::{self, Reply};
use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use crate::context::parts::AdminParts;
use highwater_ids::BrokerId;
use highwater_metadata::intent::Intent;
use highwater_platform::{clock, threads};
use highwater_proto::admin::client_metrics_server::ClientMetrics;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct ClientMetricsService {
    pub parts: Arc<AdminParts>,
}

impl ClientMetrics for ClientMetricsService {
    async fn list_instances(&self, request: Request<ListClientInstancesRequest>) -> Reply<ListClientInstancesResponse> {
        let request = request.into_inner();
        let order = instances::order(&request.sort)?;
        match request.only_node {
            Some(node) if node == self.parts.me().0 => return self.list_here(request, order).await.map(Response::new),
            Some(_) => return Err(self.parts.nodes.misdirected()),
            None => {}
        }
        let image = self.parts.image();
        let asked = image.brokers.iter().filter(|(id, broker)| **id == self.parts.me() || !broker.fenced);
        let requests =
            asked.map(|(id, _)| (*id, ListClientInstancesRequest { only_node: Some(id.0), ..request.clone() }));
        let (here, terms) = (|request| self.list_here(request, order), CallTerms::wait(BRIEF_WAIT));
        let lists = self.parts.nodes.ask_all(requests, rpc::client_metrics::LIST_INSTANCES, terms, here).await;
        let silent = |node: BrokerId| ListClientInstancesResponse { silent_nodes: vec![node.0], ..Default::default() };
        let lists = lists.into_iter().map(|(node, listed)| listed.unwrap_or_else(|_| silent(node)));
        Ok(Response::new(instances::merge(lists.collect(), &request, order)))
    }

    async fn list_subscriptions(
        &self,
        _: Request<ListMetricsSubscriptionsRequest>,
    ) -> Reply<ListMetricsSubscriptionsResponse> {
        let subscriptions = subscriptions::list(&self.parts.image().configs);
        Ok(Response::new(ListMetricsSubscriptionsResponse { subscriptions }))
    }

    async fn set_subscription(&self, request: Request<MetricsSubscription>) -> Reply<SetMetricsSubscriptionResponse> {
        let subscription = request.into_inner();
        if subscription.metrics.iter().all(|prefix| prefix.trim().is_empty()) {
            return Err(Status::invalid_argument("name the prefixes of some metrics, or * for all"));
        }
        self.replace(subscription).await?;
        Ok(Response::new(SetMetricsSubscriptionResponse {}))
    }

    async fn delete_subscription(
        &self,
        request: Request<DeleteMetricsSubscriptionRequest>,
    ) -> Reply<DeleteMetricsSubscriptionResponse> {
        let name = request.into_inner().name;
        let exists = self.parts.proven_image().await?.configs.subscriptions().any(|(known, _)| known == name);
        if !exists {
            return Err(Status::not_found(format!("no subscription is named '{name}'")));
        }
        self.replace(MetricsSubscription { name, ..Default::default() }).await?;
        Ok(Response::new(DeleteMetricsSubscriptionResponse {}))
    }
}

impl ClientMetricsService {
    async fn replace(&self, subscription: MetricsSubscription) -> Result<(), Status> {
        let intent = Intent::SetConfigs { changes: vec![subscriptions::change(subscription)], validate_only: false };
        self.parts.submit_one(intent).await
    }

    async fn list_here(
        &self,
        request: ListClientInstancesRequest,
        order: Order,
    ) -> Result<ListClientInstancesResponse, Status> {
        let (collector, me) = (self.parts.client_metrics.clone(), self.parts.me());
        let list = move || instances::of_node(&collector.instances(), me, &request, order, clock::now());
        threads::spawn_blocking(list).await.map_err(|_| errors::stopping())
    }
}
