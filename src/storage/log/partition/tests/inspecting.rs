//! The files of a log as `highwater log` reads them: while the log is open, after its close, and damaged.

use crate::config::LogConfig;
use crate::inspect::batches::{Found, Rest, SegmentFile};
use crate::inspect::entries::{Field, entries};
use crate::inspect::error::InspectError;
use crate::inspect::file_kind::FileName;
use crate::inspect::report::FileReport;
use crate::inspect::verify::{Listener, verify};
use crate::partition::log::PartitionLog;
use crate::segment::file_name;
use crate::testing::{Batch, compact, config, flush, keyed, new_folder, open, valid};
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::builder::BatchBuilder;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// Checks a path, and returns the report of each file.
fn verified(path: &Path) -> Vec<FileReport> {
    let mut reports = Vec::new();
    let mut report = |report| {
        reports.push(report);
        ControlFlow::Continue(())
    };
    let flow = verify(path, &mut Listener { report: &mut report, progress: &mut |_| {} }).unwrap();
    assert_eq!(flow, ControlFlow::Continue(()));
    reports
}

/// Returns the problems of all files, each as "name: position: reason".
pub(super) fn problems(path: &Path) -> Vec<String> {
    let of = |report: &FileReport| -> Vec<String> {
        let name = report.path.file_name().unwrap().to_str().unwrap();
        let shown = |position: Option<u64>| position.map(|position| format!("{position}: ")).unwrap_or_default();
        report.problems.iter().map(|p| format!("{name}: {}{}", shown(p.position), p.reason)).collect()
    };
    verified(path).iter().flat_map(of).collect()
}

fn small() -> LogConfig {
    LogConfig { segment_bytes: 2_000, index_interval_bytes: 100, ..config() }
}

/// Appends fifty batches of two records in several segments and two epochs, by an idempotent producer.
fn write(log: &mut PartitionLog) {
    for n in 0..50 {
        let batch = Batch::at(0).records(2).timestamps(1_000 + i64::from(n * 7 % 50), 3).producer(5, 0, 2 * n);
        log.append_as_leader(&valid(batch.value(vec![7; 60]).bytes()), LeaderEpoch(n / 30), 0).unwrap();
    }
    assert!(log.segments.len() > 3);
}

fn fact(report: &FileReport, name: &str) -> Option<i64> {
    report.facts.iter().find_map(|(known, value)| match value {
        Field::Number(number) if *known == name => Some(*number),
        _ => None,
    })
}

#[test]
fn every_file_of_an_open_a_closed_and_a_compacted_log_is_good() {
    let (data, folder) = new_folder(false);
    let mut log = open(&folder, LogConfig { compact: true, ..small() });
    write(&mut log);
    assert_eq!(problems(log.folder()), [""; 0], "while it is open and not durable");
    let names: Vec<String> = disk::list(log.folder()).unwrap().into_iter().map(|entry| entry.name).collect();
    flush(&mut log);
    let tagged = |n: i32| keyed(BatchBuilder::new(), &[("a", Some("x")), (&format!("{}", n % 5), Some("y"))]);
    for n in 0..60 {
        log.append_as_leader(&tagged(n), LeaderEpoch(2), 0).unwrap();
    }
    flush(&mut log);
    compact(&mut log, 5_000, 1_000).unwrap().unwrap();
    assert_eq!(problems(log.folder()), [""; 0], "after compaction");
    log.close().unwrap();
    let reports = verified(log.folder());
    assert!(reports.iter().all(|report| report.is_good() && report.unchecked.is_none()), "{reports:#?}");
    let files = disk::list(log.folder()).unwrap().iter().filter(|entry| !entry.name.ends_with(".deleted")).count();
    assert_eq!(reports.len(), files, "each file has a report; before, the folder had {names:?}");
    let ends = reports.iter().filter_map(|report| fact(report, "end_offset")).max();
    assert_eq!(ends, Some(log.log_end().0));
    for path in [data.path().to_path_buf(), data.path().join("partitions")] {
        assert_eq!(verified(&path), reports, "{}", path.display());
    }
    for report in &reports {
        assert_eq!(verified(&report.path), std::slice::from_ref(report), "a file alone has the same result");
    }
}

