//! The facts that a log keeps about its compaction, in the file `compaction`. A log that was never compacted, and was
//! not copied from a compacted one, has no such file.
//!
//! Invariant on disk: the file tells of gaps before the first batch behind a gap is durable. Without that, a recovery
//! would take the gap for damage.

use crate::partition::checksum_line;
use highwater_ids::Offset;
use highwater_platform::disk;
use parking_lot::Mutex;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const COMPACTION_FILE: &str = "compaction";

/// Stands for an unknown offset in a file that cannot be read: there may be gaps anywhere.
const ANYWHERE: Offset = Offset(i64::MAX);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionState {
    /// Records below this offset may be gone, removed by compaction here or on the leader that this log was copied
    /// from. They were removed because of newer ones, which also lie below it.
    pub gaps_end: Offset,
    /// Passes are finished up to this offset: no key has two records below it. The rest of the log is dirty.
    pub clean_end: Offset,
    /// No replica had removed a tombstone below this offset before it took effect in this log. The offset may lie above
    /// the log's end, because a copy takes it over from its leader.
    pub deletions_end: Offset,
    /// Tombstones below this offset may have been removed. A replica with deleted values there must start anew.
    pub removed_tombstones_end: Offset,
    /// The tombstones that the last pass left in the clean part.
    pub waiting: Option<WaitingTombstones>,
}

/// Tells when a log without new records needs a pass for its tombstones alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingTombstones {
    /// The end of the first batch with a tombstone. The pass is of use once all replicas are compacted up to it.
    pub(crate) first_end: Offset,
    /// The latest of their delete horizons, so that one pass is enough.
    pub(crate) horizon_ms: i64,
}

impl CompactionState {
    fn encode(self) -> String {
        let lines = self.fields().map(|(name, offset)| format!("{name} {offset}\n"));
        let waiting =
            self.waiting.map_or_else(|| "none".to_string(), |one| format!("{} {}", one.first_end, one.horizon_ms));
        checksum_line::append(&format!("0\nwaiting_tombstones {waiting}\n{}", lines.concat()))
    }

