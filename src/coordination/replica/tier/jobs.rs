//! Carries out one step of a partition, and commits its result.

use super::commits::{ANSWER_TIMEOUT, Commits};
use super::{copies, head, local};
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use highwater_client::inter_broker::Peers;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::tier_notes::Ending;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::intent::{Intent, IntentAnswer};
use highwater_metadata::tier_change::{DisksFact, DisksReport, TierChange};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, threads};
use highwater_tier::bucket::error::BucketError;
use highwater_tier::bucket::garbage::attempt::{AbandonedObjects, Attempt};
use highwater_tier::bucket::handle::Bucket;
use highwater_tier::bucket::probe;
use highwater_tier::error::TierError;
use highwater_tier::partition::steps::{BucketStep, BucketWork, CopyStep, DisksStep, LocalStep, StepError};
use highwater_tier::transfers::CachedObjects;
use highwater_tier::write::changes;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The room for uploads has this many parts, and a full segment takes half of them. So a small node runs two large
/// uploads at a time, or sixteen small ones. A larger node has a multiple of these parts.
const UPLOAD_SHARES: u32 = 16;
/// A pass of compaction may take long, and must not go on after its leader was deposed.
const OUTDATED_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The parts that the steps of all partitions share.
pub(crate) struct Jobs {
    pub registry: Arc<PartitionRegistry>,
    commits: Commits,
    peers: Peers,
    uploads: Semaphore,
    abandoned: AbandonedObjects,
    failure_log: LogLimit,
}

impl Jobs {
    pub(crate) fn new(registry: Arc<PartitionRegistry>, commits: Commits) -> Arc<Jobs> {
        let uploads = Semaphore::new(crate::disk_turns::per_disk(UPLOAD_SHARES as usize, 1));
        Arc::new(Jobs {
            peers: Peers::of(registry.quorum.clone()),
            registry,
            commits,
            uploads,
            abandoned: AbandonedObjects::default(),
            failure_log: LogLimit::default(),
        })
    }

    /// Deletes the objects of failed steps, as long as the node runs.
    pub(crate) async fn delete_abandoned(&self) {
        if let Some(bucket) = &self.registry.node.config.bucket {
            self.abandoned.delete(bucket, || bucket.check_writable(&self.registry.quorum.image()).is_ok()).await;
        }
    }

    pub(crate) async fn run_local(&self, partition: &Arc<Partition>, step: LocalStep) -> Result<(), StepError> {
        let node = &self.registry.node;
        match step {
            LocalStep::Trim => {
                let partition = partition.clone();
                Ok(threads::spawn_blocking(move || partition.trim_to_tier(clock::wall_ms())).await??)
            }
            LocalStep::RaiseStart { epoch, start } => {
                self.commit(partition, TierChange { partition: partition.id, leader_epoch: epoch, start, stored: None })
                    .await
            }
            LocalStep::Restart { epoch, entry, is_elected } => {
                let objects = self.objects(partition).ok();
                match copies::check_restart(partition, objects.as_ref(), &entry).await {
                    Ok(()) => {}
                    Err(error) if is_elected => return self.keep_elected_log(partition, epoch, error).await,
                    Err(error) => return Err(StepError::CannotSkip(error)),
                }
                // An object is missing in the wrong bucket too.
                let is_right_bucket = node
                    .config
                    .bucket
                    .as_ref()
                    .is_some_and(|bucket| bucket.is_read_only() || bucket.check_probed(&node.image.load()).is_ok());
                if local::restart(partition.clone(), objects, (epoch, entry), is_elected && is_right_bucket).await? {
                    node.transfers.iter().for_each(|transfers| transfers.counts.restarts.add(1));
                    partition.with_tier(|tier, _| tier.problem = None);
                    self.registry.apply_again(partition.id);
                }
                Ok(())
            }
            LocalStep::EndTransactions { epoch, state } => {
                local::end_transactions(partition.clone(), self.objects(partition)?, epoch, state).await
            }
        }
    }

    /// Handles an elected log that may be the last copy of uploaded records. It waits for a repair of the bucket, or
    /// leads as it is once the operator has given the bucket up.
    async fn keep_elected_log(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        error: TierError,
    ) -> Result<(), StepError> {
        self.registry.node.transfers.iter().for_each(|transfers| transfers.note_damage(&error));
        let (image, id) = (self.registry.quorum.image(), partition.id);
        if error.damaged_object().is_none() || image.tier_ending(id) != Some(Ending::FindingStart) {
            return Err(StepError::CannotLead(error));
        }
        let view = image.partition(id).filter(|view| view.leader_epoch == epoch).ok_or(StepError::Outdated)?;
        let fact = DisksFact::FinalEnd(partition.held_offsets().pop().ok_or(StepError::Outdated)?.end);
        self.report_disks(DisksReport { partition: id, partition_epoch: view.partition_epoch, fact }).await
    }

