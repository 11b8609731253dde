//! The state that a log keeps on disk between two openings: recovery point and log start in the file `checkpoint`, and
//! leader epochs in `leader-epoch-checkpoint`.
//!
//! Invariant on disk: below the recovery point the `.log` files, their indexes, producer snapshots and the epoch file
//! are durable, and recovery need not check them. So the recovery point is raised only after all of them were synced,
//! and a crash may come at any moment. It is lowered durably before a truncated log takes new bytes.
//!
//! Only a clean close puts the recovery point inside a segment. After a crash it counts as that segment's start, and
//! `recovery_point/` tells how much of the segment needs no check.

use super::checksum_line;
use super::epochs::{DamagedEpochs, Epochs};
use crate::disk::shortage;
use highwater_ids::*;
use highwater_platform::{disk, threads};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const CHECKPOINT_FILE: &str = "checkpoint";
pub(crate) const EPOCH_FILE: &str = "leader-epoch-checkpoint";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub recovery_point: Offset,
    pub log_start: Offset,
    /// After a clean close: whether a producer snapshot was written at the log's end. If not, there were no producers.
    pub has_producers: bool,
}

impl Content {
    fn encode(self) -> String {
        let Content { recovery_point, log_start, has_producers } = self;
        let producers = u8::from(has_producers);
        checksum_line::append(&format!(
            "0\nrecovery_point {recovery_point}\nlog_start {log_start}\nproducers {producers}\n"
        ))
    }

    /// Returns `None` if the bytes are damaged; then the whole log is checked.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Content> {
        let mut lines = checksum_line::strip(bytes, 4)?.lines();
        if lines.next()? != "0" {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ')?.parse::<i64>().ok();
        let recovery_point = Offset(field("recovery_point").filter(|o| *o >= 0)?);
        let log_start = Offset(field("log_start").filter(|o| *o >= 0)?);
        let has_producers = field("producers")? == 1;
        Some(Content { recovery_point, log_start, has_producers })
    }
}

/// Owns both files of one log. The log and its flushes write them from different threads, so a lock guards them. A
/// flush that began before a truncation has an older generation, so it cannot overwrite the truncation's files.
pub(crate) struct Checkpoint {
    folder: Arc<Path>,
    state: Mutex<State>,
}

struct State {
    generation: u64,
    content: Content,
    /// The file holds the same as `content`.
    is_written: bool,
}

/// A log start that is about to rise. It is written to the disk before the log is locked for the change itself.
/// Otherwise appends would wait for the disk, too.
pub struct PendingLogStart {
    checkpoint: Arc<Checkpoint>,
    generation: u64,
    offset: Offset,
}

impl PendingLogStart {
    pub(crate) fn new(checkpoint: Arc<Checkpoint>, generation: u64, offset: Offset) -> PendingLogStart {
        PendingLogStart { checkpoint, generation, offset }
    }

    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Writes the new log start down, unless a truncation came between. The caller may ignore an error, because the
    /// change itself tries again.
    pub fn note(&self) -> io::Result<()> {
        threads::blocking(|| {
            let mut state = self.checkpoint.state.lock();
            if state.generation != self.generation || state.content.log_start >= self.offset {
                return Ok(());
            }
            self.checkpoint.write_log_start(&mut state, self.offset)
        })
    }
}

impl Checkpoint {
    pub(crate) fn new(folder: Arc<Path>, content: Content) -> Checkpoint {
        Checkpoint { folder, state: Mutex::new(State { generation: 0, content, is_written: false }) }
    }

    /// Loads the folder's checkpoint. Returns `None` if there is none or it is damaged.
    pub(crate) fn load(folder: &Path) -> io::Result<Option<Content>> {
        Ok(disk::read_file(&folder.join(CHECKPOINT_FILE))?.and_then(|bytes| Content::decode(&bytes)))
    }

