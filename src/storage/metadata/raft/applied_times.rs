//! The times at which entries of the metadata log were applied, to be shown with events.
//!
//! The log carries no times, because released nodes read its entries, and `apply` knows no clock. So each node notes
//! the time at which it applies an entry, in a small file beside the log. A leader sends its notes along with the
//! entries that a follower missed. A time that nobody noted stays unknown.

use highwater_ids::RaftIndex;
use highwater_platform::disk::File;
use highwater_platform::threads::inbox::{self, Inbox, Sender, Taken};
use highwater_platform::threads::worker::{self, Next};
use highwater_platform::{clock, disk};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

const FILE: &str = "times";
/// More than the log and the history of events keep.
const KEPT_MAX: usize = 20_000;
/// Index and milliseconds since 1970, both in little-endian order.
const NOTE_BYTES: usize = 16;
/// Notes that may wait for the disk. Further ones are not kept over a restart.
const WAITING_MAX: usize = 4_096;

type Note = (u64, i64);

/// Invariant: indexes and times of `notes` are positive, and indexes ascend.
pub(crate) struct AppliedTimes {
    notes: Mutex<VecDeque<Note>>,
    /// Entries up to this one were in the log when the node started, so the present time says nothing about them.
    log_end_at_start: u64,
    /// The way to the worker that writes the file. Writing may wait for a slow disk, and applying must not.
    disk: Option<Sender<Note>>,
}

impl AppliedTimes {
    /// `log_end_at_start` is the last entry that the log holds. If the file cannot be read or written, only times are
    /// lost.
    pub(crate) fn open(folder: &Path, log_end_at_start: RaftIndex) -> AppliedTimes {
        let path = folder.join(FILE);
        let (sender, receiver) = inbox::bounded(WAITING_MAX);
        let opened = disk::read_file(&path).and_then(|bytes| {
            let notes = parse(&bytes.unwrap_or_default());
            let mut writer = Writer::begin(path.clone(), &notes)?;
            worker::start("applied-times", sender.signal(), move || writer.step(&receiver))?;
            Ok(notes)
        });
        let notes = opened.as_ref().cloned().unwrap_or_default();
        if let Err(error) = &opened {
            logging::warn!(%error, path = %path.display(), "the times of past events are not kept over a restart");
        }
        AppliedTimes {
            notes: Mutex::new(notes),
            log_end_at_start: log_end_at_start.0,
            disk: opened.is_ok().then_some(sender),
        }
    }

    /// Returns the time of an entry that is being applied. A new entry gets the present time, which is noted. An entry
    /// that was applied before has its noted time, if there is one.
    pub(crate) fn applied(&self, index: RaftIndex) -> Option<i64> {
        let mut notes = self.notes.lock();
        let newest = notes.back().map_or(0, |(newest, _)| *newest);
        if index.0 <= newest.max(self.log_end_at_start) {
            return at(&notes, index.0);
        }
        let now = clock::wall_ms();
        self.push(&mut notes, (index.0, now));
        Some(now)
    }

    /// Returns the times to send along with the entries from `first` on, as far as they were applied here. 0 stands for
    /// an unknown time.
    pub(crate) fn times_from(&self, first: RaftIndex, count: usize) -> Vec<i64> {
        let notes = self.notes.lock();
        let newest = notes.back().map_or(0, |(newest, _)| *newest);
        let indexes = (first.0..=newest).take(count);
        indexes.map(|index| at(&notes, index).unwrap_or(0)).collect()
    }

    /// Takes over the times that [`AppliedTimes::times_from`] returned on the leader.
    pub(crate) fn learn(&self, first: RaftIndex, times: &[i64]) {
        let mut notes = self.notes.lock();
        for note in (first.0..).zip(times.iter().copied()) {
            let newest = notes.back().map_or(0, |(newest, _)| *newest);
            if note.0 > newest && note.1 > 0 {
                self.push(&mut notes, note);
            }
        }
    }

    fn push(&self, notes: &mut VecDeque<Note>, note: Note) {
        if notes.len() >= KEPT_MAX {
            notes.pop_front();
        }
        notes.push_back(note);
        if let Some(disk) = &self.disk {
            let _too_slow = disk.try_send(note);
        }
    }
}

fn at(notes: &VecDeque<Note>, index: u64) -> Option<i64> {
    let position = notes.binary_search_by_key(&index, |(index, _)| *index).ok()?;
    notes.get(position).map(|(_, at_ms)| *at_ms)
}

/// Reads the notes up to the first invalid one. The file is never synced, so its end may be damaged.
fn parse(bytes: &[u8]) -> VecDeque<Note> {
    let mut notes = VecDeque::new();
    let mut newest = 0;
    for note in bytes.as_chunks::<NOTE_BYTES>().0 {
        let (index, at_ms) = note.split_at(NOTE_BYTES / 2);
        let index = index.try_into().map_or(0, u64::from_le_bytes);
        let at_ms = at_ms.try_into().map_or(0, i64::from_le_bytes);
        if index <= newest || at_ms <= 0 {
            break;
        }
        newest = index;
        notes.push_back((index, at_ms));
    }
    notes.drain(..notes.len().saturating_sub(KEPT_MAX));
    notes
}

