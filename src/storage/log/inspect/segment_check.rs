//! Checks one segment together with its indexes, as recovery and the scrub do.

use super::batches::{Expected, Found, Rest, SegmentFile};
use super::entries::{Entry, Field};
use super::index_check::{IndexCheck, IndexState};
use super::report::{FileReport, Problem, REMOVE_INDEXES, REPAIR};
use super::surroundings::Surroundings;
use crate::segment::batch_check::Place;
use highwater_ids::*;
use highwater_records::batch::BatchHeader;
use std::io;
use std::path::{Path, PathBuf};

/// Bytes that are read between two reports of the progress.
const PROGRESS_BYTES: u64 = 64 << 20;

/// How far the check of a file has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    pub path: &'a Path,
    pub bytes: u64,
    pub bytes_in_all: u64,
}

/// The files of one segment.
pub(super) struct SegmentPaths {
    pub log: PathBuf,
    pub index: PathBuf,
    pub time_index: PathBuf,
}

/// The results for the three files. An index that is not there and need not be has none.
pub(super) struct SegmentReports {
    pub log: FileReport,
    pub index: Option<FileReport>,
    pub time_index: Option<FileReport>,
}

impl SegmentReports {
    pub(crate) fn are_good(&self) -> bool {
        [Some(&self.log), self.index.as_ref(), self.time_index.as_ref()].into_iter().flatten().all(FileReport::is_good)
    }
}

/// Checks the segment at `base`; `None` if the file's name does not tell it.
pub(super) fn check_segment(
    paths: SegmentPaths,
    base: Option<Offset>,
    around: &Surroundings,
    progress: &mut dyn FnMut(Progress<'_>),
) -> io::Result<SegmentReports> {
    let SegmentPaths { log, index, time_index } = paths;
    let start = base.unwrap_or(Offset::ZERO);
    let mut indexes = IndexCheck::open(&index, &time_index, start)?;
    let file = SegmentFile::open(&log)?;
    let mut check = LogCheck {
        report: FileReport::new(log.clone()),
        around,
        base: start,
        next_base: around.next_base(start),
        next: start,
        is_next_certain: base.is_some(),
        epoch: LeaderEpoch::NONE,
        at_end: Vec::new(),
        batches: 0,
        first: None,
    };
    let (mut walk, mut told) = (file.walk(start), 0);
    let rest = loop {
        match walk.step_as(check.expected())? {
            Found::Batch(batch) => match batch.problem.or_else(|| check.epoch_problem(&batch.header)) {
                None => {
                    indexes.pass(&batch.header, batch.position);
                    check.pass(&batch.header);
                }
                Some(reason) => {
                    indexes.skip_to(walk.position());
                    check.skip(batch.position, Some(&batch.header), reason);
                }
            },
            Found::Unreadable { position, end, reason } => {
                indexes.skip_to(end);
                check.skip(position, None, reason);
            }
            Found::End(rest) => break rest,
        }
        if walk.position() - told >= PROGRESS_BYTES {
            told = walk.position();
            progress(Progress { path: &log, bytes: told, bytes_in_all: file.length() });
        }
    };
    if let Rest::Unreadable { .. } = rest {
        indexes.skip_to(file.length());
    }
    let (offsets, times) = indexes.finish(check.next_base.is_some());
    let log = check.finish(rest);
    let index_report = |path: PathBuf, state| match state {
        IndexState::Missing => None,
        IndexState::Good { rows } => Some(FileReport { facts: vec![number("rows", rows)], ..FileReport::new(path) }),
        IndexState::Wrong(reason) if !log.is_good() => {
            let unchecked = Some(format!("its segment is damaged; {reason}"));
            Some(FileReport { unchecked, ..FileReport::new(path) })
        }
        IndexState::Wrong(reason) => {
            let mut report = FileReport::new(path);
            report.add(Problem { position: None, offset: None, reason, remedy: REMOVE_INDEXES });
            Some(report)
        }
    };
    let (index, time_index) = (index_report(index, offsets), index_report(time_index, times));
    Ok(SegmentReports { log, index, time_index })
}

/// The check of the batches of one `.log` file.
struct LogCheck<'a> {
    report: FileReport,
    around: &'a Surroundings,
    base: Offset,
    next_base: Option<Offset>,
    /// The end of the last good batch.
    next: Offset,
    /// The next batch begins at `next`, or behind a gap that compaction has left.
    is_next_certain: bool,
    /// The epoch of the batch before.
    epoch: LeaderEpoch,
    /// Problems behind which no good batch was found so far.
    at_end: Vec<Problem>,
    batches: u64,
    first: Option<Offset>,
}

