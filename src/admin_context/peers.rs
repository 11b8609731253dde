//! Calls to the admin ports of other brokers.

use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_platform::address::host_and_port;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc;
use highwater_wire::grpc_error;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a forwarded call may take. It is longer than the other broker's own waits for commits and for leaders.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(15);
/// Size limit of one answer: a group with some 50,000 partitions.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Size limit of a response with a whole record, whose batch may have 64 MiB.
pub const RECORD_MESSAGE_BYTES_MAX: usize = 65 << 20;

/// Returns a channel that connects when it is first used.
pub fn channel(connector: &Connector, image: &Image, broker: BrokerId) -> Option<Channel> {
    let admin = &image.brokers.get(&broker)?.registration.admin_endpoint;
    let address = host_and_port(&admin.host, admin.port);
    Some(grpc::channel(Endpoint::from_shared(format!("http://{address}")).ok()?, connector, CONNECT_TIMEOUT))
}

/// Returns the other broker's answer or refusal. If no answer comes in time, the error has the text `silence`.
pub async fn forwarded<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
    silence: &str,
) -> Result<Response<T>, Status> {
    match tokio::time::timeout(FORWARD_TIMEOUT, call).await {
        Ok(Ok(answer)) => Ok(Response::new(answer.into_inner())),
        // The first caller's credentials were accepted here, so this refusal must not be blamed on them.
        Ok(Err(status)) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) => {
            Err(Status::failed_precondition(
                "another broker does not accept this node's certificate; check its tls.node_names",
            ))
        }
        Ok(Err(status)) => Err(Status::new(status.code(), grpc_error::reason(&status))),
        Err(_) => Err(Status::deadline_exceeded(silence)),
    }
}
