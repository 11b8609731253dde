//! Opens the listeners for clients, and closes them while [`highwater_cluster::isolation`] asks for that.

use super::error::{BrokerError, port_error};
use highwater_cluster::isolation::Isolation;
use highwater_kafka::context::Services;
use highwater_kafka::listener;
use highwater_platform::clock;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::traffic::totals;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Time to wait for one listener's task.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Dropping this closes the listeners too.
pub(crate) struct ClientPorts {
    services: Arc<Services>,
    tls: Arc<NodeTls>,
    isolation: watch::Receiver<Option<Isolation>>,
    stop: watch::Sender<bool>,
    /// One task for each open listener, in the order of the config.
    tasks: Vec<JoinHandle<()>>,
    has_warned_of_port: bool,
}

impl ClientPorts {
    pub(crate) fn new(
        services: Arc<Services>,
        tls: Arc<NodeTls>,
        isolation: watch::Receiver<Option<Isolation>>,
    ) -> Self {
        ClientPorts {
            services,
            tls,
            isolation,
            stop: watch::Sender::new(false),
            tasks: Vec::new(),
            has_warned_of_port: false,
        }
    }

    /// Opens the listeners that are closed.
    pub(crate) async fn open(&mut self) -> Result<(), BrokerError> {
        for config in &self.services.config.kafka_listeners[self.tasks.len()..] {
            let serving =
                listener::serve(self.services.clone(), self.tls.clone(), config.clone(), false, self.stop.subscribe());
            let (address, task) = serving.await.map_err(|source| port_error(config, source))?;
            logging::info!(listener = config.name, %address, "listening");
            self.tasks.push(task);
        }
        totals::set_client_listeners_closed(false);
        self.has_warned_of_port = false;
        Ok(())
    }

    /// Tells the listeners and their connections to end, and returns their tasks.
    pub(crate) fn stop(&mut self) -> Vec<JoinHandle<()>> {
        std::mem::take(&mut self.stop).send_replace(true);
        std::mem::take(&mut self.tasks)
    }

    /// Closes or opens the listeners. Fails if the broker is back in its cluster and another program has taken a port,
    /// because the broker would then lead partitions that no client reaches.
    pub(crate) async fn follow_isolation(&mut self) -> Result<(), BrokerError> {
        let has_quorum = self.services.quorum.stale_ms().is_none();
        let isolation = self.isolation.borrow().filter(|isolation| !has_quorum && isolation.holds_at(clock::now()));
        match isolation {
            Some(_) if self.tasks.is_empty() => {}
            Some(isolation) => {
                report(isolation);
                totals::set_client_listeners_closed(true);
                close_ports(self.stop()).await;
            }
            None if has_quorum => self.open().await?,
            // A node cannot start again without a quorum, so it keeps trying.
            None => {
                if let Err(error) = self.open().await
                    && !std::mem::replace(&mut self.has_warned_of_port, true)
                {
                    logging::warn!("{error}; trying again");
                }
            }
        }
        Ok(())
    }
}

fn report(isolation: Isolation) {
    match isolation {
        Isolation::Fenced { witness } => logging::warn!(
            "closing the client listeners, because node {witness} reports that this broker is fenced; check the \
             network between this node and the controller"
        ),
        Isolation::MajoritySilent { until } => logging::warn!(
            "closing the client listeners for {:.0?}, so that clients look for other brokers: most nodes are silent, \
             and may have elected other leaders; check the network",
            until.saturating_duration_since(clock::now())
        ),
    }
}

/// Waits for listeners whose `stop` is set. Aborts those that take too long.
pub(crate) async fn close_ports(tasks: Vec<JoinHandle<()>>) {
    for mut task in tasks {
        if tokio::time::timeout(PORT_TIMEOUT, &mut task).await.is_err() {
            task.abort();
        }
    }
}
