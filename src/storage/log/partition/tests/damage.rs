//! Bits that flip on the disk. They are found wherever they are, cut off when asked, and never forgotten in between.

use crate::config::LogConfig;
use crate::damage::Damage;
use crate::disk::folder::LogFolder;
use crate::error::TruncateError;
use crate::partition::log::PartitionLog;
use crate::partition::patch::PatchOutcome;
use crate::partition::scrub::{ScrubCursor, ScrubProgress};
use crate::testing::{Batch, batches_in, config, new_folder, open, valid};
use bytes::Bytes;
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use highwater_records::control::{Marker, Outcome, marker_batch};
use highwater_records::validate::ValidBatches;
use std::path::Path;

const ALL: Offset = Offset(i64::MAX);

fn small() -> LogConfig {
    LogConfig { segment_bytes: 600, index_interval_bytes: 100, ..config() }
}

fn append(log: &mut PartitionLog, records: i32) {
    log.append_as_leader(&valid(Batch::at(0).records(records).value(vec![7; 60]).bytes()), LeaderEpoch(2), 0).unwrap();
}

/// Twelve batches of two records in several segments.
fn write(folder: &LogFolder) -> PartitionLog {
    let mut log = open(folder, small());
    for _ in 0..12 {
        append(&mut log, 2);
    }
    assert!(log.segments.len() > 2);
    log
}

/// Flips one bit of the byte at `position`.
fn flip(path: &Path, position: u64) {
    let file = File::open(path).unwrap();
    let mut byte = [0];
    file.read_at(&mut byte, position).unwrap();
    file.write_at(&[byte[0] ^ 4], position).unwrap();
}

/// Flips two bits, which no CRC can locate.
fn spoil(path: &Path, position: u64) {
    let file = File::open(path).unwrap();
    file.write_at(&[file.read_vec_at(1, position).unwrap()[0] ^ 12], position).unwrap();
}

/// Spoils the magic of the batch at `position`, and the CRC that could confirm a repair.
fn lose_header(path: &Path, position: u64) {
    (16..18).for_each(|byte| spoil(path, position + byte));
}

/// Makes a whole pass in small steps.
fn pass(log: &PartitionLog, step: u64) -> Option<Damage> {
    let (reader, mut cursor, mut bytes) = (log.reader(), ScrubCursor::default(), 0);
    for _ in 0..1_000 {
        let ScrubProgress { next, bytes: read, damage } = reader.check(cursor, ALL, step).unwrap();
        bytes += read;
        match next {
            Some(next) => cursor = next,
            None => {
                let whole = log.log_start() > Offset(0) || bytes == log.size_bytes();
                assert!(damage.is_some() || whole, "a pass looks at every byte once");
                return damage;
            }
        }
    }
    panic!("a pass ends")
}

#[test]
fn every_flipped_bit_is_found_and_only_its_batch_is_given_up() {
    let (_data, folder) = new_folder(false);
    let log = write(&folder);
    for step in [1, 200, 1 << 20] {
        assert_eq!(pass(&log, step), None, "a good log is good, in steps of {step}");
    }
    let segment = &log.segments[1];
    let path = segment.log.path();
    let bytes = disk::read_file(&path).unwrap().unwrap();
    let end = log.segments[2].base;
    for batch in batches_in(&bytes[..segment.size() as usize]) {
        for at in 0..batch.size as u64 {
            // The leader epoch, in bytes 12 to 15, lies outside the CRC. It is compared with the epochs that the log
            // knows.
            flip(&path, batch.position as u64 + at);
            let damage = pass(&log, 1 << 20).unwrap_or_else(|| panic!("byte {at} of {:?} unnoticed", batch.header));
            assert_eq!(damage.from, batch.header.base_offset, "byte {at}");
            let next = batch.header.end_offset();
            assert!(damage.to == next || damage.to == end, "byte {at}: {damage:?}");
            // A flip in the records themselves costs only this batch.
            assert!(at < 61 || damage.to == next, "byte {at}: {damage:?}");
            flip(&path, batch.position as u64 + at);
        }
    }
    assert_eq!(pass(&log, 1 << 20), None);
}

