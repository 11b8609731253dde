//! Waits until nodes serve.

use super::process;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::dev_cluster::folder::{ClusterFile, Folder};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOG_LINES: usize = 40;
/// The pauses between two probes grow with the wait, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Ready,
    /// These nodes run, but do not serve yet.
    NotYet(BTreeSet<u16>),
}

/// Waits until all of `nodes` serve, and reports each. Fails if one of them ends.
pub(crate) async fn wait(
    folder: &Folder,
    file: &ClusterFile,
    nodes: impl IntoIterator<Item = u16>,
    deadline: Duration,
    mut tell: impl FnMut(u16),
) -> anyhow::Result<Outcome> {
    let access = ClusterAccess::of_dev(&folder.root, file)?;
    let began = Instant::now();
    let mut waiting: BTreeSet<u16> = nodes.into_iter().collect();
    loop {
        for node in waiting.clone() {
            if process::find(folder, node)?.is_none() {
                anyhow::bail!(
                    "node {node} ended before it was ready; the last lines of {}:\n{}",
                    folder.log(node).display(),
                    folder.log_tail(node, LOG_LINES)
                );
            }
            let address = format!("127.0.0.1:{}", file.ports(node).admin);
            if matches!(access.probe(&address).await, Ok((_, true))) {
                waiting.remove(&node);
                tell(node);
            }
        }
        if waiting.is_empty() {
            return Ok(Outcome::Ready);
        }
        if began.elapsed() >= deadline {
            return Ok(Outcome::NotYet(waiting));
        }
        sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
