//! Chooses the group offsets of a checkpoint, so that no job is restored ahead of its output.
//!
//! A job writes its results before it commits the offsets of their inputs. A *cut* is the offsets at one time, and the
//! log ends of all tiered partitions just after that. Once the uploads have reached those ends, the bucket has every
//! result of the cut's offsets. A checkpoint gets the newest such cut. It also gets that cut's ends of the untiered
//! partitions, with which a recovery compares the surviving logs. Schedule topics need no cut, because they keep their
//! records until the target is uploaded.
//!
//! If records were read and then purged after the cut, their partition is restored as it was before the purge, without
//! its later uploads. A purge is held back like this for at most a day.

use super::checkpoint::format::Checkpoint;
use super::checkpoint::offsets::{
    GroupOffsets, OffsetsIndex, PackedOffsets, PartitionOffset, SHARE_START, TopicOffsets,
};
use super::checkpoint::supplement::LogEnd;
use super::inputs::{Entries, Inputs};
use highwater_budget::{Share, pool};
use highwater_ids::{Offset, RaftIndex, TopicId, TopicPartition};
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::Tiers;
use highwater_metadata::purges::PURGE_WAIT_MAX;
use highwater_platform::clock;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// Cuts that wait for uploads. Each holds all offsets, so a node with little memory keeps fewer.
const PENDING_MAX: usize = 6;
const PENDING_MIN: usize = 2;

#[derive(Default)]
pub struct LogEnds {
    /// A later cut lowers an end that is unknown.
    pub uploading: BTreeMap<TopicPartition, Offset>,
    /// Logs that never had a record are left out.
    pub untiered: Vec<(TopicPartition, LogEnd)>,
}

#[derive(Default)]
pub struct Cuts {
    /// The newest cut whose records are all in the bucket.
    uploaded: Cut,
    /// The oldest first.
    pending: Vec<Cut>,
    /// When `uploaded` takes the purges that it holds back. A kept entry frees no space, and lacks later uploads.
    purges_due_at: Option<Instant>,
}

#[derive(Default)]
struct Cut {
    /// `None` for offsets that may be ahead of the uploads.
    time_ms: Option<i64>,
    offsets: GroupOffsets,
    /// The topics that had these names. Offsets say nothing about a later topic of the same name.
    topics: BTreeMap<String, TopicId>,
    /// The ends that the uploads have not reached.
    ends: BTreeMap<TopicPartition, Offset>,
    /// The same ends with their epochs. Once a log has lost records below one, the offsets may pass new records.
    positions: Vec<Position>,
    untiered_ends: Option<Vec<(TopicPartition, LogEnd)>>,
    inputs: Inputs,
    /// `tier sync` waits for this cut.
    is_requested: bool,
}

/// The offsets for one checkpoint.
#[derive(Debug, Default, PartialEq)]
pub struct ChosenOffsets {
    pub time_ms: Option<i64>,
    pub offsets: GroupOffsets,
    /// The present offsets, where they differ.
    pub newest: Vec<TopicOffsets>,
    pub new_groups: BTreeSet<String>,
    /// The entries that replace those of the image, because the offsets need their purged records.
    pub unpurged: Entries,
    pub untiered_ends: Option<Vec<(TopicPartition, LogEnd)>>,
}

/// Returns the offsets up to which redrives have used letters, each with its partition of `__consumer_offsets`.
pub fn redrive_offsets(offsets: &GroupOffsets) -> Vec<(i32, TopicOffsets)> {
    let all = offsets.iter().flat_map(|(number, all)| all.iter().map(move |one| (*number, one)));
    all.filter(|(_, one)| is_of_redrive(one)).map(|(number, one)| (number, one.clone())).collect()
}

pub fn set_redrive_offsets(offsets: &mut GroupOffsets, earlier: Vec<(i32, TopicOffsets)>) {
    if redrive_offsets(offsets) != earlier {
        offsets.values_mut().for_each(|all| all.retain(|one| !is_of_redrive(one)));
        earlier.into_iter().for_each(|(number, one)| offsets.entry(number).or_default().push(one));
    }
}

fn is_of_redrive(offsets: &TopicOffsets) -> bool {
    offsets.group.starts_with(REDRIVE_GROUP_PREFIX)
}