    /// Returns the offsets under the names that they have in the file.
    pub(crate) fn fields(self) -> [(&'static str, Offset); 4] {
        [
            ("gaps_end", self.gaps_end),
            ("clean_end", self.clean_end),
            ("deletions_end", self.deletions_end),
            ("removed_tombstones_end", self.removed_tombstones_end),
        ]
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<CompactionState> {
        let mut lines = checksum_line::strip(bytes, 6)?.lines();
        if lines.next()? != "0" {
            return None;
        }
        let waiting = match lines.next()?.strip_prefix("waiting_tombstones ")?.split_once(' ') {
            Some((end, ms)) => {
                Some(WaitingTombstones { first_end: Offset(end.parse().ok()?), horizon_ms: ms.parse().ok()? })
            }
            None => None,
        };
        let mut field = |name: &str| {
            let number = lines.next()?.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()?;
            Some(Offset(number)).filter(|offset| *offset >= Offset::ZERO)
        };
        let [gaps_end, clean_end, deletions_end, removed_tombstones_end] =
            Self::default().fields().map(|(name, _)| field(name));
        Some(CompactionState {
            gaps_end: gaps_end?,
            clean_end: clean_end?,
            deletions_end: deletions_end?,
            removed_tombstones_end: removed_tombstones_end?,
            waiting,
        })
    }

    /// Loads the folder's file. A damaged one counts as "gaps anywhere, and nothing is clean".
    pub(crate) fn load(folder: &Path) -> io::Result<CompactionState> {
        let Some(bytes) = disk::read_file(&folder.join(COMPACTION_FILE))? else { return Ok(Self::default()) };
        Ok(Self::decode(&bytes).unwrap_or_else(|| {
            logging::warn!(
                folder = %folder.display(),
                "the log's compaction file is damaged; the whole log counts as dirty"
            );
            CompactionState {
                gaps_end: ANYWHERE,
                clean_end: Offset::ZERO,
                deletions_end: ANYWHERE,
                removed_tombstones_end: ANYWHERE,
                waiting: None,
            }
        }))
    }

    pub(crate) fn store(self, folder: &Path) -> io::Result<()> {
        disk::write_atomic(&path(folder), self.encode().as_bytes())
    }

    /// Returns the state for a log that ends at `log_end`. A crash may have left one that speaks of more.
    pub(crate) fn within(self, log_end: Offset) -> CompactionState {
        let known = |offset| if offset == ANYWHERE { log_end } else { offset };
        CompactionState {
            gaps_end: known(self.gaps_end),
            clean_end: self.clean_end.min(log_end),
            deletions_end: known(self.deletions_end),
            removed_tombstones_end: known(self.removed_tombstones_end),
            ..self
        }
    }
}

/// The owner of one log's file. A pass writes it without the log's lock. The generation keeps a pass that began before
/// a truncation from undoing what the truncation wrote.
pub(crate) struct CompactionFile {
    folder: Arc<Path>,
    /// The log's generation. Locked while the file is written.
    generation: Mutex<u64>,
    /// The content of the file. Never locked while somebody waits for the disk, because followers' fetches read it.
    state: Mutex<CompactionState>,
    /// `None` until a pass has searched the clean part for skipped batches; see `old_formats`.
    repeat_until: Mutex<Option<Offset>>,
}

impl CompactionFile {
    pub(crate) fn new(folder: Arc<Path>, state: CompactionState) -> CompactionFile {
        CompactionFile { folder, generation: Mutex::new(0), state: Mutex::new(state), repeat_until: Mutex::new(None) }
    }

    pub(crate) fn state(&self) -> CompactionState {
        *self.state.lock()
    }

    /// Raises the offsets to those of `to`, durably. Returns false, and does nothing, if the log was cut since
    /// `generation`.
    pub(crate) fn raise(&self, generation: u64, to: CompactionState) -> io::Result<bool> {
        let current = self.generation.lock();
        if *current != generation {
            return Ok(false);
        }
        let state = self.state();
        let raised = CompactionState {
            gaps_end: state.gaps_end.max(to.gaps_end),
            clean_end: state.clean_end.max(to.clean_end),
            deletions_end: state.deletions_end.max(to.deletions_end),
            removed_tombstones_end: state.removed_tombstones_end.max(to.removed_tombstones_end),
            // Only a finished pass names a clean end, and only it has seen all tombstones.
            waiting: if to.clean_end > Offset::ZERO { to.waiting } else { state.waiting },
        };
        self.write(raised)?;
        Ok(true)
    }

    /// Returns the offset up to which earlier passes must be repeated; `None` until the clean part is verified.
    pub(crate) fn repeat_until(&self) -> Option<Offset> {
        *self.repeat_until.lock()
    }

    /// Notes that no batch of the clean part was skipped.
    pub(crate) fn note_verified(&self) {
        self.repeat_until.lock().get_or_insert(Offset::ZERO);
    }

    /// Makes the log dirty from the start of `range` on, durably. Returns false, and does nothing, if the log was cut
    /// since `generation`.
    pub(crate) fn repeat(&self, generation: u64, range: Range<Offset>) -> io::Result<bool> {
        let current = self.generation.lock();
        if *current != generation {
            return Ok(false);
        }
        let state = self.state();
        self.write(CompactionState { clean_end: state.clean_end.min(range.start), waiting: None, ..state })?;
        *self.repeat_until.lock() = Some(range.end);
        Ok(true)
    }

    /// Notes that the log was cut at `end`, and shuts out passes of older generations.
    pub(crate) fn cut(&self, generation: u64, end: Offset) -> io::Result<()> {
        let mut current = self.generation.lock();
        *current = generation;
        let state = self.state();
        self.write(CompactionState { clean_end: state.clean_end.min(end), ..state })
    }

    /// Forgets everything above `end`, durably. The log is about to give these offsets to new records.
    pub(crate) fn forget_above(&self, end: Offset) -> io::Result<()> {
        let _current = self.generation.lock();
        let CompactionState { gaps_end, clean_end, deletions_end, removed_tombstones_end, waiting } = self.state();
        self.write(CompactionState {
            gaps_end: gaps_end.min(end),
            clean_end: clean_end.min(end),
            deletions_end: deletions_end.min(end),
            removed_tombstones_end: removed_tombstones_end.min(end),
            waiting,
        })
    }

    /// Forgets everything, durably, because all records are gone. Shuts out passes of older generations.
    pub(crate) fn reset(&self, generation: u64) -> io::Result<()> {
        let mut current = self.generation.lock();
        *current = generation;
        if self.state() != CompactionState::default() {
            remove(&self.folder)?;
            *self.state.lock() = CompactionState::default();
        }
        Ok(())
    }

    /// Called only while `generation` is locked.
    fn write(&self, to: CompactionState) -> io::Result<()> {
        if self.state() != to {
            to.store(&self.folder)?;
            *self.state.lock() = to;
        }
        Ok(())
    }
}

/// Removes the file of a log without records, durably.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    disk::remove_file(&path(folder))?;
    disk::sync_dir(folder)
}

fn path(folder: &Path) -> PathBuf {
    folder.join(COMPACTION_FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(gaps_end: i64, clean_end: i64) -> CompactionState {
        CompactionState { gaps_end: Offset(gaps_end), clean_end: Offset(clean_end), ..CompactionState::default() }
    }

    #[test]
    fn a_cut_lowers_the_clean_part_and_blocks_older_passes() {
        let folder = tempfile::tempdir().unwrap();
        let load = || CompactionState::load(folder.path()).unwrap();
        let file = CompactionFile::new(folder.path().into(), load());
        file.cut(1, Offset(50)).unwrap();
        assert!(disk::list(folder.path()).unwrap().is_empty(), "a log that was never compacted has no file");
        assert!(!file.raise(0, state(40, 40)).unwrap());
        assert!(file.raise(1, state(40, 0)).unwrap());
        assert!(file.raise(1, state(30, 40)).unwrap());
        assert_eq!((file.state(), load()), (state(40, 40), state(40, 40)), "it never falls by itself");
        file.cut(2, Offset(20)).unwrap();
        assert_eq!(load(), state(40, 20));
        assert!(!file.raise(1, state(90, 90)).unwrap());
        file.forget_above(Offset(30)).unwrap();
        assert_eq!(load(), state(30, 20));
        file.reset(3).unwrap();
        assert_eq!((file.state(), load()), (state(0, 0), state(0, 0)));
        assert!(disk::list(folder.path()).unwrap().is_empty());
    }

    #[test]
    fn a_damaged_file_tells_of_gaps_in_the_whole_log() {
        let folder = tempfile::tempdir().unwrap();
        let text = state(40, 30).encode();
        assert_eq!(CompactionState::decode(text.as_bytes()), Some(state(40, 30)));
        for cut in 0..text.len() {
            let without_checksum = text[cut..].starts_with("crc ").then_some(state(40, 30));
            assert_eq!(CompactionState::decode(&text.as_bytes()[..cut]), without_checksum, "cut at {cut}");
        }
        let flipped = text.replace("clean_end 30", "clean_end 38");
        assert_eq!(CompactionState::decode(flipped.as_bytes()), None, "records that no pass has read are not clean");
        disk::write_atomic(&folder.path().join(COMPACTION_FILE), b"0\ngaps_end 4").unwrap();
        let loaded = CompactionState::load(folder.path()).unwrap();
        let unknown = CompactionState { deletions_end: Offset(70), removed_tombstones_end: Offset(70), ..state(70, 0) };
        assert_eq!(loaded.within(Offset(70)), unknown);
        assert_eq!(state(90, 80).within(Offset(70)), state(90, 70), "a follower may not have copied the gaps yet");
    }
}
