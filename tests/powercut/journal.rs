//! The journal of one node, when a second fault comes beside a crash.

use super::{DEADLINE, comes_up};
use crate::support::load::{Load, ReadRecord, assert_exactly_once, read_all};
use crate::support::powered::{PowerCutCluster, Under, wait_for_journal, wait_for_tails};
use crate::support::wait_for;
use bytes::Buf;
use highwater::log::inspect::unreplayed::incomplete_segments;
use powercut::{Fault, Policy};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const FEW: i32 = 4;
/// Fewer than the number of logs that share their syncs at a start.
const MANY: i32 = 200;
const PAGE_BYTES: u64 = 4096;
const FIRST_FRAME: usize = 4096;
const FIRST_ENTRY: usize = FIRST_FRAME + 16;
/// The first record of the first entry: behind the entry's header and that of its batch.
const FIRST_RECORD: usize = FIRST_ENTRY + 41 + 61;

fn started(name: &str, partitions: i32) -> PowerCutCluster {
    let mut powered = PowerCutCluster::new(name, 1);
    // The tests damage entries by their places, so the journal must have none of the canary.
    powered.environment.push(("HIGHWATER_KAFKA_HIGHWATER_CANARY_INTERVAL_MS", "0"));
    powered.start(1, Under::Shim);
    powered.create_topic("t", partitions);
    powered
}

/// Writes several small batches to each partition. Once the journal has its files, they go through it. Afterwards the
/// segments have them too, but not durably.
fn write(powered: &PowerCutCluster, partitions: i32) -> Load {
    let mut load = Load::start_for_journal(&powered.cluster.bootstrap(), "t", partitions);
    load.wait_acked_in(partitions, DEADLINE);
    wait_for_journal(&powered.data(1).join("partitions"), DEADLINE);
    (0..5).for_each(|_| load.wait_acked(200, DEADLINE));
    load.finish();
    wait_for_tails(&powered.data(1), DEADLINE);
    load
}

/// Returns a killed node whose journal is in its first lap, and the result of `prepare` for that node.
///
/// A node may sync its segments at any time. A checkpoint comes after 30 s or half a file, and the flush of a busy log
/// bypasses the journal. If that has spoiled the test's case, `prepare` returns `None`, and a new node is tried.
fn killed<T>(
    name: &str,
    partitions: i32,
    prepare: impl Fn(&PowerCutCluster) -> Option<T>,
) -> (PowerCutCluster, Load, T) {
    let attempt = |_| {
        let mut powered = started(name, partitions);
        let load = write(&powered, partitions);
        powered.kill(1);
        let [second, first] = journal_files(&powered);
        let is_first_lap = lap_of(&first) == Some(1) && frames(&second).is_empty();
        let prepared = is_first_lap.then(|| prepare(&powered))??;
        Some((powered, load, prepared))
    };
    (0..3).find_map(attempt).expect("one of three nodes needs its journal after the kill")
}

/// Cuts the power. Returns whether some records are only in the journal now.
fn cut_segments(powered: &PowerCutCluster) -> bool {
    powered.cut(1, Policy::DropAll);
    powered.forget(1);
    !incomplete_segments(&[powered.data(1)]).is_empty()
}

/// Returns a dead node whose newest records are only in its journal.
fn after_power_cut(name: &str) -> (PowerCutCluster, Load) {
    let (powered, load, ()) = killed(name, FEW, |powered| cut_segments(powered).then_some(()));
    (powered, load)
}

fn records(powered: &PowerCutCluster, partitions: i32) -> Vec<ReadRecord> {
    let mut records = read_all(&powered.cluster.bootstrap(), "t", partitions);
    records.sort();
    records
}

fn start_and_read(powered: &mut PowerCutCluster, partitions: i32) -> Vec<ReadRecord> {
    assert!(comes_up(powered, Under::Shim));
    records(powered, partitions)
}

