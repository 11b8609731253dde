//! `highwater tier claim`: makes this cluster the owner of the bucket that it had before, or of an empty one.
//!
//! The owner deletes every object that its own checkpoints do not need. So the claim first compares the bucket with the
//! image, in both directions.

use super::claim::submit;
use super::cluster::{NODE_CALL, TierCluster};
use crate::context::errors;
use crate::context::progress::refused;
use futures::StreamExt;
use highwater_admin_api::ranges::{self, RANGES_MAX};
use highwater_controller::bucket::ownership::{may_follow, prepare_empty};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::levels::Feature;
use highwater_metadata::schemas::edits::in_changes;
use highwater_metadata::schemas::state::id_after_loss;
use highwater_platform::clock;
use highwater_platform::store::Store;
use highwater_proto::admin::{TakeBucketRequest, TakeBucketResponse, TierRange};
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::rpc;
use highwater_text::words::named;
use highwater_tier::bucket::{Bucket, BucketError};
use highwater_tier::checkpoint::contents::Contents;
use highwater_tier::checkpoint::storage;
use highwater_tier::error::TierError;
use highwater_tier::name::ObjectKind;
use highwater_tier::objects::Objects;
use highwater_tier::{probe, verify};
use std::collections::BTreeSet;
use std::ops::Range;
use tonic::Status;

pub(crate) async fn run(cluster: TierCluster, request: TakeBucketRequest) -> Result<TakeBucketResponse, Status> {
    let bucket = cluster.local.bucket()?;
    let image = cluster.parts.proven_image().await?;
    let state = &image.tiers.bucket;
    if state.ownership.is_new() {
        return Err(refused(
            "this cluster never owned a bucket. It claims an empty one by itself, and takes another cluster's only \
             with `highwater cluster restore`",
        ));
    }
    if state.ownership == Ownership::Restoring {
        return Err(refused(BucketError::of_restore(&image)));
    }
    let listing = storage::list(bucket).await.map_err(refused)?;
    let newest = storage::newest_header(bucket, &listing).await.map_err(refused)?;
    let newest_checkpoint = storage::newest_number(&listing);
    let probed = probe::read(bucket.store()).await.map_err(refused)?;
    let has_lost_probe = probed.is_none() && newest.is_some_and(|(_, header)| state.writers.contains(&header.writer));
    let is_same_store = probed == Some(state.store_id) || has_lost_probe;
    if !is_same_store && newest.is_some() {
        return Err(refused("the bucket holds another cluster, and was never this one's; correct highwater.tier.url"));
    }
    if !is_same_store && image.tiers.partitions.values().any(|entry| entry.stored.is_some()) {
        return Err(refused(records_elsewhere(&image)));
    }
    if state.ownership == Ownership::Owned && (!is_same_store || newest_checkpoint < state.accepted_checkpoint) {
        check_no_other_store_works(&cluster).await?;
    }

    let mut outlook = TakeBucketResponse { url: bucket.store().url().to_string(), ..TakeBucketResponse::default() };
    outlook.missing = missing(bucket, &image).await.map_err(refused)?;
    let mut their_schema_id = None;
    if let Some((_, header)) = newest.filter(|(number, header)| !may_follow(&image, *number, header)) {
        (outlook.other_writer, outlook.is_stale) = (header.owner.to_string(), header.owner == image.cluster_id);
        if let Some((_, theirs)) = storage::newest(bucket, &listing).await.map_err(refused)? {
            their_schema_id = theirs.next_schema_id().filter(|_| image.allows(Feature::Schemas));
            outlook.discarded = discarded(bucket.store(), &image, &theirs.contents).await.map_err(refused)?;
        }
    }
    outlook.refusal = refusal(&outlook);
    if request.dry_run {
        return Ok(outlook);
    }
    if !outlook.refusal.is_empty() && !request.accept_loss {
        return Err(refused(outlook.refusal));
    }

    let store_id = match (is_same_store, has_lost_probe) {
        (true, false) => state.store_id,
        (true, true) => probe::replace(bucket.store(), state.store_id).await.map_err(refused)?,
        (false, _) => prepare_empty(bucket, &listing).await.map_err(refused)?,
    };
    probe::note_checked_location(bucket).await.map_err(refused)?;
    // Clients may have cached the ids that the other writer gave out.
    if let Some(id) = their_schema_id {
        let changes = in_changes(vec![Kind::NextIdMin(id_after_loss(id, clock::wall_ms())).into()]);
        cluster.parts.registry.commit_all(changes).await.map_err(errors::of_registry)?;
    }
    submit(&cluster, BucketChange::TakeOver { store_id, newest_checkpoint }).await?;
    Ok(TakeBucketResponse { is_claimed: true, ..outlook })
}

