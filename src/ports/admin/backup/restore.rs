//! Rebuilds a checkpoint in this cluster. Every step may be repeated, so a second call completes an interrupted
//! one.

pub(crate) mod offsets;
mod owner;
pub(crate) mod plan;
pub(crate) mod schemas;
pub(crate) mod serving;
pub(crate) mod summary;

use self::owner::OwnerState;
use self::plan::Plan;
use self::schemas::SavedSchemas;
use super::claim;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use highwater_controller::backup::restore;
use highwater_controller::producer_ids;
use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::image::bucket::{Ownership, READ_ONLY_BUCKET, READ_ONLY_COMPLETE};
use highwater_metadata::image::hold::HoldPart;
use highwater_metadata::intent::{Intent, IntentAnswer};
use highwater_metadata::levels::Feature;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_platform::clock;
use highwater_proto::admin::{RestoreRequest, RestoreResponse, RestoreSummary};
use highwater_text::words::{counted, named};
use highwater_tier::backup::checkpoint::contents::Secrets;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::backup::restore::error::RestoreRefusal;
use highwater_tier::backup::restore::letters;
use highwater_tier::backup::restore::offsets::{capped_offsets, use_newest_offsets};
use highwater_tier::backup::restore::source::Source;
use highwater_tier::bucket::handle::Bucket;
use std::time::Duration;
use tonic::Status;
use uuid::Uuid;

/// Attempts on a bucket whose owner still writes and deletes checkpoints.
const ATTEMPTS: usize = 8;
const CHANGES_PER_INTENT: usize = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for a new controller to look at the bucket.
const FIRST_LOOK_WAIT: Duration = Duration::from_secs(10);

/// A restore that has changed nothing yet.
struct Prepared {
    source: Source,
    plan: Plan,
    schemas: SavedSchemas,
    /// Its `refusal` tells whether the restore may go on.
    summary: RestoreSummary,
}

pub(crate) async fn run(
    cluster: TierCluster,
    request: RestoreRequest,
    progress: Progress<RestoreResponse>,
) -> Result<RestoreResponse, Status> {
    if !request.new_name.is_empty() {
        return Err(Status::invalid_argument("a new name needs the topic to restore"));
    }
    cluster.local.bucket()?;
    cluster.parts.proven_image().await?;
    for _ in 0..ATTEMPTS {
        let Some(prepared) = prepare(&cluster, &request, &progress).await? else { continue };
        if request.dry_run {
            return Ok(RestoreResponse { summary: Some(prepared.summary), ..RestoreResponse::default() });
        }
        if !prepared.summary.refusal.is_empty() {
            return Err(refused(prepared.summary.refusal));
        }
        if let Some(number) = begin(&cluster, &prepared.source, &request).await? {
            let summary = rebuild(&cluster, prepared, number, &request, &progress).await?;
            return Ok(RestoreResponse { summary: Some(summary), ..RestoreResponse::default() });
        }
    }
    Err(refused("another cluster keeps writing checkpoints; stop it, and run the restore again"))
}

