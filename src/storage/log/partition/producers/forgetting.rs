//! Decides which producers a log forgets. No rule looks at the timestamp of a record.

use super::Producers;
use super::producer::Producer;
use highwater_ids::*;
use highwater_telemetry::limits;
use std::path::Path;

/// A log that reads old batches keeps at least this many of their newest producers.
const NEWEST_KEPT: usize = 1_000;

impl Producers {
    /// Forgets the producers that were silent for longer than `expiration_ms`.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        let has_expired = |seen_ms: i64| expiration_ms > 0 && now_ms.saturating_sub(seen_ms) > expiration_ms;
        if has_expired(self.producers.oldest_ms()) {
            self.forget_if(|producer| has_expired(producer.seen_ms));
        }
    }

    /// Returns the lowest offset on which the state of any producer rests, apart from those that never expire.
    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.iter().filter(|(id, _)| !id.is_of_transfer()).map(|(_, producer)| producer.first_offset()).min()
    }

    /// Forgets the producers that have no batch from `offset` on.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        self.forget_if(|producer| producer.last_offset() < offset);
    }

    /// Gives a producer of a rebuilt state its age in `living`, or forgets it if `living` has done so.
    pub(crate) fn age_as_in(&mut self, living: &Producers, id: ProducerId) {
        match (self.find(id), living.find(id)) {
            (Some(mut rebuilt), Some(known)) => {
                rebuilt.seen_ms = known.seen_ms;
                self.producers.insert(id, rebuilt);
            }
            (Some(rebuilt), None) if rebuilt.may_expire(id) => self.producers.remove(id),
            _ => {}
        }
    }

    /// Bounds a state that is built from batches of unknown age, where dead producers look like active ones. Once the
    /// node's share is exceeded by half, the producers with the lowest offsets go.
    ///
    /// A mirror builds such a state, because its source does not tell which producers are dead.
    pub(crate) fn bound_history(&mut self) {
        let (pool, idle) = (self.producers.pool(), self.len().saturating_sub(self.unstable.open.len()));
        if idle >= 2 * NEWEST_KEPT && pool.used() > pool.capacity() / 2 * 3 {
            pool.refuse();
            self.forget_longest_silent(idle / 2);
        }
    }

    /// Above `max` producers, forgets those that were silent for longest, a tenth at a time.
    pub(crate) fn keep_within(&mut self, max: usize, log: &Path) {
        limits::PARTITION_PRODUCERS.note_usage(self.len(), max);
        if self.len() > max {
            let count = self.len() - max + max / 10;
            self.forget_longest_silent(count);
            limits::PARTITION_PRODUCERS.note_refusal(format_args!(
                "the {count} producers that were silent for longest in {} are forgotten",
                log.display()
            ));
        }
    }

    /// Forgets the producers that were silent for longest. Those with an open transaction stay, and transfers go last.
    pub(crate) fn forget_longest_silent(&mut self, count: usize) {
        let idle = self.iter().filter(|(_, producer)| producer.open_transaction.is_none());
        let mut silent = Vec::from_iter(idle.map(|(id, it)| (id.is_of_transfer(), it.seen_ms, it.last_offset(), id)));
        silent.sort_unstable();
        for (.., id) in silent.into_iter().take(count) {
            self.forgotten_markers_end = self.markers_end(id);
            self.producers.remove(id);
        }
    }

    /// Forgets those of the producers that may expire for which `is_dead` holds.
    fn forget_if(&mut self, is_dead: impl Fn(&Producer) -> bool) {
        self.producers.retain(|id, producer| {
            let goes = producer.may_expire(id) && is_dead(producer);
            if goes {
                self.forgotten_markers_end = self.forgotten_markers_end.max(producer.markers_end);
            }
            !goes
        });
    }
}
