//! The leader's decisions about the disks of all replicas, which begin at different offsets: when a move may delete
//! some of them, and when a partition whose tiering has ended no longer needs the bucket.
//!
//! If the bucket and the last disk both lose the kept records after tiering has ended, the partition goes on waiting
//! for them. The operator gives them up by turning tiering on and off again.

use super::steps::DisksStep;
use super::{LocalCopy, TierState};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::tier_notes::Ending;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::levels::Feature;
use highwater_metadata::tier_change::{DisksFact, DisksReport};
use std::ops::Range;

/// The time between two reports of a lowest local start that has risen. An old one only makes a check longer.
const REPORT_INTERVAL_MS: u64 = 3_600_000;

/// The replicas of a partition, as its leader knows them.
pub struct Disks<'a> {
    id: TopicPartition,
    image: &'a Image,
    view: &'a PartitionImage,
    copy: LocalCopy<'a>,
}

impl<'a> Disks<'a> {
    /// Returns `None` unless this replica leads in the image's epoch.
    pub fn of(id: TopicPartition, image: &'a Image, copy: LocalCopy<'a>) -> Option<Disks<'a>> {
        let (view, leader) = (image.partition(id)?, copy.leader?);
        (view.leader_epoch == leader.epoch() && !copy.log.is_offline()).then_some(Disks { id, image, view, copy })
    }

    /// Returns `None` for a follower that has not fetched in this leader epoch.
    fn start_of(&self, broker: BrokerId) -> Option<Offset> {
        if self.view.leader == Some(broker) {
            return Some(self.copy.log.log_start());
        }
        self.copy.leader?.follower_start(broker)
    }

    /// Returns the replicas, without those on brokers that an operator has removed by force.
    fn registered(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.view.replicas.iter().copied().filter(|broker| self.image.brokers.contains_key(broker))
    }

    /// Leaves out the `stranded` followers too. If the bucket is lost, they go on only once the tiering has ended.
    fn awaited(&self, stranded: &[BrokerId]) -> impl Iterator<Item = BrokerId> {
        self.registered().filter(move |broker| self.view.isr.contains(broker) || !stranded.contains(broker))
    }

    /// Returns `None` unless the start of every awaited replica is known.
    fn lowest_start(&self, stranded: &[BrokerId]) -> Option<Offset> {
        self.awaited(stranded).map(|broker| self.start_of(broker)).min()?
    }

    /// Returns the uploaded offsets that a move deletes from their last disk. Returns `None` until all replicas that
    /// stay have told their starts.
    fn dropped_by_move(&self, entry: &TieredPartition) -> Option<Range<Offset>> {
        let (view, is_stored) = (self.view, self.image.allows(Feature::TierNotes));
        let staying = view.isr.iter().chain(view.adding()).filter(|broker| !view.removing().contains(broker));
        let end = staying.map(|broker| self.start_of(*broker)).min()??.min(entry.end());
        // Below level 6 the check keeps new replicas out of the ISR, so it must not delay the replacement of a dead one.
        let assumed = |broker| (is_stored || self.image.is_alive(broker)).then(|| self.image.disks_start(self.id));
        let leaving = self.registered().filter(|broker| view.removing().contains(broker));
        let start = leaving.filter_map(|broker| self.start_of(broker).or_else(|| assumed(broker))).min();
        Some(start.unwrap_or(end).max(entry.start)..end)
    }

    /// Whether any replica could lead without the bucket, and would neither lack a record nor bring a deleted one back.
    fn are_whole(&self, entry: &TieredPartition, stranded: &[BrokerId]) -> bool {
        let has_all = |broker| self.view.isr.contains(&broker) && self.start_of(broker) == Some(entry.start);
        match entry.has_records() {
            true => self.awaited(stranded).all(has_all),
            false => self.view.isr.iter().chain(&self.view.elr).all(|one| self.start_of(*one) >= Some(entry.start)),
        }
    }
}

