//! Truncation, restart, log start and retention.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::partition::checkpoint::{CHECKPOINT_FILE, EPOCH_FILE};
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, batches_in, config, new_folder, open, valid};
use highwater_ids::*;
use highwater_platform::disk;

const ALL: Offset = Offset(i64::MAX);

fn flush(log: &mut PartitionLog) -> Offset {
    match log.begin_flush() {
        Some(task) => {
            let result = task.sync();
            log.end_flush(&task, &result)
        }
        None => log.durable_end(),
    }
}

fn append(log: &mut PartitionLog, batch: Batch, epoch: i32) {
    log.append_as_leader(&valid(batch.bytes()), LeaderEpoch(epoch), 0).unwrap();
}

#[test]
fn a_flush_begun_before_a_truncation_raises_nothing() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    append(&mut log, Batch::at(0).records(10), 0);
    assert_eq!(flush(&mut log), Offset(10));
    append(&mut log, Batch::at(0).records(10), 0);
    append(&mut log, Batch::at(0).records(10), 0);
    let task = log.begin_flush().unwrap();
    assert_eq!(task.end, Offset(30));
    log.truncate_to(Offset(20)).unwrap();
    append(&mut log, Batch::at(0).records(10), 1);
    let result = task.sync();
    assert_eq!(log.end_flush(&task, &result), Offset(10), "the flush synced bytes that the truncation cut off");
    assert_eq!(flush(&mut log), Offset(30));
    assert!(log.begin_flush().is_none());

    log.truncate_to(Offset(20)).unwrap();
    assert_eq!(log.durable_end(), Offset(20), "records below the cut stay durable");
    log.truncate_to(Offset(5)).unwrap();
    assert_eq!((log.log_end(), log.durable_end()), (Offset(0), Offset(0)), "a batch is not cut in two");
}

#[test]
fn a_truncation_over_segments_survives_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let small = LogConfig { segment_bytes: 400, index_interval_bytes: 0, ..config() };
    for cut in 0..=20i64 {
        let folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = open(&folder, small.clone());
        log.restart_at(Offset(0)).unwrap();
        for i in 0..20 {
            append(&mut log, Batch::at(0).producer(1, 0, i).timestamps(i64::from(i), 0).value(vec![0; 50]), i / 5);
            if i % 3 == 0 {
                flush(&mut log);
            }
        }
        log.truncate_to(Offset(cut)).unwrap();
        let check = |log: &PartitionLog| {
            assert_eq!(log.log_end(), Offset(cut));
            assert_eq!(log.latest_epoch().map(|(e, _)| e.0), (cut > 0).then(|| (cut as i32 - 1) / 5));
            let newest = log.reader().max_timestamp(ALL).unwrap();
            assert_eq!(newest, (cut > 0).then(|| (Offset(cut - 1), cut - 1)));
            let remembered = log.producers.get(1).map_or(-1, |p| p.batches().last().unwrap().last_offset.0);
            assert_eq!(remembered, cut - 1);
        };
        check(&log);
        drop(log);
        drop(folder);
        let folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = open(&folder, small.clone());
        check(&log);
        // The producer goes on from the cut: a batch that was cut off is new again, one that stayed is a duplicate.
        if cut > 0 {
            let again = valid(Batch::at(0).producer(1, 0, cut as i32 - 1).bytes());
            assert!(log.append_as_leader(&again, LeaderEpoch(9), 0).unwrap().duplicate);
        }
        append(&mut log, Batch::at(0).producer(1, 0, cut as i32), 9);
        assert_eq!(log.log_end(), Offset(cut + 1));
    }
}