#[test]
fn known_damage_outlives_a_restart_and_is_cut_when_told() {
    for (what, byte) in [("records", 70), ("a header", 16), ("a length", 8)] {
        let (data, folder) = new_folder(false);
        let mut log = write(&folder);
        let place = log.segments[1].locate(log.segments[1].base + 3).unwrap().unwrap();
        let from = place.header.base_offset;
        flip(&log.segments[1].log.path(), place.position + byte);
        let damage = pass(&log, 1 << 20).unwrap();
        assert_eq!(damage.from, from, "{what}");
        log.note_damage(damage.clone());
        log.close().unwrap();
        drop((log, folder));

        let folder = LogFolder::open(data.path(), true).unwrap();
        let mut log = open(&folder, small());
        assert_eq!(log.damage(), Some(&damage), "{what}");
        assert_eq!(log.log_end(), Offset(24), "opening cuts nothing");
        assert_eq!(log.cut_damage().unwrap(), from);
        assert_eq!((log.log_end(), log.durable_end(), log.damage()), (from, from, None), "{what}");
        assert_eq!(pass(&log, 1 << 20), None);
        append(&mut log, 2);
        log.close().unwrap();
        drop((log, folder));
        let folder = LogFolder::open(data.path(), true).unwrap();
        let log = open(&folder, small());
        assert_eq!((log.log_end(), log.damage()), (from + 2, None), "{what}");
    }
}

#[test]
fn damage_is_filled_in_place_with_matching_batches() {
    for (what, byte) in [("records", 70), ("a header", 16), ("a length", 8)] {
        let (data, folder) = new_folder(false);
        let mut log = write(&folder);
        let segment = log.segments[1].clone();
        let path = segment.log.path();
        let good = Bytes::from(disk::read_file(&path).unwrap().unwrap()).slice(..segment.size() as usize);
        let batches = batches_in(&good);
        flip(&path, batches[1].position as u64 + byte);
        let damage = pass(&log, 1 << 20).unwrap();
        log.note_damage(damage.clone());
        let bad = disk::read_file(&path).unwrap().unwrap();

        let mut epoch = good[batches[1].position..].to_vec();
        epoch[15] += 1;
        let behind = good.slice(batches[2].position..);
        for (why, other) in [("another epoch", Bytes::from(epoch)), ("another place", behind)] {
            let batches = ValidBatches::from_leader(other).unwrap();
            assert!(matches!(log.patch_damage(&batches).unwrap(), PatchOutcome::DoesNotFit(_)), "{what}, {why}");
            assert_eq!(disk::read_file(&path).unwrap().unwrap(), bad, "{what}, {why}: nothing is changed");
            assert_eq!(log.damage(), Some(&damage));
        }

        for batch in &batches[1..] {
            let one = good.slice(batch.position..batch.position + batch.size);
            match log.patch_damage(&ValidBatches::from_leader(one).unwrap()).unwrap() {
                PatchOutcome::AllRepaired(_) => break,
                PatchOutcome::RepairedUpTo(next) => {
                    assert_eq!((next, log.damage().unwrap().from), (batch.header.end_offset(), next), "{what}");
                }
                PatchOutcome::DoesNotFit(why) => panic!("{what}: {why}"),
            }
        }
        assert_eq!(log.damage(), None, "{what}");
        assert_eq!(disk::read_file(&path).unwrap().unwrap()[..good.len()], good[..], "{what}");
        assert_eq!((pass(&log, 1 << 20), log.log_end()), (None, Offset(24)), "nothing behind it is given up");
        append(&mut log, 2);
        drop((log, segment, folder));
        let folder = LogFolder::open(data.path(), false).unwrap();
        let log = open(&folder, small());
        assert_eq!((log.damage(), log.log_end()), (None, Offset(26)), "{what}: after a crash");
    }
}

