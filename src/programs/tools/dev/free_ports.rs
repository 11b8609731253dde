//! Chooses free ports for the nodes, or checks that theirs are free, before the nodes start.

use highwater_cli::dev_cluster::folder::{ClusterFile, STRIDE};
use highwater_cli::security::plan::Port;
use highwater_platform::network::{self, TcpListener};
use highwater_platform::random;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PORTS_DEADLINE: Duration = Duration::from_secs(5);
/// Chosen ports begin here. They stay below 32768, because the kernel gives higher ones to outgoing connections, which
/// could take the port of a node that is down.
const FIRST_CHOICE: u16 = 10_000;
/// The distance between two choices. It leaves room for `dev add`.
const CHOICE_DISTANCE: u16 = 5 * STRIDE;
const CHOICES: u16 = 170;

/// Gives the cluster free ports. No other `dev` chooses them until the returned listeners are dropped, even while a node
/// is down.
pub(crate) async fn choose(file: &mut ClusterFile) -> anyhow::Result<Vec<TcpListener>> {
    // A random choice keeps the clients of an earlier test from finding this cluster.
    let start = u16::try_from(random::between(0..CHOICES.into()))?;
    for choice in (start..CHOICES).chain(0..start) {
        file.port = FIRST_CHOICE + choice * CHOICE_DISTANCE;
        if let Some(reserved) = reserve(file).await {
            return Ok(reserved);
        }
    }
    anyhow::bail!("no free ports were found from {FIRST_CHOICE} on; stop some clusters, or name a port with --port")
}

/// Listens on the last port of each node's ten, which no node uses, and then checks the others.
async fn reserve(file: &ClusterFile) -> Option<Vec<TcpListener>> {
    let mut reserved = Vec::new();
    for node in file.ids() {
        reserved.push(network::listen(&format!("127.0.0.1:{}", file.ports(node).kafka + STRIDE - 1)).await.ok()?);
    }
    check(file, file.ids()).await.ok().map(|()| reserved)
}

/// Checks that the nodes' ports are free. The error names the first port that is taken, and the node that needs it.
pub(crate) async fn check(file: &ClusterFile, nodes: impl IntoIterator<Item = u16>) -> anyhow::Result<()> {
    for node in nodes {
        let ports = file.ports(node);
        let ssl = file.secure.then_some(("client certificates", ports.kafka.saturating_add(Port::Ssl as u16)));
        for (purpose, port) in ports.named().into_iter().chain(ssl) {
            if let Err(error) = try_port(port).await {
                anyhow::bail!(
                    "port {port}, which node {node} needs ({purpose}), cannot be used: {error}. \
                     Stop the program that uses it, or give another --port (with --fresh, or another --dir); \
                     --port 0 chooses free ports"
                );
            }
        }
    }
    Ok(())
}

async fn try_port(port: u16) -> io::Result<()> {
    let address = format!("127.0.0.1:{port}");
    // macOS lets a program listen on loopback beside one that listens on all addresses, and so take its clients.
    if cfg!(target_os = "macos") && network::dial(&address, PORTS_DEADLINE).await.is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    network::listen(&address).await.map(drop)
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
