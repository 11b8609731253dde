//! Appends that stay in memory until a flush or the journal's worker writes them.

use crate::config::{LogConfig, WritePath};
use crate::disk::folder::LogFolder;
use crate::error::AppendError;
use crate::partition::log::PartitionLog;
use crate::testing::{Batch, config, flush, new_folder, open, valid};
use highwater_ids::*;
use highwater_platform::disk::faults::{Fault, Operation, arm};
use highwater_platform::disk::{self, Reach};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::io;

fn batch(log: &PartitionLog, bytes: usize) -> Vec<u8> {
    let offset = log.log_end().0;
    Batch::at(offset).value(vec![offset as u8 | 1; bytes]).bytes()
}

/// Returns the batch as the log stores it.
fn append(log: &mut PartitionLog, bytes: usize) -> Result<Vec<u8>, AppendError> {
    let batch = batch(log, bytes);
    log.append_as_follower(&valid(batch.clone()), 0).map(|_| batch)
}

fn flush_as_the_flusher_does(log: &mut PartitionLog) -> io::Result<()> {
    let Some(task) = log.begin_journaled_flush().or_else(|| log.begin_flush()) else { return Ok(()) };
    let result = task.sync();
    log.end_flush(&task, &result);
    result
}

fn read_all(log: &PartitionLog) -> Vec<u8> {
    let (mut bytes, mut from) = (Vec::new(), log.log_start());
    while from < log.log_end() {
        let chunk = log.reader().checking().read(from, 150_000, log.log_end(), true).unwrap();
        from = crate::testing::batches_in(&chunk.bytes).last().unwrap().header.end_offset();
        bytes.extend_from_slice(&chunk.bytes);
    }
    bytes
}

fn file_begins_with(log: &PartitionLog, bytes: &[u8]) -> bool {
    disk::read_file(&log.active().log.path()).unwrap().unwrap().starts_with(bytes)
}

/// Returns a log with one durable batch, whose small flushes go through the journal.
fn journaled(folder: &LogFolder, path: WritePath) -> (PartitionLog, Vec<u8>) {
    let mut log = open(folder, LogConfig { segment_bytes: 1 << 30, ..config() });
    assert!(folder.context().journal.checkpoint().unwrap());
    let first = append(&mut log, 10).unwrap();
    flush(&mut log);
    log.set_write_path(path);
    (log, first)
}

#[test]
fn small_appends_reach_their_segment_later_and_are_read_from_memory_until_then() {
    let (_data, folder) = new_folder(false);
    let (mut log, mut all) = journaled(&folder, WritePath::Direct);
    let _cold = arm(log.folder(), Fault::cold());
    let second = append(&mut log, 100).unwrap();
    flush_as_the_flusher_does(&mut log).unwrap();
    all.extend(&second);
    assert!(log.durable_end() == Offset(2) && !file_begins_with(&log, &all));
    assert_eq!(
        log.active().content_within(Reach::PageCache).unwrap().read(1, 20, all.len() as u64 - 20).unwrap(),
        all[all.len() - 20..]
    );
    assert_eq!(read_all(&log), all);

    folder.context().journal.write_all_tails().unwrap();
    assert!(file_begins_with(&log, &all));
}

#[test]
fn an_append_that_is_acknowledged_at_once_takes_the_earlier_ones_to_the_page_cache() {
    let (_data, folder) = new_folder(false);
    let (mut log, mut all) = journaled(&folder, WritePath::Deferred);
    let original = Batch::at(1).producer(7, 0, 0).bytes();
    log.append_as_leader(&valid(original.clone()), LeaderEpoch(0), 0).unwrap();
    all.extend(&original);
    log.set_write_path(WritePath::PageCache);
    assert!(log.append_as_leader(&valid(original), LeaderEpoch(0), 0).unwrap().duplicate);
    assert!(file_begins_with(&log, &all), "a retry is acknowledged at once, too");

    for path in [WritePath::Deferred, WritePath::PageCache] {
        log.set_write_path(path);
        all.extend(append(&mut log, 100).unwrap());
    }
    assert!(file_begins_with(&log, &all));
}

#[test]
fn appends_beyond_the_budget_go_to_the_page_cache() {
    let (_data, folder) = new_folder(false);
    let (mut log, _) = journaled(&folder, WritePath::Direct);
    let in_memory = |log: &PartitionLog| log.active().size() - log.active().written_size();
    let most = (0..80).map(|_| append(&mut log, 500_000).map(|_| in_memory(&log)).unwrap()).max().unwrap();
    assert!((23 << 20..=24 << 20).contains(&most), "{most}");
}

#[test]
fn a_tail_that_the_disk_refuses_stops_appends_and_is_written_later() {
    for bytes in [100, 100_000] {
        let (data, folder) = new_folder(false);
        let (mut log, mut all) = journaled(&folder, WritePath::Direct);
        all.extend(append(&mut log, bytes).unwrap());
        // A file system that copies on write needs free space even for reserved blocks.
        let full = arm(log.folder(), Fault::full_after(0));
        let flushed = flush_as_the_flusher_does(&mut log);
        assert_eq!((flushed.is_ok(), log.durable_end() == Offset(2)), (bytes == 100, bytes == 100));
        assert_eq!(folder.context().journal.checkpoint().is_err(), bytes == 100, "the journal keeps its entry");
        assert!(matches!(append(&mut log, 10), Err(AppendError::NoSpace)));
        assert!(!log.is_offline() && read_all(&log) == all);

        drop(full);
        all.extend(append(&mut log, 10).unwrap());
        flush_as_the_flusher_does(&mut log).unwrap();
        assert!(folder.context().journal.checkpoint().unwrap());
        drop((log, folder));
        assert!(read_all(&open(&LogFolder::open(data.path(), false).unwrap(), config())) == all);
    }
}