/// A log that was closed, and its files.
struct Closed {
    data: tempfile::TempDir,
    folder: PathBuf,
    bases: Vec<Offset>,
}

impl Closed {
    fn new() -> Closed {
        let (data, logs) = new_folder(false);
        let mut log = open(&logs, small());
        write(&mut log);
        log.close().unwrap();
        let bases = log.segments.iter().map(|segment| segment.base).collect();
        Closed { folder: log.folder().to_path_buf(), bases, data }
    }

    fn path(&self, segment: usize, extension: &str) -> PathBuf {
        self.folder.join(file_name(self.bases[segment], extension))
    }

    /// Changes bytes of a file, and returns what is wrong with the whole folder then.
    fn with(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Vec<String> {
        let before = disk::read_file(path).unwrap().unwrap();
        let mut after = before.clone();
        change(&mut after);
        disk::write_atomic(path, &after).unwrap();
        let found = problems(&self.folder);
        disk::write_atomic(path, &before).unwrap();
        found
    }
}

/// Asserts that there is one problem, and that it has these words.
fn assert_one(found: &[String], words: [&str; 2]) {
    assert!(found.len() == 1 && words.iter().all(|word| found[0].contains(word)), "{words:?}: {found:#?}");
}

#[test]
fn each_kind_of_damage_is_named_with_its_place() {
    let log = Closed::new();
    assert_eq!(problems(&log.folder), [""; 0]);
    let size = Batch::at(0).records(2).value(vec![7; 60]).bytes().len();
    let second = format!("{}: {size}: ", file_name(log.bases[1], "log"));
    let segment = log.path(1, "log");
    assert_one(&log.with(&segment, |bytes| bytes[size + 90] ^= 1), [&second, "CRC"]);
    assert_one(&log.with(&segment, |bytes| bytes[size + 7] ^= 64), [&second, "belongs"]);
    assert_one(&log.with(&segment, |bytes| bytes[size + 15] ^= 1), [&second, "leader epoch"]);
    assert_one(&log.with(&segment, |bytes| bytes[size + 16] = 9), [&second, "magic 9"]);
    assert_one(&log.with(&segment, |bytes| drop(bytes.drain(size..2 * size))), [&second, "belongs"]);
    let last_two = |bytes: &mut Vec<u8>| bytes.truncate(bytes.len() - 2 * size);
    assert_one(&log.with(&segment, last_two), ["log: ", "but the next one begins at"]);
    let active = log.path(log.bases.len() - 1, "log");
    assert_one(&log.with(&active, last_two), ["log: ", "had it on the disk up to 100"]);
    assert_one(&log.with(&active, |bytes| bytes.truncate(bytes.len() - 1)), ["log: ", "past the file's end"]);

    assert_one(&log.with(&log.path(1, "index"), |bytes| bytes[7] ^= 1), ["index: row 1", "where no batch begins"]);
    assert_one(&log.with(&log.path(1, "index"), |bytes| bytes[3] = 0), ["index: row 1", "the batch behind it"]);
    assert_one(&log.with(&log.path(1, "timeindex"), |bytes| bytes[7] ^= 1), ["timeindex: row 1", "newest timestamp"]);
    let without_last = |bytes: &mut Vec<u8>| bytes.truncate(bytes.len() - 12);
    assert_one(&log.with(&log.path(1, "timeindex"), without_last), ["timeindex: ", "is missing at its end"]);

    for name in ["leader-epoch-checkpoint", "checkpoint"] {
        let found = log.with(&log.folder.join(name), |bytes| bytes.truncate(bytes.len() - 5));
        assert!(found.iter().any(|problem| problem.starts_with(name)), "{name}: {found:?}");
    }
    let end = log.folder.join(file_name(Offset(100), "snapshot"));
    assert_one(&log.with(&end, |bytes| bytes[9] ^= 1), ["snapshot: ", "CRC"]);
    assert_eq!(log.with(&end, |bytes| *bytes = vec![0, 1, 0, 0, 0, 0]), [""; 0], "Kafka's snapshots are not checked");
    assert_eq!(problems(log.data.path()), [""; 0]);
}

#[test]
fn a_write_that_a_crash_cut_short_is_no_damage() {
    let (data, logs) = new_folder(false);
    let mut log = open(&logs, LogConfig { segment_bytes: 1 << 20, ..small() });
    for _ in 0..3 {
        log.append_as_leader(&valid(Batch::at(0).records(2).bytes()), LeaderEpoch(0), 0).unwrap();
    }
    let path = log.segments[0].log.path();
    let size = log.size_bytes();
    // The rest of the last batch never reached the disk.
    let file = File::open(&path).unwrap();
    file.write_at(&[0; 20], size - 20).unwrap();
    let reports = verified(log.folder());
    assert!(reports.iter().all(FileReport::is_good), "{reports:#?}");
    assert_eq!(fact(&reports[0], "unfinished_write_at"), i64::try_from(size / 3 * 2).ok());
    assert_eq!(fact(&reports[0], "end_offset"), Some(4));
    // A copy of the file alone does not tell that.
    let copy = data.path().join("copy.log");
    disk::write_atomic(&copy, &disk::read_file(&path).unwrap().unwrap()).unwrap();
    assert_one(&problems(&copy), ["copy.log: ", "CRC"]);
}

#[test]
fn damaged_bytes_are_stepped_over() {
    let log = Closed::new();
    let path = log.path(1, "log");
    let size = Batch::at(0).records(2).value(vec![7; 60]).bytes().len() as u64;
    let file = File::open(&path).unwrap();
    // One batch has a wrong CRC, and the header of another is lost.
    file.write_at(&[9], size + 90).unwrap();
    file.write_at(&[0xff; 20], 3 * size).unwrap();
    file.write_at(&[1; 100], file.len().unwrap()).unwrap();
    let opened = SegmentFile::open(&path).unwrap();
    let mut walk = opened.walk(log.bases[1]);
    let mut seen = Vec::new();
    let rest = loop {
        match walk.step().unwrap() {
            Found::Batch(batch) => seen.push((batch.position / size, batch.problem.is_none())),
            Found::Unreadable { position, end, .. } => seen.extend([(position / size, false), (end / size, false)]),
            Found::End(rest) => break rest,
        }
    };
    let count = (file.len().unwrap() - 100) / size;
    let good = |from| (from..count).map(|n| (n, true));
    let expected: Vec<_> =
        [(0, true), (1, false), (2, true), (3, false), (4, false)].into_iter().chain(good(4)).collect();
    assert_eq!(seen, expected);
    assert!(matches!(rest, Rest::Unreadable { bytes: 100, .. }), "{rest:?}");
}

#[test]
fn small_files_and_indexes_are_read_as_entries() {
    let log = Closed::new();
    let read =
        |path: &Path| -> Vec<_> { entries(path, FileName::of(path).unwrap()).unwrap().map(Result::unwrap).collect() };
    let number = |name, value| (name, Field::Number(value));
    assert_eq!(
        read(&log.folder.join("leader-epoch-checkpoint")),
        [(0, 0), (1, 60)].map(|(epoch, start)| vec![number("epoch", epoch), number("start_offset", start)])
    );
    let checkpoint = [number("recovery_point", 100), number("log_start", 0), number("producers", 1)];
    assert_eq!(read(&log.folder.join("checkpoint")), [checkpoint]);
    let producers = read(&log.folder.join(file_name(Offset(100), "snapshot")));
    assert_eq!(producers.len(), 5, "the batches that a broker remembers of a producer");
    assert!(producers[4].contains(&number("last_sequence", 99)));
    let rows = read(&log.path(1, "index"));
    assert!(rows.windows(2).all(|pair| pair[0] != pair[1]) && !rows.is_empty());
    assert!(matches!(rows[0][0], ("offset", Field::Number(offset)) if offset > log.bases[1].0));

    // A file of any size is refused without reading it.
    let large = log.folder.join("compaction");
    File::open_or_create(&large).unwrap().set_len(1 << 40).unwrap();
    let refused = entries(&large, FileName::of(&large).unwrap()).err().unwrap();
    assert!(matches!(refused, InspectError::Damaged { .. }), "{refused}");
    assert!(
        verify(Path::new("/dev/null"), &mut Listener { report: &mut |_| panic!(), progress: &mut |_| {} }).is_err()
    );
}
