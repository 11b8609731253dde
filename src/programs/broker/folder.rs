//! The data folder: its lock, its identity, and whether the last stop was clean.
//!
//! ```text
//! <data_dir>/meta.json    format, node id, directory id, cluster id once known
//!            metadata/    the quorum's log and snapshot
//!            partitions/  the logs, unless `log_dirs` names other folders
//!            log-folders.json  the log folders of the last run
//!            clean-stop   exists only between a clean stop and the next start
//!            running      exists from the opening of the logs until a stop is asked for
//!            crashes      the times of recent starts that found `running`
//!            retired      a recovery has called this node lost, so no node starts here again
//!            dissolved    the next start forgets the empty cluster that this controller has formed by mistake
//!            second-cluster  the cluster was formed by mistake and used, so a node starts here only if it names it
//! ```

use super::error::BrokerError;
use super::format::Format;
use highwater_ids::*;
use highwater_log::disk::folder_set::known;
use highwater_log::error::FolderError;
use highwater_metadata::levels::Level;
use highwater_platform::{disk, random};
use highwater_telemetry::health::Health;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

const IDENTITY: &str = "meta.json";
const CLEAN_STOP: &str = "clean-stop";
const RETIRED: &str = "retired";
const DISSOLVED: &str = "dissolved";
const SECOND_CLUSTER: &str = "second-cluster";
const FULL_DISK_RETRY_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    version: Format,
    node_id: BrokerId,
    directory_id: DirectoryId,
    cluster_id: Option<ClusterId>,
}

#[derive(Deserialize)]
struct FormatOnly {
    version: Format,
}

/// The locked data folder. The lock is released when this value is dropped.
pub(crate) struct DataFolder {
    path: PathBuf,
    /// The identity as it is stored.
    stored: Mutex<Identity>,
    /// Whether the marker of a clean stop existed when this process started.
    clean_stop: bool,
    _lock: disk::FolderLock,
}

