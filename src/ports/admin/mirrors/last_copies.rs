//! Looks at the source before mirror topics are deleted, because they may be the only copy of their records.

use super::links::{LinkTopics, Links};
use super::verify::records;
use futures::future::join_all;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_metadata::image::mirrors::{Link, MirrorState, MirrorTopic};
use highwater_mirror::source::error::SourceError;
use highwater_mirror::source::metadata::SourceMetadata;
use highwater_mirror::source::offsets::OffsetQuery;
use highwater_proto::admin::FindMirrorDifferencesRequest;
use highwater_wire::error_code::ErrorCode;
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::sync::Semaphore;

/// Partitions whose last batches are compared at a time.
const COMPARED_AT_ONCE: usize = 16;

/// The log of each partition, from its start to its end.
type LogRanges = BTreeMap<TopicPartition, Range<Offset>>;

/// Returns one sentence for each topic with records that the source was not just seen to have. `turns` bounds
/// the comparisons on this node.
pub(crate) async fn losses(links: &Links, turns: &Semaphore, link: &Link, copies: &LinkTopics) -> Vec<String> {
    let here = ranges_here(links, copies).await;
    let (mut asked, mut ids) = (Vec::new(), Vec::new());
    for (name, (topic, mirror)) in copies {
        let all = (0..).take(mirror.partitions.len()).map(|number| TopicPartition::new(*topic, number));
        for id in all.filter(|id| !here.get(id).is_some_and(Range::is_empty)) {
            asked.push((name.clone(), id.partition));
            ids.push(id);
        }
    }
    if asked.is_empty() {
        return Vec::new();
    }
    let source = links.copier.engine.source(link);
    let names = Vec::from_iter(copies.keys().cloned());
    let metadata = match source.metadata(Some(&names)).await {
        Ok(metadata) => metadata,
        Err(error) => return vec![format!("the source cannot be asked for them ({error})")],
    };
    let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
    let ends = source.offsets(&metadata, &asked, OffsetQuery::End).await;
    let (mut losses, mut within_source) = (BTreeMap::new(), Vec::new());
    for (((name, _), id), (start, end)) in asked.iter().zip(ids).zip(starts.into_iter().zip(ends)) {
        let theirs = start.and_then(|start| Ok(start..end?));
        let Some((_, mirror)) = copies.get(name) else { continue };
        if let Some(loss) = loss(name, mirror, id.partition, &metadata, here.get(&id), theirs) {
            losses.entry(name).or_insert(loss);
        } else if let Some(ours) = here.get(&id) {
            within_source.push((name, id.partition, ours.end));
        }
    }
    for chunk in within_source.chunks(COMPARED_AT_ONCE) {
        let mut comparisons = Vec::new();
        for &(name, number, end) in chunk.iter().filter(|(name, ..)| !losses.contains_key(name)) {
            comparisons.push(async move { (name, compare_last_batch(links, turns, link, name, number, end).await) });
        }
        for (name, loss) in join_all(comparisons).await {
            if let Some(loss) = loss {
                losses.entry(name).or_insert(loss);
            }
        }
    }
    if losses.is_empty()
        && let Err(error) = source.confirm_leaders(&metadata, &names).await
    {
        return vec![format!("the source cannot be asked for them ({error})")];
    }
    losses.into_values().collect()
}

/// Returns the loss unless the source has the copy's last batch. Its offsets alone prove nothing, because a source that
/// was truncated or restored gives them to other records, and a paused link does not notice that.
async fn compare_last_batch(
    links: &Links,
    turns: &Semaphore,
    link: &Link,
    name: &str,
    number: i32,
    end: Offset,
) -> Option<String> {
    let request = FindMirrorDifferencesRequest {
        name: link.name.clone(),
        topic: name.into(),
        partition: number,
        offset: end.0 - 1,
        end_offset: Some(end.0),
        ..Default::default()
    };
    Some(match records::step(links, turns, request).await {
        Err(error) => error.message().to_string(),
        Ok(found) if found.difference_offset.is_some() => format!("{name}-{number} has other records than the source"),
        Ok(found) if found.next_offset.is_some() => {
            format!("the source did not send the last batch of {name}-{number}")
        }
        // A running copy has compared the logs itself, so only there is compaction the certain cause.
        Ok(found) if found.compacted_records > 0 && !found.is_copying => {
            format!("the source has compacted or replaced the last batch of {name}-{number}")
        }
        Ok(_) => return None,
    })
}

fn loss(
    name: &str,
    mirror: &MirrorTopic,
    number: i32,
    metadata: &SourceMetadata,
    ours: Option<&Range<Offset>>,
    theirs: Result<Range<Offset>, SourceError>,
) -> Option<String> {
    let partition = mirror.partitions.get(usize::try_from(number).ok()?)?;
    let is_gone = metadata.topics.get(name).is_none_or(|topic| match topic.error {
        0 => !topic.may_have_id(mirror.source_topic_id),
        code => code == ErrorCode::UnknownTopicOrPartition.code(),
    });
    // A running copy deletes the records below the source's start by itself within a second.
    let follows_start = mirror.is_copying() && partition.fault.is_none();
    Some(match (ours, theirs) {
        _ if is_gone => format!("the source has deleted topic {name}"),
        _ if mirror.state == MirrorState::FailingOver => format!("topic {name} takes writes here"),
        _ if partition.has_parted() => format!("{name}-{number} has other records than the source"),
        (None, _) => format!("the leader of {name}-{number} here does not respond"),
        (_, Err(error)) => format!("the source cannot be asked for {name}-{number} ({error})"),
        (Some(ours), Ok(theirs)) if theirs.end < ours.end => {
            format!("the source lacks offsets {} to {} of {name}-{number}", theirs.end, ours.end.0 - 1)
        }
        (Some(ours), Ok(theirs)) if theirs.start > ours.start && !follows_start => {
            format!(
                "the source lacks offsets {} to {} of {name}-{number}",
                ours.start,
                theirs.start.min(ours.end).0 - 1
            )
        }
        _ => return None,
    })
}

/// Asks the leaders. A partition is missing from the result if its leader does not respond.
async fn ranges_here(links: &Links, copies: &LinkTopics) -> LogRanges {
    let (image, mut by_leader) = (links.image(), BTreeMap::<BrokerId, Vec<TopicPartition>>::new());
    for topic in copies.values().filter_map(|(id, _)| image.topic(*id)) {
        for (number, partition) in (0..).zip(&topic.partitions) {
            if let Some(leader) = partition.leader {
                by_leader.entry(leader).or_default().push(TopicPartition::new(topic.id, number));
            }
        }
    }
    let mut ranges = LogRanges::new();
    for (leader, partitions) in by_leader {
        let states = links.parts.replicas.ask(leader, partitions).await.unwrap_or_default();
        let online = states.into_iter().filter(|state| !state.is_offline());
        ranges.extend(online.map(|state| (state.partition, state.log_start..state.log_end)));
    }
    ranges
}
