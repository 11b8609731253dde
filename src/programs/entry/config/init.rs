//! `highwater config init`: writes the files of a cluster on real machines.

use anyhow::{Context, ensure};
use clap::Args;
use highwater_cli::output::{self, Format, Table};
use highwater_config::node::{NodeConfig, host_and_port};
use highwater_config::toml_file;
use highwater_platform::{address, disk};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The listeners, in the order of their ports.
const TABLES: [&str; 4] = ["listeners.plaintext", "cluster_listener", "admin_listener", "replica_listener"];
/// Distance between the ports of two nodes on one machine.
const STRIDE: usize = 10;
const CONTROLLERS_MAX: usize = 5;
const HEAD: &str = "# Anybody who reaches these ports can read and change all data. Keep them on a private network, or use\n\
                    # `highwater security init` for a cluster with TLS and logins.\n";

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// The machines, by the names or addresses under which clients and other nodes reach them. They get the ids 1, 2, …
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST,…")]
    nodes: Vec<String>,
    /// The rack or zone of each machine, in the same order
    #[arg(long, value_delimiter = ',', value_name = "RACK,…")]
    racks: Vec<String>,
    /// The directory for the files. Existing files are never overwritten
    #[arg(long, default_value = "highwater-config")]
    dir: PathBuf,
    /// The directory for the data on each machine
    #[arg(long, default_value = "/var/lib/highwater", value_name = "DIR")]
    data_dir: String,
    /// The port for Kafka clients. A node takes the three following ports too
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
}

struct Node<'a> {
    id: usize,
    host: &'a str,
    port: u16,
    shares_host: bool,
}

impl Node<'_> {
    fn address(&self, place: u16) -> String {
        address::host_and_port(self.host, self.port + place)
    }

    fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

pub(crate) fn run(init: &Init, format: Format) -> anyhow::Result<()> {
    let nodes = nodes(init)?;
    let mut files = Vec::new();
    for node in &nodes {
        let (path, text) = (init.dir.join(format!("node-{}.toml", node.id)), file(init, &nodes, node));
        NodeConfig::load(Some((Path::new("--nodes"), &text)), [], &[])?;
        ensure!(
            !disk::exists(&path),
            "{} exists, and this command never overwrites files; choose another --dir",
            path.display()
        );
        files.push((node, path, text));
    }
    disk::create_dir_all(&init.dir).with_context(|| format!("cannot create {}", init.dir.display()))?;
    for (_, path, text) in &files {
        disk::write_atomic(path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let all = |place| nodes.iter().map(|node| node.address(place)).collect::<Vec<_>>().join(",");
    if format == Format::Json {
        let nodes = files
            .iter()
            .map(|(node, path, _)| json!({ "node_id": node.id, "host": node.host, "file": path.to_string_lossy() }));
        return output::json(&json!({ "nodes": nodes.collect::<Vec<_>>(), "bootstrap": all(0), "admin": all(2) }));
    }
    let mut table = Table::new(&["node", "machine", "roles", "file"]);
    for (node, path, _) in &files {
        table.row(vec![node.id.to_string(), node.host.into(), roles(&nodes, node).into(), path.display().to_string()]);
    }
    table.print()?;
    output::lines(format!(
        "\nCopy each file to its machine as /etc/highwater/highwater.toml, and start the node there:\n  \
         systemctl enable --now --no-block highwater     or: highwater serve --config FILE\n\
         The cluster forms once all controllers run. Then:\n  highwater --admin {} cluster status\n\
         Kafka clients connect to {}.\n\
         The ports have no TLS and no logins. `highwater security init` writes files with both.",
        all(2),
        all(0)
    ))
}

fn nodes(init: &Init) -> anyhow::Result<Vec<Node<'_>>> {
    ensure!(
        init.racks.is_empty() || init.racks.len() == init.nodes.len(),
        "--racks needs one rack for each of --nodes"
    );
    ensure!(
        init.data_dir.starts_with('/'),
        "--data-dir must be an absolute path, because it is used on other machines"
    );
    let hosts: Vec<&str> = init.nodes.iter().map(|host| host.trim().trim_matches(['[', ']'])).collect();
    let mut nodes = Vec::new();
    for (place, host) in hosts.iter().copied().enumerate() {
        let is_host = host_and_port(&address::host_and_port(host, 1)).is_ok();
        ensure!(is_host, "--nodes: '{host}' is not a host name or an IP address; --port chooses the ports");
        let count_in = |hosts: &[&str]| hosts.iter().filter(|other| other.eq_ignore_ascii_case(host)).count();
        let last = u16::try_from(usize::from(init.port) + STRIDE * count_in(&hosts[..place]) + 3);
        let port = last.context("the ports would exceed 65535; choose a lower --port")? - 3;
        nodes.push(Node { id: place + 1, host, port, shares_host: count_in(&hosts) > 1 });
    }
    let is_mixed = nodes.iter().any(Node::is_loopback) && !nodes.iter().all(Node::is_loopback);
    ensure!(!is_mixed, "--nodes: other machines cannot reach a loopback address; give this machine's name");
    Ok(nodes)
}

/// Returns the first nodes, in an odd number, because an even number of voters survives no more failures.
fn controllers<'a>(nodes: &'a [Node<'a>]) -> &'a [Node<'a>] {
    &nodes[..(nodes.len().clamp(1, CONTROLLERS_MAX) - 1) | 1]
}

fn roles(nodes: &[Node<'_>], node: &Node<'_>) -> &'static str {
    if node.id <= controllers(nodes).len() { "broker,controller" } else { "broker" }
}

fn file(init: &Init, nodes: &[Node<'_>], node: &Node<'_>) -> String {
    let voters: Vec<String> = controllers(nodes).iter().map(|one| format!("{}@{}", one.id, one.address(1))).collect();
    let data_dir = if node.shares_host { format!("{}/node-{}", init.data_dir, node.id) } else { init.data_dir.clone() };
    let top = [
        ("node_id", node.id.to_string()),
        ("data_dir", data_dir),
        ("roles", roles(nodes, node).into()),
        ("controllers", voters.join(",")),
    ];
    let rack = init.racks.get(node.id - 1).map(|rack| ("rack", rack.clone()));
    let mut keys: BTreeMap<String, String> =
        top.into_iter().chain(rack).map(|(key, value)| (key.into(), value)).collect();
    let bind_host = match node.host {
        "localhost" => "127.0.0.1",
        host if node.is_loopback() => host,
        host if host.contains(':') => "::",
        _ => "0.0.0.0",
    };
    for (place, table) in (0..).zip(TABLES) {
        keys.insert(format!("{table}.bind"), address::host_and_port(bind_host, node.port + place));
        keys.insert(format!("{table}.advertised"), node.address(place));
    }
    format!("{HEAD}{}", toml_file::write(&keys))
}
