//! Compaction of a whole log: what is left, what must stay, and what a crash leaves behind.

use crate::config::LogConfig;
use crate::damage::Damage;
use crate::disk::folder::LogFolder;
use crate::partition::compaction::error::CompactionError;
use crate::partition::compaction::state::CompactionState;
use crate::partition::log::PartitionLog;
use crate::partition::scrub::ScrubCursor;
use crate::testing::{KeyedRecord, batches_in, compact, config, flush, keyed, new_folder, open, records_of, valid};
use highwater_ids::*;
use highwater_platform::disk::faults::{Fault, arm, end_after};
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::disk::{self, File};
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const ALL: Offset = Offset(i64::MAX);
const KEYS: usize = 1_000;
const DAY_MS: i64 = 86_400_000;

fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, segment_bytes: 700, index_interval_bytes: 120, ..config() }
}

/// Appends one batch, and returns its first offset.
fn append(log: &mut PartitionLog, records: &[(&str, Option<&str>)]) -> i64 {
    let epoch = log.latest_epoch().map_or(LeaderEpoch(0), |(epoch, _)| epoch);
    log.append_as_leader(&keyed(BatchBuilder::new(), records), epoch, 0).unwrap().base_offset.0
}

/// Writes each of ten keys again and again, in small segments, and closes the last one.
fn write(log: &mut PartitionLog) {
    for i in 0..60 {
        let (value, other) = (format!("value {i}"), format!("{}", i * i % 10));
        append(log, &[(&format!("{}", i % 10), Some(&value)), (&other, Some(&value))]);
    }
    log.roll().unwrap();
    flush(log);
    assert!(log.segments.len() > 5);
}

/// The newest record of each key, in the order of their offsets.
fn newest_of(records: &[KeyedRecord]) -> Vec<KeyedRecord> {
    let is_newest = |at: &usize| !records[at + 1..].iter().any(|later| later.1 == records[*at].1);
    (0..records.len()).filter(is_newest).map(|at| records[at].clone()).collect()
}

/// Searches the whole log for damage, in small steps.
fn damage_in(log: &PartitionLog) -> Option<Damage> {
    let mut cursor = ScrubCursor::default();
    loop {
        let progress = log.reader().check(cursor, ALL, 300).unwrap();
        match progress.next {
            Some(next) => cursor = next,
            None => return progress.damage,
        }
    }
}

#[test]
fn the_newest_record_of_each_key_is_left_and_small_segments_grow_together() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let (before, segments, bytes) = (records_of(&log), log.segments.len(), log.size_bytes());
    let compactable = log.compactable(log.log_end()).unwrap();
    let dirtiness = compactable.dirtiness(0).unwrap();
    assert_eq!((dirtiness.ratio(), dirtiness.is_due(&compacted())), (1.0, true));

    assert!(compact(&mut log, 0, KEYS).unwrap().unwrap() > 0);
    let after = records_of(&log);
    assert_eq!(after, newest_of(&before));
    assert!(log.size_bytes() < bytes / 2);
    assert_eq!(log.size_bytes(), log.segments.iter().map(|segment| segment.size()).sum::<u64>());
    assert_eq!(damage_in(&log), None);
    let dirtiness = log.compactable(log.log_end()).unwrap().dirtiness(0).unwrap();
    assert_eq!((dirtiness.ratio(), dirtiness.is_due(&compacted())), (0.0, false));
    assert_eq!(compact(&mut log, 0, KEYS).unwrap(), None, "nothing is dirty");

    // The next pass removes the records that it replaces from the clean part.
    let new = append(&mut log, &[("3", Some("new"))]);
    log.roll().unwrap();
    flush(&mut log);
    compact(&mut log, 0, KEYS).unwrap();
    let mut expected: Vec<_> = after.into_iter().filter(|record| record.1 != "3").collect();
    expected.push((new, "3".into(), Some("new".into())));
    assert_eq!(records_of(&log), expected);
    assert!(log.segments.len() < segments / 2, "the small segments of the first pass have grown together");
    folder.context().remover.wait();
    let names: Vec<_> = disk::list(log.folder()).unwrap().into_iter().map(|entry| entry.name).collect();
    assert_eq!(names.iter().filter(|name| name.ends_with(".log")).count(), log.segments.len());
    assert!(!names.iter().any(|name| name.ends_with(".tmp") || name.starts_with("compaction-swap")), "{names:?}");
    for clean in [true, false] {
        if clean {
            log.close().unwrap();
        }
        drop(log);
        log = open(&folder, compacted());
        assert_eq!(records_of(&log), expected);
        assert_eq!(damage_in(&log), None);
    }
}

