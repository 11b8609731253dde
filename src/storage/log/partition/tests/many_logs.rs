//! A folder with so many logs that they share their syncs at the start and at the stop.

use crate::disk::close_many::close_all;
use crate::disk::folder::LogFolder;
use crate::disk::folder::shared_sync::{SHARING_LOGS_MIN, SMALL_SEGMENT_BYTES};
use crate::partition::log::PartitionLog;
use crate::segment::file_name;
use crate::testing::{Batch, config, valid};
use highwater_ids::*;
use highwater_platform::disk::faults::{Fault, Operation, arm, end_after};
use highwater_platform::disk::{self, File, Reach};
use std::path::Path;
use uuid::Uuid;

/// The first logs have a large active segment.
const LARGE_LOGS: usize = 2;

/// Makes a folder in memory, where a sync of the file system does not wait for other tests.
fn root() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn id(number: usize) -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(1)), number as i32)
}

fn open_all(folder: &LogFolder) -> Vec<PartitionLog> {
    (0..SHARING_LOGS_MIN).map(|number| folder.log(id(number), "t", config()).unwrap()).collect()
}

/// Appends a record to each log. Its sequence, its epoch and its timestamp are `turn`.
fn append(logs: &mut [PartitionLog], turn: i32) {
    for (number, log) in logs.iter_mut().enumerate() {
        let bytes = if number < LARGE_LOGS { SMALL_SEGMENT_BYTES as usize } else { 10 };
        let batch = Batch::at(0).producer(7, 0, turn).timestamps(turn.into(), 0).value(vec![1; bytes]);
        log.append_as_leader(&valid(batch.bytes()), LeaderEpoch(turn), 0).unwrap();
    }
}

fn assert_turns(logs: &[PartitionLog], turns: i32) {
    let last = Offset(i64::from(turns) - 1);
    for log in logs {
        assert_eq!((log.log_end(), log.durable_end()), (last + 1, last + 1));
        assert_eq!(log.latest_epoch(), Some((LeaderEpoch(turns - 1), last)));
        assert_eq!(log.active().newest().unwrap(), Some((last.0, last)));
        assert!(log.knows_producer(ProducerId(7)) && log.damage().is_none());
        assert!(!log.reader().read(last, 1, last + 1, true).unwrap().bytes.is_empty());
    }
}

fn write_and_crash(root: &Path) {
    append(&mut open_all(&LogFolder::open(root, false).unwrap()), 0);
}

#[test]
fn a_start_after_a_crash_writes_nothing() {
    let root = root();
    write_and_crash(root.path());
    let folder = LogFolder::open(root.path(), false).unwrap();
    let _only_syncs = end_after(root.path(), 1 + SHARING_LOGS_MIN as u64);
    assert_turns(&open_all(&folder), 1);
}

#[test]
fn a_failed_sync_at_the_start_is_final() {
    let root = root();
    write_and_crash(root.path());
    let folder = LogFolder::open(root.path(), false).unwrap();
    let broken = arm(root.path(), Fault::broken(Operation::Sync));
    assert!(folder.log(id(0), "t", config()).is_err());
    drop(broken);
    assert!(folder.is_offline() && folder.log(id(1), "t", config()).is_err());
}

#[test]
fn a_failed_sync_at_the_stop_is_a_loss_and_raises_no_recovery_point() {
    let root = root();
    let folder = LogFolder::open(root.path(), false).unwrap();
    let mut logs = open_all(&folder);
    append(&mut logs, 0);
    let _broken = arm(root.path(), Fault::broken(Operation::Sync));
    assert!(!close_all(&mut logs) && folder.is_offline());
    assert!(!disk::exists(&logs[0].folder().join("checkpoint")));
}

