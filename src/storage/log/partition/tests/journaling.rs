//! The journal under crashes. A test plays a power cut by shortening a segment to the bytes that were synced in it.

use super::inspecting::problems;
use crate::config::LogConfig;
use crate::disk::folder::LogFolder;
use crate::disk::journal::lap::{Frame, Lap};
use crate::inspect::unreplayed::incomplete_segments;
use crate::partition::log::PartitionLog;
use crate::testing::{compact, config, flush, keyed, new_folder, open, records_of};
use highwater_ids::*;
use highwater_platform::disk::faults::{Fault, Operation, arm, end_after};
use highwater_platform::disk::{self, File, Reach};
use highwater_records::builder::BatchBuilder;
use std::io;
use std::path::PathBuf;
use tempfile::TempDir;

/// A log with the value "first" in its segment, and an empty journal.
struct Stage {
    log: PartitionLog,
    folder: LogFolder,
    data: TempDir,
    synced_bytes: u64,
}

impl Stage {
    fn new() -> Stage {
        let (data, folder) = new_folder(false);
        let log = open(&folder, LogConfig { compact: true, ..config() });
        let mut stage = Stage { log, folder, data, synced_bytes: 0 };
        assert!(stage.checkpoint().unwrap());
        stage.append("first").unwrap();
        assert!(stage.log.begin_journaled_flush().is_none(), "the name of the segment is not durable yet");
        flush(&mut stage.log);
        Stage { synced_bytes: stage.log.size_bytes(), ..stage }
    }

    fn append(&mut self, value: &str) -> io::Result<()> {
        let batch = keyed(BatchBuilder::new(), &[("key", Some(value))]);
        self.log.append_as_leader(&batch, LeaderEpoch(0), 0).map(drop).map_err(io::Error::other)
    }

    fn journal(&mut self, value: &str) -> io::Result<()> {
        self.append(value)?;
        let task = self.log.begin_journaled_flush().ok_or_else(|| io::Error::other("the journal has no room"))?;
        let result = task.sync();
        self.log.end_flush(&task, &result);
        result
    }

    fn checkpoint(&self) -> io::Result<bool> {
        self.folder.context().journal.checkpoint()
    }

    /// The file of the first lap.
    fn journal_file(&self) -> PathBuf {
        self.folder.path().join(".journal-1")
    }

    fn damage_in_journal(&self, value: &str) {
        let bytes = disk::read_file(&self.journal_file()).unwrap().unwrap();
        let at = bytes.windows(value.len()).position(|found| found == value.as_bytes()).unwrap();
        File::open(&self.journal_file()).unwrap().write_at(b"?", at as u64).unwrap();
    }

    /// Zeroes the header of the frame with this number, so that nothing of the frame is known.
    fn lose_frame(&self, number: usize) {
        let bytes = disk::read_file(&self.journal_file()).unwrap().unwrap();
        let salt = &bytes[4096..][..8];
        let at = (4096..).filter(|at| bytes[*at..].starts_with(salt)).nth(number).unwrap();
        File::open(&self.journal_file()).unwrap().write_at(&[0; 16], at as u64).unwrap();
    }

    fn cut_power(self) -> TempDir {
        self.log.active().log.get().unwrap().set_len(self.synced_bytes).unwrap();
        self.kill()
    }

    fn kill(self) -> TempDir {
        self.data
    }
}

/// Returns the values after a start, and whether the log is reported as damaged.
fn recovered(data: &TempDir) -> (String, bool) {
    let folder = LogFolder::open(data.path(), false).unwrap();
    assert!(!folder.may_have_lost_writes());
    let log = open(&folder, config());
    let values: Vec<String> = records_of(&log).into_iter().filter_map(|(_, _, value)| value).collect();
    (values.join(" "), log.damage().is_some())
}

fn values(data: &TempDir) -> Vec<String> {
    let folder = LogFolder::open(data.path(), false).unwrap();
    let log = open(&folder, config());
    assert!(!folder.may_have_lost_writes() && log.damage().is_none());
    records_of(&log).into_iter().filter_map(|(_, _, value)| value).collect()
}

