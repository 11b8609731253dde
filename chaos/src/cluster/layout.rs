//! Addresses, folders and configurations of the nodes.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// Node numbers count from 1.
pub type NodeId = u16;

/// The most nodes that vote. More voters cost latency and survive more failures.
const CONTROLLERS_MAX: u16 = 5;

/// Which of a run's clusters is meant. Only a run with a link has a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    Main,
    Mirror,
}

impl Site {
    /// Returns the last byte of a node's address, which is unique among both clusters. Each cluster has 16 addresses.
    pub fn host_number(self, node: NodeId) -> u16 {
        16 * self as u16 + node
    }

    /// Returns the word that stands before the cluster's nodes and faults in messages.
    pub fn prefix(self) -> &'static str {
        match self {
            Site::Main => "",
            Site::Mirror => "mirror ",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Layout {
    pub site: Site,
    pub nodes: u16,
    /// The process that made the namespaces, whose names contain its number. `None` if all nodes are on loopback.
    pub network_of: Option<u32>,
    /// The first of the ports that nodes on loopback use.
    pub loopback_port: u16,
    /// Data, configurations and mounts. The folder is removed at the end.
    pub folder: PathBuf,
    /// Logs and history.
    pub keep: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Kafka = 0,
    Cluster = 1,
    Admin = 2,
    Replica = 3,
    Schemas = 4,
}

impl Layout {
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        1..=self.nodes
    }

    pub fn host(&self, node: NodeId) -> String {
        match self.network_of {
            Some(_) => format!("10.77.0.{}", self.site.host_number(node)),
            None => "127.0.0.1".to_string(),
        }
    }

    pub fn address(&self, node: NodeId, port: Port) -> String {
        let number = match self.network_of {
            Some(_) => 9_092 + port as u16,
            None => self.loopback_port + 10 * (node - 1) + port as u16,
        };
        format!("{}:{number}", self.host(node))
    }

    pub fn bootstrap(&self) -> String {
        self.ids().map(|node| self.address(node, Port::Kafka)).collect::<Vec<_>>().join(",")
    }

    /// Returns the node's name in the names of files, such as `node-1` or `mirror-node-1`.
    pub fn file_name(&self, node: NodeId) -> String {
        format!("{}node-{node}", self.site.prefix().replace(' ', "-"))
    }

    pub fn node_folder(&self, node: NodeId) -> PathBuf {
        self.folder.join(self.file_name(node))
    }

    /// The folder that may be a file system of its own.
    pub fn disk(&self, node: NodeId) -> PathBuf {
        self.node_folder(node).join("disk")
    }

    pub fn data(&self, node: NodeId) -> PathBuf {
        self.disk(node).join("data")
    }

    /// How many nodes vote: the first ones, and an odd number.
    pub fn voters(&self) -> NodeId {
        let most = self.nodes.min(CONTROLLERS_MAX);
        if most.is_multiple_of(2) { most - 1 } else { most }
    }

    pub fn config(&self, node: NodeId) -> PathBuf {
        self.node_folder(node).join("highwater.toml")
    }

    pub fn log(&self, node: NodeId) -> PathBuf {
        self.keep.join(format!("{}.log", self.file_name(node)))
    }

    pub fn write_config(&self, node: NodeId, configs: &BTreeMap<String, String>) -> std::io::Result<()> {
        std::fs::create_dir_all(self.data(node))?;
        std::fs::write(self.config(node), self.config_text(node, &self.data(node), configs))
    }

    fn config_text(&self, node: NodeId, data: &Path, configs: &BTreeMap<String, String>) -> String {
        let voters = self.voters();
        let roles = if node <= voters { r#"["broker", "controller"]"# } else { r#"["broker"]"# };
        let controllers: Vec<String> =
            (1..=voters).map(|id| format!("\"{id}@{}\"", self.address(id, Port::Cluster))).collect();
        let mut text = format!("node_id = {node}\ndata_dir = \"{}\"\nroles = {roles}\n", data.display());
        let _ = writeln!(text, "controllers = [{}]", controllers.join(", "));
        let listeners = [
            ("listeners.plaintext", Port::Kafka),
            ("cluster_listener", Port::Cluster),
            ("admin_listener", Port::Admin),
            ("replica_listener", Port::Replica),
        ];
        for (name, port) in listeners {
            let address = self.address(node, port);
            let _ = writeln!(text, "\n[{name}]\nbind = \"{address}\"\nadvertised = \"{address}\"");
        }
        let _ = writeln!(text, "\n[kafka]");
        let always = [
            ("auto.create.topics.enable", "false"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("offsets.topic.num.partitions", "4"),
        ];
        for (name, value) in always.into_iter().chain(configs.iter().map(|(name, value)| (&**name, &**value))) {
            let _ = writeln!(text, "\"{name}\" = \"{value}\"");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_number_of_nodes_votes_and_each_has_its_own_address() {
        let layout = Layout {
            site: Site::Main,
            nodes: 4,
            network_of: Some(7),
            loopback_port: 20_000,
            folder: "/f".into(),
            keep: "/k".into(),
        };
        assert_eq!([1, 2, 3, 4, 5].map(|nodes| Layout { nodes, ..layout.clone() }.voters()), [1, 1, 3, 3, 5]);
        let text = layout.config_text(4, Path::new("/d"), &BTreeMap::new());
        assert!(text.contains("roles = [\"broker\"]\n") && text.contains("\"3@10.77.0.3:9093\"]"), "{text}");
        let mirror = Layout { site: Site::Mirror, ..layout.clone() };
        assert_eq!((mirror.host(1), mirror.log(1)), ("10.77.0.17".into(), "/k/mirror-node-1.log".into()));
        let loopback = Layout { network_of: None, ..layout };
        assert_eq!(loopback.address(1, Port::Admin), "127.0.0.1:20002");
        assert_eq!(loopback.bootstrap().split(',').count(), 4);
    }
}
