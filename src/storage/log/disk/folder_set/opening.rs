//! Opens the configured folders at a start, and compares them with those of the last run.
//!
//! | a configured folder | becomes |
//! |---|---|
//! | has an id from the list | online, and its replicas are trusted |
//! | has replicas, but no id from the list | online, and counts as having lost writes |
//! | has replicas that a recovery has called lost | online and empty; the replicas are set aside |
//! | is empty, or is new in the configuration | online |
//! | was there before and is missing, or cannot be opened | offline |
//! | belongs to another node or cluster | an error: the node does not start |

use super::known::{FolderList, Identity, KnownFolder, KnownFolders};
use super::member::Member;
use super::{FolderSet, Move, Places};
use crate::disk::folder::context::note_loss;
use crate::disk::folder::{self, LOSS_MARKER, LogFolder, PARTITIONS, PartitionFolder};
use crate::error::FolderError;
use crate::segment::parse_file_name;
use highwater_budget::descriptors::DescriptorShares;
use highwater_ids::*;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::{disk, random};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The facts that the opening needs.
#[derive(Clone)]
pub struct FolderSetConfig {
    pub data_dir: PathBuf,
    /// At least one.
    pub folders: Vec<PathBuf>,
    pub node: BrokerId,
    pub cluster: ClusterId,
    /// The cluster's last recovery from a lost majority.
    pub recovery: Option<RecoveryId>,
    /// Whether the data folder is that of the broker's last registration.
    pub is_registered: bool,
    /// Whether the last stop was clean.
    pub clean: bool,
    /// The free space of the data folder. Log folders on the same file system share it.
    pub free_space: Arc<FreeSpace>,
}

impl FolderSet {
    /// Opens the folders. Fails if none of them works, or if the configuration looks like a mistake.
    pub fn open(config: &FolderSetConfig) -> Result<FolderSet, FolderError> {
        let mut known = KnownFolders::load(&config.data_dir)?;
        let before = match known.list.clone() {
            Some(list) => list,
            None => first_list(config)?,
        };
        let paths: Vec<PathBuf> = config.folders.iter().map(|path| absolute(path)).collect();
        check_identities(config, &paths, &before)?;
        let members = open_members(config, paths, &before)?;
        let entry = |member: &Member| KnownFolder {
            path: member.path.clone(),
            folder_id: member.opened.as_ref().map(|(_, identity)| identity.folder_id),
        };
        let folders: Vec<KnownFolder> = members.iter().map(entry).collect();
        let is_back =
            |old: &KnownFolder| old.folder_id.is_some() && folders.iter().any(|new| new.folder_id == old.folder_id);
        let has_unreported_loss = before.has_unreported_loss || !before.folders.iter().all(is_back);
        known.change(|list| *list = FolderList { folders, has_unreported_loss })?;
        let set = FolderSet { members: members.into(), places: Arc::default(), known: Arc::new(Mutex::new(known)) };
        let places = set.find_replicas()?;
        *set.places.lock() = places;
        Ok(set)
    }

    /// Finds the folder of each replica, and the moves that the last run left unfinished.
    ///
    /// A replica lies in two folders after a crash at the end of a move, or after a lost disk came back. The better
    /// copy stays, and the other is set aside.
    ///
    /// An unfinished move begins again. A second crash during this start forgets it.
    fn find_replicas(&self) -> Result<Places, FolderError> {
        let mut places = Places::default();
        let mut best: BTreeMap<TopicPartition, (&LogFolder, PathBuf)> = BTreeMap::new();
        for (number, folder) in self.numbered() {
            for PartitionFolder { id, path } in folder.found()? {
                if let Some((other, other_path)) = best.get(&id) {
                    let is_better = rank(folder, id, &path)? > rank(other, id, other_path)?;
                    let worse = if is_better { other } else { folder };
                    if let Some(aside) = worse.set_second_copy_aside(id)? {
                        logging::warn!(
                            partition = %id, path = %aside.display(),
                            "two log folders hold this replica: this copy is set aside, and may be removed"
                        );
                    }
                    if !is_better {
                        continue;
                    }
                }
                places.insert(id, number);
                best.insert(id, (folder, path));
            }
        }
        for (target, folder) in self.numbered() {
            for PartitionFolder { id, path } in folder.unfinished_copies()? {
                let goes_on = places.folders.get(&id).is_some_and(|source| *source != target);
                if goes_on {
                    places.moves.insert(id, Move { target, ..Move::default() });
                }
                folder.discard_copy(&path);
            }
        }
        Ok(places)
    }
}

