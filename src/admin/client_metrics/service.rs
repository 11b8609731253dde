//! The methods of the `ClientMetrics` service.

use super::instances::{self, Order};
use super::subscriptions;
use futures::future::join_all;
use highwater_admin_context::intents;
use highwater_admin_context::nodes::{BRIEF_WAIT, Nodes};
use highwater_admin_context::parts::AdminParts;
use highwater_admin_context::peers::MESSAGE_BYTES_MAX;
use highwater_client_metrics::collector::Collector;
use highwater_ids::BrokerId;
use highwater_metadata::intent::{ControllerChannel, Intent};
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_proto::admin::client_metrics_client::ClientMetricsClient;
use highwater_proto::admin::client_metrics_server::ClientMetrics;
use highwater_proto::admin::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct ClientMetricsService {
    collector: Arc<Collector>,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    nodes: Nodes,
}

impl ClientMetrics for ClientMetricsService {
    async fn list_instances(
        &self,
        request: Request<ListClientInstancesRequest>,
    ) -> Result<Response<ListClientInstancesResponse>, Status> {
        let request = request.into_inner();
        let order = instances::order(&request.sort)?;
        match request.only_node {
            Some(node) if node == self.nodes.me.0 => return self.list_here(request, order).await.map(Response::new),
            Some(_) => return Err(self.nodes.misdirected()),
            None => {}
        }
        let image = self.quorum.image();
        // Older releases have no client metrics, and would write each call into their audit log.
        let asked = image.brokers.iter().filter(|(id, broker)| {
            **id == self.nodes.me || (!broker.fenced && broker.registration.release() >= Some((0, 4)))
        });
        let lists: Vec<_> = asked.map(|(id, _)| self.list_at(*id, request.clone(), order)).collect();
        Ok(Response::new(instances::merge(join_all(lists).await, &request, order)))
    }

    async fn list_subscriptions(
        &self,
        _: Request<ListMetricsSubscriptionsRequest>,
    ) -> Result<Response<ListMetricsSubscriptionsResponse>, Status> {
        let subscriptions = subscriptions::list(&self.quorum.image().configs);
        Ok(Response::new(ListMetricsSubscriptionsResponse { subscriptions }))
    }

    async fn set_subscription(
        &self,
        request: Request<MetricsSubscription>,
    ) -> Result<Response<SetMetricsSubscriptionResponse>, Status> {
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
    ) -> Result<Response<DeleteMetricsSubscriptionResponse>, Status> {
        let name = request.into_inner().name;
        intents::catch_up(&*self.controller, &self.quorum).await?;
        let exists = self.quorum.image().configs.subscriptions().any(|(known, _)| known == name);
        if !exists {
            return Err(Status::not_found(format!("no subscription is named '{name}'")));
        }
        self.replace(MetricsSubscription { name, ..Default::default() }).await?;
        Ok(Response::new(DeleteMetricsSubscriptionResponse {}))
    }
}

impl ClientMetricsService {
    pub fn new(parts: &AdminParts, nodes: Nodes) -> ClientMetricsService {
        let (quorum, controller) = (parts.quorum.clone(), parts.controller.clone());
        ClientMetricsService { collector: parts.client_metrics.clone(), quorum, controller, nodes }
    }

    async fn replace(&self, subscription: MetricsSubscription) -> Result<(), Status> {
        let intent = Intent::SetConfigs { changes: vec![subscriptions::change(subscription)], validate_only: false };
        intents::submit_one(&*self.controller, intent).await
    }

    async fn list_at(
        &self,
        node: BrokerId,
        request: ListClientInstancesRequest,
        order: Order,
    ) -> ListClientInstancesResponse {
        let listed = if node == self.nodes.me {
            self.list_here(request, order).await
        } else {
            let request = ListClientInstancesRequest { only_node: Some(node.0), ..request };
            let call = |channel| async move {
                ClientMetricsClient::new(channel)
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .list_instances(request)
                    .await
            };
            self.nodes.call(node, BRIEF_WAIT, call).await
        };
        listed.unwrap_or_else(|_| ListClientInstancesResponse { silent_nodes: vec![node.0], ..Default::default() })
    }

    async fn list_here(
        &self,
        request: ListClientInstancesRequest,
        order: Order,
    ) -> Result<ListClientInstancesResponse, Status> {
        let (collector, me) = (self.collector.clone(), self.nodes.me);
        let list = move || instances::of_node(&collector.instances(), me, &request, order, clock::now());
        threads::spawn_blocking(list).await.map_err(|_| Status::unavailable("the node is stopping"))
    }
}
