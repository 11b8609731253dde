//! The journal while the node runs.
//!
//! Two invariants make a replay right:
//! - An entry leaves the journal only after its segment was written and synced.
//! - Bytes of a segment change or go to another file only after [`Journal::release`] has voided the log's entries.

use super::entry::{Entry, SegmentName};
use super::file::JournalFile;
use super::segments::{JournaledSegment, JournaledSegments};
use super::spare::Spare;
use crate::disk::parallel;
use crate::segment::{Segment, tail};
use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_ids::TopicPartition;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::disk::{self, File};
use highwater_platform::threads::worker::Signal;
use highwater_telemetry::timings;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

mod checkpoint;

/// The most bytes of one flush that go into the journal. Writing more of them twice costs more than a sync saves.
///
/// A limit of 256 KiB saves a tenth of the CPU time in the benchmark `small`, but the disk then writes 1.6 times the
/// bytes.
pub(crate) const APPEND_BYTES_MAX: u64 = 64 << 10;
/// The most bytes that wait for one commit.
const STAGED_BYTES_MAX: u64 = 4 << 20;
/// The buffer of a commit keeps this much memory for the next one.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// The end of a file that takes no appends. It is left for headers and releases.
const MARGIN_BYTES: u64 = 32 << 10;

/// The locks are taken in the order of the fields. Only `staging` is never held during a sync.
pub(crate) struct Journal {
    spare: Mutex<Spare>,
    active: Mutex<Active>,
    staging: Mutex<Staging>,
    /// All entries up to this number are durable. It changes only while `active` is locked.
    committed: AtomicU64,
    /// Wakes the worker that makes checkpoints.
    pub(super) checkpoint_wanted: Signal,
    path: PathBuf,
    folder: File,
    free_space: Arc<FreeSpace>,
}

#[derive(Default)]
struct Active {
    file: Option<JournalFile>,
    lap: u64,
    /// Empty. It takes the place of the staged entries at the next commit.
    buffer: Vec<u8>,
}

#[derive(Default)]
struct Staging {
    /// The entries for the next commit.
    entries: Vec<u8>,
    /// Number of the newest entry.
    newest: u64,
    /// `entries` takes appends up to this size.
    bytes_max: u64,
    /// The room in the active file after the last commit that began.
    free_bytes: u64,
    segments: JournaledSegments,
    wants_checkpoint: bool,
    /// After a disk error nothing is synced again (replication.md, rule 19). The files stay for the next start.
    has_failed: bool,
}

/// An entry that is not durable yet.
pub(crate) struct StagedEntry {
    journal: Arc<Journal>,
    number: u64,
}

impl StagedEntry {
    /// Makes this entry durable, together with all others that are staged. Returns at once if it is durable already.
    pub(crate) fn commit(&self) -> io::Result<()> {
        self.journal.commit(self.number)
    }
}

impl Journal {
    /// Returns a journal without files for the folder `path`. The first checkpoint makes them. The journal keeps up
    /// to `segments_max` segments open, and takes no entries of further ones.
    pub(crate) fn new(path: &Path, segments_max: usize, free_space: Arc<FreeSpace>) -> io::Result<Arc<Journal>> {
        Ok(Arc::new(Journal {
            spare: Mutex::default(),
            active: Mutex::default(),
            staging: Mutex::new(Staging { segments: JournaledSegments::new(segments_max), ..Staging::default() }),
            committed: AtomicU64::new(0),
            checkpoint_wanted: Signal::default(),
            path: path.to_path_buf(),
            folder: File::open_to_read(path)?,
            free_space,
        }))
    }

    /// Takes the bytes that a segment has at `position`. Returns `None` if the journal has no room for them. The caller
    /// holds the log's lock, so the entries of a log are in the order of its changes.
    ///
    /// `begins_log` says that these are the log's first bytes, and that the name of their file is not durable.
    pub(crate) fn stage(
        self: &Arc<Self>,
        log: TopicPartition,
        segment: &Arc<Segment>,
        position: u64,
        bytes: &Bytes,
        begins_log: bool,
    ) -> Option<StagedEntry> {
        let mut staging = self.staging.lock();
        if (staging.entries.len() + bytes.len()) as u64 > staging.bytes_max {
            if staging.bytes_max == 0 {
                self.want_checkpoint(&mut staging);
            }
            return None;
        }
        let (name, number) = (SegmentName { log, base: segment.base }, staging.newest + 1);
        let had_tails = staging.segments.has_tails();
        // The copy keeps no larger buffer alive.
        let first = match begins_log {
            true => Some((pool(Share::LogCache).try_lease(bytes.len())?, Bytes::copy_from_slice(bytes))),
            false => None,
        };
        if !staging.segments.note(name, segment, number, first) {
            return None;
        }
        staging.push(Entry::Append { segment: name, position, bytes });
        if !had_tails {
            self.checkpoint_wanted.wake();
        }
        Some(StagedEntry { journal: self.clone(), number })
    }

    fn commit(&self, number: u64) -> io::Result<()> {
        let is_durable = || self.committed.load(Ordering::Acquire) >= number;
        // Look first without the lock, which another worker may hold for its own commit.
        let Some(mut active) = (!is_durable()).then(|| self.active.lock()).filter(|_| !is_durable()) else {
            return Ok(());
        };
        let is_committed = self.unless_failed(|| self.commit_staged(&mut active))?;
        drop(active);
        if is_committed { Ok(()) } else { self.remove_files() }
    }

