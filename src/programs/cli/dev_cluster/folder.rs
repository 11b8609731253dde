//! The dev cluster's folder: its files, the ports, and each node's configuration.

use super::secure::{self, SecureConfig};
use anyhow::Context;
use highwater_config::admin::ANONYMOUS_RECORDS;
use highwater_config::coordinator::INITIAL_DELAY_MS;
use highwater_config::general::{DATA_THREADS, DATA_THREADS_MAX};
use highwater_config::tier;
use highwater_platform::disk;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

pub const DEFAULT_FOLDER: &str = "highwater-dev";
pub const BUCKET: &str = "bucket";
/// No secret: it lets a dev cluster be restored with its users.
const ENCRYPTION_KEY: &str = "the key of highwater dev";
const CLUSTER_FILE: &str = "cluster.json";
/// Distance between the Kafka ports of two nodes.
pub const STRIDE: u16 = 10;
/// More voters cost latency but survive more failures; five survive two.
const CONTROLLERS_MAX: u16 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    pub kafka: u16,
    pub cluster: u16,
    pub admin: u16,
    pub replica: u16,
    pub schemas: u16,
}

impl Ports {
    /// Returns the ports of node `node` (from 1), with `base` as node 1's Kafka port. In a secure cluster the fifth
    /// port is the one for client certificates, so the schema registry has the sixth.
    fn of(base: u16, node: u16, is_secure: bool) -> Option<Ports> {
        let kafka = node.checked_sub(1)?.checked_mul(STRIDE)?.checked_add(base)?;
        let schemas = kafka.checked_add(4 + u16::from(is_secure))?;
        Some(Ports { kafka, cluster: kafka + 1, admin: kafka + 2, replica: kafka + 3, schemas })
    }

    pub fn named(self) -> [(&'static str, u16); 5] {
        let Ports { kafka, cluster, admin, replica, schemas } = self;
        [("Kafka", kafka), ("cluster", cluster), ("admin", admin), ("replica", replica), ("schema registry", schemas)]
    }
}

/// The settings of the folder's cluster. Once it has data, only the configs may change, and nodes may be added.
///
/// Invariant: the ports of all nodes are valid; this is checked when the settings are made or read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterFile {
    pub nodes: u16,
    /// The number of nodes that `dev add` has added. They are the last ones, and never controllers.
    #[serde(default)]
    pub added: u16,
    pub port: u16,
    /// Broker configs from `--set`, of this and earlier starts.
    pub set: BTreeMap<String, String>,
    /// The racks. Node i is in rack (i − 1) mod their number, and in none if the list is empty.
    #[serde(default)]
    pub racks: Vec<String>,
    /// The number of log folders of each node. `None` if the logs lie in its data folder.
    #[serde(default)]
    pub disks: Option<u16>,
    /// The cluster was made with `--secure`.
    #[serde(default)]
    pub secure: bool,
    /// The cluster was started with `--tiered`.
    #[serde(default)]
    pub tiered: bool,
}

impl ClusterFile {
    /// Reads the file; `None` if the folder holds no cluster.
    pub fn read(folder: &Path) -> anyhow::Result<Option<ClusterFile>> {
        let path = folder.join(CLUSTER_FILE);
        let name = || path.display().to_string();
        let Some(bytes) = disk::read_file(&path).with_context(name)? else { return Ok(None) };
        let file: ClusterFile = serde_json::from_slice(&bytes).with_context(name)?;
        file.check().with_context(name)?;
        Ok(Some(file))
    }