#[test]
fn only_closed_durable_and_committed_segments_are_compacted() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    assert!(log.compactable(ALL).is_none(), "the only segment is the active one");
    write(&mut log);
    append(&mut log, &[("0", Some("not closed"))]);
    let dirty = |log: &PartitionLog, high_watermark| {
        log.compactable(high_watermark).map_or(0, |part| part.dirtiness(0).unwrap().dirty_bytes)
    };
    let first = |log: &PartitionLog, count: usize| log.segments[..count].iter().map(|s| s.size()).sum::<u64>();
    assert_eq!(dirty(&log, ALL), first(&log, log.segments.len() - 1));
    assert_eq!(dirty(&log, log.segments[2].base), first(&log, 2));
    assert_eq!(dirty(&log, log.segments[2].base + 1), first(&log, 2));
    log.roll().unwrap();
    assert_eq!(dirty(&log, ALL), first(&log, log.segments.len() - 2), "the last closed segment is not durable yet");
    log.set_config(config());
    assert_eq!(dirty(&log, ALL), 0, "the policy is delete");
    log.set_config(LogConfig { min_compaction_lag_ms: 10_000, ..compacted() });
    assert_eq!(compact(&mut log, 10_999, KEYS).unwrap(), None, "the records are too young");
    assert!(compact(&mut log, 11_000, KEYS).unwrap().is_some());
    log.set_config(LogConfig { max_compaction_lag_ms: 10_000, min_cleanable_dirty_ratio: 1.0, ..compacted() });
    flush(&mut log);
    let is_due = |now_ms| log.compactable(ALL).unwrap().dirtiness(now_ms).unwrap().is_due(log.config());
    assert!(!is_due(11_000) && is_due(11_001));
}

#[test]
fn a_tombstone_deletes_its_key_and_goes_after_its_time() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    append(&mut log, &[("a", Some("1")), ("b", Some("1"))]);
    log.roll().unwrap();
    append(&mut log, &[("a", None)]);
    let pass = |log: &mut PartitionLog, now_ms| {
        append(log, &[("b", Some("2"))]);
        log.roll().unwrap();
        flush(log);
        compact(log, now_ms, KEYS).unwrap();
        records_of(log).into_iter().filter(|record| record.1 == "a").collect::<Vec<_>>()
    };
    let tombstone: KeyedRecord = (2, "a".into(), None);
    assert_eq!(pass(&mut log, DAY_MS), std::slice::from_ref(&tombstone));
    assert_eq!(pass(&mut log, 2 * DAY_MS - 1), [tombstone], "consumers have a day to read it");
    assert_eq!(pass(&mut log, 2 * DAY_MS), []);
}

#[test]
fn a_quiet_log_gets_one_more_pass_for_its_tombstones_even_after_a_restart() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    append(&mut log, &[("a", Some("1")), ("b", Some("1")), ("a", None)]);
    log.roll().unwrap();
    flush(&mut log);
    compact(&mut log, 0, KEYS).unwrap();
    drop(log);
    let mut log = open(&folder, compacted());
    assert_eq!(compact(&mut log, DAY_MS - 1, KEYS).unwrap(), None);
    assert!(!log.compactable(ALL).unwrap().has_expired_tombstones(DAY_MS, Offset(2)).unwrap(), "a replica lags");
    assert_eq!(compact(&mut log, DAY_MS, KEYS).unwrap(), Some(1));
    assert_eq!(records_of(&log), [(1, "b".into(), Some("1".into()))]);
    assert_eq!(compact(&mut log, 9 * DAY_MS, KEYS).unwrap(), None, "then it is idle");
}

#[test]
fn more_keys_than_fit_take_several_passes() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let expected = newest_of(&records_of(&log));
    let mut passes = 0;
    while compact(&mut log, 0, 4).unwrap().is_some() {
        assert_eq!(newest_of(&records_of(&log)), expected, "after pass {passes}");
        assert_eq!(damage_in(&log), None);
        passes += 1;
        assert!(passes < 200, "each pass moves on");
    }
    assert!(passes > 2);
}

