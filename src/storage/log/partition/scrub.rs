//! The scrub looks for damage in bytes that were good once. It checks every batch's header, place and CRC, piece by
//! piece, without the log's lock and without driving anything out of the page cache.

use super::reader::LogReader;
use super::view::View;
use crate::damage::{Damage, UNREADABLE};
use crate::error::ReadError;
use crate::segment::Segment;
use crate::segment::batch_check::{FileWindow, Place, check_for_repair};
use highwater_ids::*;

/// The search for good batches behind a bad sector begins this far behind it.
const FIRST_LEAP_BYTES: u64 = 8 << 10;

/// The place from which a pass over a log goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubCursor {
    offset: Offset,
    /// The id of a segment, and the position in it where the batch at `offset` begins. It is ignored if that segment is
    /// gone.
    place: Option<(u64, u64)>,
}

impl ScrubCursor {
    /// Points at the batch that contains `offset`, which the index will find.
    pub fn at(offset: Offset) -> ScrubCursor {
        ScrubCursor { offset, place: None }
    }

    pub fn offset(&self) -> Offset {
        self.offset
    }
}

/// The result of one step of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    /// `None` at the end of the pass, and where damage was found.
    pub next: Option<ScrubCursor>,
    pub bytes: u64,
    /// The first damage found; the step ends there.
    pub damage: Option<Damage>,
}

impl LogReader {
    /// Checks about `bytes_max` bytes of whole batches below `upper`, at least one batch.
    pub fn check(&self, from: ScrubCursor, upper: Offset, bytes_max: u64) -> Result<ScrubProgress, ReadError> {
        self.published.read_consistently(|view, log_end| {
            // The scrub checks files, so it leaves the tail to a later pass.
            let tail_start = view.segments.last().and_then(|active| active.tail.start());
            let end = tail_start.map_or(log_end, |(_, offset)| offset.min(log_end));
            check_from(view, from, upper.min(end), end, bytes_max)
        })
    }
}

fn check_from(
    view: &View,
    from: ScrubCursor,
    upper: Offset,
    log_end: Offset,
    bytes_max: u64,
) -> Result<ScrubProgress, ReadError> {
    let offset = from.offset.max(view.log_start);
    let done = |bytes| ScrubProgress { next: None, bytes, damage: None };
    if offset >= upper {
        return Ok(done(0));
    }
    let at = view.segments.partition_point(|s| s.base <= offset).saturating_sub(1);
    let segment = &view.segments[at];
    let end = view.segments.get(at + 1).map_or(log_end, |next| next.base);
    let kept = from.place.filter(|(id, position)| *id == segment.id && *position < segment.size());
    let start = match kept {
        Some((_, position)) => Start { position, offset },
        None => start_of(segment, offset),
    };
    let is_active = at + 1 == view.segments.len();
    let mut step = SegmentCheck { view, segment, end, is_active, upper, bytes_max, bytes: 0 };
    match step.run(start)? {
        CheckEnd::Damage(damage, _) if damage.to > view.log_start => {
            Ok(ScrubProgress { next: None, bytes: step.bytes, damage: Some(damage) })
        }
        // The damaged batch is not part of the log any more.
        CheckEnd::Damage(damage, after) => {
            let place = (after < segment.size()).then_some((segment.id, after));
            Ok(ScrubProgress { next: Some(ScrubCursor { offset: damage.to, place }), bytes: step.bytes, damage: None })
        }
        CheckEnd::Until(position, next) if next < upper => {
            let place = (position < segment.size()).then_some((segment.id, position));
            Ok(ScrubProgress { next: Some(ScrubCursor { offset: next, place }), bytes: step.bytes, damage: None })
        }
        CheckEnd::Until(..) => Ok(done(step.bytes)),
    }
}

/// Returns the first damage in `from..to` of a log that nobody changes meanwhile.
pub(super) fn first_damage(
    view: &View,
    from: Offset,
    to: Offset,
    log_end: Offset,
) -> Result<Option<Damage>, ReadError> {
    let mut cursor = ScrubCursor::at(from);
    loop {
        match check_from(view, cursor, to.min(log_end), log_end, u64::MAX)? {
            ScrubProgress { damage: Some(damage), .. } => return Ok(Some(damage)),
            ScrubProgress { next: Some(next), .. } => cursor = next,
            ScrubProgress { next: None, .. } => return Ok(None),
        }
    }
}

struct Start {
    position: u64,
    /// Offset of the batch at `position`, or one in the gap before it.
    offset: Offset,
}

