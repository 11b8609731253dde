//! The arguments of `highwater dev`.

use super::options::{FolderArgs, StartOptions};
use super::{add, control, up};
use clap::{Args, Subcommand};
use highwater_cli::output::Format;

/// Run a whole cluster on this machine, for trying out and testing.
///
/// Each node is a separate process, so you can kill, pause and restart it. Its folder D/node-1, D/node-2 … contains its
/// `log`, its configuration `highwater.toml` and its `data`. The data stays until you start the cluster with --fresh.
///
/// Node 1 listens on port P for Kafka clients, node 2 on P+10, and so on. The next three ports of each node are for
/// other nodes, for operators and for followers.
///
/// Ctrl-C stops all nodes. With --detach they run in the background until `highwater dev stop`.
///
/// A test starts its own cluster with --port 0 --temporary --parent PID --output json. That prints one line with the
/// addresses and the directory when all nodes are ready, and leaves nothing behind when the test ends or is killed.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  highwater dev                              start three nodes: Kafka on 127.0.0.1:9092, 9102, 9112
  highwater dev --demo                       also run a producer and a consumer, and print their progress
  highwater dev --secure                     with TLS, logins and ACLs
  highwater dev --tiered                     with a directory as the bucket of tiered storage
  highwater dev --apply cluster.yaml         with the topics, users and schemas of a file
  highwater dev --nodes 1 --port 19092 --detach
  highwater dev --port 0 --temporary --parent $$ --output json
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
    up: StartOptions,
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

pub async fn run(dev: Dev, format: Format) -> anyhow::Result<()> {
    match dev.command {
        None => up::run(dev.up, format).await,
        Some(Command::Status(folder)) => control::status(&folder.dir, format).await,
        Some(Command::Stop(folder)) => control::stop(&folder.dir, format).await,
        Some(Command::Add(folder)) => add::add(&folder.dir, format).await,
        Some(Command::Kill(one)) => control::kill(&one.folder.dir, one.node, format).await,
        Some(Command::Pause(one)) => control::pause(&one.folder.dir, one.node, format).await,
        Some(Command::Resume(one)) => control::resume(&one.folder.dir, one.node, format),
        Some(Command::Start(one)) => control::start(&one.folder.dir, one.node, format).await,
    }
}
