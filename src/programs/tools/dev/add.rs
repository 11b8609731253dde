//! `highwater dev add`: gives a running dev cluster one more broker.

use super::{control, free_ports, process};
use anyhow::{Context, ensure};
use highwater_cli::dev_cluster::folder::{Folder, dir_option};
use highwater_cli::dev_cluster::secure;
use highwater_cli::output::{self, Format};
use highwater_platform::disk;
use std::path::Path;

/// The same limit as that of `--nodes`.
const NODES_MAX: u16 = 50;

/// Starts the next node, as a broker without a vote. Returns once it is ready.
pub(crate) async fn add(dir: &Path, format: Format) -> anyhow::Result<()> {
    let (folder, mut file) = Folder::open(dir)?;
    let hint = dir_option(dir);
    let runs = file.ids().any(|node| process::find(&folder, node).is_ok_and(|found| found.is_some()));
    ensure!(runs, "no node of {} runs; start the cluster first: highwater dev{hint}", dir.display());
    ensure!(file.nodes < NODES_MAX, "a dev cluster has {NODES_MAX} nodes at most");
    (file.nodes, file.added) = (file.nodes + 1, file.added + 1);
    file.check()?;
    let (node, path) = (file.nodes, folder.node(file.nodes));
    disk::create_dir_all(&path).with_context(|| path.display().to_string())?;
    let _lock = disk::FolderLock::acquire(&path).with_context(|| format!("another command is adding node {node}"))?;
    free_ports::check(&file, [node]).await?;
    if file.secure {
        secure::add_node(&folder.root, node)?;
    }
    folder.write_node(&file, node)?;
    file.write(&folder.root)?;
    control::start(dir, node, format).await?;
    if format == Format::Json {
        return Ok(());
    }
    output::line("it gets its share of the replicas while the balancer is on; see `highwater balance status`")
}
