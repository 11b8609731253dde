//! Compares both indexes of a segment with its batches, in one pass over all three files.

use super::entries::IndexRows;
use crate::segment::offset_index::OffsetIndexRow;
use crate::segment::table::Row;
use crate::segment::time_index::TimeIndexRow;
use highwater_ids::*;
use highwater_records::batch::BatchHeader;
use std::io;
use std::iter::Peekable;
use std::path::Path;

/// One index file, as far as it was compared.
struct Compared<R: Row> {
    /// `None` if there is no file.
    rows: Option<Peekable<IndexRows<R>>>,
    /// Number of the row that comes next.
    number: u64,
    /// The first thing that is wrong.
    problem: Option<String>,
}

impl<R: Row> Compared<R> {
    fn open(path: &Path) -> io::Result<Self> {
        let rows = match IndexRows::open(path) {
            Ok(rows) => Some(rows.peekable()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(Compared { rows, number: 0, problem: None })
    }

    /// Returns the next row if `is_due` holds for it.
    fn next_if(&mut self, is_due: impl FnOnce(&R) -> bool) -> Option<R> {
        let rows = self.rows.as_mut()?;
        let row = rows.next_if(|row| row.as_ref().map_or(true, is_due))?;
        self.number += 1;
        match row {
            Ok(row) => Some(row),
            Err(error) => {
                self.report(format!("it cannot be read: {error}"));
                self.rows = None;
                None
            }
        }
    }

    /// Notes what is wrong with the row that was taken last.
    fn report_row(&mut self, reason: String) {
        self.report(format!("row {} {reason}", self.number));
    }

    fn report(&mut self, reason: String) {
        self.problem.get_or_insert(reason);
    }

    fn state(self) -> IndexState {
        match (self.problem, self.rows) {
            (Some(reason), _) => IndexState::Wrong(reason),
            (None, Some(_)) => IndexState::Good { rows: self.number },
            (None, None) => IndexState::Missing,
        }
    }
}

/// Both indexes of one segment.
pub(super) struct IndexCheck {
    base: Offset,
    offsets: Compared<OffsetIndexRow>,
    times: Compared<TimeIndexRow>,
    /// The newest timestamp so far.
    newest_ms: Option<i64>,
    /// The timestamp of the time index's last row.
    indexed_ms: Option<i64>,
    /// Damaged bytes lie before the next batch.
    has_skipped: bool,
}

/// The state of an index file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum IndexState {
    Missing,
    Good { rows: u64 },
    Wrong(String),
}

impl IndexCheck {
    /// Opens the indexes. The node appends to a log before it writes index rows, so open them before the log.
    pub(crate) fn open(offsets: &Path, times: &Path, base: Offset) -> io::Result<IndexCheck> {
        let (offsets, times) = (Compared::open(offsets)?, Compared::open(times)?);
        Ok(IndexCheck { base, offsets, times, newest_ms: None, indexed_ms: None, has_skipped: false })
    }

    fn absolute(&self, relative: u32) -> Offset {
        self.base + i64::from(relative)
    }

    /// Compares the rows that concern the next batch of the log.
    pub(crate) fn pass(&mut self, header: &BatchHeader, position: u64) {
        while let Some(row) = self.offsets.next_if(|row| u64::from(row.position) <= position && !is_unused(row)) {
            let offset = self.absolute(row.relative);
            if u64::from(row.position) < position {
                self.offsets.report_row(format!("leads to position {}, where no batch begins", row.position));
            } else if offset < header.base_offset {
                let base = header.base_offset;
                self.offsets.report_row(format!("leads from offset {offset} to the batch behind it, at {base}"));
            }
        }
        // The time of a batch without records is that of a record that is gone.
        if header.max_timestamp_ms >= 0 && header.record_count > 0 {
            self.newest_ms = self.newest_ms.max(Some(header.max_timestamp_ms));
        }
        let (base, last, newest) = (self.base, header.last_offset(), self.newest_ms);
        let is_due = |row: &TimeIndexRow| base + i64::from(row.relative) <= last && !is_unused_time(row, newest);
        while let Some(row) = self.times.next_if(is_due) {
            let offset = self.absolute(row.relative);
            self.indexed_ms = Some(row.timestamp_ms);
            if offset < header.base_offset && self.has_skipped {
                self.newest_ms = self.newest_ms.max(Some(row.timestamp_ms));
            } else if offset < header.base_offset {
                self.times.report_row(format!("names offset {offset}, which no batch has"));
            } else if self.newest_ms != Some(row.timestamp_ms) {
                let (known, newest) = (row.timestamp_ms, self.newest_ms.unwrap_or(-1));
                self.times.report_row(format!(
                    "says that {known} is the newest timestamp up to offset {offset}, but it is {newest}"
                ));
            }
        }
        self.has_skipped = false;
    }

    /// Leaves out the rows about damaged bytes, which end at this position.
    pub(crate) fn skip_to(&mut self, position: u64) {
        while self.offsets.next_if(|row| u64::from(row.position) < position).is_some() {}
        self.has_skipped = true;
    }

    /// Ends the comparison behind the segment's last batch. `is_sealed` says that the indexes are complete.
    /// Returns the states of the offset index and of the time index.
    pub(crate) fn finish(mut self, is_sealed: bool) -> (IndexState, IndexState) {
        // Rows behind damaged bytes at the end of the log cannot be compared.
        let newest = self.newest_ms;
        let is_at_end = !self.has_skipped;
        if let Some(row) = self.offsets.next_if(|row| is_at_end && !is_unused(row)) {
            self.offsets.report_row(format!("leads to position {}, behind the last batch", row.position));
        }
        if let Some(row) = self.times.next_if(|row| is_at_end && !is_unused_time(row, newest)) {
            let offset = self.absolute(row.relative);
            self.times.report_row(format!("names offset {offset}, behind the last batch"));
        }
        if is_sealed && is_at_end && self.times.rows.is_some() && self.indexed_ms != self.newest_ms {
            let newest = self.newest_ms.unwrap_or(-1);
            self.times.report(format!("the segment's newest timestamp, {newest}, is missing at its end"));
        }
        (self.offsets.state(), self.times.state())
    }
}

/// Whether the row is one of the zeros that Apache Kafka reserves behind the rows of its active segment.
fn is_unused(row: &OffsetIndexRow) -> bool {
    row.relative == 0 && row.position == 0
}

/// As [`is_unused`]. Where the newest timestamp is 0, the row may be a real one.
fn is_unused_time(row: &TimeIndexRow, newest_ms: Option<i64>) -> bool {
    row.relative == 0 && row.timestamp_ms == 0 && newest_ms != Some(0)
}
