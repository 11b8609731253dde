//! The data folder's `partitions/`: one folder per partition, named by topic, partition and topic id.
//!
//! The topic id alone identifies the topic; the name before it is for people. Entries with other names are left alone.

use self::context::{Context, note_loss};
use self::high_watermarks::HighWatermarkFile;
use self::new_folders::NewFolders;
use self::open_files::OpenFiles;
use self::open_logs::OpenLogs;
use self::remover::{DELETED_SUFFIX, Remover};
use self::shared_sync::SharedSync;
use self::strays::{Stray, Strays};
use super::journal::checkpointer::Checkpointer;
use super::journal::writer::Journal;
use crate::config::LogConfig;
use crate::error::{FolderError, ReadError};
use crate::partition::log::PartitionLog;
use crate::partition::recovery;
use highwater_budget::descriptors::{self, DescriptorShares};
use highwater_ids::*;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::threads::lanes;
use highwater_platform::{clock, disk};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use uuid::Uuid;

mod canary;
pub(crate) mod context;
mod copies;
pub(crate) mod high_watermarks;
mod journaling;
pub(crate) mod new_folders;
pub(crate) mod open_files;
pub(crate) mod open_logs;
mod removal;
pub(crate) mod remover;
pub(crate) mod shared_sync;
pub mod strays;

/// Bound on files open at once over all logs of a node. A third of them is for the segments in the journals.
pub const OPEN_FILES_MAX: usize = descriptors::LOG_FILES_MAX;
/// Characters of the topic's name in the folder's name. The whole must stay below 255 bytes, also when the folder is
/// set aside and then removed, which lengthens its name.
const TOPIC_NAME_CHARS: usize = 170;
/// Disk space that a new partition's folder takes.
const FOLDER_BYTES: u64 = 16 * 1024;
/// The folder with the partitions' folders, within a node's data folder.
pub(crate) const PARTITIONS: &str = "partitions";
pub(super) const LOSS_MARKER: &str = ".lossy";
/// The file that tells this folder from the node's other log folders.
pub(super) const IDENTITY_FILE: &str = "folder.json";
/// Ends the name of a replica's folder that is still being copied from another log folder.
const COPY_SUFFIX: &str = ".future";

/// A partition folder found on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFolder {
    pub id: TopicPartition,
    pub path: PathBuf,
}

/// A folder that was set aside: its present path, and the bytes it takes on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrayFolder {
    pub path: PathBuf,
    pub bytes: u64,
}

/// The logs of one data folder. Bound: open files are held in a shared least-recently-used set.
#[derive(Clone)]
pub struct LogFolder {
    inner: Arc<Inner>,
}

struct Inner {
    path: PathBuf,
    clean: bool,
    may_have_lost_writes: bool,
    context: Arc<Context>,
    /// Names of the partition folders that exist.
    names: Mutex<BTreeMap<TopicPartition, String>>,
    open: OpenLogs,
    strays: Mutex<Strays>,
    /// If an earlier run may have lost writes: the logs whose bytes this run has not yet compared with the disk.
    unrecovered: Mutex<BTreeSet<TopicPartition>>,
    is_replay_postponed: AtomicBool,
    /// The time for the next try of a postponed replay. Locked during that try.
    replay_due: Mutex<Instant>,
    checkpointer: Mutex<Option<Checkpointer>>,
    _lock: disk::FolderLock,
}

impl LogFolder {
    /// Opens `path`/partitions, and creates it if need be. `clean` says that the last stop was clean: logs then open
    /// without recovery. Fails if another process has the folder open.
    pub fn open(path: &Path, clean: bool) -> Result<LogFolder, FolderError> {
        Self::open_sharing(path, clean, FreeSpace::of(path))
    }

