//! Readers see whole batches, at every boundary, while the log changes under them.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::error::ReadError;
use crate::partition::log::PartitionLog;
use crate::partition::reader::{LogReader, Remaining};
use crate::testing::{Batch, batches_in, config, new_folder, open, valid};
use highwater_ids::*;
use highwater_platform::disk::Reach;
use highwater_platform::disk::faults::{Fault, arm};
use highwater_records::batch::{HEADER_BYTES, compute_crc};
use proptest::prelude::*;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

const ALL: Offset = Offset(i64::MAX);

#[test]
fn reads_return_whole_batches_at_every_boundary() {
    let (_data, folder) = new_folder(false);
    // Three batches of three records fill a segment; the rest goes into the next one.
    let size = Batch::at(0).records(3).bytes().len();
    let mut log = open(&folder, LogConfig { segment_bytes: 3 * size as u64, index_interval_bytes: 0, ..config() });
    for _ in 0..5 {
        log.append_as_leader(&valid(Batch::at(0).records(3).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    let reader = log.reader();
    let bases = |from: i64, max: usize, upper: i64, at_least_one| -> Vec<i64> {
        let chunk = reader.read(Offset(from), max, Offset(upper), at_least_one).unwrap();
        batches_in(&chunk.bytes).iter().map(|b| b.header.base_offset.0).collect()
    };
    for from in 0..15 {
        let batch = from / 3 * 3;
        let in_segment = if batch < 9 { 9 } else { 15 };
        assert_eq!(bases(from, 1 << 20, 15, true), (batch..in_segment).step_by(3).collect::<Vec<_>>(), "from {from}");
        assert_eq!(bases(from, 0, 15, true), [batch]);
        assert_eq!(bases(from, size, 15, false), [batch]);
        assert!(bases(from, size - 1, 15, false).is_empty());
        for upper in 0..=15 {
            let end = in_segment.min(upper / 3 * 3);
            assert_eq!(bases(from, 1 << 20, upper, true), (batch..end).step_by(3).collect::<Vec<_>>());
        }
    }
    assert_eq!(bases(0, 2 * size, 15, false), [0, 3]);
    assert_eq!(bases(0, 2 * size + size / 2, 15, false), [0, 3]);
    assert!(bases(15, 100, 15, true).is_empty(), "the end is no error");
    let beyond = reader.read(Offset(16), 100, ALL, true).unwrap_err();
    assert!(matches!(beyond, ReadError::OutOfRange { start: Offset(0), end: Offset(15), .. }));
    log.advance_log_start(Offset(4)).unwrap();
    assert!(matches!(reader.read(Offset(3), 100, ALL, true), Err(ReadError::OutOfRange { start: Offset(4), .. })));
    assert_eq!(bases(4, 0, 15, true), [3], "the batch that holds the log start is read whole");
}

/// A fetch that waits for many bytes must know whether there are more than it was given.
#[test]
fn a_chunk_says_whether_more_batches_follow() {
    let (_data, folder) = new_folder(false);
    let size = Batch::at(0).records(3).bytes().len();
    let mut log = open(&folder, LogConfig { segment_bytes: 3 * size as u64, index_interval_bytes: 0, ..config() });
    for _ in 0..5 {
        log.append_as_leader(&valid(Batch::at(0).records(3).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    let reader = log.reader();
    let all = 1 << 20;
    for reach in [Reach::Disk, Reach::PageCache] {
        let rest = |from: i64, max: usize, upper: i64, at_least_one| {
            let chunk = reader.read_within(reach, Offset(from), max, Offset(upper), at_least_one).unwrap();
            (chunk.bytes.len() / size, chunk.rest)
        };
        assert_eq!(rest(0, all, 15, true), (3, Remaining::NextSegment));
        assert_eq!(rest(9, all, 15, true), (2, Remaining::Nothing));
        assert_eq!(rest(15, all, 15, true), (0, Remaining::Nothing));
        assert_eq!(rest(0, all, 9, true), (3, Remaining::Nothing), "the next segment may not be read yet");
        assert_eq!(rest(0, all, 7, true), (2, Remaining::Nothing));
        assert_eq!(rest(0, 2 * size, 9, true), (2, Remaining::AboveLimit));
        assert_eq!(rest(0, 2 * size, 6, true), (2, Remaining::Nothing));
        assert_eq!(rest(0, 2 * size + HEADER_BYTES, 8, true), (2, Remaining::Nothing));
        assert_eq!(rest(0, 1, 9, false), (0, Remaining::AboveLimit));
    }
}

#[test]
fn a_read_that_may_not_wait_says_that_the_records_are_on_the_disk() {
    let (data, folder) = new_folder(false);
    let config = LogConfig { segment_bytes: 1 << 20, ..config() };
    let id = TopicPartition::new(TopicId(uuid::Uuid::from_u128(1)), 0);
    let mut log = folder.log(id, "t", config.clone()).unwrap();
    let batch = Batch::at(0).value(vec![7; 300_000]).bytes();
    for _ in 0..8 {
        log.append_as_leader(&valid(batch.clone()), LeaderEpoch(0), 0).unwrap();
    }
    let reader = log.reader();
    let read = |reach, max| reader.read_within(reach, Offset(0), max, ALL, true).unwrap();
    assert_eq!(read(Reach::PageCache, 1 << 20).bytes.len(), 3 * batch.len());
    let cold = arm(data.path(), Fault::cold());
    let chunk = read(Reach::PageCache, 1 << 20);
    assert_eq!((chunk.bytes.len(), chunk.rest), (0, Remaining::OnDisk));
    assert_eq!(read(Reach::Disk, 1 << 20).bytes.len(), 3 * batch.len());
    drop(cold);
    log.close().unwrap();
    drop(log);
    let log = folder.log(id, "t", config).unwrap();
    let read = |reach| log.reader().read_within(reach, Offset(0), 1, ALL, true).unwrap();
    assert_eq!(read(Reach::PageCache).rest, Remaining::OnDisk, "opening a file may wait for the disk, too");
    assert_eq!(read(Reach::Disk).bytes.len(), batch.len());
    assert_eq!(read(Reach::PageCache).bytes.len(), batch.len());
}

#[test]
fn a_shared_thread_copies_a_bounded_piece_and_a_larger_batch_whole() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    let batch = |bytes: usize| Batch::at(0).value(vec![7; bytes]).bytes();
    let (small, large) = (batch(900_000), batch(5 << 20));
    for bytes in [&small, &small, &small, &large, &small] {
        log.append_as_leader(&valid(bytes.clone()), LeaderEpoch(0), 0).unwrap();
    }
    let reader = log.reader();
    let read = |from: i64, max| {
        let chunk = reader.read_within(Reach::PageCache, Offset(from), max, ALL, true).unwrap();
        (chunk.bytes.len(), chunk.rest)
    };
    assert_eq!(read(0, 8 << 20), (2 * small.len(), Remaining::AboveLimit), "the rest comes with the next fetch");
    assert_eq!(read(3, 8 << 20), (large.len(), Remaining::AboveLimit));
    assert_eq!(read(4, 8 << 20), (small.len(), Remaining::Nothing));
}

/// Returns a reader of batches with values of these sizes, which only the page cache has.
fn cached_log(folder: &LogFolder, value_kib: &[usize]) -> (PartitionLog, LogReader) {
    let id = TopicPartition::new(TopicId(uuid::Uuid::from_u128(1)), 0);
    let mut log = folder.log(id, "t", config()).unwrap();
    for kib in value_kib {
        log.append_as_leader(&valid(Batch::at(0).value(vec![7; kib << 10]).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    log.close().unwrap();
    drop(log);
    let log = folder.log(id, "t", config()).unwrap();
    let reader = log.reader().checking();
    reader.read(Offset(0), 32 << 20, ALL, true).unwrap();
    (log, reader)
}

#[test]
fn large_batches_give_the_same_chunks_from_the_page_cache_as_from_the_disk() {
    let (_data, folder) = new_folder(false);
    let (_log, reader) = cached_log(&folder, &[300, 200, 1, 500, 130, 700, 140, 2]);
    for (from, upper) in (0..8).flat_map(|from| [2, 5, 8].map(|upper| (from, upper))) {
        for max in [0, 520 << 10, 1 << 20, 2 << 20] {
            let [cached, loaded] = [Reach::PageCache, Reach::Disk].map(|reach| {
                let chunk = reader.read_for_consumer(reach, Offset(from), max, Offset(upper), true).unwrap();
                assert_eq!(chunk.records, batches_in(&chunk.bytes).len() as u64);
                (chunk.bytes.len(), chunk.rest)
            });
            assert_eq!(cached, loaded, "from {from} to {upper}, within {max} bytes");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_large_batch_that_does_not_fit_is_not_read() {
    let bytes_read = || {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse::<usize>().unwrap()
    };
    let (_data, folder) = new_folder(false);
    let (_log, reader) = cached_log(&folder, &[512; 3]);
    for (max, upper) in [(1 << 20, ALL), (2 << 20, Offset(1))] {
        let before = bytes_read();
        let chunk = reader.read_within(Reach::PageCache, Offset(0), max, upper, true).unwrap();
        assert_eq!(batches_in(&chunk.bytes).len(), 1);
        let read = bytes_read() - before;
        assert!((512 << 10..528 << 10).contains(&read), "{read} bytes were read");
    }
}

/// The bytes that a replica still has to fetch, over segments and within one. The index has a row for every few
/// batches.
#[test]
fn bytes_left_are_found_without_reading_batches() {
    let (_data, folder) = new_folder(false);
    let size = Batch::at(0).records(2).bytes().len() as u64;
    let (in_segment, interval) = (10, 3 * size);
    let config = LogConfig { segment_bytes: in_segment * size, index_interval_bytes: interval as u32, ..config() };
    let mut log = open(&folder, config);
    for _ in 0..25 {
        log.append_as_leader(&valid(Batch::at(0).records(2).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    let reader = log.reader();
    for from in 0..50 {
        let exact = (25 - from / 2) * size;
        let told = reader.bytes_from(Offset(from as i64)).unwrap();
        assert!((exact..=exact + interval + 2 * size).contains(&told), "from {from}: {told} of {exact}");
        // Some file systems cannot tell whether the page cache has a batch.
        let (least, of_later_segments) = (reader.least_bytes_from(Offset(from as i64)).unwrap(), [15, 5, 0]);
        assert!([exact, of_later_segments[from as usize / 20] * size].contains(&least), "from {from}: {least}");
    }
    assert_eq!(reader.bytes_from(Offset(0)).unwrap(), log.size_bytes());
    assert_eq!(reader.bytes_from(Offset(20)).unwrap(), 15 * size, "the answer is exact at the start of a segment");
    assert_eq!(reader.bytes_from(log.log_end()).unwrap(), 0);
    log.advance_log_start(Offset(21)).unwrap();
    assert_eq!(
        reader.bytes_from(Offset(3)).unwrap(),
        log.size_bytes(),
        "an offset below the log start counts as the log start"
    );
}

#[test]
fn a_follower_gets_the_same_log_as_its_leader() {
    let data = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let folders = [0, 1].map(|i| LogFolder::open(data[i].path(), false).unwrap());
    let [mut leader, mut follower] =
        [0, 1].map(|i| open(&folders[i], LogConfig { segment_bytes: 1000 + 700 * i as u64, ..config() }));
    for i in 0..60 {
        let batch = Batch::at(0).records(1 + i % 4).producer(i64::from(i), 0, 0).value(vec![i as u8; i as usize * 3]);
        leader.append_as_leader(&valid(batch.bytes()), LeaderEpoch(i / 20), 0).unwrap();
    }
    while follower.log_end() < leader.log_end() {
        let chunk = leader.reader().read(follower.log_end(), 400, ALL, true).unwrap();
        follower.append_as_follower(&valid(chunk.bytes.to_vec()), 0).unwrap();
    }
    let everything = |log: &crate::partition::log::PartitionLog| {
        let (mut from, mut all) = (log.log_start(), Vec::new());
        while from < log.log_end() {
            let chunk = log.reader().read(from, 1 << 20, ALL, true).unwrap().bytes;
            all.extend_from_slice(&chunk);
            let last = batches_in(&all).last().unwrap().header;
            from = last.end_offset();
        }
        all
    };
    assert_eq!(everything(&leader), everything(&follower));
    assert_eq!(leader.epochs, follower.epochs);
    for (id, producer) in leader.producers.iter() {
        assert_eq!(follower.producers.get(id.0).unwrap().batches(), producer.batches());
    }
}

/// A follower appends and truncates while others read. Each read gives whole, good batches that begin where asked.
#[test]
fn readers_never_see_a_torn_batch() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { segment_bytes: 20_000, index_interval_bytes: 500, ..config() });
    let reader = log.reader();
    let done = AtomicBool::new(false);
    let reads = AtomicI64::new(0);
    thread::scope(|scope| {
        for seed in 0..2i64 {
            let (reader, done, reads) = (reader.clone(), &done, &reads);
            scope.spawn(move || {
                let mut step = seed;
                while !done.load(Ordering::Relaxed) {
                    let (start, end) = reader.range();
                    step = step.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    let from = start + (step.unsigned_abs() as i64 & i64::MAX) % (end - start + 1);
                    let Ok(chunk) = reader.read(from, 3000, ALL, true) else { continue };
                    for (next, batch) in (from.0..).zip(batches_in(&chunk.bytes)) {
                        assert_eq!(compute_crc(batch.of(&chunk.bytes)), batch.header.crc);
                        assert_eq!(batch.header.base_offset, Offset(next));
                    }
                    reads.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let mut round = 0;
        while round < 300 || reads.load(Ordering::Relaxed) < 200 {
            round += 1;
            for i in 0..20 {
                let value = vec![round as u8; ((round * 31 + i * 17) % 700) as usize];
                let batch = Batch::at(log.log_end().0).epoch(round).value(value);
                log.append_as_follower(&valid(batch.bytes()), 0).unwrap();
            }
            if round % 5 == 0 {
                let back = i64::from(round * 7 % 90);
                log.truncate_to(Offset((log.log_end().0 - back).max(log.log_start().0))).unwrap();
            }
            if round % 60 == 0 {
                log.advance_log_start(Offset(log.log_end().0 - 100)).unwrap();
            }
        }
        done.store(true, Ordering::Relaxed);
    });
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(30) })]
    #[test]
    fn times_are_found_as_by_a_linear_search(
        batches in proptest::collection::vec((1i32..4, 0i64..2000, 0i64..30), 1..60),
        start in 0i64..40,
        upper in 0i64..150,
        reopen in any::<bool>(),
    ) {
        let (_data, folder) = new_folder(true);
        let small = LogConfig { segment_bytes: 1500, index_interval_bytes: 150, ..config() };
        let mut log = open(&folder, small.clone());
        // Each record's offset, its timestamp, and the end offset of its batch.
        let mut records = Vec::new();
        for (count, first_ms, step_ms) in &batches {
            let base = log.log_end().0;
            let batch = Batch::at(0).records(*count).timestamps(*first_ms, *step_ms);
            log.append_as_leader(&valid(batch.bytes()), LeaderEpoch(0), 0).unwrap();
            for i in 0..i64::from(*count) {
                records.push((base + i, first_ms + i * step_ms, log.log_end().0));
            }
        }
        let start = start.min(log.log_end().0);
        log.advance_log_start(Offset(start)).unwrap();
        if reopen {
            log.close().unwrap();
            drop(log);
            log = open(&folder, small);
        }
        let reader = log.reader();
        records.retain(|(offset, _, batch_end)| *offset >= start && *batch_end <= upper);
        for target in (0..2100).step_by(97) {
            let expected = records.iter().find(|(_, ms, _)| *ms >= target).map(|(o, ms, _)| (Offset(*o), *ms));
            prop_assert_eq!(reader.offset_for_time(target, Offset(upper)).unwrap(), expected, "target {}", target);
        }
        let expected = records.iter().rev().max_by_key(|(_, ms, _)| *ms).map(|(o, ms, _)| (Offset(*o), *ms));
        let found = reader.max_timestamp(Offset(upper)).unwrap();
        // A batch whose newest record lies below the log start is found by its header, but that record is gone.
        if start == 0 || found.is_some() {
            prop_assert_eq!(found.map(|f| f.1), expected.map(|e| e.1));
        }
    }
}