#[test]
fn a_cut_that_ends_between_the_checkpoint_and_the_epoch_file_forgets_no_epoch() {
    for (blocked, restarts) in [CHECKPOINT_FILE, EPOCH_FILE].into_iter().flat_map(|name| [(name, false), (name, true)])
    {
        let (data, folder) = new_folder(false);
        let config = || LogConfig { segment_bytes: Batch::at(0).records(10).bytes().len() as u64, ..config() };
        let mut log = open(&folder, config());
        (0..4).for_each(|epoch| append(&mut log, Batch::at(0).records(10), epoch));
        flush(&mut log);
        // No file can be written under the name of a directory, so the cut ends as a crash would end it.
        let obstacle = log.folder().join(format!("{blocked}.tmp"));
        disk::create_dir(&obstacle).unwrap();
        let is_cut = if restarts { log.restart_at(Offset(90)).is_ok() } else { log.truncate_to(Offset(10)).is_ok() };
        assert!(!is_cut);
        std::fs::remove_dir(obstacle).unwrap();
        drop((log, folder));

        let log = open(&LogFolder::open(data.path(), false).unwrap(), config());
        let epochs = [5, 15, 25, 35].map(|offset| log.epoch_at(Offset(offset)));
        assert_eq!(epochs, [0, 1, 2, 3].map(|epoch| Some(LeaderEpoch(epoch))), "{blocked}, {restarts}");
    }
}

#[test]
fn records_that_return_with_a_lost_log_start_have_their_epochs() {
    let (data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    (0..4).for_each(|epoch| append(&mut log, Batch::at(0).records(10), epoch));
    flush(&mut log);
    log.advance_log_start(Offset(10)).unwrap();
    // A full disk has refused the start 25, and has taken its epochs.
    log.epochs.truncate_start(Offset(25));
    disk::write_atomic(&log.folder().join(EPOCH_FILE), log.epochs.encode().as_bytes()).unwrap();
    drop((log, folder));

    let log = open(&LogFolder::open(data.path(), false).unwrap(), config());
    assert_eq!(log.log_start(), Offset(10));
    assert_eq!([15, 20, 35].map(|offset| log.epoch_at(Offset(offset))), [1, 2, 3].map(|it| Some(LeaderEpoch(it))));
}

#[test]
fn a_restart_forgets_all_and_survives_a_crash() {
    let data = tempfile::tempdir().unwrap();
    for start in [1000, 3] {
        let folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = open(&folder, LogConfig { segment_bytes: 200, ..config() });
        for i in 0..6 {
            append(&mut log, Batch::at(0).producer(1, start as i16 % 100, i), 2000 - start as i32);
        }
        let generation = log.generation();
        log.restart_at(Offset(start)).unwrap();
        assert!(log.generation() > generation);
        assert_eq!((log.log_start(), log.log_end(), log.durable_end()), (Offset(start), Offset(start), Offset(start)));
        assert_eq!((log.latest_epoch(), log.producers.len(), log.size_bytes()), (None, 0, 0));
        drop(log);
        drop(folder);
        let folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = open(&folder, config());
        assert_eq!((log.log_start(), log.log_end()), (Offset(start), Offset(start)));
        log.append_as_follower(&valid(Batch::at(start).epoch(1).bytes()), 0).unwrap();
        log.restart_at(Offset(0)).unwrap();
    }
}

#[test]
fn the_log_start_moves_and_is_remembered() {
    let data = tempfile::tempdir().unwrap();
    let small = LogConfig { segment_bytes: 200, ..config() };
    let folder = LogFolder::open(data.path(), false).unwrap();
    let mut log = open(&folder, small.clone());
    for i in 0..9 {
        append(&mut log, Batch::at(0).records(2), i / 2);
    }
    let (bytes, segments) = (log.size_bytes(), log.segments.len());
    assert!(log.advance_log_start(Offset(19)).is_err(), "past the end");
    log.advance_log_start(Offset(7)).unwrap();
    log.advance_log_start(Offset(5)).unwrap();
    assert_eq!(log.log_start(), Offset(7), "it never moves back");
    assert!(log.size_bytes() < bytes && log.segments.len() < segments);
    assert_eq!(log.segments[0].base, Offset(4));
    assert_eq!(log.epoch_at(Offset(7)), Some(LeaderEpoch(1)));
    assert_eq!(log.end_of_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), Offset(7))));
    drop(log);
    assert_eq!(open(&folder, small.clone()).log_start(), Offset(7), "after a crash");
    let mut log = open(&folder, small.clone());
    log.truncate_to(Offset(6)).unwrap();
    assert_eq!((log.log_start(), log.log_end()), (Offset(6), Offset(6)), "start ≤ end always");
    log.advance_log_start(Offset(6)).unwrap();
    append(&mut log, Batch::at(0).records(2), 9);
    log.advance_log_start(Offset(8)).unwrap();
    assert!(log.reader().read(Offset(8), 100, ALL, true).unwrap().bytes.is_empty());
    drop(log);
    assert_eq!(open(&folder, small).log_start(), Offset(8));
}

