//! The options of a start, and the settings that follow from them and from the cluster's directory.

use clap::Args;
use highwater_cli::dev_cluster::folder::{ClusterFile, DEFAULT_FOLDER};
use highwater_cli::options::name_and_value;
use highwater_config::broker;
use std::collections::BTreeMap;
use std::path::PathBuf;

const DEFAULT_NODES: u16 = 3;
const DEFAULT_PORT: u16 = 9092;
/// The value of `--port` that asks for free ports.
pub(crate) const ANY_PORT: u16 = 0;

#[derive(Debug, Args)]
pub(crate) struct StartOptions {
    /// Number of nodes [default: 3, or the number in an existing folder]
    #[arg(long, short = 'n', value_parser = clap::value_parser!(u16).range(1..=50))]
    nodes: Option<u16>,
    /// Kafka port of node 1; 0 chooses free ports [default: 9092, or the port in an existing folder]
    #[arg(long, short = 'p')]
    port: Option<u16>,
    /// Set a broker config by Kafka's name on all nodes; later starts keep it; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = checked_pair)]
    set: Vec<(String, String)>,
    /// Racks of the nodes, for example a,b,c; nodes get them in turn; later starts keep them
    #[arg(long, value_name = "RACK,…", value_delimiter = ',')]
    racks: Vec<String>,
    /// Log folders of each node: D/node-1/disk-1, disk-2 … [default: the logs lie in the node's `data`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=16))]
    disks: Option<u16>,
    /// Use TLS, logins, ACLs and a protected admin port; D/security holds the credentials; later starts keep it
    #[arg(long)]
    pub secure: bool,
    /// Use D/bucket for tiered storage; later starts keep it
    #[arg(long)]
    tiered: bool,
    /// With --fresh, keep D/bucket, so that `highwater cluster restore` can bring the old cluster back
    #[arg(long, requires = "fresh", requires = "tiered")]
    pub keep_bucket: bool,
    /// Run the nodes in the background
    #[arg(long, conflicts_with = "demo")]
    pub detach: bool,
    /// First remove the folder's cluster, with everything in D/node-N, D/bucket and D/security; only its port stays
    #[arg(long)]
    pub fresh: bool,
    /// Once the nodes are ready, make the cluster match this file or directory, as `highwater apply` does; may be
    /// repeated
    #[arg(long, value_name = "PATH", value_parser = highwater_cli::options::path)]
    pub apply: Vec<PathBuf>,
    /// Run a producer and a consumer, and print their progress every second
    #[arg(long)]
    pub demo: bool,
    /// Keep the data in a new temporary directory, and remove it at the end
    #[arg(long, conflicts_with_all = ["dir", "detach", "fresh"])]
    pub temporary: bool,
    /// End the cluster when this process ends, even if it is killed; a test gives its own pid
    #[arg(long, value_name = "PID", conflicts_with = "detach", value_parser = clap::value_parser!(i32).range(1..))]
    pub parent: Option<i32>,
    #[command(flatten)]
    pub folder: FolderArgs,
}

#[derive(Debug, Args)]
pub(crate) struct FolderArgs {
    /// Folder of the cluster
    #[arg(long, short = 'd', value_name = "D", default_value = DEFAULT_FOLDER, value_parser = highwater_cli::options::path)]
    pub dir: PathBuf,
}

fn checked_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = name_and_value(text)?;
    broker::validate(&name, &value).map_err(|error| error.to_string())?;
    Ok((name, value))
}