/// Reads and checks all that the restore needs. Returns `None` if the checkpoint has expired meanwhile.
async fn prepare(
    cluster: &TierCluster,
    request: &RestoreRequest,
    progress: &Progress<RestoreResponse>,
) -> Result<Option<Prepared>, Status> {
    let bucket = cluster.local.bucket()?;
    let source = Source::read(bucket, &cluster.parts.image(), request.checkpoint).await.map_err(refusal)?;
    wait_for_first_look(cluster).await;
    let mut contents = source.checkpoint.contents.clone();
    if request.newest_offsets {
        use_newest_offsets(&mut contents, &source.checkpoint.supplement.newest_offsets);
    }
    let lost_letters = letters::set_back(&mut contents, &source.checkpoint.supplement, request.newest_offsets);
    let secrets = open_secrets(bucket, &source, request).await;
    let plan = Plan::of(cluster, &source.checkpoint, contents, secrets.as_ref().ok(), request, progress).await?;
    let schemas = SavedSchemas::read(bucket, &source).await?;
    if (plan.findings.damaged_objects > 0 || schemas.damage.is_some())
        && !source.is_kept(bucket).await.map_err(refused)?
    {
        return Ok(None);
    }

    let image = cluster.parts.image();
    let allowed = source
        .check_cluster(&image, &plan.contents, request.read_only, request.newest_known_checkpoint)
        .and_then(|()| restore::partitions(&plan.contents, &image, replicas_max(request)).map(drop))
        .map_err(refused)
        .and_then(|()| secrets.as_ref().map(drop).map_err(Status::clone))
        .and_then(|()| plan.check_damage(request))
        .and(schemas.check(&image, request).await);
    let secrets = secrets.unwrap_or_default();
    let mut summary = summary::of_cluster(bucket.client().url(), &source, &plan, &secrets, &image, request);
    summary.warnings.extend(lost_letters);
    summary.schema_versions = schemas.state.version_count() as u64;
    summary.warnings.extend(schemas.damage.iter().map(|damage| format!("the schemas are lost, because {damage}")));
    if !request.read_only && source.newest.owner != image.cluster_id {
        let owner = owner::look(cluster, &source, request.dry_run && allowed.is_ok(), progress).await?;
        summary.is_owner_running = matches!(owner, OwnerState::Running(_));
        summary.warnings.extend(owner.warning(&source));
    }
    summary.refusal = allowed.err().map(|status| status.message().to_string()).unwrap_or_default();
    Ok(Some(Prepared { source, plan, schemas, summary }))
}

pub(super) fn refusal(error: RestoreRefusal) -> Status {
    if let RestoreRefusal::NotFound(text) = error { Status::not_found(text) } else { refused(error) }
}

pub(super) fn replicas_max(request: &RestoreRequest) -> usize {
    request.max_replicas.map_or(usize::MAX, |count| count as usize)
}

/// Binds this cluster to the checkpoint, and takes the bucket unless the restore is read-only. Returns the number of
/// the checkpoint that the cluster goes on from, or `None` if another writer or command was faster.
async fn begin(cluster: &TierCluster, source: &Source, request: &RestoreRequest) -> Result<Option<u64>, Status> {
    let image = cluster.parts.image();
    if request.read_only {
        if !image.tiers.bucket.is_read_only() {
            let writer = Uuid::from_u64_pair(1, source.number);
            claim::submit(cluster, BucketChange::BeginRestore { bucket_id: READ_ONLY_BUCKET, writer }).await?;
            cluster.parts.current_image().await?;
        }
        return Ok(cluster.parts.image().tiers.bucket.read_only_checkpoint().filter(|begun| *begun == source.number));
    }
    if source.is_ours(&image) {
        return Ok(Some(source.number));
    }
    claim::for_restore(cluster, source).await?;
    cluster.parts.current_image().await?;
    let claim = Source::newest(cluster.local.bucket()?).await.map_err(refused)?;
    let is_claimed = claim.is_ours(&cluster.parts.image()) && claim.checkpoint.contents == source.checkpoint.contents;
    Ok(is_claimed.then_some(claim.number))
}