#[test]
fn a_log_start_that_falls_with_a_truncation_is_remembered() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    append(&mut log, Batch::at(0), 0);
    append(&mut log, Batch::at(0).records(3), 0);
    log.advance_log_start(Offset(2)).unwrap();
    // The offset lies inside the batch of offsets 1 to 3. All of it is cut off, and the log start falls with it.
    log.truncate_to(Offset(3)).unwrap();
    append(&mut log, Batch::at(0), 1);
    assert_eq!((log.log_start(), log.log_end()), (Offset(1), Offset(2)));
    drop(log);
    let log = open(&folder, config());
    assert_eq!((log.log_start(), log.log_end()), (Offset(1), Offset(2)));
}

#[test]
fn retention_drops_whole_segments_below_the_high_watermark() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { segment_bytes: 200, retention_ms: 1_000, ..config() });
    for i in 0..10 {
        append(&mut log, Batch::at(0).timestamps(i * 100, 0).value(vec![0; 20]), 0);
    }
    let reader = log.reader();
    let per_segment = log.segments[1].base.0;
    assert_eq!(log.apply_retention(1_000, Offset(10)).unwrap(), 0);
    let files = disk::list(log.folder()).unwrap().len();
    let freed = log.apply_retention(1_400, Offset(10)).unwrap();
    // Records of 0 to 399 ms are too old.
    assert_eq!(log.log_start().0, 4 / per_segment * per_segment);
    assert!(freed > 0 && reader.range().0 == log.log_start());
    folder.context().remover.wait();
    assert!(disk::list(log.folder()).unwrap().len() < files);
    assert_eq!(log.apply_retention(5_000, log.log_start()).unwrap(), 0, "not above the high watermark");
    assert!(log.apply_retention(5_000, Offset(10)).unwrap() > 0);
    assert_eq!(
        (log.log_start(), log.log_end(), log.size_bytes()),
        (Offset(10), Offset(10), 0),
        "the active one rolled"
    );
    drop(log);
    let mut log = open(&folder, config());
    assert_eq!((log.log_start(), log.log_end()), (Offset(10), Offset(10)), "an empty segment keeps the end");
    append(&mut log, Batch::at(0), 0);
    assert_eq!(batches_in(&reader_bytes(&log)).len(), 1);
}

#[test]
fn retention_frees_a_large_active_segment_whose_records_are_all_deleted() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { delete: false, ..config() });
    let purge = |log: &mut PartitionLog, start: i64| {
        log.advance_log_start(Offset(start)).unwrap();
        log.apply_retention(0, ALL).unwrap()
    };
    append(&mut log, Batch::at(0), 0);
    assert_eq!(purge(&mut log, 1), 0, "a small one stays");
    append(&mut log, Batch::at(0).producer(7, 0, 0).records(2).value(vec![0; 1 << 19]), 0);
    assert_eq!(purge(&mut log, 2), 0, "a record is left");
    assert!(purge(&mut log, 3) > 1 << 20);
    assert_eq!((log.size_bytes(), log.producers.len()), (0, 1));
    drop(log);
    let log = open(&folder, config());
    assert_eq!((log.log_start(), log.log_end()), (Offset(3), Offset(3)));
}

