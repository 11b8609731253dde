//! Checks the segments from the recovery point on, and rebuilds the files that are derived from them.

use super::files::LogFiles;
use super::one_segment::CheckedSegment;
use super::steps::{Recovery, final_unless_open_failure};
use crate::damage::Damage;
use crate::error::ReadError;
use crate::partition::checkpoint::{Checkpoint, Content};
use crate::partition::epochs::Epochs;
use crate::partition::log::Opened;
use crate::partition::producer_snapshot::{self, load_producers, rebuild_producers};
use crate::partition::producers::Producers;
use crate::partition::recovery_point::file::RecoveryPoint;
use crate::segment::{Segment, file_name};
use highwater_ids::Offset;
use highwater_platform::disk::{self, File};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

/// The most files that stay open for their sync.
const UNSYNCED_FILES_MAX: usize = 8;

impl Recovery<'_> {
    pub(super) fn recover(
        &self,
        files: &LogFiles,
        checkpoint: Option<Content>,
        stored_epochs: Option<Epochs>,
        point: Option<RecoveryPoint>,
    ) -> Result<Opened, ReadError> {
        let bases = &files.bases;
        // Without a checkpoint, or without the epochs before it, recovery can only begin with the first batch.
        let (start, mut epochs) = match (checkpoint, stored_epochs) {
            (Some(checkpoint), Some(epochs)) => {
                (bases.partition_point(|base| *base <= checkpoint.recovery_point).saturating_sub(1), epochs)
            }
            _ => (0, Epochs::default()),
        };
        let start = start.min(bases.len() - 1);
        epochs.truncate_end(bases[start]);
        // A snapshot from before the crash may hold batches that a truncation took away.
        let mut snapshots = files.snapshots.clone();
        for stale in snapshots.split_off(&(bases[start] + 1)) {
            disk::remove_file(&self.folder.join(file_name(stale, "snapshot")))?;
        }

        let mut segments = Vec::with_capacity(bases.len());
        for base in &bases[..start] {
            segments.push(self.existing(files, *base)?);
        }
        let (mut producers, mut resumed, kept_point);
        if let Some((segment, point)) = self.resume(point.filter(|point| point.prefix.base == bases[start]))? {
            (epochs, producers) = (point.epochs, point.producers);
            (resumed, kept_point) = (Some((segment, point.prefix.end)), Some(point.prefix));
        } else {
            self.remove_point(files)?;
            producers = self.producers_behind(&segments, &snapshots, bases[start])?;
            (resumed, kept_point) = (None, None);
        }

        let (mut next, mut damage) = (bases[start], None::<Damage>);
        let (mut is_unchanged, mut length) = (self.is_durable && start + 1 == bases.len(), 0);
        let mut dirty: Vec<Arc<File>> = Vec::new();
        for (index, base) in bases.iter().enumerate().skip(start) {
            if *base != next {
                logging::warn!(
                    folder = %self.folder.display(), end = %next,
                    "the segments from {base} on do not follow the log's end and are removed"
                );
                self.remove_segments(&bases[index..])?;
                break;
            }
            if index > start {
                let path = self.folder.join(file_name(*base, "snapshot"));
                let bytes = producer_snapshot::encode(&producers);
                self.context.free_space.ask(bytes.len() as u64)?;
                self.offline_if_failed(disk::write_atomic_unsynced(&path, &bytes))?;
                dirty.push(Arc::new(File::open(&path)?));
                snapshots.insert(*base);
            }
            let next_base = bases.get(index + 1).copied();
            let known = resumed.take().map_or_else(|| self.unchecked(files, *base), Ok)?;
            let checked = self.recover_segment(known, next_base, &mut epochs, &mut producers)?;
            let CheckedSegment { segment, end, .. } = checked;
            // Only a cut keeps this replica from leading. A read or the scrub finds the kept damage again.
            (damage, length) = (checked.lost.or(damage).or(checked.kept), checked.length);
            is_unchanged &= !checked.was_cut;
            if !is_unchanged {
                if checked.was_cut {
                    dirty.push(segment.log.get()?);
                }
                dirty.extend(self.offline_if_failed(segment.write_indexes())?);
            }
            segments.push(segment);
            next = end;
            if dirty.len() >= UNSYNCED_FILES_MAX {
                self.sync_each(std::mem::take(&mut dirty))?;
            }
        }
        self.sync_each(dirty)?;

        let log_start = checkpoint.map_or(Offset::ZERO, |c| c.log_start).max(segments[0].base).min(next);
        epochs.truncate_start(log_start);
        let recovery_point = segments[segments.len() - 1].base;
        let mut content = checkpoint.unwrap_or_default();
        // Removed indexes and snapshots may come back after a power cut. The next recovery removes them again.
        if !is_unchanged || !(recovery_point..=next).contains(&content.recovery_point) || content.log_start > next {
            content = Content { recovery_point, log_start, has_producers: false };
            if checkpoint != Some(content) {
                self.offline_if_failed(Checkpoint::new(self.folder.clone(), content).replace(0, content, &epochs))?;
            }
            self.offline_if_failed(disk::sync_dir(self.folder).map_err(final_unless_open_failure))?;
        }
        let (log_end, checkpoint) = (next, content);
        let opened =
            Opened { segments, log_start, log_end, epochs, producers, snapshots, checkpoint, ..Opened::default() };
        Ok(Opened { damage, recovered_length: Some(length), recovery_point: kept_point, ..opened })
    }

    /// Opens the part of a segment that a recovery point covers. Returns `None` if the point cannot be trusted.
    fn resume(&self, point: Option<RecoveryPoint>) -> io::Result<Option<(Arc<Segment>, RecoveryPoint)>> {
        let Some(point) = point else { return Ok(None) };
        if !self.is_synced {
            self.agree_with_disk(&File::open(&self.folder.join(file_name(point.prefix.base, "log")))?)?;
            // A failed write-back may have hit the block in which the point lies.
            if Damage::load(self.folder)?.is_some() {
                return Ok(None);
            }
        }
        Ok(point.prefix.open(&self.context.files, self.folder)?.map(|segment| (segment, point)))
    }

    /// Opens a segment that is checked from its beginning, and returns it with that offset.
    fn unchecked(&self, files: &LogFiles, base: Offset) -> io::Result<(Arc<Segment>, Offset)> {
        files.remove_indexes(self.folder, base)?;
        let segment = Segment::empty(&self.context.files, self.folder, base);
        let file = segment.log.get()?;
        if !self.is_synced && !file.is_empty()? {
            self.agree_with_disk(&file)?;
        }
        Ok((segment, base))
    }

    /// Returns the producers to which these segments lead, which end at `end`.
    fn producers_behind(
        &self,
        segments: &[Arc<Segment>],
        snapshots: &BTreeSet<Offset>,
        end: Offset,
    ) -> Result<Producers, ReadError> {
        let (from, mut producers) = load_producers(self.folder, snapshots, end, self.compaction.removed_tombstones_end);
        let first = segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        for one in segments[first..].chunks(1) {
            rebuild_producers(&mut producers, one, None, from, end, self.written_ms(&one[0]), |it, _| {
                it.bound_history()
            })?;
        }
        Ok(producers)
    }

    /// Removes segments, the last first, so that a crash on the way leaves a log without a gap.
    fn remove_segments(&self, bases: &[Offset]) -> io::Result<()> {
        for base in bases.iter().rev() {
            Segment::empty(&self.context.files, self.folder, *base).remove(self.folder, &self.context.remover)?;
        }
        Ok(())
    }
}