impl Cuts {
    /// Goes on from the checkpoint of a former controller.
    pub fn after(previous: &Checkpoint, image: &Image) -> Cuts {
        let is_own = previous.contents.cluster == image.cluster_id && previous.header.index != RaftIndex(0);
        let supplement = is_own.then_some(&previous.supplement);
        // A copy of this cluster's data directories has the same id, but other objects.
        let has_own_objects = is_own
            && image.tiers.bucket.writers.contains(&previous.header.writer)
            && previous.header.index <= image.index;
        let partitions = previous.contents.tiered_partitions().filter(|_| has_own_objects).collect();
        let uploaded = Cut {
            inputs: Inputs::of(Tiers { partitions, ..Tiers::default() }),
            time_ms: supplement.and_then(|supplement| supplement.offsets_ms),
            untiered_ends: supplement.and_then(|supplement| supplement.untiered_ends.clone()),
            offsets: previous.contents.offsets.clone(),
            topics: previous.contents.topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect(),
            ..Cut::default()
        };
        Cuts { uploaded, ..Cuts::default() }
    }

    pub fn newest_offsets(&self) -> &GroupOffsets {
        &self.pending.last().unwrap_or(&self.uploaded).offsets
    }

    /// Tells whether [`Cuts::add`] needs log ends for these offsets.
    pub fn needs_ends(&self, offsets: &GroupOffsets, image: &Image) -> bool {
        !offsets.is_empty() && (!self.pending.is_empty() || !self.uploaded.has(offsets, image))
    }

    /// Lets each cut take the purges that are not ahead of it. The arguments were read in their order, so `offsets` has
    /// the commits that led to the purges of `image`, and their results lie below `ends`.
    pub fn admit_purges(&mut self, image: &Image, offsets: &GroupOffsets, ends: &LogEnds) {
        self.pending.retain(|cut| cut.is_intact(image));
        for cut in self.pending.iter_mut().chain([&mut self.uploaded]) {
            cut.inputs.add_missing(&cut.ends);
            let mut kept = cut.inputs.before_progress(image, &cut.offsets, offsets);
            if cut.inputs.renew(image, &mut kept, &mut cut.ends) {
                cut.ends.clone_from(&ends.uploading);
                cut.positions = cut.ends.iter().filter_map(|(id, end)| image.position(*id, *end)).collect();
                cut.untiered_ends = Some(ends.untiered.clone());
            }
            cut.inputs.follow(image, kept);
        }
    }

    /// Takes all purges of the earlier image `freed`, whether or not their results are uploaded.
    pub fn force_purges(&mut self, freed: &Image, image: &Image) {
        self.uploaded.inputs.succeed(&Inputs::of(freed.tiers.clone()), image);
    }

    /// Adds the offsets that were read at `time_ms`, and the log ends that were read after them.
    pub fn add(
        &mut self,
        time_ms: i64,
        offsets: GroupOffsets,
        LogEnds { uploading: ends, untiered }: LogEnds,
        image: &Image,
        is_requested: bool,
    ) {
        self.pending.retain(|cut| cut.is_intact(image));
        // A later end covers an earlier cut too. It is lower if a new leader has cut off unacknowledged records.
        for (id, end) in self.pending.iter_mut().flat_map(|cut| &mut cut.ends) {
            *end = ends.get(id).map_or(*end, |later| *later.min(end));
        }
        let newest = self.pending.last_mut().unwrap_or(&mut self.uploaded);
        if newest.has(&offsets, image) {
            (newest.time_ms, newest.is_requested) = (Some(time_ms), newest.is_requested || is_requested);
            return;
        }
        let names = BTreeSet::from_iter(offsets.values().flatten().map(|one| &one.topic)).into_iter();
        let topics = names.filter_map(|name| Some((name.clone(), *image.topic_ids.get(name)?))).collect();
        let bytes: usize = offsets.values().flatten().map(TopicOffsets::memory_bytes).sum();
        let pending_max = (pool(Share::Offsets).capacity() / 2 / bytes.max(1)).clamp(PENDING_MIN, PENDING_MAX);
        let positions = ends.iter().filter_map(|(id, end)| image.position(*id, *end)).collect();
        let (time_ms, untiered_ends) = (Some(time_ms), Some(untiered));
        let inputs = Inputs::of(image.tiers.clone());
        self.pending.push(Cut { time_ms, offsets, topics, ends, positions, untiered_ends, inputs, is_requested });
        while self.pending.len() > pending_max {
            // The oldest cut is uploaded first, so it stays. The others spread over the time since then.
            let cost = |at: &usize| {
                let [before, after] = [at - 1, at + 1].map(|at| self.pending[at].time_ms.unwrap_or(0));
                (self.pending[*at].is_requested, after.saturating_sub(before))
            };
            let dropped = (1..self.pending.len() - 1).min_by_key(cost).unwrap_or(1);
            self.pending.remove(dropped);
        }
    }