fn journal_files(powered: &PowerCutCluster) -> [PathBuf; 2] {
    [".journal-0", ".journal-1"].map(|name| powered.data(1).join("partitions").join(name))
}

fn lap_of(journal_file: &Path) -> Option<u64> {
    let mut lap = [0; 8];
    File::open(journal_file).and_then(|file| file.read_exact_at(&mut lap, 8)).ok()?;
    Some(u64::from_be_bytes(lap))
}

/// Returns the entries of each frame of the file's present lap.
fn frames(journal_file: &Path) -> Vec<Vec<u8>> {
    let bytes = fs::read(journal_file).expect("a journal");
    let (salt, mut rest, mut frames) = ((&bytes[16..]).get_u64(), &bytes[FIRST_FRAME..], Vec::new());
    while rest.get_u64() == salt {
        let (length, _crc) = (rest.get_u32(), rest.get_u32());
        frames.push(rest.copy_to_bytes(length as usize).to_vec());
    }
    frames
}

/// Returns the last page of the node's only segment that the journal's first lap has whole.
fn last_journaled_page(powered: &PowerCutCluster) -> Option<u64> {
    let entries = frames(&journal_files(powered)[1]).concat();
    let (mut rest, mut runs) = (&entries[..], Vec::<Range<u64>>::new());
    while !rest.is_empty() {
        let (kind, _topic, _partition, _base) = (rest.get_u8(), rest.get_u128(), rest.get_i32(), rest.get_i64());
        assert_eq!(kind, 1, "the journal has only appends");
        let (position, length) = (rest.get_u64(), rest.get_u32());
        rest.advance(length as usize);
        let start = runs.pop_if(|run| run.end == position).map_or(position, |run| run.start);
        runs.push(start..position + u64::from(length));
    }
    runs.iter().flat_map(|run| run.start.div_ceil(PAGE_BYTES)..run.end / PAGE_BYTES).max()
}

/// Changes the file of the journal's first lap, and returns its path.
fn edit_journal(powered: &PowerCutCluster, edit: impl FnOnce(&mut [u8])) -> PathBuf {
    let [_, path] = journal_files(powered);
    let mut bytes = fs::read(&path).expect("a journal");
    edit(&mut bytes);
    fs::write(&path, bytes).expect("written");
    path
}

fn assert_reported_and_kept(powered: &PowerCutCluster, file: &Path, report: &str) {
    assert!(powered.log(1).contains(report), "the log says: {report}");
    assert!(file.with_extension("kept").exists(), "{} is kept", file.display());
}

fn segments(powered: &PowerCutCluster) -> Vec<PathBuf> {
    let logs = fs::read_dir(powered.data(1).join("partitions")).expect("partitions").flatten();
    logs.map(|log| log.path().join("00000000000000000000.log")).filter(|segment| segment.exists()).collect()
}

#[test]
fn a_checkpoint_does_not_rely_on_syncfs() {
    let mut powered = started("ignored-syncfs", MANY);
    powered.set_faults(1, &[Fault::IgnoredSyncfs { below: powered.data(1) }]);
    let mut load = Load::start_slow(&powered.cluster.bootstrap(), "t", MANY, Duration::from_millis(2));
    wait_for("a checkpoint has emptied the first file", DEADLINE, || {
        journal_files(&powered).iter().filter_map(|path| lap_of(path)).find(|lap| *lap >= 3)
    });
    load.finish();
    powered.kill(1);
    powered.cut(1, Policy::DropAll);
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, MANY));
}

#[test]
fn a_roll_does_not_wait_for_the_writes_of_other_programs() {
    let powered = started("stalled-syncfs", MANY);
    powered.cluster.create_topic("rolling", 1, 1, &["segment.bytes=4096"]);
    write(&powered, MANY);
    powered.set_faults(1, &[Fault::StalledSyncfs { below: powered.data(1) }]);
    let mut load = Load::start_slow(&powered.cluster.bootstrap(), "rolling", 1, Duration::from_millis(20));
    (0..10).for_each(|_| load.wait_acked(100, DEADLINE));
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "rolling", 1));
}

