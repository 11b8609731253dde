//! Opens a log without reading its batches.

use super::files::LogFiles;
use super::steps::Recovery;
use crate::error::ReadError;
use crate::partition::checkpoint::Content;
use crate::partition::epochs::Epochs;
use crate::partition::log::Opened;
use crate::partition::producer_snapshot::load_snapshot;
use crate::partition::producers::Producers;
use crate::segment::{Segment, file_name};
use highwater_platform::disk;

impl Recovery<'_> {
    /// Opens a log that was closed cleanly, and trusts its files. Returns `None` if they do not look so.
    pub(super) fn trust_files(
        &self,
        files: &LogFiles,
        checkpoint: Content,
        mut epochs: Epochs,
    ) -> Result<Option<Opened>, ReadError> {
        let (log_end, Some(&last)) = (checkpoint.recovery_point, files.bases.last()) else { return Ok(None) };
        let size = disk::len(&self.folder.join(file_name(last, "log")))?;
        // Look at the end first, so that no index is made for a segment that is checked anyway.
        let active = Segment::existing(&self.context.files, self.folder, last, size);
        if !active.ends_at(log_end) || checkpoint.log_start > log_end {
            return Ok(None);
        }
        let mut segments = Vec::with_capacity(files.bases.len());
        for base in &files.bases {
            let is_open = *base == last && !files.lacks_index(last, size);
            segments.push(if is_open { active.clone() } else { self.existing(files, *base)? });
        }
        let producers = match checkpoint.has_producers {
            true => match load_snapshot(self.folder, log_end) {
                Some(producers) => producers,
                None => return Ok(None),
            },
            false => Producers::default(),
        };
        let log_start = checkpoint.log_start.max(segments[0].base);
        epochs.truncate_end(log_end);
        epochs.truncate_start(log_start);
        let snapshots = files.snapshots.clone();
        let opened =
            Opened { segments, log_start, log_end, epochs, producers, snapshots, checkpoint, ..Opened::default() };
        Ok(Some(opened))
    }
}