#[test]
fn a_batch_that_tells_a_producers_sequence_stays_without_records() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, compacted());
    let sent =
        |sequence| keyed(BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(0), sequence), &[("a", Some("1"))]);
    for sequence in 0..3 {
        log.append_as_leader(&sent(sequence), LeaderEpoch(0), 0).unwrap();
    }
    write(&mut log);
    append(&mut log, &[("a", Some("2"))]);
    log.roll().unwrap();
    flush(&mut log);
    compact(&mut log, 0, KEYS).unwrap();
    assert_eq!(records_of(&log).iter().filter(|record| record.1 == "a").count(), 1);
    // Without snapshots the sequence is read from the batches.
    let snapshots: Vec<_> = log.snapshots.paths(..).collect();
    drop(log);
    snapshots.iter().for_each(|path| disk::remove_file(path).unwrap());
    let mut log = open(&folder, compacted());
    assert!(log.append_as_leader(&sent(2), LeaderEpoch(0), 0).unwrap().duplicate);
    assert!(!log.append_as_leader(&sent(3), LeaderEpoch(0), 0).unwrap().duplicate);
}

#[test]
fn readers_that_hold_old_segments_go_on_reading_them() {
    let data = tempfile::tempdir().unwrap();
    // Only one file may be open, so all others are closed when the swap comes.
    let folder = LogFolder::open_with(data.path(), true, 1, FreeSpace::of(data.path())).unwrap();
    let mut log = open(&folder, compacted());
    write(&mut log);
    let view = log.published.view();
    let read = |index: usize| {
        let segment = &view.segments[index];
        let file = segment.log.get().unwrap();
        assert_eq!(segment.locate(segment.base + 1).unwrap().unwrap().header.base_offset, segment.base);
        file.read_vec_at(segment.size() as usize, 0).unwrap()
    };
    let closed = view.segments.len() - 1;
    let before: Vec<_> = (0..closed).map(read).collect();
    compact(&mut log, 0, KEYS).unwrap();
    folder.context().remover.wait();
    assert!((0..closed).any(|index| log.segments[index].id != view.segments[index].id));
    assert_eq!((0..closed).map(read).collect::<Vec<_>>(), before);
}

#[test]
fn new_segments_keep_to_their_limit_in_any_codec() {
    for codec in Compression::ALL {
        let (_data, folder) = new_folder(true);
        let mut log = open(&folder, LogConfig { segment_bytes: 1 << 20, ..compacted() });
        let value = "x".repeat(100);
        for i in 0..100 {
            let names = [i, i + 1, 1_000].map(|key| key.to_string());
            let records = [0, 1, 2].map(|at| (names[at].as_str(), Some(value.as_str())));
            let batch = keyed(BatchBuilder::new().compression(codec), &records);
            log.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
        }
        log.roll().unwrap();
        flush(&mut log);
        let expected = newest_of(&records_of(&log));
        log.set_config(LogConfig { segment_bytes: 2_000, ..compacted() });
        assert_eq!((log.segments.len(), compact(&mut log, 0, KEYS).unwrap()), (2, Some(1)));
        assert!(log.segments.len() > 3 && log.segments.iter().all(|segment| segment.size() <= 2_000), "{codec}");
        assert_eq!(records_of(&log), expected, "{codec}");
        assert_eq!(damage_in(&log), None);
        drop(log);
        assert_eq!(records_of(&open(&folder, compacted())), expected, "{codec}: after a crash");
    }
}

#[test]
fn compaction_stops_at_damage_and_reports_it_as_the_scrub_does() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let segment = log.segments[2].clone();
    let batch = segment.locate(segment.base + 2).unwrap().unwrap();
    let file = File::open(&segment.log.path()).unwrap();
    let byte = file.read_vec_at(1, batch.position + 80).unwrap()[0];
    file.write_at(&[byte ^ 1], batch.position + 80).unwrap();
    let damage = damage_in(&log).unwrap();
    assert_eq!(damage.from, batch.header.base_offset);
    match compact(&mut log, 0, KEYS) {
        Err(CompactionError::Damaged(found)) => assert_eq!(found, damage),
        other => panic!("{other:?}"),
    }
    log.note_damage(damage);
    assert!(log.compactable(ALL).is_none(), "the log is repaired first");
    file.write_at(&[byte], batch.position + 80).unwrap();
    log.forget_damage();
    assert!(compact(&mut log, 0, KEYS).unwrap().is_some());
}

