//! Reads logs as a replay of their journal would leave them, without writing anything.

use super::batches::SegmentFile;
use super::error::InspectError;
use super::targets;
use crate::disk::folder::parse_name;
use crate::disk::folder::strays::UNREPLAYED_SUFFIX;
use crate::disk::journal::plan::Plan;
use crate::disk::journal::replay::Replay;
use crate::segment::file_name;
use highwater_ids::{Offset, TopicPartition};
use highwater_records::batch::batches;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Keeps the journal of the log directory that was read last.
#[derive(Default)]
pub struct JournaledLogs {
    directory: PathBuf,
    plan: Plan,
    /// The errors of journals that could not be read. Their logs were read without them.
    pub unread: Vec<InspectError>,
}

impl JournaledLogs {
    /// Returns the segments of a partition's directory. The first one may have no file yet.
    pub fn segments(&mut self, directory: &Path) -> Result<Vec<PathBuf>, InspectError> {
        let (found, first) = (targets::segments(directory)?, directory.join(file_name(Offset::ZERO, "log")));
        let lacks_file = found.is_empty() && self.load_for(&first).is_some_and(|log| self.plan.begins(log));
        Ok(if lacks_file { vec![first] } else { found })
    }

    /// Opens a segment together with its batches in the journal.
    pub fn open(&mut self, path: &Path) -> io::Result<SegmentFile> {
        let (log, mut journaled) = (self.load_for(path), BTreeMap::new());
        let segments = log.into_iter().flat_map(|log| self.plan.segments_of(log));
        for run in segments.filter(|it| path.ends_with(file_name(it.base, "log"))).flat_map(|it| it.runs) {
            for batch in batches(&run.bytes).map_while(Result::ok) {
                let entry = journaled.entry(run.position + batch.position as u64);
                entry.or_insert_with(|| (batch.header, batch.of(&run.bytes).to_vec()));
            }
        }
        SegmentFile::open_with(path, journaled)
    }

    /// Reads the journal beside a segment's log, and returns that log. A stray has no entries in the journal.
    fn load_for(&mut self, segment: &Path) -> Option<TopicPartition> {
        let segment = std::path::absolute(segment).ok()?;
        let log = segment.parent()?;
        let (id, directory) =
            (parse_name(log.file_name()?.to_str()?.trim_end_matches(UNREPLAYED_SUFFIX))?, log.parent()?);
        if self.directory != directory {
            (self.directory, self.plan) = (directory.to_path_buf(), Plan::default());
            match Replay::read(directory) {
                Ok(replay) => self.plan = replay.into_plan(),
                Err(source) => self.unread.push(InspectError::Io { path: directory.join(".journal-*"), source }),
            }
        }
        Some(id)
    }
}