/// Makes a log whose second segment has lost the header of its second batch. Also returns that segment's good bytes.
fn with_a_lost_header(folder: &LogFolder) -> (PartitionLog, Bytes) {
    let mut log = write(folder);
    let segment = log.segments[1].clone();
    let good = Bytes::from(disk::read_file(&segment.log.path()).unwrap().unwrap()).slice(..segment.size() as usize);
    let batches = batches_in(&good);
    assert!(batches.len() > 2, "batches follow the damaged one");
    flip(&segment.log.path(), batches[1].position as u64 + 16);
    log.note_damage(pass(&log, 1 << 20).unwrap());
    let (from, to) = (batches[1].header.base_offset, log.segments[2].base);
    assert_eq!(
        log.damage().map(|d| (d.from, d.to)),
        Some((from, to)),
        "the damage reaches to the end of the segment, because its header is lost"
    );
    (log, good)
}

fn second_of(good: &Bytes) -> (ValidBatches, Offset) {
    let batch = batches_in(good)[1];
    let bytes = good.slice(batch.position..batch.position + batch.size);
    (ValidBatches::from_leader(bytes).unwrap(), batch.header.end_offset())
}

#[test]
fn filling_ends_where_the_logs_own_bytes_are_good_again() {
    let (_data, folder) = new_folder(false);
    let (mut log, good) = with_a_lost_header(&folder);
    // The other copy has only this batch, because it is damaged behind it.
    let (one, end) = second_of(&good);
    assert_eq!(log.patch_damage(&one).unwrap(), PatchOutcome::AllRepaired(end));
    assert_eq!((log.damage(), pass(&log, 1 << 20)), (None, None));
}

#[test]
fn the_damage_note_is_removed_once_the_repair_is_on_disk() {
    let (data, folder) = new_folder(true);
    let (mut log, good) = with_a_lost_header(&folder);
    log.flush_now().unwrap();
    let note = log.folder().join("damage");
    let text = disk::read_file(&note).unwrap().unwrap();
    let (one, _) = second_of(&good);
    log.patch_damage(&one).unwrap();
    assert!(log.has_unsynced_patches() && disk::exists(&note));
    let task = log.begin_flush().expect("the repaired bytes must be synced");
    let synced = task.sync();
    log.end_flush(&task, &synced);
    assert!(!log.has_unsynced_patches() && !disk::exists(&note));
    log.close().unwrap();
    drop((log, folder));

    // The note comes back with a power loss. The log's bytes then show that it is out of date.
    disk::write_atomic(&note, &text).unwrap();
    let folder = LogFolder::open(data.path(), true).unwrap();
    let log = open(&folder, small());
    assert_eq!((log.damage(), log.log_end(), disk::exists(&note)), (None, Offset(24), false));
}

/// The last batches of these logs, in one segment or two, have a wrong, later epoch after a crash. The logs are then to
/// lead in epoch 3.
#[test]
fn damaged_epochs_at_the_end_are_written_anew() {
    for first in [22, 14] {
        let data = tempfile::tempdir().unwrap();
        let mut folder = LogFolder::open(data.path(), false).unwrap();
        let mut log = write(&folder);
        assert_eq!(log.lower_leader_epochs_to(LeaderEpoch(2)).unwrap(), None);
        for offset in (first..24).step_by(2) {
            let at = log.segments.partition_point(|s| s.base <= Offset(offset)) - 1;
            let place = log.segments[at].locate(Offset(offset)).unwrap().unwrap();
            flip(&log.segments[at].log.path(), place.position + 13);
        }
        drop((log, folder));
        folder = LogFolder::open(data.path(), false).unwrap();
        log = open(&folder, small());
        assert_eq!((log.log_end(), log.damage()), (Offset(24), None), "in order, as far as recovery can tell");
        assert!(log.latest_epoch().unwrap().0 > LeaderEpoch(3));
        assert_eq!(log.lower_leader_epochs_to(LeaderEpoch(3)).unwrap(), Some(Offset(first)));
        assert_eq!(pass(&log, 1 << 20), None);
        log.begin_epoch(LeaderEpoch(3)).unwrap();
        log.append_as_leader(&valid(Batch::at(0).records(2).bytes()), LeaderEpoch(3), 0).unwrap();
        drop((log, folder));
        for clean in [false, true] {
            folder = LogFolder::open(data.path(), clean).unwrap();
            log = open(&folder, small());
            assert_eq!((log.log_end(), log.damage()), (Offset(26), None));
            let (below, from) = (log.epoch_at(Offset(first - 1)), log.epoch_at(Offset(first)));
            assert_eq!((below, from), (Some(LeaderEpoch(2)), Some(LeaderEpoch(3))));
            assert_eq!(pass(&log, 1 << 20), None);
            log.close().unwrap();
            drop((log, folder));
        }
    }
}