impl TierState {
    pub fn next_disks_step(&mut self, disks: &Disks<'_>, now_ms: i64) -> Option<DisksStep> {
        let (entry, view) = (self.entry?, disks.view);
        let report =
            |fact| DisksStep::Report(DisksReport { partition: disks.id, partition_epoch: view.partition_epoch, fact });
        // This comes first, because it frees a move whose check cannot pass in a lost bucket.
        if let Some(fact) = self.next_stage_of_ending(disks, &entry) {
            return Some(report(fact));
        }
        let unseen = self.unseen_for_move(disks);
        if let Some(offsets) = unseen.clone().filter(|offsets| !offsets.is_empty()) {
            return Some(DisksStep::CheckForMove { epoch: view.leader_epoch, entry, offsets });
        }
        self.move_problem = None;
        if !disks.image.allows(Feature::TierNotes) {
            return None;
        }
        if unseen.is_some() && disks.image.is_move_ready(disks.id) {
            return Some(report(DisksFact::MoveIsSafe));
        }
        self.start_to_report(disks, &entry, now_ms).map(DisksFact::LowestStart).map(report)
    }

    fn next_stage_of_ending(&self, disks: &Disks<'_>, entry: &TieredPartition) -> Option<DisksFact> {
        match self.ending? {
            Ending::FindingStart if !entry.has_records() => Some(DisksFact::FinalStart(entry.start)),
            Ending::FindingStart => disks.lowest_start(&self.stranded).map(DisksFact::FinalStart),
            Ending::Copying => {
                let log = disks.copy.log;
                let has_work = self.wanted_start > entry.start
                    || log.open_transactions().next().is_some_and(|open| self.has_lost_marker(log, open.id));
                (!has_work && disks.are_whole(entry, &self.stranded)).then_some(DisksFact::AllWhole)
            }
        }
    }

    /// Notes whether this leader has answered a follower's fetch by sending it to the bucket.
    pub fn note_stranded(&mut self, follower: BrokerId, is_stranded: bool) {
        self.stranded.retain(|known| *known != follower);
        self.stranded.extend(is_stranded.then_some(follower));
    }

    fn start_to_report(&mut self, disks: &Disks<'_>, entry: &TieredPartition, now_ms: i64) -> Option<Offset> {
        let (start, stored) = (disks.lowest_start(&[])?, disks.image.disks_start(disks.id));
        let waited_ms = now_ms.abs_diff(*self.start_reported_ms.get_or_insert(now_ms));
        // Without a first report, as after an upgrade, the replacement of a dead broker would read the whole bucket.
        let is_due = stored == Offset::ZERO || waited_ms >= REPORT_INTERVAL_MS;
        (start < stored || (is_due && start > stored.max(entry.start))).then(|| {
            self.start_reported_ms = Some(now_ms);
            start
        })
    }

    /// Returns the offsets that must still be read in the bucket before a move removes replicas. Returns `None` if
    /// there is no such move, or if they are not known yet.
    fn unseen_for_move(&self, disks: &Disks<'_>) -> Option<Range<Offset>> {
        let entry = self.entry.filter(|_| !disks.view.removing().is_empty())?;
        let (dropped, seen) = (disks.dropped_by_move(&entry)?, &self.seen_for_move);
        Some(if seen.contains(&dropped.start) { seen.end..dropped.end } else { dropped })
    }

    /// Whether the added replicas must stay out of the ISR. Below level 6 the last of them would complete the move.
    pub fn holds_move(&self, disks: &Disks<'_>) -> bool {
        !disks.image.allows(Feature::TierNotes)
            && self.entry.is_some_and(|entry| entry.has_records())
            && self.unseen_for_move(disks).is_none_or(|offsets| !offsets.is_empty())
    }

    pub fn note_seen_for_move(&mut self, offsets: Range<Offset>) {
        let seen = &self.seen_for_move;
        let start = if seen.end == offsets.start { seen.start } else { offsets.start };
        self.seen_for_move = start..offsets.end;
    }

    /// Returns the log start that the partition keeps, if its tiering ends and that start is decided.
    pub fn final_start(&self) -> Option<Offset> {
        self.entry.filter(|_| self.ending == Some(Ending::Copying)).map(|entry| entry.start)
    }
}
