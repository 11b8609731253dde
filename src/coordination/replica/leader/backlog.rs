//! Remembers a leader's recent appends, to tell how far a replica is behind in bytes and in time.
//!
//! Appends are gathered into *marks*, each of at most half a MiB or 50 ms. Marks below the high watermark are
//! forgotten, so a healthy partition has one or two.

use highwater_ids::Offset;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

const MARK_BYTES: u64 = 512 << 10;
const MARK_TIME: Duration = Duration::from_millis(50);
/// Bound: beyond it the oldest marks are forgotten. They reach back 256 MiB, or 25 s.
const MARKS_MAX: usize = 512;
/// The capacity that an empty list may keep, so that idle partitions need little memory.
const KEPT_CAPACITY: usize = 8;

/// Some consecutive appends.
#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The end offset of the last of them.
    end: Offset,
    /// All bytes appended up to `end` in this leader epoch.
    total: u64,
    /// When the first of them was appended.
    began: Instant,
}

/// The records that a replica does not have yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    /// Their size, too large by one mark at most.
    pub bytes: u64,
    /// When the oldest of them was appended.
    pub since: Instant,
}

/// Invariant: the ends and totals of `marks` rise, and lie above those of `start`.
#[derive(Debug)]
pub(crate) struct Backlog {
    start: Mark,
    marks: VecDeque<Mark>,
}

impl Backlog {
    /// Begins with a leader epoch, whose first record will lie at `start`.
    pub(crate) fn new(start: Offset, now: Instant) -> Backlog {
        Backlog { start: Mark { end: start, total: 0, began: now }, marks: VecDeque::new() }
    }

    /// The offset below which nothing is remembered.
    pub(crate) fn start(&self) -> Offset {
        self.start.end
    }

    /// The size of all remembered appends.
    pub(crate) fn bytes(&self) -> u64 {
        self.newest().total - self.start.total
    }

    fn newest(&self) -> &Mark {
        self.marks.back().unwrap_or(&self.start)
    }

    pub(crate) fn append(&mut self, end: Offset, bytes: u64, now: Instant) {
        let total = self.newest().total + bytes;
        let before = self.marks.len().checked_sub(2).map_or(self.start.total, |at| self.marks[at].total);
        match self.marks.back_mut() {
            Some(open) if total - before <= MARK_BYTES && now.duration_since(open.began) < MARK_TIME => {
                (open.end, open.total) = (end, total);
            }
            _ => {
                if self.marks.len() == MARKS_MAX
                    && let Some(oldest) = self.marks.pop_front()
                {
                    self.start = oldest;
                }
                self.marks.push_back(Mark { end, total, began: now });
            }
        }
    }

    /// Forgets the appends below `offset`. Every replica that counts has them.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        while let Some(oldest) = self.marks.front().copied().filter(|mark| mark.end <= offset) {
            self.start = oldest;
            self.marks.pop_front();
        }
        if self.marks.is_empty() && self.marks.capacity() > KEPT_CAPACITY {
            self.marks = VecDeque::new();
        }
    }

    /// Returns the records that a replica whose log ends at `end` still has to fetch; `None` if there are none.
    pub(crate) fn missing_from(&self, end: Offset) -> Option<Missing> {
        if end < self.start.end {
            return Some(Missing { bytes: self.bytes(), since: self.start.began });
        }
        let first = self.marks.partition_point(|mark| mark.end <= end);
        let since = self.marks.get(first)?.began;
        let before = first.checked_sub(1).map_or(&self.start, |at| &self.marks[at]);
        Some(Missing { bytes: self.newest().total - before.total, since })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn it_tells_bytes_and_time_by_marks() {
        let start = clock::now();
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let mut backlog = Backlog::new(Offset(10), start);
        assert_eq!(backlog.missing_from(Offset(10)), None);
        assert_eq!(backlog.missing_from(Offset(9)), Some(Missing { bytes: 0, since: start }), "of an earlier epoch");
        backlog.append(Offset(11), 100, at(1_000));
        backlog.append(Offset(12), 100, at(1_010));
        backlog.append(Offset(13), 700, at(1_060));
        backlog.append(Offset(14), MARK_BYTES, at(1_070));
        let from = |backlog: &Backlog, end| backlog.missing_from(Offset(end)).map(|m| (m.bytes, m.since));
        assert_eq!(from(&backlog, 10), Some((900 + MARK_BYTES, at(1_000))));
        assert_eq!(from(&backlog, 11), Some((900 + MARK_BYTES, at(1_000))), "at most a mark too many");
        assert_eq!(from(&backlog, 12), Some((700 + MARK_BYTES, at(1_060))));
        assert_eq!(from(&backlog, 13), Some((MARK_BYTES, at(1_070))));
        assert_eq!(from(&backlog, 14), None);
        backlog.forget_below(Offset(13));
        assert_eq!((backlog.start(), backlog.marks.len()), (Offset(13), 1));
        assert_eq!(from(&backlog, 13), Some((MARK_BYTES, at(1_070))));
        backlog.forget_below(Offset(14));
        assert_eq!(from(&backlog, 14), None);
    }

    #[test]
    fn it_is_bounded() {
        let start = clock::now();
        let mut backlog = Backlog::new(Offset(0), start);
        for n in 1..=2_000_u32 {
            backlog.append(Offset(n.into()), MARK_BYTES, start + MARK_TIME * n);
        }
        assert_eq!(backlog.marks.len(), MARKS_MAX);
        let missing = backlog.missing_from(Offset(1)).unwrap();
        assert_eq!(missing.bytes, MARK_BYTES * MARKS_MAX as u64);
        backlog.forget_below(Offset(2_000));
        assert!(backlog.marks.capacity() <= KEPT_CAPACITY);
    }
}