#[test]
fn a_damaged_epoch_that_the_log_knows_is_written_anew() {
    let (_data, folder) = new_folder(false);
    let mut log = write(&folder);
    let path = log.segments[1].log.path();
    let place = log.segments[1].locate(log.segments[1].base).unwrap().unwrap();
    let before = disk::read_file(&path).unwrap();
    flip(&path, place.position + 14);
    let damage = pass(&log, 1 << 20).unwrap();
    log.note_damage(damage.clone());
    assert!(log.repair_leader_epochs().unwrap());
    assert!(log.has_unsynced_patches() && log.damage().is_none());
    let task = log.begin_flush().unwrap();
    let synced = task.sync();
    log.end_flush(&task, &synced);
    assert!(!log.has_unsynced_patches() && pass(&log, 1 << 20).is_none());
    assert!(disk::read_file(&path).unwrap() == before, "as it was before");
    log.note_damage(damage);
    assert!(
        log.repair_leader_epochs().unwrap() && log.damage().is_none(),
        "damage that was repaired meanwhile is forgotten"
    );
}

#[test]
fn an_epoch_is_not_written_anew_where_more_is_damaged() {
    let (_data, folder) = new_folder(false);
    let mut log = write(&folder);
    let place = log.segments[0].locate(Offset(0)).unwrap().unwrap();
    for byte in [13, 70] {
        flip(&log.segments[0].log.path(), place.position + byte);
    }
    let damage = pass(&log, 1 << 20).unwrap();
    log.note_damage(damage.clone());
    assert!(!log.repair_leader_epochs().unwrap());
    assert_eq!((log.damage(), log.has_unsynced_patches()), (Some(&damage), false));
}

#[test]
fn bytes_behind_the_last_batch_of_a_sealed_segment_are_cut_off() {
    let (data, folder) = new_folder(false);
    let mut log = write(&folder);
    let (path, size, end) = (log.segments[0].log.path(), log.segments[0].size(), log.segments[1].base);
    log.close().unwrap();
    drop((log, folder));
    File::open(&path).unwrap().set_len(size + 100).unwrap();

    let folder = LogFolder::open(data.path(), true).unwrap();
    let mut log = open(&folder, small());
    assert!(log.trim_stray_bytes(&pass(&log, 1 << 20).unwrap()).unwrap());
    assert_eq!((disk::len(&path).unwrap(), log.segments[1].base, log.log_end()), (size, end, Offset(24)));
    assert_eq!(pass(&log, 1 << 20), None);
}

#[test]
fn damage_at_the_very_start_begins_the_copy_anew() {
    let (_data, folder) = new_folder(false);
    let mut log = write(&folder);
    log.advance_log_start(Offset(1)).unwrap();
    flip(&log.segments[0].log.path(), 16);
    let damage = pass(&log, 1 << 20).unwrap();
    assert_eq!(damage.from, Offset(0));
    log.note_damage(damage);
    assert_eq!(log.cut_damage().unwrap(), Offset(1));
    assert_eq!((log.log_start(), log.log_end()), (Offset(1), Offset(1)));
}