#[test]
fn a_start_restores_the_records_even_after_a_crash_at_any_step_of_the_replay() {
    for changes in 0.. {
        let mut stage = Stage::new();
        stage.journal("second").unwrap();
        stage.journal("third").unwrap();
        assert_eq!(stage.log.durable_end(), Offset(3));
        let data = stage.cut_power();
        let crash = end_after(data.path(), changes);
        let is_through = LogFolder::open(data.path(), false).is_ok();
        drop(crash);
        assert_eq!(values(&data), ["first", "second", "third"], "after {changes} changes");
        if is_through {
            break;
        }
    }
}

#[test]
fn an_append_during_a_flush_goes_into_the_next_one() {
    let mut stage = Stage::new();
    stage.append("second").unwrap();
    let task = stage.log.begin_journaled_flush().unwrap();
    stage.append("third").unwrap();
    assert_eq!(stage.log.end_flush(&task, &task.sync()), Offset(2));
    stage.journal("fourth").unwrap();
    assert_eq!(values(&stage.cut_power()), ["first", "second", "third", "fourth"]);
}

#[test]
fn truncated_records_come_back_neither_from_the_journal_nor_from_memory() {
    let mut stage = Stage::new();
    stage.journal("diverged").unwrap();
    stage.append("diverged, and not committed yet").unwrap();
    let late = stage.log.begin_journaled_flush().unwrap();
    stage.log.truncate_to(Offset(1)).unwrap();
    stage.log.end_flush(&late, &late.sync());
    let batch = keyed(BatchBuilder::new(), &[("key", Some("a")), ("key", Some("b"))]);
    stage.log.append_as_leader(&batch, LeaderEpoch(1), 0).unwrap();
    flush(&mut stage.log);
    let read = |reach| stage.log.reader().read_within(reach, Offset(1), 1000, Offset(3), true).unwrap().bytes;
    assert_eq!(read(Reach::PageCache), read(Reach::Disk));
    assert_eq!(values(&stage.kill()), ["first", "a", "b"]);
}

#[test]
fn no_entry_is_written_into_another_file_of_the_same_name() {
    let restarted = |mut stage: Stage| {
        stage.log.restart_at(Offset::ZERO).unwrap();
        stage
    };
    let made_anew = |Stage { log, folder, data, synced_bytes }| {
        let id = log.id;
        drop(log);
        folder.delete(id).unwrap();
        Stage { log: open(&folder, config()), folder, data, synced_bytes }
    };
    let long = "x".repeat(500);
    for replace in [restarted, made_anew, |stage| stage] {
        let mut stage = Stage::new();
        stage.journal("second").unwrap();
        let mut stage = replace(stage);
        stage.append(&long).unwrap();
        if stage.log.log_end() > Offset(1) {
            stage.log.roll().unwrap();
        }
        flush(&mut stage.log);
        compact(&mut stage.log, 2_000, 10).unwrap();
        assert_eq!(values(&stage.kill()), [long.as_str()]);
    }
}

#[test]
fn a_checkpoint_keeps_the_entries_of_a_segment_that_it_cannot_sync() {
    let mut stage = Stage::new();
    stage.journal("second").unwrap();
    let broken = arm(stage.log.folder(), Fault::broken(Operation::Sync));
    stage.checkpoint().unwrap_err();
    drop(broken);
    stage.checkpoint().expect_err("a disk error is final");
    assert_eq!(values(&stage.cut_power()), ["first", "second"]);
}

#[test]
fn frames_of_an_earlier_lap_are_not_replayed() {
    let mut stage = Stage::new();
    ["old 1", "old 2"].into_iter().for_each(|value| stage.journal(value).unwrap());
    stage.checkpoint().unwrap();
    stage.log.truncate_to(Offset(1)).unwrap();
    stage.checkpoint().unwrap();
    stage.journal("new 1").unwrap();
    assert_eq!(values(&stage.cut_power()), ["first", "new 1"]);
}

