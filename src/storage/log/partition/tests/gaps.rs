//! A log with gaps, as compaction leaves them: followers copy it, recoveries keep it, and searches find their way.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::error::AppendError;
use crate::partition::log::PartitionLog;
use crate::partition::patch::PatchOutcome;
use crate::partition::scrub::ScrubCursor;
use crate::partition::transactions::types::AbortedTransaction;
use crate::testing::{Batch, KeyedRecord, compact, config, flush, keyed, new_folder, open, records_of, valid};
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::builder::BatchBuilder;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use highwater_wire::compaction::LeaderCompaction;
use proptest::prelude::*;

const ALL: Offset = Offset(i64::MAX);

fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, segment_bytes: 700, index_interval_bytes: 120, ..config() }
}

/// Writes sixty batches in six epochs. Each epoch writes its own key and one that all share. Then compacts the log.
fn leader(folder: &LogFolder) -> PartitionLog {
    let mut log = open(folder, compacted());
    for i in 0..60 {
        let (epoch, key) = (LeaderEpoch(i / 10), (i / 10).to_string());
        let batch = keyed(BatchBuilder::new(), &[("shared", Some("1")), (&key, Some("1"))]);
        log.append_as_leader(&batch, epoch, 0).unwrap();
    }
    log.roll().unwrap();
    flush(&mut log);
    compact(&mut log, 0, 1_000).unwrap();
    assert_eq!(records_of(&log).len(), 7);
    log
}

fn gaps_below(gaps_end: Offset) -> LeaderCompaction {
    LeaderCompaction { gaps_end, ..LeaderCompaction::default() }
}

/// Fetches once, as `replica` does.
fn fetch(follower: &mut PartitionLog, leader: &PartitionLog, max_bytes: usize) -> Result<(), AppendError> {
    let chunk = leader.reader().read(follower.log_end(), max_bytes, ALL, true).unwrap();
    let batches = ValidBatches::from_leader(chunk.bytes).unwrap();
    follower.expect_compacted(&batches, &gaps_below(chunk.gaps_end)).unwrap();
    follower.append_as_follower(&batches, 0).map(drop)
}

#[test]
fn a_consumer_gets_records_and_no_empty_batches_from_every_offset() {
    let (_data, folder) = new_folder(false);
    let log = leader(&folder);
    let records = records_of(&log);
    for (from, max_bytes) in (0..log.log_end().0).flat_map(|from| [(from, 1), (from, 1 << 20)]) {
        let chunk = log.reader().read_for_consumer(disk::Reach::Disk, Offset(from), max_bytes, ALL, true).unwrap();
        let batches = ValidBatches::from_leader(chunk.bytes).unwrap();
        assert!(batches.headers().all(|header| header.record_count > 0), "from {from}");
        let (next, ..) = records.iter().find(|(offset, ..)| *offset >= from).unwrap();
        assert!(batches.batches[0].header.base_offset <= Offset(*next), "from {from}");
    }
}

#[test]
fn a_follower_copies_a_compacted_log_and_keeps_it_over_crashes() {
    let data = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let folders = [0, 1].map(|i| LogFolder::open(data[i].path(), false).unwrap());
    let leader = leader(&folders[0]);
    let mut follower = open(&folders[1], compacted());
    while follower.log_end() < leader.log_end() {
        fetch(&mut follower, &leader, 200).unwrap();
        // Each fetch is followed by a crash.
        drop(follower);
        follower = open(&folders[1], compacted());
    }
    let check = |log: &PartitionLog| {
        assert_eq!((log.log_end(), records_of(log)), (leader.log_end(), records_of(&leader)));
        assert_eq!(log.epochs, leader.epochs, "each epoch begins where it began");
        assert_eq!(log.damage(), None);
    };
    check(&follower);
    flush(&mut follower);
    // Without a checkpoint, all batches are checked.
    let checkpoint = follower.folder().join("checkpoint");
    drop(follower);
    disk::remove_file(&checkpoint).unwrap();
    let mut follower = open(&folders[1], compacted());
    check(&follower);
    follower.roll().unwrap();
    flush(&mut follower);
    compact(&mut follower, 0, 1_000).unwrap();
    check(&follower);
}