#[test]
fn damage_that_retention_takes_away_is_no_damage_any_more() {
    let (_data, folder) = new_folder(false);
    let mut log = write(&folder);
    flip(&log.segments[0].log.path(), 70);
    log.note_damage(pass(&log, 1 << 20).unwrap());
    log.advance_log_start(Offset(1)).unwrap();
    assert!(log.damage().is_some(), "half of the damaged batch still counts");
    log.advance_log_start(Offset(2)).unwrap();
    assert_eq!(log.damage(), None);
    assert_eq!(pass(&log, 1 << 20), None, "the scrub ignores damage below the log start");
}

/// Writes a log, spoils a byte in one of its last batches or cuts the file there, and opens the log after a crash.
/// Returns the damage found, the log's end, and the batch's offset.
fn crash_with(batch_from_end: usize, byte: u64, torn: bool) -> (Option<Damage>, Offset, Offset) {
    let (data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    for _ in 0..6 {
        append(&mut log, 2);
    }
    let (path, size) = (log.active().log.path(), log.active().size());
    drop((log, folder));
    let batches = batches_in(&disk::read_file(&path).unwrap().unwrap()[..size as usize]);
    let batch = batches[batches.len() - batch_from_end];
    if torn {
        File::open(&path).unwrap().set_len(batch.position as u64 + byte).unwrap();
    } else {
        // With its CRC, a header could be rebuilt.
        [17, byte].iter().for_each(|byte| spoil(&path, batch.position as u64 + byte));
    }
    let folder = LogFolder::open(data.path(), false).unwrap();
    let log = open(&folder, config());
    let (end, found) = (log.log_end(), log.damage().cloned());
    drop(log);
    // A second crash does not forget the damage.
    assert_eq!(open(&folder, config()).damage(), found.as_ref());
    (found, end, batch.header.base_offset)
}

#[test]
fn recovery_tells_damage_from_a_write_that_was_cut_short() {
    for byte in [0, 8, 16, 26, 60] {
        let (found, end, from) = crash_with(3, byte, false);
        assert_eq!(end, from, "the log ends before the damaged batch");
        let found = found.unwrap_or_else(|| panic!("byte {byte}: good batches follow, so this is damage"));
        assert!(found.is_cut() && found.from == from, "{found:?}");
    }
    let (found, end, from) = crash_with(3, 70, false);
    let found = found.map(|damage| damage.from..damage.to);
    assert_eq!((found, end), (Some(from..from + 2), Offset(12)), "an intact header leads to the later batches");
    assert!(crash_with(1, 16, false).0.is_some(), "a last batch with a lost header may have been acknowledged");
    let (found, end, from) = crash_with(1, 70, true);
    assert_eq!((found, end), (None, from), "a half-written last batch was never acknowledged, so it is no damage");
    let (found, end, from) = crash_with(1, 70, false);
    assert_eq!(
        (found.map(|damage| damage.from), end),
        (Some(from), from),
        "a whole last batch may have been acknowledged"
    );
}

#[test]
fn stray_bytes_behind_the_last_batch_of_a_sealed_segment_are_no_damage() {
    let (data, folder) = new_folder(false);
    let log = write(&folder);
    let (sealed, size, end) = (log.segments[0].log.path(), log.segments[0].size(), log.log_end());
    assert!(log.segments.len() > 2);
    drop((log, folder));
    File::open(&sealed).unwrap().write_at(&[7; 100], size).unwrap();
    for opening in ["first", "second"] {
        let folder = LogFolder::open(data.path(), false).unwrap();
        let log = open(&folder, small());
        assert_eq!((log.log_end(), log.damage()), (end, None), "{opening} opening");
    }
}

#[test]
fn a_lost_header_below_the_recovery_point_does_not_keep_the_log_closed() {
    let (data, folder) = new_folder(false);
    let mut log = write(&folder);
    let task = log.begin_flush().unwrap();
    let synced = task.sync();
    log.end_flush(&task, &synced);
    let (path, from) = (log.segments[1].log.path(), log.segments[1].base);
    let snapshots: Vec<_> = log.snapshots.paths(..).collect();
    drop((log, folder));
    lose_header(&path, 0);
    // Without the snapshots the producers are rebuilt from headers.
    snapshots.iter().for_each(|path| disk::remove_file(path).unwrap());
    let folder = LogFolder::open(data.path(), false).unwrap();
    let log = open(&folder, small());
    assert_eq!(log.log_end(), from);
    assert_eq!(log.damage().map(|d| (d.from, d.is_cut())), Some((from, true)));
}

/// Without index rows, the cut is searched for from the segment's beginning, and meets the lost header. With them, its
/// place is found behind the lost header, but the producers and the largest timestamp must be rebuilt from there.
#[test]
fn a_cut_above_a_lost_header_takes_no_folder_offline() {
    for index_interval_bytes in [1 << 20, 100] {
        for lost in [0, 2] {
            let (_data, folder) = new_folder(false);
            let mut log = open(&folder, LogConfig { index_interval_bytes, ..config() });
            for _ in 0..12 {
                append(&mut log, 2);
            }
            let place = log.active().locate(Offset(lost)).unwrap().unwrap();
            flip(&log.active().log.path(), place.position + 16);
            let error = log.truncate_to(Offset(20)).unwrap_err();
            assert!(
                matches!(error, TruncateError::Damaged { damaged_from, .. } if damaged_from == Offset(lost)),
                "{error}"
            );
            assert_eq!(log.log_end(), Offset(24), "nothing was cut");
            assert!(!folder.is_offline(), "a flipped bit is no failed disk");
            append(&mut log, 2);
            flip(&log.active().log.path(), place.position + 16);
            log.truncate_to(Offset(20)).unwrap();
            assert_eq!(log.log_end(), Offset(20));
        }
    }
}

#[test]
fn a_checking_reader_gets_no_flipped_bit_and_never_waits_or_skips() {
    let (_data, folder) = new_folder(false);
    let log = write(&folder);
    let reader = log.reader().checking();
    let intact: Vec<u8> =
        log.segments.iter().flat_map(|it| disk::read_file(&it.log.path()).unwrap().unwrap()).collect();
    for segment in log.segments.iter() {
        for position in 0..segment.size() {
            flip(&segment.log.path(), position);
            let (mut next, mut read) = (Offset(0), Vec::new());
            while let Ok(chunk) = reader.read(next, 1 << 20, ALL, true) {
                assert!(!chunk.bytes.is_empty(), "byte {position} of {}: a reader waits at {next}", segment.base);
                read.extend(&chunk.bytes);
                next = highwater_records::batch::batches(&chunk.bytes).last().unwrap().unwrap().header.end_offset();
            }
            assert!(intact.starts_with(&read), "byte {position} of {}", segment.base);
            assert!(reader.check(ScrubCursor::at(next), ALL, 1 << 20).unwrap().damage.is_some());
            flip(&segment.log.path(), position);
        }
    }
}

#[test]
fn recovery_corrects_one_flipped_bit_anywhere_in_a_batch() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    (0..4).for_each(|_| append(&mut log, 1));
    let (path, size) = (log.active().log.path(), log.active().size() as usize);
    drop(log);
    let file = File::open(&path).unwrap();
    let good = file.read_vec_at(size, 0).unwrap();
    for position in size / 4..size / 2 {
        file.write_at(&[good[position] ^ (1 << (position % 8))], position as u64).unwrap();
        assert_eq!(open(&folder, config()).damage(), None, "byte {position}");
        assert_eq!(file.read_vec_at(size, 0).unwrap(), good, "byte {position}");
    }
}