    /// Returns false, and leaves the entries staged, if the file has no room for them, or the write no buffer.
    ///
    /// A commit begins as soon as an entry waits. Pauses between commits save up to half of the syncs, but delay a
    /// producer that waits for each response. `RWF_DSYNC` gains nothing on a disk that cannot force a single write
    /// through its cache.
    fn commit_staged(&self, active: &mut Active) -> io::Result<bool> {
        let Some(file) = &mut active.file else { return Ok(false) };
        let (mut entries, newest) = {
            let mut staging = self.staging.lock();
            let entries = std::mem::replace(&mut staging.entries, std::mem::take(&mut active.buffer));
            staging.fit_into(file.free_bytes().saturating_sub(entries.len() as u64));
            (entries, staging.newest)
        };
        let _memory = (entries.len() > BUFFER_BYTES_MAX).then(|| pool(Share::LogCache).charge(entries.capacity()));
        match timings::JOURNAL_SYNC.time(|| file.commit(&entries)) {
            Err(error) if disk::is_transient(&error) => {
                self.staging.lock().entries.splice(..0, entries);
                return Ok(false);
            }
            other => other?,
        }
        self.committed.store(newest, Ordering::Release);
        entries.clear();
        entries.shrink_to(BUFFER_BYTES_MAX);
        active.buffer = entries;
        if file.is_nearly_full() {
            self.want_checkpoint(&mut self.staging.lock());
        }
        Ok(true)
    }

    /// Makes a log independent of the journal, durably. The log must stage nothing meanwhile.
    pub(crate) fn release(&self, log: TopicPartition) -> io::Result<()> {
        self.release_all(&[log])
    }

    /// As [`Journal::release`], with one commit for all logs.
    pub(crate) fn release_all(&self, logs: &[TopicPartition]) -> io::Result<()> {
        let (names, segments): (Vec<_>, Vec<_>) =
            logs.iter().flat_map(|log| self.staging.lock().segments.of(*log)).unzip();
        if names.is_empty() {
            return Ok(());
        }
        self.sync_segments(&segments)?;
        let newest = names.iter().map(|name| self.staging.lock().push(Entry::Release(name.log))).max();
        self.commit(newest.unwrap_or_default())?;
        let mut staging = self.staging.lock();
        names.iter().for_each(|name| staging.segments.forget(name));
        Ok(())
    }

    /// Returns the number of the newest entry, if a segment may lack the bytes of an entry.
    pub(super) fn newest_with_tail(&self) -> Option<u64> {
        let staging = self.staging.lock();
        staging.segments.has_tails().then_some(staging.newest)
    }

    /// Writes the tails of all segments with entries, without a sync.
    pub(crate) fn write_all_tails(&self) -> io::Result<()> {
        let segments = self.staging.lock().segments.take_with_tails();
        let mut outcome = Ok(());
        for (name, segment) in segments {
            if let Err(error) = self.unless_failed(|| segment.write_tail()) {
                self.staging.lock().segments.note_tail(name);
                outcome = Err(error);
            }
        }
        outcome
    }

    fn sync_segments(&self, segments: &[JournaledSegment]) -> io::Result<()> {
        // Each sync is judged by itself, so that a postponed one hides no other error.
        let synced = parallel::sync_each(segments.iter(), |segment| self.unless_failed(|| segment.sync()));
        self.unless_failed(|| synced)
    }

    /// Makes the first entries of many new logs durable in their segments, with one sync of the file system. This is for
    /// a node that stops. After an error the segments are synced one by one.
    pub(crate) fn sync_first_entries(&self, is_worth_sharing: impl Fn(usize) -> bool) {
        let mut segments = self.staging.lock().segments.all();
        if is_worth_sharing(segments.len()) {
            segments.retain(|segment| self.unless_failed(|| segment.write_first()).unwrap_or(false));
            if !segments.is_empty() && !self.staging.lock().has_failed && disk::sync_file_system(&self.folder).is_ok() {
                segments.iter().for_each(JournaledSegment::note_first_synced);
            }
        }
    }

    /// Ends all writes and syncs, because the folder had a disk error.
    pub(crate) fn fail(&self) {
        self.staging.lock().has_failed = true;
    }

    /// Runs `work`, whose every error is final unless it is [`tail::is_postponed`].
    fn unless_failed<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.staging.lock().has_failed {
            return Err(io::Error::other("the journal is offline after a disk error"));
        }
        work().map_err(|error| {
            if tail::is_postponed(&error) {
                return error;
            }
            self.fail();
            io::Error::other(error)
        })
    }

    fn want_checkpoint(&self, staging: &mut Staging) {
        if !std::mem::replace(&mut staging.wants_checkpoint, true) {
            self.checkpoint_wanted.wake();
        }
    }
}

impl Staging {
    fn push(&mut self, entry: Entry<'_>) -> u64 {
        entry.encode(&mut self.entries);
        self.newest += 1;
        self.newest
    }

    fn fit_into(&mut self, free_bytes: u64) {
        self.free_bytes = free_bytes;
        let memory_max = (pool(Share::LogCache).limit() as u64 / 8).clamp(2 * APPEND_BYTES_MAX, STAGED_BYTES_MAX);
        self.bytes_max = free_bytes.saturating_sub(MARGIN_BYTES).min(memory_max);
    }
}
