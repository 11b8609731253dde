//! Finds records of a topic that only older checkpoints have.
//!
//! A topic is restored after a mistake, and the newest checkpoint may be from after that mistake. For example, a
//! producer has created a deleted topic again, or has written to a purged one.

use highwater_admin_api::ranges;
use highwater_ids::TopicId;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_proto::admin::TierRange;
use highwater_text::words::{counted, listed, size};
use highwater_tier::backup::checkpoint::contents::SavedTopic;
use highwater_tier::backup::restore::source::Source;
use highwater_tier::bucket::handle::Bucket;

/// The most checkpoints that are read. With the defaults, a bucket keeps about 16.
const CHECKPOINTS_MAX: usize = 120;

/// Returns warnings that name the older checkpoints with records that `topic`, from `source`, lacks.
pub(crate) async fn warnings(bucket: &Bucket, source: &Source, topic: &SavedTopic) -> Vec<String> {
    let older: Vec<u64> = source.listing.iter().rev().map(|kept| kept.number).filter(|n| *n < source.number).collect();
    let mut earlier_topics: Vec<(TopicId, String)> = Vec::new();
    // Retention removes some records all the time, so the largest step is the likeliest mistake.
    let (mut largest_step, mut before_step) = (0, None);
    let (mut newer, mut unread) = (topic.clone(), older.len().saturating_sub(CHECKPOINTS_MAX));
    for number in older.into_iter().take(CHECKPOINTS_MAX) {
        let checkpoint = match source.older(bucket, number).await {
            Ok(Some(older)) => older.checkpoint,
            Ok(None) => continue,
            Err(_) => {
                unread += 1;
                continue;
            }
        };
        let Some(saved) = checkpoint.contents.topics.iter().find(|one| one.name == topic.name) else { continue };
        if saved.id == topic.id {
            let step = removed(saved, &newer).into_iter().map(|range| range.end.saturating_sub(range.start));
            let step = step.fold(0, i64::saturating_add);
            if step > largest_step {
                (largest_step, before_step) = (step, Some((number, removed(saved, topic))));
            }
            newer = saved.clone();
        } else if entries(saved).any(|entry| entry.has_records()) && earlier_topics.iter().all(|it| it.0 != saved.id) {
            let bytes = entries(saved).map(|entry| entry.bytes()).fold(0, u64::saturating_add);
            let amount = if bytes < 1 << 20 { counted(bytes, "byte") } else { size(bytes) };
            earlier_topics.push((saved.id, format!("--checkpoint {number} ({amount})")));
        }
    }
    let name = &topic.name;
    let warnings = [
        (!earlier_topics.is_empty()).then(|| {
            format!(
                "topic {name} was deleted and created again, and this restore has only the new topic's records; the \
                 deleted ones are in {}",
                listed(earlier_topics.iter().map(|it| &it.1))
            )
        }),
        before_step.filter(|(_, lacking)| !lacking.is_empty()).map(|(number, lacking)| {
            format!(
                "this restore lacks {}, which a purge or retention has removed; --checkpoint {number} still has them",
                ranges::in_words(&lacking)
            )
        }),
        (unread > 0).then(|| {
            format!("{unread} of the older checkpoints were not read, and may have more records; see --checkpoint")
        }),
    ];
    warnings.into_iter().flatten().collect()
}

/// Returns the entry of each partition, in the order of their numbers.
fn entries(topic: &SavedTopic) -> impl Iterator<Item = TieredPartition> + '_ {
    topic.partitions.iter().map(|partition| partition.tiered.unwrap_or_default())
}

/// Returns the offsets that `older` has in the bucket, and that lie below the log starts of `newer`.
fn removed(older: &SavedTopic, newer: &SavedTopic) -> Vec<TierRange> {
    let mut found = Vec::new();
    for (number, (old, new)) in (0..).zip(entries(older).zip(entries(newer))) {
        let offsets = Some(old.start..old.end().min(new.start)).filter(|offsets| offsets.start < offsets.end);
        found.extend(ranges::rows(&older.name, number, offsets));
    }
    found
}