    /// Loads the folder's epoch file. Returns `None` if there is none.
    pub(crate) fn load_epochs(folder: &Path) -> io::Result<Option<Result<Epochs, DamagedEpochs>>> {
        Ok(disk::read_file(&folder.join(EPOCH_FILE))?.map(|bytes| Epochs::decode(&bytes)))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Raises the recovery point, after everything below it has been synced. Does nothing if a truncation came between.
    pub(crate) fn raise(&self, generation: u64, recovery_point: Offset, epochs: &Epochs) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.generation != generation || state.content.recovery_point >= recovery_point {
            return Ok(());
        }
        // Write the epochs first: those before the recovery point must not reach the disk after it.
        disk::write_atomic(&self.path(EPOCH_FILE), epochs.encode().as_bytes())?;
        let content = Content { recovery_point, ..state.content };
        // Durably: if a power cut took the file, recovery would check and sync every segment there is.
        disk::write_atomic(&self.path(CHECKPOINT_FILE), content.encode().as_bytes())?;
        state.content = content;
        state.is_written = true;
        Ok(())
    }

    /// Replaces both files, durably, and shuts out flushes of older generations. On a full disk it removes the
    /// checkpoint instead: without one, everything is recovered from the batches.
    pub(crate) fn replace(&self, generation: u64, content: Content, epochs: &Epochs) -> io::Result<()> {
        self.replace_in(&mut self.state.lock(), generation, content, epochs)
    }

    /// Writes both files of a log that closes, under temporary names and without a sync.
    pub(crate) fn stage(&self, content: Content, epochs: &Epochs) -> io::Result<()> {
        let mut state = self.state.lock();
        // Shut out a pending log start, which would write to the same temporary name.
        state.generation = u64::MAX;
        disk::stage(&self.path(EPOCH_FILE), epochs.encode().as_bytes())?;
        disk::stage(&self.path(CHECKPOINT_FILE), content.encode().as_bytes())
    }

    /// Gives the staged files their names, without a sync. They and the whole log must be durable.
    pub(crate) fn publish_staged(&self) -> io::Result<()> {
        disk::publish_staged(&self.path(EPOCH_FILE))?;
        disk::publish_staged(&self.path(CHECKPOINT_FILE))
    }

    /// Whether the checkpoint says that there is a producer snapshot at the recovery point.
    pub(crate) fn has_producers(&self) -> bool {
        self.state.lock().content.has_producers
    }

    /// Prepares the files for a cut of the log at `end`. It shuts out flushes of older generations, and replaces the
    /// files if they describe more of the log than will be left. Both are one step, so that no flush raises the
    /// recovery point in between.
    ///
    /// `base` is the base offset of the segment that is cut, from which a recovery begins. `log_start` is the log start
    /// after the cut.
    pub(crate) fn cut(
        &self,
        generation: u64,
        end: Offset,
        base: Offset,
        log_start: Offset,
        epochs: &Epochs,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        let known = state.content;
        // A log start left above the end would hide the records that are appended next.
        if known.recovery_point <= end && known.log_start <= end {
            state.generation = generation;
            return Ok(());
        }
        let recovery_point = if known.recovery_point > end { base } else { known.recovery_point };
        self.replace_in(&mut state, generation, Content { recovery_point, log_start, has_producers: false }, epochs)
    }

    fn replace_in(&self, state: &mut State, generation: u64, content: Content, epochs: &Epochs) -> io::Result<()> {
        let mut files = [(EPOCH_FILE, epochs.encode()), (CHECKPOINT_FILE, content.encode())];
        // After a crash between the two, the epoch file must still have all epochs below the recovery point.
        if content.recovery_point < state.content.recovery_point {
            files.reverse();
        }
        state.generation = generation;
        state.content = content;
        let write = |name, text: String| shortage::outlast(|| disk::write_atomic(&self.path(name), text.as_bytes()));
        let written = files.into_iter().try_for_each(|(name, text)| write(name, text));
        state.is_written = written.is_ok();
        match written {
            Err(error) if disk::is_full(&error) => {
                state.content.recovery_point = Offset::ZERO;
                disk::remove_file(&self.path(CHECKPOINT_FILE))?;
                shortage::outlast(|| disk::sync_dir(&self.folder))
            }
            other => other,
        }
    }