fn reader_bytes(log: &PartitionLog) -> Vec<u8> {
    log.reader().read(log.log_start(), 1 << 20, ALL, true).unwrap().bytes.to_vec()
}

#[test]
fn segments_roll_by_time() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { segment_ms: 1_000, ..config() });
    let batch = valid(Batch::at(0).bytes());
    log.append_as_leader(&batch, LeaderEpoch(0), 10_000).unwrap();
    log.append_as_leader(&batch, LeaderEpoch(0), 11_000).unwrap();
    assert_eq!(log.segments.len(), 1);
    log.append_as_leader(&batch, LeaderEpoch(0), 11_001).unwrap();
    assert_eq!(log.segments.len(), 2);
    log.apply_retention(12_001, Offset(0)).unwrap();
    assert_eq!(log.segments.len(), 2);
    log.apply_retention(12_002, Offset(0)).unwrap();
    assert_eq!(log.segments.len(), 3, "a quiet segment rolls too");
    log.apply_retention(99_999, Offset(0)).unwrap();
    assert_eq!(log.segments.len(), 3, "an empty one does not");
}

#[test]
fn a_flipped_bit_in_a_time_index_changes_neither_retention_nor_a_search() {
    let (data, folder) = new_folder(false);
    let config = || LogConfig { segment_bytes: 300, index_interval_bytes: 1, retention_ms: 1_000, ..config() };
    let mut log = open(&folder, config());
    (0..5).for_each(|i| append(&mut log, Batch::at(0).timestamps(5_000 + i * 100, 0).value(vec![0; 20]), 0));
    let (path, sealed) = (log.folder().join("00000000000000000000.timeindex"), log.segments[1].base);
    log.close().unwrap();
    drop((log, folder));
    let rows = disk::read_file(&path).unwrap().unwrap();
    assert_eq!((rows.len(), sealed), (24, Offset(3)), "two rows for the sealed segment");
    for bit in 0..8 * rows.len() {
        let mut flipped = rows.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        disk::write_atomic_unsynced(&path, &flipped).unwrap();
        let folder = LogFolder::open(data.path(), true).unwrap();
        let log = open(&folder, config());
        let start_at = |now_ms| log.log_start_after_retention(now_ms, ALL).unwrap().map(|start| start.offset());
        assert_eq!((start_at(6_200), start_at(6_201)), (None, Some(sealed)), "bit {bit}");
        for (offset, ms) in (0..5).map(|i| (Offset(i), 5_000 + i * 100)) {
            assert_eq!(log.reader().offset_for_time(ms, ALL).unwrap(), Some((offset, ms)), "bit {bit}");
        }
    }
}

#[test]
fn a_damaged_batch_does_not_make_retention_believe_a_damaged_time_index() {
    let (data, folder) = new_folder(false);
    let config = || LogConfig { segment_bytes: 300, retention_ms: 1_000, ..config() };
    let mut log = open(&folder, config());
    (0..5).for_each(|i| append(&mut log, Batch::at(0).timestamps(5_000 + i * 100, 0).value(vec![0; 20]), 0));
    let path = log.folder().join("00000000000000000000");
    log.close().unwrap();
    drop((log, folder));
    for (extension, position) in [("timeindex", 6), ("log", 80)] {
        let mut bytes = disk::read_file(&path.with_extension(extension)).unwrap().unwrap();
        bytes[position] ^= 0x10;
        disk::write_atomic_unsynced(&path.with_extension(extension), &bytes).unwrap();
    }
    let log = open(&LogFolder::open(data.path(), true).unwrap(), config());
    assert!(log.log_start_after_retention(6_200, ALL).unwrap().is_none());
}