async fn rebuild(
    cluster: &TierCluster,
    Prepared { source, plan, schemas, mut summary }: Prepared,
    checkpoint: u64,
    request: &RestoreRequest,
    progress: &Progress<RestoreResponse>,
) -> Result<RestoreSummary, Status> {
    let contents = &plan.contents;
    logging::info!(checkpoint, cluster = %contents.cluster, request.read_only, "restoring the cluster from the bucket");
    let move_ids = MirrorChange::MoveProducerIds { base: producer_ids::random_base(), retires_earlier: false };
    cluster.parts.submit_one(Intent::ChangeMirrors(vec![move_ids])).await?;
    // The ACLs come before the topics, so that no topic is ever open to everybody.
    summary
        .warnings
        .extend(submit_all(cluster, "users, ACLs and quotas", plan.access, Intent::ChangeAccess, progress).await?);
    schemas.restore(cluster, progress).await?;
    let set_configs = |changes| Intent::SetConfigs { changes, validate_only: false };
    summary.warnings.extend(submit_all(cluster, "configs", plan.configs, set_configs, progress).await?);
    let partitions = restore::partitions(contents, &cluster.parts.image(), replicas_max(request)).map_err(refused)?;
    let total = partitions.len();
    for (done, partitions) in partitions.into_iter().enumerate() {
        cluster.check_restoring()?;
        claim::submit(cluster, BucketChange::RestorePartitions(partitions)).await?;
        progress.step("topics", done + 1, total).await;
    }
    summary.warnings.extend(restore_sets(cluster, &source).await?);
    let marked = source.checkpoint.supplement.marked_groups.clone();
    let refusals = offsets::restore(cluster, capped_offsets(contents), marked, progress).await?;
    if let Some(reason) = refusals.values().next() {
        let groups = named("group", &Vec::from_iter(refusals.keys()));
        summary.warnings.push(format!("the offsets of {groups} were refused: {reason}"));
    }
    let finish = match request.read_only {
        true => BucketChange::BeginRestore { bucket_id: READ_ONLY_BUCKET, writer: READ_ONLY_COMPLETE },
        false => BucketChange::FinishRestore { checkpoint },
    };
    claim::submit(cluster, finish).await?;
    cluster.parts.current_image().await?;
    summary.not_served = serving::wait(cluster, "", summary.damaged_objects == 0, progress).await;
    summary.holds_deletions &= cluster.parts.image().holds(HoldPart::Cluster);
    summary.restored = true;
    Ok(summary)
}

/// Restores the sets of `highwater apply`. Returns a warning if this cluster cannot store them.
async fn restore_sets(cluster: &TierCluster, source: &Source) -> Result<Option<String>, Status> {
    let image = cluster.parts.image();
    for change in image.sets.restoring(&source.checkpoint.supplement.sets) {
        if let Err(refusal) = image.require(Feature::Sets) {
            return Ok(Some(format!("the sets of `highwater apply` are not restored, because {refusal}")));
        }
        let name = change.name.clone();
        if cluster.parts.submit(change.into()).await? != IntentAnswer::Done {
            return Ok(Some(format!(
                "the sets of `highwater apply` are restored only up to '{name}', which was refused"
            )));
        }
    }
    Ok(None)
}

async fn open_secrets(bucket: &Bucket, source: &Source, request: &RestoreRequest) -> Result<Secrets, Status> {
    const ADVICE: &str = "set the old cluster's key on all nodes, or give --without-secrets";
    let Some(sealed) = source.checkpoint.secrets.clone().filter(|_| !request.without_secrets) else {
        return Ok(Secrets::default());
    };
    let missing = || refused(format!("the checkpoint's users need highwater.tier.encryption.key; {ADVICE}"));
    let key = bucket.config().encryption_key.clone().ok_or_else(missing)?;
    storage::off_thread(move || sealed.open(&key)).await.map_err(|error| refused(format!("{error}; {ADVICE}")))
}

/// Waits until the controller has found the bucket to be another cluster's. It has checked all nodes' releases by then.
async fn wait_for_first_look(cluster: &TierCluster) {
    let deadline = clock::now() + FIRST_LOOK_WAIT;
    while cluster.parts.image().tiers.bucket.ownership == Ownership::Unclaimed && clock::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Submits changes in order. Returns a warning if the controller refuses some.
async fn submit_all<T: Clone>(
    cluster: &TierCluster,
    subject: &str,
    changes: Vec<T>,
    intent: impl Fn(Vec<T>) -> Intent,
    progress: &Progress<RestoreResponse>,
) -> Result<Option<String>, Status> {
    let (mut done, mut refusals) = (0, Vec::new());
    for chunk in changes.chunks(CHANGES_PER_INTENT) {
        cluster.check_restoring()?;
        let results = cluster.parts.submit_items(intent(chunk.to_vec())).await?;
        refusals.extend(results.into_iter().filter_map(Result::err));
        done += chunk.len();
        progress.step(subject, done, changes.len()).await;
    }
    let count = counted(refusals.len() as u64, "change");
    Ok(refusals.first().map(|first| format!("this cluster refused {count} of {subject}: {first}")))
}