    /// Remembers a new log start, durably. If a power cut left a file half written, it could not be read, and a
    /// recovery without a checkpoint checks everything.
    pub(crate) fn note_log_start(&self, log_start: Offset) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.is_written && state.content.log_start == log_start {
            return Ok(());
        }
        self.write_log_start(&mut state, log_start)
    }

    fn write_log_start(&self, state: &mut State, log_start: Offset) -> io::Result<()> {
        state.content.log_start = log_start;
        state.is_written = false;
        disk::write_atomic(&self.path(CHECKPOINT_FILE), state.content.encode().as_bytes())?;
        state.is_written = true;
        Ok(())
    }

    pub(crate) fn recovery_point(&self) -> Offset {
        self.state.lock().content.recovery_point
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_round_trips_and_damage_is_none() {
        let content = Content { recovery_point: Offset(7), log_start: Offset(3), has_producers: true };
        let text = content.encode();
        assert_eq!(Content::decode(text.as_bytes()), Some(content));
        for cut in 0..text.len() {
            let without_checksum = text[cut..].starts_with("crc ").then_some(content);
            assert_eq!(Content::decode(&text.as_bytes()[..cut]), without_checksum, "cut at {cut}");
        }
        assert_eq!(Content::decode(text.replace("log_start 3", "log_start 7").as_bytes()), None, "a flipped bit");
        assert_eq!(Content::decode(b"0\nrecovery_point -1\nlog_start 0\nproducers 0\n"), None);
    }

    #[test]
    fn an_old_flush_does_not_undo_a_truncation() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoint = Checkpoint::new(folder.path().into(), Content::default());
        let mut epochs = Epochs::default();
        epochs.assign(LeaderEpoch(1), Offset(0));
        let lowered = Content { recovery_point: Offset(10), ..Content::default() };
        checkpoint.replace(2, lowered, &epochs).unwrap();
        let mut stale = epochs.clone();
        stale.assign(LeaderEpoch(5), Offset(20));
        checkpoint.raise(1, Offset(30), &stale).unwrap();
        assert_eq!(Checkpoint::load(folder.path()).unwrap(), Some(lowered));
        assert_eq!(Checkpoint::load_epochs(folder.path()).unwrap(), Some(Ok(epochs.clone())));
        checkpoint.raise(2, Offset(30), &epochs).unwrap();
        checkpoint.note_log_start(Offset(5)).unwrap();
        let raised = Content { recovery_point: Offset(30), log_start: Offset(5), ..Content::default() };
        assert_eq!(Checkpoint::load(folder.path()).unwrap(), Some(raised));
    }

    #[test]
    fn a_truncation_lowers_the_recovery_point_and_blocks_older_flushes() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoint = Checkpoint::new(folder.path().into(), Content::default());
        let epochs = Epochs::default();
        let load = || Checkpoint::load(folder.path()).unwrap();
        checkpoint.raise(0, Offset(30), &epochs).unwrap();
        // The cut is above everything that the files speak of, so nothing is written.
        disk::remove_file(&folder.path().join(CHECKPOINT_FILE)).unwrap();
        checkpoint.cut(1, Offset(40), Offset(20), Offset(0), &epochs).unwrap();
        assert_eq!(load(), None);
        checkpoint.cut(2, Offset(25), Offset(20), Offset(0), &epochs).unwrap();
        assert_eq!(load(), Some(Content { recovery_point: Offset(20), ..Content::default() }));
        checkpoint.raise(1, Offset(50), &epochs).unwrap();
        assert_eq!(checkpoint.recovery_point(), Offset(20), "begun before the cut");
        checkpoint.note_log_start(Offset(24)).unwrap();
        checkpoint.cut(3, Offset(22), Offset(20), Offset(22), &epochs).unwrap();
        assert_eq!(load(), Some(Content { recovery_point: Offset(20), log_start: Offset(22), ..Content::default() }));
    }
}
