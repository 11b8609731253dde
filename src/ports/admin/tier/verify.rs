//! Checks that the bucket has every object that the image leads to, and that the checkpoints can be read.

use super::cluster::TierCluster;
use super::status::tiered_topics;
use crate::context::errors;
use crate::context::parts::AdminParts;
use crate::context::progress::{Progress, refused};
use futures::StreamExt;
use highwater_admin_api::ranges;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_platform::bucket::RequestErrorKind;
use highwater_platform::clock;
use highwater_proto::admin::{TierProblem, TierRange, VerifyTierRequest, VerifyTierResponse};
use highwater_tier::backup::checkpoint::error::CheckpointError;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::bucket::error::BucketError;
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::error::TierError;
use highwater_tier::objects::name::{self, TOPICS_DIRECTORY};
use highwater_tier::objects::uncached::Objects;
use highwater_tier::objects::verify::{self, Unreadable};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Problems of one partition that are reported.
const PROBLEMS_MAX: usize = 1_000;

struct Verifier {
    parts: Arc<AdminParts>,
    bucket: Bucket,
    is_deep: bool,
    report: VerifyTierResponse,
    progress: Progress<VerifyTierResponse>,
    reported_at: Instant,
}

pub(crate) async fn run(
    cluster: TierCluster,
    request: VerifyTierRequest,
    progress: Progress<VerifyTierResponse>,
) -> Result<VerifyTierResponse, Status> {
    let bucket = cluster.local.bucket()?.clone();
    let image = cluster.parts.proven_image().await?;
    let topics = tiered_topics(&image, &request.topic)?;
    let wanted: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
    let entries = image.tiers.partitions.iter().filter(|(id, _)| wanted.contains(&id.topic));
    let stored: Vec<_> = entries.filter_map(|(_, entry)| entry.stored).collect();
    if stored.is_empty() {
        return Err(refused(format!("nothing was checked, because {}", why_nothing(&image, topics.is_empty()))));
    }
    let segments_total = stored.iter().map(|stored| stored.segments).sum();
    let mut report = VerifyTierResponse { segments_total, ..VerifyTierResponse::default() };
    let mut warnings = Vec::new();
    match topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().saturating_sub(stored.len()) {
        0 => {}
        count => warnings.push(format!("{count} of the partitions have uploaded nothing yet")),
    }
    match bucket.check_writable(&image) {
        Ok(()) | Err(BucketError::NotProbed) => {}
        // The objects under this node's URL say nothing about those in the cluster's bucket.
        Err(error) if image.tiers.bucket.ownership == Ownership::Owned && !matches!(error, BucketError::Request(_)) => {
            report.problems.push(TierProblem { problem: error.to_string(), ..TierProblem::default() });
        }
        Err(error) => warnings.push(error.to_string()),
    }
    let (parts, is_deep) = (cluster.parts.clone(), request.deep);
    let mut verifier = Verifier { parts, bucket: bucket.clone(), is_deep, report, progress, reported_at: clock::now() };
    let verifying = async move {
        for topic in topics {
            for number in (0..).take(topic.partitions.len()) {
                let mut only = Vec::new();
                only.extend(request.offsets.iter().filter(|one| one.partition == number && one.topic == topic.name));
                if request.offsets.is_empty() || !only.is_empty() {
                    verifier.check_partition(&topic.name, TopicPartition::new(topic.id, number), &only).await?;
                }
            }
        }
        if request.topic.is_empty() {
            verifier.check_checkpoints().await?;
            for directory in verifier.bucket.client().directories(TOPICS_DIRECTORY).await.map_err(refused)? {
                if !wanted.iter().any(|topic| topic.to_string() == directory) {
                    let objects = verifier.bucket.client().list(&format!("{TOPICS_DIRECTORY}/{directory}"), None).await;
                    verifier.report.unreferenced_objects += objects.map_err(refused)?.len() as u64;
                }
            }
        }
        Ok(VerifyTierResponse { is_complete: true, warnings, ..verifier.report })
    };
    bucket.client().run(verifying).await.unwrap_or_else(|| Err(errors::stopping()))
}

fn why_nothing(image: &Image, has_no_topics: bool) -> &'static str {
    match image.tiers.bucket.ownership {
        Ownership::Foreign { .. } => {
            "the bucket belongs to another cluster; `highwater cluster restore --dry-run` shows it"
        }
        _ if has_no_topics => "no topic is tiered",
        _ => "no records were uploaded yet; `highwater tier sync` uploads them",
    }
}

