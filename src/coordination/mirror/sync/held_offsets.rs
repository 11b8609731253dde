//! Holds the offsets of groups back until the results that their jobs wrote are here.
//!
//! A job commits an input offset together with its results, or after them. So the results lie below the ends that the
//! source has after the offset was read. The offset is *released* once this cluster has all records below those ends,
//! and the markers of their transactions. A failover then aborts no result of an input that the group would skip.
//!
//! Nobody knows a group's output topics, so the offsets wait for all topics of the link. A partition that stays behind
//! holds them only if it has transactional producers, or dead letters, which are the results of share groups.

use super::context::SyncContext;
use super::error::SyncError;
use super::groups::GroupOffset;
use super::selection::Selection;
use crate::source::client::Source;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorPartition, MirrorState, StopReason};
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Offsets wait this long for any partition. The source's lists of producers can be large, so they are read only then.
const SHORT_WAIT: Duration = Duration::from_millis(1_500);

/// Sorted offsets by group.
pub(crate) type OffsetsByGroup = BTreeMap<String, Vec<GroupOffset>>;
pub(super) type PartitionName = (String, i32);

/// Bound: two sets of offsets for each group that this broker coordinates, and the partitions of the link.
///
/// Only one set waits at a time, so stored offsets are up to twice the link's lag old.
#[derive(Debug, Default)]
pub(crate) struct HeldOffsets {
    pub released: OffsetsByGroup,
    waiting: Option<Waiting<OffsetsByGroup>>,
    /// Remembered, because the source forgets a producer after a day without writes.
    with_results: BTreeSet<PartitionName>,
}

/// Progress of jobs that waits for their results.
#[derive(Debug)]
pub(super) struct Waiting<T> {
    pub held: T,
    partitions: BTreeMap<PartitionName, AwaitedEnd>,
    since: Instant,
    ask_producers_at: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
struct AwaitedEnd {
    /// The source's first known end after the offsets were read.
    records_end: Option<Offset>,
    /// An end of the source below which all transactions of those records have their markers.
    markers_end: Option<Offset>,
}

/// The ends of one partition, read in the order of the fields. `None` is unknown.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionEnds {
    source_stable: Option<Offset>,
    pub source: Option<Offset>,
    /// Also unknown while the source may have other records at this copy's offsets.
    pub here: Option<Offset>,
}

impl HeldOffsets {
    /// Releases the offsets whose results are here. `newest` was read from the source before this call.
    pub(crate) async fn advance(
        &mut self,
        context: &SyncContext,
        source: &Source,
        (link, selection): (&Link, &Selection),
        newest: OffsetsByGroup,
    ) -> Result<(), SyncError> {
        if newest.iter().all(|(group, offsets)| self.released.get(group) == Some(offsets)) {
            self.waiting = None;
            return Ok(());
        }
        let metadata = source.metadata(None).await?;
        let outputs = possible_outputs(&context.quorum.image(), link, selection, &metadata);
        let ends = read_ends(context, source, &metadata, outputs).await;
        self.with_results.retain(|partition| ends.contains_key(partition));

        if let Some(waiting) = &mut self.waiting {
            waiting.update(source, &metadata, &ends, &mut self.with_results).await;
        }
        if let Some(over) = self.waiting.take_if(|waiting| waiting.is_over()) {
            self.release(over.held, &ends);
        }

        let next = Waiting::new(newest, &ends);
        if next.is_over() {
            self.waiting = None;
            self.release(next.held, &ends);
        } else {
            self.waiting.get_or_insert(next);
        }
        Ok(())
    }

    /// Leaves out the offsets in partitions whose source was recreated or may have forked. A group would skip the
    /// copy's records with them.
    fn release(&mut self, offsets: OffsetsByGroup, ends: &BTreeMap<PartitionName, PartitionEnds>) {
        for (group, mut offsets) in offsets {
            offsets.retain(|it| ends.get(&(it.topic.clone(), it.partition)).is_none_or(|ends| ends.here.is_some()));
            self.released.insert(group, offsets);
        }
    }

    /// Releases the offsets in topics that a promotion has sealed, without a wait for other topics.
    pub(crate) fn release_topics(&mut self, newest: OffsetsByGroup, topics: &[String]) {
        let topics = BTreeSet::from_iter(topics);
        self.waiting = None;
        for (group, offsets) in newest {
            let released = self.released.entry(group).or_default();
            released.retain(|offset| !topics.contains(&offset.topic));
            released.extend(offsets.into_iter().filter(|offset| topics.contains(&offset.topic)));
            released.sort();
        }
    }

    /// Returns a partition for which offsets wait, and for how long they have.
    pub(crate) fn obstacle(&self) -> Option<(String, Duration)> {
        let waiting = self.waiting.as_ref()?;
        let (topic, partition) = waiting.partitions.keys().next()?;
        Some((format!("{topic}-{partition}"), clock::now().saturating_duration_since(waiting.since)))
    }
}

impl<T> Waiting<T> {
    /// `ends` were read after `held`.
    pub(super) fn new(held: T, ends: &BTreeMap<PartitionName, PartitionEnds>) -> Self {
        let (partitions, since) = (ends.keys().map(|name| (name.clone(), AwaitedEnd::default())), clock::now());
        let mut waiting =
            Waiting { held, partitions: partitions.collect(), since, ask_producers_at: since + SHORT_WAIT };
        waiting.note(ends);
        waiting
    }

