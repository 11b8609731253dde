//! How far a log is durable, and which sealed segments and file names still need a sync.

use crate::config::LogConfig;
use crate::disk::folder::open_files::HeldFile;
use crate::segment::Segment;
use highwater_ids::Offset;
use highwater_platform::disk::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// No method touches the disk: `flush` and `truncation` do, and report here.
///
/// Invariants:
/// - `end` is at most the log end. Only a flush raises it, and only a truncation lowers it.
/// - `names_synced` ≤ `names_made`.
#[derive(Default)]
pub(super) struct Durability {
    end: Offset,
    /// Sealed segments whose bytes may not be durable, oldest first. Each file stays open until they are.
    sealed: Vec<(Arc<Segment>, HeldFile)>,
    /// Counts the files made in the log's folder. `names_synced` counts those whose names are durable.
    names_made: u64,
    names_synced: u64,
    /// The first of `names_made` is the log's first segment, which a replay of the journal would make again.
    is_first_name_replayed: bool,
    /// The name of the log's own folder may not be durable.
    is_folder_new: bool,
    /// When the first record was appended that no flush has covered, by this node's clock.
    uncovered_since_ms: Option<i64>,
    /// Where the records end that the flush under way covers.
    flushing_to: Option<Offset>,
}

/// The file names that one flush makes durable.
pub(super) struct UnsyncedNames {
    /// The log's folder, if it has names that are not durable.
    pub folder: Option<PathBuf>,
    /// The name of the log's folder itself is not durable.
    pub is_folder_new: bool,
    made: u64,
}

impl UnsyncedNames {
    /// Returns the part that a flush through the journal makes durable: only the name of the log's folder.
    pub(crate) fn for_journal(&self) -> UnsyncedNames {
        UnsyncedNames { folder: None, is_folder_new: self.is_folder_new, made: 0 }
    }
}

impl Durability {
    /// Returns the state of a log that was just opened: all its records are durable.
    pub(crate) fn new(log_end: Offset, is_folder_new: bool) -> Durability {
        Durability { end: log_end, is_folder_new, ..Durability::default() }
    }

    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Returns the offset below which all segments are synced themselves, or active.
    pub(crate) fn synced_segments_end(&self) -> Offset {
        self.sealed().map(|segment| segment.base).fold(self.end, Offset::min)
    }

    pub(crate) fn has_sealed(&self) -> bool {
        !self.sealed.is_empty()
    }

    pub(crate) fn sealed(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.sealed.iter().map(|(segment, _)| segment)
    }

    pub(crate) fn sealed_files(&self) -> impl Iterator<Item = Arc<File>> {
        self.sealed.iter().map(|(_, file)| file.get())
    }

    /// Returns the descriptor that a sealed segment was written through, unless the segment is synced.
    pub(crate) fn file_of(&self, segment: &Arc<Segment>) -> Option<Arc<File>> {
        self.sealed.iter().find(|(sealed, _)| Arc::ptr_eq(sealed, segment)).map(|(_, file)| file.get())
    }

    /// Whether a name must be synced, which a flush through the journal does not do.
    pub(crate) fn has_new_names(&self) -> bool {
        self.names_made > self.names_synced.max(self.is_first_name_replayed.into())
    }

    pub(crate) fn unsynced_names(&self, folder: &Path) -> UnsyncedNames {
        let folder = (self.names_made > self.names_synced).then(|| folder.to_path_buf());
        UnsyncedNames { folder, is_folder_new: self.is_folder_new, made: self.names_made }
    }

    /// Whether the records that no flush has covered exceed `flush.messages` or `flush.ms`.
    pub(crate) fn exceeds_limits(&self, config: &LogConfig, log_end: Offset, now_ms: i64) -> bool {
        let records = log_end - self.flushing_to.unwrap_or(self.end).max(self.end);
        let waited_ms = now_ms.saturating_sub(self.uncovered_since_ms.unwrap_or(now_ms));
        records > 0 && (records >= config.flush_messages || waited_ms >= config.flush_ms)
    }

    pub(crate) fn note_append(&mut self, now_ms: i64) {
        self.uncovered_since_ms.get_or_insert(now_ms);
    }

    /// Makes the next flush sync the files and the folder, instead of going through the journal.
    pub(crate) fn note_new_name(&mut self) {
        self.names_made += 1;
    }

    /// Notes the file of the log's first segment. Flushes through the journal may begin before its name is durable.
    pub(crate) fn note_first_name(&mut self) {
        self.is_first_name_replayed |= self.names_made == 0;
        self.note_new_name();
    }

    /// Notes that `segment` was sealed, and the file of its successor made.
    pub(crate) fn note_roll(&mut self, segment: Arc<Segment>, file: HeldFile) {
        self.note_new_name();
        self.sealed.push((segment, file));
    }

    /// Notes that a flush covers all records appended so far.
    pub(crate) fn begin_flush(&mut self, log_end: Offset) {
        (self.uncovered_since_ms, self.flushing_to) = (None, Some(log_end));
    }

    /// Notes that no flush is under way, whatever its result.
    pub(crate) fn end_flush(&mut self) {
        self.flushing_to = None;
    }

    /// Takes in the result of a flush that no truncation has overtaken.
    pub(crate) fn note_synced(&mut self, end: Offset, sealed: &[Arc<Segment>], names: &UnsyncedNames) {
        assert!(names.made <= self.names_made, "a flush covers only names that were made before it");
        self.end = self.end.max(end);
        self.sealed.retain(|(segment, _)| !sealed.iter().any(|done| Arc::ptr_eq(segment, done)));
        self.is_folder_new &= !names.is_folder_new;
        self.names_synced = self.names_synced.max(names.made);
    }

    /// Notes a sync of the log's folder under the log's lock.
    pub(crate) fn note_folder_synced(&mut self) {
        self.names_synced = self.names_made;
    }

    /// Lowers the durable end to the end of a log that is being cut.
    pub(crate) fn cut(&mut self, log_end: Offset) {
        self.end = self.end.min(log_end);
    }

    /// Forgets all records: the log begins again at `offset`.
    pub(crate) fn restart(&mut self, offset: Offset) {
        self.end = offset;
        self.sealed.clear();
    }

    /// Lets go of the sealed segments whose base offsets `keep` refuses, because they were removed or synced.
    pub(crate) fn retain_sealed(&mut self, keep: impl Fn(Offset) -> bool) {
        self.sealed.retain(|(segment, _)| keep(segment.base));
    }
}