impl Verifier {
    /// Checks all segments, or those with the offsets in `only`.
    async fn check_partition(&mut self, topic: &str, id: TopicPartition, only: &[&TierRange]) -> Result<(), Status> {
        let (objects, mut entry) = (Objects::new(self.bucket.client(), id), self.entry_of(id));
        let mut found = verify::inventory(&objects, &entry).await.map_err(refused)?;
        if !found.unlisted.is_empty() && self.entry_of(id) != entry {
            // A lost list would hide all its segments from the check, and the next one may be whole.
            entry = self.entry_of(id);
            found = verify::inventory(&objects, &entry).await.map_err(refused)?;
        }
        let mut state = entry.stored.and_then(|stored| stored.state).filter(|_| only.is_empty());
        let readable = verify::readable_entry(&self.bucket, id, entry).await.map_err(refused)?;
        if readable != entry {
            (found, state) = (verify::inventory(&objects, &readable).await.map_err(refused)?, None);
        }
        if !only.is_empty() {
            found.segments.retain(|it| only.iter().any(|range| range.start < it.end.0 && it.base.0 < range.end));
        }
        let mut unreadable = found.unlisted;
        if let Some(state) = state
            && let Err(error) = objects.state(state).await
        {
            unreadable.push(Unreadable::of(Offset::ZERO..Offset::ZERO, error).map_err(refused)?);
        }
        let mut checks = verify::check_segments(&objects, found.segments, self.is_deep);
        while let Some((segment, outcome)) = checks.next().await {
            if let Err(error) = outcome {
                let damage = Unreadable::of(segment.base.max(entry.start)..segment.end, error).map_err(refused)?;
                unreadable.extend((unreadable.len() < PROBLEMS_MAX).then_some(damage));
            }
            self.report.segments += 1;
            self.report.bytes += segment.object_bytes();
            self.report_if_due().await;
        }

        // Retention may have removed objects during a long check, and a node that is cut off would not know it.
        if !unreadable.is_empty() {
            self.parts.proven_image().await?;
        }
        let present = self.entry_of(id);
        let needed = match unreadable.is_empty() || present.manifest() == entry.manifest() {
            true => None,
            false => Some(verify::inventory(&objects, &present).await.map_err(refused)?.objects),
        };
        for Unreadable { offsets, error } in unreadable {
            let object = error.damaged_object().ok_or_else(|| refused(&error))?;
            if needed.as_ref().is_none_or(|needed| name::parse(object).is_some_and(|object| needed.contains(&object))) {
                self.bucket.note_damage(object);
                self.report.problems.push(TierProblem {
                    topic: topic.to_string(),
                    partition: Some(id.partition),
                    object: object.into(),
                    problem: problem_of(&error),
                    offsets: ranges::rows(topic, id.partition, Some(offsets).filter(|it| !it.is_empty())).pop(),
                });
            }
        }
        let listing = self.bucket.client().list(&name::directory(id), None).await.map_err(refused)?;
        let is_referenced = |name: &str| name::parse(name).is_some_and(|object| found.objects.contains(&object));
        self.report.unreferenced_objects += listing.iter().filter(|object| !is_referenced(&object.name)).count() as u64;
        self.report.objects += found.objects.len() as u64;
        self.report.partitions += 1;
        self.report_if_due().await;
        Ok(())
    }

    async fn check_checkpoints(&mut self) -> Result<(), Status> {
        let listing = storage::list(&self.bucket).await.map_err(refused)?;
        if listing.is_empty() {
            let problem = "the bucket has no checkpoint, so no cluster can be restored from it".to_string();
            self.report.problems.push(TierProblem { problem, ..TierProblem::default() });
        }
        let mut schemas = BTreeMap::new();
        for listed in listing {
            match storage::read(&self.bucket, listed.number).await {
                Ok(checkpoint) => {
                    self.report.objects += 1;
                    schemas.extend(checkpoint.supplement.schemas.map(|object| (object, listed.number)));
                }
                // The checkpoint has just expired.
                Err(CheckpointError::Request(error)) if error.kind == RequestErrorKind::NotFound => {}
                Err(CheckpointError::Request(error)) => return Err(refused(error)),
                Err(error) => {
                    let (object, problem) = (storage::name(listed.number), error.to_string());
                    self.report.problems.push(TierProblem { object, problem, ..TierProblem::default() });
                }
            }
        }
        for (object, last_checkpoint) in schemas {
            match object.read(&self.bucket).await {
                Ok(_) => self.report.objects += 1,
                Err(CheckpointError::Request(error)) => return Err(refused(error)),
                Err(error) if self.keeps_checkpoint(last_checkpoint).await? => {
                    let problem = format!(
                        "{error}, up to checkpoint {last_checkpoint}; `highwater tier sync` writes a whole one, \
                         and the damaged ones expire"
                    );
                    self.report.problems.push(TierProblem { object: object.name(), problem, ..TierProblem::default() });
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    async fn keeps_checkpoint(&self, number: u64) -> Result<bool, Status> {
        Ok(storage::list(&self.bucket).await.map_err(refused)?.iter().any(|kept| kept.number == number))
    }

    fn entry_of(&self, id: TopicPartition) -> TieredPartition {
        self.parts.image().tiers.partitions.get(&id).copied().unwrap_or_default()
    }

    async fn report_if_due(&mut self) {
        if !self.report.problems.is_empty() || clock::now() >= self.reported_at + REPORT_INTERVAL {
            let problems = std::mem::take(&mut self.report.problems);
            self.progress.send(VerifyTierResponse { problems, ..self.report.clone() }).await;
            self.reported_at = clock::now();
        }
    }
}

fn problem_of(error: &TierError) -> String {
    match error {
        TierError::Damaged { reason, .. } => format!("the object is damaged: {reason}"),
        _ => "the object is missing".to_string(),
    }
}