/// Combines the settings of the folder with the options. A cluster with data keeps its number of nodes and its ports,
/// because its nodes know each other by number and address. The port of a new cluster may be [`ANY_PORT`].
pub(crate) fn combine_settings(wanted: &StartOptions, held: Option<ClusterFile>) -> anyhow::Result<ClusterFile> {
    let former_port = held.as_ref().map(|held| held.port);
    let held = held.filter(|_| !wanted.fresh);
    if let Some(held) = &held {
        let asked =
            (wanted.nodes.unwrap_or(held.nodes), wanted.port.filter(|port| *port != ANY_PORT).unwrap_or(held.port));
        anyhow::ensure!(
            asked == (held.nodes, held.port),
            "{} contains a cluster of {} nodes from port {} on; to start it again, leave out --nodes and --port; \
             to replace it and delete its data, give --fresh",
            wanted.folder.dir.display(),
            held.nodes,
            held.port
        );
    }
    let mut file = held.unwrap_or_else(|| ClusterFile {
        nodes: wanted.nodes.unwrap_or(DEFAULT_NODES),
        added: 0,
        port: wanted.port.or(former_port).unwrap_or(DEFAULT_PORT),
        set: BTreeMap::new(),
        racks: Vec::new(),
        disks: wanted.disks,
        secure: wanted.secure,
        tiered: false,
    });
    anyhow::ensure!(
        file.secure || !wanted.secure,
        "{} contains a cluster that was made without --secure; give another --dir, or --fresh to delete its data",
        wanted.folder.dir.display()
    );
    anyhow::ensure!(
        wanted.disks.is_none() || file.disks.is_some_and(|held| wanted.disks >= Some(held)),
        "--disks can only add folders to a cluster that was made with it; to replace {} and delete its data, give --fresh",
        wanted.folder.dir.display()
    );
    file.disks = wanted.disks.or(file.disks);
    file.tiered |= wanted.tiered;
    if !wanted.racks.is_empty() {
        file.racks.clone_from(&wanted.racks);
    }
    file.set.extend(wanted.set.iter().cloned());
    file.check()?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(nodes: Option<u16>, fresh: bool) -> StartOptions {
        let set = vec![("num.partitions".to_string(), "6".to_string())];
        StartOptions {
            folder: FolderArgs { dir: "d".into() },
            nodes,
            port: None,
            set,
            racks: Vec::new(),
            disks: None,
            detach: false,
            fresh,
            apply: Vec::new(),
            demo: false,
            temporary: false,
            parent: None,
            secure: false,
            tiered: false,
            keep_bucket: false,
        }
    }

    #[test]
    fn a_cluster_with_data_keeps_its_nodes_ports_and_configs() {
        let set = BTreeMap::from([("log.retention.ms".to_string(), "1000".to_string())]);
        let held = ClusterFile {
            nodes: 5,
            added: 0,
            port: 19_092,
            set,
            racks: Vec::new(),
            disks: None,
            secure: false,
            tiered: false,
        };
        let settled = combine_settings(&wanted(None, false), Some(held.clone())).unwrap();
        assert_eq!((settled.nodes, settled.port, settled.set.len()), (5, 19_092, 2));
        let refused = combine_settings(&wanted(Some(3), false), Some(held.clone())).unwrap_err().to_string();
        assert!(refused.contains("5 nodes") && refused.contains("--fresh"), "{refused}");
        let any_port = |fresh| StartOptions { port: Some(ANY_PORT), ..wanted(None, fresh) };
        assert_eq!(combine_settings(&any_port(false), Some(held.clone())).unwrap().port, 19_092);
        assert_eq!(combine_settings(&any_port(true), Some(held.clone())).unwrap().port, ANY_PORT);
        let fresh = combine_settings(&wanted(None, true), Some(held)).unwrap();
        assert_eq!((fresh.nodes, fresh.port, fresh.set.len()), (3, 19_092, 1));
    }

    #[test]
    fn an_unknown_config_is_refused_with_the_nearest_name() {
        let refused = checked_pair("min.insync.replica=2").unwrap_err();
        assert!(refused.contains("min.insync.replicas"), "{refused}");
        assert!(checked_pair("min.insync.replicas=2").is_ok());
        assert!(checked_pair("min.insync.replicas=many").is_err());
    }
}