    /// As [`LogFolder::open`], on a disk whose free space is shared: logs grow only by the bytes that `free_space`
    /// grants.
    pub(crate) fn open_sharing(path: &Path, clean: bool, free_space: Arc<FreeSpace>) -> Result<LogFolder, FolderError> {
        Self::open_with(path, clean, DescriptorShares::of_node().logs, free_space)
    }

    /// As [`LogFolder::open_sharing`], with the caller's own bound on open files.
    pub(crate) fn open_with(
        path: &Path,
        clean: bool,
        open_files_max: usize,
        free_space: Arc<FreeSpace>,
    ) -> Result<LogFolder, FolderError> {
        let path = path.join(PARTITIONS);
        let failed = |source| FolderError::Io { path: path.clone(), source };
        disk::create_dir_all_durable(&path).map_err(failed)?;
        let lock = disk::FolderLock::acquire(&path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => FolderError::InUse { path: path.clone() },
            _ => failed(error),
        })?;
        let loss_marker = path.join(LOSS_MARKER);
        let may_have_lost_writes = disk::exists(&loss_marker);
        let journaled_max = open_files_max.div_ceil(3);
        let context = Context {
            may_have_lost_writes,
            files: OpenFiles::new(open_files_max - journaled_max, free_space.clone()),
            remover: Remover::start().map_err(failed)?,
            recent: (0..lanes::count()).map(|_| Arc::default()).collect(),
            tails: Arc::default(),
            journal: Journal::new(&path, journaled_max, free_space.clone()).map_err(failed)?,
            high_watermarks: HighWatermarkFile::new(&path),
            new_folders: NewFolders::new(&path),
            shared_sync: SharedSync::open(&path).map_err(failed)?,
            free_space,
            offline: AtomicBool::new(false),
            went_offline: Default::default(),
            loss_marker,
        };
        let (mut names, mut strays) = (BTreeMap::new(), Strays::default());
        for entry in disk::list(&path).map_err(failed)? {
            match parse_name(&entry.name) {
                Some(id) if entry.is_folder => drop(names.insert(id, entry.name)),
                _ if entry.name.ends_with(DELETED_SUFFIX) => context.remover.remove(path.join(entry.name)),
                _ if entry.is_folder && strays::parse(&entry.name).is_some() => {
                    let since_ms = strays::parse(&entry.name).unwrap_or_default();
                    let bytes = disk::bytes_in(&path.join(&entry.name)).unwrap_or_default();
                    strays.add(entry.name, Stray { since_ms, bytes });
                }
                _ if entry.name.starts_with(IDENTITY_FILE) || entry.name.ends_with(COPY_SUFFIX) => {}
                _ if entry.name.ends_with(strays::UNREPLAYED_SUFFIX) => {}
                _ if entry.name.starts_with('.') || entry.name.starts_with(high_watermarks::FILE_NAME) => {}
                _ => logging::warn!(
                    folder = %path.display(), name = entry.name,
                    "a file or folder that Highwater did not make is left alone"
                ),
            }
        }
        if !may_have_lost_writes {
            context.shared_sync.note_found(names.keys().copied().collect());
        }
        let unrecovered =
            Mutex::new(if may_have_lost_writes { names.keys().copied().collect() } else { BTreeSet::new() });
        let (names, open, strays) = (Mutex::new(names), OpenLogs::default(), Mutex::new(strays));
        let (clean, context) = (clean && !may_have_lost_writes, Arc::new(context));
        let inner = Inner {
            path,
            clean,
            may_have_lost_writes,
            context,
            names,
            open,
            strays,
            unrecovered,
            is_replay_postponed: AtomicBool::new(false),
            replay_due: Mutex::new(clock::now()),
            checkpointer: Mutex::default(),
            _lock: lock,
        };
        let folder = LogFolder { inner: Arc::new(inner) };
        folder.begin_replay()?;
        Ok(folder)
    }

    /// The partition folders on disk.
    pub fn found(&self) -> Result<Vec<PartitionFolder>, FolderError> {
        let names = self.inner.names.lock();
        Ok(names.iter().map(|(id, name)| PartitionFolder { id: *id, path: self.inner.path.join(name) }).collect())
    }

    /// Opens or creates one partition's log, and recovers it if the last stop was not clean. A partition has one open
    /// log at a time: the earlier one must have been dropped.
    pub fn log(&self, id: TopicPartition, topic: &str, config: LogConfig) -> Result<PartitionLog, FolderError> {
        self.open_log(id, topic, config, self.inner.clean)
    }

    /// As [`LogFolder::log`]. `clean` says that this log was closed cleanly.
    pub(super) fn open_log(
        &self,
        id: TopicPartition,
        topic: &str,
        config: LogConfig,
        clean: bool,
    ) -> Result<PartitionLog, FolderError> {
        let known = self.inner.names.lock().get(&id).cloned();
        let name = known.clone().unwrap_or_else(|| folder_name(topic, id));
        let folder: Arc<Path> = self.inner.path.join(&name).into();
        let Some(open_guard) = self.inner.open.begin(id) else {
            return Err(FolderError::AlreadyOpen { path: folder.to_path_buf() });
        };
        self.release_from_journal(&[id])?;

        let failed = |source| FolderError::Io { path: folder.to_path_buf(), source };
        if known.is_none() {
            self.inner.context.free_space.ask(FOLDER_BYTES).map_err(failed)?;
            disk::create_dir_all(&folder).map_err(failed)?;
            self.inner.context.new_folders.note_made();
        }
        let context = self.inner.context.clone();
        let opened =
            recovery::open(id, &folder, &context, &config, clean, clock::wall_ms()).map_err(|error| match error {
                ReadError::Disk(source) => failed(source),
                other => FolderError::Damaged { path: folder.to_path_buf(), reason: other.to_string() },
            })?;
        self.inner.unrecovered.lock().remove(&id);
        // Remember the name only now. After a failed attempt the folder exists, but its name is not durable.
        self.inner.names.lock().insert(id, name);
        let mut log = PartitionLog::new(id, folder, context, config, opened, known.is_none(), open_guard);
        log.discard_deleted_segments();
        log.account_memory();
        Ok(log)
    }

    /// Frees the newest batches of logs that have become idle.
    pub fn drop_old_batches(&self, now_ms: i64) {
        self.inner.context.recent.iter().for_each(|recent| recent.drop_old(now_ms));
    }

    /// Returns the name and path of a partition's folder, if it is there. Its log must not be open.
    fn closed(&self, id: TopicPartition) -> Result<Option<(String, PathBuf)>, FolderError> {
        let Some(name) = self.inner.names.lock().get(&id).cloned() else { return Ok(None) };
        let path = self.inner.path.join(&name);
        if self.inner.open.contains(id) {
            return Err(FolderError::AlreadyOpen { path });
        }
        Ok(Some((name, path)))
    }

    fn forget(&self, id: TopicPartition) {
        self.inner.names.lock().remove(&id);
        self.inner.unrecovered.lock().remove(&id);
    }

    /// The folder that holds the logs.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Whether a disk error has taken the whole folder offline (replication.md, rule 19).
    pub fn is_offline(&self) -> bool {
        self.inner.context.offline.load(Ordering::Relaxed)
    }

    /// Takes the folder offline for the rest of this run.
    pub(crate) fn go_offline(&self, error: &dyn std::fmt::Display) {
        if !self.is_offline() {
            logging::error!(
                folder = %self.path().display(), %error,
                "the log folder goes offline; replace the disk and restart the node"
            );
        }
        self.inner.context.go_offline();
    }

    /// Resolves once the folder is offline.
    pub async fn until_offline(&self) {
        let notified = self.inner.context.went_offline.notified();
        if !self.is_offline() {
            notified.await;
        }
    }

    /// Whether the partition has a folder here.
    pub(crate) fn holds(&self, id: TopicPartition) -> bool {
        self.inner.names.lock().contains_key(&id)
    }

    pub(crate) fn free_space(&self) -> &FreeSpace {
        &self.inner.context.free_space
    }

    /// Whether an earlier run had a disk error. Bytes that it took for durable may be lost, so the registration must
    /// say so (replication.md, rules 9 and 19), and every log is recovered.
    pub fn may_have_lost_writes(&self) -> bool {
        self.inner.may_have_lost_writes
    }

    /// Forgets the loss after the controller has been told of it, so that the next start need not report it again.
    ///
    /// Returns false, and forgets nothing, until every log found has been recovered or deleted. The page cache may
    /// still show bytes of a log that its disk never got. If the loss were forgotten and the process ended then, the
    /// next process would trust those bytes.
    pub(crate) fn forget_loss(&self) -> Result<bool, FolderError> {
        if self.is_offline() || !self.inner.unrecovered.lock().is_empty() {
            return Ok(false);
        }
        let path = &self.inner.context.loss_marker;
        let failed = |source| FolderError::Io { path: path.clone(), source };
        disk::remove_file(path).and_then(|()| disk::sync_dir(&self.inner.path)).map_err(failed)?;
        if self.is_offline() {
            // The disk failed just now, and the marker for that may have been written before the removal.
            note_loss(path).map_err(failed)?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Loads the high-watermark checkpoint that this node wrote before it stopped.
    pub fn load_high_watermarks(&self) -> Result<BTreeMap<TopicPartition, Offset>, FolderError> {
        let file = &self.inner.context.high_watermarks;
        file.load().map_err(|source| FolderError::Io { path: file.path().into(), source })
    }

    /// See [`HighWatermarkFile::begin_collecting`].
    pub(crate) fn begin_collecting_high_watermarks(&self) {
        self.inner.context.high_watermarks.begin_collecting();
    }

    /// See [`HighWatermarkFile::reset`].
    pub(crate) fn reset_high_watermarks(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        self.offline_if_failed(self.inner.context.high_watermarks.reset(ids))
    }

    /// See [`HighWatermarkFile::admit`].
    pub(crate) fn admit_high_watermark(&self, id: TopicPartition, mark: Offset) -> Result<(), FolderError> {
        self.offline_if_failed(self.inner.context.high_watermarks.admit(id, mark))
    }

    pub fn store_high_watermarks(&self, marks: &BTreeMap<TopicPartition, Offset>) -> Result<(), FolderError> {
        let Context { high_watermarks: file, free_space, .. } = &*self.inner.context;
        let path = file.path().into();
        free_space
            .ask(high_watermarks::bytes_max(marks.len()))
            .and_then(|()| file.store(marks.clone()))
            .map_err(|source| FolderError::Io { path, source })
    }

    #[cfg(test)]
    pub(crate) fn context(&self) -> &Context {
        &self.inner.context
    }
}

/// "orders-3.0123456789abcdef0123456789abcdef"
fn folder_name(topic: &str, id: TopicPartition) -> String {
    // Topic names are ASCII letters, digits and ". _ -". Other characters do not reach the disk.
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let shown: String = topic.chars().map(|c| if allowed(c) { c } else { '_' }).take(TOPIC_NAME_CHARS).collect();
    format!("{shown}-{}.{}", id.partition, id.topic.0.simple())
}

/// Whether a path has the name of a partition's folder, also of one that is set aside or being removed.
pub(crate) fn is_partition_folder(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let name = match name.strip_suffix(DELETED_SUFFIX) {
        Some(removed) => removed.rsplit_once('.').map_or(removed, |(name, _)| name),
        None => name.trim_end_matches(strays::UNREPLAYED_SUFFIX),
    };
    let name = strays::parse(name).and_then(|_| name.rsplit_once('.')).map_or(name, |(name, _)| name);
    parse_name(name).is_some()
}

pub(crate) fn parse_name(name: &str) -> Option<TopicPartition> {
    let (shown, topic) = name.rsplit_once('.')?;
    let (_, partition) = shown.rsplit_once('-')?;
    let is_ours = topic.len() == 32 && topic.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if !is_ours || !partition.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some(TopicPartition::new(TopicId(Uuid::try_parse(topic).ok()?), partition.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::strays::StrayTotals;
    use super::*;
    use crate::testing::{Batch, config, valid};

    fn id(topic: u128, partition: i32) -> TopicPartition {
        TopicPartition::new(TopicId(Uuid::from_u128(topic)), partition)
    }

    #[test]
    fn names_tell_the_partition() {
        let long = "x".repeat(249);
        for topic in ["orders", "a.b-c_d", "with-7.dots", &long] {
            let name = folder_name(topic, id(77, 3));
            assert_eq!(parse_name(&name), Some(id(77, 3)), "{name}");
            let aside = strays::stray_name(&name, 9_999_999_999_999);
            assert!(aside.len() + ".12345678.deleted".len() < 255);
            assert_eq!(parse_name(&aside), None, "a stray folder does not count as a partition: {aside}");
            let removed = format!("{aside}.12345678.deleted");
            assert!([&name, &aside, &removed].iter().all(|name| is_partition_folder(Path::new(name))), "{removed}");
        }
        assert!(folder_name("../x/y", id(1, 0)).starts_with(".._x_y-0."));
        for wrong in ["orders-3", "lost+found", "orders-3.xyz", "orders-+3.00000000000000000000000000000001", ".lock"] {
            assert_eq!(parse_name(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn logs_are_found_and_deleted_and_other_folders_left_alone() {
        let data = tempfile::tempdir().unwrap();
        let folder = LogFolder::open(data.path(), false).unwrap();
        assert!(matches!(LogFolder::open(data.path(), false), Err(FolderError::InUse { .. })));
        let mut log = folder.log(id(1, 0), "orders", config()).unwrap();
        assert!(matches!(folder.log(id(1, 0), "orders", config()), Err(FolderError::AlreadyOpen { .. })));
        log.append_as_leader(&valid(Batch::at(0).records(3).bytes()), LeaderEpoch(0), 0).unwrap();
        drop(folder.log(id(1, 1), "orders", config()).unwrap());
        assert!(matches!(folder.delete(id(1, 0)), Err(FolderError::AlreadyOpen { .. })));
        drop(log);
        drop(folder);

        disk::create_dir_all(&data.path().join("partitions/lost+found")).unwrap();
        let folder = LogFolder::open(data.path(), false).unwrap();
        let found: Vec<_> = folder.found().unwrap().into_iter().map(|f| f.id).collect();
        assert_eq!(found, [id(1, 0), id(1, 1)]);
        let log = folder.log(id(1, 0), "renamed", config()).unwrap();
        assert_eq!(log.log_end(), Offset(3), "the id names the folder, not the topic's name");
        drop(log);
        folder.delete(id(1, 0)).unwrap();
        folder.delete(id(9, 9)).unwrap();
        folder.context().remover.wait();
        let left: Vec<_> = disk::list(&data.path().join("partitions")).unwrap().into_iter().map(|e| e.name).collect();
        assert_eq!(left, [".lock".to_string(), "lost+found".into(), folder_name("orders", id(1, 1))]);
        assert_eq!(folder.log(id(1, 0), "orders", config()).unwrap().log_end(), Offset(0));
    }

    #[test]
    fn stray_folders_are_kept_for_a_grace_time_over_restarts() {
        let data = tempfile::tempdir().unwrap();
        let folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = folder.log(id(1, 0), "orders", config()).unwrap();
        log.append_as_leader(&valid(Batch::at(0).records(3).bytes()), LeaderEpoch(0), 0).unwrap();
        assert!(matches!(folder.keep_as_stray(id(1, 0), 5_000), Err(FolderError::AlreadyOpen { .. })));
        drop(log);
        let aside = folder.keep_as_stray(id(1, 0), 5_000).unwrap().unwrap();
        assert_eq!(folder.keep_as_stray(id(9, 9), 5_000).unwrap(), None);
        assert!(folder.found().unwrap().is_empty(), "a stray folder does not count any more");
        drop(folder);

        let folder = LogFolder::open(data.path(), false).unwrap();
        assert_eq!(folder.stray_totals(), StrayTotals { folders: 1, bytes: aside.bytes });
        assert!(aside.bytes > 0 && folder.found().unwrap().is_empty());
        assert_eq!(
            folder.log(id(1, 0), "orders", config()).unwrap().log_end(),
            Offset(0),
            "a new log is opened, not the stray one"
        );
        folder.keep_as_stray(id(1, 0), 5_001).unwrap();
        assert_eq!(folder.remove_old_strays(5_999, 1_000), []);
        folder.context().remover.wait();
        let batch = Batch::at(0).records(3).bytes();
        let kept = disk::read_file(&aside.path.join("00000000000000000000.log")).unwrap().unwrap();
        assert_eq!(kept.len().min(batch.len()), batch.len(), "the stray folder still has its records");
        assert_eq!(folder.remove_old_strays(6_000, -1), []);
        assert_eq!(folder.remove_old_strays(6_000, 1_000), std::slice::from_ref(&aside));
        folder.context().remover.wait();
        assert!(!disk::exists(&aside.path));
        assert_eq!(folder.stray_totals().folders, 1, "the grace time of the other stray is not over");
    }

    #[test]
    fn a_loss_is_remembered_until_every_log_is_recovered() {
        let data = tempfile::tempdir().unwrap();
        let folder = LogFolder::open(data.path(), false).unwrap();
        for partition in 0..3 {
            drop(folder.log(id(1, partition), "orders", config()).unwrap());
        }
        drop(folder);
        disk::write_atomic(&data.path().join("partitions/.lossy"), b"").unwrap();

        let folder = LogFolder::open(data.path(), true).unwrap();
        drop(folder.log(id(1, 0), "orders", config()).unwrap());
        assert!(!folder.forget_loss().unwrap(), "two logs have not been recovered yet");
        drop(folder);

        // The process is killed here. The next one must distrust the same logs, and report the loss again.
        let folder = LogFolder::open(data.path(), true).unwrap();
        assert!(folder.may_have_lost_writes());
        drop(folder.log(id(1, 0), "orders", config()).unwrap());
        drop(folder.log(id(1, 1), "orders", config()).unwrap());
        folder.delete(id(1, 2)).unwrap();
        folder.context().offline.store(true, Ordering::Relaxed);
        assert!(!folder.forget_loss().unwrap(), "the disk has failed again");
        folder.context().offline.store(false, Ordering::Relaxed);
        assert!(folder.forget_loss().unwrap());
        drop(folder);
        assert!(!LogFolder::open(data.path(), true).unwrap().may_have_lost_writes());
    }

    #[test]
    fn high_watermarks_round_trip_and_damage_is_none() {
        let data = tempfile::tempdir().unwrap();
        let folder = LogFolder::open(data.path(), true).unwrap();
        assert!(folder.load_high_watermarks().unwrap().is_empty());
        let marks: BTreeMap<_, _> = (0..50).map(|i| (id(i as u128 % 7, i), Offset(i64::from(i) * 1000))).collect();
        folder.store_high_watermarks(&marks).unwrap();
        assert_eq!(folder.load_high_watermarks().unwrap(), marks);
        let path = data.path().join("partitions/high-watermarks");
        let bytes = disk::read_file(&path).unwrap().unwrap();
        disk::write_atomic(&path, &bytes[..bytes.len() - 3]).unwrap();
        assert!(folder.load_high_watermarks().unwrap().is_empty());
    }
}
