//! Applies `max.connections.per.ip.overrides`. Its host names are resolved in the background, so that a slow name
//! server never holds up a listener.

use highwater_config::definition::address_counts;
use highwater_config::limits::PER_IP_OVERRIDES;
use highwater_config::node::NodeConfig;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::quorum::Quorum;
use highwater_platform::network;
use highwater_platform::stop::stopped;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a starting broker waits for the first addresses.
const START_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct HostOverrides {
    /// The last known addresses of each name in the config.
    addresses: Mutex<HashMap<String, Vec<IpAddr>>>,
}

impl HostOverrides {
    /// Returns the limit of the first override that covers the address.
    pub(crate) fn connections_max(&self, address: IpAddr, configs: &ConfigLayers<'_>) -> Option<usize> {
        let covers = |host: &str| match host.parse::<IpAddr>() {
            Ok(named) => named.to_canonical() == address,
            Err(_) => self.addresses.lock().get(host).is_some_and(|all| all.contains(&address)),
        };
        address_counts(&configs.text(PER_IP_OVERRIDES)).flatten().find(|(host, _)| covers(host)).map(|(_, max)| max)
    }

    /// Keeps the addresses current until `stop` is true. Returns once the first ones are known.
    pub async fn start(self: Arc<Self>, quorum: Quorum, node: Arc<NodeConfig>, mut stop: watch::Receiver<bool>) {
        let (resolved, first_round) = oneshot::channel();
        tokio::spawn(async move {
            tokio::select! {
                () = self.follow_config(&quorum, &node, resolved) => {}
                () = stopped(&mut stop) => {}
            }
        });
        let _ = timeout(START_WAIT, first_round).await;
    }

    async fn follow_config(&self, quorum: &Quorum, node: &NodeConfig, resolved: oneshot::Sender<()>) {
        let in_force = || ConfigLayers::new(&quorum.image().configs, &node.kafka, node.node_id).get(PER_IP_OVERRIDES);
        let mut updates = quorum.subscribe();
        let mut list = in_force();
        self.resolve(&list).await;
        let _ = resolved.send(());
        loop {
            let changed = async {
                while in_force() == list {
                    if matches!(updates.recv().await, Err(RecvError::Closed)) {
                        std::future::pending::<()>().await;
                    }
                }
            };
            let _ = timeout(REFRESH_INTERVAL, changed).await;
            list = in_force();
            self.resolve(&list).await;
        }
    }

    /// Resolves one name at a time, because each look-up takes a thread. A name that fails keeps its addresses.
    async fn resolve(&self, list: &str) {
        let names = host_names(list);
        self.addresses.lock().retain(|name, _| names.contains(name.as_str()));
        for name in names {
            match network::resolve(name).await {
                Ok(found) => drop(self.addresses.lock().insert(name.to_string(), found)),
                Err(error) => {
                    logging::warn!(name, %error, "cannot resolve a host of {PER_IP_OVERRIDES}; check its name")
                }
            }
        }
    }
}

fn host_names(list: &str) -> HashSet<&str> {
    address_counts(list).flatten().map(|(host, _)| host).filter(|host| host.parse::<IpAddr>().is_err()).collect()
}