    async fn report_disks(&self, report: DisksReport) -> Result<(), StepError> {
        match self.registry.controller.submit(Intent::ReportDisks(report), ANSWER_TIMEOUT).await {
            Ok(IntentAnswer::Results(results)) if results.iter().all(Result::is_ok) => Ok(()),
            _ => Err(StepError::Outdated),
        }
    }

    /// Returns whether the step has succeeded.
    pub(crate) async fn run_copy(&self, partition: &Arc<Partition>, step: CopyStep) -> bool {
        let (CopyStep::Release { entry, .. } | CopyStep::Download { entry, .. }) = step;
        let mut outcome = match self.objects(partition) {
            Ok(objects) => copies::run(partition.clone(), objects, step).await,
            Err(error) => Err(error.into()),
        };
        // A lost bucket is the usual reason to end the tiering in Kafka's way.
        if let (Err(StepError::Tier(_)), Some(missing)) = (&outcome, partition.missing_head()) {
            outcome = head::copy(partition.clone(), &self.registry.node, &self.peers, missing).await;
        }
        if let Err(StepError::Tier(error) | StepError::Kept { error, .. }) = &outcome {
            // The objects of an older revision may have been deleted as garbage.
            let revision = self.registry.quorum.image().tiers.partitions.get(&partition.id).map(|now| now.revision);
            if error.is_missing() && revision != Some(entry.revision) {
                return false;
            }
            self.registry.node.transfers.iter().for_each(|transfers| transfers.note_damage(error));
        }
        if !matches!(outcome, Err(StepError::Outdated)) {
            let error = outcome.as_ref().err();
            partition.with_tier(|tier, _| tier.copy_problem = error.map(StepError::to_string));
            error.into_iter().for_each(|error| self.log_failure(partition, error));
        }
        outcome.is_ok()
    }

    /// Returns whether the step has succeeded.
    pub(crate) async fn run_on_disks(&self, partition: &Arc<Partition>, step: DisksStep) -> bool {
        let outcome = match step {
            DisksStep::CopyHead(missing) => {
                head::copy(partition.clone(), &self.registry.node, &self.peers, missing).await
            }
            DisksStep::CheckForMove { epoch, entry, offsets } => tokio::select! {
                biased;
                () = self.until_move_ends(partition.id, epoch) => Err(StepError::Outdated),
                checked = self.check_for_move(partition, entry, offsets) => checked,
            },
            DisksStep::Report(report) => self.report_disks(report).await,
        };
        if let Some(error) = outcome.as_ref().err().filter(|error| !matches!(error, StepError::Outdated)) {
            self.log_failure(partition, error);
        }
        outcome.is_ok()
    }

    async fn check_for_move(
        &self,
        partition: &Partition,
        entry: TieredPartition,
        offsets: Range<Offset>,
    ) -> Result<(), StepError> {
        let checking = async {
            let objects = self.objects(partition)?;
            // Records in a copy of the bucket, or in one that another cluster has taken, are not safe.
            if !objects.transfers.bucket.is_read_only() {
                objects.transfers.bucket.check_writable(&self.registry.quorum.image())?;
            }
            copies::check_for_move(partition, &objects, &entry, offsets).await
        };
        let checked = checking.await;
        if matches!(checked, Err(StepError::NotWritable(BucketError::NotProbed))) {
            return Err(StepError::Outdated);
        }
        let problem = checked.as_ref().err().map(|error| {
            format!("the move waits, because a replica that leaves may have the last good copy of records: {error}")
        });
        partition.with_tier(|tier, _| tier.move_problem = problem);
        checked
    }

    async fn until_move_ends(&self, id: TopicPartition, epoch: LeaderEpoch) {
        let goes_on =
            |image: &Image| image.partition(id).is_some_and(|it| it.leader_epoch == epoch && !it.removing().is_empty());
        while goes_on(&self.registry.quorum.image()) {
            tokio::time::sleep(OUTDATED_CHECK_INTERVAL).await;
        }
    }

