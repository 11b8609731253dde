//! Runs one node: starts its parts, supervises them, and stops them.

use super::error::BrokerError;
use super::folder::DataFolder;
use super::memory;
use super::parts::StartedParts;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use highwater_config::node::NodeConfig;
use highwater_telemetry::health::Health;
use highwater_telemetry::traffic::totals::are_client_listeners_closed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

/// Interval at which the disks are checked. The last failed one ends the process, so that the broker is fenced at once
/// and its leaders move to replicas on working disks.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How a node has ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    Stopped,
    /// A step of a recovery from a lost majority. The caller must run the node again, in a fresh process.
    ForRestart,
}

/// Runs one node until `stop` resolves (on SIGTERM, for example), then stops it cleanly. An error means that the node
/// did not start or must not go on, and that the process should end.
pub fn run(
    config: NodeConfig,
    health: Health,
    stop: LocalBoxFuture<'_, ()>,
) -> LocalBoxFuture<'_, Result<Ended, BrokerError>> {
    Box::pin(run_node(config, health, stop))
}

async fn run_node(config: NodeConfig, health: Health, mut stop: LocalBoxFuture<'_, ()>) -> Result<Ended, BrokerError> {
    memory::set_limits(&config);
    let (data_dir, config) = (config.data_dir.clone(), Arc::new(config));
    let folder = DataFolder::open(&config.data_dir, config.node_id)?;
    folder.finish_dissolving(config.log_folders())?;
    folder.check_cluster(config.named_cluster())?;
    let mut parts = StartedParts::new(config, folder, health)?;
    let (fatal, ending) = (parts.fatal.subscribe(), parts.ending.subscribe());
    let result = {
        let serving = async {
            parts.start().await?;
            supervise(&mut parts).await
        };
        tokio::select! {
            biased;
            () = &mut stop => Ok(None),
            ending = once_set(ending) => Ok(Some(ending)),
            why = once_set(fatal) => Err(BrokerError::QuorumFailed(why)),
            never = memory::govern(data_dir) => match never {},
            result = serving => result.map(|()| None),
        }
    };
    match result {
        Ok(None) => {
            parts.stop().await;
            Ok(Ended::Stopped)
        }
        Ok(Some(ending)) => {
            parts.end_for_recovery(ending).await?;
            Ok(if stop.now_or_never().is_some() { Ended::Stopped } else { Ended::ForRestart })
        }
        // End at once, uncleanly: a failed quorum cannot hand leaders over, and a node that failed to start leads
        // nothing.
        Err(error) => {
            parts.health.stopping(error.to_string());
            parts.abandon().await;
            Err(error)
        }
    }
}

/// Keeps the node's health up to date while the node runs: ready, out of touch or fenced. Returns when the disk or the
/// quorum fails.
async fn supervise(parts: &mut StartedParts) -> Result<(), BrokerError> {
    let quorum = parts.cluster.as_ref().expect("started nodes are in a cluster").node.quorum.clone();
    let mut updates = quorum.subscribe();
    loop {
        if let Ok(Err(RecvError::Closed)) = tokio::time::timeout(DISK_CHECK_INTERVAL, updates.recv()).await {
            return Err(BrokerError::QuorumFailed("it sends no more updates".to_string()));
        }
        parts.check_log_folders()?;
        if let Some(ports) = &mut parts.client_ports {
            ports.follow_isolation().await?;
        }
        if quorum.is_removed() && !parts.config.is_broker {
            parts.health.starting("removed from the quorum: stop this controller, or start it again to join anew");
        } else if let Some(why) = quorum.disconnection_hint() {
            let closed = if are_client_listeners_closed() { "; the client listeners are closed" } else { "" };
            parts.health.starting(why + closed);
        } else if !parts.config.is_broker || parts.is_unfenced(&quorum.image()) {
            parts.health.ready();
        } else {
            parts.health.starting("fenced: the controller does not hear this broker, or it has just registered again");
        }
    }
}

/// Resolves with the value once there is one.
async fn once_set<T: Clone>(mut watched: watch::Receiver<Option<T>>) -> T {
    match watched.wait_for(Option::is_some).await.ok().and_then(|value| value.clone()) {
        Some(value) => value,
        None => std::future::pending().await,
    }
}