#[test]
fn a_gap_is_refused_unless_the_leader_was_compacted_there() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    let batch = |base| valid(Batch::at(base).records(2).bytes());
    let refused = |log: &mut PartitionLog, base, gaps_end| {
        log.expect_compacted(&batch(base), &gaps_below(Offset(gaps_end))).unwrap();
        matches!(log.append_as_follower(&batch(base), 0), Err(AppendError::NotContiguous { .. }))
    };
    assert!(refused(&mut log, 10, 0) && refused(&mut log, 10, 9));
    assert!(disk::list(log.folder()).unwrap().is_empty(), "nothing was noted for it");
    assert!(!refused(&mut log, 10, 40));
    assert!(!refused(&mut log, 20, 0), "the log remembers the offset");
    assert!(refused(&mut log, 21, 40) && refused(&mut log, 41, 40));
    drop(log);
    let mut log = open(&folder, config());
    assert_eq!((log.log_start(), log.log_end(), log.damage()), (Offset(0), Offset(22), None));
    assert!(!refused(&mut log, 40, 0) && refused(&mut log, 44, 0));
}

#[test]
fn a_compacted_part_is_never_cut() {
    let (_data, folder) = new_folder(false);
    for (to, expected) in [(125, 125), (121, 120), (120, 120), (119, 0), (50, 0)] {
        let mut log = leader(&folder);
        assert_eq!(log.log_end(), Offset(120));
        let batch = keyed(BatchBuilder::new(), &[("new", Some("1")), ("new", Some("2"))]);
        for _ in 0..3 {
            log.append_as_leader(&batch, LeaderEpoch(9), 0).unwrap();
        }
        let kept: Vec<KeyedRecord> =
            records_of(&log).into_iter().filter(|record| record.0 < expected.min(to / 2 * 2)).collect();
        log.truncate_to(Offset(to)).unwrap();
        assert_eq!((log.log_end(), records_of(&log)), (Offset(expected / 2 * 2), kept.clone()), "cut at {to}");
        drop(log);
        let mut log = open(&folder, compacted());
        assert_eq!((log.log_end(), records_of(&log)), (Offset(expected / 2 * 2), kept), "cut at {to}, after a crash");
        log.restart_at(Offset(0)).unwrap();
        assert!(!disk::exists(&log.folder().join("compaction")), "an empty log was never compacted");
    }
}

#[test]
fn a_leader_that_had_copied_a_part_only_can_truncate_its_own_records() {
    let data = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let folders = [0, 1].map(|i| LogFolder::open(data[i].path(), false).unwrap());
    let leader = leader(&folders[0]);
    let mut follower = open(&folders[1], compacted());
    while follower.log_end() < Offset(60) {
        fetch(&mut follower, &leader, 200).unwrap();
    }
    let end = follower.log_end();
    assert!(end < leader.log_end());
    follower.begin_epoch(LeaderEpoch(9)).unwrap();
    for _ in 0..2 {
        follower.append_as_leader(&keyed(BatchBuilder::new(), &[("new", None)]), LeaderEpoch(9), 0).unwrap();
    }
    drop(follower);
    let mut follower = open(&folders[1], compacted());
    follower.truncate_to(end + 1).unwrap();
    assert_eq!(follower.log_end(), end + 1, "the log does not begin anew");
}