    /// Reads the file of the cluster in the working directory. A directory that the user may not enter has none.
    pub(crate) fn read_default() -> anyhow::Result<Option<ClusterFile>> {
        let folder = Path::new(DEFAULT_FOLDER);
        if disk::exists(folder) { ClusterFile::read(folder) } else { Ok(None) }
    }

    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(CLUSTER_FILE);
        let bytes = serde_json::to_vec_pretty(self).context("cannot encode the cluster file")?;
        disk::write_atomic(&path, &bytes).with_context(|| path.display().to_string())
    }

    pub fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(self.nodes > self.added, "a cluster has at least one node");
        anyhow::ensure!(
            Ports::of(self.port, self.nodes, self.secure).is_some(),
            "{} nodes need more ports than there are from {} to 65535; choose a lower --port",
            self.nodes,
            self.port
        );
        Ok(())
    }

    pub fn ports(&self, node: u16) -> Ports {
        Ports::of(self.port, node, self.secure).expect("the ports of all nodes fit")
    }

    pub fn ids(&self) -> std::ops::RangeInclusive<u16> {
        1..=self.nodes
    }

    pub fn addresses(&self, port: impl Fn(Ports) -> u16) -> Vec<String> {
        self.ids().map(|node| format!("127.0.0.1:{}", port(self.ports(node)))).collect()
    }

    /// Returns the `schema.registry.url` of clients.
    pub fn schema_registry_url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        self.addresses(|ports| ports.schemas)
            .iter()
            .map(|address| format!("{scheme}://{address}"))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns the number of voters: the first nodes, an odd number, so that each voter counts.
    pub fn controllers(&self) -> u16 {
        let most = (self.nodes - self.added).min(CONTROLLERS_MAX);
        if most.is_multiple_of(2) { most - 1 } else { most }
    }

    /// Returns the text of the node's `highwater.toml`.
    fn node_config(&self, node: u16, data: &Path, secure: Option<SecureConfig>) -> anyhow::Result<String> {
        let data = data.to_str().with_context(|| format!("{} is not UTF-8", data.display()))?;
        let ports = self.ports(node);
        let roles = if node <= self.controllers() { r#"["broker", "controller"]"# } else { r#"["broker"]"# };
        let controllers: Vec<String> = (1..=self.controllers())
            .map(|id| format!("{}", quoted(&format!("{id}@127.0.0.1:{}", self.ports(id).cluster))))
            .collect();
        let mut text = String::from("# Written by `highwater dev` at each start.\n");
        let _ = writeln!(text, "node_id = {node}\ndata_dir = {}\nroles = {roles}", quoted(data));
        let _ = writeln!(text, "controllers = [{}]", controllers.join(", "));
        if let Some(disks) = self.disks {
            let folders = (1..=disks).map(|disk| Path::new(data).with_file_name(format!("disk-{disk}")));
            let folders = toml::Value::Array(folders.map(|path| quoted(&path.to_string_lossy())).collect());
            let _ = writeln!(text, "log_dirs = {folders}");
        }
        if !self.racks.is_empty() {
            let rack = &self.racks[usize::from(node - 1) % self.racks.len()];
            let _ = writeln!(text, "rack = {}", quoted(rack));
        }
        let listeners = [
            ("listeners.plaintext", ports.kafka),
            ("cluster_listener", ports.cluster),
            ("admin_listener", ports.admin),
            ("replica_listener", ports.replica),
        ];
        // A person who starts one consumer should not wait for more members of its group.
        let mut defaults = BTreeMap::from([(INITIAL_DELAY_MS.to_string(), "0".to_string())]);
        // All nodes share one disk, so a move takes no space from it.
        defaults.insert(highwater_config::balance::DISK_FREE_PERCENT.to_string(), "0".to_string());
        // All nodes share the cores too. More threads than a node has cores to itself only wake each other.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let data_threads = (cores / usize::from(self.nodes - self.added).max(1)).clamp(1, DATA_THREADS_MAX);
        defaults.insert(DATA_THREADS.to_string(), data_threads.to_string());
        if let Some(root) = Path::new(data).ancestors().nth(2).filter(|_| self.tiered) {
            defaults.insert(tier::URL.to_string(), format!("file://{}", root.join(BUCKET).display()));
            defaults.insert(tier::ENCRYPTION_KEY.to_string(), ENCRYPTION_KEY.into());
        }
        if let Some(secure) = secure {
            text += &secure.network_sections;
            defaults.extend(secure.broker_configs);
        } else {
            defaults.insert(ANONYMOUS_RECORDS.to_string(), "true".into());
            for (name, port) in listeners {
                let _ = writeln!(text, "\n[{name}]\nbind = \"127.0.0.1:{port}\"\nadvertised = \"127.0.0.1:{port}\"");
            }
        }
        let protocol = if self.secure { "protocol = \"SASL_SSL\"\n" } else { "" };
        let _ = write!(text, "\n[schema_listener]\nbind = \"127.0.0.1:{}\"\n{protocol}", ports.schemas);
        let _ = writeln!(text, "\n[kafka]");
        for (name, value) in defaults.into_iter().chain(self.set.clone()).collect::<BTreeMap<_, _>>() {
            let _ = writeln!(text, "{} = {}", quoted(&name), quoted(&value));
        }
        Ok(text)
    }
}

