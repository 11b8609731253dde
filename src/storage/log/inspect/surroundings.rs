//! The other files of a partition's folder, as far as they tell how its log must look.

use super::entries::read_small;
use crate::disk::folder::is_partition_folder;
use crate::partition::checkpoint::{CHECKPOINT_FILE, Content, EPOCH_FILE};
use crate::partition::compaction::state::{COMPACTION_FILE, CompactionState};
use crate::partition::compaction::swap::SWAP_FILE;
use crate::partition::epochs::Epochs;
use crate::partition::view::View;
use crate::segment::parse_file_name;
use highwater_ids::*;
use highwater_platform::disk;
use highwater_records::batch::BatchHeader;
use std::io;
use std::path::Path;

/// Stands for an unknown offset: there may be gaps in the whole log.
const ANYWHERE: Offset = Offset(i64::MAX);

/// The facts about one log, at one moment.
pub(super) struct Surroundings {
    /// Base offsets of the segments, rising, with the numbers of their files. Compaction replaces a segment by another
    /// file of the same name.
    pub segments: Vec<(Offset, u64)>,
    /// `None` if the file is not there or damaged.
    pub checkpoint: Option<Content>,
    /// A crash has interrupted the swap of compacted segments for old ones.
    pub is_swapping: bool,
    /// The folder is a partition's, or a copy of one, and not one with a few copied files.
    is_partition: bool,
    /// Log start, gaps and epochs, without segments.
    view: View,
}

impl Surroundings {
    /// Returns the facts about a file that lies alone: none.
    pub(crate) fn unknown() -> Surroundings {
        let view =
            View { segments: Vec::new(), log_start: Offset::ZERO, gaps_end: ANYWHERE, epochs: Epochs::default() };
        Surroundings { segments: Vec::new(), checkpoint: None, is_swapping: false, is_partition: false, view }
    }

    /// Reads the facts from a folder. A damaged file tells nothing; its own check reports it.
    pub(crate) fn load(folder: &Path) -> io::Result<Surroundings> {
        let small = |name: &str| read_small(&folder.join(name)).ok();
        // A node that runs writes its files in an order. Reading them in this one finds nothing missing that was there.
        let checkpoint = small(CHECKPOINT_FILE).and_then(|bytes| Content::decode(&bytes));
        let epochs = small(EPOCH_FILE).and_then(|bytes| Epochs::decode(&bytes).ok()).unwrap_or_default();
        let mut segments = Vec::new();
        for entry in disk::list(folder)? {
            if let Some((base, "log")) = parse_file_name(&entry.name) {
                match disk::file_number(&folder.join(&entry.name)) {
                    Ok(number) => segments.push((base, number)),
                    // Removed since the folder was listed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
        }
        // Logs of Apache Kafka, and copies of single files, do not say where they were compacted.
        let is_partition = checkpoint.is_some() || is_partition_folder(folder);
        let gaps_end = match small(COMPACTION_FILE) {
            Some(bytes) => CompactionState::decode(&bytes).map_or(ANYWHERE, |state| state.gaps_end),
            None if is_partition => Offset::ZERO,
            None => ANYWHERE,
        };
        let log_start = checkpoint.map_or(Offset::ZERO, |checkpoint| checkpoint.log_start);
        let is_swapping = disk::exists(&folder.join(SWAP_FILE));
        let view = View { segments: Vec::new(), log_start, gaps_end, epochs };
        Ok(Surroundings { segments, checkpoint, is_swapping, is_partition, view })
    }

    /// Whether the node has changed nothing since that could explain a problem.
    pub(crate) fn is_as(&self, before: &Surroundings) -> bool {
        self.segments == before.segments
            && self.checkpoint == before.checkpoint
            && self.view.gaps_end == before.view.gaps_end
            && self.is_swapping == before.is_swapping
    }

    /// Returns where the segment behind the one at `base` begins, if there is one.
    pub(crate) fn next_base(&self, base: Offset) -> Option<Offset> {
        let next = self.segments.partition_point(|(other, _)| *other <= base);
        self.segments.get(next).map(|(next, _)| *next)
    }

    /// Below this offset, compaction may have removed records.
    pub(crate) fn gaps_end(&self) -> Offset {
        self.view.gaps_end
    }

    /// The offset below which the node takes everything for durable.
    pub(crate) fn recovery_point(&self) -> Offset {
        self.checkpoint.map_or(Offset::ZERO, |checkpoint| checkpoint.recovery_point)
    }

    /// Whether a crash may have cut short a write at `offset`, where the segment at `base` has no whole batch any more.
    pub(crate) fn may_be_unfinished(&self, base: Offset, offset: Offset) -> bool {
        self.is_partition && self.next_base(base).is_none() && offset >= self.recovery_point()
    }

    /// Whether the folder knows the epochs at `offset`. Above the recovery point its epoch file may be old.
    pub(crate) fn knows_epoch_at(&self, offset: Offset) -> bool {
        offset < self.recovery_point() && self.view.epochs.latest().is_some()
    }

    /// Compares a batch's epoch, which lies outside the CRC, with the one that the folder knows.
    pub(crate) fn check_epoch(&self, header: &BatchHeader) -> Result<(), String> {
        self.view.check_epoch(header)
    }
}
