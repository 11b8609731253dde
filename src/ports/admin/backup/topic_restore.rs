//! Restores one topic of a checkpoint as a new topic of the running cluster.
//!
//! ```text
//! plan ─→ hold: no garbage is collected ─→ copy the objects ─→ look for the copies ─→ create the topic ─→ release
//! ```
//!
//! A repeated command continues an interrupted one within ten minutes. The bucket frees no space during the copy, nor
//! for 15 minutes after an interruption.

mod history;
mod objects;
mod readers;

use super::restore::plan::Plan;
use super::restore::schemas::SavedSchemas;
use super::restore::{offsets, refusal, replicas_max, serving, summary};
use super::{claim, inspection};
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use highwater_config::schedule;
use highwater_controller::backup::restore;
use highwater_ids::TopicId;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::hold::HoldPart;
use highwater_metadata::levels::Feature;
use highwater_metadata::topic_names::{SimilarNames, check_name};
use highwater_platform::{clock, random};
use highwater_proto::admin::{RestoreRequest, RestoreResponse};
use highwater_text::words::counted;
use highwater_tier::backup::checkpoint::contents::{Contents, SavedTopic};
use highwater_tier::backup::restore::hold::{self, Hold};
use highwater_tier::backup::restore::letters;
use highwater_tier::backup::restore::topic::{find_topic, resumable, saved_readers};
use highwater_tier::bucket::handle::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) async fn run(
    cluster: TierCluster,
    request: RestoreRequest,
    progress: Progress<RestoreResponse>,
) -> Result<RestoreResponse, Status> {
    if request.read_only
        || request.without_secrets
        || request.newest_offsets
        || request.newest_known_checkpoint.is_some()
    {
        return Err(Status::invalid_argument("an option of the request concerns only the restore of a whole cluster"));
    }
    let name = if request.new_name.is_empty() { &request.topic } else { &request.new_name };
    check_name(name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if is_internal(name) {
        return Err(Status::invalid_argument(format!("{name} is the name of an internal topic")));
    }
    let bucket = cluster.local.bucket()?;
    cluster.parts.proven_image().await?;
    let found = hold::find(bucket, name).await.map_err(refused)?;
    let begun = found.and_then(|found| resumable(found, &cluster.parts.image()));
    let (source, saved) = find_topic(bucket, &request.topic, request.checkpoint, begun).await.map_err(refusal)?;
    let contents = Contents { cluster: source.checkpoint.contents.cluster, topics: vec![saved], ..Contents::default() };
    let plan = Plan::of(&cluster, &source.checkpoint, contents, None, &request, &progress).await?;
    let mut summary = summary::of_topic(bucket.client().url(), &source, &plan);

    let saved = &plan.contents.topics[0];
    summary.warnings.extend(summary::stopped_uploads(&plan.contents.topics));
    summary
        .warnings
        .extend(SavedSchemas::read(bucket, &source).await?.missing_for(&saved.name, &cluster.parts.image()));
    if request.checkpoint.is_none() {
        summary.warnings.extend(history::warnings(bucket, &source, saved).await);
    }
    summary.warnings.extend((!cluster.parts.image().allows(Feature::Forks)).then(|| readers::UNMARKED.to_string()));
    summary.warnings.extend(letters::warning(&cluster.parts.image(), &source.checkpoint.contents, &saved.name));
    let new = Hold { checkpoint: source.number, source: saved.id, target: TopicId(random::uuid()), is_copied: false };
    let hold = begun.filter(|begun| (begun.checkpoint, begun.source) == (new.checkpoint, new.source)).unwrap_or(new);
    let is_schedule = schedule::target_in(|name| saved.configs.get(name)).is_some();
    summary.warnings.extend(is_schedule.then(|| {
        format!(
            "the schedule topic is restored with {}=true, because its target may have its records",
            schedule::PAUSED
        )
    }));
    let renamed = |topic: SavedTopic| {
        let mut topic = SavedTopic { id: hold.target, name: name.clone(), is_mirror: false, ..topic };
        topic.configs.extend(is_schedule.then(|| (schedule::PAUSED.name().to_string(), "true".to_string())));
        Contents { topics: vec![topic], ..Contents::default() }
    };
    let replicas_max = replicas_max(&request);
    let allowed =
        check(&cluster, &renamed(saved.clone()), replicas_max).await.and_then(|()| plan.check_damage(&request));
    if request.dry_run {
        summary.refusal = allowed.err().map(|status| status.message().to_string()).unwrap_or_default();
        return Ok(RestoreResponse { summary: Some(summary), ..RestoreResponse::default() });
    }
    allowed?;

    match found {
        Some(_) => hold.renew(bucket, name).await.map_err(refused)?,
        None if hold.create(bucket, name).await.map_err(refused)? => {}
        None => return Err(refused(format!("another command has just begun to restore topic {name}"))),
    }
    let mut groups = saved_readers(&source, &request.topic);
    // Further groups may have begun since the chosen checkpoint.
    if request.checkpoint.is_some()
        && let Ok((last, _)) = find_topic(bucket, &request.topic, None, None).await
    {
        groups.extend(saved_readers(&last, &request.topic));
    }
    logging::info!(checkpoint = source.number, from = %request.topic, to = %name, "restoring a topic");
    let (copied, unreadable) = tokio::select! {
        biased;
        failure = keep(bucket, name, hold) => return Err(failure),
        copied = objects::run(bucket, saved, hold.target, request.allow_damage, &progress) => copied?,
    };
    let contents = renamed(copied);
    let copy = inspection::run(bucket, &contents.topics, &BTreeMap::new(), Some(&progress)).await?;
    if copy.damaged_objects > plan.findings.damaged_objects {
        return Err(refused(format!("the copy is not whole: {}", copy.loss())));
    }
    if unreadable > 0 {
        summary.damaged_objects += unreadable;
        let segments = counted(unreadable, "segment");
        summary
            .warnings
            .push(format!("the checksums of {segments} are wrong; run `highwater tier verify --deep {name}`"));
    }

    Hold { is_copied: true, ..hold }.renew(bucket, name).await.map_err(refused)?;
    cluster.parts.current_image().await?;
    readers::mark(&cluster, hold.target, &groups, *name == request.topic).await?;
    for partitions in restore::partitions(&contents, &cluster.parts.image(), replicas_max).map_err(refused)? {
        claim::submit(&cluster, BucketChange::RestoreTopic(partitions)).await?;
    }
    cluster.parts.current_image().await?;
    // Backups and links do not carry the former readers, but they carry the marks of groups.
    if let Err(status) = offsets::restore(&cluster, Vec::new(), Vec::from_iter(groups), &progress).await {
        let reason = status.message();
        summary.warnings.push(format!("at another site, or after another restore, groups may skip records: {reason}"));
    }
    summary.not_served = serving::wait(&cluster, name, false, &progress).await;
    hold::release(bucket, name).await.map_err(refused)?;
    summary.holds_deletions &= cluster.parts.image().holds(HoldPart::Topic(hold.target));
    summary.restored = true;
    Ok(RestoreResponse { summary: Some(summary), ..RestoreResponse::default() })
}

/// Checks that this cluster can create the one topic of `contents`.
async fn check(cluster: &TierCluster, contents: &Contents, replicas_max: usize) -> Result<(), Status> {
    let (image, topic) = (cluster.parts.image(), &contents.topics[0]);
    let not_owner =
        |status: Status| format!("only the bucket's owner can restore a single topic: {}", status.message());
    cluster.until_writable().await.map_err(not_owner).map_err(refused)?;
    match image.topic_by_name(&topic.name) {
        Some(present) if present.id == topic.id => {}
        Some(present) => {
            let partitions = counted(present.partitions.len() as u64, "partition");
            return Err(refused(format!(
                "topic {} exists, with {partitions}; give another name with --as",
                topic.name
            )));
        }
        None => SimilarNames::new(&image).check(&topic.name).map_err(refused)?,
    }
    restore::partitions(contents, &image, replicas_max).map_err(refused)?;
    Ok(())
}

/// Renews the hold. Returns only once the hold cannot be relied on any more.
async fn keep(bucket: &Bucket, name: &str, hold: Hold) -> Status {
    let mut renewed_at = clock::now();
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let now = clock::now();
        if now > renewed_at + hold::RELIABLE_FOR {
            return refused("the restore could not renew its hold on the bucket in time");
        }
        if hold.renew(bucket, name).await.is_ok() {
            renewed_at = now;
        }
    }
}
