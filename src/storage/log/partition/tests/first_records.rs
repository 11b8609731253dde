//! The first records of a log, which go through the journal before their file's name is durable. A test plays a power
//! cut by removing that file.

use crate::config::WritePath;
use crate::disk::folder::shared_sync::SHARING_LOGS_MIN;
use crate::disk::folder::{LogFolder, PARTITIONS};
use crate::disk::journal::file::FILE_NAMES;
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, config, flush, valid};
use highwater_ids::*;
use highwater_platform::disk;
use highwater_platform::disk::faults::{Fault, Operation, arm, end_after};
use highwater_platform::disk::free_space::FreeSpace;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Returns a directory whose journal keeps two files open.
fn new_folder() -> (TempDir, LogFolder) {
    let data = tempfile::tempdir().unwrap();
    let folder = LogFolder::open_with(data.path(), false, 6, FreeSpace::of(data.path())).unwrap();
    assert!(folder.context().journal.checkpoint().unwrap());
    (data, folder)
}

fn open(folder: &LogFolder, partition: i32) -> PartitionLog {
    let mut log = folder.log(TopicPartition::new(TopicId::default(), partition), "t", config()).unwrap();
    log.allow_journaled_first_flush();
    log.set_write_path(WritePath::Deferred);
    log
}

fn append(log: &mut PartitionLog) {
    log.append_as_leader(&valid(Batch::at(0).bytes()), LeaderEpoch(0), 0).unwrap();
}

fn journal(log: &mut PartitionLog) {
    append(log);
    let task = log.begin_journaled_flush().expect("the journal takes the record");
    assert_eq!(log.end_flush(&task, &task.sync()), log.log_end());
}

fn cut_power(log: PartitionLog) {
    disk::remove_file(&log.active().log.path()).unwrap();
}

/// Returns the end of a log after a start, and whether it is reported as damaged.
fn recovered(data: &TempDir, partition: i32) -> (i64, bool) {
    let log = open(&LogFolder::open(data.path(), false).unwrap(), partition);
    (log.log_end().0, log.damage().is_some())
}

#[test]
fn a_replay_makes_the_first_segment_again_even_after_a_crash_at_any_step() {
    for changes in 0.. {
        let (data, folder) = new_folder();
        let mut log = open(&folder, 0);
        (0..2).for_each(|_| journal(&mut log));
        cut_power(log);
        drop(folder);
        let crash = end_after(data.path(), changes);
        let is_through = LogFolder::open(data.path(), false).is_ok();
        drop(crash);
        assert_eq!(recovered(&data, 0), (2, false), "after {changes} changes");
        if is_through {
            break;
        }
    }
}

#[test]
fn a_replay_on_a_full_disk_holds_up_only_the_logs_and_goes_on_once_there_is_room() {
    let (data, folder) = new_folder();
    for partition in 0..2 {
        let mut log = open(&folder, partition);
        journal(&mut log);
        cut_power(log);
    }
    drop(folder);
    let id = |partition| TopicPartition::new(TopicId::default(), partition);
    let full = arm(data.path(), Fault::full_after(0));
    let folder = LogFolder::open(data.path(), false).unwrap();
    assert!(folder.stop_journal().is_err(), "the stop is not clean");
    drop(folder);

    let folder = LogFolder::open(data.path(), false).unwrap();
    for partition in [0, 2] {
        assert!(folder.log(id(partition), "t", config()).is_err_and(|error| error.is_transient()));
    }
    assert!(folder.new_canary_log(config()).is_err() && folder.keep_as_stray(id(0), 0).is_err());
    folder.delete(id(1)).unwrap();
    assert!(!folder.is_offline());
    drop(full);
    let deadline = Instant::now() + Duration::from_secs(30);
    while folder.finish_replay().is_err() {
        assert!(Instant::now() < deadline, "the replay is tried again");
        std::thread::yield_now();
    }
    assert_eq!([0, 1].map(|partition| open(&folder, partition).log_end().0), [1, 0]);
}

#[test]
fn many_new_logs_need_no_open_file_of_the_journal() {
    for stops in [false, true] {
        let (data, folder) = new_folder();
        let mut logs = Vec::from_iter((0..SHARING_LOGS_MIN as i32).map(|partition| open(&folder, partition)));
        logs.iter_mut().for_each(journal);
        if stops {
            folder.stop_journal().unwrap();
            drop(logs);
        } else {
            logs.into_iter().for_each(cut_power);
        }
        drop(folder);
        assert_eq!(FILE_NAMES.iter().any(|name| disk::exists(&data.path().join(PARTITIONS).join(name))), !stops);
        assert_eq!([0, 255].map(|partition| recovered(&data, partition)), [(1, false); 2]);
    }
}

#[test]
fn the_first_flush_past_the_journal_syncs_the_name() {
    let (_data, folder) = new_folder();
    let mut log = open(&folder, 0);
    journal(&mut log);
    append(&mut log);
    let task = log.begin_flush().unwrap();
    // The segment is open already, so only the directory must be opened.
    let _broken = arm(log.folder(), Fault::broken(Operation::Open));
    assert!(task.sync().is_err());
}

#[test]
fn a_checkpoint_writes_the_first_entry_again() {
    let (data, folder) = new_folder();
    let mut log = open(&folder, 0);
    journal(&mut log);
    folder.context().journal.write_all_tails().unwrap();
    // A write-back has failed while no descriptor was open, and the kernel has forgotten it.
    log.active().log.get().unwrap().set_len(0).unwrap();
    (0..2).for_each(|_| assert!(folder.context().journal.checkpoint().unwrap()));
    drop((log, folder));
    assert_eq!(recovered(&data, 0), (1, false));
}

#[test]
fn a_checkpoint_that_began_before_a_truncation_does_not_bring_the_first_entry_back() {
    let (data, folder) = new_folder();
    let mut log = open(&folder, 0);
    journal(&mut log);
    assert!(folder.context().journal.begin_checkpoint().unwrap());
    log.truncate_to(Offset::ZERO).unwrap();
    log.append_as_leader(&valid(Batch::at(0).records(3).bytes()), LeaderEpoch(1), 0).unwrap();
    flush(&mut log);
    assert!(folder.context().journal.checkpoint().unwrap());
    drop((log, folder));
    assert_eq!(recovered(&data, 0), (3, false));
}

#[test]
fn a_log_whose_only_entry_is_destroyed_is_reported() {
    let (data, folder) = new_folder();
    let mut logs = [0, 1].map(|partition| open(&folder, partition));
    logs.iter_mut().for_each(journal);
    logs.into_iter().for_each(cut_power);
    disk::File::open(&folder.path().join(".journal-1")).unwrap().write_at(&[0; 16], 4096).unwrap();
    drop(folder);
    assert_eq!([0, 1].map(|partition| recovered(&data, partition)), [(0, true), (1, false)]);
}
