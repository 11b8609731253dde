//! `highwater dev` itself: starts all nodes, and in the foreground waits for the end and stops them.

use super::foreground::{Children, supervise};
use super::ready::{self, Outcome};
use super::stop::stop_nodes;
use super::{demo, free_ports, process};
use clap::Args;
use highwater_cli::cells;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::dev_cluster::folder::{self, ClusterFile, DEFAULT_FOLDER, Folder};
use highwater_cli::dev_cluster::secure;
use highwater_cli::interrupt::StopSignals;
use highwater_cli::options::name_and_value;
use highwater_cli::output::{self, Table};
use highwater_cli::security::files::NewFolder;
use highwater_config::broker;
use highwater_platform::{clock, disk};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const READY_DEADLINE: Duration = Duration::from_secs(60);
const DEFAULT_NODES: u16 = 3;
const DEFAULT_PORT: u16 = 9092;
/// How long commands that only check the lock may hold it.
const LOCK_CHECKS_LAST: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct StartOptions {
    /// Number of nodes [default: 3, or the number in an existing folder]
    #[arg(long, short = 'n', value_parser = clap::value_parser!(u16).range(1..=50))]
    nodes: Option<u16>,
    /// Kafka port of node 1 [default: 9092, or the port in an existing folder]
    #[arg(long, short = 'p', value_parser = clap::value_parser!(u16).range(1..))]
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
    secure: bool,
    /// Use D/bucket for tiered storage; later starts keep it
    #[arg(long)]
    tiered: bool,
    /// With --fresh, keep D/bucket, so that `highwater cluster restore` can bring the old cluster back
    #[arg(long, requires = "fresh", requires = "tiered")]
    keep_bucket: bool,
    /// Run the nodes in the background
    #[arg(long, conflicts_with = "demo")]
    detach: bool,
    /// Remove all data in the folder first
    #[arg(long)]
    fresh: bool,
    /// Run a producer and a consumer, and print their progress every second
    #[arg(long)]
    demo: bool,
    #[command(flatten)]
    folder: FolderArgs,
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

/// Starts the cluster. In the background it returns when all nodes are ready. In the foreground it stops them at the
/// end.
pub(crate) async fn run(wanted: StartOptions) -> anyhow::Result<()> {
    let folder = Folder::create(&wanted.folder.dir)?;
    let dir = wanted.folder.dir.display();
    let lock = lock(&folder).await.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => anyhow::anyhow!(
            "another `highwater dev` uses {dir}; stop it (highwater dev stop --dir {dir}), or give another --dir and \
             --port"
        ),
        _ => anyhow::Error::new(error).context(folder.root.display().to_string()),
    })?;
    let held = ClusterFile::read(&folder.root)?;
    for node in held.iter().flat_map(ClusterFile::ids) {
        if let Some(found) = process::find(&folder, node)? {
            anyhow::bail!(
                "node {node} of {dir} runs already (pid {}); stop the cluster first: highwater dev stop --dir {dir}",
                found.pid.as_raw_nonzero()
            );
        }
    }
    let is_new = held.is_none() || wanted.fresh;
    if wanted.fresh && !wanted.secure && held.as_ref().is_some_and(|held| held.secure) {
        output::note("the old cluster was secure, but the new one is open; for a secure one, give --fresh --secure");
    }
    let file = combine_settings(&wanted, held)?;
    free_ports::check(&file, file.ids()).await?;
    if wanted.fresh {
        if !wanted.keep_bucket {
            folder.remove_bucket()?;
        }
        folder.remove_nodes()?;
    }
    if file.secure && is_new {
        NewFolder::create(&secure::folder(&folder.root))?;
        // The empty folder is ours now. Record that first, so that --fresh can clean up after an interrupted start.
        file.write(&folder.root)?;
        secure::init(&folder.root, file.nodes, file.port)?;
    }
    folder.write_nodes(&file)?;
    let access = ClusterAccess::of_dev(&folder.root, &file)?;

    let mut stop = StopSignals::new()?;
    let began = clock::now();
    let parent = (!wanted.detach).then(std::process::id);
    let mut children = Children::default();
    let mut come_up = async || {
        for node in file.ids() {
            children.add(node, process::spawn(&folder, node, parent)?);
        }
        ready::wait(&folder, &file, file.ids(), READY_DEADLINE, |node| output::note(&format!("node {node} is ready")))
            .await
    };
    let ready = tokio::select! {
        ready = come_up() => Some(ready),
        () = stop.next() => None,
    };
    match ready {
        Some(Ok(Outcome::Ready)) => {}
        other => {
            stop_nodes(&folder, &file, output::note, stop.next()).await?;
            return match other {
                None => Ok(()),
                Some(Err(error)) => Err(error),
                Some(Ok(Outcome::Ready)) => unreachable!("matched above"),
                Some(Ok(Outcome::NotYet(nodes))) => {
                    let first = nodes.first().copied().unwrap_or(1);
                    Err(anyhow::anyhow!(
                        "nodes {nodes:?} were not ready within {READY_DEADLINE:?}; the last lines of {}:\n{}",
                        folder.log(first).display(),
                        folder.log_tail(first, 12)
                    ))
                }
            };
        }
    }
    print_start_message(&folder, &file, &wanted, began.elapsed())?;
    if wanted.detach {
        return Ok(());
    }
    let demo = async { if wanted.demo { demo::run(access).await } else { std::future::pending().await } };
    let hint = folder::dir_option(&wanted.folder.dir);
    let ended = tokio::select! {
        ended = demo => ended,
        () = stop.next() => Ok(()),
        supervised = supervise(&folder, &file, &mut children, &hint) => supervised,
    };
    output::note("\nstopping all nodes; Ctrl-C again kills them");
    stop_nodes(&folder, &folder.latest(&file), output::note, stop.next()).await?;
    folder::clear(&folder.stop_wanted())?;
    drop(lock);
    ended
}