fn quoted(text: &str) -> toml::Value {
    toml::Value::String(text.to_string())
}

/// The folder of a dev cluster. Invariant: `root` is absolute and without links, so that every command uses the same
/// path for a node's files.
#[derive(Clone, Debug)]
pub struct Folder {
    pub root: PathBuf,
}

impl Folder {
    pub fn create(dir: &Path) -> anyhow::Result<Folder> {
        disk::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(Folder { root: dir.canonicalize().with_context(|| dir.display().to_string())? })
    }

    /// Opens a folder that holds a cluster.
    pub fn open(dir: &Path) -> anyhow::Result<(Folder, ClusterFile)> {
        let file = ClusterFile::read(dir)?
            .with_context(|| format!("{} has no dev cluster; start one: highwater dev --dir {0}", dir.display()))?;
        Ok((Folder { root: dir.canonicalize().with_context(|| dir.display().to_string())? }, file))
    }

    pub fn node(&self, node: u16) -> PathBuf {
        self.root.join(format!("node-{node}"))
    }
    pub fn config(&self, node: u16) -> PathBuf {
        self.node(node).join("highwater.toml")
    }
    pub fn pid(&self, node: u16) -> PathBuf {
        self.node(node).join("pid")
    }
    pub fn log(&self, node: u16) -> PathBuf {
        self.node(node).join("log")
    }
    fn data(&self, node: u16) -> PathBuf {
        self.node(node).join("data")
    }

    /// The path of a note that asks a foreground `dev` to start this node as its child.
    pub fn start_wanted(&self, node: u16) -> PathBuf {
        self.node(node).join("start-wanted")
    }
    /// The path of a note that asks a foreground `dev` to stop.
    pub fn stop_wanted(&self) -> PathBuf {
        self.root.join("stop-wanted")
    }

    /// Writes each node's folder and configuration again; the data stays.
    pub fn write_nodes(&self, file: &ClusterFile) -> anyhow::Result<()> {
        file.ids().try_for_each(|node| self.write_node(file, node))?;
        clear(&self.stop_wanted())?;
        file.write(&self.root)
    }

    pub fn write_node(&self, file: &ClusterFile, node: u16) -> anyhow::Result<()> {
        let path = self.config(node);
        disk::create_dir_all(&self.node(node)).with_context(|| path.display().to_string())?;
        let secure = file.secure.then(|| secure::config(&self.root, node)).transpose()?;
        let text = file.node_config(node, &self.data(node), secure)?;
        let write = if file.secure { disk::private::replace_file } else { disk::write_atomic };
        write(&path, text.as_bytes()).with_context(|| path.display().to_string())?;
        clear(&self.start_wanted(node))
    }

    /// Returns the cluster's settings with the nodes that were added since `known` was read.
    pub fn latest(&self, known: &ClusterFile) -> ClusterFile {
        ClusterFile::read(&self.root).ok().flatten().unwrap_or_else(|| known.clone())
    }

    /// Removes the bucket of an earlier cluster, if this command made it.
    pub fn remove_bucket(&self) -> anyhow::Result<()> {
        let path = self.root.join(BUCKET);
        if ClusterFile::read(&self.root)?.is_some_and(|file| file.tiered) {
            disk::remove_dir_all(&path).with_context(|| path.display().to_string())?;
        }
        Ok(())
    }

    /// Removes the nodes of an earlier cluster: only the folders that this command wrote.
    pub fn remove_nodes(&self) -> anyhow::Result<()> {
        let entries = disk::list(&self.root).with_context(|| self.root.display().to_string())?;
        for entry in entries {
            let node = entry.name.strip_prefix("node-").and_then(|number| number.parse::<u16>().ok());
            if let Some(node) = node.filter(|node| disk::exists(&self.config(*node))) {
                let path = self.node(node);
                disk::remove_dir_all(&path).with_context(|| path.display().to_string())?;
            }
        }
        if ClusterFile::read(&self.root)?.is_some_and(|file| file.secure) {
            let path = secure::folder(&self.root);
            disk::remove_dir_all(&path).with_context(|| path.display().to_string())?;
        }
        clear(&self.root.join(CLUSTER_FILE))
    }

