//! Logs with many segments or many producers, and logs that lack memory or descriptors.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::error::AppendError;
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, config, flush, new_folder, open, valid};
use highwater_budget::{Pool, Share};
use highwater_ids::*;
use highwater_platform::disk;
use highwater_platform::disk::faults::{Fault, Operation, arm};
use std::io::ErrorKind;
use std::sync::mpsc;

const NO_DESCRIPTOR: Fault = Fault { operation: Operation::Open, kind: ErrorKind::OutOfMemory, bytes_left: 0 };

fn tiny() -> LogConfig {
    LogConfig { segment_bytes: 1, ..config() }
}

/// Appends batches, each with a producer of its own.
fn append(log: &mut PartitionLog, count: usize) {
    for _ in 0..count {
        log.append_as_leader(&valid(Batch::at(0).producer(log.log_end().0, 0, 0).bytes()), LeaderEpoch(0), 0).unwrap();
        if !log.context.files.may_hold() {
            flush(log);
        }
    }
    flush(log);
}

fn count_files(log: &PartitionLog, suffix: &str) -> usize {
    disk::list(log.folder()).unwrap().iter().filter(|entry| entry.name.ends_with(suffix)).count()
}

/// Holds the remover up until the result is dropped.
fn stall_remover(folder: &LogFolder) -> mpsc::Sender<()> {
    let (stall, released) = mpsc::channel();
    folder.context().remover.run(move || _ = released.recv());
    stall
}

#[test]
fn the_remover_alone_touches_deleted_segments_also_after_a_crash() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, tiny());
    append(&mut log, 10);
    let (stall, before) = (stall_remover(&folder), disk::list(log.folder()).unwrap());
    log.advance_log_start(Offset(8)).unwrap();
    assert_eq!(disk::list(log.folder()).unwrap(), before);
    drop((log, stall));
    let log = open(&folder, tiny());
    folder.context().remover.wait();
    assert_eq!([".log", ".timeindex", ".snapshot", ".deleted"].map(|it| count_files(&log, it)), [2, 2, 2, 0]);
    assert_eq!((log.log_start(), log.log_end()), (Offset(8), Offset(10)));
}

#[test]
fn a_late_remover_spares_the_segments_of_a_log_that_began_again() {
    for segments in [10, 80] {
        let (_data, folder) = new_folder(false);
        let mut log = open(&folder, tiny());
        append(&mut log, segments);
        assert_eq!(log.next_cut_towards(Offset(9)), Offset(if segments == 10 { 9 } else { 16 }));
        let stall = stall_remover(&folder);
        log.advance_log_start(Offset(8)).unwrap();
        log.restart_at(Offset::ZERO).unwrap();
        assert_eq!(count_files(&log, ".deleted") == 0, segments == 80, "many files go with their directory");
        append(&mut log, 3);
        drop(stall);
        folder.context().remover.wait();
        drop(log);
        let log = open(&folder, tiny());
        assert_eq!((log.log_start(), log.log_end(), count_files(&log, ".log")), (Offset(0), Offset(3), 3));
    }
}

#[test]
fn segments_grow_with_their_log_while_memory_is_short() {
    let (_data, folder) = new_folder(false);
    let (mut log, pool) = (open(&folder, tiny()), Pool::new(Share::Logs, 400_000));
    let mut others = pool.charge(300_000);
    log.memory = pool.charge(0);
    append(&mut log, 1_000);
    let count = log.segments.len();
    assert!(count < 50, "{count}");
    others.resize(400_000);
    append(&mut log, 1_000);
    assert_eq!(log.segments.len(), count, "beyond the share no segment is added");
    drop(others);
    log.advance_log_start(log.log_end()).unwrap();
    log.tidy(log.log_end());
    assert!(pool.used() < 6_000, "{pool:?}");
}

#[test]
fn large_snapshots_do_not_pile_up() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { segment_bytes: 7_300, ..config() });
    append(&mut log, 1_000);
    log.tidy(log.log_end());
    assert_eq!((log.segments.len(), count_files(&log, ".snapshot")), (10, 1));
    log.truncate_to(Offset(550)).unwrap();
    assert_eq!(log.producers.len(), 550);
    log.roll().unwrap();
    flush(&mut log);
    log.expire_producers(i64::MAX, 1);
    log.tidy(log.log_end());
    assert_eq!(Vec::from_iter(log.snapshots.paths(..).map(|path| disk::len(&path).unwrap())), [9]);
}

#[test]
fn an_append_that_cannot_open_an_index_is_only_refused() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, config());
    append(&mut log, 3);
    log.close().unwrap();
    drop(log);
    let mut log = open(&folder, config());
    let shortage = arm(&log.active().log.path().with_extension("timeindex"), NO_DESCRIPTOR);
    let refused = log.append_as_leader(&valid(Batch::at(0).bytes()), LeaderEpoch(0), 0);
    assert!(matches!(refused, Err(AppendError::NoSpace)), "{refused:?}");
    drop(shortage);
    append(&mut log, 1);
}

#[test]
fn a_cut_that_has_begun_waits_for_a_descriptor() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, tiny());
    append(&mut log, 5);
    let plan = log.plan_truncation_at(3, 0, Offset(2)).unwrap();
    let (shortage, checkpoint) = (arm(log.folder(), NO_DESCRIPTOR), log.folder().join("checkpoint"));
    let cut = std::thread::spawn(move || log.apply_truncation(plan).map(|()| log.log_end()));
    // Each try writes this file, and then fails to open its directory.
    for _try in 0..2 {
        disk::remove_file(&checkpoint).unwrap();
        while !disk::exists(&checkpoint) && !cut.is_finished() {
            std::thread::yield_now();
        }
    }
    drop(shortage);
    assert_eq!(cut.join().unwrap().unwrap(), Offset(2));
}
