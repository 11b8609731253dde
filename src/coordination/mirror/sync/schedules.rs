//! Lets the copies of schedule topics go on once their deliveries are here (`records/gate.rs`).
//!
//! It reads the source's log of a schedule, and then the ends of its target. All deliveries lie below those ends.

use super::context::SyncContext;
use super::held_offsets::{PartitionName, read_ends};
use super::selection::Selection;
use crate::records::copy::PartitionCopy;
use crate::source::client::Source;
use crate::source::metadata::SourceMetadata;
use crate::source::offsets::OffsetQuery;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_platform::clock;
use highwater_wire::error_code::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Bound: the partitions of schedule topics that this broker leads.
#[derive(Default)]
pub(super) struct HeldSchedules(BTreeMap<TopicPartition, HeldLog>);

struct HeldLog {
    epoch: LeaderEpoch,
    log: Range<Offset>,
    /// The first ends of the target that were read after `log`.
    target_ends: BTreeMap<PartitionName, Offset>,
}

impl HeldSchedules {
    /// Makes one round for the copies that are `waiting`. After a failure they wait for the next round.
    pub(super) async fn advance(
        &mut self,
        context: &SyncContext,
        source: &Source,
        (link, selection): (&Link, &Selection),
        waiting: &[Arc<PartitionCopy>],
    ) {
        let (image, mut topics, mut asked) = (context.quorum.image(), BTreeSet::new(), Vec::new());
        for copy in waiting {
            topics.extend(image.schedule_target(&copy.topic).into_iter().chain([&*copy.topic]).map(String::from));
            asked.push((copy.topic.to_string(), copy.id.partition));
        }
        let Ok(metadata) = source.metadata(Some(&Vec::from_iter(topics))).await else { return };
        let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
        let ends = source.offsets(&metadata, &asked, OffsetQuery::End).await;
        let targets = Vec::from_iter(waiting.iter().map(|copy| awaited(&image, (link, selection), &metadata, copy)));
        let all_targets = Vec::from_iter(BTreeSet::from_iter(targets.iter().flatten().flatten().cloned()));
        let found = read_ends(context, source, &metadata, all_targets).await;

        let mut before = std::mem::take(&mut self.0);
        for ((copy, targets), log) in waiting.iter().zip(targets).zip(starts.into_iter().zip(ends)) {
            let leader = metadata.leader(&copy.topic, copy.id.partition);
            let ((Ok(start), Ok(end)), Ok((_, epoch))) = (log, leader) else { continue };
            if metadata.has_replaced(&image, &copy.topic) {
                continue;
            }
            copy.note_held_end(end);
            let Some(targets) = targets else { continue };
            let is_here = |held: &mut HeldLog| {
                let mut missing = 0;
                for target in &targets {
                    let (source_end, here) = found.get(target).map_or((None, None), |ends| (ends.source, ends.here));
                    let end = held.target_ends.get(target).copied().or(source_end);
                    held.target_ends.extend(end.map(|end| (target.clone(), end)));
                    missing += usize::from(end.is_none() || here < end);
                }
                missing == 0
            };
            // The older log stays the one that waits, or a target that is always a little behind would release none.
            let newest = HeldLog { epoch, log: start..end, target_ends: BTreeMap::new() };
            let mut next = None;
            for mut held in before.remove(&copy.id).into_iter().chain([newest]) {
                if is_here(&mut held) {
                    let image = context.quorum.image();
                    let ends = held.target_ends.iter().filter_map(|((topic, number), end)| {
                        Some((TopicPartition::new(*image.topic_ids.get(topic)?, *number), *end))
                    });
                    copy.gate.lock().release(held.epoch, held.log, ends.collect(), clock::now());
                    next = None;
                } else {
                    next.get_or_insert(held);
                }
            }
            self.0.extend(next.map(|held| (copy.id, held)));
        }
    }
}

/// Returns the partitions to which the schedule delivers, if this cluster copies them. `None` if their ends say nothing.
fn awaited(
    image: &Image,
    (link, selection): (&Link, &Selection),
    metadata: &SourceMetadata,
    copy: &PartitionCopy,
) -> Option<Vec<PartitionName>> {
    let name = image.schedule_target(&copy.topic)?;
    let (id, theirs) = (image.topic_ids.get(name), metadata.topics.get(name));
    let mirror = id.and_then(|id| image.mirrors.topics.get(id)).filter(|mirror| {
        let its_link = mirror.link.as_ref().and_then(|name| image.mirrors.links.get(name));
        !mirror.is_promoted() && its_link.is_some_and(|it| it.source_cluster_id == link.source_cluster_id)
    });
    let is_coming = id.is_none()
        && selection.has_topic(name)
        && !link.removed_topics.contains(name)
        && theirs.is_none_or(|theirs| theirs.error != ErrorCode::UnknownTopicOrPartition.code());
    if mirror.is_none() && !is_coming {
        return Some(Vec::new());
    }
    let theirs = theirs.filter(|it| it.error == 0 && mirror.is_none_or(|ours| it.may_have_id(ours.source_topic_id)))?;
    let is_aligned = theirs.partitions.len() == metadata.topics.get(&*copy.topic)?.partitions.len();
    let numbers = (0..).take(theirs.partitions.len()).filter(|number| !is_aligned || *number == copy.id.partition);
    Some(numbers.map(|number| (name.to_string(), number)).collect())
}