/// Orders two copies of a replica: one with records beats an empty one, then a trusted one wins, then the longer one,
/// and then one that can be served now.
fn rank(folder: &LogFolder, id: TopicPartition, path: &Path) -> Result<(bool, bool, (Offset, u64), bool), FolderError> {
    let failed = |source| FolderError::Io { path: path.to_path_buf(), source };
    let mut end = folder.unreplayed_end(id).map_err(failed)?;
    for entry in disk::list(path).map_err(failed)? {
        if let Some((base, "log")) = parse_file_name(&entry.name) {
            end = end.max((base, disk::len(&path.join(&entry.name)).map_err(failed)?));
        }
    }
    Ok((end != (Offset::ZERO, 0), !folder.may_have_lost_writes(), end, !folder.is_replay_postponed()))
}

/// Returns the list for a data folder without one. A very old one holds all replicas itself, so they are
/// trusted. Nothing vouches for a replica that is not there.
fn first_list(config: &FolderSetConfig) -> Result<FolderList, FolderError> {
    let path = absolute(&config.data_dir);
    let mut list = FolderList { folders: Vec::new(), has_unreported_loss: true };
    if count_replicas(&path)? > 0 {
        list.folders.push(KnownFolder { folder_id: Some(identify(config, &path)?.folder_id), path });
    }
    Ok(list)
}

/// Refuses a folder of another node, a folder that is listed twice, and a configuration that leaves replicas behind.
fn check_identities(config: &FolderSetConfig, paths: &[PathBuf], before: &FolderList) -> Result<(), FolderError> {
    let refuse = |path: &Path, reason| Err(FolderError::Misconfigured { path: path.to_path_buf(), reason });
    let mut seen = BTreeMap::new();
    for path in paths {
        let Ok(Some(Identity { folder_id, node_id, cluster_id, .. })) = Identity::load(path) else { continue };
        if (node_id, cluster_id) != (config.node, config.cluster) {
            return refuse(
                path,
                format!(
                    "belongs to node {node_id} of cluster {cluster_id}; check log_dirs and data_dir, or move it away"
                ),
            );
        }
        if let Some(other) = seen.insert(folder_id, path) {
            return refuse(path, format!("is {}, or a copy of it; list only one in log_dirs", other.display()));
        }
    }
    for KnownFolder { path, folder_id } in &before.folders {
        let is_dropped = folder_id.is_some_and(|id| !seen.contains_key(&id)) && !paths.contains(path);
        if is_dropped && let Ok(count @ 1..) = count_replicas(path) {
            let advice = "list it there until they are moved, or rename its folder `partitions` to give them up";
            return refuse(path, format!("still holds {count} replicas, but is not in log_dirs; {advice}"));
        }
    }
    Ok(())
}

fn open_members(
    config: &FolderSetConfig,
    paths: Vec<PathBuf>,
    before: &FolderList,
) -> Result<Vec<Member>, FolderError> {
    let mut spaces = BTreeMap::new();
    spaces.extend(disk::file_system_number(&config.data_dir).map(|number| (number, config.free_space.clone())));
    let (mut members, mut last_error) = (Vec::new(), None);
    for path in paths {
        let opened = match open_folder(config, &path, before, &mut spaces) {
            Ok(opened) => Some(opened),
            Err(error) if error.is_transient() || matches!(error, FolderError::InUse { .. }) => return Err(error),
            Err(error) => {
                logging::error!(
                    folder = %path.display(), %error,
                    "the log folder is offline; mount or replace its disk, or take it out of log_dirs, and restart"
                );
                last_error = Some(error);
                None
            }
        };
        members.push(Member::new(path, opened));
    }
    match last_error {
        Some(error) if members.iter().all(|member| member.opened.is_none()) => Err(error),
        _ => Ok(members),
    }
}

