//! The work of a foreground `highwater dev` between start and stop: it watches over the nodes, which are its children.

use super::process::{self, Launch};
use highwater_cli::dev_cluster::folder::{self, ClusterFile, Folder};
use highwater_cli::output;
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::process::Child;
use std::time::Duration;
use tokio::time::interval;

/// How often the foreground checks for ended children and notes.
const SUPERVISE_EVERY: Duration = Duration::from_millis(100);

/// The child processes of the foreground. They must be waited for, or they stay as zombies.
#[derive(Default)]
pub(crate) struct Children {
    by_node: BTreeMap<u16, Child>,
}

impl Children {
    pub(crate) fn add(&mut self, node: u16, child: Child) {
        // If a child is replaced here, it has ended: it was found not to run.
        self.by_node.insert(node, child);
    }

    /// Waits for all children, which must have ended or been killed. Otherwise they would stay as zombies in a container
    /// without an init.
    pub(crate) fn reap(self) {
        for mut child in self.by_node.into_values() {
            // The status of a node that was told to end is of no interest.
            let _ = child.kill().and_then(|()| child.wait());
        }
    }

    /// Returns the nodes that have ended since the last call, with their exit status.
    fn ended(&mut self) -> Vec<(u16, String)> {
        let ended: Vec<(u16, String)> = self
            .by_node
            .iter_mut()
            .filter_map(|(node, child)| Some((*node, child.try_wait().ok()??.to_string())))
            .collect();
        for (node, _) in &ended {
            self.by_node.remove(node);
        }
        ended
    }
}

/// Reports nodes that end, and starts those that notes ask for. Returns when a note asks to stop.
pub(crate) async fn supervise(
    folder: &Folder,
    file: &ClusterFile,
    children: &mut Children,
    dir: &str,
) -> anyhow::Result<()> {
    let mut ticks = interval(SUPERVISE_EVERY);
    loop {
        ticks.tick().await;
        let ended = children.ended();
        if disk::exists(&folder.stop_wanted()) {
            return Ok(());
        }
        for (node, how) in ended {
            output::note(&format!(
                "{} node {node} ended ({how}); start it again: highwater dev start {node}{dir}",
                output::time_of_day()
            ));
        }
        for node in folder.latest(file).ids() {
            let note = folder.start_wanted(node);
            if !disk::exists(&note) {
                continue;
            }
            if process::find(folder, node)?.is_none() {
                let again = if disk::exists(&folder.log(node)) { " again" } else { "" };
                let launch = Launch { dies_with_caller: true, is_new_cluster: false };
                children.add(node, process::spawn(folder, node, launch)?);
                output::note(&format!("{} node {node} starts{again}", output::time_of_day()));
            }
            // Remove the note after the start, because the command that wrote it waits for its removal.
            folder::clear(&note)?;
        }
    }
}