impl LogCheck<'_> {
    fn expected(&self) -> Expected {
        let place = match self.is_next_certain {
            true => Place { next: self.next, gaps_end: self.around.gaps_end(), segment_end: self.next_base },
            false => Place { next: self.next, gaps_end: Offset(i64::MAX), segment_end: None },
        };
        // The epochs that the folder knows say more than their order does.
        let epoch = if self.around.knows_epoch_at(self.next) { LeaderEpoch::NONE } else { self.epoch };
        Expected { place, epoch }
    }

    fn epoch_problem(&self, header: &BatchHeader) -> Option<String> {
        let is_known = self.around.knows_epoch_at(header.last_offset());
        if is_known { self.around.check_epoch(header).err() } else { None }
    }

    fn pass(&mut self, header: &BatchHeader) {
        for problem in std::mem::take(&mut self.at_end) {
            self.report.add(problem);
        }
        self.next = header.end_offset();
        self.is_next_certain = true;
        self.epoch = header.leader_epoch;
        self.first.get_or_insert(header.base_offset);
        self.batches += 1;
    }

    /// Notes damaged bytes. `header` is there if the batch could be stepped over.
    fn skip(&mut self, position: u64, header: Option<&BatchHeader>, reason: String) {
        self.at_end.push(Problem { position: Some(position), offset: Some(self.next), reason, remedy: REPAIR });
        self.is_next_certain = false;
        self.epoch = header.map_or(LeaderEpoch::NONE, |header| header.leader_epoch);
    }

    fn finish(mut self, rest: Rest) -> FileReport {
        let mut facts: Entry = vec![number("batches", self.batches)];
        if let Some(first) = self.first {
            facts.extend([("first_offset", Field::Number(first.0)), ("end_offset", Field::Number(self.next.0))]);
        }
        match rest {
            Rest::Nothing => {}
            Rest::Reserved { bytes } => facts.push(number("reserved_bytes", bytes)),
            Rest::Unreadable { position, reason, .. } => self.skip(position, None, reason),
        }
        let begin = self.at_end.first().and_then(|problem| problem.position);
        if let Some(begin) = begin
            && self.around.may_be_unfinished(self.base, self.next)
        {
            // Recovery cuts this off, and nothing is lost.
            facts.push(number("unfinished_write_at", begin));
        } else {
            let is_whole = self.at_end.is_empty();
            std::mem::take(&mut self.at_end).into_iter().for_each(|problem| self.report.add(problem));
            if is_whole && let Some(reason) = self.wrong_end() {
                self.report.add(Problem { position: None, offset: Some(self.next), reason, remedy: REPAIR });
            }
        }
        self.report.facts = facts;
        self.report
    }

    /// Returns the reason why the segment should not end where its last batch does.
    fn wrong_end(&self) -> Option<String> {
        let (next, durable) = (self.next, self.around.recovery_point());
        match self.next_base {
            // The segments of both sides of the swap lie there.
            _ if self.around.is_swapping => None,
            Some(next_base) if next_base != next => {
                Some(format!("the segment ends at offset {next}, but the next one begins at {next_base}"))
            }
            None if next < durable => {
                Some(format!("the log ends at offset {next}, but the node had it on the disk up to {durable}"))
            }
            _ => None,
        }
    }
}

fn number(name: &'static str, value: u64) -> (&'static str, Field) {
    (name, Field::Number(i64::try_from(value).unwrap_or(i64::MAX)))
}
