//! `highwater security revoke`: adds certificates to the CA's revocation list.

use super::authority::Issued;
use super::files::{self, read_text};
use super::folder::{CRL, ISSUED, SecurityFolder};
use anyhow::{Context, ensure};
use highwater_platform::disk;
use std::path::{Path, PathBuf};

/// Returns all client certificates that the folder has issued for this name.
pub(crate) fn certificates_of(folder: &SecurityFolder, name: &str) -> anyhow::Result<Vec<Issued>> {
    let copies = folder.root.join(ISSUED);
    let entries = if disk::exists(&copies) { disk::list(&copies)? } else { Vec::new() };
    let paths = entries.into_iter().map(|entry| copies.join(entry.name));
    // An old folder has no copies.
    let paths = paths.chain([folder.client_folder(name).join("client.pem")]);
    let authority = folder.authority()?;
    let mut found = Vec::new();
    for path in paths.filter(|path| disk::exists(path)) {
        // Copies from an earlier CA are not this one's to revoke.
        found.extend(authority.recognize(&read_text(&path)?).ok().filter(|one| one.name == name && !one.is_node));
    }
    ensure!(!found.is_empty(), "no client certificate of '{name}' is known here; name its file with --certificate");
    Ok(found)
}

pub(crate) fn certificate_in(folder: &SecurityFolder, path: &Path) -> anyhow::Result<Issued> {
    folder.authority()?.recognize(&read_text(path)?).with_context(|| format!("cannot revoke {}", path.display()))
}

/// Writes the new list to the folder and to the nodes' folders in it. Returns the path of the first.
pub(crate) fn revoke(folder: &SecurityFolder, certificates: &[Issued]) -> anyhow::Result<PathBuf> {
    let path = folder.root.join(CRL);
    let lists = folder.authority()?.revoke(&folder.revocation_lists()?, certificates);
    let lists = lists.with_context(|| format!("cannot extend {}", path.display()))?;
    files::replace(&path, &lists)?;
    let nodes = folder.plan.nodes.iter().map(|node| folder.node_folder(node.id));
    nodes.filter(|node| disk::exists(node)).try_for_each(|node| files::replace(&node.join(CRL), &lists))?;
    Ok(path)
}
