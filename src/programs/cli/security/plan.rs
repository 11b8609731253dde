//! The nodes of a secure cluster, and the configuration of each.

use super::authority::NODE_DOMAIN;
use super::files::quoted;
use anyhow::{Context, ensure};
use highwater_config::admin::TOKENS_FILE;
use highwater_config::{acl, sasl, tls};
use highwater_platform::address::host_and_port;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The ports of a node, as distances from its first one.
#[derive(Clone, Copy)]
pub enum Port {
    Sasl = 0,
    Cluster = 1,
    Admin = 2,
    Replica = 3,
    Ssl = 4,
}

/// Distance between the ports of two nodes on one host.
const STRIDE: usize = 10;
const CONTROLLERS_MAX: usize = 5;

/// The choices of `security init`, which later commands read again.
#[derive(Serialize, Deserialize)]
pub(crate) struct Plan {
    pub user: String,
    pub port: u16,
    /// The folder that holds a node's files on its machine; `None` if they stay where they are written.
    pub install_dir: Option<PathBuf>,
    pub data_dir: PathBuf,
    /// The number of nodes at the beginning. The controllers are among them.
    pub initial_nodes: usize,
    pub nodes: Vec<Node>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Node {
    pub id: i32,
    /// The names in the certificate. The node advertises the first.
    pub hosts: Vec<String>,
    port: u16,
}

impl Node {
    fn host(&self) -> &str {
        self.hosts.first().map_or("", String::as_str)
    }

    fn address(&self, port: Port) -> String {
        host_and_port(self.host(), self.port.saturating_add(port as u16))
    }

    fn bind_address(&self, port: Port) -> String {
        let host = match self.host().parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => self.host(),
            Ok(IpAddr::V6(_)) => "::",
            _ if self.host() == "localhost" => "127.0.0.1",
            _ => "0.0.0.0",
        };
        host_and_port(host, self.port.saturating_add(port as u16))
    }

    /// Returns the sections for TLS and the listeners. `folder` holds the node's files.
    pub(crate) fn network_sections(&self, folder: &Path, has_crl: bool) -> String {
        let crl = if has_crl { format!("crl = {}\n", quoted(folder.join("crl.pem").display())) } else { String::new() };
        let [certificate, key, ca] = ["node.pem", "node.key", "ca.pem"].map(|name| quoted(folder.join(name).display()));
        let mut text = format!(
            "\n[tls]\ncertificate = {certificate}\nkey = {key}\nca = {ca}\n{crl}\
             between_nodes = \"require\"\nnode_names = [\"*.{NODE_DOMAIN}\"]\n"
        );
        for (name, port, security) in [
            ("listeners.secure", Port::Sasl, "protocol = \"SASL_SSL\"\n"),
            ("listeners.ssl", Port::Ssl, "protocol = \"SSL\"\nclient_auth = \"required\"\n"),
            ("cluster_listener", Port::Cluster, ""),
            ("admin_listener", Port::Admin, "protocol = \"SSL\"\n"),
            ("replica_listener", Port::Replica, ""),
        ] {
            let (bind, advertised) = (self.bind_address(port), self.address(port));
            text += &format!("\n[{name}]\nbind = \"{bind}\"\nadvertised = \"{advertised}\"\n{security}");
        }
        text
    }
}

impl Plan {
    /// Adds a node, with the first ports that are free on its host.
    pub(crate) fn add(&mut self, id: i32, hosts: Vec<String>) -> anyhow::Result<()> {
        ensure!(self.node(id).is_err(), "node {id} is given twice");
        let is_free =
            |port: &u16| !self.nodes.iter().any(|node| node.hosts.first() == hosts.first() && node.port == *port);
        let port = (self.port..=u16::MAX - Port::Ssl as u16).step_by(STRIDE).find(is_free);
        let port = port.with_context(|| format!("the ports of node {id} would exceed 65535; choose a lower --port"))?;
        self.nodes.push(Node { id, hosts, port });
        Ok(())
    }

    pub(crate) fn node(&self, id: i32) -> anyhow::Result<&Node> {
        self.nodes.iter().find(|node| node.id == id).with_context(|| format!("node {id} has no certificate"))
    }

    pub(crate) fn addresses(&self, port: Port) -> String {
        self.nodes.iter().map(|node| node.address(port)).collect::<Vec<_>>().join(",")
    }

    /// Returns the broker configs that turn on logins, ACLs and the protection of the admin port.
    pub(crate) fn broker_configs(&self, folder: &Path, delegation_key: &str) -> BTreeMap<String, String> {
        let file = |name| folder.join(name).display().to_string();
        let configs = [
            (acl::AUTHORIZER, "standard".into()),
            (acl::SUPER_USERS, format!("User:{}", self.user)),
            (sasl::MECHANISMS, "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN".into()),
            (tls::MAPPING_RULES, "RULE:^CN=([^,]+)$/$1/,DEFAULT".into()),
            (sasl::TOKEN_SECRET_KEY, delegation_key.into()),
            (sasl::INITIAL_USERS_FILE, file("users")),
            (TOKENS_FILE, file("admin-tokens")),
        ];
        configs.map(|(name, value)| (name.to_string(), value)).into()
    }

    /// Returns a node's whole `highwater.toml`.
    pub(crate) fn node_config(&self, node: &Node, folder: &Path, delegation_key: &str) -> String {
        let odd_count = (self.initial_nodes.clamp(1, CONTROLLERS_MAX) - 1) | 1;
        let controllers = || self.nodes.iter().take(odd_count);
        let is_controller = controllers().any(|controller| controller.id == node.id);
        let addresses = controllers().map(|node| quoted(format!("{}@{}", node.id, node.address(Port::Cluster))));
        let mut text = format!(
            "# This file holds a secret. Only the node's user may read it.\n\
             node_id = {}\ndata_dir = {}\nroles = [\"broker\"{}]\ncontrollers = [{}]\n{}\n[kafka]\n",
            node.id,
            quoted(self.data_dir.join(format!("node-{}", node.id)).display()),
            if is_controller { ", \"controller\"" } else { "" },
            addresses.collect::<Vec<_>>().join(", "),
            node.network_sections(folder, true),
        );
        for (name, value) in self.broker_configs(folder, delegation_key) {
            text += &format!("{} = {}\n", quoted(name), quoted(value));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_config::node::NodeConfig;

    #[test]
    fn nodes_on_one_host_get_their_own_ports_and_the_controllers_are_odd_in_number() {
        let (user, data_dir) = ("root".into(), "/data".into());
        let mut plan = Plan { user, port: 9092, install_dir: None, data_dir, initial_nodes: 4, nodes: Vec::new() };
        for (id, host) in [(1, "a"), (2, "b"), (3, "a"), (7, "fd00::7")] {
            plan.add(id, vec![host.into()]).unwrap();
        }
        assert!(plan.add(2, vec!["c".into()]).is_err());
        assert_eq!(plan.addresses(Port::Sasl), "a:9092,b:9092,a:9102,[fd00::7]:9092");
        let text = plan.node_config(&plan.nodes[3], Path::new("/etc/a \"b\""), &"k".repeat(48));
        let config = NodeConfig::load(Some((Path::new("highwater.toml"), &text)), Vec::new(), &[]).unwrap();
        assert_eq!((config.controllers.len(), config.is_controller), (3, false));
        assert_eq!(config.admin_listener.bind, "[::]:9094");
        assert_eq!(config.kafka.text(TOKENS_FILE), "/etc/a \"b\"/admin-tokens");
    }
}
