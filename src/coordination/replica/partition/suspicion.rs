//! A range of a log that may be damaged, and how far it has been checked.

use highwater_ids::Offset;
use highwater_log::partition::scrub::ScrubCursor;
use std::ops::Range;

/// How many bytes behind the suspected range are checked. A follower's fetch brings fewer.
const CHECK_BYTES_BEYOND: u64 = 16 << 20;

/// A suspicion, and how far it has been checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SuspectRange {
    suspected: Offset,
    /// The end of the suspected range. Invariant: `suspected` ≤ `through`.
    through: Offset,
    /// Where the check goes on. `None` before anything was read.
    cursor: Option<ScrubCursor>,
    /// Bytes read behind the suspected range.
    beyond: u64,
}

impl SuspectRange {
    pub(crate) fn at(suspected: Offset) -> SuspectRange {
        SuspectRange { suspected, through: suspected, cursor: None, beyond: 0 }
    }

    pub(crate) fn through(range: Range<Offset>) -> SuspectRange {
        SuspectRange { through: range.end.max(range.start), ..SuspectRange::at(range.start) }
    }

    pub(crate) fn from(&self) -> Offset {
        self.suspected
    }

    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.suspected..self.through
    }

    /// Returns whether this suspicion must be kept, because nobody would raise it again.
    pub(crate) fn must_not_be_lost(&self) -> bool {
        self.through > self.suspected
    }

    /// Joins two suspicions into one that covers both ranges.
    pub(crate) fn joined(self, other: SuspectRange) -> SuspectRange {
        SuspectRange::through(self.suspected.min(other.suspected)..self.through.max(other.through))
    }

    /// Returns where the check goes on in a log that starts at `log_start`.
    pub(crate) fn cursor(&self, log_start: Offset) -> ScrubCursor {
        self.cursor.unwrap_or(ScrubCursor::at(self.suspected.max(log_start)))
    }

    /// Notes one step of the check, which read `bytes` and found no damage. Returns the rest of the check, or `None` if
    /// it is finished.
    pub(crate) fn after_step(self, next: Option<ScrubCursor>, bytes: u64) -> Option<SuspectRange> {
        let next = next?;
        let beyond = if next.offset() > self.through { self.beyond + bytes } else { self.beyond };
        (beyond < CHECK_BYTES_BEYOND).then_some(SuspectRange { cursor: Some(next), beyond, ..self })
    }
}