    pub(crate) async fn run_in_bucket(
        &self,
        partition: &Arc<Partition>,
        step: BucketStep,
        map_bytes_max: usize,
    ) -> Result<(), StepError> {
        let attempt = Arc::new(Attempt::at(step.entry.revision.saturating_add(1)));
        let objects = CachedObjects { attempt: Some(attempt.clone()), ..self.objects(partition)? };
        let (transfers, before) = (objects.transfers.clone(), step.entry.stored);
        let (shares, stable_end) = match &step.work {
            BucketWork::Upload(upload) => {
                let shares =
                    (upload.bytes * u64::from(UPLOAD_SHARES / 2)).div_ceil(transfers.bucket.config().segment_bytes);
                ((shares as u32).clamp(1, UPLOAD_SHARES / 2), Some(upload.stable_end))
            }
            BucketWork::Expire(_) => (1, None),
            BucketWork::Compact => (0, None),
        };
        let is_compaction = matches!(step.work, BucketWork::Compact);
        let room = self.uploads.acquire_many(shares).await;
        transfers.bucket.check_writable(&self.registry.quorum.image())?;
        let (epoch, revision) = (step.epoch, step.entry.revision);
        let writing = async {
            let bucket_id = self.registry.quorum.image().tiers.bucket.bucket_id;
            probe::confirm_directory(&transfers.bucket, bucket_id).await?;
            let change =
                changes::write(objects.clone(), step, map_bytes_max, |offsets| partition.suspect_range(offsets))
                    .await?;
            probe::confirm_directory(&transfers.bucket, bucket_id).await?;
            if change.is_some_and(|change| change.stored.is_some()) {
                attempt.confirm_directory(&transfers.bucket).await?;
            }
            Ok(change)
        };
        let written = tokio::select! {
            biased;
            () = self.until_outdated(partition.id, epoch, revision) => Err(StepError::Outdated),
            written = writing => written,
        };
        drop(room);
        if let Err(StepError::Tier(error)) = &written {
            transfers.note_damage(error);
        }
        if !matches!(written, Ok(Some(TierChange { stored: Some(_), .. }))) {
            self.abandoned.add(&attempt);
        }
        let Some(change) = written? else { return Ok(()) };
        self.commit_until_confirmed(partition, &transfers.bucket, change).await?;

        let state = change.stored.and_then(|stored| stored.state);
        if let Some(before) = before {
            before
                .state
                .filter(|id| Some(*id) != state)
                .into_iter()
                .chain([before.manifest])
                .for_each(|id| objects.forget(id));
        }
        if stable_end.is_some() && change.stored.map(|stored| stored.end) == stable_end {
            partition.change_tier(|tier| tier.note_caught_up());
        }
        transfers.counts.compactions.add(u64::from(is_compaction));
        partition.with_tier(|tier, _| tier.problem = None);
        Ok(())
    }

    /// Shows a failure in the partition's status and in the log.
    pub(crate) fn report(&self, partition: &Partition, error: &StepError) {
        if matches!(error, StepError::Outdated | StepError::NotWritable(BucketError::NotProbed)) {
            return;
        }
        partition.with_tier(|tier, _| tier.problem = Some(error.to_string()));
        self.registry.node.transfers.iter().for_each(|transfers| transfers.counts.upload_errors.add(1));
        self.log_failure(partition, error);
    }

    fn log_failure(&self, partition: &Partition, error: &StepError) {
        if let Some(suppressed) = self.failure_log.admit() {
            logging::warn!(?partition, %error, suppressed, "a step of tiered storage failed, and is tried again");
        }
    }

    /// Resolves once a step that began at this revision could not be committed any more.
    async fn until_outdated(&self, id: TopicPartition, epoch: LeaderEpoch, revision: u64) {
        let is_current = |image: &Image| {
            image.partition(id).is_some_and(|view| view.leader_epoch == epoch)
                && image.tiers.partitions.get(&id).is_some_and(|entry| entry.revision == revision)
        };
        while is_current(&self.registry.quorum.image()) {
            tokio::time::sleep(OUTDATED_CHECK_INTERVAL).await;
        }
    }

    /// Proposes the same objects until the controller responds. They may be committed already, so they cannot be
    /// deleted, and a new upload for each attempt would fill the bucket while the cluster has no controller.
    async fn commit_until_confirmed(
        &self,
        partition: &Partition,
        bucket: &Bucket,
        change: TierChange,
    ) -> Result<(), StepError> {
        loop {
            bucket.check_writable(&self.registry.quorum.image())?;
            match self.commit(partition, change).await {
                Err(error @ StepError::Unconfirmed(_)) => self.report(partition, &error),
                // An earlier attempt has counted, and its response was lost.
                Err(StepError::Outdated) if self.is_committed(&change) => return Ok(()),
                outcome => return outcome,
            }
            tokio::time::sleep(OUTDATED_CHECK_INTERVAL).await;
        }
    }

    fn is_committed(&self, change: &TierChange) -> bool {
        let entry = self.registry.quorum.image().tiers.partitions.get(&change.partition).copied();
        change.stored.is_some() && entry.is_some_and(|entry| entry.stored == change.stored)
    }

    async fn commit(&self, partition: &Partition, change: TierChange) -> Result<(), StepError> {
        let outcome = self.commits.commit(change).await;
        partition.show_tier(&self.registry.quorum.image());
        outcome
    }

    fn objects(&self, partition: &Partition) -> Result<CachedObjects, TierError> {
        Ok(self.registry.node.transfers.as_ref().ok_or(TierError::NoBucket)?.of(partition.id))
    }
}