/// Returns the reason why the cluster cannot take an empty bucket, and the way out if the old one is gone.
fn records_elsewhere(image: &Image) -> String {
    let stored = image.tiers.partitions.iter().filter(|(_, entry)| entry.stored.is_some());
    let names = stored.filter_map(|(id, _)| image.topic(id.topic)).map(|topic| topic.name.as_str());
    format!(
        "the records of {} are in another store; correct highwater.tier.url. If that store is lost for good, turn their \
         tiering off, claim this bucket, and turn it on again. `highwater tier disable` does that for a topic whose \
         disks have all its records",
        named("topic", &Vec::from_iter(BTreeSet::from_iter(names)))
    )
}

/// Refuses a claim through a node that alone has the wrong URL.
async fn check_no_other_store_works(cluster: &TierCluster) -> Result<(), Status> {
    let controller = cluster.controller_node().ok_or_else(|| Status::unavailable("the cluster has no controller"))?;
    let describing = cluster.parts.nodes.call(controller, rpc::tier::DESCRIBE_NODE, Default::default(), NODE_CALL);
    if controller != cluster.parts.me() && describing.await?.problem.is_empty() {
        return Err(refused(format!(
            "the controller, node {controller}, works with another store than node {}; give all nodes the same \
             highwater.tier.url",
            cluster.parts.me()
        )));
    }
    Ok(())
}

/// Returns the reason why the claim needs the operator's consent to a loss, or an empty text.
fn refusal(outlook: &TakeBucketResponse) -> String {
    let (reason, remedy) = if outlook.is_stale {
        (
            "the bucket is ahead of this cluster's data directories, and a claim would delete its newer records and \
             checkpoints"
                .to_string(),
            "Stop this cluster, and run `highwater cluster restore` in a new one, which loses the records that \
             only these disks have",
        )
    } else if outlook.missing.is_empty() {
        return String::new();
    } else if outlook.other_writer.is_empty() {
        let reason = format!("the bucket lacks {}", ranges::in_words(&outlook.missing));
        (reason, "Copy the missing objects, or correct highwater.tier.url")
    } else {
        let reason = format!(
            "the bucket no longer leads to {}, and a claim would delete the checkpoints of cluster {}, which may",
            ranges::in_words(&outlook.missing),
            outlook.other_writer
        );
        (reason, "Go on with that cluster, or run `highwater cluster restore` in a new one")
    };
    format!("the bucket was not claimed: {reason}. {remedy}. To claim it all the same, add --accept-loss")
}

/// Returns the records that the image leads to, and that the bucket lacks.
async fn missing(bucket: &Bucket, image: &Image) -> Result<Vec<TierRange>, TierError> {
    let (mut absent, mut found) = (verify::absent_records(bucket.store(), image), Vec::new());
    while let Some(next) = absent.next().await.filter(|_| found.len() < RANGES_MAX) {
        let (id, offsets) = next?;
        let topic = image.topic(id.topic).map_or("", |topic| &topic.name);
        found.extend(ranges::rows(topic, id.partition, offsets));
    }
    found.truncate(RANGES_MAX);
    Ok(found)
}

/// Returns the records that another writer's checkpoint leads to, and that a claim turns into garbage.
async fn discarded(store: &Store, image: &Image, theirs: &Contents) -> Result<Vec<TierRange>, TierError> {
    let mut found = Vec::new();
    for topic in &theirs.topics {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let Some(entry) = partition.tiered.filter(TieredPartition::has_records) else { continue };
            let id = TopicPartition::new(topic.id, i32::try_from(number).unwrap_or(i32::MAX));
            let ours = image.tiers.partitions.get(&id).copied().unwrap_or_default();
            if entry.manifest() != ours.manifest() && found.len() < RANGES_MAX {
                let offsets = only_theirs(&Objects::new(store, id), &ours, &entry).await?;
                found.extend(ranges::rows(&topic.name, id.partition, offsets));
            }
        }
    }
    found.truncate(RANGES_MAX);
    Ok(found)
}

async fn only_theirs(
    objects: &Objects,
    ours: &TieredPartition,
    theirs: &TieredPartition,
) -> Result<Vec<Range<Offset>>, TierError> {
    let (kept, other) = (verify::inventory(objects, ours).await?, verify::inventory(objects, theirs).await?);
    let clean_end = ours.stored.map_or(Offset::ZERO, |stored| stored.compaction.clean_end);
    let lost = other.segments.into_iter().filter(|segment| {
        let is_compacted_here = segment.id.revision <= ours.revision && segment.end <= clean_end;
        !kept.objects.contains(&(segment.id, ObjectKind::Segment)) && !is_compacted_here
    });
    Ok(verify::joined(lost.map(|segment| segment.base.max(ours.start).max(theirs.start)..segment.end)))
}