impl DataFolder {
    /// Locks the folder, and reads its identity. Creates both if they are missing.
    pub(crate) fn open(path: &Path, node: BrokerId) -> Result<DataFolder, BrokerError> {
        let failed = |source| BrokerError::Folder { path: path.to_path_buf(), source };
        disk::create_dir_all_durable(path).map_err(failed)?;
        let lock = disk::FolderLock::acquire(path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => BrokerError::FolderInUse { path: path.to_path_buf() },
            _ => failed(error),
        })?;
        let identity = match disk::read_file(&path.join(IDENTITY)).map_err(failed)? {
            Some(bytes) => read_identity(path, node, &bytes)?,
            None => {
                let directory_id = DirectoryId(random::uuid());
                let fresh =
                    Identity { version: Format::of_new_directory(), node_id: node, directory_id, cluster_id: None };
                write_identity(path, &fresh).map_err(failed)?;
                fresh
            }
        };
        if let Some(why) = disk::read_file(&path.join(RETIRED)).map_err(failed)? {
            return Err(BrokerError::Retired {
                path: path.to_path_buf(),
                why: String::from_utf8_lossy(&why).trim().to_string(),
            });
        }
        let clean_stop = disk::read_file(&path.join(CLEAN_STOP)).map_err(failed)?.is_some();
        Ok(DataFolder { path: path.to_path_buf(), stored: Mutex::new(identity), clean_stop, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn metadata(&self) -> PathBuf {
        self.path.join("metadata")
    }

    pub(crate) fn directory_id(&self) -> DirectoryId {
        self.stored.lock().directory_id
    }

    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        self.stored.lock().cluster_id
    }

    pub(crate) fn was_clean(&self) -> bool {
        self.clean_stop
    }

    /// Stores the id of the cluster that the folder belongs to. Call this only once the quorum holds metadata, because
    /// a folder with a cluster id and no metadata counts as having lost it.
    pub(crate) fn remember_cluster(&self, cluster: ClusterId) -> Result<(), BrokerError> {
        self.store(|identity| identity.cluster_id = Some(cluster))
    }

    pub(crate) fn needed_level(&self) -> Level {
        self.stored.lock().version.needed_level()
    }

    /// Stores in the format which feature level a release needs to open the folder.
    pub(crate) fn set_needed_level(&self, level: Level) -> Result<(), BrokerError> {
        self.store(|identity| identity.version = Format::of(level))
    }

    /// Changes the identity, durably.
    fn store(&self, change: impl FnOnce(&mut Identity)) -> Result<(), BrokerError> {
        let mut stored = self.stored.lock();
        let mut identity = stored.clone();
        change(&mut identity);
        if identity != *stored {
            write_identity(&self.path, &identity).map_err(|source| self.failed(source))?;
        }
        *stored = identity;
        Ok(())
    }

    /// Keeps every later process from using the folder. Returns the error that they end with.
    pub(crate) fn retire(&self, why: String) -> BrokerError {
        if let Err(error) = disk::write_atomic(&self.path.join(RETIRED), format!("{why}\n").as_bytes()) {
            logging::warn!(%error, "cannot mark the data folder as retired; the next start asks the other nodes again");
        }
        BrokerError::Retired { path: self.path.clone(), why }
    }

    /// Keeps later processes from serving a second cluster. Returns the error that they end with.
    pub(crate) fn give_way(&self, why: String) -> BrokerError {
        if let Err(error) = disk::write_atomic(&self.path.join(SECOND_CLUSTER), format!("{why}\n").as_bytes()) {
            logging::warn!(%error, "cannot mark the data folder; the next start serves until the older cluster calls");
        }
        self.second_cluster(why)
    }

    /// Refuses another cluster than the one that the configuration names, and a second cluster unless it is named.
    pub(crate) fn check_cluster(&self, named: Option<ClusterId>) -> Result<(), BrokerError> {
        let marker = self.path.join(SECOND_CLUSTER);
        match (named, self.cluster_id(), disk::read_file(&marker).map_err(|source| self.failed(source))?) {
            (Some(named), Some(found), _) if named != found => {
                Err(BrokerError::OtherCluster { path: self.path.clone(), found, named })
            }
            (_, _, None) => Ok(()),
            (None, _, Some(why)) => Err(self.second_cluster(String::from_utf8_lossy(&why).trim().to_string())),
            (Some(_), _, Some(_)) => disk::remove_file(&marker).map_err(|source| self.failed(source)),
        }
    }

    fn second_cluster(&self, why: String) -> BrokerError {
        let cluster = self.cluster_id().map_or_else(|| "its id".to_string(), |id| id.to_string());
        BrokerError::SecondCluster { path: self.path.clone(), why, cluster }
    }

    /// Makes the next start begin as an empty node.
    pub(crate) fn dissolve(&self) -> Result<(), BrokerError> {
        disk::write_atomic(&self.path.join(DISSOLVED), b"").map_err(|source| self.failed(source))
    }

    /// Forgets the cluster if the last process asked for that. The marker goes last, so a crash repeats the work.
    pub(crate) fn finish_dissolving(&self, log_folders: &[PathBuf]) -> Result<(), BrokerError> {
        let marker = self.path.join(DISSOLVED);
        if !disk::exists(&marker) {
            return Ok(());
        }
        let forgotten =
            disk::remove_dir_all(&self.metadata()).and_then(|()| known::forget_all(&self.path, log_folders));
        forgotten.map_err(|source| self.failed(source))?;
        self.store(|identity| {
            (identity.directory_id, identity.cluster_id) = (DirectoryId(random::uuid()), None);
            identity.version = Format::of_new_directory();
        })?;
        disk::remove_file(&marker).and_then(|()| disk::sync_dir(&self.path)).map_err(|source| self.failed(source))
    }

    /// Removes the marker of a clean stop, so that a crash from now on counts as an unclean one. This is durable before
    /// the process registers or opens a log.
    pub(crate) fn begin_use(&self) -> Result<(), BrokerError> {
        disk::remove_file(&self.path.join(CLEAN_STOP))
            .and_then(|()| disk::sync_dir(&self.path))
            .map_err(|source| self.failed(source))
    }

    /// Writes the marker of a clean stop. This is the last step, when every log is closed and on disk.
    pub(crate) fn end_use(&self) -> Result<(), BrokerError> {
        disk::write_atomic(&self.path.join(CLEAN_STOP), b"").map_err(|source| self.failed(source))
    }

    fn failed(&self, source: io::Error) -> BrokerError {
        BrokerError::Folder { path: self.path.clone(), source }
    }
}

/// Repeats `write` while the disk is full. The node may be voting by now, and needs only a few bytes to go on.
pub(crate) async fn retry_while_full<T>(
    health: &Health,
    mut write: impl AsyncFnMut() -> Result<T, BrokerError>,
) -> Result<T, BrokerError> {
    loop {
        match write().await {
            Err(BrokerError::Folder { path, source } | BrokerError::Logs(FolderError::Io { path, source }))
                if disk::is_full(&source) =>
            {
                health.starting(format!("the disk of {} is full: waiting for free space", path.display()));
                tokio::time::sleep(FULL_DISK_RETRY_EVERY).await;
            }
            done => return done,
        }
    }
}

fn read_identity(path: &Path, node: BrokerId, bytes: &[u8]) -> Result<Identity, BrokerError> {
    let damaged = |reason: String| BrokerError::Identity { path: path.join(IDENTITY), reason };
    // Look at the format first, because another one may have other fields.
    let FormatOnly { version } = serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    if let Some(advice) = version.refusal() {
        return Err(BrokerError::NewerFormat { path: path.to_path_buf(), advice });
    }
    let identity: Identity = serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    if identity.node_id != node {
        return Err(BrokerError::OtherNode { path: path.to_path_buf(), theirs: identity.node_id, mine: node });
    }
    Ok(identity)
}

fn write_identity(path: &Path, identity: &Identity) -> io::Result<()> {
    let text = serde_json::to_vec_pretty(identity).map_err(io::Error::other)?;
    disk::write_atomic(&path.join(IDENTITY), &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;

    #[test]
    fn an_identity_outlives_the_process_and_a_wiped_folder_has_another() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data");
        let folder = DataFolder::open(&path, BrokerId(1)).unwrap();
        let first = folder.directory_id();
        assert!(matches!(DataFolder::open(&path, BrokerId(1)), Err(BrokerError::FolderInUse { .. })));
        let cluster = ClusterId(random::uuid());
        folder.remember_cluster(cluster).unwrap();
        drop(folder);

        let again = DataFolder::open(&path, BrokerId(1)).unwrap();
        assert_eq!((again.directory_id(), again.cluster_id()), (first, Some(cluster)));
        drop(again);
        assert!(matches!(DataFolder::open(&path, BrokerId(2)), Err(BrokerError::OtherNode { .. })));

        let other = DataFolder::open(&root.path().join("wiped"), BrokerId(1)).unwrap();
        assert_ne!(other.directory_id(), first);
    }

    #[test]
    fn a_failed_write_is_repeated_by_the_next_call() {
        let root = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(root.path(), BrokerId(1)).unwrap();
        let (cluster, identity) = (ClusterId(random::uuid()), root.path().join(IDENTITY));
        disk::remove_file(&identity).unwrap();
        disk::create_dir_all_durable(&identity.join("in the way")).unwrap();
        assert!(matches!(folder.remember_cluster(cluster), Err(BrokerError::Folder { .. })));
        assert_eq!(folder.cluster_id(), None, "it is not on disk");
        disk::remove_dir_all(&identity).unwrap();
        folder.remember_cluster(cluster).unwrap();
        drop(folder);
        assert_eq!(DataFolder::open(root.path(), BrokerId(1)).unwrap().cluster_id(), Some(cluster));
    }

    #[tokio::test]
    async fn only_a_full_disk_is_waited_for() {
        let health = Health::default();
        let mut answers = vec![ErrorKind::NotFound, ErrorKind::QuotaExceeded, ErrorKind::StorageFull];
        let asked = retry_while_full(&health, async || {
            let source = answers.pop().expect("asked until it fails otherwise").into();
            let path = "the/folder".into();
            Err::<(), _>(match answers.len() {
                1 => BrokerError::Logs(FolderError::Io { path, source }),
                _ => BrokerError::Folder { path, source },
            })
        });
        assert!(matches!(asked.await, Err(BrokerError::Folder { source, .. }) if source.kind() == ErrorKind::NotFound));
        let told = format!("{:?}", *health.watch().borrow());
        assert!(told.contains("the/folder") && told.contains("waiting for free space"), "{told}");
        assert!(matches!(retry_while_full(&health, async || Ok(7)).await, Ok(7)));
    }

    #[test]
    fn only_a_clean_stop_is_clean() {
        let root = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(root.path(), BrokerId(1)).unwrap();
        assert!(!folder.was_clean(), "a new folder has nothing to trust");
        folder.begin_use().unwrap();
        folder.end_use().unwrap();
        drop(folder);
        let folder = DataFolder::open(root.path(), BrokerId(1)).unwrap();
        assert!(folder.was_clean());
        folder.begin_use().unwrap();
        drop(folder); // crashed
        assert!(!DataFolder::open(root.path(), BrokerId(1)).unwrap().was_clean());
    }

    #[test]
    fn a_newer_format_is_refused_with_its_advice() {
        let root = tempfile::tempdir().unwrap();
        for (version, advice) in [("9", "start the release that wrote it"), (r#""8: stop it twice""#, "stop it twice")]
        {
            disk::write_atomic(&root.path().join(IDENTITY), format!(r#"{{"version":{version}}}"#).as_bytes()).unwrap();
            let refusal = DataFolder::open(root.path(), BrokerId(1)).err().unwrap().to_string();
            assert!(refusal.contains(advice) && !refusal.contains("move it aside"), "{refusal}");
        }
    }

    #[test]
    fn damage_is_an_error_and_never_a_new_identity() {
        let root = tempfile::tempdir().unwrap();
        for bytes in [&b"{"[..], b"{}", br#"{"version":1,"node_id":1,"directory_id":"x","cluster_id":null}"#] {
            disk::write_atomic(&root.path().join(IDENTITY), bytes).unwrap();
            assert!(matches!(DataFolder::open(root.path(), BrokerId(1)), Err(BrokerError::Identity { .. })));
        }
    }
}
