//! Finds the offsets that only one of the two clusters has.

use crate::mirrors::links::Links;
use crate::mirrors::retries::not_led;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_mirror::reverse::ReversePlan;
use highwater_mirror::sync::selection::Selection;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tonic::Status;

/// Offsets by topic and partition.
type Stretches = BTreeMap<(String, i32), Range<Offset>>;

pub(crate) struct Reversal<'a> {
    pub links: &'a Links,
    pub link: &'a str,
    pub plan: &'a ReversePlan,
    pub selection: &'a Selection,
    pub cuts_tail: bool,
    pub cuts_head: bool,
}

#[derive(Default)]
pub(crate) struct Losses {
    /// This cluster's own records behind the common end.
    pub tails: Stretches,
    /// The oldest records, which the other cluster has deleted.
    pub heads: Stretches,
    /// The oldest records of the other cluster, which this one has deleted.
    pub backlogs: Stretches,
    /// The common ends of the partitions that have given out later offsets, also for records that have expired.
    pub parted_at: BTreeMap<(String, i32), Offset>,
}

impl Losses {
    /// Whether a partition of the topic is cut below its log start.
    pub(super) fn begins_again(&self, topic: &str) -> bool {
        let mut tails = self.tails.iter().filter(|((name, _), _)| name == topic);
        tails.any(|(partition, tail)| self.parted_at.get(partition).is_some_and(|end| *end < tail.start))
    }
}

impl Reversal<'_> {
    /// Fails until each tail has stopped its partition. From then on the link copies no group offsets for it.
    pub(super) async fn stopped_losses(&self) -> Result<Losses, Status> {
        let (losses, image) = (self.losses().await?, self.links.image());
        for (name, index) in losses.tails.keys() {
            let Some(id) = image.topic_ids.get(name).map(|id| TopicPartition::new(*id, *index)) else { continue };
            let is_copying = image.mirrors.topics.get(&id.topic).is_some_and(|topic| topic.is_copying());
            let is_stopped = image
                .mirrors
                .partition(id)
                .is_some_and(|it| it.has_parted() || it.reversal.is_some_and(|it| it.cuts_tail));
            if is_copying && !is_stopped {
                return Err(Status::unavailable(format!("the leader of {name}-{index} has not reached the source")));
            }
        }
        Ok(losses)
    }

    /// Asks the leaders of all partitions. Fails if one of them does not lead in its newest epoch.
    ///
    /// A repeated command tells a tail from records that were copied back by their leader epochs.
    pub(super) async fn losses(&self) -> Result<Losses, Status> {
        let (image, mut losses) = (self.links.parts.proven_image().await?, Losses::default());
        let mut by_leader = BTreeMap::<BrokerId, Vec<(&str, TopicPartition, Offset)>>::new();
        for (name, id, common_end) in self.plan.partitions() {
            let leader = image.partition(id).and_then(|it| it.leader).ok_or_else(|| not_led(name, id.partition))?;
            by_leader.entry(leader).or_default().push((name, id, common_end));
        }
        for (leader, partitions) in by_leader {
            let silent = |reason| Status::unavailable(format!("cannot ask broker {leader}: {reason}"));
            let asked = Vec::from_iter(partitions.iter().map(|(_, id, _)| *id));
            let states = self.links.parts.replicas.ask(leader, asked).await.map_err(silent)?;
            let states = BTreeMap::from_iter(states.into_iter().map(|state| (state.partition, state)));
            for (name, id, common_end) in partitions {
                let epoch = image.partition(id).map(|it| it.leader_epoch);
                let state = states.get(&id).filter(|state| state.is_leader && Some(state.leader_epoch) >= epoch);
                let (state, key) =
                    (state.ok_or_else(|| not_led(name, id.partition))?, (name.to_string(), id.partition));
                let mirrored = image.mirrors.partition(id).filter(|_| image.mirrors.is_read_only(id.topic));
                // Until its cut, a partition that rejoins counts like that of a former source.
                let mirrored =
                    mirrored.filter(|it| !it.has_parted() || self.plan.rejoining.get(&id) != Some(&it.attempt));
                let (is_mirror, reversal) = (mirrored.is_some(), mirrored.and_then(|it| it.reversal));
                // The leader cuts at the stored end, which another run may have found.
                let common_end = reversal.map_or(common_end, |it| it.common_end);
                let uploaded = image.tiers.partitions.get(&id).and_then(|entry| entry.stored);
                let last_epoch = uploaded.map_or(state.last_epoch, |it| it.last_epoch.max(state.last_epoch));
                // A topic that is reversed already has the other cluster's records behind the common end.
                let is_own =
                    !is_mirror || reversal.is_some_and(|it| state.log_start < state.log_end && last_epoch < it.epoch);
                let (tail, head_end) = (common_end.max(state.log_start)..state.log_end, state.log_end.min(common_end));
                let head = state.log_start..self.plan.source_starts.get(&id).map_or(head_end, |it| head_end.min(*it));
                let backlog = self.plan.source_starts.get(&id).map(|start| *start..state.log_start.min(common_end));
                losses.backlogs.extend(backlog.filter(|it| !it.is_empty()).map(|it| (key.clone(), it)));
                losses.parted_at.extend((is_own && state.log_end > common_end).then(|| (key.clone(), common_end)));
                losses.tails.extend((is_own && !tail.is_empty()).then(|| (key.clone(), tail)));
                losses.heads.extend(
                    (!is_mirror && !head.is_empty() && !self.gets_deliveries(&image, name)).then_some((key, head)),
                );
            }
        }
        Ok(losses)
    }

    /// Whether this is a schedule topic whose target is copied too. The other cluster has deleted the records that it has
    /// delivered, and the link follows only once those deliveries are here.
    fn gets_deliveries(&self, image: &Image, topic: &str) -> bool {
        image.schedule_target(topic).and_then(|target| image.topic_ids.get(target)).is_some_and(|target| {
            let mirror = image.mirrors.topics.get(target).filter(|mirror| !mirror.is_promoted());
            self.plan.topics.iter().any(|(_, planned)| planned.topic == *target)
                || mirror.is_some_and(|mirror| mirror.link.as_deref() == Some(self.link))
        })
    }
}

pub(super) fn topics_of(stretches: &Stretches) -> BTreeSet<&str> {
    stretches.keys().map(|(topic, _)| topic.as_str()).collect()
}

/// Returns the number of a topic's offsets, and for example "50 to 59 of partition 0".
pub(super) fn describe(stretches: &Stretches, topic: &str) -> (i64, String) {
    let own = stretches.range((topic.to_string(), 0)..=(topic.to_string(), i32::MAX));
    let texts = own.clone().map(|((_, index), it)| format!("{} to {} of partition {index}", it.start, it.end.0 - 1));
    (own.map(|(_, it)| it.end - it.start).sum(), Vec::from_iter(texts).join(", "))
}
