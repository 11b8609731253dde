//! The arguments of `highwater dev`.

use super::{add, control, up};
use clap::{Args, Subcommand};
use highwater_cli::dev_cluster::folder::DEFAULT_FOLDER;
use highwater_cli::options::name_and_value;
use highwater_cli::output::Format;
use highwater_config::broker;
use std::path::PathBuf;

/// Run a whole cluster on this machine, for trying out and testing.
///
/// Each node is a separate process, so you can kill, pause and restart it. Its folder D/node-1, D/node-2 … contains its
/// `log`, its configuration `highwater.toml` and its `data`. The data stays until you start the cluster with --fresh.
///
/// Node 1 listens on port P for Kafka clients, node 2 on P+10, and so on. The next three ports of each node are for
/// other nodes, for operators and for followers.
///
/// Ctrl-C stops all nodes. With --detach they run in the background until `highwater dev stop`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  highwater dev                              start three nodes: Kafka on 127.0.0.1:9092, 9102, 9112
  highwater dev --demo                       also run a producer and a consumer, and print their progress
  highwater dev --secure                     with TLS, logins and ACLs
  highwater dev --tiered                     with a directory as the bucket of tiered storage
  highwater dev --nodes 1 --port 19092 --detach
  highwater dev --set min.insync.replicas=1 --set log.retention.ms=60000
  highwater dev status
  highwater dev kill 2                       kill node 2 with SIGKILL; its data stays
  highwater dev start 2
  highwater dev pause 3                      suspend node 3 with SIGSTOP; `resume` continues it
  highwater dev add                          start a fourth broker, which fills by itself
  highwater dev stop"
)]
pub struct Dev {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    up: UpArgs,
}

#[derive(Debug, Args)]
struct UpArgs {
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
struct FolderArgs {
    /// Folder of the cluster
    #[arg(long, short = 'd', value_name = "D", default_value = DEFAULT_FOLDER, value_parser = highwater_cli::options::path)]
    dir: PathBuf,
}

#[derive(Debug, Args)]
struct OneNode {
    /// Number of the node, from 1
    #[arg(value_name = "I")]
    node: u16,
    #[command(flatten)]
    folder: FolderArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the nodes with their state, ports, and numbers of led partitions
    Status(FolderArgs),
    /// Stop all nodes cleanly; their data stays
    Stop(FolderArgs),
    /// Kill a node with SIGKILL
    Kill(OneNode),
    /// Suspend a node with SIGSTOP; it hangs, but keeps its connections
    Pause(OneNode),
    /// Continue a paused node with SIGCONT
    Resume(OneNode),
    /// Start a node that was killed or stopped, on its old data
    Start(OneNode),
    /// Add a broker to the running cluster; the balancer fills it
    Add(FolderArgs),
}

fn checked_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = name_and_value(text)?;
    broker::validate(&name, &value).map_err(|error| error.to_string())?;
    Ok((name, value))
}

pub async fn run(dev: Dev, format: Format) -> anyhow::Result<()> {
    match dev.command {
        None => {
            let UpArgs { nodes, port, set, racks, disks, detach, fresh, demo, secure, tiered, keep_bucket, folder } =
                dev.up;
            up::run(up::StartOptions {
                dir: folder.dir,
                nodes,
                port,
                set,
                racks,
                disks,
                detach,
                fresh,
                demo,
                secure,
                tiered,
                keep_bucket,
            })
            .await
        }
        Some(Command::Status(folder)) => control::status(&folder.dir, format).await,
        Some(Command::Stop(folder)) => control::stop(&folder.dir).await,
        Some(Command::Add(folder)) => add::add(&folder.dir).await,
        Some(Command::Kill(one)) => control::kill(&one.folder.dir, one.node).await,
        Some(Command::Pause(one)) => control::pause(&one.folder.dir, one.node).await,
        Some(Command::Resume(one)) => control::resume(&one.folder.dir, one.node),
        Some(Command::Start(one)) => control::start(&one.folder.dir, one.node).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_config_is_refused_with_the_nearest_name() {
        let refused = checked_pair("min.insync.replica=2").unwrap_err();
        assert!(refused.contains("min.insync.replicas"), "{refused}");
        assert!(checked_pair("min.insync.replicas=2").is_ok());
        assert!(checked_pair("min.insync.replicas=many").is_err());
    }
}
