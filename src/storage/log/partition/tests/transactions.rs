//! Random lives of a log with transactions. A read_committed consumer must get exactly the committed records.

use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::error::TruncateError;
use crate::inspect::entries::{Field, entries};
use crate::inspect::file_kind::FileName;
use crate::partition::log::PartitionLog;
use crate::partition::producer_snapshot::{decode, encode};
use crate::partition::reader::Remaining;
use crate::testing::{Batch, batches_in, config, flush, open, store_recovery_point, valid};
use highwater_ids::*;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::disk::{self, Reach};
use highwater_records::control::{Marker, Outcome, marker_batch, marker_in};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A batch of one record. The number is its producer.
#[derive(Clone, Copy, Debug)]
enum Entry {
    Plain,
    Data(i64),
    End(i64, Outcome),
}

#[derive(Clone, Debug)]
enum Event {
    RecoveryPoint,
    Append(Entry),
    Flush,
    Truncate(usize),
    AdvanceStart(i64),
    ExpireProducers,
    TearIndexFiles,
    Restart { clean: bool },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => Just(Event::RecoveryPoint),
        2 => Just(Event::Append(Entry::Plain)),
        20 => (0..3i64).prop_map(|id| Event::Append(Entry::Data(id))),
        12 => (0..3i64).prop_map(|id| Event::Append(Entry::End(id, Outcome::Abort))),
        6 => (0..3i64).prop_map(|id| Event::Append(Entry::End(id, Outcome::Commit))),
        1 => Just(Event::Flush),
        1 => (1..15usize).prop_map(Event::Truncate),
        1 => (1..15i64).prop_map(Event::AdvanceStart),
        1 => Just(Event::ExpireProducers),
        1 => Just(Event::TearIndexFiles),
        2 => any::<bool>().prop_map(|clean| Event::Restart { clean }),
    ]
}

fn start(data: &Path, clean: bool) -> (PartitionLog, LogFolder) {
    let folder = LogFolder::open_with(data, clean, 64, FreeSpace::of(data)).unwrap();
    (open(&folder, LogConfig { segment_bytes: 900, ..config() }), folder)
}

/// Appends as leader or as follower, by turns.
fn append(log: &mut PartitionLog, entry: Entry) {
    let end = log.log_end().0;
    let mut bytes = match entry {
        Entry::Plain => Batch::at(0).bytes(),
        Entry::Data(id) => Batch::at(0).producer(id, 0, -1).transactional().bytes(),
        Entry::End(id, outcome) => {
            marker_batch(ProducerId(id), ProducerEpoch(0), Marker { outcome, coordinator_epoch: 4 }, 1_000)
                .unwrap()
                .to_vec()
        }
    };
    let prefix = batches_in(&bytes)[0].header.prefix_with(Offset(end), LeaderEpoch(0));
    bytes[..prefix.len()].copy_from_slice(&prefix);
    match end % 2 {
        0 => log.append_as_leader(&valid(bytes), LeaderEpoch(0), 0).unwrap(),
        _ => log.append_as_follower(&valid(bytes), 0).unwrap(),
    };
}

/// Returns the offsets that a consumer hands to its application. Like real ones, it keeps nothing between fetches.
fn consume(log: &PartitionLog) -> Vec<usize> {
    let (mut from, upper, mut seen) = (log.log_start(), log.last_stable(log.log_end()), Vec::new());
    while from < upper {
        let chunk = log.reader().read(from, 400, upper, true).unwrap();
        let mut chunk = log.aborted().add_to(chunk, Reach::Disk).unwrap();
        let mut skipped = BTreeSet::new();
        for batch in batches_in(&chunk.bytes) {
            let header = batch.header;
            let begun = chunk.aborted.extract_if(.., |row| row.first_offset <= header.base_offset);
            skipped.extend(begun.map(|row| row.producer));
            match marker_in(&header, batch.of(&chunk.bytes)) {
                Some(marker) if marker.outcome == Outcome::Abort => skipped.retain(|id| *id != header.producer_id),
                None if !skipped.contains(&header.producer_id) => seen.push(header.base_offset.0 as usize),
                _ => {}
            }
            from = header.end_offset();
        }
    }
    seen
}

/// Returns how the transaction of the batch at `offset` ends within `model`. Other batches count as committed.
fn outcome_at(model: &[Entry], offset: usize) -> Option<Outcome> {
    let Entry::Data(id) = model[offset] else { return Some(Outcome::Commit) };
    model[offset..].iter().find_map(|entry| match entry {
        Entry::End(ended, outcome) if *ended == id => Some(*outcome),
        _ => None,
    })
}

fn check(model: &[Entry], log: &PartitionLog) {
    let start = log.log_start().0 as usize;
    let stable = |end: usize| (0..end).find(|at| outcome_at(&model[..end], *at).is_none()).unwrap_or(end).max(start);
    for end in start..=model.len() {
        assert_eq!(log.last_stable(Offset(end as i64)).0 as usize, stable(end), "with high watermark {end}");
    }
    let is_seen = |at: &usize| !matches!(model[*at], Entry::End(..)) && outcome_at(model, *at) == Some(Outcome::Commit);
    assert_eq!(consume(log), (start..stable(model.len())).filter(is_seen).collect::<Vec<_>>());
    assert_eq!(decode(&encode(&log.producers)).unwrap(), log.producers);
}

