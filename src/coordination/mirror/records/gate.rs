//! Keeps the progress of a copied schedule topic behind the copy of its target.
//!
//! An entry of the journal, and the log's start, say that the target has certain records. If they were here before those
//! records, a failover would deliver them nowhere. `sync/schedules.rs` watches the target, and releases offsets.
//! The start also waits for all replicas of the target and for its bucket, as it does at the source.
//!
//! The start of a repartition topic waits here too, for the results of its job. `sync/purges.rs` releases it.

use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::copies::ONLY_BACKUP_MS_MAX;
use highwater_metadata::purges::PURGE_WAIT_MAX;
use highwater_records::batch::BatchAt;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A longer wait is a problem of the link.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Gate {
    /// The source's log in one leader epoch. All records that it had delivered by then are here.
    released: Option<(LeaderEpoch, Range<Offset>)>,
    /// Since when the copy has needed more.
    waits_since: Option<Instant>,
    /// A fetch would only bring the entry again that was refused.
    pub holds_fetches: bool,
    /// The oldest and the newest released start that is not settled. Under steady deliveries the newest never is.
    unsettled: Vec<ReleasedStart>,
    settled_start: Offset,
}

struct ReleasedStart {
    start: Offset,
    /// The deliveries of all earlier records lie below these offsets.
    target_ends: Vec<(TopicPartition, Offset)>,
    since: Instant,
}

impl Gate {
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

    /// Does the same for the purge of a job, which does not wait for ever.
    pub(super) fn admit_purge(&mut self, epoch: LeaderEpoch, wanted: Offset, now: Instant) -> Offset {
        let admitted = self.admit_start(epoch, wanted, now);
        if self.waits_since.is_some_and(|since| now > since + PURGE_WAIT_MAX) { wanted } else { admitted }
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_waiting() || self.released.is_some()
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.waits_since.is_some()
    }

    pub(crate) fn release(
        &mut self,
        epoch: LeaderEpoch,
        log: Range<Offset>,
        target_ends: Vec<(TopicPartition, Offset)>,
        now: Instant,
    ) {
        if log.start > self.unsettled.last().map_or(self.settled_start, |newest| newest.start) {
            self.unsettled.truncate(1);
            self.unsettled.push(ReleasedStart { start: log.start, target_ends, since: now });
        }
        (self.released, self.waits_since, self.holds_fetches) = (Some((epoch, log)), None, false);
    }

    /// Returns the offset below which each delivery is in all copies of the target, or is deleted there.
    pub(super) fn settled_start(&mut self, image: &Image, schedule: &str, now: Instant) -> Offset {
        let is_only_backup = image.configs.is_uploading(schedule)
            && image.schedule_target(schedule).is_some_and(|target| !image.configs.is_uploading(target));
        let is_settled = |released: &ReleasedStart| {
            let stands_in =
                is_only_backup && now < released.since + Duration::from_millis(ONLY_BACKUP_MS_MAX.unsigned_abs());
            released.target_ends.iter().all(|(id, end)| {
                *end <= image.purges.of(*id).last().map_or(Offset::ZERO, |purge| purge.offset)
                    || (!stands_in && image.is_in_all_copies(*id, *end))
            })
        };
        while self.unsettled.first().is_some_and(is_settled) {
            self.settled_start = self.unsettled.remove(0).start;
        }
        self.settled_start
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