#[test]
fn a_segment_that_lost_its_end_or_its_file_does_not_become_a_gap() {
    for kept_offsets in [None, Some(0), Some(2)] {
        let (_data, folder) = new_folder(true);
        let mut log = open(&folder, compacted());
        write(&mut log);
        let (from, to) = (log.segments[2].base + kept_offsets.unwrap_or(0), log.segments[3].base);
        let (path, position) = (log.segments[2].log.path(), log.segments[2].locate(from).unwrap().unwrap().position);
        log.close().unwrap();
        drop(log);
        match kept_offsets {
            None => disk::remove_file(&path).unwrap(),
            Some(_) => File::open(&path).unwrap().set_len(position).unwrap(),
        }
        let mut log = open(&folder, compacted());
        assert!(log.reader().read(from, 500, ALL, true).is_err(), "{kept_offsets:?}: no reader skips the loss");
        assert_eq!(damage_in(&log).map(|damage| (damage.from, damage.to)), Some((from, to)), "{kept_offsets:?}");
        let outcome = compact(&mut log, 0, KEYS);
        assert!(matches!(outcome, Err(CompactionError::Damaged(_))), "{kept_offsets:?}: {outcome:?}");
    }
}

#[test]
fn appends_go_on_during_a_pass() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let mut pace = |_| true;
    let mut pass = log.compactable(ALL).unwrap().begin_pass(0, 1 << 20, ALL, &mut pace).unwrap().unwrap();
    while let Some(rewritten) = pass.rewrite_next(&mut pace).unwrap() {
        append(&mut log, &[("0", Some("new"))]);
        log.roll().unwrap();
        let expected = newest_of(&records_of(&log));
        assert!(log.swap_compacted(rewritten).unwrap());
        assert_eq!(newest_of(&records_of(&log)), expected);
    }
    flush(&mut log);
    let expected = newest_of(&records_of(&log));
    compact(&mut log, 0, KEYS).unwrap();
    assert_eq!(records_of(&log), expected);
}

#[test]
fn retention_may_remove_segments_during_a_pass() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let mut pace = |_| true;
    let mut pass = log.compactable(ALL).unwrap().begin_pass(0, 1 << 20, ALL, &mut pace).unwrap().unwrap();
    log.advance_log_start(log.segments[3].base).unwrap();
    let expected = newest_of(&records_of(&log));
    while let Some(rewritten) = pass.rewrite_next(&mut pace).unwrap() {
        assert!(log.swap_compacted(rewritten).unwrap());
    }
    assert_eq!(records_of(&log), expected);
}

#[test]
fn a_pass_ends_when_it_is_told_to_or_the_log_is_closed() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let before = records_of(&log);
    let begun = log.compactable(ALL).unwrap().begin_pass(0, 1 << 20, ALL, &mut |_| false);
    assert!(matches!(begun, Err(CompactionError::Stopped)));
    let mut pass = log.compactable(ALL).unwrap().begin_pass(0, 1 << 20, ALL, &mut |_| true).unwrap().unwrap();
    drop(log);
    assert!(pass.rewrite_next(&mut |_| true).is_err());
    assert_eq!(records_of(&open(&folder, compacted())), before);
}

