//! Makes a backup of the running cluster: uploads every acknowledged record, and then writes a checkpoint.

use super::inspection;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::{NODE_CALL, TierCluster};
use crate::tier::status::tiered_topics;
use highwater_ids::{BrokerId, LeaderEpoch};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_proto::admin::{SyncTierResponse, TierPartition, UploadRequest, UploadTarget};
use highwater_proto::rpc;
use highwater_text::words::named;
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::restore::source::Source;
use highwater_tier::backup::wanted::WantedOffsets;
use highwater_tier::bucket::handle::Bucket;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Status;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longer, because an attempt that lacks some offsets still writes a checkpoint.
const CHECKPOINT_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Partitions in one call to a leader. The others follow in later rounds.
const TARGETS_PER_CALL_MAX: usize = 5_000;

/// The partitions that are not uploaded yet, by topic and number.
type Targets = BTreeMap<(String, i32), Target>;

struct Target {
    /// The leader epoch at the start. An earlier leader may lack acknowledged records.
    epoch: LeaderEpoch,
    /// The lowest log end that a leader has reported. Every acknowledged record lies below each of those.
    end: i64,
}

pub(crate) async fn run(
    cluster: TierCluster,
    progress: Progress<SyncTierResponse>,
) -> Result<SyncTierResponse, Status> {
    let bucket = cluster.local.bucket()?;
    let (mut not_copied, mut wanted) = (BTreeSet::new(), WantedOffsets::default());
    loop {
        let mut report = upload_and_write(&cluster, &mut not_copied, &progress).await?;
        let source = Source::newest(bucket).await.map_err(refused)?;
        if report.checkpoint.is_some_and(|written| source.number < written.number) {
            return Err(refused(
                "the new checkpoint cannot be read back; check the bucket with `highwater tier verify`",
            ));
        }
        // A checkpoint has only offsets whose output is uploaded. If jobs have gone on during the uploads, the offsets
        // that the first checkpoint read need a second round.
        if wanted.are_saved_in(&source.checkpoint) {
            report.warnings = warnings(&cluster.parts.image(), &source.checkpoint, not_copied);
            report.warnings.extend(damage_warning(bucket, source).await?);
            return Ok(report);
        }
        let waiting_for = "the output of the groups' newest offsets is being uploaded".to_string();
        progress.send(SyncTierResponse { checkpoint: None, waiting_for, ..report }).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Uploads the records that were acknowledged before the call, and writes a checkpoint.
async fn upload_and_write(
    cluster: &TierCluster,
    not_copied: &mut BTreeSet<String>,
    progress: &Progress<SyncTierResponse>,
) -> Result<SyncTierResponse, Status> {
    let bucket = cluster.local.bucket()?;
    // An old image would name a deposed leader, whose log lacks acknowledged records.
    let image = cluster.parts.proven_image().await?;
    let mut targets = Targets::new();
    for topic in tiered_topics(&image, "")? {
        for (number, partition) in (0..).zip(&topic.partitions) {
            targets.insert((topic.name.clone(), number), Target { epoch: partition.leader_epoch, end: i64::MAX });
        }
    }
    let mut report = SyncTierResponse { partitions: targets.len() as u64, ..SyncTierResponse::default() };
    while report.checkpoint.is_none() {
        let image = cluster.parts.image();
        if !matches!(image.tiers.bucket.ownership, Ownership::Unclaimed | Ownership::Owned) {
            bucket.check_writable(&image).map_err(refused)?;
        }
        report.waiting_for = upload_round(cluster, &image, &mut targets, not_copied).await;
        report.partitions_done = report.partitions - targets.len() as u64;
        if targets.is_empty() {
            match cluster.write_checkpoint().await {
                Ok(checkpoint) => report.checkpoint = Some(checkpoint),
                Err(status) => report.waiting_for = status.message().to_string(),
            }
        }
        if report.checkpoint.is_none() {
            progress.send(report.clone()).await;
            tokio::time::sleep(if targets.is_empty() { CHECKPOINT_RETRY_PAUSE } else { POLL_INTERVAL }).await;
        }
    }
    Ok(report)
}

/// Looks for the objects of the checkpoint, as a restore would. Earlier uploads may have been lost since.
async fn damage_warning(bucket: &Bucket, mut source: Source) -> Result<Option<String>, Status> {
    loop {
        let found = inspection::run(bucket, &source.checkpoint.contents.topics, &BTreeMap::new(), None).await?;
        if found.damaged_objects == 0 {
            return Ok(None);
        }
        if source.is_kept(bucket).await.map_err(refused)? {
            return Ok(Some(format!("{}, so a restore would lack records; run `highwater tier verify`", found.loss())));
        }
        source = Source::newest(bucket).await.map_err(refused)?;
    }
}

/// Asks the leaders once, and removes the targets that are reached. Returns the reason why one of the others is not.
async fn upload_round(
    cluster: &TierCluster,
    image: &Image,
    targets: &mut Targets,
    not_copied: &mut BTreeSet<String>,
) -> String {
    let (mut by_leader, mut reason) = (BTreeMap::<BrokerId, Vec<UploadTarget>>::new(), String::new());
    targets.retain(|(topic, number), target| {
        let Some(partition) = image.partition_by_name(topic, *number).filter(|_| image.configs.is_tiered(topic)) else {
            return false;
        };
        // The topic was deleted and created again.
        target.epoch = target.epoch.min(partition.leader_epoch);
        match partition.leader.map(|leader| by_leader.entry(leader).or_default()) {
            Some(list) if list.len() == TARGETS_PER_CALL_MAX => {}
            Some(list) => list.push(UploadTarget { topic: topic.clone(), partition: *number, end: target.end }),
            None => reason = format!("{topic}-{number} has no leader"),
        }
        true
    });
    let requests = by_leader.into_iter().map(|(leader, targets)| (leader, UploadRequest { targets }));
    let here = |request: UploadRequest| cluster.local.upload(request.targets);
    for (_, response) in cluster.parts.nodes.ask_all(requests, rpc::tier::UPLOAD, NODE_CALL, here).await {
        let node = response.map_err(|error| reason = Status::from(error).message().to_string()).unwrap_or_default();
        for TierPartition { topic, partition, start, tiered_end, log, problem, .. } in node.partitions {
            let key = (topic, partition);
            let (Some(target), Some(log)) = (targets.get_mut(&key), log) else { continue };
            if log.leader_epoch < target.epoch.0 {
                continue;
            }
            target.end = target.end.min(log.end);
            if start.max(tiered_end) >= target.end {
                targets.remove(&key);
            } else if log.is_copy_disabled {
                targets.remove(&key);
                not_copied.insert(key.0);
            } else if !problem.is_empty() {
                reason = format!("{}-{partition}: {problem}", key.0);
            } else if reason.is_empty() {
                reason = format!(
                    "{}-{partition} is uploaded to offset {tiered_end} of {} (uploads end at the first open transaction)",
                    key.0, target.end
                );
            }
        }
        if !node.problem.is_empty() && !targets.is_empty() {
            reason = format!("node {}: {}", node.node, node.problem);
        }
    }
    if targets.is_empty() { String::new() } else { reason }
}

fn warnings(image: &Image, checkpoint: &Checkpoint, not_copied: BTreeSet<String>) -> Vec<String> {
    let untiered: Vec<&String> =
        image.topic_ids.keys().filter(|name| !is_internal(name) && !image.configs.is_tiered(name)).collect();
    let mut warnings = Vec::new();
    if !untiered.is_empty() {
        warnings.push(format!("the bucket lacks the records of the untiered {}", named("topic", &untiered)));
    }
    if !not_copied.is_empty() {
        let topics = named("topic", &Vec::from_iter(not_copied));
        warnings
            .push(format!("the bucket lacks the newest records of {topics}, because remote.log.copy.disable is set"));
    }
    if checkpoint.secrets.is_none() && checkpoint.contents.user_count > 0 {
        warnings.push("the checkpoint lacks the users, because highwater.tier.encryption.key is not set".to_string());
    }
    if checkpoint.supplement.broker_configs.is_none() {
        warnings.push("the checkpoint lacks the configs of the nodes' files, because a broker does not respond".into());
    }
    warnings
}
