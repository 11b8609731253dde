//! The kept history of events, for Watch: resumable from a Raft index, bounded.

use super::encoding::encoded_size;
use super::event::{Event, IndexedEvent};
use highwater_ids::RaftIndex;
use std::collections::VecDeque;

/// The most events that are kept.
const EVENTS_MAX: usize = 16_384;

/// The requested index is older than the oldest event that is kept.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("events before index {oldest} are gone; resume from {oldest}")]
pub struct HistoryGone {
    pub oldest: RaftIndex,
}

/// The newest events, within [`EVENTS_MAX`] and a number of bytes.
///
/// Invariant: `events` is ordered by index, and every event after `complete_from` is in it.
pub(crate) struct History {
    events: VecDeque<IndexedEvent>,
    complete_from: RaftIndex,
    pub bytes: usize,
    bytes_max: usize,
}

impl History {
    pub(crate) fn new(bytes_max: usize) -> History {
        History { events: VecDeque::new(), complete_from: RaftIndex(0), bytes: 0, bytes_max }
    }

    /// Events after `index`.
    pub(crate) fn since(&self, index: RaftIndex) -> Result<Vec<IndexedEvent>, HistoryGone> {
        if index < self.complete_from {
            return Err(HistoryGone { oldest: self.complete_from });
        }
        let first = self.events.partition_point(|event| event.index <= index);
        Ok(self.events.range(first..).cloned().collect())
    }

    /// The kept events that `is_wanted` accepts.
    pub(crate) fn matching(&self, is_wanted: fn(&Event) -> bool) -> Vec<IndexedEvent> {
        self.events.iter().filter(|kept| is_wanted(&kept.event)).cloned().collect()
    }

    pub(super) fn push(&mut self, event: IndexedEvent) {
        self.bytes += bytes_of(&event);
        while (self.events.len() == EVENTS_MAX || self.bytes > self.bytes_max)
            && let Some(gone) = self.events.pop_front()
        {
            self.complete_from = self.complete_from.max(gone.index);
            self.bytes -= bytes_of(&gone);
        }
        self.events.push_back(event);
    }

    /// Starts anew after a snapshot, because the events that led to it are not known.
    pub(super) fn restart_at(&mut self, index: RaftIndex) {
        *self = History { complete_from: index, ..History::new(self.bytes_max) };
    }
}

fn bytes_of(indexed: &IndexedEvent) -> usize {
    size_of::<IndexedEvent>() + encoded_size(&indexed.event).unwrap_or_default() as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Event;

    fn event(index: u64) -> IndexedEvent {
        let event = Event::FeatureFinalized { name: index.to_string(), level: 0 };
        IndexedEvent { index: RaftIndex(index), at_ms: None, event }
    }

    #[test]
    fn resumes_after_an_index() {
        let mut history = History::new(usize::MAX);
        for index in [3, 3, 5] {
            history.push(event(index));
        }
        assert_eq!(history.since(RaftIndex(0)).map(|e| e.len()), Ok(3));
        assert_eq!(history.since(RaftIndex(3)), Ok(vec![event(5)]));
        assert_eq!(history.since(RaftIndex(9)), Ok(vec![]));
    }

    #[test]
    fn says_what_is_gone() {
        let mut history = History::new(usize::MAX);
        let count = EVENTS_MAX as u64;
        (1..=count + 10).for_each(|index| history.push(event(index)));
        assert_eq!(history.since(RaftIndex(9)), Err(HistoryGone { oldest: RaftIndex(10) }));
        assert_eq!(history.since(RaftIndex(10)).map(|e| e.len()), Ok(EVENTS_MAX));

        history.restart_at(RaftIndex(count + 50));
        assert_eq!(history.since(RaftIndex(count)), Err(HistoryGone { oldest: RaftIndex(count + 50) }));
        assert_eq!(history.since(RaftIndex(count + 50)), Ok(vec![]));
    }

    #[test]
    fn long_names_leave_room_for_fewer_events() {
        let mut history = History::new(100_000);
        for index in 1..=10 {
            let event = Event::GroupChanged { group: "g".repeat(30_000), generation: 1, members: 1 };
            history.push(IndexedEvent { index: RaftIndex(index), at_ms: None, event });
        }
        assert_eq!(history.since(RaftIndex(0)), Err(HistoryGone { oldest: RaftIndex(7) }));
    }
}