fn index_files(log: &PartitionLog) -> Vec<PathBuf> {
    log.context.remover.wait();
    let names = disk::list(log.folder()).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(".aborted")).map(|name| log.folder().join(name)).collect()
}

fn live(events: Vec<Event>) {
    let data = tempfile::tempdir().unwrap();
    let (mut log, mut folder) = start(data.path(), false);
    let mut model = Vec::new();
    for event in events {
        match event {
            Event::RecoveryPoint => store_recovery_point(&mut log),
            Event::Append(entry) => {
                append(&mut log, entry);
                model.push(entry);
            }
            Event::Flush => flush(&mut log),
            Event::Truncate(count) => {
                model.truncate(model.len().saturating_sub(count).max(log.log_start().0 as usize));
                log.truncate_to(Offset(model.len() as i64)).unwrap();
            }
            Event::AdvanceStart(count) => log.advance_log_start(log.log_end().min(log.log_start() + count)).unwrap(),
            Event::ExpireProducers => log.producers.expire(i64::MAX, 1),
            Event::TearIndexFiles => {
                index_files(&log).iter().for_each(|path| disk::File::open(path).unwrap().set_len(9).unwrap());
            }
            Event::Restart { clean } => {
                if clean {
                    log.close().unwrap();
                }
                drop((log, folder));
                (log, folder) = start(data.path(), clean);
            }
        }
        check(&model, &log);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(super::model::cases() / 2) })]
    #[test]
    fn a_consumer_gets_exactly_the_committed_records(events in proptest::collection::vec(event(), 1..120)) {
        live(events);
    }
}

fn end_transactions(log: &mut PartitionLog, id: i64, outcome: Outcome, count: usize) {
    for _ in 0..count {
        append(log, Entry::Data(id));
        append(log, Entry::End(id, outcome));
    }
}

#[test]
fn only_aborts_cost_files_and_those_go_with_their_records() {
    let data = tempfile::tempdir().unwrap();
    let (mut log, _folder) = start(data.path(), false);
    log.append_as_leader(&valid(Batch::at(0).producer(9, 0, 0).bytes()), LeaderEpoch(0), 0).unwrap();
    assert_eq!(encode(&log.producers)[0], 1, "without transactions, snapshots have the first format");
    end_transactions(&mut log, 1, Outcome::Commit, 10);
    assert!(log.producers.aborted.is_none() && index_files(&log).is_empty());

    end_transactions(&mut log, 1, Outcome::Abort, 10);
    let files = index_files(&log);
    assert_eq!(files.len(), 3);
    let dumped = entries(&files[0], FileName::of(&files[0]).unwrap()).unwrap().next().unwrap().unwrap();
    assert_eq!(dumped[0], ("aborted_producer_id", Field::Number(1)));
    let cached = |from| {
        let chunk = log.reader().read(Offset(from), 1, log.log_end(), true).unwrap();
        log.aborted().add_to(chunk, Reach::PageCache).unwrap()
    };
    assert_eq!((cached(21).rest, cached(21).bytes.len()), (Remaining::OnDisk, 0), "no records without their aborts");
    assert_eq!(cached(39).aborted.len(), 1, "the end of the log needs no file");

    let (aborted, chunk) = (log.aborted(), log.reader().read(Offset(21), 1, log.log_end(), true).unwrap());
    log.advance_log_start(log.log_end()).unwrap();
    assert!(log.producers.aborted.is_none() && index_files(&log).is_empty());
    assert!(aborted.add_to(chunk, Reach::Disk).unwrap().bytes.is_empty(), "a read under way has lost its rows");
}

#[test]
fn a_file_from_before_a_truncation_is_not_believed() {
    let data = tempfile::tempdir().unwrap();
    let (mut log, _folder) = start(data.path(), false);
    end_transactions(&mut log, 1, Outcome::Abort, 4);
    let path = index_files(&log).remove(0);
    let old = disk::read_file(&path).unwrap().unwrap();
    log.truncate_to(Offset::ZERO).unwrap();
    assert!(index_files(&log).is_empty());
    end_transactions(&mut log, 2, Outcome::Abort, 4);
    // A power cut may bring it back, because these files are not synced.
    disk::write_atomic(&path, &old).unwrap();
    assert!(consume(&log).is_empty());
}

#[test]
fn a_truncation_does_not_take_a_flipped_abort_for_a_commit() {
    let data = tempfile::tempdir().unwrap();
    let (mut log, _folder) = start(data.path(), false);
    end_transactions(&mut log, 1, Outcome::Abort, 2);
    let marker = log.active().locate(Offset(1)).unwrap().unwrap();
    // The last byte of the key. The value and two lengths follow it.
    log.active().log.get().unwrap().write_at(&[1], marker.end() - 9).unwrap();
    let refused = log.truncate_to(Offset(3));
    assert!(matches!(refused, Err(TruncateError::Damaged { damaged_from: Offset(1), .. })), "{refused:?}");
}
