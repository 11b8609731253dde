//! The directories of `--temporary`.

use super::process;
use super::stop::kill_nodes;
use anyhow::Context;
use highwater_cli::dev_cluster::folder::{ClusterFile, Folder};
use highwater_platform::{disk, random};
use std::path::{Path, PathBuf};

const PREFIX: &str = "highwater-temporary-";

/// Creates a directory that only this user can read. First removes those that a killed `dev` has left behind.
pub(crate) fn create() -> anyhow::Result<PathBuf> {
    // An empty TMPDIR would mean the working directory.
    let place = Some(std::env::temp_dir()).filter(|place| !place.as_os_str().is_empty()).unwrap_or("/tmp".into());
    for entry in disk::list(&place).unwrap_or_default() {
        if entry.is_folder && is_generated(&entry.name) {
            // The directory may be in use, or belong to another user.
            let _ = remove_if_abandoned(&place.join(entry.name));
        }
    }
    let path = place.join(format!("{PREFIX}{}", random::uuid().simple()));
    disk::private::create_folder(&path)
        .with_context(|| format!("cannot create {}; TMPDIR chooses another place", path.display()))?;
    Ok(path)
}

/// A `dev` writes the cluster's file only while it holds the lock. So a directory with that file and a free lock has
/// lost its `dev`.
fn remove_if_abandoned(dir: &Path) -> anyhow::Result<()> {
    let (folder, file) = Folder::open(dir)?;
    let _lock = disk::FolderLock::acquire(&folder.root)?;
    for node in file.ids() {
        anyhow::ensure!(process::find(&folder, node)?.is_none(), "node {node} runs");
    }
    Ok(disk::remove_dir_all(&folder.root)?)
}

/// Kills the nodes that a failure has left running, and removes the directory.
pub(crate) async fn remove(folder: &Folder) -> anyhow::Result<()> {
    if let Some(file) = ClusterFile::read(&folder.root)? {
        kill_nodes(folder, &file, |_| ()).await?;
    }
    disk::remove_dir_all(&folder.root).with_context(|| format!("cannot remove {}", folder.root.display()))
}

pub(crate) fn is_temporary(folder: &Folder) -> bool {
    folder.root.file_name().is_some_and(|name| is_generated(&name.to_string_lossy()))
}

/// Tells whether [`create`] has made this name. A copy that a user has saved under a longer name must stay.
fn is_generated(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|id| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()))
}