#[test]
fn a_torn_write_is_cut_off_with_a_sync_of_its_own() {
    let root = root();
    write_and_crash(root.path());
    let folder = LogFolder::open(root.path(), false).unwrap();
    let size = folder.log(id(9), "t", config()).unwrap().size_bytes();
    let found = folder.found().unwrap();
    let path = |number: usize| found[number].path.join(file_name(Offset::ZERO, "log"));
    for number in [10, 11] {
        File::open(&path(number)).unwrap().write_at(&Batch::at(1).bytes()[..30], size).unwrap();
    }
    assert_turns(&[folder.log(id(10), "t", config()).unwrap()], 1);
    assert_eq!(disk::len(&path(10)).unwrap(), size);
    let _broken = arm(&path(11), Fault::broken(Operation::Sync));
    assert!(folder.log(id(11), "t", config()).is_err());
}

#[test]
fn a_small_segment_that_is_cut_after_a_clean_stop_leaves_a_copy() {
    let root = root();
    let mut logs = open_all(&LogFolder::open(root.path(), false).unwrap());
    (0..2).for_each(|turn| append(&mut logs, turn));
    assert!(close_all(&mut logs));
    let path = logs[9].active().log.path();
    drop(logs);
    File::open(&path).unwrap().write_at(b"xxx", 16).unwrap();
    let damaged = disk::read_file(&path).unwrap();
    let log = LogFolder::open(root.path(), true).unwrap().log(id(9), "t", config()).unwrap();
    assert!(log.damage().is_some());
    let copy = disk::list(log.folder()).unwrap().into_iter().find(|entry| entry.name.ends_with(".uncut")).unwrap();
    assert_eq!(disk::read_file(&log.folder().join(copy.name)).unwrap(), damaged);
}

#[test]
fn logs_stay_right_over_any_two_runs_in_a_row() {
    let root = root();
    write_and_crash(root.path());
    let (mut turns, mut was_clean) = (1, false);
    let runs = [(false, false), (false, true), (true, false), (true, true)];
    for (appends, stops) in runs.iter().flat_map(|first| runs.map(|second| [*first, second])).flatten() {
        let folder = LogFolder::open(root.path(), was_clean).unwrap();
        let mut logs = open_all(&folder);
        assert_turns(&logs, turns);
        assert_eq!(logs[0].was_recovered, !was_clean, "a large log is trusted after a clean stop");
        if appends {
            append(&mut logs, turns);
            turns += 1;
        }
        let _idle_logs_write_nothing = (was_clean && !appends).then(|| end_after(root.path(), 1));
        assert!(!stops || close_all(&mut logs));
        assert_eq!(disk::list(logs[LARGE_LOGS].folder()).unwrap().len(), 1, "a small log has only its segment");
        was_clean = stops;
    }
}

#[test]
fn a_stop_may_end_at_any_step() {
    for changes in 0.. {
        let root = root();
        let folder = LogFolder::open(root.path(), false).unwrap();
        let mut logs = open_all(&folder);
        append(&mut logs, 0);
        let ending = end_after(root.path(), changes);
        let is_clean = close_all(&mut logs);
        drop((logs, folder, ending));
        assert_turns(&open_all(&LogFolder::open(root.path(), is_clean).unwrap()), 1);
        if is_clean {
            return;
        }
    }
}

#[test]
fn a_closed_file_is_opened_without_the_disk() {
    let root = tempfile::tempdir().unwrap();
    let folder = LogFolder::open_with(root.path(), false, 1, disk::free_space::FreeSpace::of(root.path())).unwrap();
    let mut logs = [0, 1].map(|number| folder.log(id(number), "t", config()).unwrap());
    append(&mut logs, 0);
    let file = &logs[0].active().log;
    let cold = arm(root.path(), Fault::cold());
    assert!(file.get_within(Reach::PageCache).is_err(), "the file is closed");
    drop(cold);
    // Old kernels and some file systems cannot tell. Others refuse now and then, while mounts change.
    if File::open_cached(&file.path()).is_ok() {
        assert!((0..20).any(|_| file.get_within(Reach::PageCache).is_ok()));
    }
}
