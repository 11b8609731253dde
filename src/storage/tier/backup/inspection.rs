//! Looks for the objects of one partition of a checkpoint. It reads manifests, pages and states, and finds the segments
//! with their sizes in a listing. No record is downloaded.

use crate::error::{FormatError, TierError};
use crate::objects::manifest::SegmentRef;
use crate::objects::name::{self, ObjectKind};
use crate::objects::uncached::Objects;
use crate::partition::retention::Retention;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_platform::bucket::{BucketClient, RequestErrorKind};
use highwater_platform::clock;
use std::ops::Range;

/// Damaged objects that are named.
pub const NAMED_MAX: usize = 100;

#[derive(Default)]
pub struct PartitionFindings {
    /// Each error, with the offsets that it makes unreadable.
    pub errors: Vec<(TierError, Range<Offset>)>,
    /// Further missing and damaged segments.
    pub unnamed: u64,
    pub expired_bytes: u64,
}

pub async fn inspect(
    client: BucketClient,
    id: TopicPartition,
    entry: TieredPartition,
    retention: Option<Retention>,
) -> Result<PartitionFindings, TierError> {
    let (objects, mut found) = (Objects::new(&client, id), PartitionFindings::default());
    let Some(stored) = entry.stored else { return Ok(found) };
    let now_ms = clock::wall_ms();
    // A repair brings lost lists back, and retention then deletes their segments.
    found.expired_bytes = retention.map_or(0, |retention| retention.certainly_expired_bytes(stored, now_ms));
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
    let bytes_of = |all: &[SegmentRef]| all.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add);
    let listed = retention.map_or(0, |it| bytes_of(it.expired(&segments, entry.start, bytes_of(&segments), now_ms)));
    found.expired_bytes = if found.errors.is_empty() { listed } else { listed.max(found.expired_bytes) };

    // A partition that is too large for one listing costs a request for each segment.
    let listing = match client.list(&name::directory(id), None).await {
        Err(error) if error.kind == RequestErrorKind::WrongSize => Vec::new(),
        listed => listed?,
    };
    for segment in segments {
        let name = name::object_name(id, segment.id, ObjectKind::Segment);
        let size = match listing.binary_search_by(|object| object.name.cmp(&name)) {
            Ok(at) => Ok(listing[at].bytes),
            Err(_) if listing.is_empty() => {
                client.size(&name).await.map_err(|error| TierError::of_object(&name, error))
            }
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