#[test]
fn a_tail_that_the_disk_refuses_delays_a_truncation_but_no_deletion() {
    let (_data, folder) = new_folder(false);
    let (mut log, _) = journaled(&folder, WritePath::Direct);
    append(&mut log, 100).unwrap();
    flush_as_the_flusher_does(&mut log).unwrap();
    let _full = arm(log.folder(), Fault::full_after(0));
    assert!(log.truncate_to(Offset(1)).is_err() && log.restart_at(Offset(9)).is_err());
    assert!(!folder.is_offline() && log.log_end() == Offset(2));

    let (id, directory) = (log.id, log.folder().to_path_buf());
    drop(log);
    folder.delete(id).unwrap();
    assert!(!folder.is_offline() && !disk::exists(&directory));
}

#[test]
fn a_record_without_a_time_is_new_while_it_is_in_the_tail() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    for (offset, path) in [(0, WritePath::PageCache), (1, WritePath::Deferred)] {
        log.set_write_path(path);
        log.append_as_follower(&valid(Batch::at(offset).timestamps(-1, 0).bytes()), 0).unwrap();
    }
    let file = std::fs::File::open(log.active().log.path()).unwrap();
    file.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(log.expired_end(60_000, -1, highwater_platform::clock::wall_ms(), log.log_end()).unwrap(), Offset(0));
}

#[test]
fn a_failed_write_of_a_tail_is_final() {
    let (_data, folder) = new_folder(false);
    let (mut log, _) = journaled(&folder, WritePath::Direct);
    append(&mut log, 100_000).unwrap();
    let _broken = arm(log.folder(), Fault::broken(Operation::Write));
    flush_as_the_flusher_does(&mut log).unwrap_err();
    assert!(log.durable_end() == Offset(1) && folder.is_offline());
}

#[derive(Clone, Debug)]
enum Event {
    Append(WritePath, usize),
    Flush,
    WriteTails,
    JournalCheckpoint,
    Truncate(prop::sample::Index),
    Kill,
    CleanStop,
}

fn event() -> impl Strategy<Value = Event> {
    let path =
        prop_oneof![1 => Just(WritePath::PageCache), 1 => Just(WritePath::Deferred), 4 => Just(WritePath::Direct)];
    prop_oneof![
        12 => (path, prop_oneof![0usize..5_000, 60_000usize..90_000]).prop_map(|(path, bytes)| Event::Append(path, bytes)),
        8 => Just(Event::Flush),
        1 => Just(Event::WriteTails),
        1 => Just(Event::JournalCheckpoint),
        2 => any::<prop::sample::Index>().prop_map(Event::Truncate),
        1 => Just(Event::Kill),
        1 => Just(Event::CleanStop),
    ]
}

fn live(events: Vec<Event>) {
    let data = tempfile::tempdir().unwrap();
    let start = |clean| {
        let folder = LogFolder::open(data.path(), clean).unwrap();
        assert!(folder.context().journal.checkpoint().unwrap());
        let mut log = open(&folder, LogConfig { segment_bytes: 400_000, ..config() });
        log.allow_journaled_first_flush();
        (folder, log)
    };
    let (mut folder, mut log) = start(false);
    // The batches, and how many of them must survive the end of the process.
    let (mut batches, mut promised) = (Vec::new(), 0);
    for event in events {
        match event {
            Event::Append(path, bytes) => {
                log.set_write_path(path);
                batches.push(append(&mut log, bytes).unwrap());
                promised = if path == WritePath::PageCache { batches.len() } else { promised };
            }
            Event::Flush => {
                flush_as_the_flusher_does(&mut log).unwrap();
                promised = batches.len();
            }
            Event::WriteTails => folder.context().journal.write_all_tails().unwrap(),
            Event::JournalCheckpoint => assert!(folder.context().journal.checkpoint().unwrap()),
            Event::Truncate(at) => {
                batches.truncate(at.index(batches.len() + 1));
                log.truncate_to(Offset(batches.len() as i64)).unwrap();
                promised = promised.min(batches.len());
            }
            Event::Kill | Event::CleanStop => {
                let clean = matches!(event, Event::CleanStop);
                if clean {
                    log.close().unwrap();
                    folder.stop_journal().unwrap();
                    promised = batches.len();
                }
                drop((log, folder));
                (folder, log) = start(clean);
                assert!(log.log_end().0 >= promised as i64 && log.damage().is_none());
                batches.truncate(log.log_end().0 as usize);
            }
        }
        assert!(read_all(&log) == batches.concat(), "the log has other bytes than were appended");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(44),
        ..ProptestConfig::with_cases(super::model::cases())
    })]
    #[test]
    fn readers_and_recoveries_find_the_same_bytes_on_every_write_path(events in prop::collection::vec(event(), 1..40)) {
        live(events);
    }
}