fn bytes<'a>(notes: impl IntoIterator<Item = &'a Note>) -> Vec<u8> {
    notes.into_iter().flat_map(|(index, at_ms)| [index.to_le_bytes(), at_ms.to_le_bytes()]).flatten().collect()
}

struct Writer {
    path: PathBuf,
    file: File,
    /// Notes in the file. Bound: twice [`KEPT_MAX`].
    count: usize,
}

impl Writer {
    fn begin(path: PathBuf, notes: &VecDeque<Note>) -> io::Result<Writer> {
        disk::write_atomic_unsynced(&path, &bytes(notes))?;
        let file = File::open(&path)?;
        Ok(Writer { path, file, count: notes.len() })
    }

    /// Writes the waiting notes. The worker is done when the node ends, or the disk has failed. A shortage loses some notes.
    fn step(&mut self, waiting: &Inbox<Note>) -> Next {
        let notes = match waiting.take_all() {
            Taken::Item(notes) => notes,
            Taken::Empty => return Next::WhenWoken,
            Taken::Closed => return Next::Done,
        };
        let Err(error) = self.write(&notes) else { return Next::Now };
        if disk::is_transient(&error) {
            return Next::Now;
        }
        logging::warn!(%error, path = %self.path.display(), "the times of events are not kept from now on");
        Next::Done
    }

    fn write(&mut self, notes: &[Note]) -> io::Result<()> {
        self.file.write_at(&bytes(notes), (self.count * NOTE_BYTES) as u64)?;
        self.count += notes.len();
        if self.count >= 2 * KEPT_MAX {
            let kept = parse(&disk::read_file(&self.path)?.unwrap_or_default());
            *self = Writer::begin(self.path.clone(), &kept)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn wait_for_bytes(folder: &Path, count: usize) {
        let deadline = clock::now() + Duration::from_secs(10);
        while disk::len(&folder.join(FILE)).unwrap() != (count * NOTE_BYTES) as u64 {
            assert!(clock::now() < deadline, "{count} notes are not in the file");
            std::thread::yield_now();
        }
    }

    fn open(folder: &Path, log_end_at_start: u64) -> AppliedTimes {
        AppliedTimes::open(folder, RaftIndex(log_end_at_start))
    }

    #[test]
    fn an_entry_that_is_applied_again_after_a_restart_keeps_its_time() {
        let folder = tempfile::tempdir().unwrap();
        let times = open(folder.path(), 0);
        let noted: Vec<_> = (1..=3).map(|index| times.applied(RaftIndex(index))).collect();
        assert!(noted.iter().all(Option::is_some));
        wait_for_bytes(folder.path(), 3);
        drop(times);
        let times = open(folder.path(), 4);
        assert_eq!((1..=3).map(|index| times.applied(RaftIndex(index))).collect::<Vec<_>>(), noted);
        assert_eq!(times.applied(RaftIndex(4)), None, "it was there before, and nobody noted when");
        assert!(times.applied(RaftIndex(5)).is_some());
    }

    #[test]
    fn a_follower_that_missed_entries_has_the_leaders_times() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (leader, follower) = (open(here.path(), 2), open(there.path(), 0));
        let applied: Vec<_> = (1..=5).map(|index| leader.applied(RaftIndex(index)).unwrap_or(0)).collect();
        let sent = leader.times_from(RaftIndex(2), 10);
        assert_eq!(sent, applied[1..], "none of what is not applied yet");
        follower.learn(RaftIndex(2), &sent);
        follower.learn(RaftIndex(2), &sent);
        assert_eq!(follower.applied(RaftIndex(2)), None, "the leader does not know either");
        assert_eq!(follower.applied(RaftIndex(5)), Some(applied[4]));
        assert!(follower.applied(RaftIndex(6)).is_some());
        assert!(leader.times_from(RaftIndex(6), 10).is_empty());
    }

    #[test]
    fn a_torn_file_costs_its_end_and_an_unwritable_one_only_times() {
        let folder = tempfile::tempdir().unwrap();
        let mut torn = bytes(&[(1, 10), (2, 20)]);
        torn.extend([0; 40]);
        disk::write_atomic_unsynced(&folder.path().join(FILE), &torn).unwrap();
        let times = open(folder.path(), 2);
        assert_eq!((times.applied(RaftIndex(1)), times.applied(RaftIndex(2))), (Some(10), Some(20)));
        times.applied(RaftIndex(3));
        wait_for_bytes(folder.path(), 3);
        let nowhere = open(&folder.path().join("missing"), 0);
        assert!(nowhere.applied(RaftIndex(1)).is_some());
    }

    #[test]
    fn the_number_of_kept_times_is_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let mut writer = Writer::begin(folder.path().join(FILE), &VecDeque::new()).unwrap();
        let notes: Vec<Note> = (1..=2 * KEPT_MAX as u64 + 5).map(|index| (index, 7)).collect();
        writer.write(&notes).unwrap();
        let kept = parse(&disk::read_file(&writer.path).unwrap().unwrap());
        assert_eq!((kept.len(), kept.back()), (KEPT_MAX, notes.last()));
        let times = open(folder.path(), 0);
        times.learn(RaftIndex(50_000), &vec![1; KEPT_MAX + 5]);
        assert_eq!(times.notes.lock().len(), KEPT_MAX);
    }
}