    /// Returns the last lines of a node's log.
    pub fn log_tail(&self, node: u16, lines: usize) -> String {
        let text = disk::read_file(&self.log(node)).ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(lines)..].iter().map(|line| format!("    {line}\n")).collect()
    }
}

/// Returns the option with which a hint must name the folder: nothing, or " --dir D".
pub fn dir_option(dir: &Path) -> String {
    if dir.as_os_str() == DEFAULT_FOLDER { String::new() } else { format!(" --dir {}", dir.display()) }
}

pub fn clear(path: &Path) -> anyhow::Result<()> {
    disk::remove_file(path).with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_config::node::NodeConfig;

    fn cluster(nodes: u16) -> ClusterFile {
        ClusterFile {
            nodes,
            added: 0,
            port: 9092,
            set: BTreeMap::new(),
            racks: Vec::new(),
            disks: None,
            secure: false,
            tiered: false,
        }
    }

    #[test]
    fn ports_are_ten_apart_and_never_wrap() {
        let second = Ports { kafka: 9102, cluster: 9103, admin: 9104, replica: 9105, schemas: 9106 };
        assert_eq!(Ports::of(9092, 2, false), Some(second));
        assert_eq!(Ports::of(9092, 2, true), Some(Ports { schemas: 9107, ..second }));
        assert_eq!(Ports::of(65_531, 1, false).map(|ports| ports.schemas), Some(65_535));
        assert_eq!(Ports::of(65_532, 1, false), None);
        assert_eq!(Ports::of(65_531, 2, false), None);
        assert_eq!(Ports::of(9092, 0, false), None, "nodes count from 1");
        assert!(
            ClusterFile {
                nodes: 50,
                added: 0,
                port: 65_100,
                set: BTreeMap::new(),
                racks: Vec::new(),
                disks: None,
                secure: false,
                tiered: false,
            }
            .check()
            .is_err()
        );
    }

    #[test]
    fn voters_are_odd_in_number() {
        let voters: Vec<u16> = (1..=7).map(|nodes| cluster(nodes).controllers()).collect();
        assert_eq!(voters, [1, 1, 3, 3, 5, 5, 5]);
    }

    #[test]
    fn the_written_configuration_is_read_back_as_meant() {
        let mut file = cluster(4);
        file.set.insert("num.partitions".into(), "6".into());
        file.racks = vec!["a".into(), "b".into(), "c".into()];
        let text = file.node_config(4, Path::new("/tmp/a \"b\"/data"), None).unwrap();
        let config = NodeConfig::load(Some((Path::new("highwater.toml"), &text)), Vec::new(), &[]).unwrap();
        assert_eq!((config.node_id.0, config.is_broker, config.is_controller), (4, true, false));
        assert_eq!(config.rack.as_deref(), Some("a"), "the fourth node gets the first rack again");
        assert_eq!(config.data_dir, Path::new("/tmp/a \"b\"/data"));
        assert_eq!(config.kafka_listeners[0].bind, "127.0.0.1:9122");
        assert_eq!(config.replica_listener.advertised, "127.0.0.1:9125");
        assert_eq!(config.controllers.len(), 3);
        assert_eq!(config.controllers[2].1, "127.0.0.1:9113");
        assert_eq!(config.kafka.get(highwater_config::general::NUM_PARTITIONS), 6);
        assert_eq!(config.kafka.get(INITIAL_DELAY_MS), 0);
    }

    #[test]
    fn fresh_removes_only_nodes_of_the_dev_cluster() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::create(&place.path().join("d")).unwrap();
        folder.write_nodes(&cluster(2)).unwrap();
        let mine = folder.root.join("node-mine");
        disk::create_dir_all(&mine).unwrap();
        disk::create_dir_all(&folder.root.join("node-9")).unwrap();
        assert_eq!(ClusterFile::read(&folder.root).unwrap(), Some(cluster(2)));
        folder.remove_nodes().unwrap();
        let left: Vec<String> = disk::list(&folder.root).unwrap().into_iter().map(|entry| entry.name).collect();
        assert_eq!(left, ["node-9", "node-mine"]);
        assert!(Folder::open(&folder.root).unwrap_err().to_string().contains("no dev cluster"));
    }
}