#[test]
fn damage_without_another_copy_is_corrected_or_blanked() {
    for byte in [8, 16, 70] {
        let (_data, folder) = new_folder(false);
        let mut log = write(&folder);
        let (path, from) = (log.segments[1].log.path(), log.segments[1].base);
        flip(&path, byte);
        log.note_damage(pass(&log, 1 << 20).unwrap());
        assert!(log.correct_flipped_bit().unwrap() && pass(&log, 1 << 20).is_none());
        spoil(&path, byte);
        log.note_damage(pass(&log, 1 << 20).unwrap());
        assert!(!log.correct_flipped_bit().unwrap());
        assert_eq!(log.is_damage_in_records().unwrap(), byte == 70);
        assert_eq!(log.blank_damage().unwrap(), Some(from..from + 2));
        assert_eq!((log.damage(), pass(&log, 1 << 20)), (None, None));
        let blank = log.reader().read(from, 1, ALL, true).unwrap().bytes;
        assert_eq!(highwater_records::control::decode_batch(&blank, 1 << 20).unwrap(), None);
        ValidBatches::from_leader(blank).unwrap();
    }
}

#[test]
fn recovery_corrects_no_records_that_may_have_wider_damage() {
    for value in [vec![7; 20_000], vec![0; 2_000]] {
        let (_data, folder) = new_folder(false);
        let mut log = open(&folder, config());
        log.append_as_leader(&valid(Batch::at(0).value(value).bytes()), LeaderEpoch(2), 0).unwrap();
        append(&mut log, 1);
        let path = log.active().log.path();
        drop(log);
        flip(&path, 45);
        assert_eq!(open(&folder, config()).damage(), None, "a bit of the header");
        flip(&path, 100);
        let log = open(&folder, config());
        assert_eq!((log.damage().map(|it| it.from..it.to), log.log_end()), (Some(Offset(0)..Offset(1)), Offset(2)));
    }
}

