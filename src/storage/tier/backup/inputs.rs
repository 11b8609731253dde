//! The tiered partitions as one cut needs them.
//!
//! A job may purge the input that it has processed, as Kafka Streams does. Such a purge is progress, like a commit. So
//! a cut follows the entries of the image, but keeps the last one from before a purge of records that it counts as unread.

use super::checkpoint::offsets::{GroupOffsets, OffsetsIndex};
use super::restore::partitions::is_earlier;
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::{TieredPartition, Tiers};
use highwater_metadata::purges::is_repartition;
use std::collections::{BTreeMap, BTreeSet};

/// A cut completes after this many renewals, because the offsets of all groups wait for it.
const RENEWALS_MAX: usize = 16;

pub(super) type Entries = BTreeMap<TopicPartition, TieredPartition>;

#[derive(Default)]
pub(super) struct Inputs {
    /// Shares its memory with the image.
    tiers: Tiers,
    /// The topics in which a job has purged records before the cut saw their upload.
    stages: BTreeSet<TopicId>,
    /// How often the cut has taken later ends for that reason.
    renewals: usize,
    /// Item `n` has the ends below which the cut's own records lie after `n` purges. The cut's entries reach them all.
    /// Bound: the purged partitions, once for each renewal.
    reached: Vec<BTreeMap<TopicPartition, Offset>>,
}

impl Inputs {
    pub(super) fn of(tiers: Tiers) -> Inputs {
        Inputs { tiers, ..Inputs::default() }
    }

    pub(super) fn entry(&self, id: TopicPartition) -> TieredPartition {
        self.tiers.partitions.get(&id).copied().unwrap_or_default()
    }

    /// Gives an empty entry to each awaited partition without one, because its first entry may already have a purge.
    pub(super) fn add_missing(&mut self, ends: &BTreeMap<TopicPartition, Offset>) {
        for (id, end) in ends {
            if *end > Offset::ZERO && !self.tiers.partitions.contains_key(id) {
                self.tiers.partitions.insert(*id, TieredPartition::default());
            }
        }
    }

    /// Returns the entries whose start a purge has passed in `image`. Retention is no progress of a job.
    pub(super) fn before_purges(&self, image: &Image) -> Entries {
        let purged = image.tiers.changed_since(&self.tiers).filter_map(|id| {
            let (own, present) = (*self.tiers.partitions.get(&id)?, *image.tiers.partitions.get(&id)?);
            let is_purged = own.start < present.start && is_purged_above(image, id, own.start);
            (is_purged && is_earlier(own, present)).then_some((id, own))
        });
        purged.collect()
    }

    /// Returns those of them in which a group has read purged records between the offsets `old` and `newest`.
    pub(super) fn before_progress(&self, image: &Image, old: &GroupOffsets, newest: &GroupOffsets) -> Entries {
        let (purged, mut found) = (self.before_purges(image), Entries::new());
        if purged.is_empty() {
            return found;
        }
        let topics = BTreeSet::from_iter(purged.keys().map(|id| id.topic));
        let old = OffsetsIndex::of(old.values().flatten());
        for one in newest.values().flatten() {
            let Some(topic) = image.topic_ids.get(&one.topic).filter(|id| topics.contains(*id)) else { continue };
            let old = old.matching(one);
            found.extend(one.partitions.iter().filter_map(|present| {
                let id = TopicPartition::new(*topic, present.partition);
                let (own, start) = (*purged.get(&id)?, image.tiers.partitions.get(&id)?.start);
                let unread = old.get(&present.partition).map_or(0, |old| old.offset).max(own.start.0);
                (unread < present.offset.min(start.0)).then_some((id, own))
            }));
        }
        found
    }

    /// Takes the entries of `image`, except for those in `kept`.
    pub(super) fn follow(&mut self, image: &Image, kept: Entries) {
        self.tiers.clone_from(&image.tiers);
        for (id, entry) in kept {
            self.tiers.partitions.insert(id, entry);
        }
    }

    /// Gives up the entries that are older than those of an earlier checkpoint, because their objects may be collected.
    pub(super) fn succeed(&mut self, saved: &Inputs, image: &Image) {
        for (id, own) in self.before_purges(image) {
            if is_earlier(own, saved.entry(id)) {
                self.tiers.partitions.insert(id, saved.entry(id));
            }
        }
    }

    /// Deals with the `ends` that the `kept` entries will never reach. Returns whether the cut must take later ends,
    /// below which the results of the purged records lie.
    ///
    /// Those results may be purged in turn, and under steady purges some records always are. But each renewal takes the
    /// cut's own records one topic further, so one for each purged topic is enough. The count goes back if a renewal
    /// gives up an entry that still has records of an earlier step.
    pub(super) fn renew(
        &mut self,
        image: &Image,
        kept: &mut Entries,
        ends: &mut BTreeMap<TopicPartition, Offset>,
    ) -> bool {
        let short = Vec::from_iter(kept.keys().copied().filter(|id| ends.contains_key(id)));
        let is_on_its_way = |(id, end): (&TopicPartition, &Offset)| {
            is_purged_above(image, *id, Offset::ZERO)
                && image.tiers.partitions.get(id).is_none_or(|entry| entry.covered_end() < *end)
        };
        if short.is_empty() || ends.iter().any(is_on_its_way) {
            return false;
        }
        self.stages.extend(short.iter().map(|id| id.topic));
        let is_renewed = self.reached.len() < self.stages.len() && self.renewals < RENEWALS_MAX;
        if is_renewed {
            self.count_renewal(image, &short, ends);
        }
        for id in &short {
            ends.remove(id);
            if is_renewed {
                kept.remove(id);
            }
        }
        is_renewed
    }

    /// Notes that the cut gives up its entries of the `short` partitions.
    fn count_renewal(&mut self, image: &Image, short: &[TopicPartition], ends: &BTreeMap<TopicPartition, Offset>) {
        self.renewals += 1;
        let loses_records = |step: &BTreeMap<TopicPartition, Offset>| {
            short.iter().any(|id| step.get(id).is_some_and(|end| self.entry(*id).start < *end))
        };
        if let Some(step) = self.reached.iter().position(loses_records) {
            self.reached.truncate(step + 1);
            return;
        }
        let purged = image.tiers.partitions.keys().copied().filter(|id| is_purged_above(image, *id, Offset::ZERO));
        let step = purged.map(|id| (id, ends.get(&id).copied().unwrap_or_else(|| self.entry(id).covered_end())));
        let step = BTreeMap::from_iter(step);
        self.reached.push(step);
    }
}

/// The image has no purges below feature level 6, and none of tiered mirrors. Those of Kafka Streams are known by name.
fn is_purged_above(image: &Image, id: TopicPartition, start: Offset) -> bool {
    image.topic(id.topic).is_some_and(|topic| {
        (is_repartition(&topic.name) || image.purges.of(id).iter().any(|purge| purge.offset > start))
            && image.configs.is_uploading(&topic.name)
    })
}