#[test]
fn a_replay_removes_a_file_whose_header_may_be_unsynced_before_the_one_with_its_releases() {
    let mut stage = Stage::new();
    stage.journal("diverged").unwrap();
    let (older, on_disk) = (stage.journal_file(), disk::read_file(&stage.journal_file()).unwrap().unwrap());
    stage.append("diverged too").unwrap();
    let late = stage.log.begin_journaled_flush().unwrap();
    stage.checkpoint().unwrap();
    stage.log.end_flush(&late, &late.sync());
    stage.log.truncate_to(Offset(1)).unwrap();
    let data = stage.kill();
    let crash = end_after(data.path().join("partitions/.journal-1").as_path(), 0);
    assert!(LogFolder::open(data.path(), false).is_err());
    drop(crash);
    // A real crash would not have been noted as a disk error.
    disk::remove_file(&data.path().join("partitions/.lossy")).unwrap();
    // The power cut takes back the header that the checkpoint wrote.
    File::open(&older).unwrap().write_at(&on_disk, 0).unwrap();
    assert_eq!(values(&data), ["first"]);
}

#[test]
fn a_torn_last_frame_is_left_out_and_damage_before_it_is_reported() {
    let damaged = |value| {
        let mut stage = Stage::new();
        ["second", "third"].into_iter().for_each(|value| stage.journal(value).unwrap());
        stage.damage_in_journal(value);
        stage.cut_power()
    };
    assert_eq!(values(&damaged("third")), ["first", "second"]);
    assert_eq!(recovered(&damaged("second")), ("first".into(), true));
    assert_eq!(values(&damaged("JRNL")), ["first", "second", "third"], "the header has a copy");
}

#[test]
fn any_flipped_bit_of_a_frame_is_corrected() {
    let mut stage = Stage::new();
    ["second", "third"].into_iter().for_each(|value| stage.journal(value).unwrap());
    let mut bytes = disk::read_file(&stage.journal_file()).unwrap().unwrap();
    bytes.truncate(8192);
    let intact = |bytes: &[u8]| -> Vec<Vec<u8>> {
        let entries = |frame| if let Frame::Intact(entries) = frame { Some(entries.to_vec()) } else { None };
        Lap::parse(bytes, &[]).frames.into_iter().filter_map(entries).collect()
    };
    let frames = intact(&bytes);
    assert_eq!(frames.len(), 2);
    for bit in 0..8 * (2 * 16 + frames.concat().len()) {
        bytes[4096 + bit / 8] ^= 1 << (bit % 8);
        assert_eq!(intact(&bytes), frames, "bit {bit}");
        bytes[4096 + bit / 8] ^= 1 << (bit % 8);
    }
}

#[test]
fn a_lost_frame_is_reported_and_the_entries_before_it_are_replayed() {
    let mut stage = Stage::new();
    ["second", "third", "fourth"].into_iter().for_each(|value| stage.journal(value).unwrap());
    stage.lose_frame(1);
    assert_eq!(recovered(&stage.cut_power()), ("first second".into(), true));
}

#[test]
fn a_lost_frame_of_another_log_harms_no_log_that_goes_on_behind_it() {
    let mut stage = Stage::new();
    let mut other = stage.folder.log(TopicPartition { partition: 9, ..stage.log.id }, "t", config()).unwrap();
    let batch = keyed(BatchBuilder::new(), &[("key", Some("other"))]);
    other.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
    flush(&mut other);
    stage.journal("second").unwrap();
    other.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
    other.begin_journaled_flush().unwrap().sync().unwrap();
    stage.journal("third").unwrap();
    stage.lose_frame(1);
    let note = other.folder().join("damage");
    drop(other);
    let data = stage.cut_power();
    assert_eq!(values(&data), ["first", "second", "third"]);
    assert!(disk::exists(&note), "the other log may have been in the lost frame");
}

#[test]
fn entries_before_a_lost_release_do_not_overwrite_newer_records() {
    let mut stage = Stage::new();
    ["diverged", "diverged too"].into_iter().for_each(|value| stage.journal(value).unwrap());
    stage.log.truncate_to(Offset(1)).unwrap();
    stage.append("synced").unwrap();
    flush(&mut stage.log);
    stage.synced_bytes = stage.log.size_bytes();
    stage.journal("newest").unwrap();
    stage.lose_frame(2);
    assert_eq!(recovered(&stage.cut_power()), ("first synced newest".into(), true));
}

