//! A start after a crash trusts the bytes below the recovery point, and only those.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::partition::log::PartitionLog;
use crate::partition::recovery_point::file::RECOVERY_POINT_FILE;
use crate::partition::scrub::ScrubCursor;
use crate::testing::{Batch, config, flush, new_folder, open, store_recovery_point, valid};
use highwater_ids::*;
use highwater_platform::clock;
use highwater_platform::disk::faults::{Fault, Operation, arm};
use highwater_platform::disk::{self, File};
use std::path::Path;

const ALL: Offset = Offset(i64::MAX);
const SEGMENT: &str = "00000000000000000000.log";

fn indexed() -> LogConfig {
    LogConfig { index_interval_bytes: 100, ..config() }
}

/// Appends batches of one size. Each has its offset as its timestamp, and a producer of its own.
fn append(log: &mut PartitionLog, count: i64, epoch: i32) {
    for offset in log.log_end().0..log.log_end().0 + count {
        let batch = Batch::at(0).timestamps(offset, 0).producer(i64::from(epoch) * 100 + offset, 0, 0);
        log.append_as_leader(&valid(batch.bytes()), LeaderEpoch(epoch), 0).unwrap();
    }
}

#[test]
fn bytes_below_the_point_are_left_to_the_scrub_unless_the_point_is_in_doubt() {
    let doubts: [fn(&Path); 6] = [
        |_| {},
        |log| File::open(&log.join(RECOVERY_POINT_FILE)).unwrap().write_at(b"x", 9).unwrap(),
        |log| disk::remove_file(&log.join(SEGMENT).with_extension("index")).unwrap(),
        |log| File::open(&log.join(SEGMENT)).unwrap().set_len(500).unwrap(),
        |log| disk::write_atomic(&log.with_file_name(".lossy"), b"").unwrap(),
        |log| crate::damage::Damage::note_lost_end(log, "of a test").unwrap(),
    ];
    for (case, doubt) in doubts.into_iter().enumerate() {
        let (data, folder) = new_folder(false);
        let mut log = open(&folder, indexed());
        append(&mut log, 20, 0);
        store_recovery_point(&mut log);
        append(&mut log, 5, 1);
        let path = log.folder().to_path_buf();
        drop((log, folder));
        File::open(&path.join(SEGMENT)).unwrap().write_at(b"xx", 60).unwrap();
        doubt(&path);
        let log = open(&LogFolder::open(data.path(), false).unwrap(), indexed());
        let scrubbed = log.reader().check(ScrubCursor::default(), ALL, u64::MAX).unwrap();
        let found = (log.log_end().0, scrubbed.damage.is_some(), disk::exists(&path.join(RECOVERY_POINT_FILE)));
        assert_eq!(found, if case == 0 { (25, true, true) } else { (0, false, false) }, "case {case}");
    }
}

#[test]
fn torn_index_rows_behind_the_point_are_made_again() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, indexed());
    append(&mut log, 20, 0);
    store_recovery_point(&mut log);
    append(&mut log, 20, 1);
    for extension in ["index", "timeindex"] {
        let index = File::open(&log.folder().join(SEGMENT).with_extension(extension)).unwrap();
        index.write_at(&[0x7f; 50], index.len().unwrap()).unwrap();
    }
    drop(log);
    let log = open(&folder, indexed());
    for offset in 0..40 {
        assert_eq!(log.reader().offset_for_time(offset, ALL).unwrap(), Some((Offset(offset), offset)));
    }
    assert!(log.active().position_before(Offset(39)).unwrap() > log.size_bytes() * 3 / 4);
}

#[test]
fn a_cut_voids_the_stored_point_and_the_pending_one_although_the_new_batches_end_at_the_same_place() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    append(&mut log, 10, 0);
    store_recovery_point(&mut log);
    let pending = log.begin_recovery_point().unwrap().unwrap();
    log.truncate_to(Offset(5)).unwrap();
    append(&mut log, 5, 1);
    flush(&mut log);
    log.active().write_indexes().unwrap();
    pending.write().unwrap();
    log.publish_recovery_point(&pending).unwrap();
    drop(log);
    let log = open(&folder, config());
    assert_eq!(log.latest_epoch(), Some((LeaderEpoch(1), Offset(5))));
    assert_eq!([7, 107].map(|id| log.knows_producer(ProducerId(id))), [false, true]);
}

#[test]
fn a_point_needs_a_flush_and_its_failed_sync_is_final() {
    let (data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    append(&mut log, 1, 0);
    assert!(!log.exceeds_flush_limits(0));
    let point = log.begin_recovery_point().unwrap().unwrap();
    assert!(log.exceeds_flush_limits(0) && !log.confirms(&point));
    flush(&mut log);
    let _broken = arm(data.path(), Fault::broken(Operation::Sync));
    assert!(point.write().is_err() && folder.is_offline());
}

#[test]
fn neither_a_cut_nor_a_crash_revives_expired_producers() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    append(&mut log, 20, 0);
    log.expire_producers(i64::MAX, 1);
    append(&mut log, 3, 0);
    log.truncate_to(Offset(22)).unwrap();
    let living = |log: &PartitionLog| Vec::from_iter(log.producers.iter().map(|(id, it)| (id.0, it.seen_ms)));
    assert_eq!((living(&log), log.producers_start(log.log_end())), (vec![(20, 0), (21, 0)], Offset(20)));
    assert_eq!(log.producers_start(Offset(21)), Offset::ZERO, "the state rests on an uncommitted batch");
    assert!(log.recovery_backlog(clock::now()).revives_producers);
    store_recovery_point(&mut log);
    assert!(!log.recovery_backlog(clock::now()).revives_producers);
    drop(log);
    assert_eq!(living(&open(&folder, config())), [(20, 0), (21, 0)]);
}
