//! The files by which a node recognises its log folders.
//!
//! ```text
//! <data_dir>/log-folders.json          the ids of the folders that worked until the node stopped
//! <log folder>/partitions/folder.json  the folder's id, its node and its cluster
//! ```
//!
//! A folder is known by its id, so a disk may be mounted elsewhere. The id lies among the partitions' folders, so it
//! vanishes with them.

use crate::disk::folder::{IDENTITY_FILE, PARTITIONS};
use crate::error::FolderError;
use highwater_ids::*;
use highwater_platform::disk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};

const LIST_FILE: &str = "log-folders.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub folder_id: DirectoryId,
    pub node_id: BrokerId,
    pub cluster_id: ClusterId,
    /// The last recovery from a lost majority in the history of the folder's replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_id: Option<RecoveryId>,
}

impl Identity {
    pub(crate) fn load(folder: &Path) -> Result<Option<Identity>, FolderError> {
        load(folder.join(PARTITIONS).join(IDENTITY_FILE))
    }

    pub(crate) fn store(&self, folder: &Path) -> Result<(), FolderError> {
        store(folder.join(PARTITIONS).join(IDENTITY_FILE), self)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FolderList {
    pub folders: Vec<KnownFolder>,
    /// A folder is gone, and the controller may still rely on the replicas that it held.
    pub has_unreported_loss: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownFolder {
    pub path: PathBuf,
    /// `None` once the folder has been offline. Its replicas are never trusted again.
    pub folder_id: Option<DirectoryId>,
}

/// Removes the identities of log folders, so that they can join another cluster. It may be repeated.
pub fn forget_all(data_dir: &Path, folders: &[PathBuf]) -> io::Result<()> {
    let identities = folders.iter().map(|folder| (folder.join(PARTITIONS), IDENTITY_FILE));
    for (folder, name) in identities.chain([(data_dir.to_path_buf(), LIST_FILE)]) {
        if disk::exists(&folder.join(name)) {
            disk::remove_file(&folder.join(name))?;
            disk::sync_dir(&folder)?;
        }
    }
    Ok(())
}

/// The list in the data folder, as it is on the disk.
pub(crate) struct KnownFolders {
    path: PathBuf,
    /// `None` in a new data folder, and in a very old one.
    pub list: Option<FolderList>,
}

impl KnownFolders {
    pub(crate) fn load(data_dir: &Path) -> Result<KnownFolders, FolderError> {
        let path = data_dir.join(LIST_FILE);
        Ok(KnownFolders { list: load(path.clone())?, path })
    }

    /// Changes the list, durably. Writes nothing if it stays the same.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut FolderList)) -> Result<(), FolderError> {
        let mut list = self.list.clone().unwrap_or_default();
        change(&mut list);
        if self.list.as_ref() != Some(&list) {
            store(self.path.clone(), &list)?;
            self.list = Some(list);
        }
        Ok(())
    }
}

fn load<T: DeserializeOwned>(path: PathBuf) -> Result<Option<T>, FolderError> {
    let bytes = disk::read_file(&path).map_err(|source| FolderError::Io { path: path.clone(), source })?;
    bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose().map_err(|error| {
        let reason = format!("the file is damaged ({error}); remove it, and the node's replicas catch up from others");
        FolderError::Damaged { path, reason }
    })
}

fn store(path: PathBuf, value: &impl Serialize) -> Result<(), FolderError> {
    let text = serde_json::to_vec_pretty(value).map_err(io::Error::other);
    text.and_then(|text| disk::write_atomic(&path, &text)).map_err(|source| FolderError::Io { path, source })
}
