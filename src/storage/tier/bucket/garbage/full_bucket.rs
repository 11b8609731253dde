//! Frees space in a bucket that is too full for a checkpoint.
//!
//! Deleted records normally leave the bucket once no kept checkpoint has them, which needs a newer checkpoint. Here
//! they leave after the same time without one. Only deleted records go: the newest checkpoint keeps its manifests, and
//! every segment with a record that still exists. Until the next checkpoint fits, a restore names the deleted records
//! as missing. A new controller begins the wait again.

use crate::backup::checkpoint::storage::{self, Listed};
use crate::backup::restore::hold;
use crate::bucket::error::KeeperError;
use crate::bucket::handle::Bucket;
use crate::bucket::ownership;
use crate::error::TierError;
use crate::objects::name::{self, ObjectKind, TOPICS_DIRECTORY};
use crate::objects::uncached::Objects;
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::{HoldPart, RELEASE_COMMAND};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_platform::bucket::BucketClient;
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The images that wait at a time, spread over the retention of checkpoints.
const WAITING_IMAGES_MAX: u32 = 16;

/// The images since the bucket became full, each standing for a checkpoint that did not fit.
#[derive(Default)]
pub struct UnsavedImages {
    waiting: VecDeque<(Instant, Arc<Image>)>,
    /// The last image that was added.
    newest: Option<Arc<Image>>,
}

impl UnsavedImages {
    /// Notes the present image. Returns the newest one whose deletions are older than `retention`, once.
    pub fn take_due(&mut self, present: Arc<Image>, retention: Duration) -> Option<Arc<Image>> {
        let now = clock::now();
        let has_room = self.waiting.back().is_none_or(|(at, _)| now >= *at + retention / WAITING_IMAGES_MAX);
        let differs = |newest: &Arc<Image>| present.tiers.changed_since(&newest.tiers).next().is_some();
        if has_room && self.newest.as_ref().is_none_or(differs) {
            self.newest = Some(present.clone());
            self.waiting.push_back((now, present));
        }
        let due = self.waiting.iter().take_while(|(at, _)| now >= *at + retention).count();
        self.waiting.drain(..due).next_back().map(|(_, image)| image)
    }
}

/// Deletes the records that `image` no longer has. `current_image` is as for an ordinary pass.
pub async fn delete_records(
    bucket: &Bucket,
    image: &Image,
    current_image: impl Future<Output = Result<Arc<Image>, KeeperError>>,
) -> Result<(), KeeperError> {
    let client = bucket.client();
    // The order is that of an ordinary pass, so that no topic of a newer image or of another cluster counts as deleted.
    let directories = client.directories(TOPICS_DIRECTORY).await?;
    let present = current_image.await?;
    let listing = ownership::owned_checkpoints(bucket, &present).await?;
    if present.holds(HoldPart::Cluster) {
        return Err(KeeperError::Waiting(format!("deletions in the full bucket are held; run `{RELEASE_COMMAND}`")));
    }
    if hold::is_any_in_force(bucket).await? {
        return Err(KeeperError::Waiting("the restore of a topic holds back deletions in the full bucket".to_string()));
    }
    for topic in directories.iter().filter_map(|directory| directory.parse().ok().map(TopicId)) {
        if image.topic(topic).is_none() && present.topic(topic).is_none() {
            bucket.delete_topic(&format!("{TOPICS_DIRECTORY}/{topic}")).await?;
        }
    }

    let saved = saved_partitions(bucket, &listing).await?;
    for (id, entry) in &image.tiers.partitions {
        let saved = saved.get(id).copied().unwrap_or_default();
        let lists_deleted = entry.stored.and_then(|stored| stored.oldest).is_some_and(|first| first.end <= entry.start);
        let has_ended_tiering = entry.stored.is_none() && entry.revision > saved.revision;
        if !(lists_deleted || has_ended_tiering || entry.start > saved.start) {
            continue;
        }
        match deleted_segments(client, *id, *entry, saved).await {
            Ok(names) => bucket.delete(names).await?,
            Err(error) => bucket.note_damage(error.damaged_object().ok_or_else(|| error.clone())?),
        }
    }
    Ok(())
}

/// Returns the partitions of the newest checkpoint. All older ones have expired by now.
async fn saved_partitions(
    bucket: &Bucket,
    listing: &[Listed],
) -> Result<BTreeMap<TopicPartition, TieredPartition>, KeeperError> {
    let newest = storage::newest(bucket, listing).await?;
    Ok(newest.iter().flat_map(|(_, checkpoint)| checkpoint.contents.tiered_partitions()).collect())
}

/// Returns the segments up to the revision of `entry`, except those that it or `saved` lists above its log start.
async fn deleted_segments(
    client: &BucketClient,
    id: TopicPartition,
    entry: TieredPartition,
    saved: TieredPartition,
) -> Result<Vec<String>, TierError> {
    let (objects, mut needed) = (Objects::new(client, id), BTreeSet::new());
    // Without a manifest the topic is no longer tiered, and the checkpoint's segments are deleted too.
    if let Some(manifest) = entry.manifest() {
        for manifest in [manifest].into_iter().chain(saved.manifest()) {
            let segments = objects.segments(&objects.manifest(manifest).await?).await?;
            needed.extend(segments.iter().filter(|segment| segment.end > entry.start).map(|segment| segment.id));
        }
    }
    let mut listing = client.list(&name::directory(id), None).await?;
    listing.retain(|object| {
        name::parse(&object.name).is_some_and(|(object, kind)| {
            kind == ObjectKind::Segment && object.revision <= entry.revision && !needed.contains(&object)
        })
    });
    Ok(listing.into_iter().map(|object| object.name).collect())
}
