//! Keeps the progress of a copied schedule topic behind the copy of its target.
//!
//! An entry of the journal, and the log's start, say that the target has certain records. If they were here before those
//! records, a failover would deliver them nowhere. `sync/schedules.rs` watches the target, and releases offsets.

use highwater_ids::{LeaderEpoch, Offset};
use highwater_records::batch::BatchAt;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A longer wait is a problem of the link.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct ScheduleGate {
    /// The source's log in one leader epoch. All records that it had delivered by then are here.
    released: Option<(LeaderEpoch, Range<Offset>)>,
    /// Since when the copy has needed more.
    waits_since: Option<Instant>,
    /// A fetch would only bring the entry again that was refused.
    pub holds_fetches: bool,
}

impl ScheduleGate {
    /// Returns the batches that may be appended. Scheduled records need not wait, unless they follow an entry that does.
    pub(super) fn admit<'a>(&mut self, epoch: LeaderEpoch, batches: &'a [BatchAt], now: Instant) -> &'a [BatchAt] {
        let end = self.released_in(epoch).end;
        let is_held =
            |it: &BatchAt| it.header.is_control() && !it.header.has_producer() && it.header.base_offset >= end;
        let Some(held) = batches.iter().position(is_held) else { return batches };
        self.waits_since.get_or_insert(now);
        self.holds_fetches = true;
        &batches[..held]
    }

    /// Returns how far the log's start may move towards `wanted`.
    pub(super) fn admit_start(&mut self, epoch: LeaderEpoch, wanted: Offset, now: Instant) -> Offset {
        let start = self.released_in(epoch).start;
        if start < wanted {
            self.waits_since.get_or_insert(now);
        }
        start.min(wanted)
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_waiting() || self.released.is_some()
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.waits_since.is_some()
    }

    pub(crate) fn release(&mut self, epoch: LeaderEpoch, log: Range<Offset>) {
        *self = ScheduleGate { released: Some((epoch, log)), ..ScheduleGate::default() };
    }

    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        self.waits_since.filter(|since| now > *since + PATIENCE).map(|_| {
            "the copy of this schedule topic waits for the copy of its target; resume the target, or let it catch up".into()
        })
    }

    /// Another leader of the source may have given the released offsets to other entries.
    fn released_in(&self, epoch: LeaderEpoch) -> Range<Offset> {
        self.released.clone().filter(|(of, _)| *of == epoch).map(|(_, log)| log).unwrap_or_default()
    }
}
