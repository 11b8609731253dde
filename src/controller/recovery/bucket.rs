//! Brings a survivor's image in line with the bucket, in which the lost nodes may have gone on uploading and deleting.

use crate::bucket::ownership::may_follow;
use crate::bucket::restore::REVISION_DISTANCE;
use highwater_ids::*;
use highwater_metadata::command::{Command, ConfigResource};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::schemas::state::Schemas;
use highwater_text::times;
use highwater_text::words::first_listed;
use highwater_tier::bucket::Bucket;
use highwater_tier::checkpoint::contents::{Contents, SavedTopic};
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::checkpoint::format::Checkpoint;
use highwater_tier::checkpoint::storage;
use highwater_tier::probe;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time in which the store must respond.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const NAMED_TOPICS_MAX: usize = 10;

/// The state of the bucket, as a survivor has read it.
pub enum BucketView {
    /// The cluster owns no bucket.
    Unused,
    /// The reason why the bucket cannot be used. The cluster gives it up, until an operator claims it.
    Unusable(String),
    /// The highest number, and the newest checkpoint if the survivor's metadata lacks changes of it.
    Read { newest_number: u64, newer: Option<Box<NewerCheckpoint>> },
}

pub struct NewerCheckpoint {
    checkpoint: Checkpoint,
    /// `None` if it has none, or if their object is damaged.
    schemas: Option<Schemas>,
}

impl BucketView {
    pub async fn read(bucket: Option<&Bucket>, image: &Image) -> BucketView {
        if image.tiers.bucket.ownership != Ownership::Owned {
            return BucketView::Unused;
        }
        let reading = async {
            let bucket = bucket.ok_or("this node has no highwater.tier.url")?;
            if probe::read(bucket.store()).await.map_err(|error| error.to_string())?
                != Some(image.tiers.bucket.store_id)
            {
                return Err("this node's highwater.tier.url names another store".to_string());
            }
            let listing = storage::list(bucket).await.map_err(|error| error.to_string())?;
            let newest = storage::newest(bucket, &listing).await.map_err(|error| error.to_string())?;
            let newer = newest.filter(|(number, newest)| !may_follow(image, *number, &newest.header));
            let newer = match newer.map(|(_, newer)| newer) {
                Some(newer) if newer.header.owner != image.cluster_id => {
                    return Err(format!("cluster {} has taken it over", newer.header.owner));
                }
                Some(checkpoint) => {
                    Some(Box::new(NewerCheckpoint { schemas: read_schemas(bucket, &checkpoint).await?, checkpoint }))
                }
                None => None,
            };
            Ok(BucketView::Read { newest_number: storage::newest_number(&listing), newer })
        };
        let read = tokio::time::timeout(READ_TIMEOUT, reading).await;
        read.unwrap_or_else(|_| Err("the store does not respond".to_string())).unwrap_or_else(BucketView::Unusable)
    }

    pub fn newest_number(&self) -> Option<u64> {
        if let BucketView::Read { newest_number, .. } = self { Some(*newest_number) } else { None }
    }

    /// Returns when the checkpoint was written that the survivor has not heard of.
    pub fn unseen_at_ms(&self) -> Option<i64> {
        if let BucketView::Read { newer: Some(newer), .. } = self {
            Some(newer.checkpoint.header.time_ms)
        } else {
            None
        }
    }
}

/// Returns what the operator should know. Partitions that only the bucket knows go to `survivors` first.
pub(super) fn merge(image: &mut Image, view: BucketView, survivors: &[BrokerId]) -> Vec<String> {
    let mut warnings = Vec::new();
    match view {
        BucketView::Unused => return warnings,
        BucketView::Unusable(why) => {
            image.tiers.bucket.ownership = Ownership::Lost { to: image.cluster_id };
            warnings.push(format!(
                "The bucket is left alone, because {why}. Uploads stop, and old records may be unreadable. Better mend \
                 that first; else `highwater tier claim` takes the bucket later."
            ));
        }
        BucketView::Read { newest_number, newer } => {
            warnings.extend(newer.iter().map(|newer| {
                format!(
                    "THE LOST NODES WENT ON without the survivors until at least {} UTC, as the bucket shows. The records \
                     that they acknowledged after the last contact are missing, unless they were uploaded.",
                    times::shown(newer.checkpoint.header.time_ms)
                )
            }));
            if let Some(newer) = newer {
                warnings.extend(adopt(image, &newer.checkpoint.contents, survivors));
                warnings.extend(adopt_schemas(image, *newer));
            }
            let state = &mut image.tiers.bucket;
            state.accepted_checkpoint = state.accepted_checkpoint.max(newest_number);
            state.inherited_checkpoint = state.accepted_checkpoint;
        }
    }
    // A checkpoint of the former controllers must not pass for one of the new history.
    image.tiers.bucket.writers.clear();
    let raised = |(id, old): (TopicPartition, TieredPartition)| {
        (id, TieredPartition { revision: old.revision.saturating_add(REVISION_DISTANCE), ..old })
    };
    image.tiers.partitions = std::mem::take(&mut image.tiers.partitions).into_iter().map(raised).collect();
    image.tiers.revision += 1;
    warnings
}

