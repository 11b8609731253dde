//! DescribeCluster, UnregisterBroker.

use super::quorum::current_report;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::endpoints::{BROKERS, CONTROLLERS, ListenerRef, controller_for_clients};
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::outcomes;
use crate::handlers::operations::{CLUSTER_OPERATIONS, NOT_ASKED};
use crate::names::text;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use std::time::Duration;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeClusterRequest>,
) -> DescribeClusterResponse {
    let image = context.services.quorum.image();
    let response = answer(&image, ListenerRef::of(context), context.services.config.node_id, context.version, &request);
    if request.endpoint_type != CONTROLLERS {
        return response;
    }
    let response = only_controllers(context, response).await.unwrap_or_else(|ErrorReply { code, message }| {
        DescribeClusterResponse::default().with_error_code(code.code()).with_error_message(Some(text(&message)))
    });
    response.with_endpoint_type(CONTROLLERS)
}

/// Keeps the brokers that vote, for clients with `bootstrap.controllers` (KIP-919). Such a client sends its requests to
/// the named controller. If the leader has no listener for clients, another voter stands in and passes them on.
async fn only_controllers(
    context: &RequestContext,
    mut response: DescribeClusterResponse,
) -> Result<DescribeClusterResponse, ErrorReply> {
    let report = current_report(context).await?;
    let votes = |id: i32| report.members.iter().any(|member| member.voter && member.node.node.0 == id);
    response.brokers.retain(|broker| votes(broker.broker_id.0));
    let leader = response.brokers.iter().find(|broker| broker.broker_id.0 == report.leader.node.0);
    let Some(controller) = leader.or(response.brokers.first()) else {
        let message = "no controller serves clients on this listener; use bootstrap.servers or --bootstrap-server, \
                       because brokers take all requests for controllers";
        return Err(ErrorReply::new(Code::MismatchedEndpointType, message));
    };
    response.controller_id = controller.broker_id;
    Ok(response)
}

/// The request carries no timeout of its own.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Forgets a broker that is not alive, if other brokers hold its data. Partitions that name it keep naming it.
pub(crate) async fn unregister(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<UnregisterBrokerRequest>,
) -> UnregisterBrokerResponse {
    let intent = Intent::UnregisterBroker { broker: BrokerId(request.broker_id.0), force: true };
    let answer = context.controller().submit(intent, TIMEOUT).await;
    let response = UnregisterBrokerResponse::default().with_error_message(None);
    match outcomes(answer, 1).pop() {
        Some(Err(ErrorReply { code, message })) => {
            response.with_error_code(code.code()).with_error_message(Some(text(&message)))
        }
        _ => response,
    }
}

fn answer(
    image: &Image,
    listener: ListenerRef<'_>,
    me: BrokerId,
    version: i16,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default().with_cluster_id(text(&image.cluster_id.to_string()));
    if ![BROKERS, CONTROLLERS].contains(&request.endpoint_type) {
        let message = "endpoint types are 1 (brokers) and 2 (controllers)";
        return response.with_error_code(Code::UnsupportedEndpointType.code()).with_error_message(Some(text(message)));
    }
    let with_fenced = version >= 2 && request.include_fenced_brokers;
    let brokers =
        image.brokers.iter().filter(|(_, broker)| with_fenced || !broker.fenced).filter_map(|(id, broker)| {
            let endpoint = listener.endpoint(broker)?;
            Some(
                DescribeClusterBroker::default()
                    .with_broker_id(id.0.into())
                    .with_host(text(&endpoint.host))
                    .with_port(i32::from(endpoint.port))
                    .with_rack(broker.registration.rack.as_deref().map(text))
                    .with_is_fenced(broker.fenced),
            )
        });
    let operations = request.include_cluster_authorized_operations;
    response
        .with_brokers(brokers.collect())
        .with_controller_id(controller_for_clients(image, me).map_or(-1, |id| id.0).into())
        .with_cluster_authorized_operations(if operations { CLUSTER_OPERATIONS } else { NOT_ASKED })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_wire::apis::DESCRIBE_CLUSTER;

    const EXTERNAL: ListenerRef<'_> = ListenerRef { listener: "external", is_replica_listener: false };

    fn ask(version: i16, request: &DescribeClusterRequest) -> DescribeClusterResponse {
        let response = answer(&testing::image(), EXTERNAL, BrokerId(2), version, request);
        testing::encodes(DESCRIBE_CLUSTER, version, &response);
        response
    }

    #[test]
    fn fenced_brokers_are_listed_only_where_asked_for() {
        let all = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        for version in 0..=2 {
            let response = ask(version, &all.clone().with_include_cluster_authorized_operations(true));
            let ids: Vec<i32> = response.brokers.iter().map(|broker| broker.broker_id.0).collect();
            assert_eq!(ids, if version == 2 { vec![1, 2, 3] } else { vec![1, 2] });
            assert_eq!(response.controller_id.0, 2);
            assert_eq!(response.cluster_authorized_operations, CLUSTER_OPERATIONS);
        }
        assert_eq!(ask(2, &DescribeClusterRequest::default()).brokers.len(), 2);
    }

    #[test]
    fn an_unknown_type_of_endpoint_is_refused() {
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
        assert_eq!(ask(1, &request).error_code, 0);
        assert_eq!(ask(2, &request.with_endpoint_type(9)).error_code, 115);
    }
}