#[test]
fn damage_in_a_compacted_part_is_filled_by_the_same_batch_only() {
    let (_data, folder) = new_folder(false);
    let mut log = leader(&folder);
    let record = &records_of(&log)[2];
    let at = log.segments.partition_point(|segment| segment.base <= Offset(record.0)) - 1;
    let place = log.segments[at].locate(Offset(record.0)).unwrap().unwrap();
    let good = log.reader().read(Offset(record.0), 1, ALL, true).unwrap().bytes;
    let before = records_of(&log);
    let file = File::open(&log.segments[at].log.path()).unwrap();
    let damage = |log: &mut PartitionLog| {
        let byte = file.read_vec_at(1, place.position + 70).unwrap()[0];
        file.write_at(&[byte ^ 1], place.position + 70).unwrap();
        let mut cursor = ScrubCursor::default();
        while log.damage().is_none() {
            let progress = log.reader().check(cursor, ALL, 1 << 20).unwrap();
            progress.damage.into_iter().for_each(|damage| log.note_damage(damage));
            cursor = progress.next.unwrap_or_default();
        }
    };
    damage(&mut log);
    log.patch_damage(&ValidBatches::from_leader(good).unwrap()).unwrap();
    assert_eq!((log.damage(), records_of(&log)), (None, before));
    flush(&mut log);
    damage(&mut log);
    // Another replica may still have records that this one has removed. A tombstone behind them may be gone, too.
    let base = place.header.base_offset;
    let more = keyed(BatchBuilder::new().base_offset(base).leader_epoch(place.header.leader_epoch), &[("x", None); 2]);
    assert!(matches!(log.patch_damage(&more).unwrap(), PatchOutcome::DoesNotFit(_)));
    assert_eq!((log.cut_damage().unwrap(), log.log_end()), (Offset(0), Offset(0)), "the copy begins anew");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(30) })]
    #[test]
    fn searches_by_time_find_the_records_that_are_left(
        batches in proptest::collection::vec((proptest::collection::vec(0u8..12, 1..4), 0i64..2000), 1..60),
        append_time in any::<bool>(),
        upper in 0i64..150,
        now_ms in 0i64..5_000,
    ) {
        let (_data, folder) = new_folder(true);
        let config = LogConfig { log_append_time: append_time, delete_retention_ms: 1_000, ..compacted() };
        let mut log = open(&folder, config);
        for (keys, first_ms) in &batches {
            let mut builder = BatchBuilder::new();
            for (at, key) in (0..).zip(keys) {
                builder.append(first_ms + at, Some(&[*key]), (key % 3 > 0).then_some(&[1; 20][..]), &[]);
            }
            log.append_as_leader(&valid(builder.build().unwrap().to_vec()), LeaderEpoch(0), *first_ms).unwrap();
        }
        log.roll().unwrap();
        flush(&mut log);
        compact(&mut log, now_ms, 1_000).unwrap();
        // Each record's offset, its timestamp, and the end offset of its batch.
        let mut records = Vec::new();
        let mut from = log.log_start();
        while from < log.log_end() {
            let chunk = log.reader().read(from, 1, ALL, true).unwrap().bytes;
            let batch = Records::open(&chunk, 0).unwrap();
            from = batch.header().end_offset();
            records.extend(batch.iter().map(|record| record.unwrap()).map(|r| (r.offset, r.timestamp_ms, from.0)));
        }
        records.retain(|(.., batch_end)| *batch_end <= upper);
        let reader = log.reader();
        for target in (0..2100).step_by(97) {
            let expected = records.iter().find(|(_, ms, _)| *ms >= target).map(|(offset, ms, _)| (*offset, *ms));
            prop_assert_eq!(reader.offset_for_time(target, Offset(upper)).unwrap(), expected, "target {}", target);
        }
        let newest_ms = records.iter().map(|(_, ms, _)| *ms).max();
        prop_assert_eq!(reader.max_timestamp(Offset(upper)).unwrap().map(|(_, ms)| ms), newest_ms);
        for from in (0..upper).step_by(7) {
            let next = records.iter().find(|(offset, ..)| offset.0 >= from);
            let found = reader.time_at(Offset(from), Offset(upper), |_| Ok(false)).unwrap();
            if let Some((_, ms, _)) = next {
                prop_assert!((ms - 3..=*ms).contains(&found.unwrap()), "from {}: {:?}, not {}", from, found, ms);
            }
        }
    }
}

#[test]
fn a_prefix_keeps_the_start_of_an_epoch_whose_records_were_aborted() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    log.restart_at(Offset(6)).unwrap();
    log.append_as_follower(&valid(Batch::at(6).epoch(5).bytes()), 0).unwrap();
    let aborted = Batch::at(2).epoch(4).records(4).producer(7, 0, 0).transactional();
    let transaction = AbortedTransaction { producer: ProducerId(7), first_offset: Offset(2), marker_offset: Offset(7) };

    let mut writer = log.begin_prefix(Offset(0), Offset(7)).unwrap().unwrap();
    writer.add(&[Batch::at(0).epoch(3).records(2).bytes(), aborted.bytes()].concat(), &[transaction]).unwrap();
    assert!(log.prepend(writer.finish(Offset(0)).unwrap().unwrap()).unwrap());
    let epochs = [1, 2, 5, 6].map(|offset| log.epoch_at(Offset(offset)).unwrap().0);
    assert_eq!(epochs, [3, 4, 4, 5]);
}