/// Finds the batch that contains `offset` by index and headers. If those are damaged, returns the segment's beginning.
fn start_of(segment: &Segment, offset: Offset) -> Start {
    let beginning = Start { position: 0, offset: segment.base };
    if offset <= segment.base {
        return beginning;
    }
    match segment.locate(offset) {
        // The offset may lie in a gap before the batch.
        Ok(Some(step)) => Start { position: step.position, offset: step.header.base_offset.min(offset) },
        _ => beginning,
    }
}

enum CheckEnd {
    /// All is good up to this position and offset.
    Until(u64, Offset),
    /// The damage, and the position from which batches can be read again.
    Damage(Damage, u64),
}

struct SegmentCheck<'a> {
    view: &'a View,
    segment: &'a Segment,
    /// Where the segment's last batch ends.
    end: Offset,
    is_active: bool,
    upper: Offset,
    bytes_max: u64,
    bytes: u64,
}

impl SegmentCheck<'_> {
    fn run(&mut self, start: Start) -> Result<CheckEnd, ReadError> {
        let size = self.segment.written_size();
        let Start { mut position, offset: mut next } = start;
        if size == 0 {
            return Ok(self.end_of_file(next));
        }
        let file = self.segment.log.open_again()?;
        let mut window = FileWindow::without_caching(&file, size);
        while position < size && next < self.upper && self.bytes < self.bytes_max {
            let found = check_for_repair(&mut window, position, self.place(next))?;
            match found.and_then(|header| self.view.check_epoch(&header).map(|()| header)) {
                Ok(header) => {
                    position += header.size() as u64;
                    self.bytes += header.size() as u64;
                    next = header.end_offset();
                }
                Err(reason) => {
                    let (mut to, mut after) = self.readable_again(&mut window, position, next)?;
                    if after == size && reason.starts_with(UNREADABLE) {
                        (to, after) = self.behind_bad_sector(&mut window, position, next)?.unwrap_or((to, after));
                    }
                    return Ok(CheckEnd::Damage(Damage::new(next, to, reason), after));
                }
            }
        }
        Ok(if position < size { CheckEnd::Until(position, next) } else { self.end_of_file(next) })
    }

    /// Checks that a closed segment, whose batches end at `next`, reaches up to the next segment.
    fn end_of_file(&self, next: Offset) -> CheckEnd {
        let (size, end) = (self.segment.written_size(), self.end);
        if self.is_active || next >= end.min(self.upper) {
            return CheckEnd::Until(size, end);
        }
        let reason = format!("a segment ends at offset {next}, but the next one begins at {end}");
        CheckEnd::Damage(Damage::new(next, end, reason), size)
    }

    /// Returns the place of the batch behind the one that ends at `next`.
    fn place(&self, next: Offset) -> Place {
        Place { next, gaps_end: self.view.gaps_end, segment_end: (!self.is_active).then_some(self.end) }
    }

    /// Returns where the batch after the damaged one begins, if the damaged header can still be believed. Otherwise
    /// returns the segment's end.
    fn readable_again(
        &self,
        window: &mut FileWindow<'_>,
        position: u64,
        from: Offset,
    ) -> Result<(Offset, u64), ReadError> {
        let size = window.length();
        let lost = (self.end, size);
        let Some(header) = window.header_at(position)? else { return Ok(lost) };
        let after = position + header.size() as u64;
        let to = header.end_offset();
        let follows = after == size && to == self.end
            || after < size && window.header_at(after)?.is_some_and(|next| self.place(to).admits(next.base_offset));
        Ok(if self.place(from).admits(header.base_offset) && to > from && follows { (to, after) } else { lost })
    }

    /// Returns the offset and the position where a good batch behind the bad sector ends. The index knows that batch, so
    /// readers reach the records behind it. The leaps double, because each read that fails is slow.
    fn behind_bad_sector(
        &self,
        window: &mut FileWindow<'_>,
        position: u64,
        from: Offset,
    ) -> Result<Option<(Offset, u64)>, ReadError> {
        let (mut tried, mut leap) = (position, FIRST_LEAP_BYTES);
        while position + leap / 2 < window.length() {
            let row = self.segment.indexed_batch_up_to(position + leap)?;
            if let Some((at, end)) =
                row.filter(|(at, end)| (tried + 1..window.length()).contains(at) && (from + 1..=self.end).contains(end))
            {
                if let Some(header) = window.header_at(at)?.filter(|header| header.end_offset() == end)
                    && check_for_repair(window, at, Place::at(header.base_offset))?.is_ok()
                {
                    return Ok(Some((end, at + header.size() as u64)));
                }
                tried = at;
            }
            leap *= 2;
        }
        Ok(None)
    }
}