/// `spaces` holds the free space of each file system that was seen so far.
fn open_folder(
    config: &FolderSetConfig,
    path: &Path,
    before: &FolderList,
    spaces: &mut BTreeMap<u64, Arc<FreeSpace>>,
) -> Result<(LogFolder, Identity), FolderError> {
    let failed = |source| FolderError::Io { path: path.to_path_buf(), source };
    // A known folder is not made again. Its disk may not be mounted, and the replicas would fill another one.
    if before.folders.iter().all(|known| known.path != path) {
        disk::create_dir_all_durable(path).map_err(failed)?;
    }
    let file_system = disk::file_system_number(path).map_err(failed)?;
    let free_space = spaces.entry(file_system).or_insert_with(|| FreeSpace::of(path)).clone();
    let is_listed = |found: Identity| before.folders.iter().any(|known| known.folder_id == Some(found.folder_id));
    if let Some(found) = Identity::load(path)? {
        follow_recovery(config, path, found, config.is_registered && is_listed(found))?;
    }
    if !Identity::load(path)?.is_some_and(is_listed) && count_replicas(path)? > 0 {
        note_loss(&path.join(PARTITIONS).join(LOSS_MARKER)).map_err(failed)?;
    }
    // A killed process may have left a deletion or the end of a move unsynced, and this one is about to build on it.
    if disk::exists(&path.join(PARTITIONS)) {
        disk::sync_dir(&path.join(PARTITIONS)).map_err(failed)?;
    }
    let files_max = DescriptorShares::of_node().logs / config.folders.len();
    let folder = LogFolder::open_with(path, config.clean, files_max, free_space)?;
    if folder.is_offline() {
        return Err(FolderError::Offline { path: path.to_path_buf() });
    }
    Ok((folder, identify(config, path)?))
}

/// Takes a folder into the history of the last recovery. Unless that has counted on the folder, its replicas may hold
/// the last copies of lost records. They are set aside, because their new leaders would truncate them.
///
/// The recovery has counted only on directories that belong to the broker's registered data directory.
fn follow_recovery(
    config: &FolderSetConfig,
    path: &Path,
    found: Identity,
    has_survived: bool,
) -> Result<(), FolderError> {
    let Some(recovery) = config.recovery.filter(|recovery| Some(*recovery) != found.recovery_id) else { return Ok(()) };
    if has_survived || count_replicas(path)? == 0 {
        return Identity { recovery_id: Some(recovery), ..found }.store(path);
    }
    let aside = path.join(format!("{PARTITIONS}-before-{recovery}"));
    let renamed = disk::rename_folder(&path.join(PARTITIONS), &aside).and_then(|()| disk::sync_dir(path));
    renamed.map_err(|source| FolderError::Io { path: path.to_path_buf(), source })?;
    logging::warn!(
        path = %aside.display(),
        "a recovery has called these logs lost, so they are set aside. They may hold records that the cluster lacks; \
         `highwater log dump` reads them. Remove them when you need them no more"
    );
    Ok(())
}

/// Returns the identity of a folder, and gives it one if it has none.
fn identify(config: &FolderSetConfig, path: &Path) -> Result<Identity, FolderError> {
    if let Some(identity) = Identity::load(path)? {
        return Ok(identity);
    }
    let identity = Identity {
        folder_id: DirectoryId(random::uuid()),
        node_id: config.node,
        cluster_id: config.cluster,
        recovery_id: config.recovery,
    };
    identity.store(path)?;
    Ok(identity)
}

fn count_replicas(folder: &Path) -> Result<usize, FolderError> {
    let path = folder.join(PARTITIONS);
    match disk::list(&path) {
        Ok(entries) => Ok(entries.iter().filter(|entry| folder::parse_name(&entry.name).is_some()).count()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(0),
        Err(source) => Err(FolderError::Io { path, source }),
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf()).components().collect()
}

impl FolderSetConfig {
    /// For tests: node 1, with the data directory as its only log directory.
    pub fn of_data_dir(path: &Path, clean: bool) -> FolderSetConfig {
        let (data_dir, folders, free_space) = (path.to_path_buf(), vec![path.to_path_buf()], FreeSpace::of(path));
        FolderSetConfig {
            data_dir,
            folders,
            node: BrokerId(1),
            cluster: ClusterId::default(),
            recovery: None,
            is_registered: true,
            clean,
            free_space,
        }
    }
}
