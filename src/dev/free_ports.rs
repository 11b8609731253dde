//! Checks that the ports of nodes are free, before the nodes start.

use highwater_cli::dev_cluster::folder::ClusterFile;
use highwater_cli::security::plan::Port;
use highwater_platform::network;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PORTS_DEADLINE: Duration = Duration::from_secs(2);

/// Checks that the nodes' ports are free. The error names the first port that is taken, and the node that needs it.
pub(crate) async fn check(file: &ClusterFile, nodes: impl IntoIterator<Item = u16>) -> anyhow::Result<()> {
    for node in nodes {
        let ports = file.ports(node);
        let ssl = file.secure.then_some(("client certificates", ports.kafka.saturating_add(Port::Ssl as u16)));
        for (purpose, port) in ports.named().into_iter().chain(ssl) {
            if let Err(error) = network::listen(&format!("127.0.0.1:{port}")).await {
                anyhow::bail!(
                    "port {port}, which node {node} needs ({purpose}), cannot be used: {error}. \
                     Stop the program that uses it, or give another --port (with --fresh, or another --dir)"
                );
            }
        }
    }
    Ok(())
}

/// Waits until a killed node's ports are free. They are released when its last thread has ended, a moment after the
/// process is found dead.
pub(crate) async fn wait(file: &ClusterFile, node: u16) -> anyhow::Result<()> {
    let until = Instant::now() + PORTS_DEADLINE;
    loop {
        match check(file, [node]).await {
            Err(_) if Instant::now() < until => sleep(Duration::from_millis(20)).await,
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[tokio::test]
    async fn a_port_in_use_is_named_with_its_node() {
        let taken = network::listen("127.0.0.1:0").await.unwrap();
        let port = taken.local_addr().unwrap().port();
        // The taken port is node 2's admin port.
        let Some(base) = port.checked_sub(12).filter(|base| *base > 1_024) else { return };
        let file = ClusterFile {
            nodes: 2,
            added: 0,
            port: base,
            set: BTreeMap::new(),
            racks: Vec::new(),
            disks: None,
            secure: false,
            tiered: false,
        };
        if file.check().is_err() {
            return;
        }
        let refused = check(&file, [2]).await.unwrap_err().to_string();
        // Another process may hold one of the three before it.
        assert!(refused.contains("node 2"), "{refused}");
    }
}