#[test]
fn kept_damage_does_not_hide_a_later_cut() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    (0..4).for_each(|_| append(&mut log, 1));
    let (path, size) = (log.active().log.path(), log.active().size());
    drop(log);
    spoil(&path, 70);
    let found = || open(&folder, config()).damage().map(|it| it.from..it.to);
    assert_eq!(found(), Some(Offset(0)..Offset(1)));
    lose_header(&path, size / 2);
    for opening in ["first", "second"] {
        assert_eq!(found(), Some(Offset(2)..Offset(2)), "{opening} opening");
    }
}

#[test]
fn recovery_rebuilds_headers_and_markers_with_several_wrong_bits() {
    let (_data, folder) = new_folder(false);
    let mut log = open(&folder, config());
    (0..4).for_each(|_| append(&mut log, 2));
    let (path, marker_at) = (log.active().log.path(), log.active().size() as usize);
    drop(log);
    let abort = Marker { outcome: Outcome::Abort, coordinator_epoch: 0x0101 };
    let marker = marker_batch(ProducerId(1), ProducerEpoch(0), abort, 5).unwrap();
    let header = BatchHeader { base_offset: Offset(8), leader_epoch: LeaderEpoch(2), ..batches_in(&marker)[0].header };
    let file = File::open(&path).unwrap();
    let good = [&file.read_vec_at(marker_at, 0).unwrap()[..], &header.encode(), &marker[HEADER_BYTES..]].concat();
    let fields = [0..8, 8..12, 12..16, 13..15, 0..17, 23..27, 57..61].map(|bytes| (marker_at / 4, bytes));
    for (start, bytes) in fields.into_iter().chain((21..marker.len()).map(|at| (marker_at, at..at + 1))) {
        let mut bad = good.clone();
        bad[start..][bytes.clone()].iter_mut().for_each(|byte| *byte ^= 0xa5);
        file.write_at(&bad, 0).unwrap();
        assert_eq!(open(&folder, config()).damage(), None, "{bytes:?} at {start}");
        assert_eq!(file.read_vec_at(good.len(), 0).unwrap(), good, "{bytes:?} at {start}");
    }
}