/// Combines the settings of the folder with the options. A cluster with data keeps its number of nodes and its ports,
/// because its nodes know each other by number and address.
fn combine_settings(wanted: &StartOptions, held: Option<ClusterFile>) -> anyhow::Result<ClusterFile> {
    let held = held.filter(|_| !wanted.fresh);
    if let Some(held) = &held {
        let asked = (wanted.nodes.unwrap_or(held.nodes), wanted.port.unwrap_or(held.port));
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
        port: wanted.port.unwrap_or(DEFAULT_PORT),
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

/// Takes the folder's lock. It tries for a moment, because commands that check the lock hold it briefly.
async fn lock(folder: &Folder) -> io::Result<disk::FolderLock> {
    let until = Instant::now() + LOCK_CHECKS_LAST;
    loop {
        match disk::FolderLock::acquire(&folder.root) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < until => {
                sleep(Duration::from_millis(10)).await;
            }
            result => return result,
        }
    }
}

fn print_start_message(
    folder: &Folder,
    file: &ClusterFile,
    wanted: &StartOptions,
    took: Duration,
) -> anyhow::Result<()> {
    output::lines(format!(
        "\nHighwater {}: {} nodes in {}, ready after {:.1} s\n",
        env!("CARGO_PKG_VERSION"),
        file.nodes,
        wanted.folder.dir.display(),
        took.as_secs_f64()
    ))?;
    let mut table = Table::new(&["node", "pid", "kafka", "admin", "log"]);
    for node in file.ids() {
        let ports = file.ports(node);
        table.row(cells![
            node,
            output::or_dash(process::find(folder, node)?.map(|found| found.pid.as_raw_nonzero())),
            format!("127.0.0.1:{}", ports.kafka),
            format!("127.0.0.1:{}", ports.admin),
            wanted.folder.dir.join(format!("node-{node}")).join("log").display()
        ]);
    }
    table.print()?;
    let dir = folder::dir_option(&wanted.folder.dir);
    let client = secure::client_folder(&wanted.folder.dir);
    if file.secure {
        output::lines(format!(
            "\nClients need SASL_SSL. The settings of the super user are in {}:\n  \
             librdkafka.properties (kcat -F), java.properties, python.py, highwater.toml",
            client.display()
        ))?;
    }
    let elsewhere = if dir.is_empty() {
        String::new()
    } else if file.secure {
        format!(" --client-config {}", client.join("highwater.toml").display())
    } else {
        format!(" --admin {}", file.addresses(|ports| ports.admin).join(","))
    };
    let scheme = if file.secure { "https" } else { "http" };
    output::lines(format!("\nConsole: {scheme}://127.0.0.1:{}", file.ports(1).admin))?;
    if file.secure {
        output::line(format!("  Sign in with the `token` in {}.", client.join("highwater.toml").display()))?;
    }
    let tiered = if file.tiered { " --config remote.storage.enable=true" } else { "" };
    if file.tiered && !file.set.contains_key(highwater_config::tier::URL.name()) {
        output::line(format!(
            "Bucket:  {}; see `highwater tier status`",
            wanted.folder.dir.join(folder::BUCKET).display()
        ))?;
    }
    let victim = file.nodes.min(2);
    output::lines(format!(
        "\nbootstrap.servers={}\n\nTry in another shell:\n  \
         highwater cluster watch{elsewhere}\n  \
         highwater topic create orders --partitions 6{tiered}{elsewhere}\n  \
         highwater dev kill {victim}{dir}     and then: highwater dev start {victim}{dir}\n",
        file.addresses(|ports| ports.kafka).join(",")
    ))?;
    output::line(if wanted.detach {
        format!("The nodes run in the background. To stop them: highwater dev stop{dir}")
    } else {
        "Ctrl-C stops all nodes; their data stays.".to_string()
    })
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
            demo: false,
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
        let fresh = combine_settings(&wanted(None, true), Some(held)).unwrap();
        assert_eq!((fresh.nodes, fresh.port, fresh.set.len()), (3, 9092, 1));
    }

    #[test]
    fn an_unknown_config_is_refused_with_the_nearest_name() {
        let refused = checked_pair("min.insync.replica=2").unwrap_err();
        assert!(refused.contains("min.insync.replicas"), "{refused}");
        assert!(checked_pair("min.insync.replicas=2").is_ok());
        assert!(checked_pair("min.insync.replicas=many").is_err());
    }
}