async fn read_schemas(bucket: &Bucket, checkpoint: &Checkpoint) -> Result<Option<Schemas>, String> {
    let Some(object) = checkpoint.schemas() else { return Ok(None) };
    match object.read(bucket).await {
        Err(CheckpointError::Damaged(_)) => Ok(None),
        read => read.map(Some).map_err(|error| error.to_string()),
    }
}

/// Takes over the schemas of a newer checkpoint, which its uploaded records need. Returns a warning if they are lost.
fn adopt_schemas(image: &mut Image, NewerCheckpoint { checkpoint, schemas }: NewerCheckpoint) -> Option<String> {
    let (own, is_lost) = (Arc::make_mut(&mut image.schemas), checkpoint.schemas().is_some() && schemas.is_none());
    let next_id_min = own.next_id_min.max(checkpoint.next_schema_id().unwrap_or(0));
    if let Some(newer) = schemas.filter(|newer| newer.revision > own.revision) {
        *own = newer;
    }
    own.next_id_min = own.next_id_min.max(next_id_min);
    is_lost.then(|| {
        "The schemas of the bucket's newest checkpoint are damaged, so those since the last contact are lost.".into()
    })
}

/// Takes over the topics of a checkpoint that is newer than the image.
fn adopt(image: &mut Image, contents: &Contents, survivors: &[BrokerId]) -> Vec<String> {
    let saved: BTreeSet<TopicId> = contents.topics.iter().map(|topic| topic.id).collect();
    let deleted = image.topics.values().filter(|topic| !is_internal(&topic.name) && !saved.contains(&topic.id));
    let (deleted_ids, deleted): (Vec<TopicId>, Vec<String>) =
        deleted.map(|topic| (topic.id, topic.name.clone())).unzip();
    image.apply(image.index, &Command::DeleteTopics { topics: deleted_ids });

    let mut unseen = Vec::new();
    for topic in &contents.topics {
        let is_known = image.topic(topic.id).is_some();
        // Without its link, a mirror would take writes. A link that the image knows creates it again.
        let is_left_out = image.brokers.is_empty()
            || image.topic_ids.contains_key(&topic.name)
            || (topic.is_mirror && !topic.has_tiered_records());
        if is_known || !is_left_out {
            adopt_topic(image, topic, survivors);
            unseen.extend((!is_known).then(|| topic.name.clone()));
        }
    }
    let listed = |names: Vec<String>, what: &str| {
        (!names.is_empty()).then(|| {
            format!(
                "By the bucket's newest checkpoint, these topics were {what}: {}.",
                first_listed(names, NAMED_TOPICS_MAX)
            )
        })
    };
    let unseen = listed(unseen, "created after the last contact, and come back with their uploaded records only");
    let deleted = listed(deleted, "deleted after the last contact, and their logs are set aside as strays");
    unseen.into_iter().chain(deleted).collect()
}

fn adopt_topic(image: &mut Image, topic: &SavedTopic, survivors: &[BrokerId]) {
    let resource = ConfigResource::Topic(topic.name.clone());
    match topic.configs.is_empty() {
        true => image.configs.overrides.remove(&resource),
        false => image.configs.overrides.insert(resource, topic.configs.clone().into_iter().collect()),
    };
    let known = image.topic(topic.id).map_or(0, |known| known.partitions.len());
    let is_mirror = image.mirrors.topics.contains_key(&topic.id);
    let others: Vec<BrokerId> = image.brokers.keys().copied().filter(|broker| !survivors.contains(broker)).collect();
    for ((place, saved), number) in topic.partitions.iter().enumerate().zip(0..) {
        if place >= known {
            // A link adds the partitions of its mirrors itself.
            if is_mirror {
                return;
            }
            let first = survivors.iter().cycle().skip(place).take(survivors.len());
            let replicas = first.chain(others.iter().cycle().skip(place).take(others.len())).copied();
            let replicas = replicas.take(saved.replica_count.max(1)).collect();
            image.add_unseen_partition((topic.id, &topic.name), replicas, saved.leader_epoch);
        }
        if let Some(tiered) = saved.tiered {
            image.tiers.partitions.insert(TopicPartition::new(topic.id, number), tiered);
        }
    }
}