    pub(super) fn is_over(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Stops waiting for the partitions that have caught up, or have no results.
    pub(super) async fn update(
        &mut self,
        source: &Source,
        metadata: &SourceMetadata,
        ends: &BTreeMap<PartitionName, PartitionEnds>,
        with_results: &mut BTreeSet<PartitionName>,
    ) {
        self.note(ends);
        if self.ask_producers_at <= clock::now() {
            let unknown = self.partitions.keys().filter(|partition| !with_results.contains(*partition));
            let unknown = Vec::from_iter(unknown.cloned());
            for (partition, has_results) in source.have_results(metadata, &unknown).await {
                if has_results {
                    with_results.insert(partition);
                } else {
                    self.partitions.remove(&partition);
                }
            }
            self.ask_producers_at = clock::now() + SHORT_WAIT;
        }
    }

    fn note(&mut self, ends: &BTreeMap<PartitionName, PartitionEnds>) {
        self.partitions.retain(|name, awaited| ends.get(name).is_some_and(|ends| !awaited.is_reached(*ends)));
    }
}

impl AwaitedEnd {
    fn is_reached(&mut self, ends: PartitionEnds) -> bool {
        self.records_end = self.records_end.or(ends.source);
        // A group's offsets may get their marker before the results get theirs.
        if self.records_end.is_some_and(|end| ends.source_stable >= Some(end)) {
            self.markers_end = self.markers_end.or(ends.source);
        }
        self.markers_end.is_some_and(|end| ends.here >= Some(end))
    }
}

/// Returns the partitions that the link copies or is about to copy.
pub(super) fn possible_outputs(
    image: &Image,
    link: &Link,
    selection: &Selection,
    metadata: &SourceMetadata,
) -> Vec<PartitionName> {
    let new = selection.topics_in(metadata).into_iter();
    let new = new.filter(|(name, _)| !image.topic_ids.contains_key(*name) && !link.removed_topics.contains(*name));
    let mut counts = Vec::from_iter(new.map(|(name, topic)| (name, topic.partitions.len())));
    for (id, mirror) in image.mirrors.topics_of(&link.name) {
        let has_ended = matches!(
            mirror.state,
            MirrorState::FailingOver
                | MirrorState::Promoted { .. }
                | MirrorState::Stopped(StopReason::TopicDeleted | StopReason::TopicReplaced)
        );
        if let Some(topic) = image.topic(id).filter(|_| !has_ended) {
            let at_source = metadata.topics.get(&topic.name).map_or(0, |theirs| theirs.partitions.len());
            counts.push((&topic.name, at_source.max(topic.partitions.len())));
        }
    }
    counts.into_iter().flat_map(|(name, count)| (0..).take(count).map(move |number| (name.clone(), number))).collect()
}

pub(super) async fn read_ends(
    context: &SyncContext,
    source: &Source,
    metadata: &SourceMetadata,
    partitions: Vec<PartitionName>,
) -> BTreeMap<PartitionName, PartitionEnds> {
    let stable_ends = source.offsets(metadata, &partitions, OffsetQuery::StableEnd).await;
    let source_ends = source.offsets(metadata, &partitions, OffsetQuery::End).await;
    let image = context.quorum.image();
    let id_of = |(topic, number): &PartitionName| {
        Some(TopicPartition::new(*image.topic_ids.get(topic)?, *number)).filter(|id| image.partition(*id).is_some())
    };
    let ids = Vec::from_iter(partitions.iter().filter_map(id_of));
    let readable = context.groups.readable(ids).await;
    let mut ends = BTreeMap::new();
    for ((name, source_stable), source) in partitions.into_iter().zip(stable_ends).zip(source_ends) {
        let here = match id_of(&name) {
            Some(id) if image.mirrors.partition(id).is_some_and(MirrorPartition::has_parted) => None,
            Some(_) if metadata.has_replaced(&image, &name.0) => None,
            Some(id) => {
                // The source names its end only if this epoch is still its present one.
                let epoch = metadata.leader(&name.0, name.1).ok().filter(|_| source.is_ok()).map(|(_, epoch)| epoch);
                let log = readable.get(&id);
                log.filter(|it| it.source_epoch.is_none() || it.source_epoch == epoch || it.start == it.end)
                    .map(|it| it.end)
            }
            None => Some(Offset::ZERO),
        };
        ends.insert(name, PartitionEnds { source_stable: source_stable.ok(), source: source.ok(), here });
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_wait_for_the_marker_of_a_transaction_whose_records_are_here() {
        let ends = |stable, end, here| PartitionEnds {
            source_stable: Some(Offset(stable)),
            source: Some(Offset(end)),
            here: Some(Offset(here)),
        };
        assert!(AwaitedEnd::default().is_reached(ends(10, 10, 10)));
        let mut awaited = AwaitedEnd::default();
        assert!(!awaited.is_reached(PartitionEnds { source_stable: None, source: None, here: Some(Offset(99)) }));
        assert!(!awaited.is_reached(ends(5, 10, 10)), "the transaction is open");
        assert!(!awaited.is_reached(ends(11, 14, 10)), "its marker is not here");
        assert!(awaited.is_reached(ends(15, 20, 14)), "later records do not count");
    }
}
