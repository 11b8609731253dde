//! `highwater tier claim`: reports the losses of a claim, and commits it. `tier/bucket/takeover.rs` has the rules.

use super::cluster::{NODE_CALL, TierCluster};
use crate::backup::claim::submit;
use crate::context::errors;
use crate::context::progress::refused;
use futures::StreamExt;
use highwater_admin_api::ranges::{self, RANGES_MAX};
use highwater_ids::TopicPartition;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::schemas::edits::in_changes;
use highwater_metadata::schemas::state::id_after_loss;
use highwater_platform::bucket::BucketClient;
use highwater_platform::clock;
use highwater_proto::admin::{TakeBucketRequest, TakeBucketResponse, TierRange};
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::rpc;
use highwater_tier::backup::checkpoint::contents::Contents;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::bucket::takeover::{Takeover, only_theirs};
use highwater_tier::error::TierError;
use highwater_tier::objects::uncached::Objects;
use highwater_tier::objects::verify;
use tonic::Status;

pub(crate) async fn run(cluster: TierCluster, request: TakeBucketRequest) -> Result<TakeBucketResponse, Status> {
    let bucket = cluster.local.bucket()?;
    let image = cluster.parts.proven_image().await?;
    let found = Takeover::look(bucket, &image).await.map_err(refused)?;
    if found.may_be_wrong_bucket {
        check_no_other_bucket_works(&cluster).await?;
    }

    let mut outlook = TakeBucketResponse { url: bucket.client().url().to_string(), ..TakeBucketResponse::default() };
    outlook.missing = missing(bucket, &image).await.map_err(refused)?;
    let mut their_schema_id = None;
    if let Some(header) = found.other_writer {
        (outlook.other_writer, outlook.is_stale) = (header.owner.to_string(), header.owner == image.cluster_id);
        if let Some((_, theirs)) = storage::newest(bucket, &found.listing).await.map_err(refused)? {
            their_schema_id = theirs.supplement.next_schema_id;
            outlook.discarded = discarded(bucket.client(), &image, &theirs.contents).await.map_err(refused)?;
        }
    }
    outlook.refusal = refusal(&outlook);
    if request.dry_run {
        return Ok(outlook);
    }
    if !outlook.refusal.is_empty() && !request.accept_loss {
        return Err(refused(outlook.refusal));
    }

    let bucket_id = found.prepare(bucket, &image).await.map_err(refused)?;
    // Clients may have cached the ids that the other writer gave out.
    if let Some(id) = their_schema_id {
        let changes = in_changes(vec![Kind::NextIdMin(id_after_loss(id, clock::wall_ms())).into()]);
        cluster.parts.registry.commit_all(changes).await.map_err(errors::of_registry)?;
    }
    let newest_checkpoint = storage::newest_number(&found.listing);
    submit(&cluster, BucketChange::TakeOver { bucket_id, newest_checkpoint }).await?;
    Ok(TakeBucketResponse { is_claimed: true, ..outlook })
}

/// Refuses a claim through a node that alone has the wrong URL.
async fn check_no_other_bucket_works(cluster: &TierCluster) -> Result<(), Status> {
    let controller = cluster.controller_node().ok_or_else(|| Status::unavailable("the cluster has no controller"))?;
    let describing = cluster.parts.nodes.call(controller, rpc::tier::DESCRIBE_NODE, Default::default(), NODE_CALL);
    if controller != cluster.parts.me() && describing.await?.problem.is_empty() {
        return Err(refused(format!(
            "the controller, node {controller}, works with another bucket than node {}; give all nodes the same \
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
    let (mut absent, mut found) = (verify::absent_records(bucket.client(), image), Vec::new());
    while let Some(next) = absent.next().await.filter(|_| found.len() < RANGES_MAX) {
        let (id, offsets) = next?;
        let topic = image.topic(id.topic).map_or("", |topic| &topic.name);
        found.extend(ranges::rows(topic, id.partition, offsets));
    }
    found.truncate(RANGES_MAX);
    Ok(found)
}

/// Returns the records that another writer's checkpoint leads to, and that a claim turns into garbage.
async fn discarded(client: &BucketClient, image: &Image, theirs: &Contents) -> Result<Vec<TierRange>, TierError> {
    let mut found = Vec::new();
    for topic in &theirs.topics {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let Some(entry) = partition.tiered.filter(TieredPartition::has_records) else { continue };
            let id = TopicPartition::new(topic.id, i32::try_from(number).unwrap_or(i32::MAX));
            let ours = image.tiers.partitions.get(&id).copied().unwrap_or_default();
            if entry.manifest() != ours.manifest() && found.len() < RANGES_MAX {
                let offsets = only_theirs(&Objects::new(client, id), &ours, &entry).await?;
                found.extend(ranges::rows(&topic.name, id.partition, offsets));
            }
        }
    }
    found.truncate(RANGES_MAX);
    Ok(found)
}