    /// Returns the offsets that go with the uploads of `image`.
    pub fn choose(&mut self, image: &Image) -> ChosenOffsets {
        self.advance(image);
        if self.purges_due_at.take_if(|due_at| *due_at <= clock::now()).is_some() {
            self.force_purges(image, image);
        }
        let uploaded = &self.uploaded;
        let (untiered_ends, unpurged) = (uploaded.untiered_ends.clone(), uploaded.inputs.before_purges(image));
        let due_at = self.purges_due_at.unwrap_or_else(|| clock::now() + PURGE_WAIT_MAX);
        self.purges_due_at = (!unpurged.is_empty()).then_some(due_at);
        let mut chosen =
            ChosenOffsets { time_ms: uploaded.time_ms, untiered_ends, unpurged, ..ChosenOffsets::default() };
        let Some(newest) = self.pending.last() else {
            return ChosenOffsets { offsets: uploaded.offsets.clone(), ..chosen };
        };
        let has_same_topic = |one: &&TopicOffsets| uploaded.topics.get(&one.topic) == image.topic_ids.get(&one.topic);
        let earlier = OffsetsIndex::of(uploaded.offsets.values().flatten().filter(has_same_topic));
        for (number, one) in newest.offsets.iter().flat_map(|(number, all)| all.iter().map(move |one| (*number, one))) {
            let mut earlier = earlier.matching(one);
            let choose = |present: PartitionOffset| match earlier.remove(&present.partition) {
                Some(old) if old.offset < present.offset && is_share(&old) == is_share(&present) => old,
                Some(old) if old.offset >= present.offset => present,
                _ => {
                    let start = at_log_start(image, &uploaded.inputs, &one.topic, &present);
                    chosen.new_groups.extend((start.offset < present.offset).then(|| one.group.clone()));
                    start
                }
            };
            let mut partitions = PackedOffsets::from_iter(one.partitions.iter().map(choose));
            if partitions == one.partitions {
                // A clone shares the memory.
                partitions = one.partitions.clone();
            } else {
                chosen.newest.push(one.clone());
            }
            let (group, topic) = (one.group.clone(), one.topic.clone());
            chosen.offsets.entry(number).or_default().push(TopicOffsets { group, topic, partitions });
        }
        chosen
    }

    fn advance(&mut self, image: &Image) {
        for cut in self.pending.iter_mut().chain([&mut self.uploaded]) {
            cut.inputs.add_missing(&cut.ends);
            let kept = cut.inputs.before_purges(image);
            cut.inputs.follow(image, kept);
            cut.ends.retain(|id, end| {
                cut.inputs.entry(*id).covered_end() < *end
                    && image.topic(id.topic).is_some_and(|topic| image.configs.is_uploading(&topic.name))
            });
        }
        let done = self.pending.iter().rposition(|cut| cut.ends.is_empty()).map_or(0, |at| at + 1);
        if let Some(mut cut) = self.pending.drain(..done).next_back() {
            cut.inputs.succeed(&self.uploaded.inputs, image);
            (self.uploaded, self.purges_due_at) = (cut, None);
        }
    }
}

impl Cut {
    fn is_intact(&self, image: &Image) -> bool {
        self.positions.iter().all(|end| matches!(image.continuity(*end), Continuity::Same | Continuity::OtherTopic))
    }

    fn has(&self, offsets: &GroupOffsets, image: &Image) -> bool {
        let has_same_topic = |one: &TopicOffsets| self.topics.get(&one.topic) == image.topic_ids.get(&one.topic);
        self.time_ms.is_some() && self.offsets == *offsets && offsets.values().flatten().all(has_same_topic)
    }
}

fn is_share(offset: &PartitionOffset) -> bool {
    offset.metadata == SHARE_START
}

/// Returns the offset of a group that is newer than the uploaded cut. Without one the group might begin at the end.
fn at_log_start(image: &Image, inputs: &Inputs, topic: &str, present: &PartitionOffset) -> PartitionOffset {
    let id = image.topic_ids.get(topic).map(|id| TopicPartition::new(*id, present.partition));
    let start = id.map_or(0, |id| inputs.entry(id).start.0);
    let metadata = if is_share(present) { SHARE_START } else { "" };
    PartitionOffset { partition: present.partition, offset: start.min(present.offset), metadata: metadata.into() }
}

#[cfg(test)]
mod tests;
