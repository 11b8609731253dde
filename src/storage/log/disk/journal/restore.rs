//! Compares the runs of a journal with their segment, and writes them into it.

use super::plan::{Run, SegmentRuns};
use crate::damage::Damage;
use crate::partition::checkpoint::Checkpoint;
use crate::partition::compaction::state::CompactionState;
use crate::segment::batch_check::Place;
use crate::segment::scan::scan;
use crate::segment::{file_name, parse_file_name};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::disk::{self, File};
use highwater_records::batch::batches;
use std::io;
use std::path::Path;

/// A segment, and the runs that the journal has for it.
pub(crate) struct Restoration<'a> {
    directory: &'a Path,
    file: File,
    wanted: SegmentRuns<'a>,
}

/// How a segment differs from its runs.
#[derive(Default)]
struct Difference {
    bytes: usize,
    /// The positions of the first two bytes that are neither the journal's nor zero. A power cut leaves only zeros.
    conflicts: Vec<u64>,
    /// The disk cannot read the place of some run. All bytes of such a run count as different.
    is_unreadable: bool,
}

impl<'a> Restoration<'a> {
    /// Returns `None` if the segment has no file.
    pub(crate) fn open(
        directory: &'a Path,
        wanted: SegmentRuns<'a>,
        open: fn(&Path) -> io::Result<File>,
    ) -> io::Result<Option<Restoration<'a>>> {
        match open(&directory.join(file_name(wanted.base, "log"))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => Ok(Some(Restoration { directory, file: opened?, wanted })),
        }
    }

    pub(crate) fn is_complete(&self) -> io::Result<bool> {
        Ok(self.difference()?.bytes == 0)
    }

    /// Whether the log has other good records in the place of the runs. Then a later run has ignored the journal.
    pub(crate) fn is_superseded(&self) -> io::Result<bool> {
        let difference = self.difference()?;
        if difference.bytes == 0 {
            return Ok(false);
        }
        if self.overlaps(self.next_base()?)? {
            return Ok(true);
        }
        // One wrong byte may be damage in a leader epoch, which no CRC covers.
        let Some(conflict) = difference.conflicts.get(1) else { return Ok(false) };
        let first = Place { gaps_end: CompactionState::load(self.directory)?.gaps_end, ..Place::at(self.wanted.base) };
        Ok(scan(&self.file, 0, first, LeaderEpoch::NONE, None, |_, _| Ok(()))?.position > *conflict)
    }

    /// Writes the runs, durably if it `syncs`. Returns how many of their bytes the segment lacked.
    ///
    /// Bytes that seem to be there are written too. After a failed write-back only the page cache has them.
    pub(crate) fn write(&self, syncs: bool) -> io::Result<usize> {
        let difference = self.difference()?;
        if self.wanted.is_in_doubt && self.was_released(&difference)? {
            return Ok(0);
        }
        if difference.is_unreadable {
            logging::warn!(
                folder = %self.directory.display(), segment = %self.wanted.base,
                "the disk cannot read a part of the segment, so the journal's copy is written over it; test the disk"
            );
        }
        self.write_runs()?;
        if syncs && let Some(error) = self.file.sync_inherited()? {
            self.write_runs()?;
            self.file.sync_data().map_err(io::Error::other)?;
            Damage::note_failed_write_back(self.directory, &error)?;
        }
        Ok(difference.bytes)
    }

    /// Whether the log may have changed in a way that needs a release: it was cut and written again, or the segment is
    /// finished and may be compacted. A release syncs the segment, so the runs are not needed then.
    fn was_released(&self, difference: &Difference) -> io::Result<bool> {
        let (next_base, checkpoint) = (self.next_base()?, Checkpoint::load(self.directory)?);
        let is_finished = next_base.zip(checkpoint).is_some_and(|(next, known)| next <= known.recovery_point);
        Ok(!difference.conflicts.is_empty() || difference.is_unreadable || is_finished || self.overlaps(next_base)?)
    }

    fn write_runs(&self) -> io::Result<()> {
        self.wanted.runs.iter().try_for_each(|run| self.file.write_at(&run.bytes, run.position))
    }

    fn difference(&self) -> io::Result<Difference> {
        let mut difference = Difference::default();
        for Run { position, bytes } in self.wanted.runs {
            let found = match self.file.read_vec_at(bytes.len(), *position) {
                Err(error) if disk::is_unreadable(&error) => {
                    difference.is_unreadable = true;
                    Vec::new()
                }
                read => read?,
            };
            if found == *bytes {
                continue;
            }
            difference.bytes += bytes.len() - found.len();
            for (at, (found, wanted)) in found.iter().zip(bytes).enumerate() {
                difference.bytes += usize::from(found != wanted);
                if found != wanted && *found != 0 && difference.conflicts.len() < 2 {
                    difference.conflicts.push(position + at as u64);
                }
            }
        }
        Ok(difference)
    }

    fn next_base(&self) -> io::Result<Option<Offset>> {
        Ok(segment_bases(self.directory)?.into_iter().find(|base| *base > self.wanted.base))
    }

    /// Whether the runs have offsets that belong to the next segment. An empty one may be left from a roll that failed.
    fn overlaps(&self, next_base: Option<Offset>) -> io::Result<bool> {
        let Some(next) = next_base else { return Ok(false) };
        let mut found = self.wanted.runs.iter().flat_map(|run| batches(&run.bytes).flatten());
        Ok(found.any(|batch| batch.header.base_offset >= next)
            && disk::len(&self.directory.join(file_name(next, "log")))? > 0)
    }
}

/// Whether a log has no segment at all. If it has later ones, the first one was deleted.
pub(crate) fn has_no_segment(directory: &Path) -> io::Result<bool> {
    Ok(segment_bases(directory)?.is_empty())
}

/// Returns the base offsets of a log's segments, rising.
fn segment_bases(directory: &Path) -> io::Result<Vec<Offset>> {
    let base_of = |entry: &disk::Entry| match parse_file_name(&entry.name)? {
        (base, "log") => Some(base),
        _ => None,
    };
    Ok(disk::list(directory)?.iter().filter_map(base_of).collect())
}