/// After a failed write-back the page cache shows bytes that the disk lacks, until they are written again.
#[test]
fn a_replay_writes_bytes_that_only_the_page_cache_has() {
    // The power cut may take the name of a segment too.
    let read = |path: &PathBuf| fs::read(path).unwrap_or_default();
    let (mut powered, load, (paths, cached)) = killed("cached", FEW, |powered| {
        let paths = segments(powered);
        let cached: Vec<_> = paths.iter().map(read).collect();
        cut_segments(powered).then_some((paths, cached))
    });
    let on_disk: Vec<_> = paths.iter().map(read).collect();
    assert!(cached != on_disk);
    for (path, bytes) in paths.iter().zip(&cached) {
        // Leave out preallocated space, so that the recovery has nothing to cut.
        let end = highwater::records::batch::batches(bytes).flatten().map(|batch| batch.size).sum();
        fs::write(path, &bytes[..end]).expect("written");
        File::open(path).and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH)).expect("a time");
    }
    assert!(comes_up(&mut powered, Under::Nothing));
    powered.kill(1);
    for (path, bytes) in paths.iter().zip(on_disk) {
        if fs::metadata(path).and_then(|file| file.modified()).expect("a time") == SystemTime::UNIX_EPOCH {
            fs::write(path, bytes).expect("written");
        }
    }
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
}

#[test]
fn first_records_survive_the_loss_of_their_files() {
    let mut powered = started("first-records", FEW);
    // Now and then a checkpoint of the journal makes the names durable just before the cut.
    let has_lost_files = ["a", "b", "c"].into_iter().any(|topic| {
        write(&powered, FEW);
        powered.create_topic(topic, FEW);
        let mut load = Load::start_for_journal(&powered.cluster.bootstrap(), topic, FEW);
        load.wait_acked_in(FEW, DEADLINE);
        load.finish();
        powered.kill(1);
        let files =
            || segments(&powered).into_iter().filter(|path| path.to_string_lossy().contains(&format!("/{topic}-")));
        powered.cut(1, Policy::DropAll);
        let has_lost_files = files().count() < FEW as usize;
        assert!(comes_up(&mut powered, Under::Shim));
        assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), topic, FEW));
        has_lost_files
    });
    assert!(has_lost_files, "the first flush of a log syncs no name");
}

#[test]
fn a_flipped_bit_in_the_journal_loses_nothing() {
    let (mut powered, load) = after_power_cut("journal-bit");
    let file = edit_journal(&powered, |bytes| bytes[FIRST_RECORD] ^= 4);
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    assert_reported_and_kept(&powered, &file, "the journal is damaged");
}

#[test]
fn a_zeroed_first_sector_of_the_journal_loses_nothing() {
    let (mut powered, load) = after_power_cut("journal-header");
    let file = edit_journal(&powered, |bytes| bytes[..FIRST_FRAME].fill(0));
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    assert_reported_and_kept(&powered, &file, "the journal is damaged");
}

#[test]
fn a_destroyed_record_in_the_journal_harms_only_its_partition() {
    let (mut powered, load) = after_power_cut("journal-record");
    let mut harmed = 0;
    let file = edit_journal(&powered, |bytes| {
        harmed = i32::from(bytes[FIRST_ENTRY + 20]);
        bytes[FIRST_RECORD..][..6].fill(0xff);
    });
    let found = start_and_read(&mut powered, FEW);
    load.acks.acked.lock().unwrap().retain(|_, (partition, _)| *partition != harmed);
    assert_exactly_once(&load.acks, &found);
    assert_reported_and_kept(&powered, &file, "the journal is damaged");
    assert_eq!(powered.log(1).matches("were damaged or lost").count(), 1, "one replica is reported");
}

