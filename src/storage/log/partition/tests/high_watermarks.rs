//! The stored high watermark never lies above records that a log has given up.

use crate::damage::Damage;
use crate::disk::folder::LogFolder;
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, config, flush, new_folder, open, valid};
use highwater_ids::*;
use highwater_platform::disk;
use highwater_platform::disk::faults::{Fault, arm};
use uuid::Uuid;

fn id(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(1)), partition)
}

/// Returns partition 0 with 30 records. It and partition 1 have the stored high watermark `mark`.
fn log_with_mark(folder: &LogFolder, mark: i64) -> PartitionLog {
    let mut log = open(folder, config());
    for _ in 0..3 {
        log.append_as_leader(&valid(Batch::at(0).records(10).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    flush(&mut log);
    folder.store_high_watermarks(&[(id(0), Offset(mark)), (id(1), Offset(mark))].into()).unwrap();
    log
}

fn stored(folder: &LogFolder) -> Vec<i64> {
    folder.load_high_watermarks().unwrap().values().map(|mark| mark.0).collect()
}

#[test]
fn a_cut_below_the_mark_lowers_it_and_one_above_does_not_raise_it() {
    let (_data, folder) = new_folder(false);
    let mut log = log_with_mark(&folder, 15);
    log.truncate_to(Offset(20)).unwrap();
    assert_eq!(stored(&folder), [15, 15]);
    log.truncate_to(Offset(10)).unwrap();
    assert_eq!(stored(&folder), [10, 15]);
    log.restart_at(Offset(40)).unwrap();
    assert_eq!(stored(&folder), [0, 15]);
}

#[test]
fn a_mark_that_was_collected_before_a_cut_is_not_stored_after_it() {
    let (_data, folder) = new_folder(false);
    let mut log = log_with_mark(&folder, 5);
    let marks = [(id(0), Offset(30))].into();
    folder.begin_collecting_high_watermarks();
    log.truncate_to(Offset(10)).unwrap();
    folder.store_high_watermarks(&marks).unwrap();
    assert_eq!(stored(&folder), [10]);
    folder.begin_collecting_high_watermarks();
    folder.store_high_watermarks(&marks).unwrap();
    assert_eq!(stored(&folder), [30], "a mark that is collected after the cut counts");
}

#[test]
fn the_mark_of_lost_records_stays_until_the_loss_is_forgotten() {
    let (_data, folder) = new_folder(false);
    let mut log = log_with_mark(&folder, 50);
    log.note_damage(Damage::new(Offset(30), Offset(30), "lost".into()));
    assert_eq!(stored(&folder), [50, 50]);
    log.forget_damage();
    assert_eq!(stored(&folder), [30, 50]);
}

#[test]
fn a_cut_on_a_full_disk_zeroes_only_its_own_mark() {
    let (_data, folder) = new_folder(false);
    let mut log = log_with_mark(&folder, 30);
    let _full = arm(&folder.path().join("high-watermarks.tmp"), Fault::full_after(0));
    log.truncate_to(Offset(10)).unwrap();
    assert_eq!((log.log_end(), stored(&folder)), (Offset(10), vec![0, 30]));
}

#[test]
fn a_log_without_segments_keeps_its_note_of_a_loss() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    disk::create_dir_all(&log.folder).unwrap();
    log.note_damage(Damage::new(Offset::ZERO, Offset::ZERO, "lost".into()));
    drop(log);
    assert_eq!(open(&folder, config()).damage().map(|damage| damage.reason.as_str()), Some("lost"));
}

#[test]
fn a_replica_that_leaves_keeps_no_mark() {
    let (_data, folder) = new_folder(false);
    drop(log_with_mark(&folder, 30));
    folder.reset_high_watermarks(&[id(0)]).unwrap();
    assert_eq!(stored(&folder), [0, 30]);
}
