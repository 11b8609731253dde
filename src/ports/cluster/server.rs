//! The cluster port: Raft, the cluster service and the recovery service on one listener, and the tasks behind them.

use super::handover::Handover;
use super::membership;
use super::recovery::recoverer::Recoverer;
use super::recovery::service::RecoveryService;
use super::service::ClusterService;
use super::sessions::Sessions;
use futures::StreamExt;
use highwater_client::peers::CALL_BYTES_MAX;
use highwater_config::storage::LEADER_HANDOVER_ENABLE;
use highwater_controller::controller::Controller;
use highwater_controller::liveness::Timing;
use highwater_metadata::raft::server::RaftService;
use highwater_platform::network::TcpListener;
use highwater_platform::process;
use highwater_platform::stop::stopped;
use highwater_platform::tls::acceptor::Acceptor;
use highwater_platform::tls::connections::{ConnectionInfo, Connections};
use highwater_platform::tls::grpc;
use highwater_proto::cluster::cluster_server::ClusterServer;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::{Request, Status};

/// Calls that callers may reset before this node has accepted them. Above this number h2 closes the connection, with
/// all other calls on it. A caller that gives up resets its call, so a busy second can exceed h2's default of 20. Peers
/// are trusted.
const RESETS_MAX: usize = 10_000;

/// Returns how many connections may be open that have made no call of a node. A further one displaces the oldest. They
/// have no deadline, because each voter keeps such a connection to its leader.
fn strangers_max() -> usize {
    process::open_files_limit().map_or(u64::MAX, |limit| limit / 64).clamp(16, 256) as usize
}

fn confirm_connection(request: Request<()>) -> Result<Request<()>, Status> {
    if let Some(connection) = request.extensions().get::<ConnectionInfo>() {
        connection.confirm();
    }
    Ok(request)
}

fn builder() -> Server {
    Server::builder()
        .http2_max_pending_accept_reset_streams(Some(RESETS_MAX))
        .http2_keepalive_interval(Some(Duration::from_secs(1)))
        // On a slow link the answer waits behind other traffic.
        .http2_keepalive_timeout(Some(Duration::from_secs(4)))
}

/// Serves until `stop`. Then connections are cut and not drained: a leader that takes its time to shut down would keep
/// its port open, and the other nodes could not tell that it is gone.
pub fn start(
    (listener, acceptor): (TcpListener, Acceptor),
    raft: RaftService,
    recoverer: Recoverer,
    controller: Arc<Controller>,
    timing: Timing,
    stop: watch::Receiver<bool>,
) -> std::io::Result<(SocketAddr, JoinHandle<()>)> {
    let address = listener.local_addr()?;
    let (node, replicas, format) = (recoverer.node.clone(), recoverer.replicas.clone(), recoverer.format.clone());
    let sessions = Sessions::start(node.clone(), controller.clone(), timing, stop.clone());
    let handover = Handover::new(controller.config.kafka.get(LEADER_HANDOVER_ENABLE), controller.fitness.clone());
    tokio::spawn(membership::run(node.clone(), handover, stop.clone()));
    let elections = controller.clone();
    let elections_stop = stop.clone();
    tokio::spawn(async move { elections.run_elections(elections_stop).await });
    let (balancing, balancing_stop) = (controller.clone(), stop.clone());
    tokio::spawn(async move { balancing.balancer.run(balancing_stop).await });
    let (upgrading, upgrading_stop) = (controller.clone(), stop.clone());
    tokio::spawn(async move { upgrading.run_upgrades(upgrading_stop).await });
    tokio::spawn(super::recovery::greetings::run(recoverer.clone(), stop.clone()));
    let cluster = ClusterServer::new(ClusterService::new(node, controller, sessions, replicas, format))
        .max_decoding_message_size(CALL_BYTES_MAX)
        .max_encoding_message_size(CALL_BYTES_MAX);
    let connections = Connections::with_pending_max(strangers_max());
    let incoming = grpc::incoming(listener, acceptor.with_handshakes_max(strangers_max()))?.then(move |stream| {
        let admitted = stream.and_then(|stream| connections.admit(stream.peer(), stream));
        async move {
            // A displaced connection closes only when its task runs.
            tokio::task::yield_now().await;
            admitted
        }
    });
    let serving = builder()
        .add_service(InterceptedService::new(raft.server(), confirm_connection))
        .add_service(InterceptedService::new(cluster, confirm_connection))
        .add_service(InterceptedService::new(RecoveryService::server(recoverer), confirm_connection))
        .serve_with_incoming(incoming);
    let mut stop = stop;
    let task = tokio::spawn(async move {
        tokio::select! {
            () = stopped(&mut stop) => {}
            result = serving => {
                if let Err(error) = result {
                    logging::error!(%error, "the cluster port stopped serving");
                }
            }
        }
    });
    Ok((address, task))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;
    use tonic::transport::server::TcpIncoming;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    /// A node whose thread stalls accepts no calls, so its callers give up.
    #[tokio::test]
    async fn callers_that_give_up_do_not_close_the_connection_of_others() {
        let (bound, wait) = oneshot::channel();
        let (stall, to_stall) = oneshot::channel::<()>();
        let (stalls, stalled) = oneshot::channel();
        let (go_on, to_go_on) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async move {
                let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
                bound.send(listener.local_addr().unwrap()).unwrap();
                let (_reporter, health) = tonic_health::server::health_reporter();
                tokio::spawn(builder().add_service(health).serve_with_incoming(TcpIncoming::from(listener)));
                to_stall.await.unwrap();
                stalls.send(()).unwrap();
                to_go_on.recv().unwrap();
                std::future::pending::<()>().await;
            });
        });
        let address = format!("http://{}", wait.await.unwrap());
        let channel = tonic::transport::Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        let check = || {
            let mut client = HealthClient::new(channel.clone());
            async move { client.check(HealthCheckRequest::default()).await }
        };
        check().await.unwrap();
        stall.send(()).unwrap();
        stalled.await.unwrap();
        let other = tokio::spawn(check());
        for _ in 0..60 {
            let given_up = tokio::time::timeout(Duration::from_millis(2), check()).await;
            assert!(given_up.is_err(), "the node stalls");
        }
        go_on.send(()).unwrap();
        other.await.unwrap().expect("the call of another one is answered on the same connection");
    }
}