#[test]
fn a_stale_journal_is_not_replayed_even_after_a_crash_at_any_step() {
    for (rolls, changes) in [false, true].into_iter().flat_map(|rolls| (0..20).map(move |changes| (rolls, changes))) {
        let mut stage = Stage::new();
        stage.journal("lost").unwrap();
        let (path, stale) = (stage.journal_file(), disk::read_file(&stage.journal_file()).unwrap().unwrap());
        stage.log.truncate_to(Offset(1)).unwrap();
        if rolls {
            stage.log.roll().unwrap();
        }
        stage.append("newer").unwrap();
        flush(&mut stage.log);
        let data = stage.kill();
        File::open(&path).unwrap().write_at(&stale, 0).unwrap();
        let crash = end_after(data.path(), changes);
        drop((LogFolder::open(data.path(), false), crash));
        assert_eq!(recovered(&data), ("first newer".into(), true), "rolls: {rolls}, after {changes} changes");
    }
}

#[test]
fn the_journal_keeps_a_third_of_the_open_files_at_most() {
    let data = tempfile::tempdir().unwrap();
    let folder = LogFolder::open_with(data.path(), false, 6, disk::free_space::FreeSpace::of(data.path())).unwrap();
    assert!(folder.context().journal.checkpoint().unwrap());
    let batch = keyed(BatchBuilder::new(), &[("key", Some("value"))]);
    let is_journaled = [0, 1, 2].map(|partition| {
        let mut log = folder.log(TopicPartition::new(TopicId::default(), partition), "t", config()).unwrap();
        log.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
        flush(&mut log);
        log.append_as_leader(&batch, LeaderEpoch(0), 0).unwrap();
        log.begin_journaled_flush().is_some()
    });
    assert_eq!(is_journaled, [true, true, false]);
}

#[test]
fn a_full_journal_or_disk_leaves_the_flush_to_the_segment() {
    let mut stage = Stage::new();
    let taken = (0..100).take_while(|_| stage.journal(&"x".repeat(60_000)).is_ok()).count();
    assert_eq!(taken, 16, "the first file has 1 MiB");
    flush(&mut stage.log);

    // A file system that copies on write needs free space even to overwrite.
    let _full = arm(&stage.journal_file(), Fault::full_after(10));
    stage.journal("last").unwrap();
    assert!(!disk::exists(&stage.journal_file()) && !stage.folder.is_offline());
    assert_eq!(stage.log.durable_end(), stage.log.log_end());
}

#[test]
fn a_failed_commit_acknowledges_nothing() {
    let mut stage = Stage::new();
    let _broken = arm(&stage.journal_file(), Fault::broken(Operation::Sync));
    stage.journal("second").unwrap_err();
    assert_eq!(stage.log.durable_end(), Offset(1));
    assert!(stage.folder.is_offline());
}

#[test]
fn the_log_command_tells_of_records_that_only_the_journal_has_and_of_its_damage() {
    let mut stage = Stage::new();
    stage.journal("second").unwrap();
    stage.journal("third").unwrap();
    let segment = stage.log.active().log.path();
    assert_eq!(problems(stage.data.path()), [""; 0]);
    assert!(incomplete_segments(&[stage.data.path().into()]).is_empty());

    stage.log.active().log.get().unwrap().set_len(stage.synced_bytes).unwrap();
    for path in [stage.data.path(), stage.folder.path(), stage.log.folder(), &segment] {
        assert_eq!(incomplete_segments(&[path.into()]), std::slice::from_ref(&segment), "{}", path.display());
    }
    assert!(incomplete_segments(&[stage.log.folder().join("checkpoint")]).is_empty());
    stage.damage_in_journal("second");
    assert_eq!(problems(stage.data.path()), [".journal-1: bytes have changed after they were synced"]);
}