#[test]
fn a_swap_is_refused_when_the_log_has_changed() {
    type Change = fn(&mut PartitionLog);
    let changes: [(&str, Change); 3] = [
        ("a truncation", |log| log.truncate_to(Offset(log.log_end().0 - 1)).unwrap()),
        ("a new log start", |log| log.advance_log_start(log.segments[3].base).unwrap()),
        ("a restart", |log| log.restart_at(Offset(500)).unwrap()),
    ];
    for (what, change) in changes {
        let (_data, folder) = new_folder(true);
        let mut log = open(&folder, compacted());
        write(&mut log);
        append(&mut log, &[("0", Some("1"))]);
        let mut pace = |_| true;
        let mut pass = log.compactable(ALL).unwrap().begin_pass(0, 1 << 20, ALL, &mut pace).unwrap().unwrap();
        let rewritten = pass.rewrite_next(&mut pace).unwrap().unwrap();
        change(&mut log);
        let after = records_of(&log);
        assert!(!log.swap_compacted(rewritten).unwrap(), "{what}");
        assert!(matches!(pass.rewrite_next(&mut pace), Err(CompactionError::Outdated)), "{what}");
        folder.context().remover.wait();
        assert!(!disk::list(log.folder()).unwrap().iter().any(|entry| entry.name.ends_with(".tmp")), "{what}");
        assert_eq!(records_of(&log), after, "{what}");
        drop((log, pass));
        assert_eq!(records_of(&open(&folder, compacted())), after, "{what}: after a crash");
    }
}

#[test]
fn a_full_disk_ends_a_pass_and_nothing_else() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, compacted());
    write(&mut log);
    let before = records_of(&log);
    let full = arm(log.folder(), Fault::full_after(300));
    assert!(matches!(compact(&mut log, 0, KEYS), Err(CompactionError::Disk(error)) if disk::is_full(&error)));
    drop(full);
    assert!(!folder.is_offline());
    assert_eq!(newest_of(&records_of(&log)), newest_of(&before), "some segments may have been swapped before");
    assert!(compact(&mut log, 0, KEYS).unwrap().is_some());
    assert_eq!(records_of(&log), newest_of(&before));
}

/// The process ends at each change of a file in turn. The next opening finds the old segments or the new ones.
#[test]
fn a_crash_at_any_moment_leaves_old_segments_or_new_ones() {
    // Three segments become one, and then one becomes several.
    for (rolls, segment_bytes) in [(true, 10_000), (false, 250)] {
        let config = LogConfig { segment_bytes, ..compacted() };
        for changes in 0.. {
            let (data, folder) = new_folder(false);
            let mut log = open(&folder, LogConfig { segment_bytes: 10_000, ..compacted() });
            for i in 0..9 {
                append(&mut log, &[("a", Some("1")), (&i.to_string(), Some("1")), ("b", None)]);
                if rolls && i % 3 == 2 {
                    log.roll().unwrap();
                }
            }
            if !rolls {
                log.roll().unwrap();
            }
            append(&mut log, &[("active", Some("1"))]);
            flush(&mut log);
            log.set_config(config.clone());
            let before = records_of(&log);
            let end = end_after(log.folder(), changes);
            let is_finished = compact(&mut log, 0, KEYS).is_ok();
            // The process ends here: nothing is tidied up.
            drop((log, folder));
            drop(end);
            for opening in ["first", "second"] {
                let says = format!("after {changes} changes, {opening} opening, limit {segment_bytes}");
                let folder = LogFolder::open(data.path(), false).unwrap();
                let mut log = open(&folder, config.clone());
                let after = records_of(&log);
                assert_eq!(newest_of(&after), newest_of(&before), "{says}");
                assert!(after.iter().all(|record| before.contains(record)), "{says}");
                assert_eq!(damage_in(&log), None, "{says}");
                let names: Vec<_> = disk::list(log.folder()).unwrap().into_iter().map(|entry| entry.name).collect();
                let left = names.iter().find(|name| name.ends_with(".tmp") || name.starts_with("compaction-swap"));
                assert_eq!(left, None, "{says}");
                compact(&mut log, 0, KEYS).unwrap();
                assert_eq!(records_of(&log), newest_of(&before), "{says}");
            }
            if is_finished {
                assert!(changes > 20, "the pass changes many files");
                break;
            }
        }
    }
}

#[test]
fn a_log_that_was_never_compacted_has_the_same_files_as_before() {
    let (_data, folder) = new_folder(true);
    let mut log = open(&folder, config());
    append(&mut log, &[("a", Some("1"))]);
    log.roll().unwrap();
    append(&mut log, &[("a", Some("1"))]);
    log.truncate_to(Offset(1)).unwrap();
    log.close().unwrap();
    assert!(!disk::list(log.folder()).unwrap().iter().any(|entry| entry.name.starts_with("compaction")));
    let bytes = log.reader().read(Offset(0), 1 << 20, ALL, true).unwrap().bytes;
    assert_eq!(batches_in(&bytes).len(), 1);
}

