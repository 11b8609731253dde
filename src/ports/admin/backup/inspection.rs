//! Looks for the objects that a checkpoint leads to. It reads manifests, pages and states, and finds the segments with
//! their sizes in a listing. No record is downloaded.

use crate::context::errors;
use crate::context::progress::{Progress, refused};
use futures::{FutureExt, StreamExt, stream};
use highwater_controller::adoption::inherited::Retention;
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_platform::clock;
use highwater_platform::store::{Store, StoreErrorKind};
use highwater_proto::admin::{RestoreDamage, RestoreResponse};
use highwater_text::words::{counted, named};
use highwater_tier::bucket::Bucket;
use highwater_tier::checkpoint::contents::SavedTopic;
use highwater_tier::error::{FormatError, TierError};
use highwater_tier::manifest::SegmentRef;
use highwater_tier::name::{self, ObjectKind};
use highwater_tier::objects::Objects;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tonic::Status;

/// Partitions that are inspected at a time. Each holds its listing in memory.
const PARTITIONS_AT_ONCE: usize = 8;
/// Damaged objects that are named.
const NAMED_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct Findings {
    /// The first of the missing and damaged objects.
    pub damage: Vec<RestoreDamage>,
    pub damaged_objects: u64,
    pub damaged_topics: BTreeSet<String>,
    /// The bytes that retention would delete at once, by topic.
    pub expired: BTreeMap<String, u64>,
}

#[derive(Default)]
struct PartitionFindings {
    /// Each error, with the offsets that it makes unreadable.
    errors: Vec<(TierError, Range<Offset>)>,
    /// Further missing and damaged segments.
    unnamed: u64,
    expired_bytes: u64,
}

/// Fails if the store does, because nothing is known then.
pub(crate) async fn run(
    bucket: &Bucket,
    topics: &[SavedTopic],
    retentions: &BTreeMap<TopicId, Retention>,
    progress: Option<&Progress<RestoreResponse>>,
) -> Result<Findings, Status> {
    let (mut work, mut topics) = (Vec::new(), Vec::from_iter(topics));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    for topic in topics {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let Some(entry) = partition.tiered.filter(TieredPartition::has_records) else { continue };
            let (store, name) = (bucket.store().clone(), topic.name.clone());
            let (id, retention) = (TopicPartition::new(topic.id, number), retentions.get(&topic.id).copied());
            work.push(
                async move { (name, number, store.run(inspect(store.clone(), id, entry, retention)).await) }.boxed(),
            );
        }
    }
    let (total, mut done, mut findings) = (work.len(), 0, Findings::default());
    let mut results = stream::iter(work).buffered(PARTITIONS_AT_ONCE);
    while let Some((topic, partition, found)) = results.next().await {
        let found = found.ok_or_else(errors::stopping)?.map_err(refused)?;
        for (error, offsets) in found.errors {
            findings.note(&topic, partition, &error, offsets)?;
        }
        findings.damaged_objects += found.unnamed;
        if found.expired_bytes > 0 {
            *findings.expired.entry(topic).or_default() += found.expired_bytes;
        }
        done += 1;
        if let Some(progress) = progress {
            progress.step("partitions checked", done, total).await;
        }
    }
    Ok(findings)
}

impl Findings {
    /// Fails if the error is one of the store, and says nothing about an object.
    fn note(&mut self, topic: &str, partition: i32, error: &TierError, offsets: Range<Offset>) -> Result<(), Status> {
        let object = error.damaged_object().ok_or_else(|| refused(error))?.to_string();
        let problem = match error {
            TierError::Damaged { reason, .. } => format!("is damaged: {reason}"),
            _ => "is missing".to_string(),
        };
        self.damaged_objects += 1;
        self.damaged_topics.insert(topic.to_string());
        if self.damage.len() < NAMED_MAX {
            let (start, end) = (offsets.start.0, offsets.end.0);
            self.damage.push(RestoreDamage { topic: topic.to_string(), partition, start, end, object, problem });
        }
        Ok(())
    }

    pub(crate) fn loss(&self) -> String {
        let topics = named("topic", &Vec::from_iter(&self.damaged_topics));
        let verb = if self.damaged_objects == 1 { "is" } else { "are" };
        format!("{} of {topics} {verb} missing or damaged in the bucket", counted(self.damaged_objects, "object"))
    }
}

async fn inspect(
    store: Store,
    id: TopicPartition,
    entry: TieredPartition,
    retention: Option<Retention>,
) -> Result<PartitionFindings, TierError> {
    let (objects, mut found) = (Objects::new(&store, id), PartitionFindings::default());
    let Some(stored) = entry.stored else { return Ok(found) };
    // A repair brings lost lists back, and retention then deletes their segments.
    found.expired_bytes = retention.map_or(0, |retention| retention.certainly_expired_bytes(stored, clock::wall_ms()));
    let manifest = match objects.manifest(stored.manifest).await {
        Ok(manifest) => manifest,
        Err(error) => return Ok(PartitionFindings { errors: vec![(error, entry.start..stored.end)], ..found }),
    };
    if let Some(state) = manifest.state
        && let Err(error) = objects.state(state).await
    {
        found.errors.push((error, stored.end..stored.end));
    }
    let mut segments = Vec::new();
    for page in &manifest.pages {
        match objects.page(page).await {
            Ok(page) => segments.extend(page.segments),
            Err(_) if page.end <= entry.start => {}
            Err(error) => found.errors.push((error, page.base.max(entry.start)..page.end)),
        }
    }
    segments.extend(manifest.segments);
    segments.retain(|segment| segment.end > entry.start);
    let listed = retention.map_or(0, |retention| expired_bytes(&segments, retention, clock::wall_ms()));
    found.expired_bytes = if found.errors.is_empty() { listed } else { listed.max(found.expired_bytes) };

    // A partition that is too large for one listing costs a request for each segment.
    let listing = match store.list(&name::directory(id), None).await {
        Err(error) if error.kind == StoreErrorKind::WrongSize => Vec::new(),
        listed => listed?,
    };
    for segment in segments {
        let name = name::object_name(id, segment.id, ObjectKind::Segment);
        let size = match listing.binary_search_by(|object| object.name.cmp(&name)) {
            Ok(at) => Ok(listing[at].bytes),
            Err(_) if listing.is_empty() => store.size(&name).await.map_err(|error| TierError::of_object(&name, error)),
            Err(_) => Err(TierError::Missing(name.clone())),
        };
        let error = match size {
            Ok(bytes) if bytes == segment.object_bytes() => continue,
            Ok(_) => TierError::Damaged { name, reason: FormatError::new("its size is wrong") },
            Err(error) if error.damaged_object().is_none() => return Err(error),
            Err(error) => error,
        };
        if found.errors.len() < NAMED_MAX {
            found.errors.push((error, segment.base.max(entry.start)..segment.end));
        } else {
            found.unnamed += 1;
        }
    }
    Ok(found)
}

/// Returns the bytes of the oldest segments that are beyond the retention.
fn expired_bytes(segments: &[SegmentRef], retention: Retention, now_ms: i64) -> u64 {
    let total = segments.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add);
    let mut left = total;
    for segment in segments {
        let behind = left.saturating_sub(segment.bytes);
        if !retention.has_passed(segment.newest_ms, behind, now_ms) {
            break;
        }
        left = behind;
    }
    total - left
}
