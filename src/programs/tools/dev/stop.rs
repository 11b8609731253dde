//! Stops the nodes of a dev cluster.

use super::process::{self, NodeProcess};
use highwater_cli::dev_cluster::folder::{ClusterFile, Folder};
use rustix::process::Signal;
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time for a clean stop of all nodes.
const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// Sends SIGTERM to all running nodes, and SIGKILL to those that still run at the deadline or when `hurry` resolves.
/// Returns the number of nodes that ran.
pub(crate) async fn stop_nodes(
    folder: &Folder,
    file: &ClusterFile,
    tell: impl Fn(&str),
    hurry: impl Future<Output = ()>,
) -> anyhow::Result<usize> {
    let mut running: Vec<(u16, NodeProcess)> = Vec::new();
    for node in file.ids() {
        if let Some(found) = process::find(folder, node)? {
            running.push((node, found));
        }
    }
    for (_, found) in &running {
        found.signal(Signal::TERM)?;
        // A paused node handles the signal only once it runs again.
        found.signal(Signal::CONT)?;
    }
    let count = running.len();
    let until = Instant::now() + STOP_DEADLINE;
    let all_gone = async {
        while Instant::now() < until {
            let mut left = Vec::new();
            for (node, found) in running.drain(..) {
                if found.gone(Duration::ZERO).await {
                    tell(&format!("node {node} stopped"));
                } else {
                    left.push((node, found));
                }
            }
            running = left;
            if running.is_empty() {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        () = all_gone => {}
        () = hurry => {}
    }
    kill_nodes(folder, file, |node| tell(&format!("node {node} did not stop, so it is killed"))).await?;
    Ok(count)
}

/// Sends SIGKILL to all running nodes, reports each, and waits until they have ended.
pub(crate) async fn kill_nodes(folder: &Folder, file: &ClusterFile, tell: impl Fn(u16)) -> anyhow::Result<()> {
    let mut killed = Vec::new();
    for node in file.ids() {
        if let Some(found) = process::find(folder, node)? {
            tell(node);
            found.signal(Signal::KILL)?;
            killed.push((node, found));
        }
    }
    for (node, found) in killed {
        anyhow::ensure!(
            found.gone(Duration::from_secs(5)).await,
            "node {node} (pid {}) did not end after SIGKILL; its disk may hang",
            found.pid()
        );
    }
    Ok(())
}