#[test]
fn a_pass_goes_on_behind_a_segment_for_which_the_disk_has_no_room() {
    let data = tempfile::tempdir().unwrap();
    let free = Arc::new(AtomicU64::new(1 << 30));
    let measured = free.clone();
    let space = FreeSpace::measured_by(move || Ok(measured.load(Ordering::Relaxed)));
    let folder = LogFolder::open_sharing(data.path(), true, space).unwrap();
    let mut log = open(&folder, LogConfig { segment_bytes: 1 << 20, ..compacted() });
    let value = "x".repeat(1_000);
    (0..100).for_each(|key| _ = append(&mut log, &[(&key.to_string(), Some(&value))]));
    log.roll().unwrap();
    (0..100).for_each(|_| _ = append(&mut log, &[("again", Some(&value))]));
    append(&mut log, &[("7", None)]);
    log.roll().unwrap();
    flush(&mut log);
    let before = records_of(&log);

    free.store(20_000, Ordering::Relaxed);
    for now_ms in [0, 2 * DAY_MS] {
        let outcome = compact(&mut log, now_ms, KEYS);
        assert!(matches!(outcome, Err(CompactionError::NoRoom)), "{outcome:?}");
        let expected = [&before[..100], &before[199..]].concat();
        assert_eq!(records_of(&log), expected, "the second segment shrinks, but keeps its tombstone");
        assert_eq!(log.compaction().clean_end, Offset::ZERO);
    }
    free.store(1 << 30, Ordering::Relaxed);
    compact(&mut log, 4 * DAY_MS, KEYS).unwrap();
    assert_eq!(records_of(&log), newest_of(&before), "the tombstone's time begins when its value goes");
}

#[test]
fn old_keys_expire_although_each_pass_brings_new_ones() {
    const HOUR_MS: i64 = DAY_MS / 24;
    let (_data, folder) = new_folder(true);
    let config = LogConfig { delete: true, retention_ms: DAY_MS, segment_bytes: 1 << 20, ..compacted() };
    let mut log = open(&folder, config);
    for hour in 0..48 {
        let (now_ms, mut batch) = (hour * HOUR_MS, BatchBuilder::new());
        batch.append(now_ms, Some(hour.to_string().as_bytes()), Some(b"value"), &[("h", None), ("h", Some(b"x"))]);
        log.append_as_leader(&valid(batch.build().unwrap().to_vec()), LeaderEpoch(0), now_ms).unwrap();
        log.roll().unwrap();
        flush(&mut log);
        compact(&mut log, now_ms, KEYS).unwrap();
        log.apply_retention(now_ms, ALL).unwrap();
        let oldest: i64 = records_of(&log)[0].1.parse().unwrap();
        assert!((hour.min(24)..=27).contains(&(hour - oldest)), "in hour {hour} the oldest key is of hour {oldest}");
    }
    assert!(log.segments.len() <= 10, "segments of one period still grow together");
}

#[test]
fn a_large_batch_that_an_older_release_skipped_brings_no_deleted_value_back() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { segment_bytes: 1 << 20, ..compacted() });
    append(&mut log, &[("a", Some("1"))]);
    let value = "v".repeat(65 << 20);
    let large = keyed(BatchBuilder::new().compression(Compression::Zstd), &[("a", None), ("b", Some(&value))]);
    log.append_as_leader(&large, LeaderEpoch(0), 0).unwrap();
    append(&mut log, &[("b", None)]);
    log.roll().unwrap();
    // An old release left these records as they are, and called them clean.
    let skipped = CompactionState { clean_end: log.log_end(), ..CompactionState::default() };
    assert!(log.compaction.raise(log.generation(), skipped).unwrap());
    append(&mut log, &[("c", Some("1"))]);
    log.roll().unwrap();
    flush(&mut log);

    compact(&mut log, 0, 100).unwrap();
    assert_eq!(log.compaction().clean_end, Offset(1));
    assert!(log.compactable(log.log_end()).unwrap().dirtiness(0).unwrap().is_overdue);
    compact(&mut log, 0, 100).unwrap();
    compact(&mut log, i64::MAX, 100).unwrap();
    assert_eq!(records_of(&log), [(4, "c".to_string(), Some("1".to_string()))]);
}
