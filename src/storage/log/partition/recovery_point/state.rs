//! The recovery point that a log has stored, and the decision when the next one is due. Reads and writes nothing.

use super::file::SegmentPrefix;
use crate::partition::producer_snapshot::PRODUCER_BYTES_MAX;
use highwater_ids::Offset;
use highwater_platform::simulated;
use std::time::{Duration, Instant};

/// Fewer unchecked bytes than these, or than this fraction of the segment, are not worth the syncs of a point.
const UNCHECKED_BYTES_MIN: u64 = 64 << 10;
const UNCHECKED_FRACTION: u64 = 256;
/// A log that keeps growing gets a point after this many bytes, or after this time.
const BUSY_BYTES: u64 = 64 << 20;
const BUSY_TIME: Duration = Duration::from_secs(60);
/// A log counts as idle after this time without an append.
const IDLE_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct RecoveryPointState {
    /// The content of the file. It may belong to a segment that is sealed by now.
    pub stored: Option<SegmentPrefix>,
    stored_at: Option<Instant>,
    /// The next flush must reach this offset, also in a page-cache topic.
    pub flush_wanted_to: Offset,
    /// How many producers the log has forgotten since the stored point.
    pub forgotten_producers: usize,
    /// The log's end at the last look, and the first look that found it there.
    last_look: Option<(Offset, Instant)>,
}

/// The work that a start after a crash would have with one log.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryBacklog {
    pub active_bytes: u64,
    /// Bytes of the active segment behind the point.
    pub unchecked_bytes: u64,
    pub is_idle: bool,
    /// These bytes are worth a new point.
    pub is_due: bool,
    /// The start would bring back producers that have expired.
    pub revives_producers: bool,
}

impl RecoveryPointState {
    pub(crate) fn new(stored: Option<SegmentPrefix>) -> RecoveryPointState {
        RecoveryPointState { stored, ..RecoveryPointState::default() }
    }

    pub(crate) fn note_stored(&mut self, prefix: SegmentPrefix, forgotten_producers: usize, now: Instant) {
        (self.stored, self.stored_at) = (Some(prefix), Some(now));
        self.forgotten_producers = self.forgotten_producers.saturating_sub(forgotten_producers);
    }

    /// Notes that a start would read the active segment from its beginning, and so meet all its producers.
    pub(crate) fn note_removed(&mut self) {
        *self = RecoveryPointState { forgotten_producers: 1, ..RecoveryPointState::default() };
    }

    /// Whether a point is stored that stays true if the segment at `base` is cut at `end`.
    pub(crate) fn survives_cut(&self, base: Offset, end: Offset) -> bool {
        self.stored.is_some_and(|stored| stored.base == base && stored.end <= end)
    }

    /// `active` is the whole active segment. The log has so many `producers`, which live for `expiration`.
    pub(crate) fn backlog(
        &mut self,
        active: SegmentPrefix,
        producers: usize,
        expiration: Duration,
        now: Instant,
    ) -> RecoveryBacklog {
        self.last_look.take_if(|(end, _)| *end != active.end);
        let is_idle = now.saturating_duration_since(self.last_look.get_or_insert((active.end, now)).1) >= IDLE_TIME;
        let age = self.stored_at.map_or(Duration::MAX, |at| now.saturating_duration_since(at));
        let checked_bytes = self.stored.filter(|stored| stored.base == active.base).map_or(0, |stored| stored.bytes);
        let unchecked_bytes = active.bytes - checked_bytes;
        let bytes_min = (active.bytes / UNCHECKED_FRACTION).max(producers as u64 * PRODUCER_BYTES_MAX);
        let is_due = unchecked_bytes >= bytes_min.max(UNCHECKED_BYTES_MIN) && (is_idle || age >= BUSY_TIME)
            || unchecked_bytes >= bytes_min.max(simulated::limit("unchecked bytes", BUSY_BYTES));
        // A young point has the true times of the producers that have expired since. They only take its space.
        let forgotten = self.forgotten_producers;
        let revives_producers = active.bytes > 0 && (forgotten > producers || forgotten > 0 && age >= expiration / 2);
        RecoveryBacklog { active_bytes: active.bytes, unchecked_bytes, is_idle, is_due, revives_producers }
    }
}