#[test]
fn an_unreadable_block_behind_the_last_frame_loses_nothing() {
    let (mut powered, load) = after_power_cut("journal-block");
    let file = edit_journal(&powered, |_| ());
    powered.set_faults(1, &[Fault::BadPage { file: file.clone(), page: 250 }]);
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    assert_reported_and_kept(&powered, &file, "cannot read a part of the journal");
    assert!(!powered.log(1).contains("were damaged or lost"));
}

#[test]
fn a_replay_writes_over_an_unreadable_block_of_a_segment() {
    let (mut powered, load, page) = killed("segment-block", 1, last_journaled_page);
    let file = segments(&powered).pop().expect("a segment");
    powered.set_faults(1, &[Fault::BadPage { file, page }]);
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, 1));
    assert!(powered.log(1).contains("the journal's copy is written over it"));
}

#[test]
fn old_errors_in_all_segments_do_not_stop_a_start() {
    let mut powered = started("old-errors", FEW);
    powered.cluster.create_topic("unsynced", 1, 1, &["highwater.durability=page-cache"]);
    let load = write(&powered, FEW);
    let mut unsynced = Load::start_slow(&powered.cluster.bootstrap(), "unsynced", 1, Duration::from_millis(100));
    unsynced.wait_acked(1, DEADLINE);
    unsynced.finish();
    powered.kill(1);
    powered.set_faults(1, &Vec::from_iter(segments(&powered).into_iter().map(|file| Fault::OldError { file })));
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    let reports = powered.log(1).lines().filter(|line| line.contains("the disk failed to write them")).count();
    assert_eq!(reports, segments(&powered).len(), "each replica is reported, with or without entries in the journal");

    // The same errors, after a run that has noticed one of them.
    powered.kill(1);
    powered.forget(1);
    fs::write(powered.data(1).join("partitions/.lossy"), "").expect("written");
    powered.set_faults(1, &Vec::from_iter(segments(&powered).into_iter().map(|file| Fault::OldError { file })));
    assert!(comes_up(&mut powered, Under::Shim));
}

/// A kill during a failing sync leaves neither the error nor a note of it.
#[test]
fn a_start_finds_bytes_that_the_disk_lacks_without_any_error() {
    let mut powered = started("gone-errors", FEW);
    let load = write(&powered, FEW);
    powered.kill(1);
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    assert!(!powered.log(1).contains("the disk lacked"), "a healthy disk raises no alarm");

    powered.kill(1);
    let files = [segments(&powered).pop().expect("a segment"), powered.data(1).join("metadata/db")];
    powered.set_faults(1, &files.map(|file| Fault::OnlyCached { file }));
    assert_exactly_once(&load.acks, &start_and_read(&mut powered, FEW));
    let count = |text| powered.log(1).matches(text).count();
    let found = ["the disk lacked records", "a write to the disk failed before", "the disk lacked metadata"].map(count);
    assert_eq!(found, [1, 1, 1], "both files are written again, and one replica is reported");
}

/// The first release ignores a journal. A run without the journal's files stands for it.
#[test]
fn a_journal_that_is_older_than_the_last_run_is_not_replayed() {
    let (mut powered, _) = after_power_cut("stale");
    let journal = journal_files(&powered).map(|path| (fs::read(&path).expect("a journal"), path));
    journal.iter().for_each(|(_, path)| fs::remove_file(path).expect("removed"));
    assert!(comes_up(&mut powered, Under::Shim));
    write(&powered, FEW);
    let newer = BTreeSet::from_iter(records(&powered, FEW));
    for (round, end) in (1..).zip([PowerCutCluster::kill, PowerCutCluster::stop]) {
        end(&mut powered, 1);
        powered.forget(1);
        journal.iter().for_each(|(bytes, path)| fs::write(path, bytes).expect("written"));
        let found = BTreeSet::from_iter(start_and_read(&mut powered, FEW));
        assert_eq!(newer.symmetric_difference(&found).count(), 0, "records that differ, of {}", newer.len());
        assert_eq!(powered.log(1).matches("the journal is older than the last run").count(), round);
    }
}
